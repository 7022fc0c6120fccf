//! Holds back a request that exceeds the limits of its caller or of its prefixes, or its caller's fair share.

use access::{CallerId, Credentials};
use admission::holdings::{TooManyWatchers, Watchers};
use admission::limiter::Limiter;
use admission::request::{Cost, KvRequest, kept_value_len};
use admission::rules::{Rules, has_only_limit_keys};
use admission::semaphore::Permit;
use admission::shortages::Cause;
use admission::window::{InProgress, Place, Window};
use config::OverloadAction;
use httpserver::ConnectionState;
use member::failure::Failure;
use member::handle::MemberHandle;
use memory_budget::STALL_TIME;
use proto::errors::ClientError;
use proto::etcdserverpb::PutRequest;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tonic::Code;

/// Deleting, reading or comparing this many keys takes the applier about as long as the member needs for a small put.
const KEYS_PER_UNIT: u64 = 16;
/// What a response needs for a key besides the key and its value, at most.
const RECORD_OVERHEAD_BYTES: usize = 64;

/// The caller of a request, its connection, and the member that serves it.
#[derive(Clone, Copy)]
pub struct Origin<'a> {
    pub handle: &'a MemberHandle,
    pub credentials: &'a Credentials,
    pub peer: &'a Arc<ConnectionState>,
}

/// A request that has passed its limits. It counts as concurrent until this is dropped.
#[derive(Default)]
pub struct Admitted(Option<Box<Passed>>);

struct Passed {
    charges: Vec<Charge>,
    _own_place: Option<Permit>,
    /// Permits under the limits of prefixes. Other callers may be waiting for them.
    shared_places: Vec<Permit>,
    /// Reports progress to the task that holds these permits while the response is sent.
    progress: Option<watch::Sender<()>>,
}

/// What a request costs under one limit.
struct Charge {
    limiter: Arc<Limiter>,
    cost: Cost,
    /// The limit is that of a prefix.
    is_shared: bool,
    /// How much more of the response may count. A range that reaches beyond a prefix pays only for the prefix's size.
    read_bytes_left: AtomicUsize,
}

impl Admitted {
    /// Counts the size of the response for the limits under which the request reads.
    pub fn count_read(&self, bytes: impl FnOnce() -> usize) {
        let Some(passed) = &self.0 else { return };
        let (bytes, now) = (bytes(), Instant::now());
        for charge in passed.charges.iter().filter(|charge| charge.cost.reads > 0) {
            let counted = bytes.min(charge.read_bytes_left.load(Relaxed));
            charge.read_bytes_left.fetch_sub(counted, Relaxed);
            charge.limiter.count_read(counted, now);
        }
    }

    /// Call this for each piece of a response. If the next piece is not due within [`STALL_TIME`], the request releases
    /// its permits under the limits of prefixes, so that no other caller waits for a stalled client.
    pub fn note_progress(&mut self) {
        let Some(passed) = &mut self.0 else { return };
        if let Some(progress) = &passed.progress {
            progress.send_replace(());
        } else if !passed.shared_places.is_empty() {
            let (places, (progress, mut pieces)) = (std::mem::take(&mut passed.shared_places), watch::channel(()));
            passed.progress = Some(progress);
            tokio::spawn(async move {
                while let Ok(Ok(())) = timeout(STALL_TIME, pieces.changed()).await {}
                drop(places);
            });
        }
    }
}

/// A request's part of its caller's window, until it is dropped.
pub struct Share<'a> {
    _in_progress: InProgress<'a>,
    _place: Option<Box<Place<'a>>>,
}

impl<'a> Origin<'a> {
    pub fn caller(self) -> CallerId {
        let caller = self.credentials.caller_id(self.handle, self.peer.remote);
        self.peer.account.identify(&caller);
        caller
    }

    fn note(self, cause: Cause) {
        self.handle.overload().shortages.note(cause, self.caller().to_string());
    }

    /// Counts a refusal, and returns its error.
    pub fn refuse(self, cause: Cause) -> Failure {
        self.note(cause);
        self.handle.metrics().overload_refused.inc();
        ClientError::RequestTooManyRequests.into()
    }

    /// Like [`Origin::refuse`], for a caller that has reached its limit for a resource. `things` names the resource.
    pub fn refuse_more(self, things: &str, max: usize) -> Failure {
        self.note(Cause::Limit);
        self.handle.metrics().overload_refused.inc();
        let text = format!("etcdserver: too many {things}: the limit of this caller on each member is {max}");
        Failure::Refused(Code::ResourceExhausted, text)
    }

    /// Fails if the caller's older connections already use up its limit.
    pub fn admit_connection(self) -> Result<(), Failure> {
        let exceeded = self.handle.rules().exceeded_connections(&self.peer.account);
        exceeded.map_or(Ok(()), |max| Err(self.refuse_more("connections", max)))
    }

    /// Counts one more watcher, which holds `bytes` of memory, or refuses it.
    pub fn admit_watcher(self, watchers: &mut Watchers, bytes: usize) -> Result<(), Failure> {
        self.admit_connection()?;
        let max = self.handle.rules().count_max(watchers.caller(), |limit| limit.watchers);
        watchers.try_add(bytes, max).map_err(|why| match why {
            TooManyWatchers::ForLimit => self.refuse_more("watchers", max),
            TooManyWatchers::ForMemory => self.refuse(Cause::Memory),
        })
    }

    /// Waits until the limits and the caller's share allow a write.
    pub async fn turn_to_write(self, request: KvRequest<'_>) -> Result<(Admitted, Share<'a>), Failure> {
        Ok((self.pass_limits(Some(request)).await?, self.share_of_writes(request).await?))
    }

    /// Waits until the caller's limit allows a request that touches no key of the v3 API.
    pub async fn pass_own_limit(self, cost: Cost) -> Result<Admitted, Failure> {
        if !self.handle.rules().has_limiters() {
            return Ok(Admitted(None));
        }
        Box::pin(self.pass_current_limits(None, cost)).await
    }

    /// Waits until the limits allow a request. `None` is a write without keys.
    pub async fn pass_limits(self, request: Option<KvRequest<'_>>) -> Result<Admitted, Failure> {
        if !self.handle.rules().has_limiters() || request.is_some_and(is_about_limits) {
            return Ok(Admitted(None));
        }
        Box::pin(self.pass_current_limits(request, request.map_or(Cost::ONE_WRITE, KvRequest::cost))).await
    }

    async fn pass_current_limits(self, request: Option<KvRequest<'_>>, stated: Cost) -> Result<Admitted, Failure> {
        let (caller, mut changes) = (self.caller(), self.handle.rules().subscribe());
        self.admit_connection()?;
        // A request that will be denied has no effect. It must neither use up the limits on other users' keys, nor
        // learn from its own limit how many such keys exist.
        let permitted = match request {
            Some(request) => self.credentials.key_request(self.handle, request).await.ok().map(|()| request),
            None => None,
        };
        loop {
            let cost = permitted.map_or(stated, |request| request.effect(self.handle.view().kv(), b"").or_one_read());
            let rules = changes.borrow_and_update().clone();
            let own = rules.of_caller(&caller, Instant::now());
            let mut charges = Vec::from_iter(own.map(|limiter| Charge {
                limiter,
                cost,
                is_shared: false,
                read_bytes_left: usize::MAX.into(),
            }));
            if let Some(request) = permitted {
                charges.extend(self.prefix_charges(&rules, request));
            }
            // A request that waits starts again if a limit changes, so that a raised limit takes effect at once.
            tokio::select! {
                biased;
                passed = self.pass(&caller, charges) => return passed,
                () = self.handle.stopped() => return Err(ClientError::Stopped.into()),
                _changed = changes.changed() => {}
            }
        }
    }

    /// In the order of the prefixes, so that no two requests wait for each other's permits.
    fn prefix_charges(self, rules: &Rules, request: KvRequest<'_>) -> Vec<Charge> {
        let mut found = BTreeMap::new();
        request.for_each_range(&mut |key, range_end| found.extend(rules.prefixes.overlapping(key, range_end)));
        found.into_iter().map(|(prefix, limiter)| self.prefix_charge(prefix, limiter.clone(), request)).collect()
    }

    fn prefix_charge(self, prefix: &[u8], limiter: Arc<Limiter>, request: KvRequest<'_>) -> Charge {
        let cost = request.effect(self.handle.view().kv(), prefix);
        let mut reaches_outside = false;
        request.for_each(&mut |op| {
            let (key, range_end) = op.keys();
            reaches_outside |= !mvcc::prefix::covering(key, range_end).starts_with(prefix);
        });
        let mut read_bytes_max = usize::MAX;
        if reaches_outside {
            let usage = self.handle.view().kv().usage(prefix);
            let bytes = usage.bytes as usize + RECORD_OVERHEAD_BYTES * usage.keys as usize;
            read_bytes_max = bytes.saturating_mul(cost.reads as usize);
        }
        Charge { limiter, cost, is_shared: true, read_bytes_left: read_bytes_max.into() }
    }

    /// Rate limits come first, so that a request that waits for one does not hold a concurrency permit.
    async fn pass(self, caller: &CallerId, charges: Vec<Charge>) -> Result<Admitted, Failure> {
        let handle = &self.handle;
        let mut wait = None;
        let mut begin_wait = |limiter: &Limiter| match limiter.limit.when_exceeded.unwrap_or(handle.overload().action) {
            OverloadAction::Refuse => Err(self.refuse(Cause::Limit)),
            OverloadAction::Wait => {
                wait.get_or_insert_with(|| {
                    self.note(Cause::Limit);
                    handle.overload().begin_wait(&handle.metrics().overload_limit_waits, &self.peer.account)
                });
                Ok(())
            }
        };
        for Charge { limiter, cost, .. } in &charges {
            if !limiter.try_pass(*cost, Instant::now()) {
                begin_wait(limiter)?;
                limiter.pass(caller, *cost).await;
            }
        }
        let (mut own_place, mut shared_places) = (None, Vec::new());
        for Charge { limiter, is_shared, .. } in &charges {
            let Some(concurrency) = &limiter.concurrency else { continue };
            let place = match concurrency.try_acquire(caller, 1) {
                Some(permit) => permit,
                None => {
                    begin_wait(limiter)?;
                    concurrency.acquire(caller, 1).await
                }
            };
            if *is_shared { shared_places.push(place) } else { own_place = Some(place) }
        }
        Ok(Admitted(Some(Box::new(Passed { charges, _own_place: own_place, shared_places, progress: None }))))
    }

    /// Waits until the caller may propose this request.
    pub fn share_of_writes(self, request: KvRequest<'_>) -> impl Future<Output = Result<Share<'a>, Failure>> + use<'a> {
        let cost = request.cost();
        let mut written_bytes = cost.written_bytes;
        request.for_each(&mut |op| {
            if let KvRequest::Put(put @ PutRequest { ignore_value: true, .. }) = op {
                written_bytes += kept_value_len(put, self.handle.view().kv()) as u64;
            }
        });
        let units = Cost { written_bytes, ..cost }.units() + self.keys_in_ranges(request) / KEYS_PER_UNIT;
        self.share(&self.handle.overload().writes, units)
    }

    /// Waits until the caller may propose a write without keys.
    pub fn share_of_one_write(self) -> impl Future<Output = Result<Share<'a>, Failure>> {
        self.share(&self.handle.overload().writes, 1)
    }

    /// The keys that the applier would visit now for the ranges, deletes and comparisons of a write.
    fn keys_in_ranges(self, request: KvRequest<'_>) -> u64 {
        let count = |(key, range_end): (&[u8], &[u8])| match range_end {
            [] => 0,
            _ => self.handle.view().kv().count(key, range_end) as u64,
        };
        let KvRequest::Txn(txn) = request else { return count(request.keys()) };
        let compared = txn.compare.iter().map(|compare| count((&compare.key, &compare.range_end)));
        let operations = KvRequest::of_branch(&txn.success).chain(KvRequest::of_branch(&txn.failure));
        compared.chain(operations.map(|op| self.keys_in_ranges(op))).sum()
    }

    /// Waits for the caller's turn to ask for a read index, and then until a view taken afterwards is linearizable.
    pub async fn read_index(self) -> Result<(), Failure> {
        let _share = self.share(&self.handle.overload().reads, 1).await?;
        Ok(self.handle.read_index().await?)
    }

    /// `units` is the work of the request.
    async fn share(self, window: &'a Window, units: u64) -> Result<Share<'a>, Failure> {
        let in_progress = window.enter(self.handle.number(), units);
        let caller = in_progress.is_crowded.then(|| self.caller());
        let place = match caller.filter(|caller| window.is_shared(caller, std::time::Instant::now)) {
            Some(caller) => Some(Box::new(Box::pin(self.wait_for_window(window, caller, units)).await?)),
            None => None,
        };
        Ok(Share { _in_progress: in_progress, _place: place })
    }

    async fn wait_for_window(self, window: &'a Window, caller: CallerId, units: u64) -> Result<Place<'a>, Failure> {
        if let Some(place) = window.try_place(&caller, units) {
            return Ok(place);
        }
        let handle = &self.handle;
        let _wait = handle.overload().begin_wait(&handle.metrics().overload_share_waits, &self.peer.account);
        // Without a leader nothing moves, and the request must fail as it would have without the wait.
        let acquiring = timeout(handle.limits().request_timeout, window.place(&caller, units));
        acquiring.await.map_err(|_| ClientError::Timeout.into())
    }
}

/// No limit applies to a request that only reads or changes limits, so that an operator can always undo one.
fn is_about_limits(request: KvRequest<'_>) -> bool {
    let KvRequest::Txn(txn) = request else {
        let (key, range_end) = request.keys();
        return has_only_limit_keys(key, range_end);
    };
    txn.compare.iter().all(|compare| has_only_limit_keys(&compare.key, &compare.range_end))
        && !(txn.success.is_empty() && txn.failure.is_empty())
        && KvRequest::of_branch(&txn.success).chain(KvRequest::of_branch(&txn.failure)).all(is_about_limits)
}
