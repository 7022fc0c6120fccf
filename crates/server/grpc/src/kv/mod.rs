//! The KV service, except ranges (see `range` and `range_stream`).

mod abandoned;
mod budget;
pub mod range;
pub mod range_stream;
mod reply;
mod settings;
pub mod throttle;

use self::abandoned::Waits;
use self::budget::INLINE_KEYS_MAX;
use self::reply::{AdmittedWrite, Effect, reply};
use self::throttle::Origin;
use crate::call::admission::admit;
use crate::call::slow_log::Details;
use crate::call::unary::Reply;
use access::{Credentials, changes_only_settings};
use activity::describe;
use admission::request::KvRequest;
use admission::write::Write;
use httpserver::ConnectionState;
use member::Operations;
use member::failure::{Failure, status};
use member::handle::{MemberHandle, on_reader_thread};
use member::limits::UNDEFERRED_BYTES_MAX;
use member::monitor::request_text;
use prost::Message;
use proto::calls::Method;
use proto::etcdserverpb::request_op::Request as OpRequest;
use proto::etcdserverpb::*;
use state::kv::inputs;
use state::{ApplyResponse, checks, kv, quota};
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::logging::lines::{self, Caller, SlowApply};
use telemetry::metrics::Op;
use tonic::{Request, Response, Status};

/// Read-only transactions with at most this many operations, all on single keys, run on the client thread.
const INLINE_OPS_MAX: usize = 16;

pub struct KvService {
    pub handle: MemberHandle,
}

impl KvService {
    /// Waits until a write may be proposed. The fair share comes last, so that no other wait takes up a part of it.
    async fn admit_write<'a>(
        &'a self,
        credentials: &'a Credentials,
        peer: &'a Arc<ConnectionState>,
        request: KvRequest<'_>,
    ) -> Result<AdmittedWrite<'a>, Failure> {
        let origin = Origin { handle: &self.handle, credentials, peer };
        let limits = origin.pass_limits(Some(request)).await?;
        let share = origin.share_of_writes(request).await?;
        credentials.change_limits(&self.handle, request).await?;
        Ok(AdmittedWrite { limits, origin, _share: share })
    }

    /// Whether a write's inputs must be read before it is proposed, so that it fails early if they are damaged. Such a
    /// write would stall the applier, and a repair may never come if the member is alone or has known damage that
    /// persists.
    fn must_read_inputs(&self) -> bool {
        let view = self.handle.view();
        view.members().voters().count() == 1 || view.kv().damage().is_some()
    }

    async fn write_txn(
        &self,
        credentials: &Credentials,
        request: Box<TxnRequest>,
        peer: &Arc<ConnectionState>,
    ) -> Result<Reply<TxnResponse>, Failure> {
        let began = Instant::now();
        let admitted = self.admit_write(credentials, peer, KvRequest::Txn(&request)).await?;
        credentials.write_txn(&self.handle, &request).await?;
        if inputs::txn_has_inputs(&request) && self.must_read_inputs() {
            let (view, request) = (self.handle.view(), request.clone());
            on_reader_thread(move || inputs::read_txn_inputs(view.kv(), &request)).await??;
        }
        let space = credentials.reserve_space(&self.handle, Write::Txn(&request)).await?;
        let outcome = if changes_only_settings(&self.handle, &request) {
            Box::pin(settings::propose(&self.handle, credentials, request)).await
        } else {
            credentials.propose_key_request(&self.handle, Op::Txn, |entry| entry.txn = Some(*request)).await
        };
        admitted.finish(began, space.settle(outcome)?)
    }

    async fn read_txn(
        &self,
        credentials: &Credentials,
        request: &Arc<TxnRequest>,
        steps: &mut Steps,
        peer: &Arc<ConnectionState>,
    ) -> Result<ApplyResponse, Failure> {
        let origin = Origin { handle: &self.handle, credentials, peer };
        let is_serializable = checks::is_serializable(request);
        let view = origin.open_read(is_serializable, &mut steps.waits).await?;
        if !is_serializable {
            steps.read_index_wait = steps.began.elapsed().saturating_sub(steps.waits.total());
        }
        steps.success_label = Some(true);
        let release = self.handle.version();
        credentials.read_txn(&self.handle, &view, request).await?;
        steps.success_label = Some(false);
        let outcome = if is_small(request) {
            kv::read_txn_within(view.kv(), request, release, UNDEFERRED_BYTES_MAX)
        } else {
            let mut visited = 0;
            KvRequest::Txn(request).for_each_range(&mut |key, end| visited += view.kv().count(key, end) as usize);
            let overload = self.handle.overload();
            let threads =
                if budget::is_long_scan(view.kv(), visited, true) { &overload.scanners } else { &overload.readers };
            let view = view.clone();
            let request = request.clone();
            let read = move || kv::read_txn_within(view.kv(), &request, release, UNDEFERRED_BYTES_MAX);
            // A few keys must not wait behind large ranges. They don't belong on the client thread either, because each
            // compare may read a large value.
            if visited > INLINE_KEYS_MAX {
                threads.run(&origin.caller(), read).await?
            } else {
                on_reader_thread(read).await?
            }
        };
        let mut response = outcome??;
        let ApplyResponse::Txn(txn) = response.outline_mut() else { return Err(Failure::wrong_reply()) };
        self.handle.metrics().ranges_run.add(Operations::of(txn).ranges);
        txn.header = txn.header.map(|header| self.handle.header(&view, header.revision));
        steps.success_label = Some(true);
        Ok(response)
    }

    fn observe_read_txn(
        &self,
        steps: &Steps,
        request: &TxnRequest,
        outcome: &Result<ApplyResponse, Failure>,
        caller: impl FnOnce() -> Caller,
    ) {
        let handle = &self.handle;
        let took = steps.began.elapsed();
        if let Some(success) = steps.success_label {
            handle.metrics().requests.observe(Op::ReadonlyTxn, success, took);
        }
        let took = took.saturating_sub(steps.waits.total());
        let Some(slow) = handle.limits().slow(took, steps.read_index_wait) else { return };
        handle.metrics().slow_apply.inc();
        let error = outcome.as_ref().err().map(ToString::to_string);
        let response = outcome.as_ref().map(request_text::of_read_txn).unwrap_or_default();
        lines::apply_took_too_long(&SlowApply {
            took,
            expected: handle.limits().slow_apply,
            prefix: "read-only txn ",
            request: &request_text::txn(request),
            response: &response,
            error: error.as_deref(),
            caller: Some(caller()),
        });
        if let Ok(ApplyResponse::Txn(response)) = outcome.as_ref().map(ApplyResponse::outline) {
            slow.log_read_txn(request, response.header.as_ref());
        }
    }
}

/// The progress of a read-only transaction, for metrics and logs.
struct Steps {
    began: Instant,
    /// How long it waited for the read index.
    read_index_wait: Duration,
    waits: Waits,
    /// The `success` label of the request metric, as in etcd: `None`, and not counted, before the read index is
    /// confirmed; true for a caller without permission.
    success_label: Option<bool>,
}

fn is_small(request: &TxnRequest) -> bool {
    let single = |op: &RequestOp| matches!(&op.request, Some(OpRequest::RequestRange(r)) if r.range_end.is_empty());
    let ops = request.success.len() + request.failure.len() + request.compare.len();
    ops <= INLINE_OPS_MAX
        && request.compare.iter().all(|compare| compare.range_end.is_empty())
        && request.success.iter().chain(&request.failure).all(single)
}

impl KvService {
    /// Not an `async fn`, whose future would hold the request several times.
    pub fn put(
        self: Arc<Self>,
        request: Request<PutRequest>,
        peer: Arc<ConnectionState>,
    ) -> impl Future<Output = Result<Reply<PutResponse>, Status>> + Send + 'static {
        let began = Instant::now();
        let credentials = admit(&self.handle, &request);
        let request = Box::new(request.into_inner());
        async move {
            let credentials = credentials?;
            self.handle.check_quota(quota::put_cost(&request)).await?;
            checks::put(&request).map_err(status)?;
            let admitted = self.admit_write(&credentials, &peer, KvRequest::Put(&request)).await?;
            if inputs::put_has_inputs(&request) && self.must_read_inputs() {
                inputs::read_kept_key(self.handle.view().kv(), &request).map_err(Failure::from)?;
            }
            let space = credentials.reserve_space(&self.handle, Write::Put(&request)).await?;
            let outcome =
                credentials.propose_key_request(&self.handle, Op::Put, |entry| entry.put = Some(*request)).await;
            Ok(admitted.finish(began, space.settle(outcome)?)?)
        }
    }

    pub async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
        peer: &Arc<ConnectionState>,
    ) -> Result<Reply<DeleteRangeResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let request = request.into_inner();
        checks::delete_range(&request).map_err(status)?;
        let began = Instant::now();
        let admitted = self.admit_write(&credentials, peer, KvRequest::Delete(&request)).await?;
        let outcome = credentials
            .propose_key_request(&self.handle, Op::DeleteRange, |entry| entry.delete_range = Some(request))
            .await?;
        Ok(admitted.finish(began, outcome)?)
    }

    /// See [`KvService::put`].
    pub fn txn(
        self: Arc<Self>,
        request: Request<TxnRequest>,
        peer: Arc<ConnectionState>,
    ) -> impl Future<Output = Result<Reply<TxnResponse>, Status>> + Send + 'static {
        let credentials = admit(&self.handle, &request);
        let request = Box::new(request.into_inner());
        async move {
            let credentials = credentials?;
            if !changes_only_settings(&self.handle, &request) {
                self.handle.check_quota(quota::txn_cost(&request)).await?;
            }
            checks::txn(&request, self.handle.limits().txn_ops_max).map_err(status)?;
            if !checks::is_read_only(&request) {
                return Ok(self.write_txn(&credentials, request, &peer).await?);
            }
            Box::pin(self.observed_read_txn(&credentials, *request, &peer)).await
        }
    }

    async fn observed_read_txn(
        &self,
        credentials: &Credentials,
        request: TxnRequest,
        peer: &Arc<ConnectionState>,
    ) -> Result<Reply<TxnResponse>, Status> {
        let origin = Origin { handle: &self.handle, credentials, peer };
        let admitted = origin.pass_limits(Some(KvRequest::Txn(&request))).await?;
        let began = Instant::now();
        let request = Arc::new(request);
        let mut steps = Steps { began, read_index_wait: Duration::ZERO, waits: Waits::default(), success_label: None };
        let outcome = self.read_txn(credentials, &request, &mut steps, peer).await;
        let caller =
            || Caller { name: credentials.caller_id(&self.handle, peer.remote).to_string(), remote: peer.remote };
        self.observe_read_txn(&steps, &request, &outcome, caller);
        let outcome = outcome?;
        let details = self.handle.limits().is_logged(began.elapsed()).then(|| Details {
            request_count: if let ApplyResponse::Txn(txn) = outcome.outline() { txn.responses.len() as i64 } else { 0 },
            request_size: request.encoded_len() as i64,
            response_count: 0,
            response_size: 0,
            content: request_text::txn(&request),
            key: describe::first_key_of_txn(TxnRequest::clone(&request)),
        });
        Ok(reply(origin, outcome, (admitted, Effect::None), details)?)
    }

    pub async fn compact(&self, request: Request<CompactionRequest>) -> Result<Response<CompactionResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.require(&self.handle, Method::Compact.privilege()).await.map_err(status)?;
        let request = request.into_inner();
        match credentials.propose(&self.handle, Op::Compaction, |entry| entry.compaction = Some(request)).await? {
            ApplyResponse::Compaction { mut response, .. } => {
                self.handle.fill_header_ids(&mut response.header);
                Ok(Response::new(response))
            }
            _ => Err(Failure::wrong_reply().into()),
        }
    }
}
