//! When proposals are refused, and how they are divided into rounds.

use super::*;
use crate::node::log_queue::{IN_FLIGHT_MAX, UNAPPLIED_FACTOR, UNSYNCED_ENTRIES_MAX};

const MIB: usize = 1 << 20;

fn with_bytes_max(unsynced_bytes_max: usize) -> Config {
    Config { unsynced_bytes_max, ..Config::default() }
}

/// Whether an empty proposal is refused for overload.
fn refuses(cluster: &mut Cluster, kind: ProposalKind) -> bool {
    let ticket = cluster.propose(kind, 0);
    cluster.reply(ticket) == failed(ClientError::RequestTooManyRequests)
}

/// The proposal of member 2, or one that it has passed on.
fn forwarded(cluster: &Cluster, bytes: usize) -> Message {
    let entries = vec![Entry { data: vec![0; bytes].into(), ..Entry::default() }];
    Message { term: 0, entries, ..cluster.message(MessageType::MsgProp, 2) }
}

#[test]
fn clients_are_refused_beyond_5000_unapplied_entries_and_own_proposals_beyond_10000() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.is_applying = false;
    cluster.write_many(5000);
    assert_eq!([(); 2].map(|()| refuses(&mut cluster, ProposalKind::Client)), [false, true]);
    (0..4999).for_each(|_| cluster.handle(Event::Propose(cluster.proposal(ProposalKind::LeaseExpiry, 0))));
    cluster.settle();
    assert_eq!([(); 2].map(|()| refuses(&mut cluster, ProposalKind::Own)), [false, true]);
    assert_eq!(cluster.node.status().proposals_failed, 2);
    cluster.is_applying = true;
    cluster.settle();
    assert!(!refuses(&mut cluster, ProposalKind::Client));
}

#[test]
fn the_bytes_that_wait_for_the_disk_or_for_a_leader_share_one_limit() {
    for (held_bytes, is_refused) in [(400, false), (401, true)] {
        let mut cluster = Cluster::leader(with_bytes_max(1000));
        cluster.is_syncing = false;
        cluster.propose(ProposalKind::Client, 600);
        cluster.move_leader(2);
        cluster.propose(ProposalKind::Client, 300);
        cluster.step(forwarded(&cluster, held_bytes - 300));
        assert_eq!(cluster.node.status().unsynced_bytes, 600);
        assert_eq!(refuses(&mut cluster, ProposalKind::Client), is_refused, "{held_bytes}");
    }
}

#[test]
fn unapplied_entries_may_take_a_multiple_of_the_limit() {
    let mut cluster = Cluster::leader(with_bytes_max(1000));
    cluster.is_applying = false;
    for bytes in [1000; UNAPPLIED_FACTOR].into_iter().chain([1]) {
        assert!(!refuses(&mut cluster, ProposalKind::Client));
        cluster.propose(ProposalKind::Client, bytes);
    }
    assert!(refuses(&mut cluster, ProposalKind::Client));
    let ticket = cluster.change(ConfChangeType::ConfChangeUpdateNode, 2, "");
    assert_eq!(cluster.reply(ticket), failed(ClientError::RequestTooManyRequests));
    let last_index = cluster.node.status().last_index;
    cluster.step(forwarded(&cluster, 1));
    assert_eq!(cluster.node.status().last_index, last_index);
}

#[test]
fn waiting_entries_share_one_limit_wherever_they_are() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.is_syncing = false;
    cluster.write_many(300);
    cluster.move_leader(2);
    cluster.write_many(200);
    let proposal = cluster.proposal(ProposalKind::Client, 0);
    (0..UNSYNCED_ENTRIES_MAX - 500).for_each(|_| cluster.handle(Event::Propose(proposal.clone())));
    assert_eq!(cluster.node.status().proposals_pending, UNSYNCED_ENTRIES_MAX);
    for failures in [0, 1] {
        cluster.handle(Event::Propose(proposal.clone()));
        assert_eq!(cluster.node.status().proposals_failed, failures);
    }
}

#[test]
fn the_batches_that_wait_for_the_disk_are_limited() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.is_syncing = false;
    (0..IN_FLIGHT_MAX).for_each(|_| cluster.handle(Event::BeginSegment));
    assert_eq!([(); 2].map(|()| refuses(&mut cluster, ProposalKind::Client)), [false, true]);
    assert_eq!(cluster.batches().filter(|(_, batch)| batch.begins_segment).count(), IN_FLIGHT_MAX);
}

#[test]
fn an_entry_that_old_members_cannot_read_is_refused_below_version_3_6() {
    let limit = wal::RECORD_BYTES_OLD_READERS;
    let cases = [
        (None, limit, true),
        (Some(Version::V3_5), limit, true),
        (Some(Version::V3_5), limit - 1, true),
        (Some(Version::V3_5), limit - 100, false),
        (Some(Version::V3_6), limit, false),
        (Some(Version::V3_7), limit, false),
    ];
    for (version, bytes, is_refused) in cases {
        let mut cluster = Cluster::leaderless(Config::default());
        cluster.set_state(|state| state.cluster_version = version);
        let ticket = cluster.propose(ProposalKind::Client, bytes);
        assert_eq!(cluster.reply(ticket) == failed(ClientError::RequestTooLarge), is_refused, "{version:?} {bytes}");
    }
}

#[test]
fn proposals_share_messages_of_bounded_size_unless_one_is_larger() {
    let mut cluster = Cluster::follower(Config::default());
    cluster.actions.clear();
    cluster.lagging = vec![2];
    let sizes = [vec![MIB / 4; 20], vec![1, 2, 5 * MIB, 3]].concat();
    for bytes in sizes.iter().copied() {
        cluster.handle(Event::Propose(cluster.proposal(ProposalKind::Client, bytes)));
    }
    assert_eq!(cluster.node.status().unsynced_bytes, 10 * MIB + 6);
    cluster.settle();
    let messages = cluster.sent(MessageType::MsgProp).into_iter();
    let sent =
        Vec::from_iter(messages.map(|message| Vec::from_iter(message.entries.iter().map(|entry| entry.data.len()))));
    assert_eq!(sent.concat(), sizes);
    assert!(sent.len() <= sizes.len() * 2 / 3, "{sent:?}");
    assert!(sent.iter().all(|sizes| sizes.len() == 1 || sizes.iter().sum::<usize>() <= 4 * MIB), "{sent:?}");
    assert_eq!((cluster.node.status().unsynced_bytes, cluster.node.status().proposals_pending), (0, sizes.len()));
}

#[test]
fn held_proposals_are_appended_or_returned_if_the_transfer_fails() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.move_leader(2);
    let of_client = cluster.propose(ProposalKind::Client, 10);
    let own = cluster.propose(ProposalKind::Own, 20);
    cluster.step(forwarded(&cluster, 30));
    assert_eq!(cluster.await_reply(of_client), (1000, Some(NodeResponse::Lost)));
    assert_eq!(Vec::from_iter(cluster.log[5..].iter().map(|entry| entry.data.len())), [30, 20]);
    let status = cluster.node.status();
    assert_eq!((cluster.reply(own), status.unsynced_bytes, status.proposals_pending), (None, 0, 0));
}

#[test]
fn a_follower_passes_on_an_unbound_proposal_in_its_own_name() {
    let mut cluster = Cluster::follower(Config::default());
    cluster.actions.clear();
    cluster.step(forwarded(&cluster, 1));
    assert_eq!(Vec::from_iter(cluster.sent(MessageType::MsgProp).iter().map(|it| (it.from, it.to))), [(1, 2)]);
}

#[test]
fn a_leader_that_is_no_member_any_more_drops_proposals_and_counts_them() {
    let mut cluster = Cluster::leader(Config { strict_reconfig: false, ..Config::default() });
    [2, 3].into_iter().for_each(|peer| cluster.event(Event::PeerActivity { peer, connected: false }));
    cluster.change(ConfChangeType::ConfChangeRemoveNode, 1, "");
    let tickets = [cluster.write(), cluster.change(ConfChangeType::ConfChangeUpdateNode, 2, "")];
    assert_eq!(tickets.map(|ticket| cluster.reply(ticket)), [(); 2].map(|()| failed(ClientError::ProposalDropped)));
    cluster.set_state(|state| (state.v2_ttl_keys, state.cluster_version) = (true, Some(Version::V3_5)));
    cluster.wait(500);
    assert_eq!(cluster.node.status().proposals_failed, 3);
}

fn with_shortcuts() -> Cluster {
    let mut cluster = Cluster::leader(Config::default());
    cluster.event(Event::PeerShortcuts { peer: 2, are_agreed: true });
    cluster.wait(10);
    cluster
}

/// How long the proposal that `propose` makes waits for its round.
fn wait_for_round(cluster: &mut Cluster, propose: impl FnOnce(&mut Cluster)) -> u64 {
    let (start, last_index) = (cluster.now, cluster.node.status().last_index);
    propose(cluster);
    cluster.wait_for(50, |cluster| cluster.node.status().last_index > last_index).unwrap() - start
}

#[test]
fn proposals_gather_during_a_sync_unless_they_are_large_or_the_round_is_committed() {
    let cases: [(&str, Setup, bool); 6] = [
        ("small", |cluster| _ = cluster.propose(ProposalKind::Client, 100), true),
        ("large", |cluster| _ = cluster.propose(ProposalKind::Client, MIB), false),
        ("small and forwarded", |cluster| cluster.step(forwarded(cluster, 100)), true),
        ("large and forwarded", |cluster| cluster.step(forwarded(cluster, MIB)), false),
        (
            "the followers have committed the previous round",
            |cluster| {
                let index = cluster.node.status().last_index;
                for peer in [2, 3] {
                    cluster.step(Message { index, ..cluster.message(MessageType::MsgAppResp, peer) });
                }
                cluster.write();
            },
            false,
        ),
        (
            "before a transfer that a follower asks for",
            |cluster| {
                cluster.write();
                cluster.step(cluster.message(MessageType::MsgTransferLeader, 2));
            },
            false,
        ),
    ];
    for (case, propose, waits) in cases {
        let mut cluster = with_shortcuts();
        (cluster.is_syncing, cluster.lagging) = (false, vec![2, 3]);
        cluster.write();
        let millis = wait_for_round(&mut cluster, propose);
        assert!((millis > 0) == waits && millis <= 5, "{case}: {millis} ms");
    }
}

#[test]
fn under_load_proposals_wait_for_the_commit_at_most_as_long_again_as_a_quick_sync_took() {
    for (uncommitted, sync_millis, waits) in [(2, 1, false), (100, 1, true), (100, 0, false), (100, 10, false)] {
        let mut cluster = with_shortcuts();
        (cluster.is_syncing, cluster.lagging) = (false, vec![2, 3]);
        cluster.write_many(uncommitted);
        cluster.wait(sync_millis);
        cluster.sync_one();
        let millis = wait_for_round(&mut cluster, |cluster| _ = cluster.write());
        assert!(
            (millis > 0) == waits && millis <= sync_millis,
            "{millis} ms for {uncommitted} entries and {sync_millis} ms"
        );
    }
}
