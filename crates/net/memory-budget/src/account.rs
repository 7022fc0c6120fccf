//! The account of one connection, and the charges on it.

use crate::book::{Book, Kind};
use crate::rule::Need;
use crate::{CallerId, Ledger, SMALL_BYTES};
use bytes::Bytes;
use nonpoison::Mutex;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// The most names that a single client can have in turn: the one in its certificate, and the one of its login.
const NAMES_MAX: usize = 2;

/// Clones are the same account. It is open as long as a clone or a charge exists.
#[derive(Clone)]
pub struct Account(Arc<Inner>);

#[derive(Clone)]
pub(crate) struct WeakAccount(Weak<Inner>);

struct Inner {
    ledger: Arc<Ledger>,
    number: u64,
    address: CallerId,
    caller: Mutex<CallerId>,
    /// How often `caller` has changed.
    names: AtomicUsize,
    has_unread: AtomicBool,
    calls: Gauge,
    waiting: Gauge,
    /// The calls of a connection wait in order, and only the first one is queued in the book.
    response_turn: tokio::sync::Mutex<()>,
    room_turn: tokio::sync::Mutex<()>,
    task: OnceLock<AbortHandle>,
}

/// A number that only reports show.
#[derive(Debug, Default)]
pub struct Gauge(AtomicUsize);

/// Counts one in a gauge until it is dropped.
pub struct GaugeGuard<'a>(&'a Gauge);

/// Memory that is held for a connection, until this is dropped.
pub struct Charge {
    account: Account,
    kind: Kind,
    bytes: usize,
}

impl Ledger {
    /// Opens the account of a connection that comes from this address.
    pub fn open(self: &Arc<Self>, address: CallerId) -> Account {
        let mut book = self.lock();
        let account = Account(Arc::new(Inner {
            ledger: self.clone(),
            number: book.next_number(),
            caller: Mutex::new(address.clone()),
            address,
            names: AtomicUsize::new(0),
            has_unread: AtomicBool::new(false),
            calls: Gauge::default(),
            waiting: Gauge::default(),
            response_turn: tokio::sync::Mutex::new(()),
            room_turn: tokio::sync::Mutex::new(()),
            task: OnceLock::new(),
        }));
        book.open(account.0.number, &account.0.address, WeakAccount(Arc::downgrade(&account.0)));
        account
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.ledger.lock().close(self.number);
    }
}

impl WeakAccount {
    pub fn upgrade(&self) -> Option<Account> {
        self.0.upgrade().map(Account)
    }
}

/// The owner of the account.
impl Account {
    pub fn address(&self) -> &CallerId {
        &self.0.address
    }

    pub fn caller(&self) -> CallerId {
        self.0.caller.lock().clone()
    }

    /// Whether a user or a certificate has identified the connection.
    pub fn is_named(&self) -> bool {
        self.0.names.load(Relaxed) > 0
    }

    /// Attributes the connection to this caller from now on, if the caller has a name. If the names keep changing,
    /// several callers share the connection, as behind a proxy. It is then attributed to its address, so that no caller
    /// pays for another.
    pub fn identify(&self, caller: &CallerId) {
        if matches!(caller, CallerId::Address(_) | CallerId::Local) {
            return;
        }
        let mut current = self.0.caller.lock();
        let names = self.0.names.load(Relaxed);
        if names <= NAMES_MAX && *current != *caller {
            let owner = if names < NAMES_MAX { caller } else { self.address() };
            self.change(|book, number| book.rename(number, owner));
            *current = owner.clone();
            self.0.names.store(names + 1, Relaxed);
        }
    }

    /// Whether its caller has fewer than `count` older connections.
    pub fn is_among_oldest(&self, count: usize) -> bool {
        self.0.ledger.lock().is_among_oldest(self.0.number, count)
    }

    /// Calls that have not ended.
    pub fn calls(&self) -> &Gauge {
        &self.0.calls
    }

    /// Requests that wait for memory, a limit or a fair share.
    pub fn waiting(&self) -> &Gauge {
        &self.0.waiting
    }

    /// Names the task that serves the connection.
    pub fn set_task(&self, task: AbortHandle) {
        self.0.task.get_or_init(|| task);
    }

    /// Closes the connection and ends its calls, without notifying the client. Returns whether it was being served.
    pub fn disconnect(&self) -> bool {
        self.0.task.get().filter(|task| !task.is_finished()).map(AbortHandle::abort).is_some()
    }
}

/// The memory that the account may hold.
impl Account {
    pub fn ledger(&self) -> &Ledger {
        &self.0.ledger
    }

    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Book, u64) -> T) -> T {
        self.0.ledger.change(|book| change(book, self.0.number))
    }

    fn empty(&self, kind: Kind) -> Charge {
        Charge { account: self.clone(), kind, bytes: 0 }
    }

    /// An empty charge for memory that exists before it is charged.
    pub fn buffer(&self) -> Charge {
        self.empty(Kind::Buffer)
    }

    /// An empty charge for a request.
    pub fn request(&self) -> Charge {
        self.empty(Kind::Request)
    }

    /// An empty charge for memory that is charged before it is filled.
    pub fn response(&self) -> Charge {
        self.empty(Kind::Response)
    }

    /// Whether the connection should begin more calls, and produce what its client can't take yet.
    pub fn has_room(&self) -> bool {
        self.0.ledger.is_ample() || self.0.ledger.lock().usage(self.0.number).allows(Need::Room)
    }

    /// Whether the connection must drop calls, since waiting has not kept it within its share.
    pub fn is_overdrawn(&self) -> bool {
        !self.0.ledger.is_ample() && !self.buffer().try_raise(Need::Buffer(0))
    }

    /// The same for the data of its requests.
    pub fn has_too_much_input(&self) -> bool {
        !self.0.ledger.is_ample() && !self.request().try_raise(Need::Request(0))
    }

    /// Says whether output waits for the client. Only the connection's task calls this.
    pub fn set_unread(&self, has_unread: bool) {
        if self.0.has_unread.swap(has_unread, Relaxed) != has_unread {
            self.change(|book, number| book.set_unread(number, has_unread));
        }
    }

    pub fn has_unread(&self) -> bool {
        self.0.has_unread.load(Relaxed)
    }

    /// Whether a small response may be produced now.
    pub fn may_respond(&self) -> bool {
        !self.has_unread() || self.has_room()
    }

    /// Resolves when [`Account::may_respond`] has held. Cancel-safe.
    pub async fn wait_to_respond(&self) {
        if !self.may_respond() {
            let _turn = self.0.room_turn.lock().await;
            self.wait_out_of_turn().await;
        }
    }

    /// Like [`Account::wait_to_respond`], for the connection's own task, which polls the calls that wait in turn.
    pub async fn wait_out_of_turn(&self) {
        if !self.may_respond() {
            self.wait_for(Need::Room).await;
        }
    }

    /// Charges a response if it fits and no earlier one of the connection waits.
    pub fn try_reserve(&self, bytes: usize) -> Option<Charge> {
        let mut charge = self.response();
        let is_next = bytes <= SMALL_BYTES || self.0.response_turn.try_lock().is_ok();
        (is_next && charge.try_set(bytes)).then_some(charge)
    }

    /// Waits until a response fits. A call must not wait while it holds another response. Cancel-safe.
    pub async fn reserve(&self, bytes: usize) -> Charge {
        if let Some(charge) = self.try_reserve(bytes) {
            return charge;
        }
        let _turn = self.0.response_turn.lock().await;
        self.wait_for(Need::Response(bytes)).await
    }

    /// Charges memory that only makes a response faster, if there is plenty.
    pub fn try_reserve_ahead(&self, bytes: usize) -> Option<Charge> {
        let mut charge = self.response();
        charge.try_set_ahead(bytes).then_some(charge)
    }

    async fn wait_for(&self, need: Need) -> Charge {
        /// The book has charged the bytes if the ticket is gone.
        struct Queued(u64, Option<Charge>);
        impl Drop for Queued {
            fn drop(&mut self) {
                if let Some(charge) = &mut self.1
                    && charge.account.change(|book, number| book.cancel(number, self.0))
                {
                    charge.bytes = 0;
                }
            }
        }
        let (granted, is_granted) = oneshot::channel();
        let ticket = self.change(|book, number| book.enqueue(number, need, granted));
        let charge = Charge { account: self.clone(), kind: Kind::Response, bytes: need.bytes() };
        let mut queued = Queued(ticket, Some(charge));
        is_granted.await.expect("invariant: only its owner removes a waiter without a grant");
        queued.1.take().expect("invariant: it is taken once")
    }
}

impl PartialEq for Account {
    fn eq(&self, other: &Account) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Account({})", self.caller())
    }
}

impl Charge {
    pub fn account(&self) -> &Account {
        &self.account
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the amount, whatever the budget says.
    pub fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.account.change(|book, number| book.set(number, self.kind, self.bytes, bytes));
            self.bytes = bytes;
        }
    }

    /// Changes the amount. Returns false, and changes nothing, if a larger one does not fit now; stalled clients then
    /// have to make room for the next attempt. A small response is not charged: it is sent, or its connection charges
    /// it, before the next one is produced.
    pub fn try_set(&mut self, bytes: usize) -> bool {
        self.try_change(match self.kind {
            Kind::Buffer => Need::Buffer(bytes),
            Kind::Request => Need::Request(bytes),
            Kind::Response => Need::Response(if bytes <= SMALL_BYTES { 0 } else { bytes }),
        })
    }

    /// Like [`Charge::try_set`], for memory that only makes a response faster.
    pub fn try_set_ahead(&mut self, bytes: usize) -> bool {
        self.try_change(Need::Ahead(bytes))
    }

    fn try_change(&mut self, need: Need) -> bool {
        if need.bytes() > self.bytes {
            return self.try_raise(need);
        }
        self.set(need.bytes());
        true
    }

    fn try_raise(&mut self, need: Need) -> bool {
        let has_raised = self.account.change(|book, number| book.try_raise(number, self.kind, self.bytes, need));
        if has_raised {
            self.bytes = need.bytes();
        }
        has_raised
    }

    /// The same bytes, which hold the charge until their last part has been sent or dropped.
    pub fn attach(self: Arc<Self>, bytes: Bytes) -> Bytes {
        struct Attached {
            bytes: Bytes,
            _charge: Arc<Charge>,
        }
        impl AsRef<[u8]> for Attached {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        Bytes::from_owner(Attached { bytes, _charge: self })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl fmt::Debug for Charge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Charge({:?}, {})", self.kind, self.bytes)
    }
}

impl Gauge {
    pub fn add(&self, count: usize) {
        self.0.fetch_add(count, Relaxed);
    }

    pub fn remove(&self, count: usize) {
        self.0.fetch_sub(count, Relaxed);
    }

    pub fn raise(&self) -> GaugeGuard<'_> {
        self.add(1);
        GaugeGuard(self)
    }

    pub fn get(&self) -> usize {
        self.0.load(Relaxed)
    }
}

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.remove(1);
    }
}
