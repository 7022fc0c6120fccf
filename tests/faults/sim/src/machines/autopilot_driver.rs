//! What a running member asks its peers, as in the server's crate `autopilot-driver`: their reports for the autopilot, their lists
//! of members, and whether they have admitted a learner. Also the repair of the settings.

use std::rc::Rc;
use std::time::Duration;

use autopilot::Inputs;
use autopilot::comparison::{Compared, Comparison, Standing, roles};
use autopilot::stored::Stored;
use config::{Config, member_options};
use node::loops::ApplierMessage;
use node::{Event, LearnerQuestion, SettingsReader, Status};
use proto::etcdserverpb::{InternalRaftRequest, Member, TxnRequest};
use proto::quoratepb::{AutopilotStatusResponse, MemberReport};

use super::requests::{ANSWER_TIMEOUT, NO_MEMBER, REQUEST_TIMEOUT, Response};
use super::tasks::{Tasks, join_all};
use super::world::Pid;

const SETTINGS_INTERVAL: Duration = Duration::from_millis(500);
const FOLLOWER_WAIT_TURNS: u32 = 4;
const PROBE_INTERVAL: Duration = Duration::from_millis(400);
const QUESTION_PAUSE: Duration = Duration::from_millis(100);
const COMPARISON_INTERVAL: Duration = Duration::from_secs(2);
const FIRST_COMPARISON_INTERVAL: Duration = Duration::from_millis(250);
const FIRST_COMPARISONS: usize = 8;

pub struct AutopilotDriver {
    settings: SettingsReader,
    /// Whether the last linearizable read has succeeded.
    has_read: bool,
    is_outvoted: bool,
    /// False until the addresses of `--join` were checked, and while another cluster has more of them.
    pub holds_addresses: bool,
}

impl AutopilotDriver {
    pub fn new(cluster_id: u64, config: &Config, settings_file: &[u8]) -> AutopilotDriver {
        let settings = SettingsReader::from_file(cluster_id, settings_file);
        let holds_addresses = config.automation.join_urls.is_empty();
        AutopilotDriver { settings, has_read: false, is_outvoted: false, holds_addresses }
    }

    pub fn is_ready(&self) -> bool {
        self.has_read && self.holds_addresses && !self.is_outvoted
    }
}

impl Tasks {
    pub fn start_autopilot(&self, pid: Pid, config: &Rc<Config>) {
        self.spawn_job(pid, config, Tasks::run_rounds);
        self.spawn_job(pid, config, Tasks::store_settings);
        self.spawn_job(pid, config, Tasks::compare_members);
        self.spawn_job(pid, config, Tasks::probe_readiness);
    }

    /// A look at the machines takes no time here, so the read of `/readyz` runs ahead of it.
    async fn probe_readiness(&self, pid: Pid, _: &Config) -> Response<()> {
        loop {
            let has_read = self.current_view(pid, Duration::from_secs(1)).await.is_ok();
            self.world().member(pid).ok_or(NO_MEMBER)?.autopilot.has_read = has_read;
            self.sleep(PROBE_INTERVAL).await;
        }
    }

    async fn run_rounds(&self, pid: Pid, _: &Config) -> Response<()> {
        loop {
            let next_round = self.now() + autopilot::INTERVAL;
            let members = self.members(pid)?;
            let reports = join_all(members.iter().map(|member| self.report_of(pid, member))).await;
            let reports = reports.into_iter().flatten().map(|report| (report.id, Some(report))).collect();
            let inputs = Inputs { stored: self.stored(pid), reports, no_space: Vec::new() };
            self.world().notify(pid, Event::Autopilot(Box::new(inputs)));
            self.sleep(next_round.saturating_sub(self.now())).await;
        }
    }

    async fn report_of(&self, from: Pid, member: &Member) -> Response<MemberReport> {
        if member.id == self.status(from)?.id {
            return self.own_report(from);
        }
        let report = self.request_at(from, &member.peer_urls[0], async |pid| self.own_report(pid)).await?;
        if report.id == member.id { Ok(report) } else { Err("the URL leads to another member".to_owned()) }
    }

    pub fn own_report(&self, pid: Pid) -> Response<MemberReport> {
        let mut report = self.inspect(pid, |booted| booted.node.report())?;
        if self.status(pid)?.leader == report.id {
            let Stored { size, is_paused, .. } = self.stored(pid).unwrap_or_default();
            let status = report.status.get_or_insert_default();
            status.enabled = true;
            status.paused = is_paused;
            status.size = size.unwrap_or(0) as i64;
            status.max_learners = report.max_learners;
            status.rewrites_settings = self.settings_repair(pid).is_some();
        }
        Ok(report)
    }

    pub async fn autopilot_status(&self, via: Pid) -> Response<AutopilotStatusResponse> {
        let report = self.request_leader(via, async |leader| self.own_report(leader)).await?;
        report.status.ok_or_else(|| "the leader has just changed".to_owned())
    }

    /// The settings in effect.
    pub fn stored(&self, pid: Pid) -> Response<Stored> {
        let view = self.view(pid)?;
        let (_, resolved) = self.world().member(pid).ok_or(NO_MEMBER)?.autopilot.settings.read(view.kv())?;
        Ok(resolved.stored)
    }

    fn settings_repair(&self, pid: Pid) -> Option<TxnRequest> {
        let view = self.view(pid).ok()?;
        let config = self.world().process(pid)?.config.clone();
        let (keys, resolved) = self.world().member(pid)?.autopilot.settings.read(view.kv()).ok()?;
        keys.repair(&resolved, &member_options::leader_flags(&config), view.members().voters().count())
    }

    /// It also keeps the member's copy of them.
    async fn store_settings(&self, pid: Pid, _: &Config) -> Response<()> {
        let mut due_turns = 0;
        loop {
            self.sleep(SETTINGS_INTERVAL).await;
            due_turns = if self.settings_repair(pid).is_some() { due_turns + 1 } else { 0 };
            let file = self.world().member(pid).ok_or(NO_MEMBER)?.autopilot.settings.to_file();
            let stands_in = due_turns > FOLLOWER_WAIT_TURNS && file.is_some();
            if let Some(file) = file {
                self.world().directory(pid.machine).settings = file;
            }
            let Status { id, leader, .. } = self.status(pid)?;
            let is_due = (leader == id && due_turns > 0) || stands_in;
            if is_due && self.current_view(pid, REQUEST_TIMEOUT).await.is_ok() {
                let Some(txn) = self.settings_repair(pid) else { continue };
                // The next turn tries again.
                drop(self.propose(pid, InternalRaftRequest { txn: Some(txn), ..Default::default() }).await);
            }
        }
    }

    async fn compare_members(&self, pid: Pid, _: &Config) -> Response<()> {
        let own_id = self.status(pid)?.id;
        let mut comparison = Comparison::default();
        for turn in 0.. {
            self.sleep(if turn < FIRST_COMPARISONS { FIRST_COMPARISON_INTERVAL } else { COMPARISON_INTERVAL }).await;
            let members = self.members(pid)?;
            let ask = async |other: &Member| {
                let report = self.report_of(pid, other).await.ok()?;
                Some((report, self.compare(pid, &other.peer_urls[0]).await.ok()))
            };
            let answers = join_all(members.iter().filter(|other| other.id != own_id).map(&ask)).await;
            let answers: Vec<_> = answers.into_iter().flatten().collect();
            let reads_learner_limit =
                answers.iter().map(|(report, _)| (report.id, report.reads_learner_limit)).collect();
            let results = answers.into_iter().filter_map(|(report, compared)| Some((report.id, compared?)));
            let members = self.members(pid)?;
            let standing = comparison.update(own_id, &members, results);
            let mut world = self.world();
            world.notify(pid, Event::Compared { standing, reads_learner_limit });
            world.member(pid).ok_or(NO_MEMBER)?.autopilot.is_outvoted = standing == Standing::Outvoted;
            world.report_conflict(pid, "other members", comparison.describe(&members));
        }
        Ok(())
    }

    async fn compare(&self, pid: Pid, url: &str) -> Response<Compared> {
        let cluster_id = self.cluster_id(pid)?;
        let list = async |other| self.require_cluster(other, cluster_id).and_then(|()| self.members(other));
        let list = self.request_at(pid, url, list).await?;
        let before = self.view(pid)?.members().clone();
        if roles(&list) == roles(&before.to_proto()) {
            return Ok(Compared::Equal);
        }
        let current = self.current_members(pid, url).await?.to_proto();
        let after = self.current_view(pid, ANSWER_TIMEOUT).await?.members().clone();
        let own = roles(&after.to_proto());
        if own != roles(&before.to_proto()) || !after.removed().eq(before.removed()) {
            return Err("the members have changed meanwhile".to_owned());
        }
        Ok(if roles(&current) == own { Compared::Equal } else { Compared::Differs(current) })
    }

    async fn current_members(&self, from: Pid, url: &str) -> Response<state::members::Membership> {
        let cluster_id = self.cluster_id(from)?;
        self.request_at(from, url, async |other| {
            let view = self.current_view(other, ANSWER_TIMEOUT).await?;
            self.require_cluster(other, cluster_id)?;
            Ok(state::members::Membership::clone(view.members()))
        })
        .await
    }

    pub async fn answer_question(&self, pid: Pid, question: LearnerQuestion) -> Response<()> {
        self.world().count("learner questioned");
        let began = self.now();
        let is_admitted = loop {
            let urls = self.world().member(pid).ok_or(NO_MEMBER)?.connections.all_urls();
            let answers = join_all(urls.iter().map(|url| self.current_members(pid, url))).await;
            if let Some(members) = answers.into_iter().flatten().next() {
                break members.get(question.learner).is_some() || members.is_removed(question.learner);
            }
            let Status { id, leader, .. } = self.status(pid)?;
            if let Some(is_admitted) = question.own_answer(id, leader, self.now() - began) {
                break is_admitted;
            }
            self.sleep(QUESTION_PAUSE).await;
        };
        self.world().tell_applier(pid, ApplierMessage::LearnerDecided { index: question.index, is_admitted });
        Ok(())
    }
}
