//! Gives the procedures of `datadir::joining` a simulated process. Each address answers at a moment of its own.

use std::collections::BTreeSet;
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use autopilot::stored::Stored;
use config::{Config, member_options};
use datadir::boot::BootedMember;
use datadir::joining::procedure::{
    self, Addresses, Asked, CallError, EmptyMember, Host, PeerVersion, Progress, RunningMember, Situation,
};
use datadir::joining::{Answer, CALL_WINDOW, FirstStart, Joiner, Record, Survey};
use node::{Event, Status};
use operator::Machine;
use proto::etcdserverpb::Member;
use state::Version;

use super::requests::{ANSWER_TIMEOUT, NO_MEMBER, Response};
use super::tasks::{Tasks, join_all};
use super::world::{Pid, client_url};
use crate::operator::Change;

/// A process with `--join`. Its tasks end with it, so it exists whenever they run.
pub struct Joining<'a> {
    tasks: &'a Tasks,
    pid: Pid,
    config: Rc<Config>,
    joiner: Joiner,
    began: Duration,
    /// Lets a check look at the world as it is when the questions go out.
    pub before_survey: &'a dyn Fn(),
}

impl<'a> Joining<'a> {
    pub fn new(tasks: &'a Tasks, pid: Pid) -> Joining<'a> {
        let config = tasks.world().process(pid).expect("it runs this task").config.clone();
        Joining {
            tasks,
            pid,
            joiner: member_options::joiner(&config),
            config,
            began: tasks.now(),
            before_survey: &|| (),
        }
    }

    async fn change(&self, via: Machine, change: Change) -> Result<Vec<Member>, CallError> {
        let handler = async |server| self.tasks.change_members(server, change).await;
        self.tasks.request(Some(self.pid), via, handler).await.map_err(CallError::Failed)
    }

    /// Asks all these peer URLs at once.
    async fn ask_peers<T>(
        &self,
        urls: impl Iterator<Item = &str>,
        handler: impl AsyncFn(Pid) -> Response<T>,
    ) -> Vec<Response<T>> {
        join_all(urls.map(|url| self.tasks.request_at(self.pid, url, &handler))).await
    }
}

impl Tasks {
    /// Fails with the cause of a refusal.
    pub async fn enter(&self, pid: Pid) -> Response<FirstStart> {
        let joining = Joining::new(self, pid);
        let mut record = self.world().directory(pid.machine).record.clone();
        if record.nonce.is_empty() {
            record.nonce = format!("{:x}", self.world().rng.next_u64());
        }
        self.world().process(pid).ok_or(NO_MEMBER)?.offer = Some(joining.joiner.offer(&record));
        let start = procedure::enter(&joining, &joining, record).await.map_err(|refusal| refusal.to_string())?;
        self.world().process(pid).ok_or(NO_MEMBER)?.offer = None;
        self.world().log(pid.machine).remove("waiting to join");
        Ok(start)
    }

    pub async fn refuse_copy(&self, pid: Pid, booted: &BootedMember) -> Response<()> {
        let Some(own) = booted.listed_member().expect("a readable database") else { return Ok(()) };
        let joining = Joining::new(self, pid);
        let ids_at = async |urls: &[String]| {
            let ids = joining.ask_peers(urls.iter().map(String::as_str), async |peer| Ok(self.status(peer)?.id)).await;
            ids.into_iter().flatten().collect()
        };
        procedure::refuse_copy(&joining, own.to_proto(), ids_at).await.map_err(|refusal| refusal.to_string())
    }

    pub async fn follow_up(&self, pid: Pid, _: &Config) -> Response<()> {
        let joining = Joining::new(self, pid);
        procedure::follow_up(&joining, &joining).await;
        Ok(())
    }
}

impl Host for Joining<'_> {
    type Connection = Machine;

    fn joiner(&self) -> &Joiner {
        &self.joiner
    }

    fn is_own_url(&self, peer_url: &str) -> bool {
        self.joiner.peer_urls.iter().any(|own| own == peer_url)
    }

    fn now(&self) -> Duration {
        self.tasks.now()
    }

    async fn sleep(&self, duration: Duration) {
        self.tasks.sleep(duration).await;
    }

    async fn ask(&self, addresses: Addresses<'_>) -> Vec<Asked<Machine>> {
        (self.before_survey)();
        let Joining { tasks, pid, .. } = *self;
        let machines: Vec<Machine> = match addresses {
            Addresses::OfJoin => tasks.listed(pid),
            Addresses::Urls(urls) => urls.iter().flat_map(|url| tasks.resolve(pid, url)).collect(),
        };
        if machines.is_empty() {
            tasks.sleep(Duration::from_millis(1)).await;
            let answer = Answer::Nothing("it has no address".to_owned());
            return vec![Asked { address: "the name".to_owned(), answer, connection: None }];
        }
        let ask = async |machine: Machine| {
            let answer = tasks.request(Some(pid), machine, async |server| tasks.answer(server).await).await;
            Asked {
                address: client_url(machine),
                answer: answer.unwrap_or_else(Answer::Nothing),
                connection: Some(machine),
            }
        };
        join_all(machines.into_iter().map(&ask)).await
    }

    async fn may_have_auth(&self, _: &Machine) -> Result<bool, CallError> {
        unreachable!("it is only asked after `check_password` has failed")
    }

    async fn remove_member(&self, via: &Machine, id: u64) -> Result<(), CallError> {
        self.change(*via, Change::Remove(id)).await.map(drop)
    }

    async fn add_member(&self, via: &Machine, as_learner: bool) -> Result<(u64, Vec<Member>), CallError> {
        let members = self.change(*via, Change::Add { peer_url: self.joiner.peer_urls[0].clone(), as_learner }).await?;
        let own = members.iter().find(|member| member.peer_urls == self.joiner.peer_urls).expect("it was added");
        Ok((own.id, members))
    }

    async fn promote_member(&self, via: &Machine, id: u64) -> Result<(), CallError> {
        let promote = async |leader| self.tasks.change_members(leader, Change::Promote(id)).await;
        let handler = async |server| self.tasks.request_leader(server, promote).await;
        self.tasks.request(Some(self.pid), *via, handler).await.map(drop).map_err(CallError::Failed)
    }

    fn log_wait(&self, message: &'static str, reason: &str) {
        self.tasks.world().log(self.pid.machine).insert(message, reason.to_owned());
    }

    fn log_progress(&self, progress: Progress<'_>) {
        match progress {
            Progress::RemovedEarlier { .. } => self.tasks.world().count("earlier member removed"),
            Progress::Added { is_learner: false, .. } => self.tasks.world().count("voter returned before a spare"),
            Progress::Added { .. } | Progress::Founding(_) | Progress::Promoted => {}
        }
    }
}

/// A simulated machine has one address, one directory, no password and no archive.
impl EmptyMember for Joining<'_> {
    type Error = Box<dyn Error>;

    fn version(&self) -> Version {
        member_options::version(self.config.compat_version)
    }

    async fn refresh_offer(&self) {}

    fn show_wait(&self, _: String) {}

    fn save(&self, record: &Record) -> Result<(), Self::Error> {
        let mut world = self.tasks.world();
        let before = std::mem::replace(&mut world.directory(self.pid.machine).record, record.clone());
        if !before.agreed.is_empty() && before.agreed != record.agreed {
            world.count("founder agreed again");
        }
        world.process(self.pid).ok_or(NO_MEMBER)?.offer = Some(self.joiner.offer(record));
        Ok(())
    }

    fn complete(&self, survey: &mut Survey) {
        let now = self.tasks.now();
        let mut world = self.tasks.world();
        survey.has_listened = self.began + CALL_WINDOW <= now;
        let calls = world.processes[&self.pid.machine].calls.iter();
        survey.calls = calls.filter(|(_, at)| now < **at + CALL_WINDOW).map(|(call, _)| *call).collect();
        survey.set_aside_ages = world.directory(self.pid.machine).set_aside_at.iter().map(|at| now - *at).collect();
    }

    fn check_log_directory(&self) -> Result<(), Self::Error> {
        Ok(())
    }

    fn check_password(&self) -> Result<(), Self::Error> {
        Ok(())
    }

    async fn archive_has_data(&self) -> Result<bool, String> {
        Ok(false)
    }

    async fn clusters_at(&self, peer_urls: BTreeSet<&str>) -> Vec<u64> {
        let ids = self.ask_peers(peer_urls.into_iter(), async |peer| self.tasks.cluster_id(peer)).await;
        ids.into_iter().flatten().collect()
    }

    async fn versions_at(&self, peer_urls: &[&str]) -> Vec<Result<PeerVersion, String>> {
        let handler = async |peer| {
            let cluster = self.tasks.current_view(peer, ANSWER_TIMEOUT).await?.versions().cluster;
            Ok(PeerVersion { cluster, downgrade_enabled: false })
        };
        self.ask_peers(peer_urls.iter().copied(), handler).await
    }
}

impl RunningMember for Joining<'_> {
    fn situation(&self) -> Option<Situation> {
        let Joining { tasks, pid, .. } = *self;
        let Status { id, leader, .. } = tasks.status(pid).ok()?;
        Some(Situation { id, cluster_id: tasks.cluster_id(pid).ok()?, leader, members: tasks.members(pid).ok()? })
    }

    fn stored(&self) -> Result<Stored, String> {
        self.tasks.stored(self.pid)
    }

    async fn has_caught_up(&self) -> bool {
        self.tasks.current_view(self.pid, self.config.election_timeout).await.is_ok()
    }

    fn note_removal(&self) {
        self.tasks.world().notify(self.pid, Event::RemovedFromCluster);
    }
}
