use super::*;
use futures_util::FutureExt;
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
    let held = ["ann", "ann", "ann", "bob", "eve"].map(|name| fill(&open(&ledger, name)));
    assert_eq!(held.each_ref().map(Vec::len), [56, 28, 1, 13, 7]);
    let modest: Vec<_> = (0..100).flat_map(|number| fill(&open(&ledger, &number.to_string()))).collect();
    assert_eq!((modest.len(), ledger.used_bytes()), (23, BUDGET));
    assert_eq!(ledger.holdings()[&user("ann")], Holding { bytes: 85 * MIB, connections: 3, calls: 0, waiting: 0 });
    drop((held, modest));
    assert_eq!((ledger.used_bytes(), ledger.holdings().len()), (0, 0));
}

#[test]
fn unread_large_responses_do_not_hold_up_small_calls() {
    let ledger = ledger();
    let ann = open(&ledger, "ann");
    let (_held, mut buffers) = (fill(&ann), ann.buffer());
    ann.set_unread(true);
    buffers.set(20 * MIB);
    assert!(ann.may_respond());
    buffers.set(30 * MIB);
    assert!(!ann.may_respond() && !ann.is_overdrawn() && open(&ledger, "ann").has_room());
    let mut waiting = pin!(ann.wait_to_respond());
    assert!(waiting.as_mut().now_or_never().is_none());
    ann.set_unread(false);
    assert!(waiting.now_or_never().is_some(), "its calls can end only by responses");
    assert!(!ann.buffer().try_set(20 * MIB), "but more is dropped");
}

#[test]
fn a_response_above_the_budget_is_possible_and_charged_in_full() {
    let ledger = ledger();
    let huge = open(&ledger, "ann").try_reserve(3 * BUDGET);
    assert_eq!(ledger.used_bytes(), 3 * BUDGET);
    let bob = open(&ledger, "bob");
    let mut waiting = pin!(bob.reserve(MIB));
    assert!(waiting.as_mut().now_or_never().is_none() && bob.has_room());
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
    claim_at(Duration::from_secs(3600));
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
    assert_eq!(requests.len() * MIB, BUDGET * 49 / 32);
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

#[tokio::test(start_paused = true)]
async fn connections_that_fill_the_budget_with_a_little_each_give_way() {
    let ledger = Ledger::new(Some(64 * SMALL_BYTES as u64));
    let connect = |name: &str| {
        let account = ledger.open(CallerId::User(name.into()));
        let mut calls = account.buffer();
        assert!(calls.try_set(SMALL_BYTES));
        let task = tokio::spawn(async move {
            let _held = calls;
            std::future::pending::<()>().await
        });
        account.set_task(task.abort_handle());
        task
    };
    let tasks = Vec::from_iter(["leaks"; 69].into_iter().chain(["modest"]).map(connect));
    let ended = || Vec::from_iter((0..70).filter(|index| tasks[*index].is_finished()));
    let (reader, reclaiming) = (ledger.open(CallerId::Local), ledger.clone());
    tokio::spawn(async move { reclaiming.reclaim(drop).await });
    tokio::time::sleep(10 * STALL_TIME).await;
    assert_eq!(ended(), [0; 0], "nobody needs their memory");
    tokio::time::timeout(2 * STALL_TIME, reader.reserve(4 * SMALL_BYTES)).await.expect("room was made");
    assert_eq!(ended(), Vec::from_iter(47..69));
}
