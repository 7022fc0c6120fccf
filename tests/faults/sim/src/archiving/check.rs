//! Restores the archive and compares it with the model.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use archive::{Archive, Error, Replay, Span, Target, Time, Workspace};
use disk::MemDisk;
use mvcc::RangeQuery;
use proto::etcdserverpb::RangeRequest;
use rng::Rng;

use crate::model::Model;
use crate::simulation::Simulation;

/// What the archive promises once the faults are over.
const LAG_MAX: Duration = Duration::from_secs(10);

impl Simulation {
    /// Whatever the archive lists must restore to what the cluster had, at any moment of a run. Returns its newest
    /// revision.
    pub(super) fn check_archive(&mut self) -> Option<i64> {
        let archiving = self.archiving.as_mut()?;
        let archive = match Archive::open(Arc::new(archiving.store.healthy_copy()), archiving.key.clone()) {
            Err(Error::NoArchive | Error::NoSnapshot) if archiving.counts["snapshot"] == 0 => return None,
            opened => opened.expect("an archive that has had a snapshot opens"),
        };
        let workspace = Workspace { disk: Arc::new(MemDisk::new(0)), file: "/db".into() };
        for result in archive.verify(&workspace, &mut |_| {}).expect("the archive can be read") {
            // A new chain has no snapshot until its upload has ended.
            let is_sound = matches!(result.problem, None | Some(Error::Gap { resumes: None, .. }));
            assert!(is_sound, "the archive fails its check: {result:?}");
        }
        let spans = archive.spans().expect("the archive can be listed");
        let times: Vec<Time> = spans.iter().flat_map(|span| [span.snapshot.position.time(), span.end.time()]).collect();
        assert!(times.is_sorted(), "the archive's time goes back: {times:?}");
        let span = &spans[archiving.rng.below_usize(spans.len())];
        check_span(&archive, span, &workspace, &self.consensus.model, &mut archiving.rng);
        let newest = archive.replay(Target::Newest, &workspace, &mut |_| {}).expect("the newest state restores");
        check_keys(&newest, &self.consensus.model);
        archiving.count("restore", 1);
        Some(newest.position().revision)
    }

    /// Earlier states may be gone, but what a member calls restorable must restore. Returns the newest revision.
    fn check_tampered_archive(&mut self) -> Option<i64> {
        let archiving = self.archiving.as_mut()?;
        let statuses =
            self.hosts.iter().filter_map(|host| Some(host.running.as_ref()?.archiver.as_ref()?.writer.status()));
        let promised = statuses.filter(|status| status.is_restorable).map(|status| status.end.revision).max()?;
        let archive = Archive::open(Arc::new(archiving.store.healthy_copy()), archiving.key.clone());
        let archive = archive.expect("an archive that is called restorable opens");
        let workspace = Workspace { disk: Arc::new(MemDisk::new(0)), file: "/db".into() };
        let newest = archive.replay(Target::Newest, &workspace, &mut |_| {}).expect("the newest state restores");
        assert!(newest.position().revision >= promised, "{:?} is restored, not revision {promised}", newest.position());
        check_keys(&newest, &self.consensus.model);
        archiving.count("restore", 1);
        Some(newest.position().revision)
    }

    /// The final check: the archive has caught up, if a member is left to write it.
    pub fn check_archive_at_end(&mut self) {
        let is_tampered = self.archiving.as_ref().is_some_and(|archiving| archiving.is_tampered);
        let newest = if is_tampered { self.check_tampered_archive() } else { self.check_archive() };
        let Some(archiving) = &self.archiving else { return };
        let before = self.schedule.now().saturating_sub(LAG_MAX);
        let due = archiving.revisions.iter().rfind(|(at, _)| *at <= before).map(|(_, revision)| *revision);
        if self.members().any(|member| archiving.runs_on(member)) {
            let writers =
                self.hosts.iter().filter_map(|host| Some(host.running.as_ref()?.archiver.as_ref()?.writer.status()));
            assert!(newest >= due, "the archive ends at {newest:?}, not {due:?}: {:?}", writers.collect::<Vec<_>>());
        }
        let Some(archiving) = &mut self.archiving else { return };
        let store = archiving.store.contents();
        let (conflicts, late_writes) = (store.conflicts, store.late_writes);
        drop(store);
        archiving.count("conflict", conflicts);
        archiving.count("late write", late_writes);
    }
}

/// The span has each change of the model once, and a revision and a moment in it restore to the model's keys.
fn check_span(archive: &Archive, span: &Span, workspace: &Workspace, model: &Model, rng: &mut Rng) {
    let (first, last) = (span.snapshot.position.revision, span.end.revision);
    let mut replay = archive.replay(Target::Revision(first), workspace, &mut |_| {}).expect("a snapshot restores");
    let (mut changes, mut times) = (Vec::new(), Vec::new());
    let replayed = replay.advance(Target::Revision(last), &mut |_| {}, &mut |event, time| {
        let value = (event.kind == mvcc::EventKind::Put).then(|| event.kv.value.clone());
        changes.push((event.revision.main, event.kv.key.clone(), value));
        times.push(time);
        ControlFlow::Continue(())
    });
    replayed.expect("a span replays to its end");
    let expected = model.changes_from(first + 1).iter().take_while(|change| change.revision <= last);
    let expected: Vec<_> = expected.map(|change| (change.revision, change.key.clone(), change.value.clone())).collect();
    assert_eq!(changes, expected, "the changes after revision {first}");
    assert!(times.is_sorted(), "the times of changes go back after revision {first}");
    drop(replay);
    if changes.is_empty() {
        return;
    }
    let at = rng.below_usize(changes.len());
    let replay = archive.replay(Target::Revision(changes[at].0), workspace, &mut |_| {}).expect("a revision restores");
    assert_eq!(replay.position().revision, changes[at].0);
    check_keys(&replay, model);
    drop(replay);
    // Changes after the span may have the same time as its last one.
    let later = times.partition_point(|time| *time <= times[at]);
    if later < times.len() {
        let replay = archive.replay(Target::Time(times[at]), workspace, &mut |_| {}).expect("a moment restores");
        assert_eq!(replay.position().revision, changes[later - 1].0, "the revision at {}", times[at]);
        check_keys(&replay, model);
    }
}

fn check_keys(replay: &Replay, model: &Model) {
    let (revision, all) = (replay.position().revision, bytes::Bytes::from_static(b"\0"));
    let query = RangeQuery { key: all.clone(), range_end: all.clone(), ..RangeQuery::default() };
    let mut range = replay.view().kv().range(&query).expect("the newest revision can be read");
    let restored: Vec<_> = std::iter::from_fn(|| range.next_kv().expect("a readable database"))
        .map(|kv| (kv.key, Some(kv.value), kv.create_revision, kv.mod_revision, kv.version, kv.lease))
        .collect();
    let expected = model.range(&RangeRequest { key: all.clone(), range_end: all, ..RangeRequest::default() }, revision);
    let expected: Vec<_> =
        expected.into_iter().map(|(key, it)| (key, it.value, it.create, it.revision, it.version, it.lease)).collect();
    assert_eq!(restored, expected, "the restored keys at revision {revision}");
}
