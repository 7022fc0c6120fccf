//! Sends the response to a range: a small one at once, a large one in pieces as the client reads it.

use super::EncodedResponse;
use super::batches::Batches;
use super::open::Keys;
use crate::call::code_of;
use crate::call::lifecycle::Call;
use crate::framing::{self, PREFIX_BYTES};
use crate::kv::range_stream::RESPONSE_TAG;
use crate::kv::throttle::Admitted;
use access::CallerId;
use bytes::{Bytes, BytesMut};
use http_body::{Body, Frame};
use member::failure::Failure;
use member::handle::MemberHandle;
use member::pins::Pinned;
use mvcc::{EncodedRange, View};
use overload::semaphore::Permit;
use prost::Message;
use prost::encoding::encode_varint;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::{Code, Status};

/// The size of one piece. Small calls on the same thread wait for the time that it takes to send one.
const PIECE_BYTES: usize = 128 << 10;
/// How long a large response may hold its view.
const AGE_MAX: Duration = Duration::from_secs(600);

type Source = Pinned<Box<Batches>>;
/// A piece, and the source of the next one if there is any.
type Piece = (Bytes, Option<Source>);

enum Stage {
    /// Everything is sent in one piece after these bytes.
    SinglePiece(BytesMut, Box<EncodedRange<View>>, Option<Box<Permit>>),
    /// These bytes are sent first, then pieces.
    First(Bytes, Box<Batches>),
    /// The client is still reading the last piece.
    Idle(Source),
    Preparing(Pin<Box<dyn Future<Output = Result<Piece, Failure>> + Send>>),
    Tail,
    Trailers,
    Ended,
}

/// The body of a response to Range.
pub struct RangeBody {
    stage: Stage,
    /// The fields after the keys.
    tail: Bytes,
    call: Call,
    handle: Arc<MemberHandle>,
    /// The length of the message.
    len: u64,
    _admitted: Admitted,
}

impl RangeBody {
    pub(super) fn new(
        response: EncodedResponse,
        admitted: Admitted,
        handle: Arc<MemberHandle>,
        call: Call,
    ) -> RangeBody {
        let (mut before, range_len) = (Vec::new(), response.message_len());
        admitted.count_read(|| range_len);
        if response.is_part {
            before.push(RESPONSE_TAG);
            encode_varint(range_len as u64, &mut before);
        }
        let len = before.len() + range_len;
        let mut head = Vec::with_capacity(PREFIX_BYTES + before.len() + response.head.encoded_len());
        framing::put_prefix(&mut head, len);
        head.extend_from_slice(&before);
        response.head.encode_raw(&mut head);
        let stage = match response.keys {
            Keys::Small(range, permit) => {
                let mut first = BytesMut::with_capacity(PREFIX_BYTES + len);
                first.extend_from_slice(&head);
                Stage::SinglePiece(first, range, permit)
            }
            Keys::Large(batches) => Stage::First(head.into(), batches),
        };
        let tail = response.tail.encode_to_vec().into();
        RangeBody { stage, tail, call, handle, len: len as u64, _admitted: admitted }
    }

    /// Whether the response is sent in pieces. A small one has been read already, and must not queue behind those.
    pub fn has_pieces(&self) -> bool {
        !matches!(self.stage, Stage::SinglePiece(..) | Stage::Trailers | Stage::Ended)
    }

    /// The next data; `None` if none is left.
    fn poll_data(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Failure>> {
        let (data, next) = loop {
            match std::mem::replace(&mut self.stage, Stage::Ended) {
                Stage::SinglePiece(mut out, mut range, permit) => {
                    self.call.sent(1, self.len);
                    range.fill(&mut out, usize::MAX)?;
                    out.extend_from_slice(&self.tail);
                    let data = out.freeze();
                    let data = if let Some(permit) = permit { Arc::<Permit>::from(permit).attach(data) } else { data };
                    break (data, Stage::Trailers);
                }
                Stage::First(head, batches) => {
                    self.call.sent(1, self.len);
                    break (head, Stage::Idle(self.handle.shared.gauges.pins.hold(batches, AGE_MAX)));
                }
                Stage::Idle(source) => self.stage = Stage::Preparing(Box::pin(next_piece(self.handle.clone(), source))),
                Stage::Preparing(mut piece) => {
                    let Poll::Ready(outcome) = piece.as_mut().poll(context) else {
                        self.stage = Stage::Preparing(piece);
                        return Poll::Pending;
                    };
                    let (data, source) = outcome?;
                    break (data, source.map_or(Stage::Tail, Stage::Idle));
                }
                Stage::Tail => break (std::mem::take(&mut self.tail), Stage::Trailers),
                Stage::Trailers | Stage::Ended => return Poll::Ready(Ok(None)),
            }
        };
        self.stage = next;
        Poll::Ready(Ok(Some(data)))
    }
}

async fn next_piece(handle: Arc<MemberHandle>, source: Source) -> Result<Piece, Failure> {
    let mut batches = source.take().ok_or(Failure::Cut)?;
    let caller = batches.caller().clone();
    if batches.must_read() {
        let read = move || batches.read().map(|()| batches);
        batches = handle.shared.sharing.overload.readers.run(&caller, read).await??;
    }
    let piece = batches.take(PIECE_BYTES);
    if piece.len() == PIECE_BYTES {
        take_turn(&handle, caller).await;
    }
    if batches.is_finished() {
        return Ok((piece, None));
    }
    source.put_back(batches);
    Ok((piece, Some(source)))
}

/// Lets the thread look for new requests and serve them before each piece, however many responses have one ready.
/// A task holds the turn, since a body that its connection does not poll must not hold up the others.
async fn take_turn(handle: &MemberHandle, caller: CallerId) {
    let turns = handle.piece_turns.clone();
    let turn = tokio::spawn(async move {
        // No size is given, so the queue is never full. The memory budget bounds it.
        let _turn = turns.acquire(&caller, 1, 0).await;
        tokio::task::yield_now().await;
    });
    // It errs only if the thread is ending.
    let _ending = turn.await;
}

impl Body for RangeBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if this.is_end_stream() {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(match std::task::ready!(this.poll_data(context)) {
            Ok(Some(data)) => Ok(Frame::data(data)),
            Ok(None) => {
                this.call.end(Code::Ok as i32);
                Ok(Frame::trailers(framing::success()))
            }
            Err(failure) => {
                let failure = Status::from(failure);
                this.call.end(code_of(&failure));
                Err(failure)
            }
        }))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.stage, Stage::Ended)
    }
}
