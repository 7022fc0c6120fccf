//! What a process answers to the questions of `--join`, and its own question whether the addresses lead to another cluster.

use std::time::Duration;

use autopilot::stored::{self, SettingKeys};
use config::Config;
use datadir::joining::Answer;
use datadir::joining::addresses::{self, AddressCheck, Identity, Reply};
use datadir::joining::procedure::{CallError, MemberCalls, ask_member};
use node::Status;
use operator::Machine;
use proto::etcdserverpb::{Member, RangeResponse, ResponseHeader, StatusResponse};
use proto::quoratepb::AutopilotStatusResponse;

use super::requests::{ANSWER_TIMEOUT, NO_MEMBER, NO_RESPONSE, REQUEST_TIMEOUT, Response};
use super::tasks::{Tasks, join_all};
use super::world::{Pid, STAGING, client_url};

struct Calls<'a> {
    tasks: &'a Tasks,
    server: Pid,
}

impl MemberCalls for Calls<'_> {
    async fn range(&self, key: &'static [u8], end: &'static [u8]) -> Result<RangeResponse, CallError> {
        let mut keys = self.tasks.range(self.server, key, end).await.map_err(CallError::Failed)?;
        keys.header.get_or_insert_default().cluster_id =
            self.tasks.cluster_id(self.server).map_err(CallError::Failed)?;
        Ok(keys)
    }

    async fn members(&self) -> Result<Vec<Member>, CallError> {
        Ok(self.tasks.current_view(self.server, REQUEST_TIMEOUT).await.map_err(CallError::Failed)?.members().to_proto())
    }

    async fn autopilot_status(&self) -> Result<AutopilotStatusResponse, CallError> {
        self.tasks.autopilot_status(self.server).await.map_err(CallError::Failed)
    }
}

impl Tasks {
    /// The machines to which the name in `--join` leads.
    pub fn listed(&self, pid: Pid) -> Vec<Machine> {
        if pid.machine == STAGING { vec![STAGING] } else { self.world().network.listed.iter().copied().collect() }
    }

    /// A member serves no clients until it has published its name.
    async fn require_published(&self, pid: Pid) -> Response<()> {
        if self.world().member(pid).is_some_and(|member| member.is_published) {
            return Ok(());
        }
        self.sleep(ANSWER_TIMEOUT).await;
        Err(NO_RESPONSE.to_owned())
    }

    pub async fn answer(&self, pid: Pid) -> Response<Answer> {
        if let Some(offer) = self.world().process(pid).and_then(|process| process.offer.clone()) {
            return Ok(Answer::Empty(offer));
        }
        self.require_published(pid).await?;
        let Status { id: member_id, leader, .. } = self.status(pid)?;
        let header = Some(ResponseHeader { cluster_id: self.cluster_id(pid)?, member_id, ..ResponseHeader::default() });
        let is_learner = self.view(pid)?.members().is_learner(member_id);
        let status = StatusResponse { header, leader, is_learner, ..StatusResponse::default() };
        Ok(ask_member(&Calls { tasks: self, server: pid }, status).await)
    }

    pub async fn read_setting_keys(&self, pid: Pid) -> Response<SettingKeys> {
        let keys = self.range(pid, stored::PREFIX, stored::PREFIX_END).await?;
        Ok(SettingKeys::of_range(self.cluster_id(pid)?, keys.header.unwrap_or_default().revision, &keys.kvs))
    }

    pub async fn look_for_other_clusters(&self, pid: Pid, _: &Config) -> Response<()> {
        while !self.world().member(pid).ok_or(NO_MEMBER)?.is_published {
            self.sleep(Duration::from_millis(50)).await;
        }
        let mut check = AddressCheck::default();
        loop {
            let ask = async |machine| {
                let reply = self.request(Some(pid), machine, async |server| self.identify(server).await).await;
                (client_url(machine), reply.unwrap_or(Reply::Silent))
            };
            let replies = join_all(self.listed(pid).into_iter().map(&ask)).await;
            let urls = [Some(replies).filter(|replies| !replies.is_empty())];
            let members = self.view(pid)?.members().len();
            let other = check.update(&self.identity(pid)?, members, &urls, self.now());
            let is_outnumbered = other.as_ref().is_some_and(|other| other.is_outnumbered);
            self.world().member(pid).ok_or(NO_MEMBER)?.autopilot.holds_addresses = !is_outnumbered;
            self.world().report_conflict(pid, "another cluster", other.map(|other| other.evidence));
            self.sleep(addresses::INTERVAL).await;
        }
    }

    async fn identify(&self, pid: Pid) -> Response<Reply> {
        if self.world().process(pid).is_some_and(|process| process.offer.is_some()) {
            return Ok(Reply::Empty);
        }
        self.require_published(pid).await?;
        Ok(Reply::Member(self.identity(pid)?))
    }

    fn identity(&self, pid: Pid) -> Response<Identity> {
        let Status { id: member_id, leader, .. } = self.status(pid)?;
        let removed = self.view(pid)?.members().removed().collect();
        Ok(Identity { cluster_id: self.cluster_id(pid)?, member_id, leader, removed, process: 0 })
    }
}
