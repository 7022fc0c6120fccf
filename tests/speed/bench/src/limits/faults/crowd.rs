//! Many clients connect at the same moment. They are a process of their own, so that they don't delay the load's clients inside Go's
//! scheduler. That process checks that each has made a handshake with its certificate, that logins are slow, and that the watchers have
//! missed a long history.

use super::{Fault, LEADER, Load, Site, confirm};
use crate::BoxError;
use crate::failover::members::{COUNT, Members, client_url};
use crate::limits::clients::{Clients, Report};
use crate::limits::curves::CrowdKind;
use std::path::PathBuf;
use std::time::Duration;
use testkit::cluster::Member;

const TIMEOUT: Duration = Duration::from_mins(1);
/// The load's requests are counted with the crowd's, so there should be few of them.
const LOAD_DURATION: Duration = Duration::from_secs(10);

pub struct Crowd {
    kind: CrowdKind,
    size: u64,
    program: PathBuf,
    clients: Option<Clients>,
}

impl Crowd {
    pub fn new(site: &Site<'_>, kind: CrowdKind, size: u64) -> Crowd {
        Crowd { kind, size, program: site.clients.into(), clients: None }
    }

    fn clients(&mut self) -> Result<&mut Clients, BoxError> {
        Ok(self.clients.as_mut().ok_or("the crowd was not prepared")?)
    }
}

impl Fault for Crowd {
    fn load(&self) -> Load {
        Load { duration: LOAD_DURATION, timeout: TIMEOUT, flags: &[] }
    }

    fn adapt(&self, _: usize, member: &mut Member) -> Result<(), BoxError> {
        if self.kind == CrowdKind::Logins {
            // This only speeds up the preparation. The logins are checked against hashes of the default cost.
            member.flags.push("--bcrypt-cost=4".to_owned());
        }
        Ok(())
    }

    async fn prepare(&mut self, members: &mut Members) -> Result<(), BoxError> {
        let (kind, endpoints) = match self.kind {
            CrowdKind::Tls => ("tls", client_url(LEADER)),
            CrowdKind::Logins => ("logins", client_url(LEADER)),
            CrowdKind::Watchers => ("watchers", client_url(LEADER)),
            CrowdKind::Returning => ("returning", Vec::from_iter((0..COUNT).map(client_url)).join(",")),
        };
        let arguments = [
            "crowd".to_owned(),
            format!("--kind={kind}"),
            format!("--endpoints={endpoints}"),
            format!("--size={}", self.size),
            format!("--timeout={}ms", TIMEOUT.as_millis()),
        ];
        self.clients = Some(Clients::prepare(&self.program, &arguments, members.production.client_files()).await?);
        Ok(())
    }

    async fn cause(&mut self, members: &mut Members) -> Result<(), BoxError> {
        if self.kind != CrowdKind::Returning {
            return self.clients()?.start().await;
        }
        members.cluster.kill_all()?;
        self.clients()?.start().await?;
        Ok(members.cluster.start_all()?)
    }

    async fn finish(&mut self, _: &mut Members, report: &mut Report) -> Result<(), BoxError> {
        let crowd = self.clients()?.report().await?;
        confirm(crowd.requests == self.size, &format!("only {} clients have arrived", crowd.requests))?;
        report.requests += crowd.requests;
        // Their texts begin with "crowd", so they replace none of the load's.
        report.errors.extend(crowd.errors);
        Ok(())
    }
}
