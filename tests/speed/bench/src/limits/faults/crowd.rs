//! Many new clients arrive at one member at the same moment. They are a process of their own, so that they don't delay the load's
//! clients inside Go's scheduler. That process checks that the member asks for certificates or logins, or has the missed history.

use super::{Fault, LEADER, Load, Site, confirm};
use crate::BoxError;
use crate::failover::members::{Members, client_url};
use crate::limits::clients::{Clients, Report};
use crate::limits::curves::CrowdKind;
use crate::system::output;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use testkit::cluster::Member;

const TIMEOUT: Duration = Duration::from_mins(1);
/// The load's requests are counted with the crowd's, so there should be few of them.
const LOAD_DURATION: Duration = Duration::from_secs(10);
const TLS_URL: &str = "https://127.0.0.1:22900";
/// If gRPC and HTTP share a TLS port, etcd serves gRPC through Go's HTTP server, which costs it up to twice the CPU time.
const HTTP_URL: &str = "http://127.0.0.1:22901";

pub struct Crowd {
    kind: CrowdKind,
    size: u64,
    program: PathBuf,
    certificates: PathBuf,
    clients: Option<Clients>,
}

impl Crowd {
    pub fn new(site: &Site<'_>, kind: CrowdKind, size: u64) -> Result<Crowd, BoxError> {
        if kind == CrowdKind::Tls {
            make_certificates(site.scratch)?;
        }
        Ok(Crowd { kind, size, program: site.clients.into(), certificates: site.scratch.into(), clients: None })
    }

    fn clients(&mut self) -> Result<&mut Clients, BoxError> {
        Ok(self.clients.as_mut().ok_or("the crowd was not prepared")?)
    }
}

impl Fault for Crowd {
    fn load(&self) -> Load {
        let flags: &[&str] = if self.kind == CrowdKind::Logins { &["--user=root"] } else { &[] };
        Load { duration: LOAD_DURATION, timeout: TIMEOUT, flags }
    }

    fn adapt(&self, number: usize, member: &mut Member) -> Result<(), BoxError> {
        if self.kind == CrowdKind::Logins {
            // This only speeds up the preparation. The logins are checked against hashes of the default cost.
            member.flags.push("--bcrypt-cost=4".to_owned());
        }
        if self.kind == CrowdKind::Tls && number == LEADER {
            let directory = self.certificates.display();
            member.flags.extend([
                format!("--listen-client-urls={},{TLS_URL}", client_url(number)),
                format!("--listen-client-http-urls={HTTP_URL}"),
                format!("--cert-file={directory}/cert.pem"),
                format!("--key-file={directory}/key.pem"),
                format!("--trusted-ca-file={directory}/ca.pem"),
                "--client-cert-auth=true".to_owned(),
            ]);
        }
        Ok(())
    }

    async fn prepare(&mut self) -> Result<(), BoxError> {
        let (kind, endpoint) = match self.kind {
            CrowdKind::Tls => ("tls", TLS_URL.to_owned()),
            CrowdKind::Logins => ("logins", client_url(LEADER)),
            CrowdKind::Watchers => ("watchers", client_url(LEADER)),
        };
        let arguments = [
            "crowd".to_owned(),
            format!("--kind={kind}"),
            format!("--endpoint={endpoint}"),
            format!("--size={}", self.size),
            format!("--timeout={}ms", TIMEOUT.as_millis()),
            format!("--certificates={}", self.certificates.display()),
        ];
        self.clients = Some(Clients::prepare(&self.program, &arguments).await?);
        Ok(())
    }

    async fn cause(&mut self, _: &mut Members) -> Result<(), BoxError> {
        self.clients()?.start().await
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

/// Writes a CA, and one certificate for the member and for all clients.
fn make_certificates(directory: &Path) -> Result<(), BoxError> {
    let new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2";
    let ca = "-subj /CN=ca -keyout ca-key.pem -out ca.pem -addext keyUsage=keyCertSign";
    let leaf = "-subj /CN=agent -keyout key.pem -out cert.pem -CA ca.pem -CAkey ca-key.pem \
                -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
    for arguments in [ca, leaf] {
        output(Command::new("openssl").args(new.split(' ')).args(arguments.split(' ')).current_dir(directory))?;
    }
    Ok(())
}
