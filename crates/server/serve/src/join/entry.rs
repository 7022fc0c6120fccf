//! Runs the steps of a member without a log, until it has founded a cluster or was added to one.

use super::calls::PeerCalls;
use super::survey::{Found, is_denial};
use super::waiting::{self, Waiting};
use super::{Join, WaitLog, password, pause_after, record};
use crate::{JoinError, OpenListener, ServeError};
use archive_driver::Destination;
use client::{Code, methods};
use datadir::boot::ExistingCluster;
use datadir::joining::{Answer, FirstStart, Founding, Offer, Record, Step};
use futures_util::future::join_all;
use member::startup::{joining, options};
use peer::{Dialing, PeerClient};
use proto::etcdserverpb::{AuthStatusRequest, Member, MemberAddRequest, MemberRemoveRequest};
use runtime::service_manager;
use std::collections::BTreeSet;
use std::sync::Arc;
use telemetry::logging;
use tokio::sync::watch;

/// Why an attempt has not led to a start.
enum Halt {
    /// It has made progress, so the next one follows at once.
    Again,
    Wait(String),
    /// The cluster has not taken a change.
    Retry(String),
    Fail(ServeError),
}

impl From<ServeError> for Halt {
    fn from(error: ServeError) -> Halt {
        Halt::Fail(error)
    }
}

impl From<client::Error> for Halt {
    fn from(error: client::Error) -> Halt {
        match is_denial(&error) {
            true => refuse(JoinError::Denied(error)),
            false => Halt::Retry(format!("the cluster does not take the change yet: {error}")),
        }
    }
}

fn refuse(error: JoinError) -> Halt {
    Halt::Fail(error.into())
}

fn unreadable(why: impl std::fmt::Display) -> Halt {
    Halt::Wait(format!("the archive cannot be read, and may have data: {why}"))
}

struct Entry<'a> {
    join: &'a Join,
    record: Record,
    waiting: Arc<Waiting>,
    calls: Arc<PeerCalls>,
    peers: PeerClient,
    archive: Option<Destination>,
}

impl Join {
    /// Blocks for as long as it takes. The listeners are closed afterwards.
    pub(crate) fn enter(
        &self,
        listeners: Vec<OpenListener>,
        peer_listeners: Vec<OpenListener>,
        dialing: &Dialing,
        archive: Option<Destination>,
    ) -> Result<FirstStart, ServeError> {
        let config = &self.config;
        let disk: Arc<dyn disk::Disk> = Arc::new(disk::RealDisk);
        datadir::boot::refuse_lost_log(&disk, &config.data_dir, config.wal_dir.as_deref())?;
        let mut record = record::read(config)?.unwrap_or_default();
        if record.nonce.is_empty() {
            record.nonce = format!("{:032x}", u128::from_be_bytes(auth::random::Random::new()?.bytes()));
        }
        let offer = watch::Sender::new(self.joiner.offer(&record));
        let waiting = Arc::new(Waiting {
            offer,
            reason: watch::Sender::new("it asks the addresses of --join for the first time".to_owned()),
            pages: web::page_policy(config),
        });
        runtime::block_on(async {
            let _answering = waiting::answer(listeners, &waiting)?;
            let calls = PeerCalls::listen(peer_listeners)?;
            Entry { join: self, record, waiting, calls, peers: PeerClient::new(dialing.clone()), archive }.run().await
        })?
    }
}

impl Entry<'_> {
    async fn run(mut self) -> Result<FirstStart, ServeError> {
        let mut log = WaitLog::default();
        let mut turn = 0;
        let mut failures = 0;
        loop {
            // In each turn, since the name may resolve only later.
            let own_addresses = self.join.own_addresses().await;
            self.waiting.offer.send_modify(|offer| offer.own_addresses = own_addresses);
            let reason;
            (reason, failures) = match self.attempt(turn).await {
                Ok(start) => {
                    service_manager::status("");
                    return Ok(start);
                }
                Err(Halt::Fail(error)) => return Err(error),
                Err(Halt::Again) => continue,
                Err(Halt::Wait(reason)) => (reason, 0),
                Err(Halt::Retry(reason)) => (reason, failures + 1),
            };
            log.note("waiting to join", &reason);
            if *self.waiting.reason.borrow() != reason {
                service_manager::status(&format!("Waiting to join: {reason}"));
            }
            self.waiting.reason.send_replace(reason);
            turn += 1;
            tokio::time::sleep(pause_after(failures)).await;
        }
    }

    async fn attempt(&mut self, turn: usize) -> Result<FirstStart, Halt> {
        let founders = self.record.agreed.iter().flat_map(|founding| &founding.0);
        let founded = self.clusters_at(founders.flat_map(|founder| &founder.peer_urls));
        let (mut found, founded) =
            tokio::join!(self.join.survey(&self.join.config.automation.join_urls, turn), founded);
        found.survey.founded = founded;
        found.survey.calls = self.calls.recent();
        found.survey.has_listened = self.calls.has_listened();
        found.survey.set_aside_ages = record::set_aside_ages(&self.join.config);
        self.check_password(&found).await?;
        match self.join.joiner.decide(&self.record, &found.survey) {
            Step::Wait(reason) => Err(Halt::Wait(reason)),
            Step::Refuse(cause) => Err(refuse(JoinError::Refused(cause))),
            Step::Agree(founding) => self.agree(founding).await.and(Err(Halt::Again)),
            Step::Found(founding) => {
                let names: Vec<String> = founding.0.iter().map(|founder| founder.name.clone()).collect();
                let fields = [("cluster-id", format!("{:x}", founding.cluster_id()).into()), ("members", names.into())];
                logging::info("founding a cluster", &fields);
                Ok(founding.first_start())
            }
            step @ (Step::Remove(_) | Step::AddLearner | Step::AddVoter) => self.change_members(&found, step).await,
        }
    }

    /// Before the member founds a cluster, or becomes a part of one.
    async fn check_password(&self, found: &Found) -> Result<(), Halt> {
        let Err(unusable) = password::check(&self.join.config) else { return Ok(()) };
        let is_member = |(_, answer): &(String, Answer)| matches!(answer, Answer::Member { .. } | Answer::Denied(_));
        let may_be_on = match found.cluster() {
            Some((_, _, client)) => {
                match self.join.timed(client).call(&methods::AUTH_STATUS, AuthStatusRequest {}).await {
                    // etcd 3.4 does not tell.
                    Err(error) if error.code() == Code::Unimplemented => true,
                    status => status?.enabled,
                }
            }
            // Without a majority, the member does not join yet.
            None => found.survey.answers.iter().any(is_member),
        };
        if may_be_on { Ok(()) } else { Err(Halt::Fail(unusable.into())) }
    }

    /// The IDs of the clusters that answer at these peer URLs.
    async fn clusters_at(&self, urls: impl Iterator<Item = &String>) -> Vec<u64> {
        let ask = |url| self.peers.members(url, self.join.answer_timeout());
        let lists = join_all(urls.map(String::as_str).collect::<BTreeSet<_>>().into_iter().map(ask)).await;
        lists.into_iter().flatten().map(|list| list.cluster).collect()
    }

    fn save(&self) -> Result<(), ServeError> {
        record::write(&self.join.config, &self.record)?;
        let own_addresses = self.waiting.offer.borrow().own_addresses.clone();
        self.waiting.offer.send_replace(Offer { own_addresses, ..self.join.joiner.offer(&self.record) });
        Ok(())
    }

    async fn agree(&mut self, founding: Founding) -> Result<(), Halt> {
        if let Some(archive) = self.archive.clone() {
            self.waiting.reason.send_replace("it reads the archive".to_owned());
            let has_data = tokio::task::spawn_blocking(move || archive.has_data()).await;
            let has_data = has_data.map_err(unreadable)?.map_err(unreadable)?;
            if has_data {
                return Err(refuse(JoinError::ArchiveHasData));
            }
        }
        self.record.agreed.push(founding);
        Ok(self.save()?)
    }

    /// Removes the earlier member, or else adds this one. What could keep it from starting is checked first.
    async fn change_members(&mut self, found: &Found, step: Step) -> Result<FirstStart, Halt> {
        let earlier = if let Step::Remove(id) = step { Some(id) } else { None };
        let joiner = &self.join.joiner;
        let (cluster_id, view, client) = found.cluster().ok_or_else(|| Halt::Wait("no member answers".to_owned()))?;
        // This process answers there with an error.
        if !self.clusters_at(joiner.peer_urls.iter()).await.is_empty() {
            return Err(refuse(JoinError::PeerUrlTaken(joiner.peer_urls.clone())));
        }
        let others: Vec<&Member> = view.members.iter().filter(|member| Some(member.id) != earlier).collect();
        let mut existing = self.ask_peers(cluster_id, &others).await?;
        existing.check_versions(options::version(self.join.config.compat_version)).map_err(ServeError::from)?;
        if let Some(id) = earlier {
            self.record.note_earlier(id, view);
        }
        // This also shows that the directory is writable.
        self.save()?;
        record::check_wal_dir(&self.join.config)?;
        let client = self.join.timed(client);
        if let Some(id) = earlier {
            client.call(&methods::MEMBER_REMOVE, MemberRemoveRequest { id }).await?;
            let message = "removed the member with this name and these peer URLs, since its data is not here";
            logging::warn(message, &[("removed-member-id", format!("{id:x}").into())]);
            self.record.removals += 1;
            self.save()?;
            return Err(Halt::Again);
        }
        let is_learner = step == Step::AddLearner;
        let request = MemberAddRequest { peer_urls: joiner.peer_urls.clone(), is_learner };
        let added = client.call(&methods::MEMBER_ADD, request).await?;
        let id = added.member.unwrap_or_default().id;
        let fields = [("cluster-id", format!("{cluster_id:x}").into()), ("local-member-id", format!("{id:x}").into())];
        logging::info(if is_learner { "joined as a learner" } else { "took back its place as a voter" }, &fields);
        existing.members = added.members.iter().map(joining::from_proto).collect();
        Ok(joiner.first_start(id, existing))
    }

    /// The versions of the cluster. Waits unless a peer URL answers, since the member could not work then.
    async fn ask_peers(&self, cluster_id: u64, others: &[&Member]) -> Result<ExistingCluster, Halt> {
        let timeout = self.join.answer_timeout();
        let urls = others.iter().flat_map(|member| member.peer_urls.iter().map(|url| (member.id, url)));
        let ask = async |(id, url): (u64, &String)| {
            let version = self.peers.version(url, timeout).await?.cluster.map(|version| version.to_string());
            Ok::<_, peer::RequestError>((
                id,
                version.unwrap_or_default(),
                self.peers.downgrade_enabled(url, timeout).await?,
            ))
        };
        let mut existing = ExistingCluster { cluster_id, ..ExistingCluster::default() };
        let mut failures = Vec::new();
        for answer in join_all(urls.map(&ask)).await {
            match answer {
                Ok((id, version, downgrade_enabled)) => {
                    existing.cluster_versions.push((id, version));
                    existing.downgrade_enabled |= downgrade_enabled;
                }
                Err(failure) => failures.push(failure.to_string()),
            }
        }
        if existing.cluster_versions.is_empty() {
            return Err(Halt::Wait(format!("no other member answers at its peer URL ({})", failures.join("; "))));
        }
        Ok(existing)
    }
}
