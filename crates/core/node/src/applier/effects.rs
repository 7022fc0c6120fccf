//! Routes the effects of entries to their receivers, and holds back replies that need more than an applied entry.

use std::time::Duration;

use state::{ApplyError, ApplyResponse, Effect};

use super::{Applier, ApplierOutput};
use crate::event::{AppliedBatch, AppliedConfChange, LeaseChange, Now, Ticket};

type Reply = (Ticket, Result<ApplyResponse, ApplyError>);

/// The combined result of several entries.
#[derive(Default)]
pub(super) struct BatchResult {
    pub applied: AppliedBatch,
    pub replies: Vec<Reply>,
    pub members_changed: bool,
    entries: usize,
}

impl BatchResult {
    pub fn is_empty(&self) -> bool {
        self.entries == 0 && !self.applied.snapshot_installed
    }
}

/// Replies that are held back.
#[derive(Default)]
pub(super) struct DelayedReplies {
    /// Replies to requests that exceeded the quota. They wait until the alarm is raised or the deadline has passed.
    no_space: Vec<(Duration, Reply)>,
    /// Replies to physical compactions that wait until the sweep has reached their revision.
    physical: Vec<(i64, Reply)>,
    /// Replies to physical compactions that have been swept, and wait for the next commit.
    swept: Vec<Reply>,
}

impl DelayedReplies {
    /// Releases compactions up to this revision to wait for their commit.
    pub fn swept(&mut self, revision: i64) {
        let (done, rest): (Vec<_>, Vec<_>) = self.physical.drain(..).partition(|(wanted, _)| *wanted <= revision);
        self.physical = rest;
        self.swept.extend(done.into_iter().map(|(_, reply)| reply));
    }

    /// Whether a reply waits for a commit.
    pub fn needs_commit(&self) -> bool {
        !self.swept.is_empty()
    }

    /// Replies for everything swept so far, which is now sealed. They only wait for the commit job.
    pub fn take_swept(&mut self) -> Vec<Reply> {
        std::mem::take(&mut self.swept)
    }

    pub fn release_expired(&mut self, now: Duration, replies: &mut Vec<Reply>) {
        let (late, rest): (Vec<_>, Vec<_>) = self.no_space.drain(..).partition(|(deadline, _)| now >= *deadline);
        self.no_space = rest;
        replies.extend(late.into_iter().map(|(_, reply)| reply));
    }

    pub fn next_deadline(&self) -> Option<Duration> {
        self.no_space.iter().map(|(deadline, _)| *deadline).min()
    }

    /// Releases all replies after the state was replaced, because their conditions can no longer occur.
    pub fn release_all(&mut self, replies: &mut Vec<Reply>) {
        replies.extend(self.no_space.drain(..).map(|(_, reply)| reply));
        replies.extend(self.physical.drain(..).map(|(_, reply)| reply));
        replies.append(&mut self.swept);
    }
}

impl Applier {
    pub(super) fn route_effects(
        &mut self,
        entry: state::ApplyResult,
        batch: &mut BatchResult,
        out: &mut ApplierOutput,
        now: Now,
    ) {
        batch.entries += 1;
        let mut raising_no_space = false;
        let mut conf_change = None;
        let mut removed_self = false;
        for effect in entry.effects {
            match effect {
                Effect::LeaseGranted { id, ttl_secs } => {
                    batch.applied.leases.push(LeaseChange::Granted { id, ttl_secs });
                }
                Effect::LeaseRevoked { id } => batch.applied.leases.push(LeaseChange::Revoked { id }),
                Effect::LeaseCheckpointed { id, remaining_secs } => {
                    batch.applied.leases.push(LeaseChange::Checkpointed { id, remaining_secs });
                }
                Effect::ConfChange(change) => conf_change = Some(change),
                Effect::RaiseNoSpace => {
                    batch.applied.over_quota = true;
                    raising_no_space = true;
                }
                Effect::CompactionScheduled { .. } => self.sweeps.due = Some(now.monotonic),
                Effect::AlarmsChanged => {
                    self.delayed_replies.release_expired(Duration::MAX, &mut batch.replies);
                    out.effects.push(Effect::AlarmsChanged);
                }
                Effect::MembersChanged => {
                    batch.members_changed = true;
                    out.effects.push(Effect::MembersChanged);
                }
                Effect::RemovedSelf => {
                    removed_self = true;
                    out.effects.push(Effect::RemovedSelf);
                }
                Effect::ClusterVersionChanged { from, to } => {
                    self.migrate_at = now.monotonic;
                    if let Some(from) = from.filter(|from| to < *from) {
                        tracing::info!(
                            "prev-cluster-version" = %from,
                            "new-cluster-version" = %to,
                            "Cluster version downgrade detected, forcing snapshot"
                        );
                        self.commits.request_snapshot_file();
                    }
                    out.effects.push(Effect::ClusterVersionChanged { from, to });
                }
                other => out.effects.push(other),
            }
        }
        if let Some(change) = conf_change {
            let outcome = entry.outcome.unwrap_or(Ok(ApplyResponse::Done));
            if outcome.is_ok() {
                tracing::info!(
                    "local-member-id" = %format_args!("{:x}", self.options.state.member_id),
                    "raft-conf-change" = change.change_type().as_str_name(),
                    "raft-conf-change-node-id" = %format_args!("{:x}", change.node_id),
                    "applied a configuration change through raft"
                );
            }
            let (index, ticket, change) = (entry.index, entry.id, Some(change));
            batch.applied.conf_changes.push(AppliedConfChange { index, ticket, change, outcome, removed_self });
            return;
        }
        let Some(outcome) = entry.outcome.filter(|_| entry.id != 0) else { return };
        let reply = (entry.id, outcome);
        let is_own = self.options.ids.is_own(entry.id);
        if raising_no_space && is_own {
            self.delayed_replies.no_space.push((now.monotonic + self.options.request_timeout, reply));
        } else if let Ok(ApplyResponse::Compaction { revision, physical: true, .. }) = reply.1 {
            self.delayed_replies.physical.push((revision, reply));
        } else if is_own {
            batch.replies.push(reply);
        }
    }
}
