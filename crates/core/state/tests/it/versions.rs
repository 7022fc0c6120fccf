//! Which release can read a database or an entry, and how the storage version changes.

use mvcc::HashRule;
use prost::Message;
use proto::errors::ClientError;
use proto::raftpb::Entry;
use state::versions::{Migration, Versions, parse_target, required_version};
use state::{Error, ResponseMode, State, StateOptions, Version};

use crate::common::Machine;
use crate::common::script::request;

const V3_8: Version = Version::new(3, 8);

#[test]
fn a_version_has_two_or_three_numbers_and_may_have_a_suffix() {
    for (text, patch) in [("3.6", 0), ("3.6.12", 12), ("3.6.1-rc.2", 1), ("3.6.1+git", 1)] {
        assert_eq!(text.parse(), Ok(Version { patch, ..Version::V3_6 }), "{text}");
    }
    for text in ["", "3", "3.", ".6", "3..1", "3.6.1.0", "3.x", "3. 6", "3.99999999999999999999"] {
        assert!(text.parse::<Version>().is_err(), "{text}");
    }
}

#[test]
fn an_entry_needs_the_release_that_has_introduced_its_request() {
    for (command, expected) in [
        ("put a=1", Version::V3_0),
        ("auth-enable", Version::V3_0),
        ("checkpoint 1 left=1", Version::V3_4),
        ("auth-status", Version::V3_5),
        ("attributes one id=1", Version::V3_5),
        ("downgrade 3.6.0", Version::V3_5),
    ] {
        let entry = Entry { data: request(command).encode_to_vec().into(), ..Entry::default() };
        assert_eq!(required_version(&entry), expected, "{command}");
    }
}

#[test]
fn a_downgrade_may_go_to_3_5_and_its_cancellation_needs_no_job_from_3_6_on() {
    let versions = Versions { cluster: Some(Version::V3_6), ..Versions::default() };
    assert_eq!(versions.check_downgrade(parse_target("3.5").unwrap()), Ok(Version::V3_6));
    let cancelled = [Version::V3_5, Version::V3_6].map(|release| versions.check_cancel(release));
    assert_eq!(cancelled, [Err(ClientError::NoInflightDowngrade), Ok(false)]);
}

#[test]
fn a_member_hashes_by_the_rules_of_its_release() {
    let releases = [Version::V3_4, Version { patch: 9, ..Version::V3_5 }, Version::V3_6, Version::V3_7];
    let rules = releases.map(|release| Machine::new(release, ResponseMode::Full).view().hash_rule());
    assert_eq!(rules, [HashRule::V3_4, HashRule::V3_5, HashRule::V3_7, HashRule::V3_7]);
}

#[test]
fn an_upgrade_of_the_storage_shows_at_once_and_a_downgrade_when_it_is_durable() {
    let mut machine = Machine::after(Version::V3_7, "put a=1");
    let reader = machine.state.reader();
    let shown = || reader.view().versions().storage.unwrap();
    let state = &mut machine.state;
    assert_eq!(state.migrate_storage(V3_8, Version::V3_0), Migration::NoSuchTarget);
    assert_eq!(state.migrate_storage(Version::V3_5, Version::V3_0), Migration::Unneeded);
    assert_eq!(state.migrate_storage(Version::V3_7, V3_8), Migration::Done { from: Version::V3_5 });
    assert_eq!(shown(), Version::V3_7);
    state.seal_downgrade();
    assert_eq!(state.confirm_downgrade(), None);

    assert_eq!(state.migrate_storage(Version::V3_6, Version::V3_7), Migration::LogTooNew { needs: Version::V3_7 });
    assert_eq!(state.migrate_storage(Version::V3_6, Version::V3_6), Migration::Done { from: Version::V3_7 });
    assert_eq!((state.confirm_downgrade(), shown()), (None, Version::V3_7), "no commit has it yet");
    state.seal_downgrade();
    assert_eq!((state.confirm_downgrade(), shown()), (Some(Version::V3_7), Version::V3_6));

    // A downgrade that is taken back before its commit never shows.
    state.migrate_storage(Version::V3_5, Version::V3_0);
    state.migrate_storage(Version::V3_6, Version::V3_0);
    state.seal_downgrade();
    assert_eq!((state.confirm_downgrade(), shown()), (None, Version::V3_6));
}

#[test]
fn a_migration_waits_for_the_replay_and_for_a_term() {
    let mut machine = Machine::new(Version::V3_7, ResponseMode::Full);
    assert_eq!(machine.state.migrate_storage(Version::V3_6, Version::V3_0), Migration::Replaying);
    machine.apply(Entry { index: 1, ..Entry::default() });
    assert_eq!(machine.state.migrate_storage(Version::V3_6, Version::V3_0), Migration::Unknown);
    machine.run_all("put a=1");
    machine.state.migrate_storage(Version::V3_6, Version::V3_0);

    let mut restarted = State::open(machine.copy()).unwrap();
    for entry in &machine.log {
        assert_eq!(restarted.migrate_storage(Version::V3_7, Version::V3_0), Migration::Replaying);
        restarted.apply(entry).unwrap();
    }
    assert_eq!(restarted.migrate_storage(Version::V3_7, Version::V3_0), Migration::Done { from: Version::V3_6 });
}

#[test]
fn only_a_received_database_may_have_a_newer_schema_and_only_one_that_can_be_migrated() {
    for (cluster, storage, is_opened, is_received) in [
        ("3.6.0", "3.6.0", true, true),
        ("3.6.0", "3.7.0", false, true),
        ("3.5.0", "3.7.0", false, true),
        ("3.4.0", "3.7.0", false, false),
        ("3.6.0", "3.8.0", false, false),
        ("3.7.0", "3.6.0", false, false),
    ] {
        let mut sender = Machine::after(Version::V3_7, &format!("cluster-version {cluster}; put sent=1"));
        sender.state.store_mut().migrate_storage(Some(storage));
        let mut options = || StateOptions { compat_version: Version::V3_6, ..sender.copy() };
        let refusal = |error: Option<Error>| error.map(|error| error.is_too_new() && !error.is_damage());
        assert_eq!(refusal(State::open(options()).err()), (!is_opened).then_some(true), "{cluster} {storage}");

        let mut receiver = Machine::after(Version::V3_6, "put own=1");
        let (reader, before) = (receiver.state.reader(), receiver.view());
        let replaced = receiver.state.replace(options());
        assert_eq!(refusal(replaced.err()), (!is_received).then_some(true), "{cluster} {storage}");
        assert_eq!(reader.view().key_meta(b"sent").is_some(), is_received);
        assert!(before.key_meta(b"own").is_some());
    }
}
