//! Tests each member the way a client uses it. One such test, at one URL, is an [`EndpointCheck`].
//!
//! A check connects, makes a write that changes nothing, and makes a linearizable read. The members that pass are then
//! compared: their member lists, their hashes, and whether they accept each other's tokens. Checks run at the given
//! endpoints and at the client URLs that the members advertise. They also work with members that run etcd.

use std::time::Duration;

use client::{Client, Config, Error, methods};
use diagnosis::attempts::{Attempts, RETRY_PAUSE};
use diagnosis::facts::{EndpointCheck, is_same};
use futures_util::future::join_all;
use proto::errors::ClientError;
use proto::etcdserverpb::{
    AuthenticateRequest, HashKvRequest, HashKvResponse, Member, MemberListRequest, RangeRequest, StatusRequest,
};
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{Attempt, ClusterFacts};
use tokio::time::Instant;

use super::endpoint::{self, Answer, NoAnswer};
use crate::context::Context;
use crate::maintenance::alarm::alarms;

/// The timeout of each step of a check. The checks of different members run concurrently.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The read's key is larger than a packet on any common network, so the read also tests whether large packets reach the
/// member.
const READ_KEY_BYTES: usize = 4096;
/// Larger databases are not hashed, because hashing reads all keys and slows etcd down.
const HASHED_BYTES_MAX: i64 = 256 << 20;

/// A connection to a member, and the results of its check so far.
struct Session {
    client: Client,
    check: EndpointCheck,
}

/// Runs the checks and adds their results to `facts`. Gather all other facts first: the diagnosis compares each check's
/// revision with the revisions that members reported earlier.
pub async fn run(ctx: &Context, facts: &mut ClusterFacts, answers: &[(String, Answer)]) {
    let known = answers.iter().map(|(endpoint, answer)| Session {
        client: answer.client.clone(),
        check: EndpointCheck { member_id: answer.member_id, endpoint: endpoint.clone(), ..EndpointCheck::default() },
    });
    let known: Vec<Session> = known.collect();
    let cluster_id = answers.iter().map(|(_, answer)| answer.cluster_id).max().unwrap_or(0);
    let urls = urls_to_try(ctx, facts, &known);
    let open_and_use = async |(member_id, endpoint): (u64, String)| {
        let check = EndpointCheck { member_id, endpoint, ..EndpointCheck::default() };
        let is_learner = facts.members.iter().any(|member| member.id == member_id && member.is_learner);
        let connected = tokio::time::timeout(TIMEOUT, endpoint::connect(ctx, &check.endpoint, !is_learner)).await;
        let client = match connected.unwrap_or(Err(NoAnswer::NoConnection)) {
            Ok(client) => client,
            Err(error) => return Err(EndpointCheck { error: error.to_string(), ..check }),
        };
        let logs_in = client.config().credentials.is_some() && facts.facts.iter().any(|facts| facts.has_users);
        match tokio::time::timeout(TIMEOUT, open(client, facts, cluster_id, &check)).await {
            Ok(Ok(session)) => Ok(use_member(facts, session).await),
            Ok(Err(error)) => Err(EndpointCheck { error, ..check }),
            // The URL works, but the login timed out. A login waits like a write, so report it as a failed write.
            Err(_) if logs_in => Err(EndpointCheck { write: Some(endpoint::late_login()), ..check }),
            Err(_) => Err(EndpointCheck { error: "no response in time".to_owned(), ..check }),
        }
    };
    let (mut sessions, others) = tokio::join!(
        join_all(known.into_iter().map(|session| use_member(facts, session))),
        join_all(urls.into_iter().map(open_and_use))
    );
    for outcome in others {
        match outcome {
            Ok(session) => sessions.push(session),
            Err(check) => facts.trials.push(check),
        }
    }
    let (working, mut rest): (Vec<Session>, Vec<Session>) = sessions.into_iter().partition(Session::has_worked);
    let of_working: Vec<&Session> = working.iter().collect();
    let (lists, refusals, hashes, ()) = tokio::join!(
        member_lists(&of_working),
        refused_issuers(&of_working),
        hashes(facts, &of_working),
        use_learners(facts, working.first(), &mut rest)
    );
    let hashes = hashes.unwrap_or_else(|reason| {
        facts.untried.push(format!("whether the members have the same keys ({reason})"));
        Vec::new()
    });
    let has_password = answers.iter().any(|(_, answer)| answer.client.config().credentials.is_some());
    if !has_password && facts.members.len() > 1 && facts.facts.iter().any(|facts| facts.has_users) {
        facts.untried.push("whether members accept each other's tokens (that needs --user with a password)".to_owned());
    }
    let mut hashes = hashes.into_iter();
    for ((session, member_ids), refused_issuer_ids) in working.into_iter().zip(lists).zip(refusals) {
        facts.trials.push(EndpointCheck { member_ids, refused_issuer_ids, hash: hashes.next(), ..session.check });
    }
    facts.trials.extend(rest.into_iter().map(|session| session.check));
}

impl Session {
    fn has_worked(&self) -> bool {
        [&self.check.write, &self.check.read].iter().all(|it| it.as_ref().is_some_and(|attempt| !attempt.has_failed()))
    }
}

/// The advertised client URLs that have not been tried yet, each with its member's ID. URLs that this command can't use
/// are added to `facts.untried` instead.
fn urls_to_try(ctx: &Context, facts: &mut ClusterFacts, known: &[Session]) -> Vec<(u64, String)> {
    let has_tls = endpoint::has_tls(ctx);
    let failed = facts.failed_endpoints.iter().map(|failed| &failed.endpoint);
    let tried = known.iter().map(|session| &session.check).chain(&facts.trials).map(|check| &check.endpoint);
    let mut seen: Vec<&String> = tried.chain(failed).collect();
    let mut urls = Vec::new();
    for member in &facts.members {
        for url in &member.client_urls {
            if seen.iter().any(|endpoint| is_same(endpoint, url)) {
                continue;
            }
            seen.push(url);
            let obstacle = match url.split_once(':').map_or("", |(scheme, _)| scheme) {
                "unix" | "unixs" => "it is a socket of that machine",
                "https" if !has_tls => "this command has no flags for TLS",
                "http" if has_tls && ctx.has_secret() => "it would get the password without TLS",
                _ => {
                    urls.push((member.id, url.clone()));
                    continue;
                }
            };
            facts.untried.push(format!("the client URL {} ({obstacle})", gotext::quote(url)));
        }
    }
    urls
}

/// Checks that the expected cluster and member answer at the URL. Nothing may be written before this check.
async fn open(client: Client, facts: &ClusterFacts, cluster_id: u64, check: &EndpointCheck) -> Result<Session, String> {
    let is_learner = facts.members.iter().any(|member| member.id == check.member_id && member.is_learner);
    let header = match client.call(&methods::STATUS, StatusRequest {}).await {
        Ok(status) => status.header.unwrap_or_default(),
        // A learner accepts no logins, and with authentication enabled it refuses the status call without one.
        Err(error) if is_learner && lacks_login(&error) => return Ok(Session { client, check: check.clone() }),
        Err(error) => return Err(error.to_string()),
    };
    // Several members may advertise the same URL, such as that of a load balancer.
    let advertises = |member: &Member| member.id == header.member_id && member.client_urls.contains(&check.endpoint);
    if cluster_id != 0 && header.cluster_id != cluster_id {
        Err(format!("a member of another cluster answers, whose ID is {:x}", header.cluster_id))
    } else if !facts.members.iter().any(advertises) {
        Err(format!("another member answers, whose ID is {:x}", header.member_id))
    } else {
        Ok(Session { client, check: EndpointCheck { member_id: header.member_id, ..check.clone() } })
    }
}

/// Makes a write that changes nothing, and a linearizable read.
async fn use_member(facts: &ClusterFacts, mut session: Session) -> Session {
    let id = session.check.member_id;
    let is_voter = facts.members.iter().any(|member| member.id == id && !member.is_learner);
    let lacks_leader = facts.facts.iter().any(|it| it.id == id && it.detail() >= Detail::Status && it.leader == 0);
    // If the member is still in the member list, another finding already reports that it has no leader.
    if lacks_leader && facts.members.iter().all(|member| member.id != id) {
        session.check.write = Some(Attempt { error: "it has no leader".to_owned(), ..Attempt::default() });
    }
    if !is_voter || lacks_leader {
        return session;
    }
    let client = &session.client;
    let write = attempt(async || commit_entry(client).await);
    let (write, read) = tokio::join!(write, attempt(async || read(client, false).await.map(|()| 0)));
    session.check.revision = write.as_ref().map_or(0, |(_, revision)| *revision);
    session.check.write = write.map(|(attempt, _)| attempt);
    session.check.read = read.map(|(attempt, _)| attempt);
    session
}

/// Commits a log entry that changes nothing, by listing the alarms. Returns the revision.
async fn commit_entry(client: &Client) -> Result<i64, Error> {
    Ok(alarms(client).await?.header.unwrap_or_default().revision)
}

async fn applied_index(client: &Client) -> Option<u64> {
    Some(client.call(&methods::STATUS, StatusRequest {}).await.ok()?.raft_applied_index)
}

/// Tests the learners. A learner accepts no writes, so this writes through a voter and waits until each learner has
/// applied the entry. The entry of the voter's own check is not enough: a learner whose disk hangs may still apply one
/// entry.
async fn use_learners(facts: &ClusterFacts, voter: Option<&Session>, sessions: &mut [Session]) {
    let is_learner = |id: u64| facts.members.iter().any(|member| member.id == id && member.is_learner);
    let learners: Vec<&mut Session> =
        sessions.iter_mut().filter(|session| is_learner(session.check.member_id)).collect();
    let Some(voter) = voter.filter(|_| !learners.is_empty()).map(|voter| timed(&voter.client)) else { return };
    let Some(index) = (if commit_entry(&voter).await.is_ok() { applied_index(&voter).await } else { None }) else {
        return;
    };
    let await_index = async |learner: &mut Session| {
        let (client, deadline) = (timed(&learner.client), Instant::now() + TIMEOUT - 2 * RETRY_PAUSE);
        // If the status call fails, for example because authentication is enabled, the result stays unknown.
        while applied_index(&client).await.is_some_and(|applied| applied < index) {
            if Instant::now() >= deadline {
                let error = "this learner has not applied it in time".to_owned();
                learner.check.write = Some(Attempt { error, ..Attempt::default() });
                return;
            }
            tokio::time::sleep(RETRY_PAUSE / 4).await;
        }
    };
    join_all(learners.into_iter().map(await_index)).await;
}

/// Returns one hash for each session, or no hashes if the members compare their digests themselves. An error says why
/// the hashes are not available.
async fn hashes(facts: &ClusterFacts, sessions: &[&Session]) -> Result<Vec<HashKvResponse>, String> {
    let makes_digests = |id: u64| facts.facts.iter().any(|facts| facts.id == id && facts.integrity.is_some());
    if facts.members.len() < 2 || sessions.iter().all(|session| makes_digests(session.check.member_id)) {
        return Ok(Vec::new());
    }
    if facts.facts.iter().filter_map(|facts| facts.store.as_ref()).any(|store| store.used_bytes > HASHED_BYTES_MAX) {
        return Err("the database is large; use `etcdctl endpoint hashkv --cluster`".to_owned());
    }
    let revision = sessions.iter().map(|session| session.check.revision).min().unwrap_or(0);
    let hash =
        async |session: &&Session| timed(&session.client).call(&methods::HASH_KV, HashKvRequest { revision }).await;
    join_all(sessions.iter().map(hash)).await.into_iter().collect::<Result<_, _>>().map_err(|error| error.to_string())
}

/// Reads a key. "Permission denied" counts as success, because it also proves that the member serves reads.
async fn read(client: &Client, serializable: bool) -> Result<(), Error> {
    let key = "health".repeat(READ_KEY_BYTES / "health".len()).into();
    let request = RangeRequest { key, count_only: true, serializable, ..RangeRequest::default() };
    match client.call(&methods::RANGE, request).await {
        Err(error) if error.known() != Some(ClientError::PermissionDenied) => Err(error),
        _ => Ok(()),
    }
}

fn lacks_login(error: &Error) -> bool {
    matches!(error.known(), Some(ClientError::UserEmpty | ClientError::PermissionDenied))
}

/// Makes a request, with retries until the timeout. Returns the outcome and the revision of the response, or `None` if
/// the caller lacks the permission for the request.
async fn attempt(request: impl AsyncFn() -> Result<i64, Error>) -> Option<(Attempt, i64)> {
    let deadline = Instant::now() + TIMEOUT;
    let mut attempts = Attempts::default();
    let mut revision = 0;
    loop {
        let began = Instant::now();
        let outcome = match tokio::time::timeout_at(deadline, request()).await {
            Ok(Ok(answered)) => {
                revision = answered;
                Ok(began.elapsed())
            }
            Ok(Err(error)) if lacks_login(&error) => return None,
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => break,
        };
        if !attempts.note(outcome) || Instant::now() + RETRY_PAUSE >= deadline {
            break;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    Some((attempts.finish(TIMEOUT), revision))
}

fn timed(client: &Client) -> Client {
    client.until(Some(Instant::now() + TIMEOUT))
}

/// Returns the IDs of the members that each session lists. If the lists differ, they are read again. If they have
/// changed by then, a membership change explains the difference, and all returned lists are empty.
async fn member_lists(sessions: &[&Session]) -> Vec<Vec<u64>> {
    let list = async |session: &&Session| {
        let response =
            timed(&session.client).call(&methods::MEMBER_LIST, MemberListRequest { linearizable: true }).await;
        let mut ids: Vec<u64> = response.iter().flat_map(|it| &it.members).map(|member| member.id).collect();
        ids.sort_unstable();
        ids
    };
    let lists = join_all(sessions.iter().map(&list)).await;
    let are_equal = lists.iter().all(|ids| Some(ids) == lists.first());
    if are_equal || lists == join_all(sessions.iter().map(&list)).await { lists } else { vec![Vec::new(); lists.len()] }
}

/// For each session, the IDs of the members whose tokens it refuses.
async fn refused_issuers(sessions: &[&Session]) -> Vec<Vec<u64>> {
    let log_in = async |session: &&Session| {
        let credentials = session.client.config().credentials.clone()?;
        let request = AuthenticateRequest { name: credentials.user, password: credentials.password };
        let response = timed(&session.client).call(&methods::AUTHENTICATE, request).await.ok()?;
        Some((session.check.member_id, response.token))
    };
    let tokens: Vec<(u64, String)> = join_all(sessions.iter().map(log_in)).await.into_iter().flatten().collect();
    let refused_by = async |session: &&Session| {
        let is_refused = async |(issuer, token): &(u64, String)| {
            let config = Config { credentials: None, token: Some(token.clone()), ..session.client.config().clone() };
            let error = read(&timed(&Client::new(config).ok()?), true).await.err()?;
            (error.known() == Some(ClientError::InvalidAuthToken)).then_some(*issuer)
        };
        let of_others = tokens.iter().filter(|(issuer, _)| *issuer != session.check.member_id);
        join_all(of_others.map(is_refused)).await.into_iter().flatten().collect()
    };
    join_all(sessions.iter().map(refused_by)).await
}
