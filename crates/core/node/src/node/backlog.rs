//! Sends the receiver of a snapshot its *backlog*: the entries that were committed during the transfer.
//!
//! After a long transfer they are no longer in memory, so raft requests another snapshot, which would take as long. The
//! leader answers this request with ordinary appends from the log on disk, one at a time. They contain only committed
//! entries, so a late one is still right. Whatever goes wrong, the peer gets the snapshot after all.

use std::time::Duration;

use proto::raftpb::{Entry, Message};

use super::Node;
use crate::action::Action;
use crate::log_reader::LogRead;

/// A peer that takes no entry in this time, plus that for the installation, loses its backlog.
const PATIENCE: Duration = Duration::from_secs(30);
/// The installation reads the whole database. It may take this many times as long as the transfer.
const INSTALL_FACTOR: u32 = 2;
/// The backlog ends after this many reviews at which the lag has not shrunk. One would be too few: the lag counts
/// entries, which hides the progress through large ones.
const SETBACKS_MAX: u32 = 10;

#[derive(Debug)]
pub(super) struct Backlog {
    /// Index and term of an entry that the snapshot contains.
    start: (u64, u64),
    began: Duration,
    /// `None` during the transfer.
    catch_up: Option<CatchUp>,
}

#[derive(Debug)]
struct CatchUp {
    stage: Stage,
    /// Until then the peer may stall, even if it has all entries.
    installed_at: Duration,
    /// The peer's last entry at the previous review, and how many it lacked.
    matched: u64,
    lag: u64,
    setbacks: u32,
    review_at: Duration,
    period: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Raft replicates from memory.
    Idle,
    Reading,
    /// Waits for the acknowledgement of the entry with this index and term. An empty append after it reveals a loss.
    Sent {
        last: (u64, u64),
        probe_at: Duration,
    },
}

impl Node {
    pub(super) fn begin_backlog(&mut self, snapshot: &Message) {
        let Some(metadata) = snapshot.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref()) else { return };
        let backlog = Backlog { start: (metadata.index, metadata.term), began: self.now, catch_up: None };
        self.backlogs.insert(snapshot.to, backlog);
    }

    /// Called when the peer has received its snapshot.
    pub(super) fn begin_catch_up(&mut self, peer: u64) {
        let Some(backlog) = self.backlogs.get_mut(&peer) else { return };
        let install_time = (self.now - backlog.began) * INSTALL_FACTOR;
        let period = install_time + PATIENCE;
        backlog.catch_up = Some(CatchUp {
            stage: Stage::Idle,
            installed_at: self.now + install_time,
            matched: self.core.matched_by(peer).unwrap_or(0),
            setbacks: 0,
            lag: self.applied.index.saturating_sub(backlog.start.0),
            review_at: self.now + period,
            period,
        });
    }

    /// Takes raft's request for a snapshot, if the peer has a backlog to get instead.
    pub(super) fn send_backlog(&mut self, peer: u64) -> bool {
        let Some(Backlog { start, catch_up: Some(catch_up), .. }) = self.backlogs.get_mut(&peer) else { return false };
        tracing::info!(
            "remote-peer-id" = format!("{peer:x}"),
            "kept-from-index" = start.0,
            "applied-index" = self.applied.index,
            "sending the entries since the snapshot from disk"
        );
        catch_up.stage = Stage::Sent { last: *start, probe_at: self.now };
        self.advance_backlog(peer);
        true
    }

    fn advance_backlog(&mut self, peer: u64) {
        let Some(Backlog { catch_up: Some(CatchUp { stage, .. }), .. }) = self.backlogs.get_mut(&peer) else { return };
        let matched = self.core.matched_by(peer).unwrap_or(0);
        match *stage {
            _ if !self.core.needs_snapshot(peer) => *stage = Stage::Idle,
            Stage::Sent { last, .. } if matched >= last.0 => {
                *stage = Stage::Reading;
                let (applied, bytes) = ((self.applied.index, self.applied.term), self.config.backlog_batch_bytes);
                self.actions.push_back(Action::ReadLog(LogRead { peer, first: matched, applied, bytes }));
            }
            Stage::Sent { last, probe_at } if self.now >= probe_at => {
                *stage = Stage::Sent { last, probe_at: self.now + self.config.heartbeat };
                self.core.send_committed(peer, last, Vec::new());
            }
            _ => {}
        }
    }

    /// The first of the entries is one that the peer has.
    pub(super) fn log_read(&mut self, peer: u64, mut entries: Vec<Entry>) {
        let catch_up = self.backlogs.get_mut(&peer).and_then(|backlog| backlog.catch_up.as_mut());
        let Some(catch_up) = catch_up.filter(|catch_up| catch_up.stage == Stage::Reading) else { return };
        let [previous, .., last] = &entries[..] else {
            return self.end_backlog(peer, "they were purged, or cannot be read");
        };
        catch_up.stage = Stage::Sent { last: (last.index, last.term), probe_at: self.now + self.config.heartbeat };
        self.core.send_committed(peer, (previous.index, previous.term), entries.split_off(1));
    }

    pub(super) fn step_append_response(&mut self, response: Message) {
        let (peer, rejected) = (response.from, response.reject.then_some(response.index));
        self.core.step_peer(response);
        let Some(Backlog { start, catch_up: Some(catch_up), .. }) = self.backlogs.get_mut(&peer) else { return };
        if let Stage::Sent { last, .. } = &mut catch_up.stage
            && rejected == Some(last.0)
        {
            if last == start {
                return self.end_backlog(peer, "the member has lost the snapshot");
            }
            // continues after the last acknowledged entry
            *last = *start;
        }
        self.advance_backlog(peer);
    }

    pub(super) fn check_backlogs(&mut self) {
        for peer in self.backlogs.keys().copied().collect::<Vec<_>>() {
            self.advance_backlog(peer);
            self.review_backlog(peer);
        }
    }

    fn review_backlog(&mut self, peer: u64) {
        let Some(matched) = self.core.matched_by(peer) else {
            self.backlogs.remove(&peer);
            return;
        };
        let Some(Backlog { catch_up: Some(catch_up), .. }) = self.backlogs.get_mut(&peer) else { return };
        let lag = self.applied.index.saturating_sub(matched);
        // half of the entries in memory stay as a margin
        let is_near = self.core.log_term(matched.saturating_sub(lag)).is_some() && !self.core.needs_snapshot(peer);
        if is_near && self.now >= catch_up.installed_at {
            tracing::info!("remote-peer-id" = format!("{peer:x}"), "the receiver of the snapshot has caught up");
            self.backlogs.remove(&peer);
        } else if self.now >= catch_up.review_at {
            if matched <= catch_up.matched {
                return self.end_backlog(peer, "the member takes none");
            }
            catch_up.setbacks += u32::from(lag >= catch_up.lag);
            if catch_up.setbacks == SETBACKS_MAX {
                return self.end_backlog(peer, "the member takes them more slowly than new ones come");
            }
            (catch_up.matched, catch_up.lag, catch_up.review_at) = (matched, lag, self.now + catch_up.period);
        }
    }

    pub(super) fn end_backlogs(&mut self, reason: &str) {
        while let Some(peer) = self.backlogs.keys().next().copied() {
            self.end_backlog(peer, reason);
        }
    }

    /// If raft waits for the backlog, it requests a snapshot again.
    fn end_backlog(&mut self, peer: u64, reason: &str) {
        let catch_up = self.backlogs.remove(&peer).and_then(|backlog| backlog.catch_up);
        if catch_up.is_some_and(|catch_up| catch_up.stage != Stage::Idle) {
            let id = format!("{peer:x}");
            tracing::warn!("remote-peer-id" = id, reason, "stopped sending entries; the member needs another snapshot");
            self.core.report_snapshot(peer, true);
        }
    }

    /// The first entry that has to stay on disk.
    pub(super) fn first_of_backlogs(&self) -> Option<u64> {
        self.backlogs.iter().filter_map(|(peer, backlog)| Some(self.core.matched_by(*peer)?.max(backlog.start.0))).min()
    }
}
