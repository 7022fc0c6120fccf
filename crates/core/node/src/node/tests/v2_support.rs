//! No v2 request reaches a member that can't apply it.

use prost::Message as _;
use proto::etcdserverpb::V2Request;

use super::*;
use crate::applier::is_v2_key_request;
use crate::{MemberWithoutV2, Proposal};

fn see(cluster: &mut Cluster, peer: u64, program: Program, version: Version) {
    cluster.event(Event::PeerSeen { peer, program, version });
}

fn quorum_read(id: u64) -> bytes::Bytes {
    V2Request { id, method: "QGET".into(), path: "/1/k".into(), ..V2Request::default() }.encode_to_vec().into()
}

/// The member because of which a request is refused.
fn obstacle(cluster: &mut Cluster) -> Option<u64> {
    let before = v2_entries(cluster);
    let ticket = cluster
        .request(|id| Event::Propose(Proposal { ticket: id, data: quorum_read(id), kind: ProposalKind::Client }));
    let obstacle = match cluster.reply(ticket) {
        Some(NodeResponse::V2Refused(member)) => Some(member.id),
        None => None,
        other => panic!("{other:?}"),
    };
    assert_eq!(v2_entries(cluster), before + usize::from(obstacle.is_none()));
    obstacle
}

fn v2_entries(cluster: &Cluster) -> usize {
    cluster.log.iter().filter(|entry| is_v2_key_request(&entry.data)).count()
}

#[test]
fn only_a_member_that_was_last_seen_with_a_new_etcd_stops_the_api_also_while_it_is_down() {
    for start in [Cluster::leader, Cluster::follower] {
        let mut cluster = start(Config::default());
        assert_eq!(obstacle(&mut cluster), None);
        for (peer, program, version, expected) in [
            (3, Program::Etcd, Version::V3_5, None),
            (9, Program::Etcd, Version::V3_7, None),
            (3, Program::Etcd, Version::V3_6, Some(3)),
            (3, Program::Unknown, Version::V3_5, Some(3)),
            (3, Program::Current, Version::V3_7, None),
            (3, Program::Unknown, Version::V3_7, None),
            (3, Program::Etcd, Version::V3_7, Some(3)),
        ] {
            see(&mut cluster, peer, program, version);
            assert_eq!(obstacle(&mut cluster), expected, "{program:?} {version}");
            cluster.event(Event::PeerActivity { peer, connected: false });
            assert_eq!(obstacle(&mut cluster), expected, "{program:?} {version}, down");
        }
    }
}

#[test]
fn a_member_that_may_run_a_new_etcd_stops_the_api_only_while_it_is_in_contact() {
    let mut cluster = Cluster::leader(Config::default());
    see(&mut cluster, 3, Program::Unknown, Version::V3_7);
    assert_eq!(obstacle(&mut cluster), Some(3));
    cluster.event(Event::PeerActivity { peer: 3, connected: false });
    assert_eq!(obstacle(&mut cluster), None);
    assert_eq!(cluster.times_of(|action| matches!(action, Action::RememberMembersWithoutV2(_))), [0; 0]);
}

#[test]
fn each_change_of_the_members_without_v2_is_remembered_once() {
    let mut cluster = Cluster::follower(Config::default());
    for program in [Program::Etcd, Program::Etcd, Program::Current, Program::Current] {
        see(&mut cluster, 3, program, Version { patch: 18, ..Version::V3_6 });
    }
    let lists = cluster.actions.iter().filter_map(|(_, action)| match action {
        Action::RememberMembersWithoutV2(members) => Some(members.clone()),
        _ => None,
    });
    let member = MemberWithoutV2 { id: 3, version: Version::V3_6, is_certain: true };
    assert_eq!(Vec::from_iter(lists), [vec![member], vec![]]);
}

#[test]
fn a_leader_drops_forwarded_requests_and_lets_no_key_expire() {
    let mut cluster = Cluster::leader(Config { serves_v2: true, ..Config::default() });
    see(&mut cluster, 3, Program::Etcd, Version::V3_6);
    cluster.set_state(|state| state.v2_ttl_keys = true);
    let length = cluster.log.len();
    for all_data in [vec![quorum_read(7)], vec![quorum_read(8), vec![0].into()]] {
        let entries = all_data.into_iter().map(|data| Entry { data, ..Entry::default() }).collect();
        cluster.step(Message { entries, term: 0, ..cluster.message(MessageType::MsgProp, 2) });
    }
    cluster.wait(1400);
    assert_eq!((cluster.log.len(), v2_entries(&cluster)), (length + 1, 0));
    see(&mut cluster, 3, Program::Current, Version::V3_7);
    cluster.wait(500);
    assert_eq!(v2_entries(&cluster), 1);
}

#[test]
fn earlier_requests_leave_the_log_when_a_member_turns_out_to_lack_the_api() {
    let mut cluster = Cluster::leader(Config::default());
    obstacle(&mut cluster);
    let index = cluster.log.len() as u64;
    cluster.set_state(|state| state.last_v2_index = index);
    cluster.write();
    // The term of the last dropped entry stays known.
    let first_kept = |cluster: &Cluster| (0..).find(|index| cluster.node.log_term(*index).is_some()).unwrap() + 1;
    assert!(first_kept(&cluster) < index);
    see(&mut cluster, 3, Program::Etcd, Version::V3_7);
    cluster.write();
    assert_eq!(first_kept(&cluster), index + 1);
}

#[test]
fn a_member_with_an_old_version_publishes_itself_in_the_form_that_a_new_etcd_reads() {
    let mut cluster = Cluster::leaderless(Config { compat: Version::V3_5, ..Config::default() });
    cluster.set_state(|state| state.cluster_version = None);
    see(&mut cluster, 3, Program::Etcd, Version::V3_7);
    cluster.follow(2);
    assert_eq!(cluster.written(|request| Some(request.cluster_member_attr_set?.member_id)), [(0, 1)]);
}
