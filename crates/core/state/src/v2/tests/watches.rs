//! A watcher gets the same events while they happen, from the history, and from the tree of a snapshot.

use rand::prelude::*;
use testkit::events::{Events, happened_if};

use crate::v2::{DeleteScope, Tree, Ttl, WatchId, WatchPoll};

const PATHS: [&str; 6] = ["/1/a", "/1/a/b", "/1/a/b/c", "/1/a/d", "/1/e", "/1/e/f"];

fn copy(tree: &Tree) -> Tree {
    Tree::from_view(tree.view.clone())
}

/// The indexes of the waiting events, and whether more may come.
fn drain(tree: &mut Tree, id: WatchId) -> (Vec<u64>, bool) {
    let mut indexes = Vec::new();
    loop {
        match tree.poll_watch(id) {
            WatchPoll::Event(event) => indexes.push(event.index()),
            end => return (indexes, end == WatchPoll::Pending),
        }
    }
}

/// Refusals are as good as changes here.
fn change(tree: &mut Tree, rng: &mut SmallRng) {
    let path = PATHS.choose(rng).unwrap();
    let refresh = Ttl { expires: Some(i64::MAX), refresh: true };
    drop(match rng.random_range(0..6) {
        0 => tree.delete(path, DeleteScope { dir: true, recursive: true }),
        1 => tree.update(path, "", refresh),
        2 => tree.update(path, "", Ttl::PERMANENT),
        _ => tree.set(path, rng.random(), "", Ttl::PERMANENT),
    });
}

#[test]
fn all_three_ways_lead_to_the_same_first_event() {
    let events = Events::count();
    for seed in 0..60 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut live = Tree::new();
        // A removed directory wakes the watchers of missing paths below it only in the history, so all paths exist.
        for path in PATHS {
            live.set(path, !path.ends_with(['c', 'd', 'f']), "", Ttl::PERMANENT).unwrap();
        }
        let (mut behind, since) = (copy(&live), live.view().index() + 1);
        let watched = PATHS.iter().flat_map(|path| [(*path, false), (*path, true)]).collect::<Vec<_>>();
        let watch = |tree: &mut Tree, since| {
            Vec::from_iter(
                watched.iter().map(|(path, recursive)| tree.watch(path, *recursive, false, since).unwrap().id),
            )
        };
        let (live_ids, behind_ids) = (watch(&mut live, 0), watch(&mut behind, 0));
        (0..4).for_each(|_| change(&mut live, &mut rng));

        let (mut late, mut installed) = (copy(&live), copy(&live));
        let late_ids = watch(&mut late, since);
        installed.adopt_watchers(behind);
        let watchers = [&live, &installed].map(|tree| tree.watchers.count());
        assert_eq!(watchers[0], watchers[1], "seed {seed}");
        for (at, watch) in watched.iter().enumerate() {
            let expected = drain(&mut live, live_ids[at]);
            happened_if(expected.0.is_empty(), "no event");
            happened_if(expected.0.first().is_some_and(|index| *index > since), "later event");
            assert_eq!(drain(&mut late, late_ids[at]), expected, "seed {seed}, {watch:?}");
            assert_eq!(drain(&mut installed, behind_ids[at]), expected, "seed {seed}, {watch:?}");
        }
    }
    events.require(&["no event", "later event"]);
}

#[test]
fn watchers_end_with_a_tree_that_cannot_tell_all_events_since_theirs() {
    let mut leader = Tree::new();
    let mut older = Vec::new();
    for index in 1..=1003 {
        leader.set(if index == 1003 { "/1/last" } else { "/1/a" }, false, "", Ttl::PERMANENT).unwrap();
        older.extend([2, 3, 1003].contains(&index).then(|| copy(&leader)));
    }
    let mut ahead = copy(&leader);
    ahead.set("/1/a", false, "", Ttl::PERMANENT).unwrap();
    // The history of the leader begins at 4.
    let expected = [(vec![], false), (vec![1003], true), (vec![], true), (vec![], false)];
    for (mut old, expected) in older.into_iter().chain([ahead]).zip(expected) {
        let id = old.watch("/1/last", false, true, 0).unwrap().id;
        let mut tree = copy(&leader);
        tree.adopt_watchers(old);
        assert_eq!(drain(&mut tree, id), expected);
    }
}

#[test]
fn a_watcher_is_ready_once_for_its_events_and_not_after_its_removal() {
    let mut tree = Tree::new();
    let [kept, removed] = [(); 2].map(|()| tree.watch("/1/a", false, true, 0).unwrap().id);
    tree.set("/1/a", false, "", Ttl::PERMANENT).unwrap();
    tree.unwatch(removed);
    assert_eq!((tree.take_ready_watches(), tree.take_ready_watches()), (vec![kept], vec![]));
    assert_eq!((drain(&mut tree, kept), drain(&mut tree, removed)), ((vec![1], true), (vec![], false)));
}
