//! Finds the hubs that a batch concerns, so that a write wakes no other thread.
//!
//! Each thread announces the keys and ranges that it watches. A hub that gets no batches has an old revision. It learns
//! from its [`Route`], or with the next batch that it gets, which revisions it may skip.

use std::sync::Arc;

use nonpoison::Mutex;

use super::compactions::{Compaction, Compactions};
use super::watcher_index::{WatchTarget, WatcherIndex};
use crate::event::EventBatch;
use crate::view::View;

/// The applier's end.
#[derive(Debug)]
pub struct Router {
    table: Arc<Mutex<Table>>,
    /// A copy of [`Table::compacted`] that needs no lock.
    compacted: Option<i64>,
}

/// One thread's end of the router. The default value belongs to a router that gets no batches.
#[derive(Clone, Debug)]
pub struct Route {
    table: Arc<Mutex<Table>>,
    number: u32,
}

/// A range of revisions that concern no watcher of a hub: after the first number, up to and including the second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuietRange(pub(super) i64, pub(super) i64);

/// While this exists, the route receives the batches that change a key or range.
#[derive(Debug)]
pub struct Interest {
    route: Route,
    target: WatchTarget,
}

/// Limits the work of matching a batch. Beyond them, a thread gets batches that may not concern it.
#[derive(Clone, Copy, Debug)]
pub(super) struct RouterLimits {
    /// A thread that watches more ranges than this gets every batch. Ranges may overlap, and the applier has to visit all
    /// ranges that contain a key.
    pub ranges_max: usize,
    /// A larger batch goes to every thread with a watch, so that a new watch never waits long for the table.
    pub matched_events_max: usize,
}

impl Default for RouterLimits {
    fn default() -> RouterLimits {
        RouterLimits { ranges_max: 256, matched_events_max: 1024 }
    }
}

#[derive(Debug, Default)]
struct Table {
    limits: RouterLimits,
    /// Its members are the numbers of routes, once for each announcement.
    index: WatcherIndex,
    routes: Vec<RouteState>,
    /// The last revision of the last batch.
    routed: i64,
    /// The compacted revision of the last view that was noted.
    compacted: Option<i64>,
    /// Kept to reuse its allocation.
    found: Vec<u32>,
}

#[derive(Debug, Default)]
struct RouteState {
    /// Announcements that are in the index, and the ranges among them.
    indexed: usize,
    ranges: usize,
    /// Announcements beyond [`RouterLimits::ranges_max`].
    unindexed: usize,
    /// The route gets all batches up to this revision.
    awaited: i64,
    /// The last revision of the last batch that concerned the route.
    concerned: i64,
    /// Those that the route's hub has not taken yet.
    compactions: Vec<Compaction>,
}

impl Default for Router {
    fn default() -> Router {
        Router::new(RouterLimits::default())
    }
}

impl Router {
    pub(super) fn new(limits: RouterLimits) -> Router {
        Router { table: Arc::new(Mutex::new(Table { limits, ..Table::default() })), compacted: None }
    }

    /// Routes are numbered from 0.
    pub fn add_route(&self) -> Route {
        let mut table = self.table.lock();
        table.routes.push(RouteState::default());
        Route { table: self.table.clone(), number: table.routes.len() as u32 - 1 }
    }

    /// Call this with each published view, before the store sweeps, and before a client can learn of a compaction. Returns
    /// whether the hubs must [take](super::Hub::take_compactions) one.
    pub fn note_compaction(&mut self, view: &View) -> bool {
        let revision = view.compact_revision();
        if self.compacted.replace(revision) == Some(revision) {
            return false;
        }
        let compaction = view.before_compaction().map(|before| Compaction { revision, before });
        let table = &mut *self.table.lock();
        table.compacted = Some(revision);
        for route in table.routes.iter_mut().filter(|route| route.indexed + route.unindexed > 0) {
            route.compactions.extend(compaction.clone());
        }
        true
    }

    /// Appends the numbers of the routes that must get this batch, which is published. Their hubs skip the [`QuietRange`]
    /// revisions before they take it.
    pub fn route(&self, batch: &EventBatch, deliveries: &mut Vec<(usize, QuietRange)>) {
        let Table { limits, index, routes, routed, found, .. } = &mut *self.table.lock();
        let (before, last) = (*routed, batch.last_revision());
        *routed = last;
        let mut deliver = |number: usize, route: &mut RouteState| {
            deliveries.push((number, QuietRange(std::mem::replace(&mut route.concerned, last), before)));
        };
        // The revisions of a snapshot arrive in no batch, and may concern any watcher.
        let has_gap = batch.first_revision() != before + 1;
        let is_large = batch.events.len() > limits.matched_events_max;
        let mut undecided = 0;
        for (number, route) in routes.iter_mut().enumerate() {
            if has_gap || route.unindexed > 0 || route.awaited > before || (is_large && route.indexed > 0) {
                deliver(number, route);
            } else {
                undecided += usize::from(route.indexed > 0);
            }
        }
        for event in &batch.events {
            if undecided == 0 {
                return;
            }
            index.find_all(&event.kv.key, found);
            for number in found.drain(..).map(|number| number as usize) {
                if routes[number].concerned != last {
                    deliver(number, &mut routes[number]);
                    undecided -= 1;
                }
            }
        }
    }
}

impl Default for Route {
    fn default() -> Route {
        Router::default().add_route()
    }
}

impl Route {
    /// Takes a key and a range end as in a request; `None` if the range is empty. To miss nothing, take a view afterwards.
    pub fn watch(&self, key: &[u8], range_end: &[u8]) -> Option<Interest> {
        let target = WatchTarget::new(key, range_end)?;
        self.announce(&target);
        Some(Interest { route: self.clone(), target })
    }

    /// Returns the last revision that was routed without regard to the target.
    pub(super) fn announce(&self, target: &WatchTarget) -> i64 {
        let Table { limits, index, routes, routed, .. } = &mut *self.table.lock();
        let (route, ranges) = (&mut routes[self.number as usize], usize::from(target.is_range()));
        if route.ranges + ranges > limits.ranges_max {
            route.unindexed += 1;
        } else {
            index.insert(target, self.number);
            (route.indexed, route.ranges) = (route.indexed + 1, route.ranges + ranges);
        }
        *routed
    }

    pub(super) fn withdraw(&self, target: &WatchTarget) {
        let Table { index, routes, .. } = &mut *self.table.lock();
        let route = &mut routes[self.number as usize];
        match index.members(target).iter().position(|number| *number == self.number) {
            Some(slot) => {
                index.remove(target, slot as u32);
                (route.indexed, route.ranges) = (route.indexed - 1, route.ranges - usize::from(target.is_range()));
            }
            None => route.unindexed -= 1,
        }
    }

    pub(super) fn take_compactions(&self, compactions: &mut Compactions) {
        let table = &mut *self.table.lock();
        compactions.announced = table.compacted;
        compactions.open.append(&mut table.routes[self.number as usize].compactions);
    }

    /// The revisions since the last batch for this route. It gets all further batches up to `awaited`.
    pub(super) fn quiet(&self, awaited: i64) -> QuietRange {
        let Table { routes, routed, .. } = &mut *self.table.lock();
        let route = &mut routes[self.number as usize];
        route.awaited = route.awaited.max(awaited);
        QuietRange(route.concerned, *routed)
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        self.route.withdraw(&self.target);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Store;
    use crate::testing::{apply, key, new_store};

    struct Applier {
        store: Store,
        router: Router,
    }

    impl Applier {
        /// With three routes that have got revision 2.
        fn new() -> (Applier, [Route; 3]) {
            let mut applier = Applier { store: new_store(), router: Router::default() };
            let routes = [(); 3].map(|()| applier.router.add_route());
            assert_eq!(applier.receivers("x"), [0, 1, 2], "the revisions before the first batch are a gap");
            (applier, routes)
        }

        /// Puts each letter as a key, in one revision.
        fn write(&mut self, keys: &str) -> Vec<(usize, QuietRange)> {
            apply(&mut self.store, |txn| Vec::from_iter(keys.bytes().map(|key| txn.put(&[key], b"", 0))));
            let mut deliveries = Vec::new();
            self.router.route(&self.store.publish().unwrap(), &mut deliveries);
            deliveries
        }

        fn receivers(&mut self, keys: &str) -> Vec<usize> {
            self.write(keys).into_iter().map(|(number, _)| number).collect()
        }
    }

    const NOBODY: [usize; 0] = [];

    #[test]
    fn a_route_gets_a_batch_once_with_the_revisions_that_it_has_not_got() {
        let (mut applier, [first, second, _]) = Applier::new();
        let _interests = [first.watch(b"a", b""), first.watch(b"a", b"c"), second.watch(b"c", b"e")];
        assert!(first.watch(b"b", b"a").is_none());
        assert_eq!(applier.write("e"), []);
        assert_eq!(applier.write("a"), [(0, QuietRange(2, 3))]);
        assert_eq!(applier.write("abxd"), [(0, QuietRange(4, 4)), (1, QuietRange(2, 4))]);
        assert_eq!(applier.write("x"), []);
        assert_eq!(second.quiet(0), QuietRange(5, 6));
        assert_eq!(second.announce(&WatchTarget::Key("z".into())), 6);
    }

    #[test]
    fn a_large_batch_goes_to_all_that_watch_something() {
        let (mut applier, [first, second, _]) = Applier::new();
        let (_key, range) = (first.watch(b"a", b""), second.watch(b"a", b"c"));
        assert_eq!(applier.receivers("wxyz"), NOBODY);
        let large = "x".repeat(RouterLimits::default().matched_events_max + 1);
        assert_eq!(applier.receivers(&large), [0, 1]);
        drop(range);
        assert_eq!(applier.receivers(&large), [0]);
    }

    #[test]
    fn an_interest_ends_for_its_own_route_only() {
        let (mut applier, routes) = Applier::new();
        for range_end in [&b""[..], b"c"] {
            let [first, second, third] = routes.each_ref().map(|route| route.watch(b"a", range_end));
            drop(second);
            assert_eq!(applier.receivers("a"), [0, 2]);
            drop((first, third));
            assert_eq!(applier.receivers("a"), NOBODY);
        }
    }

    #[test]
    fn a_route_gets_every_batch_while_it_has_too_many_ranges() {
        let (mut applier, [route, ..]) = Applier::new();
        let watch = |range_end: &[u8]| route.watch(b"a", range_end);
        let mut ranges = Vec::from_iter((0..RouterLimits::default().ranges_max).map(|number| watch(&key(number))));
        for _ in 0..2 {
            let _key = watch(b"");
            assert_eq!(applier.receivers("x"), NOBODY);
            let mut excess = vec![watch(b"e"), watch(b"f")];
            while !excess.is_empty() {
                assert_eq!(applier.receivers("x"), [0]);
                excess.pop();
            }
            assert_eq!(applier.receivers("x"), NOBODY);
            // A range that ends makes room for another.
            ranges.pop();
            ranges.push(watch(b"g"));
        }
    }

    #[test]
    fn a_route_gets_the_batches_that_it_waits_for_and_the_one_after_a_gap() {
        let (mut applier, [_, route, _]) = Applier::new();
        assert_eq!(route.quiet(4), QuietRange(2, 2));
        assert_eq!([(); 3].map(|()| applier.receivers("x")), [vec![1], vec![1], vec![]]);
        crate::testing::put(&mut applier.store, b"x", b"");
        applier.store.publish();
        assert_eq!(applier.receivers("x"), [0, 1, 2]);
    }
}
