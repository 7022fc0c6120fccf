//! The digests that members compare: equal states have equal ones, and each difference shows in the part that has it.

use proto::quoratepb::StateDigest;
use proto::raftpb::Entry;
use rand::SeedableRng;
use rand::rngs::StdRng;
use state::{ResponseMode, State, StateOptions, Version};

use crate::common::Machine;

fn digest_after(commands: &str) -> StateDigest {
    Machine::after(Version::V3_7, commands).state.digests()[0]
}

fn differing_parts(one: &str, other: &str) -> Vec<&'static str> {
    let (one, other) = (digest_after(one), digest_after(other));
    let parts = [
        ("records", one.records != other.records),
        ("leases", one.leases != other.leases),
        ("users", one.users != other.users),
        ("alarms", one.alarms != other.alarms),
        ("members", one.members != other.members),
    ];
    parts.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name).collect()
}

#[test]
fn a_difference_shows_in_its_own_part() {
    let root = "user-add root hash=YQ==; user-grant root root";
    for (one, other, part) in [
        ("put a=1", "put a=2", "records"),
        ("grant 1 ttl=100", "grant 2 ttl=100", "leases"),
        ("grant 1 ttl=75", "grant 1 ttl=76", "leases"),
        ("user-add u hash=YQ==", "user-add v hash=YQ==", "users"),
        ("role-add r", "role-add s", "users"),
        ("role-add r", "user-add r hash=YQ==", "users"),
        ("role-add r; role-delete r", "unknown", "users"),
        ("role-add r; role-grant r read key=a", "role-add r; role-grant r write key=a", "users"),
        (root, &format!("{root}; auth-enable"), "users"),
        (root, "user-add root hash=YQ==; user-password root hash=YQ==", "users"),
        ("alarm raise NOSPACE member=1", "alarm raise NOSPACE member=2", "alarms"),
        ("conf add id=1 url=a", "conf add id=2 url=a", "members"),
    ] {
        assert_eq!(differing_parts(one, other), [part], "{one} against {other}");
    }
}

#[test]
fn what_sound_members_may_differ_in_does_not_show() {
    for (one, other) in [
        ("grant 1 ttl=2", "grant 1 ttl=75"),
        ("grant 1 ttl=99; checkpoint 1 left=5", "grant 1 ttl=99"),
        ("grant 1 ttl=99; grant 2 ttl=99; revoke 1", "grant 2 ttl=99"),
        ("user-add u hash=YQ==", "user-add u hash=Yg=="),
        ("role-add r; role-delete r", "user-add u hash=YQ==; user-delete u"),
        ("alarm raise NOSPACE; alarm raise CORRUPT", "alarm raise CORRUPT; alarm raise NOSPACE"),
    ] {
        assert_eq!(differing_parts(one, other), [""; 0], "{one} against {other}");
    }
}

/// During an upgrade, members of two releases compare their digests. Another formula would look like corruption.
#[test]
fn the_digests_of_leases_are_those_of_earlier_releases() {
    assert_eq!(digest_after("grant 81985529216486895 ttl=600").leases, 0xbde8_6e6a_75ae_dbe7);
}

#[test]
fn the_swept_revision_is_unknown_until_an_interrupted_sweep_has_finished() {
    let mut machine = Machine::after(Version::V3_7, "put a=1; put a=2; compact 3");
    let swept = |machine: &Machine| machine.state.digests()[0].swept_revision;
    assert_eq!(swept(&machine), 0);
    machine.commit();
    machine.reopen();
    assert_eq!(swept(&machine), -1);
    machine.digest();
    assert_eq!(swept(&machine), 3);
}

#[test]
fn a_member_keeps_the_last_digest_for_each_number_of_trailing_zeros() {
    let mut rng = StdRng::seed_from_u64(3);
    let mut machine = Machine::new(Version::V3_7, ResponseMode::Discard);
    assert_eq!(machine.state.digests(), []);
    let mut history: Vec<StateDigest> = Vec::new();
    for index in 1..=200 {
        let (entry_type, data) = crate::replay::entry(&mut rng, machine.state.members());
        machine.apply(Entry { term: 2, index, entry_type: entry_type as i32, data: data.into() });
        let digests = machine.state.digests();
        assert_eq!(digests[0].index, index);
        history.retain(|earlier| earlier.index.trailing_zeros() != index.trailing_zeros());
        history.insert(0, digests[0]);
        assert_eq!(digests, history);
    }
}

#[test]
fn a_restarted_member_has_no_digest_until_it_has_replayed_its_log() {
    let commands = "conf add id=1 url=a; grant 1 ttl=99; put a=1 lease=1; role-add r; alarm raise NOSPACE";
    // The sum over the records is stored with the checksums.
    let with_checksums = |usual| StateOptions { checksums_path: Some("/m/checksums".into()), ..usual };
    let mut machine = Machine::with_options(with_checksums);
    machine.run_all(commands);
    let mut restarted = State::open(with_checksums(machine.copy())).unwrap();
    for entry in &machine.log {
        assert_eq!(restarted.digests(), [], "before entry {}", entry.index);
        restarted.apply(entry).unwrap();
    }
    assert_eq!(restarted.digests(), machine.state.digests()[..1]);
}
