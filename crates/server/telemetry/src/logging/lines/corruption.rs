//! Corruption checks: their start, their results and their end.

use std::collections::BTreeMap;
use std::time::Duration;

use mvcc::HashKv;
use node::corruption::{HashResponse, PeerHash};

use crate::logging::{Field, Value, error, info, warn};

/// The leader compares the data of all members every `interval`.
#[track_caller]
pub fn corruption_checks(member: u64, interval: Duration) {
    info("enabled corruption checking", &[("local-member-id", Value::id(member)), ("interval", interval.into())]);
}

/// A periodic check, by its name. Dropping it logs its end.
pub struct Monitor(pub &'static str);

impl Drop for Monitor {
    fn drop(&mut self) {
        info(&format!("server has stopped; stopping {}'s monitor", self.0), &[]);
    }
}

/// The check before a member serves begins. `timeout` applies to the response of each other member.
#[track_caller]
pub fn initial_check(member: u64, timeout: Duration) {
    let fields = [("local-member-id", Value::id(member)), ("timeout", timeout.into())];
    info("starting initial corruption check", &fields);
}

/// No hash of another member differs from that of this member.
#[track_caller]
pub fn initial_check_passed(member: u64) {
    info("initial corruption checking passed; no corruption", &[("local-member-id", Value::id(member))]);
}

/// Logs the responses to the check before a member serves that differ from its own hash or contain none.
#[track_caller]
pub fn initial_answers(member: u64, own: &HashKv, peers: &[PeerHash]) {
    for peer in peers {
        let mut fields: Vec<Field<'_>> = vec![
            ("local-member-id", Value::id(member)),
            ("local-member-revision", own.hash_revision.into()),
            ("local-member-compact-revision", own.compact_revision.into()),
            ("local-member-hash", own.hash.into()),
            ("remote-peer-id", Value::id(peer.member)),
        ];
        match peer.answer {
            HashResponse::Hash { hash, compact_revision, revision } if hash != own.hash => {
                fields.push(("remote-peer-revision", revision.into()));
                fields.push(("remote-peer-compact-revision", compact_revision.into()));
                fields.push(("remote-peer-hash", hash.into()));
                match compact_revision == own.compact_revision {
                    true => warn("found different hash values from remote peer", &fields),
                    false => warn("found different compact revision values from remote peer", &fields),
                }
            }
            HashResponse::Future => warn("cannot fetch hash from slow remote peer", &fields),
            HashResponse::Compacted => warn("cannot fetch hash from remote peer; local member is behind", &fields),
            HashResponse::Hash { .. } | HashResponse::Unavailable => {}
        }
    }
}

/// The leader's periodic check has ended.
#[track_caller]
pub fn periodic_check_finished(peers: &[PeerHash]) {
    info("finished peer corruption check", &[("number-of-peers-checked", answered(peers).into())]);
}

/// The leader begins to compare compaction hashes.
#[track_caller]
pub fn compaction_check(member: u64, timeout: Duration) {
    info("starting compact hash check", &[("local-member-id", Value::id(member)), ("timeout", timeout.into())]);
}

/// The leader has compared this number of compaction hashes.
#[track_caller]
pub fn compaction_check_finished(hashes: usize) {
    info("finished compaction hash check", &[("number-of-hashes-checked", hashes.into())]);
}

/// The result of comparing the hash of one compaction. `corrupt` are the members whose hash differs from that of the
/// quorum, or `[0]` if no hash has a quorum.
#[track_caller]
pub fn compaction_compared(leader: u64, own: &HashKv, peers: &[PeerHash], corrupt: &[u64]) {
    let mut groups = BTreeMap::from([(own.hash, vec![leader])]);
    for peer in peers {
        match peer.answer {
            HashResponse::Hash { hash, compact_revision, .. } if compact_revision == own.compact_revision => {
                groups.entry(hash).or_default().push(peer.member);
            }
            answer => skipped(leader, own, peer.member, answer, peers.len()),
        }
    }
    if corrupt.is_empty() {
        let compared = groups.values().map(Vec::len).sum::<usize>() - 1;
        return without_mismatch(own, compared, peers.len());
    }
    let own_fields: [Field<'_>; 4] = [
        ("leader-id", Value::id(leader)),
        ("leader-revision", own.hash_revision.into()),
        ("leader-compact-revision", own.compact_revision.into()),
        ("leader-hash", own.hash.into()),
    ];
    let has_quorum = corrupt != [0];
    if !has_quorum {
        let message = "Detected compaction hash mismatch but cannot identify the corrupted members, so intentionally set \
                       the memberID as 0";
        error(message, &own_fields);
    }
    for (hash, members) in groups.iter().filter(|(_, members)| !has_quorum || corrupt.contains(&members[0])) {
        let ids: Vec<String> = members.iter().map(|member| format!("{member:x}")).collect();
        let mut fields = own_fields.to_vec();
        fields.push(("peer-hash", (*hash).into()));
        fields.push(("peer-ids", ids.join(",").into()));
        fields.push(("quorum-exist", has_quorum.into()));
        error("Detected compaction hash mismatch", &fields);
    }
}

fn skipped(leader: u64, own: &HashKv, member: u64, answer: HashResponse, peers: usize) {
    let reason = match answer {
        HashResponse::Hash { compact_revision: theirs, .. } => {
            let ours = own.compact_revision;
            format!("the peer's CompactRevision {theirs} doesn't match leader's CompactRevision {ours}")
        }
        HashResponse::Compacted | HashResponse::Future | HashResponse::Unavailable => "no response".to_owned(),
    };
    let fields = [
        ("number-of-peers", peers.into()),
        ("leader-id", Value::id(leader)),
        ("peer-id", Value::id(member)),
        ("reason", reason.into()),
    ];
    warn("Skipped peer's hash", &fields);
}

fn without_mismatch(own: &HashKv, compared: usize, peers: usize) {
    let revisions = [("revision", own.hash_revision.into()), ("compactRevision", own.compact_revision.into())];
    let mut fields: Vec<Field<'_>> = vec![("number-of-peers-checked", compared.into())];
    if compared == peers {
        fields.extend(revisions);
        info("successfully checked hash on whole cluster", &fields);
    } else {
        fields.push(("number-of-peers", peers.into()));
        fields.extend(revisions);
        warn("skipped revision in compaction hash check; was not able to check all peers", &fields);
    }
}

fn answered(peers: &[PeerHash]) -> usize {
    peers.iter().filter(|peer| matches!(peer.answer, HashResponse::Hash { .. })).count()
}
