//! Reads the request and the response of a call as they pass, for `top` and the audit log, and holds the response back
//! until its line is written. It works on encoded messages, so it covers every service without the service's help.

use super::ResponseFuture;
use super::lifecycle::Call;
use super::response_body::{BoxError, ResponseBody};
use crate::framing::{PREFIX_BYTES, Prefix};
use activity::audit_log::Unwritable;
use activity::describe::{Description, Rpc};
use activity::{Ending, Observed};
use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame};
use httpserver::ResponseKind;
use proto::calls::Flow;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;
use tonic::Status;

/// Collects the only message of a request.
pub struct RequestTap {
    observed: Arc<Observed>,
    rpc: &'static Rpc,
    bytes_max: usize,
    /// The message so far, if it arrives in several frames.
    begun: Vec<u8>,
}

impl RequestTap {
    /// `None` if the call is not observed, or streams its requests (see [`StreamTap`]).
    pub fn of(call: &Call) -> Option<Box<RequestTap>> {
        let observed = call.observed().filter(|_| call.method().flow() != Flow::BidiStream)?.clone();
        let bytes_max = call.context().recorder.as_ref()?.handle.limits().receive_bytes_max();
        Some(Box::new(RequestTap { observed, rpc: Rpc::of(call.method()), bytes_max, begun: Vec::new() }))
    }

    /// The size of its copy of an incomplete message.
    pub fn held_bytes(&self) -> usize {
        self.begun.len()
    }

    /// Takes the next bytes, and returns the tap if it needs more. Fails if the service must not get the message.
    pub fn take(mut self: Box<Self>, data: &Bytes) -> Result<Option<Box<RequestTap>>, Status> {
        let message = match first_message(data).filter(|_| self.begun.is_empty()) {
            Some(message) => message,
            None => {
                self.begun.extend_from_slice(data);
                match Prefix::parse(&self.begun) {
                    Some(prefix) if prefix.length > self.bytes_max => return Ok(None),
                    Some(prefix) if self.begun.len() >= prefix.end() => {
                        Bytes::from(self.begun).slice(PREFIX_BYTES..prefix.end())
                    }
                    _ => return Ok(Some(self)),
                }
            }
        };
        let is_too_large = message.len() > self.bytes_max;
        self.observed.admit(if is_too_large {
            Description::of_kind(self.rpc.kind)
        } else {
            self.rpc.request(message)
        })?;
        Ok(None)
    }
}

fn first_message(data: &Bytes) -> Option<Bytes> {
    Prefix::parse(data)?.message(data)
}

/// For a service that reports the requests of its stream one by one.
#[derive(Clone)]
pub struct StreamTap(Option<(Arc<Observed>, &'static Rpc)>);

impl StreamTap {
    pub fn of(call: &Call) -> StreamTap {
        StreamTap(call.observed().map(|observed| (observed.clone(), Rpc::of(call.method()))))
    }

    /// Resolves when the request may be answered.
    pub async fn report(&self, request: &impl prost::Message, began: Instant, error: Option<&Status>) {
        if let Some((observed, rpc)) = self.0.as_ref().filter(|(observed, _)| observed.is_wanted(began)) {
            Box::pin(observed.message(rpc, request, began, error)).await;
        }
    }
}

/// An audited call whose line has not been logged yet. If this is dropped, the caller has given up, and the line says
/// so.
pub struct Unlogged {
    observed: Option<Arc<Observed>>,
    rpc: &'static Rpc,
    flow: Flow,
    deadline: Option<tokio::time::Instant>,
}

type Written = Pin<Box<dyn Future<Output = Result<(), Unwritable>> + Send>>;

impl Unlogged {
    /// `None` if the audit log is off.
    pub fn of(call: &Call) -> Option<Unlogged> {
        let observed = call.observed().filter(|observed| observed.is_audited())?.clone();
        let (rpc, flow) = (Rpc::of(call.method()), call.method().flow());
        Some(Unlogged { observed: Some(observed), rpc, flow, deadline: call.deadline() })
    }

    /// Logs the call when its response begins, and delays that until the line is written.
    pub fn gate(mut self, response: ResponseFuture) -> ResponseFuture {
        Box::pin(async move {
            let Ok(response) = response.await;
            if let Some(status) = Status::from_header_map(response.headers()) {
                // A refusal changes nothing, so it can be sent even if its line is not written.
                let _written = self.log(&Ending::of_status(&status)).await;
                return Ok(response);
            }
            if self.flow == Flow::BidiStream {
                // Its requests have lines of their own.
                self.observed.take();
                return Ok(response);
            }
            let is_unary = self.flow == Flow::Unary;
            let mut response = response.map(|body| Box::new(AuditedBody { body, stage: Stage::First(self) }));
            // A stream must not wait here, because its first message may take long.
            if is_unary {
                poll_fn(|context| response.body_mut().poll_written(context)).await;
            }
            Ok(response.map(ResponseBody::Audited))
        })
    }

    fn log(&mut self, ending: &Ending) -> Written {
        let receipt = self.observed.take().and_then(|observed| observed.log(ending));
        Box::pin(async move {
            match receipt {
                Some(receipt) => receipt.wait().await,
                None => Ok(()),
            }
        })
    }

    fn ending_of(&self, first: &NextFrame) -> Ending {
        match first {
            Some(Ok(frame)) => match frame.data_ref() {
                Some(data) => Ending {
                    results: self.rpc.results(data.get(PREFIX_BYTES..).unwrap_or_default()),
                    response: self.rpc.response(first_message(data)),
                    ..Ending::ok()
                },
                None => {
                    let status = frame.trailers_ref().and_then(Status::from_header_map);
                    status.as_ref().map_or_else(Ending::ok, Ending::of_status)
                }
            },
            Some(Err(error)) => Ending::of_status(error.downcast_ref().unwrap_or(&Status::unknown(error.to_string()))),
            None => Ending::ok(),
        }
    }
}

impl Drop for Unlogged {
    fn drop(&mut self) {
        let Some(observed) = self.observed.take() else { return };
        let is_late = self.deadline.is_some_and(|deadline| tokio::time::Instant::now() >= deadline);
        let status = if is_late {
            Status::deadline_exceeded("context deadline exceeded")
        } else {
            Status::cancelled("context canceled")
        };
        observed.log(&Ending::of_status(&status));
    }
}

type NextFrame = Option<Result<Frame<Bytes>, BoxError>>;

enum Stage {
    First(Unlogged),
    /// The first frame waits for the line.
    Holding(NextFrame, Written),
    Released(NextFrame),
    Passing,
    /// An error replaces the response.
    Failed(Unwritable),
    Ended,
}

/// The body of an audited response.
pub struct AuditedBody {
    body: ResponseBody,
    stage: Stage,
}

impl AuditedBody {
    /// See [`ResponseBody::response_kind`].
    pub fn response_kind(&self) -> ResponseKind {
        self.body.response_kind()
    }

    /// Resolves when the first frame may leave.
    fn poll_written(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            self.stage = match &mut self.stage {
                Stage::First(unlogged) => {
                    let first = ready!(Pin::new(&mut self.body).poll_frame(context));
                    let written = unlogged.log(&unlogged.ending_of(&first));
                    Stage::Holding(first, written)
                }
                Stage::Holding(first, written) => match ready!(written.as_mut().poll(context)) {
                    Ok(()) => Stage::Released(first.take()),
                    Err(error) => Stage::Failed(error),
                },
                Stage::Released(_) | Stage::Passing | Stage::Failed(_) | Stage::Ended => return Poll::Ready(()),
            };
        }
    }
}

impl Body for AuditedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<NextFrame> {
        let this = self.get_mut();
        ready!(this.poll_written(context));
        match std::mem::replace(&mut this.stage, Stage::Ended) {
            Stage::Released(first) => {
                this.stage = Stage::Passing;
                Poll::Ready(first)
            }
            Stage::Passing => {
                this.stage = Stage::Passing;
                Pin::new(&mut this.body).poll_frame(context)
            }
            Stage::Failed(error) => Poll::Ready(Some(trailers_of(error.into()))),
            Stage::First(_) | Stage::Holding(..) | Stage::Ended => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self.stage {
            Stage::First(_) | Stage::Holding(..) | Stage::Released(_) | Stage::Failed(_) => false,
            Stage::Passing => self.body.is_end_stream(),
            Stage::Ended => true,
        }
    }
}

fn trailers_of(status: Status) -> Result<Frame<Bytes>, BoxError> {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}
