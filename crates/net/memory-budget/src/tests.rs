mod random;

use super::*;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

const MIB: usize = 1 << 20;
const BUDGET: usize = 128 * MIB;

fn ledger() -> Arc<Ledger> {
    Ledger::new(Some(BUDGET as u64))
}

fn user(name: &str) -> CallerId {
    CallerId::User(name.into())
}

fn open(ledger: &Arc<Ledger>, name: &str) -> Account {
    let account = ledger.open(CallerId::Local);
    account.identify(&user(name));
    account
}

/// Reserves one MiB after the other, as long as they fit.
fn fill(account: &Account) -> Vec<Charge> {
    std::iter::from_fn(|| account.try_reserve(MIB)).collect()
}

fn claim_of(stall: &Stall) -> Option<Claim> {
    match stall.poll_claim(&Context::from_waker(Waker::noop())) {
        Poll::Ready(claim) => Some(claim),
        Poll::Pending => None,
    }
}

#[test]
fn each_connection_and_caller_leaves_room_for_the_next() {
    let ledger = ledger();
    let accounts = ["ann", "ann", "ann", "bob", "eve"].map(|name| open(&ledger, name));
    let held = accounts.each_ref().map(fill);
    let [first, second, third, bob, eve] = held.each_ref().map(|charges| charges.len() * MIB);
    assert!([second, bob, eve].iter().all(|bytes| *bytes > BUDGET / 32), "{second}, {bob} and {eve} bytes");
    assert!((BUDGET / 3..=BUDGET / 2).contains(&first), "a connection holds {first} bytes");
    let bytes = first + second + third;
    assert!((BUDGET / 2..=BUDGET * 3 / 4).contains(&bytes), "a caller holds {bytes} bytes");
    assert_eq!(ledger.holdings()[&user("ann")], Holding { bytes, connections: 3, calls: 0, waiting: 0 });
    let _modest: Vec<_> = (0..100).flat_map(|number| fill(&open(&ledger, &number.to_string()))).collect();
    assert_eq!(ledger.used_bytes(), BUDGET, "callers that hold little get the reserve");
}

#[test]
fn a_client_waits_before_it_loses_calls() {
    for connections in [1, 100] {
        let ledger = ledger();
        let mut buffers = Vec::from_iter((0..connections).map(|_| open(&ledger, "ann").buffer()));
        let ann = buffers[0].account().clone();
        let mut grow_until = |is_done: &dyn Fn() -> bool| {
            while !is_done() {
                assert!(ledger.used_bytes() < BUDGET, "one caller has the whole budget");
                buffers.iter_mut().for_each(|buffer| buffer.set(buffer.bytes() + MIB / connections));
            }
            ledger.used_bytes()
        };
        let waits_at = grow_until(&|| !ann.has_room());
        let loses_at = grow_until(&|| ann.is_overdrawn());
        assert!(waits_at > BUDGET / 3, "it waits at {waits_at} bytes");
        assert!(loses_at > waits_at + BUDGET / 16, "it waits at {waits_at} bytes, and loses calls at {loses_at}");
    }
}

#[test]
fn unread_large_responses_do_not_hold_up_small_calls() {
    let ledger = ledger();
    let ann = open(&ledger, "ann");
    let _held = fill(&ann);
    let mut buffers = ann.buffer();
    ann.set_unread(true);
    buffers.set(20 * MIB);
    assert!(ann.may_respond());
    buffers.set(30 * MIB);
    assert!(!ann.may_respond() && !ann.is_overdrawn() && open(&ledger, "ann").has_room());
    let mut waiting = pin!(ann.wait_to_respond());
    assert!(waiting.as_mut().now_or_never().is_none());
    ann.set_unread(false);
    assert!(waiting.now_or_never().is_some(), "its calls can end only by responses");
    assert!(!ann.buffer().try_set(BUDGET / 4), "but more is dropped");
}

#[test]
fn a_response_above_the_budget_is_possible_and_charged_in_full() {
    let ledger = ledger();
    let huge = open(&ledger, "ann").try_reserve(3 * BUDGET);
    assert_eq!(ledger.used_bytes(), 3 * BUDGET);
    let bob = open(&ledger, "bob");
    let mut waiting = pin!(bob.reserve(MIB));
    assert!(waiting.as_mut().now_or_never().is_none() && bob.has_room());
    assert!(bob.buffer().try_set(SMALL_BYTES) && bob.request().try_set(MIB), "small calls and writes go on");
    drop(huge);
    assert_eq!(waiting.now_or_never().map(|charge| charge.bytes()), Some(MIB));
}

#[test]
fn a_wait_that_is_given_up_leaves_nothing_behind() {
    let ledger = ledger();
    let ann = open(&ledger, "ann");
    let held = fill(&ann);
    for is_granted in [false, true] {
        let mut blocker = ann.response();
        blocker.set(BUDGET);
        let bob = open(&ledger, "bob");
        let mut waiting = Box::pin(bob.reserve(MIB));
        assert!((&mut waiting).now_or_never().is_none());
        if is_granted {
            blocker.set(0);
        }
        drop((waiting, blocker));
        assert_eq!(ledger.used_bytes(), held.len() * MIB);
    }
}

#[test]
fn stalls_are_claimed_only_on_need_and_from_the_largest_holder() {
    let (ledger, start) = (ledger(), Instant::now());
    let claim_at = |time| ledger.change(|book| book.claim(start + time));
    let (ann, bob) = (open(&ledger, "ann"), open(&ledger, "bob"));
    let _held = (bob.try_reserve(MIB), fill(&ann));
    let stalls = [ann.stall(start), bob.stall(start)];
    claim_at(Duration::ZERO);
    claim_at(Duration::from_hours(1));
    assert_eq!(stalls.each_ref().map(claim_of), [None, None], "nobody waits");

    let mut own = pin!(ann.reserve(MIB));
    assert!(own.as_mut().now_or_never().is_none());
    claim_at(STALL_TIME / 2);
    assert_eq!(stalls.each_ref().map(claim_of), [None, None], "too early");
    claim_at(STALL_TIME);
    assert_eq!(stalls.each_ref().map(claim_of), [Some(Claim::Own), None]);

    let eve = open(&ledger, "eve");
    let mut other = pin!(eve.reserve(56 * MIB + 1));
    assert!(other.as_mut().now_or_never().is_none());
    claim_at(STALL_TIME);
    assert_eq!(claim_of(&stalls[0]), Some(Claim::Others));
    stalls[0].restart(start + STALL_TIME);
    claim_at(STALL_TIME);
    assert_eq!(stalls.each_ref().map(claim_of), [None, Some(Claim::Others)], "ann has read on");
}

#[tokio::test(start_paused = true)]
async fn a_request_that_never_ends_is_dropped_for_another_and_reported() {
    let ledger = ledger();
    let (ann, bob) = (open(&ledger, "ann"), open(&ledger, "bob"));
    let (mut request, mut losses) = (IncomingRequest::new(&ann), Vec::new());
    request.set_bytes(BUDGET).expect("the first one fits");
    let run = async {
        let claimed = std::future::poll_fn(|context| request.poll_claimed(context));
        let mut charge = bob.buffer();
        charge.set(MIB);
        claimed.await;
        tokio::time::sleep(STALL_TIME).await;
        charge
    };
    tokio::select! {
        charge = run => assert_eq!(ledger.used_bytes(), charge.bytes()),
        () = ledger.reclaim(|loss| losses.push((loss.caller, loss.calls))) => {}
    }
    assert_eq!(losses, [(user("ann"), 1)]);
}

#[test]
fn requests_overdraw_the_budget_and_leave_room_for_another_caller() {
    let ledger = ledger();
    let begin = |name| {
        let mut request = IncomingRequest::new(&open(&ledger, name));
        request.set_bytes(MIB).ok().map(|()| request)
    };
    let requests: Vec<_> = std::iter::from_fn(|| begin("ann")).collect();
    assert!((BUDGET * 3 / 2..2 * BUDGET).contains(&(requests.len() * MIB)), "{} requests", requests.len());
    let ann = open(&ledger, "ann");
    assert!(ann.request().try_set(SMALL_BYTES), "a small request needs no share");
    let bob = open(&ledger, "bob");
    assert!(begin("bob").is_some() && bob.try_reserve(8 * MIB).is_some() && bob.has_room());
}

#[test]
fn the_oldest_connections_of_a_caller_come_first() {
    let ledger = ledger();
    let [first, other, second, third] = ["ann", "bob", "ann", "ann"].map(|name| open(&ledger, name));
    assert_eq!([&first, &other, &second, &third].map(|account| account.is_among_oldest(2)), [true, true, true, false]);
    drop(first);
    assert!(third.is_among_oldest(2) && !third.is_among_oldest(1));
}

#[test]
fn a_connection_that_users_share_counts_for_its_address() {
    let ledger = ledger();
    let account = open(&ledger, "certificate");
    let _held = account.try_reserve(MIB);
    let owners = ["ann", "ann", "bob", "ann", "bob"].map(|name| {
        account.identify(&user(name));
        account.caller().to_string()
    });
    assert_eq!(owners, ["ann", "ann", "local", "local", "local"]);
    let holding = Holding { bytes: MIB, connections: 1, calls: 0, waiting: 0 };
    assert_eq!(ledger.holdings(), HashMap::from([(CallerId::Local, holding)]));
}

#[test]
fn room_for_an_announced_request_is_used_but_not_held() {
    let ledger = ledger();
    let ann = open(&ledger, "ann");
    let (room, mut request) = (AnnouncedRequest::new(ann.try_reserve(3 * MIB).unwrap()), IncomingRequest::new(&ann));
    request.set_bytes(MIB).unwrap();
    assert_eq!((ledger.used_bytes(), ledger.held_bytes()), (4 * MIB, MIB));
    drop(room);
    assert_eq!((ledger.used_bytes(), ledger.held_bytes()), (MIB, MIB));
}

#[tokio::test(start_paused = true)]
async fn a_request_of_which_nothing_arrives_is_claimed_as_early_as_any_other() {
    let (ledger, began) = (ledger(), Instant::now());
    let ann = open(&ledger, "ann");
    let (mut calls, mut request) = (ann.buffer(), IncomingRequest::new(&ann));
    calls.set(BUDGET + MIB);
    tokio::select! {
        _ = std::future::poll_fn(|context| request.poll_claimed(context)) => {}
        _ = tokio::time::timeout(2 * STALL_TIME, ledger.reclaim(drop)) => {}
    }
    assert!((STALL_TIME..=STALL_TIME + CLAIM_INTERVAL).contains(&began.elapsed()), "{:?}", began.elapsed());
}

#[test]
fn the_allowances_of_many_connections_leave_the_budget_free() {
    let ledger = ledger();
    let mut calls = Vec::from_iter((0..2 * BUDGET / SMALL_BYTES).map(|_| open(&ledger, "ann").buffer()));
    assert!(calls.iter_mut().all(|call| call.try_set(SMALL_BYTES)));
    assert!(fill(&open(&ledger, "ann")).len() * MIB > BUDGET / 3);
}

#[test]
fn a_response_that_is_never_released_does_not_block_calls_that_hold_much() {
    let ledger = ledger();
    let _stream = open(&ledger, "bob").try_reserve(MIB).expect("it fits");
    let ann = open(&ledger, "ann");
    let mut calls = [ann.buffer(), ann.request()];
    calls.iter_mut().for_each(|charge| charge.set(BUDGET * 3 / 4));
    let own_stream = ann.try_reserve(MIB);
    assert!(own_stream.is_some() && ann.try_reserve(MIB).is_some());
    drop(own_stream);
    let first = ann.try_reserve(BUDGET / 2);
    assert!(first.is_some());
    assert!(open(&ledger, "eve").try_reserve(MIB).is_none(), "only one response exceeds the budget");
}

#[test]
fn reading_ahead_leaves_half_of_the_budget_free() {
    let ledger = ledger();
    let ahead = |number: usize| open(&ledger, &number.to_string()).try_reserve_ahead(MIB);
    let _held = Vec::from_iter((0..BUDGET / MIB).filter_map(ahead));
    assert!((BUDGET / 4..=BUDGET / 2).contains(&ledger.used_bytes()), "{} bytes", ledger.used_bytes());
    assert!(!ledger.lock().is_short(), "nothing is claimed for it");
}

/// Waits for a response on a new connection.
fn wait(ledger: &Arc<Ledger>, name: &str, bytes: usize) -> BoxFuture<'static, Charge> {
    let account = open(ledger, name);
    let mut waiting = async move { account.reserve(bytes).await }.boxed();
    assert!((&mut waiting).now_or_never().is_none());
    waiting
}

#[test]
fn a_release_looks_at_as_many_waiters_however_many_there_are() {
    let looks_among = |waiters: usize, callers: usize| {
        let ledger = ledger();
        let mut blocker = open(&ledger, "blocker").response();
        blocker.set(BUDGET);
        let _waiting = Vec::from_iter((0..waiters).map(|number| wait(&ledger, &(number % callers).to_string(), MIB)));
        ledger.lock().looks.set(0);
        blocker.set(BUDGET - 2 * MIB);
        assert!(ledger.used_bytes() > blocker.bytes(), "a waiter was served");
        ledger.lock().looks.get()
    };
    assert_eq!(looks_among(400, 1), looks_among(100, 1));
    assert_eq!(looks_among(400, 10), looks_among(100, 10));
    assert_eq!(looks_among(400, 400), looks_among(100, 100));
}

#[test]
fn whoever_holds_least_is_served_first() {
    let ledger = ledger();
    let mut blocker = open(&ledger, "blocker").response();
    blocker.set(BUDGET);
    let _many = Vec::from_iter((0..100).map(|_| wait(&ledger, "ann", MIB)));
    let bob = wait(&ledger, "bob", MIB);
    let mut calls = open(&ledger, "ann").buffer();
    calls.set(1);
    blocker.set(BUDGET - MIB);
    assert!(bob.now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_waiter_behind_many_that_do_not_fit_is_served_soon() {
    let ledger = ledger();
    let mut blocker = open(&ledger, "blocker").response();
    blocker.set(BUDGET);
    let _large = Vec::from_iter((0..100).map(|number| wait(&ledger, &number.to_string(), BUDGET)));
    let small = wait(&ledger, "bob", MIB);
    blocker.set(BUDGET / 2);
    tokio::select! {
        served = tokio::time::timeout(2 * CLAIM_INTERVAL, small) => assert!(served.is_ok()),
        () = ledger.reclaim(drop) => {}
    }
}

#[test]
fn only_a_refusal_is_a_shortage() {
    let ledger = ledger();
    let mut buffer = open(&ledger, "ann").buffer();
    assert!(buffer.try_set(MIB) && !ledger.lock().is_short());
    assert!(!buffer.try_set(BUDGET) && ledger.lock().is_short());
}

#[tokio::test(start_paused = true)]
async fn a_request_that_trickles_makes_no_progress() {
    for (more_bytes, is_claimed) in [(SMALL_BYTES / 2, true), (SMALL_BYTES, false)] {
        let ledger = ledger();
        let context = Context::from_waker(Waker::noop());
        let mut request = IncomingRequest::new(&open(&ledger, "ann"));
        request.set_bytes(BUDGET + MIB).expect("the first one fits");
        assert!(request.poll_claimed(&context).is_pending());
        tokio::time::advance(STALL_TIME).await;
        request.set_bytes(BUDGET + MIB + more_bytes).expect("it is the only one");
        ledger.change(|book| book.claim(Instant::now()));
        assert_eq!(request.poll_claimed(&context).is_ready(), is_claimed, "after {more_bytes} more bytes");
    }
}

/// docs/overload.md states the rule with this figure.
#[test]
fn a_connection_counts_with_72_kib() {
    assert_eq!(connections_max(Some(4 * (72 << 20)), None), 1024);
}

#[tokio::test(start_paused = true)]
async fn only_some_callers_are_logged_in_each_interval() {
    let ledger = ledger();
    for number in 0..2 * LOGGED_CALLERS_MAX {
        open(&ledger, &number.to_string()).note_loss(1);
    }
    ledger.shortage.notify_one();
    let mut losses = Vec::new();
    let reclaiming = ledger.reclaim(|loss| losses.push(loss.is_first));
    assert!(tokio::time::timeout(2 * CLAIM_INTERVAL, reclaiming).await.is_err());
    assert_eq!(losses.len(), 2 * LOGGED_CALLERS_MAX);
    assert_eq!(losses.iter().filter(|is_first| **is_first).count(), LOGGED_CALLERS_MAX);
}

#[tokio::test]
async fn only_large_handshakes_are_charged_and_refused() {
    let ledger = ledger();
    let begin = |bytes: usize| {
        let account = ledger.open(CallerId::Local);
        async move { account.charge_handshake(|| bytes, std::future::pending::<()>()).await }.boxed()
    };
    let (mut large, mut ordinary) = (Vec::new(), begin(SMALL_BYTES));
    let refusal = loop {
        let mut handshake = begin(128 << 10);
        match (&mut handshake).now_or_never() {
            Some(refusal) => break refusal,
            None => large.push(handshake),
        }
        assert_eq!(ledger.used_bytes(), large.len() * (128 << 10));
        assert!(ledger.used_bytes() < 2 * BUDGET);
    };
    assert_eq!((refusal, (&mut ordinary).now_or_never()), (Err(Exhausted), None));
    drop(large);
    assert_eq!(ledger.used_bytes(), 0);
}
