//! Sends a large message in pieces as the client reads it.

use super::Batches;
use crate::call::lifecycle::Call;
use crate::call::unary::MessageBody;
use crate::call::{ResponseBody, code_of};
use crate::framing;
use crate::kv::throttle::Admitted;
use access::CallerId;
use admission::semaphore::FairSemaphore;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use http_body::{Body, Frame};
use httpserver::ResponseKind;
use member::failure::Failure;
use member::handle::MemberHandle;
use member::pins::Pinned;
use memory_budget::Charge;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::{Code, Status};

/// The size of one piece. Small calls on the same thread wait for the time that it takes to send one.
const PIECE_BYTES: usize = 128 << 10;

/// The bytes of a message, or of its end.
pub type Pieces = BoxStream<'static, Result<Bytes, Failure>>;

type Source = Pinned<Box<Batches>>;

/// The pieces of these batches, which are read when they are asked for.
pub fn pieces(handle: &MemberHandle, batches: Box<Batches>) -> Pieces {
    let source = handle.pins().hold(batches, |batches, newer| batches.move_to(newer));
    let turns = handle.piece_turns().clone();
    let next = move |source: Option<Source>| {
        let turns = turns.clone();
        async move { if let Some(source) = source { next_piece(source, turns).await.map(Some) } else { Ok(None) } }
    };
    stream::try_unfold(Some(source), next).boxed()
}

/// A piece, and the source of the next one if there is any.
async fn next_piece(source: Source, turns: FairSemaphore) -> Result<(Bytes, Option<Source>), Failure> {
    let mut batches = source.take().ok_or(Failure::Cut)?;
    let (shared, caller) = (batches.shared.clone(), batches.caller.clone());
    if batches.must_read() {
        if let Some(bytes) = batches.missing_memory() {
            // While it waits, its views are moved to newer ones.
            let account = batches.account().clone();
            source.put_back(batches);
            let memory = shared.overload().reserve(&account, bytes).await;
            batches = source.take().ok_or(Failure::Cut)?;
            batches.set_memory(memory);
        }
        let read = move || batches.read().map(|()| batches);
        batches = shared.overload().readers.run(&caller, read).await??;
    }
    let piece = batches.take(PIECE_BYTES);
    let source = (!batches.is_finished()).then(|| {
        source.put_back(batches);
        source
    });
    if piece.len() == PIECE_BYTES {
        take_turn(turns, caller).await;
    }
    Ok((piece, source))
}

/// Before each piece, lets the thread check for new requests and serve them, however many responses have a piece ready.
/// A separate task holds the turn, because a body that its connection does not poll must not block the others.
async fn take_turn(turns: FairSemaphore, caller: CallerId) {
    let turn = tokio::spawn(async move {
        let _turn = turns.acquire(&caller, 1).await;
        tokio::task::yield_now().await;
    });
    // This fails only if the thread is ending.
    let _ending = turn.await;
}

/// The only message of a response, with its prefix.
pub enum Encoded {
    Whole(Bytes, ResponseKind),
    InPieces(Box<InPieces>),
}

pub struct InPieces {
    /// The prefix and the fields before the first key, which the audit log reads.
    head: Option<Bytes>,
    len: usize,
    rest: Pieces,
    kind: ResponseKind,
    admitted: Admitted,
}

impl Encoded {
    /// `memory` was reserved for the message.
    pub fn whole(message: Bytes, memory: Option<Charge>) -> Encoded {
        match memory.filter(|memory| memory.bytes() > 0) {
            Some(memory) => Encoded::Whole(Arc::new(memory).attach(message), ResponseKind::Reserved),
            None => Encoded::Whole(message, ResponseKind::Whole),
        }
    }

    /// A message of `len` bytes. It counts as a concurrent request until it is sent.
    pub fn in_pieces(
        handle: &MemberHandle,
        head: Vec<u8>,
        rest: Box<Batches>,
        len: usize,
        admitted: Admitted,
    ) -> Encoded {
        let kind = if rest.is_reserved() { ResponseKind::Reserved } else { ResponseKind::Incremental };
        let (head, rest) = (Some(head.into()), pieces(handle, rest));
        Encoded::InPieces(Box::new(InPieces { head, len, rest, kind, admitted }))
    }

    pub fn respond(self, call: Call) -> http::Response<ResponseBody> {
        match self {
            Encoded::Whole(message, kind) => MessageBody::respond(message, kind, call),
            Encoded::InPieces(message) => {
                let body = LargeBody { kind: message.kind, message: Some(message), call };
                framing::response(ResponseBody::Large(Box::new(body)))
            }
        }
    }
}

/// The body of a response with one message in pieces; ends its call.
pub struct LargeBody {
    /// `None` at the end.
    message: Option<Box<InPieces>>,
    pub kind: ResponseKind,
    call: Call,
}

impl Body for LargeBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let Some(message) = &mut this.message else { return Poll::Ready(None) };
        if let Some(head) = message.head.take() {
            message.admitted.note_progress();
            this.call.sent(1, message.len as u64);
            return Poll::Ready(Some(Ok(Frame::data(head))));
        }
        let end = match ready!(message.rest.poll_next_unpin(context)) {
            Some(Ok(piece)) => {
                message.admitted.note_progress();
                return Poll::Ready(Some(Ok(Frame::data(piece))));
            }
            Some(Err(failure)) => Err(Status::from(failure)),
            None => Ok(Frame::trailers(framing::success())),
        };
        this.message = None;
        this.call.end(end.as_ref().map_or_else(code_of, |_| Code::Ok as i32));
        Poll::Ready(Some(end))
    }

    fn is_end_stream(&self) -> bool {
        self.message.is_none()
    }
}
