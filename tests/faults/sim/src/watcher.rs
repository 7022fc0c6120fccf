//! Watchers that connect to any member and read their streams at random times.

use std::time::Duration;

use mvcc::watch::{ResponseKind, StreamId};
use rng::Rng;

use crate::check::{WatchCheck, WatchFilter};
use crate::options::{InjectedBug, Options};
use crate::simulation::{SimEvent, Simulation};

/// The interval of progress notifications.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// A watcher.
pub struct SimulatedWatcher {
    pub check: WatchCheck,
    /// The member, its incarnation, and the stream.
    at: Option<(usize, u32, StreamId)>,
}

impl SimulatedWatcher {
    pub fn new(check: WatchCheck) -> Self {
        Self { check, at: None }
    }

    pub fn is_attached(&self) -> bool {
        self.at.is_some()
    }

    /// A watcher of all keys or of a random range.
    pub fn of(rng: &mut Rng, options: &Options) -> Self {
        let mut all =
            WatchFilter { prev_kv: rng.permille(300), fragment: rng.permille(300), ..WatchFilter::everything() };
        if options.differing_hosts > 0 {
            // The key in which members differ comes after this.
            all.range_end = "key.".into();
        }
        let filter = match rng.below(4) {
            0 | 1 => all,
            2 => WatchFilter { key: "key-03".into(), range_end: "key-07".into(), ..all },
            _ => {
                let no_put = rng.permille(500);
                WatchFilter { no_put, no_delete: !no_put, ..all }
            }
        };
        Self::new(WatchCheck::new(filter, 2))
    }
}

impl Simulation {
    /// The watcher reads its stream, or connects to a member if it has none.
    pub fn watcher_step(&mut self, number: usize) {
        let slow = self.rng.permille(100) && !self.closing;
        let pause = if slow { self.rng.between(500, 3000) } else { self.rng.between(5, 100) };
        self.schedule.after(Duration::from_millis(pause), SimEvent::Watch { watcher: number });
        match self.attached(number) {
            Some(_) if self.rng.permille(5) => self.detach(number),
            Some(_) => {
                if self.rng.permille(50) {
                    self.request_progress(number);
                }
                self.read_watcher(number);
            }
            None => {
                let member = self.rng.below_usize(self.hosts.len());
                self.attach(number, member);
            }
        }
    }

    /// Requests the progress of the watcher's stream.
    pub fn request_progress(&mut self, number: usize) {
        if let Some((member, stream)) = self.attached(number)
            && let Some(running) = &mut self.hosts[member].running
        {
            let published = running.booted.reader.view().revision();
            running.hub.request_progress(stream, published);
        }
    }

    /// The member and stream of the watcher, if the member's process is still running.
    fn attached(&mut self, number: usize) -> Option<(usize, StreamId)> {
        let (member, incarnation, stream) = self.watchers[number].at?;
        let host = &self.hosts[member];
        let lives = host.incarnation == incarnation && host.running.is_some();
        if !lives {
            self.watchers[number].at = None;
            self.watchers[number].check.disconnected();
        }
        lives.then_some((member, stream))
    }

    /// Closes the watcher's connection.
    pub fn detach(&mut self, number: usize) {
        if let Some((member, stream)) = self.attached(number)
            && let Some(running) = &mut self.hosts[member].running
        {
            running.hub.close_stream(stream);
        }
        self.watchers[number].at = None;
        self.watchers[number].check.disconnected();
    }

    /// Connects to this member. Returns false if it does not accept the connection.
    pub fn attach(&mut self, number: usize, member: usize) -> bool {
        let now = self.schedule.now();
        let host = &mut self.hosts[member];
        let (incarnation, paused) = (host.incarnation, host.is_paused(now));
        let Some(running) = host.running.as_mut().filter(|_| !paused) else { return false };
        let stream = running.hub.open_stream(now, PROGRESS_EVERY);
        let check = &self.watchers[number].check;
        let skip = i64::from(self.options.injected_bug == Some(InjectedBug::WatchSkipsRevision));
        let create = check.filter.request(check.next + skip);
        let published = running.booted.reader.view().revision();
        running.hub.create(stream, &create, published);
        self.watchers[number].at = Some((member, incarnation, stream));
        true
    }

    /// Reads all pending responses of the watcher's stream.
    pub fn read_watcher(&mut self, number: usize) {
        let now = self.schedule.now();
        let Some((member, stream)) = self.attached(number) else { return };
        if self.hosts[member].is_paused(now) {
            return;
        }
        let Some(running) = &mut self.hosts[member].running else { return };
        running.hub.tick(now);
        let view = running.booted.reader.view();
        if running.hub.needs_sync()
            && let Err(error) = running.hub.sync(view.kv())
        {
            // The real stream ends, and its client goes on from the same revision.
            if self.hosts[member].explains(&error.source) {
                return;
            }
            assert!(self.hosts[member].disk_may_fail(), "{}: {error}", self.hosts[member].name);
            return self.disk_failed(member);
        }
        running.hub.take_ready();
        let check = &mut self.watchers[number].check;
        while let Some(output) = running.hub.next_response(stream) {
            let message = output.to_message();
            let revision = message.header.as_ref().map_or(0, |header| header.revision);
            match output.kind() {
                ResponseKind::Created => {}
                ResponseKind::Events => {
                    check.events(&message.events, message.fragment, revision, &self.consensus.model)
                }
                ResponseKind::Progress => check.progress(revision, &self.consensus.model),
                ResponseKind::Compacted => {
                    check.compacted(message.compact_revision, &self.consensus.model);
                    self.watchers[number].at = None;
                    return running.hub.close_stream(stream);
                }
                ResponseKind::Refused | ResponseKind::Canceled => panic!("unexpected response: {message:?}"),
            }
        }
    }
}
