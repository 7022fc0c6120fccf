//! Requests hashes of the data from the other members; `node::corruption` compares them.

use crate::ServeError;
use ::peer::{CallError, Dialing, HashKvError, PeerClient};
use datadir::boot::BootedMember;
use member::failure::Failure;
use member::handle::{MemberHandle, on_reader_thread};
use member::leader_jobs::LeaderJob;
use mvcc::HashKv;
use node::Event;
use node::corruption::{self, CompactionChecks, HashResponse, PeerHash};
use state::StateView;
use state::members::Membership;
use std::time::Duration;
use telemetry::logging::{self, lines};

/// Time limit for a member's hash.
const HASH_TIMEOUT: Duration = Duration::from_secs(10);

/// Requests hashes from other members.
struct HashRequester<'a> {
    peer_client: &'a PeerClient,
    cluster: u64,
    own: u64,
}

impl HashRequester<'_> {
    /// The hash of every other member at a revision, from its first URL that answers.
    async fn ask(&self, members: &Membership, revision: i64) -> Vec<PeerHash> {
        let mut answers = Vec::new();
        for member in members.iter().filter(|member| member.id != self.own) {
            let mut answer = HashResponse::Unavailable;
            for url in &member.peer_urls {
                answer = self.ask_at(url, revision).await;
                if answer != HashResponse::Unavailable {
                    break;
                }
            }
            answers.push(PeerHash { member: member.id, answer });
        }
        answers
    }

    async fn ask_at(&self, url: &str, revision: i64) -> HashResponse {
        match self.peer_client.hash_kv(url, self.cluster, revision, HASH_TIMEOUT).await {
            Ok(hash) => HashResponse::Hash {
                hash: hash.hash,
                compact_revision: hash.compact_revision,
                revision: hash.current_revision,
            },
            Err(CallError::Refused(HashKvError::Compacted)) => HashResponse::Compacted,
            Err(CallError::Refused(HashKvError::FutureRevision)) => HashResponse::Future,
            Err(failure) => {
                let fields = [
                    ("local-member-id", logging::Value::id(self.own)),
                    ("requested-revision", revision.into()),
                    ("remote-peer-endpoint", url.into()),
                    ("error", failure.to_string().into()),
                ];
                logging::warn("failed hash kv request", &fields);
                HashResponse::Unavailable
            }
        }
    }
}

/// The check before a member serves. Fails if its data differ from those of the others.
pub fn check_before_serving(booted: &BootedMember, dialing: &Dialing) -> Result<(), ServeError> {
    let view = booted.reader.view();
    let own = match view.kv().hash_kv(0, view.hash_rule()) {
        // No damaged byte is served, and the running member can repair itself.
        Err(error) if error.is_damage() => return Ok(()),
        outcome => outcome.map_err(ServeError::Hash)?,
    };
    lines::initial_check(booted.member_id, HASH_TIMEOUT);
    let peer_client = PeerClient::new(dialing.clone());
    let requester = HashRequester { peer_client: &peer_client, cluster: booted.cluster_id, own: booted.member_id };
    let peers = runtime::block_on(requester.ask(view.members(), own.hash_revision))?;
    lines::initial_answers(booted.member_id, &own, &peers);
    corruption::initial(booted.member_id, &own, &peers)?;
    lines::initial_check_passed(booted.member_id);
    Ok(())
}

/// Compares the hashes of all members' present data.
pub struct HashCheck {
    interval: Duration,
    _monitor: lines::Monitor,
}

impl HashCheck {
    pub fn new(member_id: u64, interval: Duration) -> HashCheck {
        lines::corruption_checks(member_id, interval);
        HashCheck { interval, _monitor: lines::Monitor("kv hash") }
    }
}

impl LeaderJob for HashCheck {
    fn interval(&self) -> Duration {
        self.interval
    }

    /// A failure is only logged, since the next check is due soon.
    async fn step(&mut self, handle: &MemberHandle) {
        if let Err(failure) = check_now(handle).await {
            logging::warn("failed to check hash KV", &[("error", failure.to_string().into())]);
        }
    }
}

/// Compares the hashes that the members computed during their compactions.
pub struct CompactionCheck {
    interval: Duration,
    checks: CompactionChecks,
    _monitor: lines::Monitor,
}

impl CompactionCheck {
    pub fn new(interval: Duration) -> CompactionCheck {
        CompactionCheck { interval, checks: CompactionChecks::default(), _monitor: lines::Monitor("compact hash") }
    }
}

impl LeaderJob for CompactionCheck {
    fn interval(&self) -> Duration {
        self.interval
    }

    async fn step(&mut self, handle: &MemberHandle) {
        check_compactions(handle, &mut self.checks).await;
    }
}

async fn hash(view: StateView) -> Result<HashKv, Failure> {
    let rule = view.hash_rule();
    Ok(on_reader_thread(move || view.kv().hash_kv(0, rule)).await??)
}

async fn check_now(handle: &MemberHandle) -> Result<(), Failure> {
    let requester =
        HashRequester { peer_client: handle.peer_client(), cluster: handle.cluster_id(), own: handle.member_id() };
    let view = handle.view();
    let first = hash(view.clone()).await?;
    let peers = requester.ask(view.members(), first.hash_revision).await;
    handle.catch_up().await?;
    let second = hash(handle.view()).await?;
    if let Some(member) = corruption::periodic(handle.member_id(), &first, &second, &peers) {
        raise(handle, member);
    }
    lines::periodic_check_finished(&peers);
    Ok(())
}

/// Compares the hashes of compactions that were not compared before, the newest first.
async fn check_compactions(handle: &MemberHandle, checks: &mut CompactionChecks) {
    let requester =
        HashRequester { peer_client: handle.peer_client(), cluster: handle.cluster_id(), own: handle.member_id() };
    let leader = handle.member_id();
    let view = handle.view();
    lines::compaction_check(leader, HASH_TIMEOUT);
    let due = checks.due(view.kv().compaction_hashes());
    let mut compared = 0;
    for own in &due {
        compared += 1;
        let peers = requester.ask(view.members(), own.hash_revision).await;
        let (corrupt, done) = checks.compare(leader, own, &peers);
        if !peers.is_empty() {
            lines::compaction_compared(leader, own, &peers, &corrupt);
        }
        corrupt.into_iter().for_each(|member| raise(handle, member));
        if done {
            break;
        }
    }
    lines::compaction_check_finished(compared);
}

fn raise(handle: &MemberHandle, member: u64) {
    let fields = [("member-id", format!("{member:x}").into())];
    logging::error("found hash mismatch; raising the alarm CORRUPT", &fields);
    handle.notify(Event::RaiseCorrupt { member });
}
