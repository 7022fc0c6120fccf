//! When proposals are refused, and how they are divided into rounds.

use super::*;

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
fn unapplied_entries_may_take_four_times_the_limit() {
    let mut cluster = Cluster::leader(with_bytes_max(1000));
    cluster.is_applying = false;
    for bytes in [1000, 1000, 1000, 1000, 1] {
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
fn at_most_65536_entries_wait_wherever_they_do() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.is_syncing = false;
    cluster.write_many(300);
    cluster.move_leader(2);
    cluster.write_many(200);
    let proposal = cluster.proposal(ProposalKind::Client, 0);
    (0..65_536 - 500).for_each(|_| cluster.handle(Event::Propose(proposal.clone())));
    assert_eq!(cluster.node.status().proposals_pending, 65_536);
    for failures in [0, 1] {
        cluster.handle(Event::Propose(proposal.clone()));
        assert_eq!(cluster.node.status().proposals_failed, failures);
    }
}

#[test]
fn at_most_8192_batches_wait_for_the_disk() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.is_syncing = false;
    (0..8192).for_each(|_| cluster.handle(Event::BeginSegment));
    assert_eq!([(); 2].map(|()| refuses(&mut cluster, ProposalKind::Client)), [false, true]);
    assert_eq!(cluster.batches().filter(|(_, batch)| batch.begins_segment).count(), 8192);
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
fn a_message_with_proposals_has_at_most_a_mebibyte_unless_one_is_larger() {
    let mut cluster = Cluster::follower(Config::default());
    cluster.actions.clear();
    cluster.lagging = vec![2];
    for bytes in [MIB / 2, MIB / 4, MIB / 4, 1, 2, 2 * MIB, 3] {
        cluster.handle(Event::Propose(cluster.proposal(ProposalKind::Client, bytes)));
    }
    assert_eq!(cluster.node.status().unsynced_bytes, 3 * MIB + 6);
    cluster.settle();
    let counts = cluster.sent(MessageType::MsgProp).into_iter().map(|message| message.entries.len());
    assert_eq!(Vec::from_iter(counts), [3, 2, 1, 1]);
    assert_eq!((cluster.node.status().unsynced_bytes, cluster.node.status().proposals_pending), (0, 7));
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
    let cases: [(&str, Setup, u64); 6] = [
        ("small", |cluster| _ = cluster.propose(ProposalKind::Client, 65_535), 3),
        ("large", |cluster| _ = cluster.propose(ProposalKind::Client, 65_536), 0),
        ("small and forwarded", |cluster| cluster.step(forwarded(cluster, 65_535)), 3),
        ("large and forwarded", |cluster| cluster.step(forwarded(cluster, 65_536)), 0),
        (
            "the followers have committed the previous round",
            |cluster| {
                let index = cluster.node.status().last_index;
                for peer in [2, 3] {
                    cluster.step(Message { index, ..cluster.message(MessageType::MsgAppResp, peer) });
                }
                cluster.write();
            },
            0,
        ),
        (
            "before a transfer that a follower asks for",
            |cluster| {
                cluster.write();
                cluster.step(cluster.message(MessageType::MsgTransferLeader, 2));
            },
            0,
        ),
    ];
    for (case, propose, expected) in cases {
        let mut cluster = with_shortcuts();
        (cluster.is_syncing, cluster.lagging) = (false, vec![2, 3]);
        cluster.write();
        assert_eq!(wait_for_round(&mut cluster, propose), expected, "{case}");
    }
}

#[test]
fn under_load_proposals_wait_for_the_commit_as_long_again_as_the_sync_took() {
    for (uncommitted, sync_millis, expected) in [(7, 1, 0), (8, 1, 1), (8, 0, 0), (8, 2, 1), (8, 3, 0)] {
        let mut cluster = with_shortcuts();
        (cluster.is_syncing, cluster.lagging) = (false, vec![2, 3]);
        cluster.write_many(uncommitted);
        cluster.wait(sync_millis);
        cluster.sync_one();
        assert_eq!(
            wait_for_round(&mut cluster, |cluster| _ = cluster.write()),
            expected,
            "{uncommitted} {sync_millis}"
        );
    }
}
