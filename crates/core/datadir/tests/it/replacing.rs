//! Another member's database takes the place of the own one: in a repair, or with the snapshot of a leader.

use std::assert_matches;
use std::path::Path;
use std::time::Duration;

use datadir::boot::{BootNote, BootOptions};
use disk::{Disk, MemDisk};
use node::SnapshotTo;
use node::repair::{RepairError, StagedDb, Staging, reason_to_keep_offline};
use node::repair_steps::{self, Step};
use proto::quoratepb::IntegrityFacts;
use proto::raftpb::{HardState, Message, Snapshot};
use wal::aside::{KEPT_MAX, Reason};

use crate::common::{Member, config, options};
use crate::crafted::*;
use crate::tools::{read, write};

fn stage(disk: &MemDisk, (snapshot, bytes): (Snapshot, Vec<u8>)) -> StagedDb {
    let mut staging = Staging::begin(shared(disk), &dir()).unwrap();
    bytes.chunks(5000).for_each(|chunk| staging.write(chunk).unwrap());
    staging.finish(snapshot, crc32c::crc32c(&bytes)).unwrap()
}

fn kept_reasons(disk: &MemDisk) -> Vec<Reason> {
    dir().kept(disk).iter().map(|kept| kept.reason).collect()
}

fn temporary_files(disk: &MemDisk) -> Vec<String> {
    let names = [dir().member(), dir().snap()].into_iter().flat_map(|dir| disk.list(&dir).unwrap());
    names.filter(|name| name.starts_with("tmp") || name.ends_with(".new")).collect()
}

#[test]
fn a_leaders_snapshot_keeps_the_old_database_if_it_contradicts_its_keys() {
    let own = History::founded_by(&[1]).put("a", "1").put("b", "1").put("c", "1").delete("c");
    let start = || own.up_to(1);
    for (case, leaders, has_diverged) in [
        ("the same writes", own.clone(), false),
        ("later writes", own.clone().put("a", "2").delete("b").put("c", "2"), false),
        ("a write is missing", own.up_to(4).empty(), true),
        ("an earlier value differs", start().put("a", "2").put("b", "1").put("c", "1").delete("c"), true),
        ("another key is deleted", own.up_to(4).delete("b").put("d", "1"), true),
        ("the last write is another", own.up_to(4).put("d", "1").put("e", "1"), true),
    ] {
        let leaders = leaders.empty();
        let (disk, index) = (empty_dir(), leaders.entries.len() as u64);
        own.write_database(&disk);
        let old = read(&disk, DB);
        leaders.write_log(&disk, index, index);
        write(&disk, &format!("/data/member/snap/{index:016x}.snap.db"), &leaders.snapshot().1);
        let with_verdict = disk.fork(1);
        assert_eq!(boot(&disk).unwrap().notes, [BootNote::InstalledDb { index }], "{case}");
        assert_eq!(kept_reasons(&disk).contains(&Reason::Diverged), has_diverged, "{case}");
        if has_diverged {
            assert!(read(&disk, &format!("/data/diverged-{NOW_UNIX_SECS}/db")) == old, "{case}");
        }

        store_verdict(&with_verdict, &[2]);
        drop(boot(&with_verdict).unwrap());
        assert_eq!(kept_reasons(&with_verdict), [Reason::Differed], "{case}");
        assert!(!with_verdict.exists(Path::new("/data/member/differs")).unwrap());
    }
}

#[test]
fn a_transfer_is_synced_as_it_grows_and_leaves_nothing_if_it_is_wrong() {
    let disk = empty_dir();
    disk.remove_dir_all(&dir().snap()).unwrap();
    let mut staging = Staging::begin(shared(&disk), &dir()).unwrap();
    let operations = [3 << 20, 1, 1 << 20, 1].map(|len| {
        let before = disk.operations();
        staging.write(&vec![0; len]).unwrap();
        disk.operations() - before
    });
    assert_eq!(operations, [1, 1, 2, 1], "a write, and a sync after each four megabytes");
    drop(staging);
    assert_eq!(temporary_files(&disk), [""; 0]);

    let (snapshot, bytes) = five_entries().snapshot();
    let mut staging = Staging::begin(shared(&disk), &dir()).unwrap();
    staging.write(&bytes).unwrap();
    assert!(matches!(staging.finish(snapshot, !crc32c::crc32c(&bytes)), Err(RepairError::Differs)));
    assert_eq!(temporary_files(&disk), [""; 0]);
}

#[test]
fn a_stopped_member_takes_only_a_database_that_its_log_continues() {
    let own = five_entries().empty().empty();
    let deposed = |index: u64| own.up_to(index - 1).in_term(3).empty();
    let state = |term, vote, commit| Some(HardState { term, vote, commit });
    // The log has a snapshot at 3, and is committed up to 5.
    for (donors, expected) in [
        (own.up_to(2), None),
        (own.up_to(3), state(2, 1, 5)),
        (own.up_to(5), state(2, 1, 5)),
        (deposed(5), None),
        (deposed(6), state(3, 0, 6)),
        (own.clone().empty(), state(2, 1, 8)),
    ] {
        let (disk, index) = (empty_dir(), donors.entries.len() as u64);
        own.write_log(&disk, 3, 5);
        write(&disk, DB, b"damaged");
        let installed = stage(&disk, donors.snapshot()).install_offline(SMALL_SEGMENTS, Reason::Replaced, 77);
        assert_eq!(temporary_files(&disk), [""; 0]);
        let Some(hard_state) = expected else {
            assert!(matches!(installed, Err(RepairError::NotContinued)) && read(&disk, DB) == b"damaged", "{index}");
            continue;
        };
        assert_eq!(installed.unwrap().unwrap(), Path::new("/data/replaced-77"));
        assert_eq!(
            (kept_reasons(&disk), read(&disk, "/data/replaced-77/db")),
            (vec![Reason::Replaced], b"damaged".into())
        );
        let (snapshot_index, log) = read_log(&disk);
        assert_eq!((snapshot_index, log.hard_state), (index, hard_state));
        let booted = boot(&disk.power_loss()).unwrap();
        assert!(booted.applier.state().store().is_verified() && booted.applier.state().consistent().index == index);
    }
}

#[test]
fn data_that_may_be_the_newest_is_kept_for_good_up_to_a_limit() {
    let disk = five_entries().directory(5, 5);
    let reason = |is_ahead| reason_to_keep_offline(&disk, &dir(), is_ahead).ok();
    assert_eq!([reason(false), reason(true)], [Some(Reason::Replaced), Some(Reason::Differed)]);
    store_verdict(&disk, &[2]);
    assert_eq!(reason(false), Some(Reason::Differed));

    let install =
        |disk: &MemDisk| stage(disk, five_entries().snapshot()).install_offline(SMALL_SEGMENTS, Reason::Differed, 77);
    let (with_database, without) = (disk.fork(1), disk.fork(2));
    without.remove_file(Path::new(DB)).unwrap();
    assert!(install(&with_database).is_ok() && install(&without).is_ok());
    // Each repair leaves a directory `replaced-*`, by which repairs are counted.
    assert_eq!(kept_reasons(&with_database), [Reason::Differed, Reason::Replaced]);
    assert_eq!(kept_reasons(&without), [Reason::Replaced]);

    (0..KEPT_MAX).for_each(|_| drop(dir().begin_aside(&disk, Reason::Differed, 1).unwrap()));
    assert_eq!(reason(true), None);
    assert_matches!(install(&disk), Err(RepairError::NotKept(_)));
}

#[test]
fn a_start_removes_the_empty_directory_of_a_repair_after_a_day() {
    let disk = five_entries().directory(5, 5);
    for age_secs in [24 * 3600, 24 * 3600 - 1] {
        dir().begin_aside(&disk, Reason::Replaced, NOW_UNIX_SECS - age_secs).unwrap();
    }
    drop(boot(&disk).unwrap());
    assert_eq!(Vec::from_iter(dir().kept(&disk).iter().map(|kept| NOW_UNIX_SECS - kept.unix_secs)), [24 * 3600 - 1]);
}

/// A running member is its own donor. Returns the step that opens the new database.
fn begin_repair(disk: &MemDisk, paused_entries_max: u64) -> (Member, Step) {
    let usual = options(shared(disk), config());
    let mut member = Member::start(BootOptions { wal_segment_bytes: 1 << 16, ..usual }).unwrap();
    member.wait(Duration::from_secs(6));
    member.put("k", "first", 0).unwrap();
    let begun = repair_steps::begin(disk, &dir(), &IntegrityFacts::default(), paused_entries_max).unwrap();
    let Step::OnApplier(hold_log) = begun else { panic!("the log must be held first") };
    let Step::Fetch(fetch) = hold_log.run(&mut member.booted.applier) else { panic!("a transfer must follow") };
    let index = member.booted.applier.applied_index();
    assert_eq!(fetch.index_min(), index);

    member.snapshot_for(Message { to: 9, ..Message::default() });
    let ready = member.snapshots.pop().unwrap();
    let SnapshotTo::Peer(message) = ready.to else { panic!("not for a peer") };
    let (mut chunks, mut bytes) = (ready.source.stream(), Vec::new());
    while let Some(chunk) = chunks.next_chunk().unwrap() {
        bytes.extend_from_slice(&chunk);
    }
    let mut step = fetch.finish(stage(disk, (*message.snapshot.unwrap(), bytes)));
    let is_stalled = paused_entries_max == 0;
    let polls =
        [(index - 1, index, true), (index, index - 1, false), (index, index - u64::from(is_stalled), is_stalled)];
    for (committed, applied, is_stalled) in polls {
        let Step::AwaitLog(waiting) = step else { panic!("the member lacks the entries of the new database") };
        step = waiting.poll(&node::Status { committed, applied, ..member.booted.node.status() }, is_stalled);
    }
    let Step::OnApplier(read_options) = step else { panic!("the member has the entries") };
    let step = read_options.run(&mut member.booted.applier);
    (member, step)
}

#[test]
fn a_running_member_pauses_when_the_new_database_is_close_or_comes_no_closer() {
    // The numbers of writes before each round of catching up. The applier must pause after exactly these rounds.
    for (paused_entries_max, rounds) in [(2, &[2][..]), (2, &[5, 3, 1]), (0, &[4, 3, 3]), (0, &[2, 4])] {
        let disk = MemDisk::new(1);
        let (mut member, mut step) = begin_repair(&disk, paused_entries_max);
        // The first step only opens the database.
        for writes in [0].iter().chain(rounds) {
            (0..*writes).for_each(|_| drop(member.put("k", "later", 0).unwrap()));
            let Step::OnDisk(work) = step else { panic!("{rounds:?}: it has paused too early") };
            step = work.run(member.booted.reader.view().applied_entry()).unwrap();
        }
        let Step::OnApplier(pause) = step else { panic!("{rounds:?}: it has not paused") };
        let Step::OnDisk(finish) = pause.run(&mut member.booted.applier) else { panic!("the rest must follow") };
        let (applied, revision) = (member.booted.reader.view().applied_entry(), member.revision());
        let Step::Install(install) = finish.run(applied).unwrap() else { panic!("the database is ready") };
        assert_eq!(install.staged().index(), applied.index);

        let Step::AwaitResult(result) = install.run(&mut member.booted.applier) else { panic!("a result must follow") };
        assert!(matches!(result.poll(&mut member.booted.applier), Ok(Step::AwaitResult(_))));
        // The next entry wakes the applier.
        member.propose(Default::default());
        member.wait(Duration::from_secs(2));
        let Ok(Step::Done { index, kept }) = result.poll(&mut member.booted.applier) else {
            panic!("it has no result")
        };
        repair_steps::end(&mut member.booted.applier, false);
        assert_eq!((index, kept.is_some(), member.revision()), (applied.index, true, revision));
        assert!(member.booted.applier.state().store().is_verified());
        assert_eq!((member.get("k").as_deref(), temporary_files(&disk)), (Some("later"), vec![]));
    }
}

#[test]
fn a_member_goes_on_with_its_own_database_if_a_repair_is_given_up_during_the_pause() {
    let (mut member, mut step) = begin_repair(&MemDisk::new(1), 9);
    while let Step::OnDisk(work) = step {
        step = work.run(member.booted.reader.view().applied_entry()).unwrap();
    }
    let Step::OnApplier(pause) = step else { panic!("it has not paused") };
    drop(pause.run(&mut member.booted.applier));
    assert!(member.try_put("k", "waits").is_none());
    repair_steps::end(&mut member.booted.applier, true);
    member.put("other", "1", 0).unwrap();
    assert_eq!(member.get("k").as_deref(), Some("waits"));
}
