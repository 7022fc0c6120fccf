//! One gRPC call from its headers to its end: its metrics, its trace, its caller, and the writes that its connection waits for.

use super::request_body::RequestBody;
use super::slow_log::{self, Details};
use access::Credentials;
use access::connection;
use activity::describe::Rpc;
use activity::{Observed, Origin, Recorder};
use config::LogLevel;
use httpserver::ConnectionState;
use memory_budget::Charge;
use proto::calls::{Flow, Method};
use proto::errors::DetailedError;
use proto::quoratepb::SlowRequest;
use proto::quoratepb::episode::Kind;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::logging::{self, lines::Caller};
use telemetry::metrics::{CODES, Metrics};
use telemetry::traces::{TracedCall, Tracer};
use tonic::{Code, Status};

/// A smaller request is covered by what the connection charges for each call.
pub const UNCHARGED_BYTES_MAX: usize = 2 << 10;
/// The diagnosis learns of calls that take as long as the usual timeout of clients.
const VERY_SLOW: Duration = Duration::from_secs(5);
/// An error may quote the request.
const ERROR_CHARS_MAX: usize = 200;

/// What all calls on one client thread share.
pub struct CallContext {
    pub metrics: Arc<Metrics>,
    /// Unary calls that take longer are logged.
    pub slow: Duration,
    /// `None` if tracing is off.
    pub tracer: Option<Arc<Tracer>>,
    /// `None` without a member, as in tests.
    pub recorder: Option<Arc<Recorder>>,
}

/// One call, from its headers to its end. A call that is dropped before it ends counts as `Canceled`, or as
/// `DeadlineExceeded` if its deadline has passed.
pub struct Call {
    context: Arc<CallContext>,
    method: Method,
    peer: Arc<ConnectionState>,
    began: Instant,
    deadline: Option<tokio::time::Instant>,
    /// The connection no longer counts this call as a pending write, because it was answered or only reads.
    answered: bool,
    logged: bool,
    ended: bool,
    traced: Option<Box<TracedCall>>,
    who: CallerInfo,
    /// For the list of slow requests, until the code is known.
    slow: Option<Box<SlowRequest>>,
    request_memory: Option<Box<Charge>>,
}

enum CallerInfo {
    /// The caller is looked up only if the call turns out to be slow.
    Presented(Credentials),
    Observed(Arc<Observed>),
}

impl Call {
    pub fn begin(
        context: &Arc<CallContext>,
        method: Method,
        peer: &Arc<ConnectionState>,
        version: Option<&str>,
        deadline: Option<tokio::time::Instant>,
    ) -> Call {
        context.metrics.grpc.started(method);
        context.metrics.client_requests.count(method.flow() != Flow::Unary, version);
        peer.begin_call();
        peer.account.calls().add(1);
        let is_write = method.row().changes.is_write();
        if is_write {
            peer.begin_write();
        }
        Call {
            context: context.clone(),
            method,
            peer: peer.clone(),
            began: Instant::now(),
            deadline,
            answered: !is_write,
            logged: false,
            ended: false,
            traced: None,
            who: CallerInfo::Presented(Credentials::default()),
            slow: None,
            request_memory: None,
        }
    }

    /// Starts a trace if the caller's trace context or the sampler asks for one.
    pub fn trace(&mut self, headers: &http::HeaderMap) {
        if let Some(tracer) = &self.context.tracer {
            self.traced = tracer.begin(self.method, headers, self.peer.remote).map(Box::new);
        }
    }

    /// Records the caller, and begins to observe the call if `top` or the audit log need it. Streams are always
    /// observed, because they may be needed later.
    pub fn observe(&mut self, request: &http::Request<RequestBody>) {
        let Some(recorder) = &self.context.recorder else { return };
        let credentials = Credentials::presented(request.headers(), request.extensions());
        if credentials.may_have_name() && !self.peer.account.is_named() {
            self.peer.account.identify(&credentials.caller_id(&recorder.handle, self.peer.remote));
        }
        if self.method.flow() == Flow::Unary && !recorder.is_wanted(self.began) {
            self.who = CallerInfo::Presented(credentials);
            return;
        }
        let origin = Origin {
            interface: if request.body().is_from_gateway() { "json" } else { "grpc" },
            credentials,
            certificate: connection::common_name(request.extensions()),
            address: self.peer.remote,
        };
        let rpc = Rpc::of(self.method);
        self.who = CallerInfo::Observed(Observed::begin(recorder, origin, rpc.name, rpc.kind));
    }

    /// Charges the request, which has arrived, until the response is ready.
    #[inline]
    pub fn hold_request(&mut self, bytes: usize) {
        if bytes > UNCHARGED_BYTES_MAX {
            self.request_memory.insert(Box::new(self.peer.account.request())).set(bytes);
        }
    }

    pub fn observed(&self) -> Option<&Arc<Observed>> {
        match &self.who {
            CallerInfo::Observed(observed) => Some(observed),
            CallerInfo::Presented(_) => None,
        }
    }

    /// The caller, for a log line.
    pub fn caller(&self) -> Caller {
        let id = match &self.who {
            CallerInfo::Observed(observed) => Some(observed.caller()),
            CallerInfo::Presented(credentials) => {
                self.context.recorder.as_ref().map(|recorder| credentials.caller_id(&recorder.handle, self.peer.remote))
            }
        };
        Caller { name: id.map(|id| id.to_string()).unwrap_or_default(), remote: self.peer.remote }
    }

    pub fn peer(&self) -> &Arc<ConnectionState> {
        &self.peer
    }

    pub fn method(&self) -> Method {
        self.method
    }

    pub fn deadline(&self) -> Option<tokio::time::Instant> {
        self.deadline
    }

    /// The context that all calls on this client thread share.
    pub fn context(&self) -> &Arc<CallContext> {
        &self.context
    }

    /// Counts sent messages and their total length.
    pub fn sent(&self, messages: u64, bytes: u64) {
        for _ in 0..messages {
            self.context.metrics.grpc.sent(self.method);
        }
        self.context.metrics.client_sent_bytes.add(bytes);
        if let Some(observed) = self.observed() {
            observed.count_sent(bytes);
        }
    }

    fn finish_write(&mut self) {
        if !std::mem::replace(&mut self.answered, true) {
            self.peer.end_write();
        }
    }

    /// Counts the call with this code. Only the first code counts.
    pub fn end(&mut self, code: i32) {
        if !std::mem::replace(&mut self.ended, true) {
            self.context.metrics.grpc.handled(self.method, code, || self.began.elapsed());
            if let Some(traced) = self.traced.take() {
                traced.end(code);
            }
            // The requests of a bidirectional stream are counted one by one.
            if let Some(observed) = self.observed().filter(|_| self.method.flow() != Flow::BidiStream) {
                observed.count_call(code != Code::Ok as i32, Rpc::of(self.method).is_timed());
            }
            if let Some((slow, recorder)) = self.slow.take().zip(self.context.recorder.as_ref()) {
                let code = usize::try_from(code).ok().and_then(|code| CODES.get(code)).copied().unwrap_or_default();
                recorder.activity.top.add_slow_request(SlowRequest { code: code.to_owned(), ..*slow });
            }
        }
    }

    /// Tells the diagnosis of a refusal that a retry won't fix. Other errors are part of normal use, or have findings.
    pub fn note_refusal(&self, refusal: &Status) {
        let is_too_large = refusal.code() == Code::ResourceExhausted
            && DetailedError::from_text(refusal.message()) == Some(DetailedError::MessageTooLarge);
        // Health checks read a key, and count a refusal as success.
        let is_forbidden = refusal.code() == Code::PermissionDenied && self.method.row().changes.is_write();
        // `etcdctl doctor` also asks without a login.
        let is_invalid = refusal.code() == Code::InvalidArgument && self.method != Method::Diagnose;
        if is_too_large || is_forbidden || is_invalid {
            self.context.metrics.episodes.note(Kind::RefusedCall, |episode| {
                let error: String = refusal.message().chars().take(ERROR_CHARS_MAX).collect();
                episode.detail = format!("{} from {}: {error}", Rpc::of(self.method).name, self.caller().name).into();
            });
        }
    }

    /// The response is ready, or the caller has given up. Logs a unary call if it was slow, or at level debug.
    pub fn log_unary(&mut self, details: Option<&Details>) {
        self.finish_write();
        if self.method.flow() != Flow::Unary || std::mem::replace(&mut self.logged, true) {
            return;
        }
        self.request_memory = None;
        let spent = self.began.elapsed();
        let is_slow = spent > self.context.slow;
        if !is_slow && !logging::enabled(LogLevel::Debug) {
            return;
        }
        let (caller, rpc) = (self.caller(), Rpc::of(self.method));
        slow_log::log(self.method, &caller, spent, is_slow, details);
        if is_slow && rpc.is_timed() {
            self.context.metrics.slow_requests.inc();
            if spent >= VERY_SLOW {
                self.context.metrics.episodes.note(Kind::SlowCall, |episode| {
                    episode.length_ms = spent.as_millis() as i64;
                    episode.detail = format!("{} from {}", rpc.name, caller.name).into();
                });
            }
            let key = details.and_then(|details| details.key.clone()).or_else(|| self.observed()?.first_key());
            let (key, range_end) = key.map(|access| (access.key, access.range_end)).unwrap_or_default();
            self.slow = Some(Box::new(SlowRequest {
                address: caller.address(),
                caller: caller.name,
                method: rpc.name.to_owned(),
                key,
                range_end,
                duration_us: spent.as_micros() as i64,
                sent_bytes: details.map_or(0, |details| details.response_size.max(0)),
                ..SlowRequest::default()
            }));
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let late = !self.ended && self.deadline.is_some_and(|deadline| tokio::time::Instant::now() >= deadline);
        self.log_unary(None);
        self.end(if late { Code::DeadlineExceeded } else { Code::Cancelled } as i32);
        self.peer.account.calls().remove(1);
        self.peer.end_call();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_pending_until_it_is_answered_or_dropped() {
        let context = Arc::new(CallContext {
            metrics: Arc::new(Metrics::new(false)),
            slow: Duration::from_secs(1),
            tracer: None,
            recorder: None,
        });
        let peer = ConnectionState::new(None);
        let begin = |path| Call::begin(&context, Method::of_path(path).expect("known"), &peer, None, None);
        let read = begin("/etcdserverpb.KV/Range");
        assert!(!peer.has_pending_writes());
        let (mut answered, dropped) = (begin("/etcdserverpb.KV/Put"), begin("/etcdserverpb.KV/Txn"));
        answered.log_unary(None);
        assert!(peer.has_pending_writes());
        drop(dropped);
        assert!(!peer.has_pending_writes() && !peer.is_idle());
        drop((read, answered));
        assert!(!peer.has_pending_writes() && peer.is_idle());
    }

    #[test]
    fn a_call_is_counted_once_and_as_canceled_if_it_is_dropped() {
        let context = Arc::new(CallContext {
            metrics: Arc::new(Metrics::new(false)),
            slow: Duration::from_secs(1),
            tracer: None,
            recorder: None,
        });
        let put = Method::of_path("/etcdserverpb.KV/Put").expect("known");
        let peer = ConnectionState::new(None);
        let mut call = Call::begin(&context, put, &peer, None, None);
        call.end(0);
        call.end(2);
        drop(call);
        drop(Call::begin(&context, put, &peer, None, None));
        drop(Call::begin(&context, put, &peer, None, Some(tokio::time::Instant::now())));
        let page = context.metrics.render(&telemetry::metrics::Scrape::default());
        let count = |code: &str| {
            let labels = "grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"";
            let series = format!("grpc_server_handled_total{{grpc_code=\"{code}\",{labels}}} ");
            page.lines().find_map(|line| line.strip_prefix(&series)).map(str::to_owned)
        };
        assert_eq!(count("OK").as_deref(), Some("1"));
        assert_eq!(count("Canceled").as_deref(), Some("1"));
        assert_eq!(count("DeadlineExceeded").as_deref(), Some("1"));
        assert_eq!(count("Unknown").as_deref(), Some("0"));
    }
}
