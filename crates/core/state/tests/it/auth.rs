//! Permissions, tokens and passwords, as the services use them.

use proto::authpb::{self, permission::Type};
use proto::errors::ClientError;
use rand::prelude::*;
use state::auth::password::{self, HashJob};
use state::auth::{self, Access, Permissions, User};
use state::command::Caller;
use state::{ApplyResponse, Version};

use crate::common::Machine;
use crate::common::script::txn_of;

const USERS: &str = "user-add root hash=YQ==; user-grant root root; user-add u hash=YQ==";

/// Ranges begin and end at the letters. Each stands for itself, and the next position for the keys up to the next letter.
fn positions(key: u8, end: &[u8]) -> std::ops::Range<u8> {
    let start = 2 * (key - b'a');
    match end {
        b"\0" => start..20,
        [end] if *end > key => start..2 * (end - b'a'),
        _ => start..start + 1,
    }
}

#[test]
fn a_range_is_allowed_if_the_grants_cover_each_of_its_keys() {
    let mut rng = SmallRng::seed_from_u64(1);
    let ends: [&'static [u8]; 8] = [b"", b"\0", b"b", b"c", b"d", b"e", b"f", b"g"];
    for _ in 0..150 {
        let grant = |_| authpb::Permission {
            perm_type: rng.random_range(0..3),
            key: vec![rng.random_range(b'a'..b'g')].into(),
            range_end: (*ends.choose(&mut rng).unwrap()).into(),
        };
        let grants: Vec<_> = (0..5).map(grant).filter(|it| auth::is_valid_range(&it.key, &it.range_end)).collect();
        let merged = Permissions::merge(&grants);
        for (access, other) in [(Access::Read, Type::Write), (Access::Write, Type::Read)] {
            let granted = grants.iter().filter(|grant| grant.perm_type() != other);
            let granted: Vec<u8> = granted.flat_map(|grant| positions(grant.key[0], &grant.range_end)).collect();
            for (key, end) in (b'a'..b'h').flat_map(|key| ends.map(|end| (key, end))) {
                let expected = positions(key, end).all(|position| granted.contains(&position));
                assert_eq!(merged.allow(access, &[key], end), expected, "{access:?} {key} {end:?} with {grants:?}");
            }
        }
    }
}

#[test]
fn credentials_are_needed_only_while_authentication_is_enabled() {
    let mut machine = Machine::after(Version::V3_7, USERS);
    let callers = [Caller::default(), Caller { username: "u".into(), auth_revision: 9 }];
    let check = |machine: &Machine| callers.each_ref().map(|caller| machine.view().auth().check_credentials(caller));
    assert!(!machine.view().auth().is_enabled());
    assert_eq!(check(&machine), [Ok(()), Ok(())]);
    machine.run_all("auth-enable");
    assert_eq!(check(&machine), [Err(ClientError::UserEmpty), Ok(())]);
}

#[test]
fn a_forbidden_transaction_is_not_proposed_while_older_members_might_execute_it() {
    let view = Machine::after(Version::V3_7, &format!("{USERS}; auth-enable")).view();
    let (caller, txn) = (Caller { username: "u".into(), auth_revision: 9 }, txn_of("then put a=1"));
    let clusters = [Some(Version::V3_6), Some(Version::V3_7), Some(Version::new(3, 8)), None];
    let checked = clusters.map(|cluster| view.auth().check_txn_before_proposal(&caller, &txn, view.leases(), cluster));
    assert_eq!(checked, [Err(ClientError::PermissionDenied), Ok(()), Ok(()), Ok(())]);
}

#[test]
fn the_name_of_a_token_leads_back_to_its_entry() {
    for cluster in [Version::V3_4, Version::V3_5, Version::V3_7] {
        let mut machine = Machine::after(Version::V3_7, &format!("cluster-version {cluster}; {USERS}; auth-enable"));
        let applied = machine.run("authenticate u");
        let Some(Ok(ApplyResponse::Authenticate(response))) = applied.outcome else { panic!("{applied:?}") };
        let named = response.token.split_once('.').unwrap().1.parse().unwrap();
        assert_eq!(auth::token_entry_index(named, auth::tokens_are_named_as_in_3_4(Some(cluster))), applied.index);
    }
}

#[test]
fn only_a_plain_password_that_will_be_stored_is_hashed() {
    let mut machine = Machine::after(Version::V3_7, "user-add u hash=YQ==");
    for (command, stored) in [
        ("user-add a plain=secret", "offered"),
        ("user-password a plain=secret hash=Yg==", "b"),
        ("user-password a plain=secret", "offered"),
        ("user-password a", ""),
        ("user-add b plain=secret hash=Yg==", "b"),
        ("user-add c plain=secret no-password", ""),
    ] {
        machine.state.set_password_hash(machine.next_index(), "offered".to_owned());
        machine.run_all(command);
        let name = command.split(' ').nth(1).unwrap();
        assert_eq!(machine.view().auth().user(name).unwrap().stored.password, stored, "{command}");
        let job = HashJob::of(machine.log.last().unwrap());
        assert_eq!(job.is_some(), stored == "offered", "{command}");
        if let Some(job) = job {
            assert_eq!(
                format!("{job:?}"),
                format!("HashJob {{ index: {} }}", job.index),
                "logs must not show passwords"
            );
        }
    }
    assert_ne!(machine.view().auth().user("a"), machine.view().auth().user("b"));
}

#[test]
fn options_that_allow_a_password_keep_it() {
    let mut machine = Machine::after(Version::V3_7, "unknown");
    let mut add = crate::common::script::request("user-add u hash=YQ==");
    add.auth_user_add.as_mut().unwrap().options = Some(authpb::UserAddOptions { no_password: false });
    machine.request(add);
    assert_eq!(machine.view().auth().user("u").unwrap().stored.password, "a");
}

#[test]
fn a_stored_hash_is_reused_only_for_the_same_password_and_cost() {
    let longest = "x".repeat(72);
    let hash = password::hash_for_entry(&longest, 4, [7; 16]).unwrap();
    let mut add = crate::common::script::request("user-add u");
    add.auth_user_add.as_mut().unwrap().hashed_password.clone_from(&hash);
    let mut machine = Machine::after(Version::V3_7, "unknown");
    machine.request(add);
    let user: User = machine.view().auth().user("u").unwrap().clone();
    let reused = |password: &str, cost| password::unchanged_hash_for_entry(&user, password, cost);
    assert_eq!(reused(&longest, 4), Some(hash));
    // bcrypt itself ignores what follows the first 72 bytes.
    assert_eq!([reused(&longest, 5), reused("other", 4), reused(&"x".repeat(73), 4)], [None, None, None]);
}

#[test]
fn the_longest_plain_password_is_accepted() {
    Machine::after(Version::V3_7, &format!("user-add u plain={}", "x".repeat(72)));
}
