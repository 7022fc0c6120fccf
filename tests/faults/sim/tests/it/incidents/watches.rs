//! Watchers that missed events, received progress too early, or went back in time.

use std::time::Duration;

use sim::{Scenario, WatchFilter};

/// etcd served the watchers of a connection in an order that could starve some of them; their events were delayed for
/// minutes, or dropped when buffers overflowed. Here many watchers are unsynced at the same time, and half of them do
/// not read for a long time. The other half must continue in the meantime, and all of them must finally receive every
/// event exactly once. The same applies to watchers that were synced before they stopped reading.
#[test]
fn a_watch_is_lost_on_starvation() {
    let mut scenario = Scenario::new(3, |_| {});
    let leader = scenario.leader();
    for n in 0..200 {
        scenario.put(leader, &format!("key-{:02}", n % 12), &"v".repeat(100), 0);
    }
    let member = scenario.follower();
    let prev = WatchFilter { prev_kv: true, ..WatchFilter::everything() };
    let starved: Vec<usize> = (0..60).map(|_| scenario.watcher(prev.clone(), 2)).collect();
    starved.iter().for_each(|watcher| scenario.attach(*watcher, member));
    let readers = &starved[30..];
    let fed = scenario.watcher(WatchFilter::everything(), 2);
    scenario.attach(fed, member);
    let next = scenario.revision() + 1;
    let asleep: Vec<usize> = (0..10).map(|_| scenario.watcher(WatchFilter::everything(), next)).collect();
    for watcher in &asleep {
        scenario.attach(*watcher, member);
        scenario.drain(*watcher);
    }
    for n in 0..200 {
        scenario.put(leader, &format!("key-{:02}", n % 12), &"w".repeat(100), 0);
        scenario.drain(fed);
        // half of the others read occasionally, and share their slices with those that do not
        scenario.drain(readers[n % 30]);
    }
    for reader in readers {
        // a stream holds about twenty events, and each watcher has read at least six times
        let (events, _) = scenario.drain(*reader);
        assert!(events >= 100, "only {events} events while other watchers were not reading");
    }
    let all = scenario.drain_all(fed);
    assert!(all >= 400, "{all} events");
    for watcher in starved {
        assert_eq!(scenario.drain_all(watcher), all);
    }
    for watcher in asleep {
        assert_eq!(scenario.drain_all(watcher), 200);
    }
    scenario.check_final_state();
}

/// etcd sent a progress notification with the store's revision while events up to it were still waiting for a slow
/// watcher, so that clients skipped them. Here every notification is compared with the events received before it.
#[test]
fn progress_is_ahead_of_events() {
    let mut scenario = Scenario::new(3, |_| {});
    let (leader, member) = (scenario.leader(), scenario.follower());
    let watchers: Vec<usize> = (0..4).map(|_| scenario.watcher(WatchFilter::everything(), 2)).collect();
    watchers.iter().for_each(|watcher| scenario.attach(*watcher, member));
    for round in 0..40 {
        for n in 0..20 {
            scenario.put(leader, &format!("key-{:02}", n % 12), &"v".repeat(100), 0);
            // requested while the stream is full, while the watcher reads history, and while nothing is left
            scenario.request_progress(watchers[n % 4]);
        }
        scenario.drain(watchers[round % 4]);
    }
    for watcher in watchers {
        scenario.drain_all(watcher);
        let (_, before) = scenario.drain(watcher);
        scenario.request_progress(watcher);
        scenario.pass(Duration::from_millis(50));
        let (_, after) = scenario.drain(watcher);
        assert!(after > before, "a synced watcher must receive progress");
    }
    scenario.check_final_state();
}

/// After a partition, a client reconnected to a lagging member, which later caught up with a snapshot. etcd then
/// replayed events from before the watcher's start revision.
#[test]
fn a_watch_goes_back_in_time_after_a_partition() {
    let mut scenario = Scenario::new(3, |_| {});
    let (leader, lagging) = (scenario.leader(), scenario.follower());
    scenario.put(leader, "key-00", "before", 0);
    scenario.isolate(lagging);
    for n in 0..300 {
        scenario.put(leader, &format!("key-{:02}", n % 12), "meanwhile", 0);
    }
    let watcher = scenario.watcher(WatchFilter::everything(), 2);
    scenario.attach(watcher, leader);
    let events = scenario.drain_all(watcher);
    // the watcher's next revision is far ahead of the lagging member
    scenario.attach(watcher, lagging);
    assert!(scenario.view(lagging).revision() < scenario.revision());
    assert_eq!(scenario.drain(watcher).0, events);
    scenario.heal();
    scenario.until("the member behind has caught up by a snapshot", |scenario| {
        scenario.snapshots_installed() > 0 && scenario.view(lagging).revision() == scenario.revision()
    });
    assert_eq!(scenario.drain(watcher).0, events, "there are no new events");
    scenario.put(leader, "key-00", "after", 0);
    assert_eq!(scenario.drain_all(watcher), events + 1);
    scenario.check_final_state();
}
