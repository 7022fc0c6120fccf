//! The requests behind the steps of `datadir::joining`, as in the server's folder `join`. Each address answers at a moment
//! of its own.

use std::collections::BTreeSet;
use std::time::Duration;

use autopilot::Vacancy;
use autopilot::stored::{self, SettingKeys};
use config::{Config, member_options};
use datadir::boot::ExistingCluster;
use datadir::joining::addresses::{self, AddressCheck, Identity, Reply};
use datadir::joining::{Answer, CALL_WINDOW, ClusterView, FirstStart, Joiner, NO_MAJORITY, Record, Step, Survey};
use node::{Event, Status};
use operator::Machine;
use proto::etcdserverpb::Member;

use super::requests::{ANSWER_TIMEOUT, NO_MEMBER, NO_RESPONSE, REQUEST_TIMEOUT, Response};
use super::tasks::{Tasks, join_all};
use super::world::{Pid, STAGING, client_url};
use crate::operator::Change;

const PAUSE: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(4);
const TURNS_PER_QUESTION: usize = 10;

/// Why an attempt has not led to a start.
enum Halt {
    Again,
    Wait(String),
    /// The cluster has not taken a change.
    Retry(String),
    Refuse(String),
}

struct Found {
    survey: Survey,
    /// In the order of the answers.
    machines: Vec<Machine>,
}

impl Found {
    /// The machine whose answer a majority has confirmed, with its cluster.
    fn cluster(&self) -> Option<(Machine, u64, &ClusterView)> {
        let (position, view) = self.survey.cluster()?;
        let (_, Answer::Member { cluster_id, .. }) = self.survey.answers[position] else { return None };
        Some((self.machines[position], cluster_id, view))
    }
}

fn pause_after(failures: u32) -> Duration {
    PAUSE.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(PAUSE_MAX)
}

impl Tasks {
    /// Fails with the cause of a refusal.
    pub async fn enter(&self, pid: Pid, config: &Config) -> Response<FirstStart> {
        let joiner = member_options::joiner(config);
        let mut record = self.world().directory(pid.machine).record.clone();
        if record.nonce.is_empty() {
            record.nonce = format!("{:x}", self.world().rng.next_u64());
        }
        self.world().process(pid).ok_or(NO_MEMBER)?.offer = Some(joiner.offer(&record));
        let began = self.now();
        let mut turn = 0;
        let mut failures = 0;
        loop {
            let reason;
            (reason, failures) = match self.attempt(pid, &joiner, &mut record, began, turn).await {
                Ok(start) => {
                    self.world().process(pid).ok_or(NO_MEMBER)?.offer = None;
                    self.world().log(pid.machine).remove("waiting to join");
                    return Ok(start);
                }
                Err(Halt::Refuse(cause)) => return Err(cause),
                Err(Halt::Again) => continue,
                Err(Halt::Wait(reason)) => (reason, 0),
                Err(Halt::Retry(reason)) => (reason, failures + 1),
            };
            self.world().log(pid.machine).insert("waiting to join", reason);
            turn += 1;
            self.sleep(pause_after(failures)).await;
        }
    }

    async fn attempt(
        &self,
        pid: Pid,
        joiner: &Joiner,
        record: &mut Record,
        began: Duration,
        turn: usize,
    ) -> Result<FirstStart, Halt> {
        let founders = record.agreed.iter().flat_map(|founding| &founding.0);
        let founded = self.clusters_at(pid, founders.flat_map(|founder| &founder.peer_urls).collect()).await;
        let mut found = self.survey(pid, self.listed(pid), turn).await;
        let now = self.now();
        found.survey.founded = founded;
        found.survey.has_listened = began + CALL_WINDOW <= now;
        let calls = self.world().processes[&pid.machine].calls.clone();
        found.survey.calls =
            calls.into_iter().filter(|(_, at)| now < *at + CALL_WINDOW).map(|(call, _)| call).collect();
        found.survey.set_aside_ages =
            self.world().directory(pid.machine).set_aside_at.iter().map(|at| now - *at).collect();
        match joiner.decide(record, &found.survey) {
            Step::Wait(reason) => Err(Halt::Wait(reason)),
            Step::Refuse(cause) => Err(Halt::Refuse(cause)),
            Step::Agree(founding) => {
                record.agreed.push(founding);
                if record.agreed.len() > 1 {
                    self.world().count("founder agreed again");
                }
                self.save(pid, joiner, record);
                Err(Halt::Again)
            }
            Step::Found(founding) => Ok(founding.first_start()),
            step @ (Step::Remove(_) | Step::AddLearner | Step::AddVoter) => {
                self.take_place(pid, joiner, record, &found, step).await
            }
        }
    }

    fn save(&self, pid: Pid, joiner: &Joiner, record: &Record) {
        let mut world = self.world();
        world.directory(pid.machine).record = record.clone();
        world.process(pid).expect("it runs this task").offer = Some(joiner.offer(record));
    }

    async fn clusters_at(&self, from: Pid, urls: BTreeSet<&String>) -> Vec<u64> {
        let ask = |url: &'_ String| {
            let url = url.clone();
            async move { self.request_at(from, &url, async |pid| self.cluster_id(pid)).await }
        };
        join_all(urls.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    /// Removes the earlier member, or else adds this one.
    async fn take_place(
        &self,
        pid: Pid,
        joiner: &Joiner,
        record: &mut Record,
        found: &Found,
        step: Step,
    ) -> Result<FirstStart, Halt> {
        let earlier = if let Step::Remove(id) = step { Some(id) } else { None };
        let (via, cluster_id, view) = found.cluster().expect("the step rests on a cluster's answer");
        let others = view.members.iter().filter(|member| Some(member.id) != earlier);
        let versions = join_all(others.map(|other| self.cluster_version(pid, other))).await;
        let cluster_versions: Vec<_> = versions.into_iter().flatten().collect();
        if cluster_versions.is_empty() {
            return Err(Halt::Wait("no other member answers at its peer URL".to_owned()));
        }
        if let Some(id) = earlier {
            record.note_earlier(id, view);
        }
        self.save(pid, joiner, record);
        let peer_url = joiner.peer_urls[0].clone();
        let change = earlier.map_or(Change::Add { peer_url, as_learner: step == Step::AddLearner }, Change::Remove);
        let changed = self.request(Some(pid), via, async |server| self.change_members(server, change).await).await;
        let members =
            changed.map_err(|error| Halt::Retry(format!("the cluster does not take the change yet: {error}")))?;
        if earlier.is_some() {
            record.removals += 1;
            self.save(pid, joiner, record);
            self.world().count("earlier member removed");
            return Err(Halt::Again);
        }
        if step == Step::AddVoter {
            self.world().count("voter returned before a spare");
        }
        let id = members.iter().find(|member| member.peer_urls == joiner.peer_urls).expect("it was added").id;
        let convert = |Member { id, name, peer_urls, client_urls, is_learner }| state::members::Member {
            id,
            name,
            peer_urls,
            client_urls,
            is_learner,
        };
        let members = members.into_iter().map(convert).collect();
        Ok(joiner.first_start(id, ExistingCluster { cluster_id, members, cluster_versions, ..Default::default() }))
    }

    async fn cluster_version(&self, from: Pid, member: &Member) -> Response<(u64, String)> {
        let handler = async |pid| Ok(self.current_view(pid, ANSWER_TIMEOUT).await?.versions().cluster);
        let version = self.request_at(from, &member.peer_urls[0], handler).await?;
        Ok((member.id, version.map(|version| version.to_string()).unwrap_or_default()))
    }

    /// The machines to which the name in `--join` leads.
    fn listed(&self, pid: Pid) -> Vec<Machine> {
        if pid.machine == STAGING { vec![STAGING] } else { self.world().network.listed.iter().copied().collect() }
    }

    pub async fn survey_listed(&self, from: Pid) -> Survey {
        self.survey(from, self.listed(from), 0).await.survey
    }

    async fn survey(&self, from: Pid, mut machines: Vec<Machine>, turn: usize) -> Found {
        if machines.is_empty() {
            self.sleep(Duration::from_millis(1)).await;
            let answers = vec![("the name".to_owned(), Answer::Nothing("it has no address".to_owned()))];
            return Found { survey: Survey { answers, ..Survey::default() }, machines };
        }
        let first = turn % machines.len();
        machines.rotate_left(first);
        let ask = async |machine: &Machine| {
            let answer = self.request(Some(from), *machine, async |pid| self.answer(pid).await).await;
            (client_url(*machine), answer.unwrap_or_else(Answer::Nothing))
        };
        let answers = join_all(machines.iter().map(&ask)).await;
        Found { survey: Survey { answers, ..Survey::default() }, machines }
    }

    /// A member serves no clients until it has published its name.
    async fn require_published(&self, pid: Pid) -> Response<()> {
        if self.world().member(pid).is_some_and(|member| member.is_published) {
            return Ok(());
        }
        self.sleep(ANSWER_TIMEOUT).await;
        Err(NO_RESPONSE.to_owned())
    }

    async fn answer(&self, pid: Pid) -> Response<Answer> {
        if let Some(offer) = self.world().process(pid).and_then(|process| process.offer.clone()) {
            return Ok(Answer::Empty(offer));
        }
        self.require_published(pid).await?;
        let Status { id: member_id, leader, .. } = self.status(pid)?;
        let cluster_id = self.cluster_id(pid)?;
        let read = match leader {
            0 => Err("it has no leader".to_owned()),
            _ if self.view(pid)?.members().is_learner(member_id) => Err("it is a learner".to_owned()),
            _ => self.read_cluster(pid, leader).await,
        };
        Ok(Answer::Member { cluster_id, member_id, read })
    }

    async fn read_cluster(&self, pid: Pid, leader: u64) -> Response<ClusterView> {
        let resolved = self.read_setting_keys(pid).await?.resolve(None)?;
        let members = self.current_view(pid, REQUEST_TIMEOUT).await?.members().to_proto();
        let status = self.autopilot_status(pid).await.unwrap_or_default();
        Ok(ClusterView::new(members, resolved.stored, leader, &status))
    }

    pub async fn read_setting_keys(&self, pid: Pid) -> Response<SettingKeys> {
        let keys = self.range(pid, stored::PREFIX, stored::PREFIX_END).await?;
        Ok(SettingKeys::of_range(self.cluster_id(pid)?, keys.header.unwrap_or_default().revision, &keys.kvs))
    }

    /// A learner asks for its vote, and a member that hears from no leader asks whether it was removed.
    pub async fn follow_up(&self, pid: Pid, config: &Config) -> Response<()> {
        let joiner = member_options::joiner(config);
        let mut failures = 0;
        let mut current_since = None;
        let mut vacancy = Vacancy::default();
        for turn in 1_usize.. {
            self.sleep(pause_after(failures)).await;
            let Status { id, leader, .. } = self.status(pid)?;
            let is_voter = self.view(pid)?.members().voters().any(|voter| voter.id == id);
            let is_current = leader != 0 && (is_voter || self.current_view(pid, config.election_timeout).await.is_ok());
            if !is_current && turn.is_multiple_of(TURNS_PER_QUESTION) {
                self.check_membership(pid, id).await?;
            }
            current_since = is_current.then(|| current_since.unwrap_or(self.now()));
            let is_stable = current_since.is_some_and(|since| joiner.is_stable(self.now() - since));
            vacancy.note(&self.members(pid)?, self.now());
            let may_ask = is_stable && !is_voter && vacancy.wait_of(id, self.now()).is_zero();
            let asked = if may_ask { self.ask_for_vote(pid, &joiner, turn).await } else { Ok(()) };
            failures = if asked.is_ok() { 0 } else { failures + 1 };
            if let Err(reason) = asked {
                self.world().log(pid.machine).insert("waiting to become a voter", reason);
            }
        }
        Ok(())
    }

    async fn check_membership(&self, pid: Pid, id: u64) -> Response<()> {
        if self.members(pid)?.is_empty() {
            self.world()
                .log(pid.machine)
                .insert("unreachable", "it has got no data yet; check that they can connect".into());
        }
        let found = self.survey(pid, self.listed(pid), 0).await;
        let Some((_, cluster_id, view)) = found.cluster() else {
            self.world().log(pid.machine).insert("this member has no leader", NO_MAJORITY.to_owned());
            return Ok(());
        };
        if cluster_id == self.cluster_id(pid)? && view.members.iter().all(|member| member.id != id) {
            self.world().notify(pid, Event::RemovedFromCluster);
        }
        Ok(())
    }

    async fn ask_for_vote(&self, pid: Pid, joiner: &Joiner, turn: usize) -> Response<()> {
        let Status { id, leader, .. } = self.status(pid)?;
        let known = ClusterView { members: self.members(pid)?, stored: self.stored(pid)?, ..ClusterView::default() };
        if !joiner.wants_vote(id, &known) {
            return Ok(());
        }
        let of_leader =
            known.members.iter().filter(|member| member.id == leader).flat_map(|member| &member.client_urls);
        let of_leader = of_leader.flat_map(|url| self.resolve(pid, url)).collect();
        let own_cluster = self.cluster_id(pid)?;
        for machines in [of_leader, self.listed(pid)] {
            let found = self.survey(pid, machines, turn).await;
            let Some((via, _, view)) = found.cluster().filter(|(_, cluster_id, _)| *cluster_id == own_cluster) else {
                continue;
            };
            if joiner.wants_vote(id, view) {
                let promote = async |leader| self.change_members(leader, Change::Promote(id)).await;
                self.request(Some(pid), via, async |server| self.request_leader(server, promote).await).await?;
            }
            return Ok(());
        }
        Err("no voter answers".to_owned())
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
