//! Databases that arrive with snapshots: when they are accepted, how long they stay, and whether the old one is kept.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use disk::{Disk, Fault, MemDisk, Operation};
use integrity::Admission;
use node::{ApplyBatch, LeaseChange, Now, ReceivedDbGuard, SnapshotTo};
use proto::etcdserverpb::{InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest};
use proto::raftpb::{Message, Snapshot};
use wal::aside::Reason;

use crate::common::{Member, start};

/// The member's snapshot for a peer, and its database.
fn snapshot_of(member: &mut Member) -> (Snapshot, Vec<u8>) {
    member.snapshot_for(Message::default());
    let ready = member.snapshots.pop().unwrap();
    let SnapshotTo::Peer(message) = ready.to else { panic!("not for a peer") };
    let mut chunks = ready.source.stream();
    (*message.snapshot.unwrap(), std::iter::from_fn(|| chunks.next_chunk().unwrap()).flatten().collect())
}

fn receive(member: &Member, index: u64, bytes: &[u8]) -> std::io::Result<ReceivedDbGuard> {
    let mut incoming = member.booted.snapshot_receiver.begin(index)?;
    bytes.chunks(10_000).try_for_each(|chunk| incoming.write(chunk))?;
    incoming.finish()
}

/// The indexes of the received databases, after a new transfer has removed the obsolete ones.
fn needed(member: &Member, disk: &MemDisk) -> Vec<u64> {
    member.booted.snapshot_receiver.begin(999).unwrap().abort().unwrap();
    let mut names = disk.list(&member.booted.dir.snap()).unwrap();
    names.sort();
    let index = |name: &String| u64::from_str_radix(name.strip_suffix(".snap.db").unwrap(), 16).unwrap();
    names.iter().filter(|name| *name != "db").map(index).collect()
}

#[test]
fn a_database_stays_while_a_guard_an_announcement_or_raft_needs_it() {
    let disk = MemDisk::new(1);
    let mut member = start(&disk);
    let (_, bytes) = snapshot_of(&mut member);
    let [first, second, accepted] = [100, 100, 200].map(|index| receive(&member, index, &bytes).unwrap());
    let claims = member.booted.snapshot_receiver.claims();
    [100, 200].into_iter().for_each(|index| claims.announce(index));
    for guard in [first, accepted, second] {
        drop(guard);
        assert_eq!(needed(&member, &disk), [100, 200]);
    }
    claims.settle(100, false);
    claims.settle(200, true);
    assert_eq!(needed(&member, &disk), [200]);
    drop(receive(&member, 100, &bytes).expect("its removal has ended"));
}

#[test]
fn a_transfer_syncs_only_the_file_and_its_name() {
    let disk = MemDisk::new(1);
    let mut member = start(&disk);
    let (_, bytes) = snapshot_of(&mut member);
    let before = disk.counters().syncs;
    let _guard = receive(&member, 100, &bytes).unwrap();
    assert_eq!(disk.counters().syncs - before, 2);
    let received = member.booted.dir.snap().join("0000000000000064.snap.db");
    assert_eq!(disk.power_loss().metadata(&received).unwrap().len, bytes.len() as u64);
}

#[test]
fn simultaneous_transfers_have_files_of_their_own() {
    let disk = MemDisk::new(1);
    let mut member = start(&disk);
    let (_, bytes) = snapshot_of(&mut member);
    let mut transfers = [100, 200].map(|index| member.booted.snapshot_receiver.begin(index).unwrap());
    transfers.iter_mut().for_each(|incoming| incoming.write(&bytes).unwrap());
    let _guards = transfers.map(|incoming| incoming.finish().unwrap());
    assert_eq!(needed(&member, &disk), [100, 200]);
}

#[test]
fn an_incomplete_database_is_refused_and_leaves_no_file() {
    let disk = MemDisk::new(1);
    let mut member = start(&disk);
    let (_, bytes) = snapshot_of(&mut member);
    for len in [0, 100, 8192] {
        assert_eq!(receive(&member, 100, &bytes[..len]).unwrap_err().kind(), ErrorKind::InvalidData, "{len} bytes");
        assert_eq!(needed(&member, &disk), [0; 0]);
    }
}

#[test]
fn an_obsolete_database_that_cannot_be_removed_fails_the_next_transfer_unless_it_is_gone() {
    for (error, expected) in
        [(ErrorKind::NotFound, None), (ErrorKind::PermissionDenied, Some(ErrorKind::PermissionDenied))]
    {
        let disk = MemDisk::new(1);
        let mut member = start(&disk);
        let (_, bytes) = snapshot_of(&mut member);
        drop(receive(&member, 100, &bytes).unwrap());
        disk.inject(Fault { operation: Operation::Name, after: 0, times: 1, error });
        assert_eq!(member.booted.snapshot_receiver.begin(200).err().map(|error| error.kind()), expected);
    }
}

#[test]
fn the_strongest_doubt_since_the_last_installation_decides_whether_the_old_database_is_kept() {
    use Admission::{KeepAsDifferent, KeepAsPrecaution, Replace};
    let mut ahead = start(&MemDisk::new(1));
    // Checkpoints are stored once the cluster version is set.
    ahead.wait(Duration::from_secs(1));
    ahead.grant(7, 600).unwrap();
    let checkpoints = vec![LeaseCheckpoint { id: 7, remaining_ttl: 50 }];
    ahead.propose(InternalRaftRequest {
        lease_checkpoint: Some(LeaseCheckpointRequest { checkpoints }),
        ..Default::default()
    });
    let snapshots = ["a", "b"].map(|key| {
        ahead.put(key, "v", 0).unwrap();
        snapshot_of(&mut ahead)
    });
    for (admissions, expected) in [
        ([Replace, Replace], None),
        ([KeepAsPrecaution, Replace], Some(Reason::Overwritten)),
        ([KeepAsPrecaution, KeepAsDifferent], Some(Reason::Differed)),
        ([KeepAsDifferent, KeepAsPrecaution], Some(Reason::Differed)),
    ] {
        let disk = MemDisk::new(2);
        let mut member = start(&disk);
        member.wait(Duration::from_secs(1));
        assert!(member.booted.snapshot_receiver.admit(Admission::Refuse).is_err());
        admissions.into_iter().for_each(|admission| member.booted.snapshot_receiver.admit(admission).unwrap());
        for (snapshot, bytes) in &snapshots {
            let _guard = receive(&member, snapshot.metadata.as_ref().unwrap().index, bytes).unwrap();
            let batch = ApplyBatch { snapshot: Some(Arc::new(snapshot.clone())), entries: Vec::new() };
            let output =
                member.booted.applier.apply(batch, Now { monotonic: member.now, unix_millis: 5_000_000 }).unwrap();
            let Some(node::Event::Applied(applied)) = output.driver.first() else { panic!("nothing is installed") };
            let leases = [
                LeaseChange::Granted { id: 7, ttl_secs: 600 },
                LeaseChange::Checkpointed { id: 7, remaining_secs: 50 },
            ];
            assert_eq!((output.skipped_effects, &applied.leases[..]), (true, &leases[..]));
        }
        let kept = member.booted.dir.kept(&disk).into_iter().map(|kept| (kept.reason, kept.unix_secs));
        assert_eq!(Vec::from_iter(kept), Vec::from_iter(expected.map(|reason| (reason, 5000))));
    }
}

#[test]
fn a_database_that_differs_gets_all_applied_entries_before_it_is_kept() {
    let mut ahead = start(&MemDisk::new(1));
    ["a", "b", "c"].into_iter().for_each(|key| _ = ahead.put(key, "v", 0).unwrap());
    let (snapshot, bytes) = snapshot_of(&mut ahead);
    for (admission, waits) in [(Admission::KeepAsPrecaution, false), (Admission::KeepAsDifferent, true)] {
        let mut member = start(&MemDisk::new(2));
        member.put("a", "v", 0).unwrap();
        member.booted.snapshot_receiver.admit(admission).unwrap();
        let _guard = receive(&member, snapshot.metadata.as_ref().unwrap().index, &bytes).unwrap();
        let (applier, now) = (&mut member.booted.applier, Now { monotonic: member.now, unix_millis: 0 });
        applier.durable(applier.applied_index(), now).unwrap();
        let output =
            applier.apply(ApplyBatch { snapshot: Some(Arc::new(snapshot.clone())), entries: Vec::new() }, now).unwrap();
        assert_eq!((output.installed, output.job.is_some()), (!waits, waits));
        if let Some(job) = output.job {
            let output = applier.committed(job.run().unwrap(), now).unwrap();
            assert!(output.installed && output.skipped_effects);
        }
    }
}
