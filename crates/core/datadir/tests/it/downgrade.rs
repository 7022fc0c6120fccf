//! Downgrades a single-member cluster by one minor version and upgrades it again: cluster version, storage, snapshot
//! file, and the start of an older release.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use datadir::boot::BootOptions;
use disk::MemDisk;
use node::Config;
use proto::etcdserverpb::InternalRaftRequest;
use proto::membershippb::DowngradeInfoSetRequest;
use state::Version;
use state::versions::parse_target;

fn at(disk: &MemDisk, compat: Version) -> BootOptions {
    options(Arc::new(disk.clone()), Config { compat, ..config() })
}

fn enable(member: &mut Member, target: &str) {
    let target = parse_target(target).unwrap();
    member.booted.reader.view().versions().check_downgrade(target).unwrap();
    let set = DowngradeInfoSetRequest { enabled: true, ver: target.to_string() };
    member.call(InternalRaftRequest { downgrade_info_set: Some(set), ..Default::default() }).unwrap();
}

fn versions(member: &Member) -> (Option<Version>, Option<Version>, Option<Version>) {
    let versions = member.booted.reader.view().versions();
    (versions.cluster, versions.storage, versions.downgrade.target)
}

/// Downgrades by one version and restarts the member as the target version, which completes the downgrade.
fn step_down(disk: &MemDisk, from: Version, to: Version) {
    let mut member = Member::start(at(disk, from)).unwrap();
    member.wait(Duration::from_secs(10));
    member.put("before", "1", 0).unwrap();
    assert_eq!(versions(&member), (Some(from), Some(from), None));
    enable(&mut member, &to.to_string());
    member.wait(Duration::from_secs(15));
    assert_eq!(
        versions(&member),
        (Some(to), Some(to), Some(to)),
        "cluster and storage version follow the downgrade and stay"
    );
    member.put("meanwhile", "1", 0).unwrap();
    member.stop();

    let mut member = Member::start(at(disk, to)).unwrap();
    assert_eq!(member.get("meanwhile").as_deref(), Some("1"));
    member.wait(Duration::from_secs(15));
    assert_eq!(versions(&member), (Some(to), Some(to), None), "all members run the target");
    member.put("after", "1", 0).unwrap();
    member.stop();
}

#[test]
fn down_two_steps_and_up_again() {
    let disk = MemDisk::new(1);
    step_down(&disk, Version::V3_7, Version::V3_6);
    step_down(&disk, Version::V3_6, Version::V3_5);
    let mut member = Member::start(at(&disk, Version::V3_7)).unwrap();
    member.wait(Duration::from_secs(10));
    assert_eq!(versions(&member), (Some(Version::V3_7), Some(Version::V3_7), None));
    assert_eq!(member.get("after").as_deref(), Some("1"));
    assert_eq!(member.booted.reader.view().members().len(), 1);
}

/// A snapshot file immediately replaces the log entries that the target cannot read. The storage is migrated only
/// after that.
#[test]
fn the_log_is_cut_off_behind_the_step_down() {
    let disk = MemDisk::new(2);
    let mut member = Member::start(at(&disk, Version::V3_7)).unwrap();
    member.wait(Duration::from_secs(6));
    assert_eq!(member.booted.node.status().snapshot_index, 0);
    enable(&mut member, "3.6");
    member.wait(Duration::from_secs(6));
    let snapshot = member.booted.node.status().snapshot_index;
    assert!(snapshot > 0);
    member.stop();
    let log = wal::read_all(&disk, Path::new("/data/member/wal"), &Default::default()).unwrap();
    let behind = log.entries.iter().filter(|entry| entry.index > snapshot);
    assert!(behind.map(state::versions::required_start_version).all(|version| version <= Version::V3_6));
}

/// A member that is older than the cluster version notices it while it replays its log, and stops.
#[test]
fn a_member_below_the_cluster_version_is_refused() {
    let disk = MemDisk::new(3);
    let mut member = Member::start(at(&disk, Version::V3_5)).unwrap();
    member.wait(Duration::from_secs(6));
    member.stop();
    let member = Member::try_start(at(&disk, Version::V3_4)).unwrap();
    let text = "invalid downgrade; server version is lower than determined cluster version: 3.4.0 runs here, the cluster \
                is at 3.5.0";
    assert_eq!(member.failure.as_deref(), Some(text));
}

/// A downgrade cannot skip a version.
#[test]
fn two_steps_at_once_are_refused() {
    let disk = MemDisk::new(4);
    let mut member = Member::start(at(&disk, Version::V3_7)).unwrap();
    member.wait(Duration::from_secs(6));
    enable(&mut member, "3.6");
    member.wait(Duration::from_secs(10));
    member.stop();
    let error = Member::start(at(&disk, Version::V3_5)).err().unwrap().to_string();
    assert_eq!(error, "storage version 3.6.0 is newer than this program's 3.5.0");
}

/// Kills the member after each operation of its disk. Once it has reported the lower version, the older release starts.
#[test]
fn the_lower_storage_version_is_reported_only_when_it_is_durable() {
    // With this interval, only the downgrade itself causes a commit.
    let slow = |disk: &MemDisk, compat| BootOptions {
        backend_batch_interval: Duration::from_hours(1),
        wal_segment_bytes: 1 << 16,
        ..at(disk, compat)
    };
    let prepared = MemDisk::new(5);
    let mut member = Member::start(slow(&prepared, Version::V3_7)).unwrap();
    member.wait(Duration::from_secs(10));
    member.stop();
    for operations in 0.. {
        let disk = prepared.fork(operations);
        let mut member = Member::try_start(slow(&disk, Version::V3_7)).unwrap();
        enable(&mut member, "3.6");
        disk.cut_after(operations);
        member.wait(Duration::from_secs(10));
        let (is_reported, is_done) = (versions(&member).1 == Some(Version::V3_6), !disk.is_cut());
        assert!(is_reported || !is_done, "the version is never reported");
        drop(member);
        let disk = disk.power_loss();
        if !is_reported {
            // The downgrade goes on after a restart.
            let mut member = Member::start(slow(&disk, Version::V3_7)).unwrap();
            member.wait(Duration::from_secs(15));
            assert_eq!(versions(&member).1, Some(Version::V3_6), "after {operations} operations");
        }
        let disk = disk.power_loss();
        let files = wal::SnapFiles::new(Arc::new(disk.clone()), Path::new("/data/member/snap"));
        let dir = Path::new("/data/member/wal");
        let (_, log) = files.read_log(dir, |at| wal::read_all(&disk, dir, at)).unwrap();
        assert!(log.entries.iter().map(state::versions::required_start_version).all(|needs| needs <= Version::V3_6));
        Member::start(slow(&disk, Version::V3_6)).unwrap_or_else(|error| panic!("after {operations}: {error}"));
        if is_done {
            break;
        }
    }
}
