//! Runs the pool's decisions against a simulated peer, in steps of a millisecond.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

/// Connections and requests are numbers, and none of them ends by itself.
impl Closable for usize {
    fn is_closed(&self) -> bool {
        false
    }
}

#[derive(Clone, Copy, Debug)]
struct Request {
    at_ms: u64,
    priority: Priority,
    demands_new: bool,
    takes_ms: u64,
}

#[derive(Clone, Copy, Debug)]
struct Peer {
    dial_ms: u64,
    refuses_until_ms: u64,
}

enum Event {
    Arrive(usize),
    Begin(DialId),
    End(DialId),
    Release(Demand, Open<usize>),
}

#[derive(Default)]
struct Outcome {
    /// For each request: how long it has waited, and whether it got a connection.
    waits: BTreeMap<usize, (u64, bool)>,
    dials: usize,
    lent_to_others_max: usize,
}

fn run(peer: Peer, requests: &[Request]) -> Outcome {
    let (start, mut state, mut outcome) = (Instant::now(), State::<usize, usize>::new(), Outcome::default());
    let mut events: BTreeMap<u64, VecDeque<Event>> = BTreeMap::new();
    for (number, request) in requests.iter().enumerate() {
        events.entry(request.at_ms).or_default().push_back(Event::Arrive(number));
    }
    while let Some(mut due) = events.first_entry() {
        let ms = *due.key();
        let Some(event) = due.get_mut().pop_front() else {
            due.remove();
            continue;
        };
        let now = start + Duration::from_millis(ms);
        let mut later = |after_ms: u64, event| events.entry(ms + after_ms).or_default().push_back(event);
        match event {
            Event::Arrive(number) => {
                let Request { priority, demands_new, .. } = requests[number];
                state.enqueue(Demand { priority, opened_since: demands_new.then_some(now) }, number, now);
            }
            Event::Begin(id) => {
                if state.begin_dial(id, now) {
                    outcome.dials += 1;
                    later(peer.dial_ms, Event::End(id));
                }
            }
            Event::End(id) if ms < peer.refuses_until_ms => {
                for number in state.dial_failed(id, true, now) {
                    assert!(outcome.waits.insert(number, (ms - requests[number].at_ms, false)).is_none());
                }
            }
            Event::End(id) => {
                state.connection_works(true);
                state.dial_succeeded(id, 0, now);
            }
            Event::Release(demand, open) => state.release(demand, Some(open), now),
        }
        for action in state.actions(now) {
            match action {
                Action::Dial(id, at) => later((at - now).as_millis() as u64, Event::Begin(id)),
                Action::Lend(number, demand, open) => {
                    let request = requests[number];
                    assert!(!request.demands_new || open.began >= start + Duration::from_millis(request.at_ms));
                    assert!(outcome.waits.insert(number, (ms - request.at_ms, true)).is_none());
                    later(request.takes_ms, Event::Release(demand, open));
                }
            }
        }
        outcome.lent_to_others_max = outcome.lent_to_others_max.max(state.lent_to_others);
    }
    assert_eq!(outcome.waits.len(), requests.len(), "a request waits for ever");
    outcome
}

fn requests(count: u64, every_ms: u64, priority: Priority, takes_ms: u64) -> Vec<Request> {
    (0..count).map(|number| Request { at_ms: number * every_ms, priority, demands_new: false, takes_ms }).collect()
}

fn working(dial_ms: u64) -> Peer {
    Peer { dial_ms, refuses_until_ms: 0 }
}

#[test]
fn a_burst_opens_few_connections_if_handshakes_are_dear() {
    let outcome = run(working(1000), &requests(400, 0, Priority::Bulk, 10));
    assert!(outcome.dials <= 12, "{}", outcome.dials);
}

#[test]
fn checks_that_coincide_share_a_connection() {
    let pairs = [requests(10, 4000, Priority::Normal, 1), requests(10, 4000, Priority::Normal, 2)].concat();
    assert_eq!(run(working(3), &pairs).dials, 1);
}

#[test]
fn a_lasting_load_at_a_distant_peer_gets_the_connections_that_it_needs() {
    let outcome = run(working(200), &requests(10_000, 2, Priority::Bulk, 100));
    assert_eq!(outcome.waits[&9999], (0, true));
}

#[test]
fn a_check_overtakes_the_calls_of_clients() {
    let check = Request { at_ms: 1500, priority: Priority::Normal, demands_new: false, takes_ms: 1 };
    let outcome = run(working(1000), &[vec![check], requests(400, 0, Priority::Bulk, 10)].concat());
    assert!(outcome.waits[&0].0 <= 10, "{:?}", outcome.waits[&0]);
}

#[test]
fn failing_handshakes_become_rare() {
    let outcome = run(Peer { dial_ms: 3, refuses_until_ms: u64::MAX }, &requests(600, 100, Priority::Normal, 1));
    assert!(outcome.dials <= 70, "{} in a minute", outcome.dials);
}

#[test]
fn renewals_that_overlap_keep_their_connections() {
    let pairs = [requests(10, 1000, Priority::Renewal, 1), requests(10, 1000, Priority::Renewal, 1)].concat();
    assert!(run(working(3), &pairs).dials <= 2);
}

#[test]
fn a_stuck_handshake_keeps_no_later_request_waiting() {
    let (start, mut state) = (Instant::now(), State::<usize, usize>::new());
    let mut request_at = |now: Instant| {
        state.enqueue(Demand::default(), 0, now);
        let [Action::Dial(id, _)] = state.actions(now)[..] else { return None };
        state.begin_dial(id, now).then_some(id)
    };
    let stuck = request_at(start).unwrap();
    assert_eq!(request_at(start + STALL_TIME / 2), None);
    assert!(request_at(start + STALL_TIME).is_some());
    assert!(state.dial_failed(stuck, true, start + 2 * STALL_TIME).is_empty(), "the other attempt may succeed");
}

#[test]
fn a_call_of_a_client_does_not_wait_for_an_attempt_from_before_it() {
    for priority in [Priority::Renewal, Priority::Bulk] {
        let (start, mut state) = (Instant::now(), State::<usize, usize>::new());
        for now in [start, start + 2 * CALL_TRUST_TIME] {
            state.enqueue(Demand { priority, opened_since: None }, 0, now);
            let [Action::Dial(id, at)] = state.actions(now)[..] else { panic!("no attempt for {priority:?}") };
            assert!(at == now && state.begin_dial(id, now));
            // The caller gives up, and its attempt is stuck.
            state.waiting.clear();
        }
    }
}

fn any_request() -> impl Strategy<Value = Request> {
    let priority = prop_oneof![Just(Priority::Renewal), Just(Priority::Normal), Just(Priority::Bulk)];
    let takes_ms = prop_oneof![0..5_u64, 0..60_000_u64];
    (0..8000_u64, priority, prop::bool::weighted(0.2), takes_ms).prop_map(|(at_ms, priority, is_new, takes_ms)| {
        Request { at_ms, priority, demands_new: is_new && priority != Priority::Renewal, takes_ms }
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn every_request_ends_and_no_renewal_waits_for_other_calls(
        requests in prop::collection::vec(any_request(), 1..500),
        dial_ms in 1..300_u64,
        refuses_until_ms in prop_oneof![Just(0), 0..4000_u64],
    ) {
        let outcome = run(Peer { dial_ms, refuses_until_ms }, &requests);
        prop_assert!(outcome.lent_to_others_max <= CONNECTIONS_MAX);
        for (number, (wait_ms, is_served)) in outcome.waits {
            let request = requests[number];
            prop_assert!(is_served || request.at_ms < refuses_until_ms);
            if request.priority == Priority::Renewal && refuses_until_ms == 0 {
                prop_assert!(wait_ms <= dial_ms, "{request:?} has waited {wait_ms} ms");
            }
        }
    }
}
