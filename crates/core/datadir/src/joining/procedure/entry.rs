//! Runs the steps of a member without a log, until it has founded a cluster or was added to one.

use std::collections::BTreeSet;

use futures_util::future::join;
use proto::etcdserverpb::Member;
use state::Version;

use super::{Addresses, CallError, Found, Host, JoinError, Progress, pause_after, survey};
use crate::boot::{BootError, ExistingCluster};
use crate::joining::{Answer, FirstStart, Founding, Record, Step, Survey};

/// What a process without a log has beside its [`Host`]: its files, its listeners, and its requests to peer URLs.
pub trait EmptyMember {
    /// What ends the process.
    type Error: From<JoinError> + From<BootError>;

    /// The release of etcd that the member reports.
    fn version(&self) -> Version;

    /// Looks up the addresses in the member's offer. Called before each attempt, since its name may resolve only later.
    async fn refresh_offer(&self);

    /// Tells probes why the member is not ready.
    fn show_wait(&self, reason: String);

    /// Replaces the record atomically and durably, and only then shows the offer that follows from it.
    fn save(&self, record: &Record) -> Result<(), Self::Error>;

    /// Adds what the process knows by itself: the calls at its peer URLs, and the data that it has set aside.
    fn complete(&self, survey: &mut Survey);

    /// Fails if the member could not create its log.
    fn check_log_directory(&self) -> Result<(), Self::Error>;

    /// Fails if the member is to switch authentication on, and could not set root's password.
    fn check_password(&self) -> Result<(), Self::Error>;

    /// False if there is no archive. The error says why it cannot be read.
    async fn archive_has_data(&self) -> Result<bool, String>;

    /// The IDs of the clusters that answer at these peer URLs.
    async fn clusters_at(&self, peer_urls: BTreeSet<&str>) -> Vec<u64>;

    /// For each of these peer URLs, the versions of its cluster, or why it does not tell them.
    async fn versions_at(&self, peer_urls: &[&str]) -> Vec<Result<PeerVersion, String>>;
}

/// What a peer says about the version of its cluster.
#[derive(Clone, Debug, Default)]
pub struct PeerVersion {
    /// `None` until it is decided.
    pub cluster: Option<Version>,
    pub downgrade_enabled: bool,
}

/// Tries without a time limit, until the member has founded or joined a cluster. `record` comes from the disk, and must have its
/// nonce set.
pub async fn enter<M: EmptyMember>(host: &impl Host, member: &M, record: Record) -> Result<FirstStart, M::Error> {
    let mut entry = Entry { host, member, record };
    let mut turn = 0;
    let mut failures = 0;
    loop {
        member.refresh_offer().await;
        let reason;
        (reason, failures) = match entry.attempt(turn).await {
            Ok(start) => return Ok(start),
            Err(Halt::Fail(error)) => return Err(error),
            Err(Halt::Again) => continue,
            Err(Halt::Wait(reason)) => (reason, 0),
            Err(Halt::Retry(reason)) => (reason, failures + 1),
        };
        host.log_wait("waiting to join", &reason);
        member.show_wait(reason);
        turn += 1;
        host.sleep(pause_after(failures)).await;
    }
}

/// Why an attempt has not led to a start.
enum Halt<E> {
    /// It has made progress, so the next one follows at once.
    Again,
    /// The next one follows after the usual pause.
    Wait(String),
    /// The cluster has not taken a change, so the pause grows.
    Retry(String),
    Fail(E),
}

impl<E: From<JoinError>> From<JoinError> for Halt<E> {
    fn from(error: JoinError) -> Halt<E> {
        Halt::Fail(error.into())
    }
}

impl<E: From<JoinError>> From<CallError> for Halt<E> {
    fn from(error: CallError) -> Halt<E> {
        match error {
            CallError::Denied(why) => JoinError::Denied(why).into(),
            CallError::Failed(why) => Halt::Retry(format!("the cluster does not take the change yet: {why}")),
        }
    }
}

struct Entry<'a, H, M> {
    host: &'a H,
    member: &'a M,
    record: Record,
}

impl<H: Host, M: EmptyMember> Entry<'_, H, M> {
    async fn attempt(&mut self, turn: usize) -> Result<FirstStart, Halt<M::Error>> {
        let (host, member) = (self.host, self.member);
        let founders = self.record.agreed.iter().flat_map(|founding| &founding.0);
        let founded = member.clusters_at(founders.flat_map(|founder| &founder.peer_urls).map(String::as_str).collect());
        let (mut found, founded) = join(survey(host, Addresses::OfJoin, turn), founded).await;
        found.survey.founded = founded;
        member.complete(&mut found.survey);
        self.check_password(&found).await?;
        match host.joiner().decide(&self.record, &found.survey) {
            Step::Wait(reason) => Err(Halt::Wait(reason)),
            Step::Refuse(cause) => Err(JoinError::Refused(cause).into()),
            Step::Agree(founding) => self.agree(founding).await.and(Err(Halt::Again)),
            Step::Found(founding) => {
                host.log_progress(Progress::Founding(&founding));
                Ok(founding.first_start())
            }
            step @ (Step::Remove(_) | Step::AddLearner | Step::AddVoter) => self.change_members(&found, step).await,
        }
    }

    /// Fails if root's password is unusable, unless the cluster may have authentication on already.
    async fn check_password(&self, found: &Found<H::Connection>) -> Result<(), Halt<M::Error>> {
        let Err(unusable) = self.member.check_password() else { return Ok(()) };
        let is_member = |(_, answer): &(String, Answer)| matches!(answer, Answer::Member { .. } | Answer::Denied(_));
        let may_be_on = match found.cluster() {
            Some((_, _, via)) => self.host.may_have_auth(via).await?,
            // Without a majority, the member does not join yet.
            None => found.survey.answers.iter().any(is_member),
        };
        if may_be_on { Ok(()) } else { Err(Halt::Fail(unusable)) }
    }

    fn save(&self) -> Result<(), Halt<M::Error>> {
        self.member.save(&self.record).map_err(Halt::Fail)
    }

    async fn agree(&mut self, founding: Founding) -> Result<(), Halt<M::Error>> {
        let unreadable = |why| Halt::Wait(format!("the archive cannot be read, and may have data: {why}"));
        if self.member.archive_has_data().await.map_err(unreadable)? {
            return Err(JoinError::ArchiveHasData.into());
        }
        self.record.agreed.push(founding);
        self.save()
    }

    /// Removes the earlier member, or else adds this one. What could keep it from starting is checked first.
    async fn change_members(&mut self, found: &Found<H::Connection>, step: Step) -> Result<FirstStart, Halt<M::Error>> {
        let (host, member, joiner) = (self.host, self.member, self.host.joiner());
        let earlier = if let Step::Remove(id) = step { Some(id) } else { None };
        let (cluster_id, view, via) = found.cluster().ok_or_else(|| Halt::Wait("no member answers".to_owned()))?;
        // This process answers at its peer URLs with an error, so a cluster's ID from there comes from another member.
        if !member.clusters_at(joiner.peer_urls.iter().map(String::as_str).collect()).await.is_empty() {
            return Err(JoinError::PeerUrlTaken(joiner.peer_urls.clone()).into());
        }
        let others: Vec<&Member> = view.members.iter().filter(|other| Some(other.id) != earlier).collect();
        let mut existing = self.ask_peers(cluster_id, &others).await?;
        existing.check_versions(member.version()).map_err(|error| Halt::Fail(error.into()))?;
        if let Some(id) = earlier {
            self.record.note_earlier(id, view);
        }
        // This also shows that the directory is writable.
        self.save()?;
        member.check_log_directory().map_err(Halt::Fail)?;
        if let Some(id) = earlier {
            host.remove_member(via, id).await?;
            host.log_progress(Progress::RemovedEarlier { id });
            self.record.removals += 1;
            self.save()?;
            return Err(Halt::Again);
        }
        let is_learner = step == Step::AddLearner;
        let (id, members) = host.add_member(via, is_learner).await?;
        host.log_progress(Progress::Added { cluster_id, id, is_learner });
        existing.members = members.iter().map(state::members::Member::from_proto).collect();
        Ok(joiner.first_start(id, existing))
    }

    /// The versions of the cluster. Waits unless a peer URL answers, since the member could not work then.
    async fn ask_peers(&self, cluster_id: u64, others: &[&Member]) -> Result<ExistingCluster, Halt<M::Error>> {
        let (ids, urls): (Vec<u64>, Vec<&str>) =
            others.iter().flat_map(|other| other.peer_urls.iter().map(|url| (other.id, url.as_str()))).unzip();
        let mut existing = ExistingCluster { cluster_id, ..ExistingCluster::default() };
        let mut failures = Vec::new();
        for (id, answer) in ids.into_iter().zip(self.member.versions_at(&urls).await) {
            match answer {
                Ok(PeerVersion { cluster, downgrade_enabled }) => {
                    existing
                        .cluster_versions
                        .push((id, cluster.map(|version| version.to_string()).unwrap_or_default()));
                    existing.downgrade_enabled |= downgrade_enabled;
                }
                Err(failure) => failures.push(failure),
            }
        }
        if existing.cluster_versions.is_empty() {
            return Err(Halt::Wait(format!("no other member answers at its peer URL ({})", failures.join("; "))));
        }
        Ok(existing)
    }
}
