//! One gRPC call from its headers to its end: its metrics, its trace, and the writes that its connection waits for.

use super::partial_requests::PartialRequests;
use super::slow_log::{self, Details};
use crate::telemetry::metrics::{Flow, Method, Metrics};
use crate::telemetry::traces::{TracedCall, Tracer};
use httpserver::ConnectionState;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Code;

/// What all calls on one client thread share.
pub struct CallContext {
    pub metrics: Arc<Metrics>,
    pub partial_requests: Arc<PartialRequests>,
    /// Unary calls that take longer are logged.
    pub slow: Duration,
    /// `None` if tracing is off.
    pub tracer: Option<Arc<Tracer>>,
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
        if !method.is_read() {
            peer.begin_write();
        }
        Call {
            context: context.clone(),
            method,
            peer: peer.clone(),
            began: Instant::now(),
            deadline,
            answered: method.is_read(),
            logged: false,
            ended: false,
            traced: None,
        }
    }

    /// Starts a trace if the caller's trace context or the sampler asks for one.
    pub fn trace(&mut self, headers: &http::HeaderMap) {
        if let Some(tracer) = &self.context.tracer {
            self.traced = tracer.begin(self.method, headers, self.peer.remote).map(Box::new);
        }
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
    }

    fn finish_write(&mut self) {
        if !std::mem::replace(&mut self.answered, true) {
            self.peer.end_write();
        }
    }

    /// Counts the call with this code. Only the first code counts.
    pub fn end(&mut self, code: i32) {
        if !std::mem::replace(&mut self.ended, true) {
            self.context.metrics.grpc.handled(self.method, code, self.began.elapsed());
            if let Some(traced) = self.traced.take() {
                traced.end(code);
            }
        }
    }

    /// The response is ready, or the caller has given up. Logs a unary call if it was slow, or at level debug.
    pub fn log_unary(&mut self, details: Option<&Details>) {
        self.finish_write();
        if self.method.flow() != Flow::Unary || std::mem::replace(&mut self.logged, true) {
            return;
        }
        let spent = self.began.elapsed();
        slow_log::log(self.method, &self.peer, spent, spent > self.context.slow, details);
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let late = !self.ended && self.deadline.is_some_and(|deadline| tokio::time::Instant::now() >= deadline);
        self.end(if late { Code::DeadlineExceeded } else { Code::Cancelled } as i32);
        self.log_unary(None);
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
            partial_requests: PartialRequests::new(0),
            slow: Duration::from_secs(1),
            tracer: None,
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
            partial_requests: PartialRequests::new(0),
            slow: Duration::from_secs(1),
            tracer: None,
        });
        let put = Method::of_path("/etcdserverpb.KV/Put").expect("known");
        let peer = ConnectionState::new(None);
        let mut call = Call::begin(&context, put, &peer, None, None);
        call.end(0);
        call.end(2);
        drop(call);
        drop(Call::begin(&context, put, &peer, None, None));
        drop(Call::begin(&context, put, &peer, None, Some(tokio::time::Instant::now())));
        let page = context.metrics.render(&crate::telemetry::metrics::Scrape::default());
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
