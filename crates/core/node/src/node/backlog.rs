//! Sends the receiver of a snapshot its *backlog*: the entries that were committed during the transfer.
//!
//! After a long transfer they are no longer in memory, so raft requests another snapshot, which would take as long. The
//! leader answers this request with ordinary appends from the log on disk, one at a time. They contain only committed
//! entries, so a late one is still right. Whatever goes wrong, the peer gets the snapshot after all.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::raftpb::{Entry, Message};

use super::context::Context;
use crate::action::Action;
use crate::log_reader::LogRead;

/// A peer loses its backlog if it accepts no entry within this time, plus the time allowed for installing the snapshot.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The installation reads the whole database. It may take this many times as long as the transfer.
const INSTALL_FACTOR: u32 = 2;
/// The backlog ends after this many reviews at which the lag has not shrunk. One would be too few: the lag counts
/// entries, which hides the progress through large ones.
const SETBACKS_MAX: u32 = 10;

/// The backlogs of this leader, by peer.
#[derive(Debug, Default)]
pub(super) struct Backlogs {
    peers: BTreeMap<u64, Backlog>,
}

#[derive(Debug)]
struct Backlog {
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

impl Backlogs {
    /// Called when the transfer of a snapshot begins.
    pub fn begin(&mut self, snapshot: &Message, now: Duration) {
        let Some(metadata) = snapshot.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref()) else { return };
        let backlog = Backlog { start: (metadata.index, metadata.term), began: now, catch_up: None };
        self.peers.insert(snapshot.to, backlog);
    }

    /// Called when the peer has received its snapshot.
    pub fn begin_catch_up(&mut self, cx: &Context, peer: u64) {
        let Some(backlog) = self.peers.get_mut(&peer) else { return };
        let install_time = (cx.now - backlog.began) * INSTALL_FACTOR;
        let period = install_time + STALL_TIMEOUT;
        backlog.catch_up = Some(CatchUp {
            stage: Stage::Idle,
            installed_at: cx.now + install_time,
            matched: cx.core.matched_by(peer).unwrap_or(0),
            setbacks: 0,
            lag: cx.applied.index.saturating_sub(backlog.start.0),
            review_at: cx.now + period,
            period,
        });
    }

    /// Takes raft's request for a snapshot, if the peer has a backlog to get instead.
    pub fn send_instead_of_snapshot(&mut self, cx: &mut Context, peer: u64) -> bool {
        let Some(Backlog { start, catch_up: Some(catch_up), .. }) = self.peers.get_mut(&peer) else { return false };
        tracing::info!(
            "remote-peer-id" = format!("{peer:x}"),
            "kept-from-index" = start.0,
            "applied-index" = cx.applied.index,
            "sending the entries since the snapshot from disk"
        );
        catch_up.stage = Stage::Sent { last: *start, probe_at: cx.now };
        self.advance(cx, peer);
        true
    }

    fn advance(&mut self, cx: &mut Context, peer: u64) {
        let Some(Backlog { catch_up: Some(CatchUp { stage, .. }), .. }) = self.peers.get_mut(&peer) else { return };
        let matched = cx.core.matched_by(peer).unwrap_or(0);
        match *stage {
            _ if !cx.core.needs_snapshot(peer) => *stage = Stage::Idle,
            Stage::Sent { last, .. } if matched >= last.0 => {
                *stage = Stage::Reading;
                let (applied, bytes) = ((cx.applied.index, cx.applied.term), cx.config.backlog_batch_bytes);
                cx.emit(Action::ReadLog(LogRead { peer, first: matched, applied, bytes }));
            }
            Stage::Sent { last, probe_at } if cx.now >= probe_at => {
                *stage = Stage::Sent { last, probe_at: cx.now + cx.config.heartbeat };
                cx.core.send_committed(peer, last, Vec::new());
            }
            _ => {}
        }
    }

    /// The first of the entries is one that the peer has.
    pub fn log_read(&mut self, cx: &mut Context, peer: u64, mut entries: Vec<Entry>) {
        let catch_up = self.peers.get_mut(&peer).and_then(|backlog| backlog.catch_up.as_mut());
        let Some(catch_up) = catch_up.filter(|catch_up| catch_up.stage == Stage::Reading) else { return };
        let [previous, .., last] = &entries[..] else {
            return self.end(cx, peer, "they were purged, or cannot be read");
        };
        catch_up.stage = Stage::Sent { last: (last.index, last.term), probe_at: cx.now + cx.config.heartbeat };
        cx.core.send_committed(peer, (previous.index, previous.term), entries.split_off(1));
    }

    pub fn step_append_response(&mut self, cx: &mut Context, response: Message) {
        let (peer, rejected) = (response.from, response.reject.then_some(response.index));
        cx.core.step_peer(response);
        let Some(Backlog { start, catch_up: Some(catch_up), .. }) = self.peers.get_mut(&peer) else { return };
        if let Stage::Sent { last, .. } = &mut catch_up.stage
            && rejected == Some(last.0)
        {
            if last == start {
                return self.end(cx, peer, "the member has lost the snapshot");
            }
            // The next read continues after the last acknowledged entry.
            *last = *start;
        }
        self.advance(cx, peer);
    }

    pub fn check(&mut self, cx: &mut Context) {
        for peer in self.peers.keys().copied().collect::<Vec<_>>() {
            self.advance(cx, peer);
            self.review(cx, peer);
        }
    }

    fn review(&mut self, cx: &mut Context, peer: u64) {
        let Some(matched) = cx.core.matched_by(peer) else {
            self.peers.remove(&peer);
            return;
        };
        let Some(Backlog { catch_up: Some(catch_up), .. }) = self.peers.get_mut(&peer) else { return };
        let lag = cx.applied.index.saturating_sub(matched);
        // Half of the entries in memory stay as a margin.
        let is_near = cx.core.log_term(matched.saturating_sub(lag)).is_some() && !cx.core.needs_snapshot(peer);
        if is_near && cx.now >= catch_up.installed_at {
            tracing::info!("remote-peer-id" = format!("{peer:x}"), "the receiver of the snapshot has caught up");
            self.peers.remove(&peer);
        } else if cx.now >= catch_up.review_at {
            if matched <= catch_up.matched {
                return self.end(cx, peer, "the member takes none");
            }
            catch_up.setbacks += u32::from(lag >= catch_up.lag);
            if catch_up.setbacks == SETBACKS_MAX {
                return self.end(cx, peer, "the member takes them more slowly than new ones come");
            }
            (catch_up.matched, catch_up.lag, catch_up.review_at) = (matched, lag, cx.now + catch_up.period);
        }
    }

    pub fn end_all(&mut self, cx: &mut Context, reason: &str) {
        while let Some(peer) = self.peers.keys().next().copied() {
            self.end(cx, peer, reason);
        }
    }

    /// If raft waits for the backlog, it requests a snapshot again.
    fn end(&mut self, cx: &mut Context, peer: u64, reason: &str) {
        let catch_up = self.peers.remove(&peer).and_then(|backlog| backlog.catch_up);
        if catch_up.is_some_and(|catch_up| catch_up.stage != Stage::Idle) {
            let id = format!("{peer:x}");
            tracing::warn!("remote-peer-id" = id, reason, "stopped sending entries; the member needs another snapshot");
            cx.core.report_snapshot(peer, true);
        }
    }

    /// The first entry that has to stay on disk.
    pub fn first_needed_index(&self, cx: &Context) -> Option<u64> {
        self.peers.iter().filter_map(|(peer, backlog)| Some(cx.core.matched_by(*peer)?.max(backlog.start.0))).min()
    }

    /// Called when the transfer of the snapshot has failed.
    pub fn remove(&mut self, peer: u64) {
        self.peers.remove(&peer);
    }

    pub fn clear(&mut self) {
        self.peers.clear();
    }

    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }
}
