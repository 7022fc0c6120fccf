//! Random clients against the promises of `rule`. The sums here come from the charges, not from the book.

use super::*;
use std::sync::atomic::AtomicBool;
use std::task::Wake;
use testkit::Rng;

const SEEDS: u64 = 100;
const STEPS: usize = 150;

/// It keeps its buffer and its request until it has had its response.
struct Call {
    buffer: Charge,
    request: Charge,
    response: Response,
}

enum Response {
    Awaited { bytes: usize, future: BoxFuture<'static, Charge>, woken: Arc<Woken> },
    Held(Charge),
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

impl Call {
    fn response_bytes(&self) -> usize {
        match &self.response {
            Response::Awaited { .. } => 0,
            Response::Held(charge) => charge.bytes(),
        }
    }

    fn is_answered(&self) -> bool {
        matches!(self.response, Response::Held(_))
    }

    /// Returns whether the call had been woken.
    fn poll(&mut self) -> bool {
        let Response::Awaited { future, woken, .. } = &mut self.response else { return false };
        if !woken.0.swap(false, Relaxed) {
            return false;
        }
        if let Poll::Ready(charge) = future.poll_unpin(&mut Context::from_waker(&woken.clone().into())) {
            self.response = Response::Held(charge);
        }
        true
    }
}

struct Clients {
    seed: u64,
    rng: Rng,
    budget: usize,
    ledger: Arc<Ledger>,
    callers: u64,
    accounts: Vec<Account>,
    /// No charge is larger than this.
    message_bytes_max: usize,
    calls: Vec<Call>,
    /// Buffers that are never released.
    watchers: Vec<Charge>,
}

impl Clients {
    fn new(seed: u64) -> Clients {
        let mut rng = Rng(seed);
        let budget = rng.pick(&[4, 16, 128]) * MIB;
        let ledger = Ledger::new(Some(budget as u64));
        let callers = rng.pick(&[1, 3, 40]);
        let accounts =
            (0..rng.pick(&[1, 5, 40])).map(|number| open(&ledger, &(number % callers).to_string())).collect();
        let message_bytes_max = rng.pick(&[budget / 16, budget / 2, 3 * budget]);
        Clients {
            seed,
            rng,
            budget,
            ledger,
            callers,
            accounts,
            message_bytes_max,
            calls: Vec::new(),
            watchers: Vec::new(),
        }
    }

    fn size(&mut self) -> usize {
        let max = self.rng.pick(&[SMALL_BYTES, self.budget / 16, self.message_bytes_max]);
        self.rng.below_usize(max + 1)
    }

    fn step(&mut self) {
        let account = self.accounts[self.rng.below_usize(self.accounts.len())].clone();
        let call = (!self.calls.is_empty()).then(|| self.rng.below_usize(self.calls.len()));
        let bytes = self.size();
        match (self.rng.below(16), call) {
            (0, _) => account.identify(&user(&self.rng.below(self.callers).to_string())),
            (1, _) => account.set_unread(self.rng.one_in(2)),
            (2, _) => {
                let mut watcher = account.buffer();
                watcher.try_set(bytes);
                self.watchers.push(watcher);
            }
            (3, _) => self.calls.extend(account.try_reserve_ahead(bytes).map(|ahead| Call {
                buffer: account.buffer(),
                request: account.request(),
                response: Response::Held(ahead),
            })),
            (4..=5, Some(call)) => drop(self.calls.remove(call)),
            (6..=7, Some(call)) => drop(self.calls[call].request.try_set(bytes)),
            (8, Some(call)) => {
                if let Response::Held(charge) = &mut self.calls[call].response {
                    charge.try_set(bytes);
                }
            }
            _ => self.begin(account, bytes),
        }
        self.poll();
    }

    fn begin(&mut self, account: Account, bytes: usize) {
        let mut buffer = account.buffer();
        let mut request = account.request();
        buffer.try_set(self.size() / 4);
        request.try_set(self.size());
        let future = async move { account.reserve(bytes).await }.boxed();
        let woken = Arc::new(Woken(true.into()));
        self.calls.push(Call { buffer, request, response: Response::Awaited { bytes, future, woken } });
    }

    /// Random steps alone seldom reach the ceiling before responses have filled the budget.
    fn flood_with_requests(&mut self) {
        for account in self.accounts.clone() {
            let mut request = account.request();
            while request.try_set(request.bytes() + self.budget / 8) && request.bytes() < self.budget / 2 {}
            self.calls.push(Call { buffer: account.buffer(), request, response: Response::Held(account.response()) });
        }
    }

    fn poll(&mut self) {
        while self.calls.iter_mut().any(Call::poll) {}
    }

    fn check_limits(&self) {
        let Clients { seed, budget, .. } = *self;
        let buffers_of = |account: &Account| -> usize {
            let buffers = self.calls.iter().map(|call| &call.buffer).chain(&self.watchers);
            buffers.filter(|buffer| buffer.account() == account).map(Charge::bytes).sum()
        };
        let buffers = Vec::from_iter(self.accounts.iter().map(buffers_of));
        let requests = Vec::from_iter(self.calls.iter().map(|call| call.request.bytes()));
        let responses = Vec::from_iter(self.calls.iter().map(Call::response_bytes));
        let total: usize = buffers.iter().chain(&requests).chain(&responses).sum();
        assert_eq!(self.ledger.used_bytes(), total, "seed {seed}");

        let allowances: usize = buffers.iter().map(|bytes| SMALL_BYTES.min(*bytes)).sum();
        let one_response = responses.iter().max().unwrap_or(&0);
        let one_request = requests.iter().max().unwrap_or(&0).saturating_sub(budget / 2);
        let counted = total - allowances - one_response;
        assert!(counted - requests.iter().sum::<usize>() <= budget, "seed {seed}: the budget is exceeded");
        assert!(counted - one_request <= 2 * budget, "seed {seed}: the ceiling is exceeded");
    }
}

#[test]
fn clients_stay_within_the_budget_and_the_ceiling() {
    let mut near_ceiling = 0;
    for mut clients in (0..SEEDS).map(Clients::new) {
        if clients.rng.one_in(2) {
            clients.flood_with_requests();
        }
        for _ in 0..STEPS {
            clients.step();
            clients.check_limits();
        }
        near_ceiling += u64::from(clients.ledger.used_bytes() > clients.budget * 7 / 4);
    }
    assert!(near_ceiling > SEEDS / 10, "only {near_ceiling} runs came near the ceiling");
}

/// Nothing is claimed here, and only releases serve the waiters.
#[test]
fn every_call_is_answered_if_clients_read() {
    for mut clients in (0..SEEDS).map(Clients::new) {
        (0..STEPS).for_each(|_| clients.step());
        clients.accounts.iter().for_each(|account| account.set_unread(false));
        while !clients.calls.is_empty() {
            clients.poll();
            assert!(clients.calls.iter().any(Call::is_answered), "seed {}: all calls wait", clients.seed);
            clients.calls.retain(|call| !call.is_answered());
        }
        let ledger = clients.ledger.clone();
        drop(clients);
        assert_eq!(ledger.used_bytes(), 0);
        assert_eq!(ledger.holdings().len(), 0);
    }
}

#[test]
fn no_response_that_fits_is_left_waiting() {
    for mut clients in (0..SEEDS).map(Clients::new) {
        (0..STEPS).for_each(|_| clients.step());
        clients.ledger.change(Book::grant_all);
        clients.poll();
        for account in &clients.accounts {
            let next = clients.calls.iter().find(|call| call.buffer.account() == account && !call.is_answered());
            if let Some(Call { response: Response::Awaited { bytes, .. }, .. }) = next {
                assert!(!account.response().try_set(*bytes), "seed {}: {bytes} bytes fit", clients.seed);
            }
        }
    }
}

#[test]
fn whatever_one_caller_takes_there_is_room_for_another() {
    for mut clients in (0..SEEDS).map(Clients::new).filter(|clients| clients.callers == 1) {
        clients.message_bytes_max = clients.budget / 16;
        let other = open(&clients.ledger, "other");
        let bytes = clients.budget / 32;
        for _ in 0..STEPS {
            clients.step();
            for mut charge in [other.buffer(), other.request(), other.response()] {
                assert!(charge.try_set(bytes), "seed {}: no room for {charge:?}", clients.seed);
                assert!(other.has_room(), "seed {}: no room beside {charge:?}", clients.seed);
            }
        }
    }
}

#[test]
fn budget_and_connections_leave_a_quarter_to_the_member() {
    let mut rng = Rng(0);
    let connection_bytes = (CONNECTION_BYTES + SMALL_BYTES) as u64;
    for _ in 0..SEEDS {
        let quarter = 1 + rng.below(1 << 36);
        let memory = Some(4 * quarter);
        let budget = rng.below(quarter + 1);
        let taken = 2 * budget + connections_max(memory, Some(budget)) * connection_bytes;
        assert!(taken <= 3 * quarter, "{budget} of {memory:?}");
        assert!(taken + connection_bytes > 3 * quarter, "one more fits beside {budget} of {memory:?}");
        for larger in [Some(quarter + budget), None] {
            assert_eq!(connections_max(memory, larger), connections_max(memory, Some(quarter)));
        }
    }
    assert_eq!(connections_max(None, Some(1 << 30)), u64::MAX);
}
