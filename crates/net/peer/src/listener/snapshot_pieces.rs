//! The handler for the steps of [`crate::wire::pieces`]. It feeds the handler of whole snapshots, which outlives the
//! connections.

use bytes::Bytes;
use http::{HeaderMap, Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use nonpoison::MutexGuard;
use tokio::sync::{mpsc, watch};

use super::response::{self, Response};
use super::snapshot::{self, SnapshotInput};
use super::{RequestContext, body, raft};
use crate::wire::pieces::{self, PIECE_BYTES, Step};

/// The snapshot that is being received, or the last one.
#[derive(Clone)]
pub(crate) struct Transfer {
    name: String,
    /// The step that is expected; `None` after the end.
    next_piece: Option<u64>,
    /// `None` marks the end.
    pieces: mpsc::Sender<Option<Bytes>>,
    /// Status and text of the response to the whole snapshot.
    outcome: watch::Receiver<Option<(StatusCode, String)>>,
}

fn current(context: &RequestContext) -> MutexGuard<'_, Option<Transfer>> {
    context.shared.transfer.lock()
}

/// `rest` is the end of the path.
pub(super) async fn receive(context: &RequestContext, request: Request<Incoming>, rest: &str) -> Response {
    try_receive(context, request, rest).await.unwrap_or_else(response::with_close)
}

async fn try_receive(context: &RequestContext, request: Request<Incoming>, rest: &str) -> Result<Response, Response> {
    let (head, body) = request.into_parts();
    raft::check_compatibility(&context.shared, &head.headers)?;
    let step = rest.split_once('/').and_then(|(name, step)| Some((name, Step::parse(step)?)));
    let (name, step) = step.ok_or_else(|| response::text(StatusCode::NOT_FOUND, "invalid path"))?;
    let piece = match step {
        Step::Begin => {
            *current(context) = Some(begin(context, name, head.headers));
            return Ok(accepted());
        }
        Step::Cancel => {
            current(context).take_if(|transfer| transfer.name == name);
            return Ok(accepted());
        }
        Step::Piece(number) => Some((number, read_piece(context, body).await?)),
        Step::End => None,
    };
    let transfer = current(context).clone().filter(|transfer| transfer.name == name).ok_or_else(unknown)?;
    let Transfer { pieces, mut outcome, .. } = transfer;
    // Without room the handler has ended, and its outcome says why.
    if let Ok(room) = pieces.reserve_owned().await {
        // Nothing is awaited from here on, so a piece counts exactly if it was passed on.
        let mut current = current(context);
        let expected = &mut current.as_mut().filter(|transfer| transfer.name == name).ok_or_else(unknown)?.next_piece;
        match (piece, *expected) {
            (Some((number, bytes)), Some(next)) if number == next => {
                room.send(Some(bytes));
                *expected = Some(next + 1);
                return Ok(accepted());
            }
            (Some((number, _)), Some(next)) if number < next => return Ok(accepted()),
            (Some(_), _) => return Err(response::text(StatusCode::CONFLICT, "the piece is out of order")),
            (None, Some(_)) => {
                room.send(None);
                *expected = None;
            }
            (None, None) => {}
        }
    }
    let outcome = outcome.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
    match outcome.ok_or_else(unknown)? {
        (StatusCode::NO_CONTENT, _) => Ok(response::no_content()),
        (status, text) => Err(response::text(status, text.trim_end())),
    }
}

fn begin(context: &RequestContext, name: &str, headers: HeaderMap) -> Transfer {
    let ((pieces, input), (report, outcome)) = (mpsc::channel(1), watch::channel(None));
    let context = context.clone();
    tokio::spawn(async move {
        let (head, body) = snapshot::receive(&context, &headers, SnapshotInput::Pieces(input)).await.into_parts();
        let Ok(text) = body.collect().await;
        report.send_replace(Some((head.status, String::from_utf8_lossy(&text.to_bytes()).into_owned())));
    });
    Transfer { name: name.to_owned(), next_piece: Some(0), pieces, outcome }
}

async fn read_piece(context: &RequestContext, body: Incoming) -> Result<Bytes, Response> {
    // This status makes the sender repeat the piece.
    let broken = |error: &dyn std::fmt::Display| response::text(StatusCode::REQUEST_TIMEOUT, &error.to_string());
    let frame = body::read(&context.shared, body, 2 * PIECE_BYTES).await.map_err(|error| broken(&error))?;
    let piece = tokio::task::spawn_blocking(move || pieces::decompress(&frame)).await;
    piece.map_err(|error| broken(&error))?.map_err(|error| broken(&error))
}

fn accepted() -> Response {
    response::text(StatusCode::ACCEPTED, "")
}

fn unknown() -> Response {
    response::text(StatusCode::CONFLICT, "the receiver has restarted, or has begun another snapshot")
}
