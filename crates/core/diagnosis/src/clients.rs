//! Clients that don't get their work done, although the cluster itself works.

use std::collections::{BTreeMap, BTreeSet};

use proto::quoratepb::episode::Kind;
use proto::quoratepb::{Episode, Finding, LatencyFacts};

use crate::cluster::Cluster;
use crate::finding::{Parts, count, shell_word, shown, span, warning};
use crate::latency::RECENT_SECONDS;
use crate::series::Series;

/// Failed calls are reported if they occurred in at least this many different seconds of the window. This excludes a
/// single mistake by a person.
const SECONDS_MIN: usize = 5;
const WINDOW_MS: i64 = 12_000;
/// Refused handshakes are reported if they span this long. A manual command with a wrong certificate gives up sooner. A
/// program keeps trying, but may pause for minutes between attempts.
const HANDSHAKES_SPAN_MS_MIN: i64 = 10_000;
/// A renewal that failed after this long was waiting for the leader.
const RENEWAL_WAIT_MS_MIN: i64 = 1000;
/// Calls count as slow if most of them were slow in at least this many of the recent seconds.
const SLOW_SECONDS_MIN: i64 = 8;
/// As in etcd's alert `etcdGRPCRequestsSlow`.
const SLOW_MINUTES_MIN: i64 = 10;
const CUTS_MIN: usize = 6;
/// etcd's proxy watches from such a revision on purpose, only to learn when the leader is lost.
const NEVER_REACHED: i64 = 1 << 62;
/// Standbys wait for a lock by design, but there are only a few of them.
const LOCK_WAITERS_MIN: usize = 5;
const LOCK_WAIT_MS_MIN: i64 = 20_000;

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    let series = |kind| Series::of(cluster.reporting(), kind);
    findings.extend(series(Kind::RefusedCall).and_then(lasting).map(|series| refused_calls(cluster, &series)));
    findings.extend(series(Kind::RefusedHandshake).and_then(|series| refused_handshakes(cluster, &series)));
    findings.extend(series(Kind::FailedRenewal).and_then(|series| failed_renewals(cluster, series)));
    let very_slow = series(Kind::SlowCall).and_then(lasting).map(|series| very_slow_calls(cluster, &series));
    findings.extend(very_slow.or_else(|| high_latency(cluster)));
    findings.extend(series(Kind::CutWatch).and_then(|series| cut_watches(cluster, series)));
    findings.extend(series(Kind::FutureWatch).and_then(|series| future_watches(cluster, series)));
    findings.extend(series(Kind::LockWait).and_then(|series| contended_lock(&series)));
}

fn lasting(series: Series<'_>) -> Option<Series<'_>> {
    series.filter(|episode| episode.ended_ms_ago < WINDOW_MS).filter(|recent| seconds(recent) >= SECONDS_MIN)
}

/// In how many different seconds the episodes have ended.
fn seconds(series: &Series<'_>) -> usize {
    series.episodes().map(|episode| episode.ended_ms_ago / 1000).collect::<BTreeSet<_>>().len()
}

fn last_call(series: &Series<'_>) -> String {
    match series.newest().filter(|(_, episode)| !episode.detail.is_empty()) {
        Some((_, episode)) => format!("The last one was {}.", shown(&episode.detail)),
        None => "Only root may see the details.".to_owned(),
    }
}

fn refused_calls(cluster: &Cluster<'_>, series: &Series<'_>) -> Finding {
    warning("calls-refused", format!("Calls keep being refused at {}", series.members(cluster)))
        .because(format!("They are invalid, too large or not permitted. {}", last_call(series)))
        .so("That client doesn't get its work done, and its retries won't help.")
        .remedy("Correct the client's requests or its login, or give it the permission or the limit that it needs.")
}

fn refused_handshakes(cluster: &Cluster<'_>, series: &Series<'_>) -> Option<Finding> {
    let ages = || series.episodes().map(|episode| episode.ended_ms_ago);
    let is_pattern = seconds(series) >= SECONDS_MIN && ages().max()? - ages().min()? >= HANDSHAKES_SPAN_MS_MIN;
    let finding = warning("client-certificate", format!("Clients fail to connect to {}", series.members(cluster)))
        .so("Those clients can't make any call.")
        .of_all(series.member_ids());
    let evidence = format!("TLS handshakes keep failing because of a certificate. {}", last_call(series));
    let remedy = "Give that client a valid certificate from a CA in --trusted-ca-file. After a \"remote error\", it is \
                  the client that refuses the member's certificate (docs/tls.md).";
    is_pattern.then(|| series.complete_finding(finding, &evidence, remedy))
}

/// The finding is critical if renewals time out. A renewal that is refused immediately is the client's fault, or has a
/// cause with its own finding.
fn failed_renewals(cluster: &Cluster<'_>, series: Series<'_>) -> Option<Finding> {
    let recent = series.filter(|episode| episode.ended_ms_ago < WINDOW_MS)?;
    let critical = outlast_an_election(recent.episodes().filter(|episode| episode.length_ms >= RENEWAL_WAIT_MS_MIN));
    outlast_an_election(recent.episodes()).then(|| {
        Finding {
            critical,
            ..warning("renewals-fail", format!("Renewals of leases fail at {}", recent.members(cluster)))
        }
        .because(format!("They have failed or got no response for several seconds. {}", last_call(&recent)))
        .so("Those leases expire, and their clients lose their keys and locks.")
        .remedy(
            "Check that these members can connect to the peer URL of the leader, and that the client may write all \
                 keys of its lease.",
        )
        .of_all(recent.member_ids())
    })
}

/// Whether the renewals have been failing for longer than an election takes. The renewals of one stream wait and fail
/// together, so their waiting time counts too.
fn outlast_an_election<'a>(renewals: impl Iterator<Item = &'a Episode>) -> bool {
    // The seconds in which one has waited or failed. A client with one renewal at a time fails only every few seconds.
    let waits = renewals.flat_map(|episode| {
        let seconds = (episode.length_ms / 1000).clamp(1, SECONDS_MIN as i64);
        (episode.ended_ms_ago / 1000..).take(seconds as usize)
    });
    waits.collect::<BTreeSet<_>>().len() >= SECONDS_MIN
}

fn very_slow_calls(cluster: &Cluster<'_>, series: &Series<'_>) -> Finding {
    let evidence = format!("In the last seconds, they took up to {}. {}", span(series.longest_ms()), last_call(series));
    slow_calls(cluster, &series.member_ids().collect::<Vec<_>>()).because(evidence)
}

fn high_latency(cluster: &Cluster<'_>) -> Option<Finding> {
    let all = cluster
        .reporting()
        .flat_map(|facts| [(facts.id, "writes", facts.write_latency), (facts.id, "reads", facts.read_latency)]);
    let (ids, sentences): (Vec<u64>, Vec<String>) =
        all.filter_map(|(id, noun, latency)| Some((id, how_slow(noun, latency?)?))).unzip();
    let evidence = format!("At {}, {}.", cluster.name(*ids.first()?), sentences.first()?);
    Some(slow_calls(cluster, &ids).because(evidence))
}

fn how_slow(noun: &str, LatencyFacts { limit_ms, slow_seconds, slow_minutes }: LatencyFacts) -> Option<String> {
    if slow_seconds >= SLOW_SECONDS_MIN {
        return Some(format!(
            "most {noun} took over {limit_ms} ms in {slow_seconds} of the last {RECENT_SECONDS} seconds"
        ));
    }
    (slow_minutes >= SLOW_MINUTES_MIN)
        .then(|| format!("more than 1 % of the {noun} have taken over {limit_ms} ms for {slow_minutes} minutes"))
}

fn slow_calls(cluster: &Cluster<'_>, ids: &[u64]) -> Finding {
    warning("calls-slow", format!("Calls of clients take long at {}", cluster.names(ids.iter().copied())))
        .so("Their clients may time out.")
        .remedy(
            "If no other finding names a cause, look for a lack of CPU time there and on the leader, and for callers that \
             read or write much:",
        )
        .run("etcdctl top")
        .of_all(ids.iter().copied())
}

/// Clients may end their streams at any time. But if most streams end after the same duration, a timeout is cutting
/// them.
fn cut_watches(cluster: &Cluster<'_>, series: Series<'_>) -> Option<Finding> {
    let mut lengths: Vec<i64> = series.episodes().map(|episode| episode.length_ms).collect();
    lengths.sort_unstable();
    let median = *lengths.get(lengths.len() / 2)?;
    let alike = series.filter(|episode| (episode.length_ms - median).abs() <= median / 10)?;
    let is_pattern = alike.0.len() >= CUTS_MIN.max(lengths.len() * 3 / 4);
    let ages = || alike.episodes().map(|episode| episode.ended_ms_ago);
    // Watches that began together also end together, when their program does.
    let has_repeated = ages().max()? - ages().min()? >= median;
    let finding = warning("watches-cut", format!("Idle watches are cut off at {}", alike.members(cluster)))
        .so("They name no start revision, so their clients miss the events until they watch again.");
    let evidence = format!("{} ended after {} without a message.", alike.count("watch stream"), span(median));
    let remedy =
        "Raise the idle timeout of the load balancer or proxy. Make the clients resume at their last revision.";
    (is_pattern && has_repeated).then(|| alike.complete_finding(finding, &evidence, remedy))
}

/// The client may have learnt the revision from a member that is further ahead, so compare with the newest revision of
/// all members.
fn future_watches(cluster: &Cluster<'_>, series: Series<'_>) -> Option<Finding> {
    let revision = cluster.reporting().filter_map(|facts| facts.store.as_ref()).map(|store| store.revision).max()?;
    let is_ahead = |episode: &Episode| (revision + 2..NEVER_REACHED).contains(&episode.revision);
    let ahead = series.filter(|episode| is_ahead(episode) && episode.ended_ms_ago >= 5000)?;
    let wanted = ahead.episodes().map(|episode| episode.revision).max()?;
    let finding =
        warning("watchers-ahead", format!("Watchers at {} wait for a future revision", ahead.members(cluster)))
            .so("They get no event until the cluster reaches that revision, and no error.");
    let evidence =
        format!("One has asked for revision {wanted}, but the cluster is at {revision}. That happens after a restore.");
    let remedy = "Restart these clients. Next time, let the restore raise the revision above theirs (docs/restore.md).";
    Some(ahead.complete_finding(finding, &evidence, remedy))
}

/// Each waiter waits for the key before its own, so different keys count the waiters.
fn contended_lock(series: &Series<'_>) -> Option<Finding> {
    let mut queues = BTreeMap::<&[u8], BTreeSet<&[u8]>>::new();
    for Episode { detail: key, .. } in series.episodes().filter(|episode| episode.ended_ms_ago >= LOCK_WAIT_MS_MIN) {
        if let Some(slash) = key.iter().rposition(|byte| *byte == b'/') {
            queues.entry(&key[..=slash]).or_default().insert(key);
        }
    }
    let (prefix, keys) = queues.into_iter().max_by_key(|(_, keys)| keys.len())?;
    (keys.len() >= LOCK_WAITERS_MIN).then(|| {
        warning("lock-contended", format!("Clients wait long for the lock {}", shown(prefix)))
            .because(format!(
                "{} have waited for more than {}.",
                count(keys.len() as u64, "client"),
                span(LOCK_WAIT_MS_MIN)
            ))
            .so("Their work is not done until the holder releases the lock, or its lease ends.")
            .remedy(
                "Check whether the program of the holder still does its work, and stop it if not. The holder's key:",
            )
            .run(format!("etcdctl get --prefix --sort-by=create --limit=1 --keys-only -- {}", shell_word(prefix)))
    })
}
