//! Proves that an archive restores: rebuilds every snapshot, replays all pieces after it, and compares the result with
//! the next snapshot, which the cluster itself has made.

use std::ops::ControlFlow;

use mvcc::{Bucket, HashRule};

use crate::catalog::Archive;
use crate::error::{Error, Result};
use crate::format::{self, Manifest, Position};
use crate::replay::{Progress, Replay, Target, Workspace};

/// The result for one snapshot and the pieces up to the next.
#[derive(Debug)]
pub struct Verified {
    /// The snapshot's number, or 0 if the result is about the archive's descriptor.
    pub number: u64,
    /// The first and the last state that were restored.
    pub restored: Option<(Position, Position)>,
    /// The number of keys in the last state.
    pub keys: i64,
    /// Whether states are missing after the last one although nothing is damaged, because the store was unreachable for
    /// too long.
    pub ends_in_gap: bool,
    pub problem: Option<Error>,
}

/// What is equal on all members at one index.
#[derive(Debug, PartialEq, Eq)]
struct Digest {
    revision: i64,
    keys_hash: u32,
    leases: Vec<(i64, usize)>,
    auth_revision: u64,
    roles: Vec<(bytes::Bytes, bytes::Bytes)>,
}

impl Digest {
    fn of(replay: &Replay) -> Result<Digest> {
        let view = replay.view();
        Ok(Digest {
            revision: view.revision(),
            keys_hash: view.hash_kv(0, HashRule::V3_7)?.hash,
            leases: view.leases().iter().map(|lease| (lease.id, lease.keys.len())).collect(),
            auth_revision: view.auth().revision(),
            roles: view.scan(Bucket::AuthRoles, b"", None).collect::<mvcc::Result<_>>()?,
        })
    }
}

impl Archive {
    /// Reads the whole archive, oldest first. Damage is a result; an error means that the check could not be done.
    pub fn verify(&self, workspace: &Workspace, progress: &mut dyn FnMut(Progress)) -> Result<Vec<Verified>> {
        let unread = |number, problem| Verified { number, restored: None, keys: 0, ends_in_gap: false, problem };
        let mut results = Vec::new();
        match self.objects.descriptor() {
            Err(error) if error.is_damage() => results.push(unread(0, Some(error))),
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        for &number in &self.damaged_snapshots {
            results.push(unread(number, self.objects.manifest(number).err()));
        }
        let mut replayed = None;
        for (at, snapshot) in self.snapshots.iter().enumerate() {
            let mut result = unread(snapshot.number, None);
            match self.verify_span(
                snapshot,
                self.snapshots.get(at + 1),
                &mut replayed,
                &mut result,
                workspace,
                progress,
            ) {
                Ok(()) => {}
                // It has expired while it was read.
                Err(error) if error.is_damage() && !self.objects.snapshots()?.contains(&snapshot.number) => continue,
                Err(error) if error.is_damage() || error.is_wrong_state() => result.problem = Some(error),
                Err(error) => return Err(error),
            }
            results.push(result);
        }
        results.sort_by_key(|result| result.number);
        Ok(results)
    }

    /// `replayed` passes the digest of a span's end on to the next span.
    fn verify_span(
        &self,
        snapshot: &Manifest,
        next: Option<&Manifest>,
        replayed: &mut Option<Digest>,
        result: &mut Verified,
        workspace: &Workspace,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<()> {
        let expected = replayed.take();
        let mut replay = Replay::start(self, *snapshot, workspace, progress)?;
        progress(Progress::Checking);
        replay.check()?;
        if expected.is_some() && expected != Some(Digest::of(&replay)?) {
            let name = format::manifest_name(snapshot.number);
            return Err(Error::Diverged(format!("the pieces before {name} lead to another state than it has")));
        }
        let last = next.map_or(self.last_number(), |next| next.number);
        // The warnings are dropped, because the result of the verification names each problem.
        let mut steps = |step: Progress| {
            if !matches!(step, Progress::Warning(_)) {
                progress(step);
            }
        };
        let outcome = replay.advance_within(Target::Newest, last, &mut steps, &mut |_, _| ControlFlow::Continue(()));
        (result.restored, result.keys) = (Some((snapshot.position, replay.position())), replay.view().live_keys());
        match outcome {
            Ok(()) | Err(Error::Gap { .. }) => result.ends_in_gap = !replay.has_read(last),
            Err(error) => return Err(error),
        }
        if result.ends_in_gap && next.is_none() {
            let (revision, time) = (replay.position().revision, replay.position().time());
            result.problem = Some(Error::Gap { revision, time, resumes: None });
        }
        progress(Progress::Checking);
        replay.check()?;
        *replayed = (next.is_some() && !result.ends_in_gap).then(|| Digest::of(&replay)).transpose()?;
        Ok(())
    }
}
