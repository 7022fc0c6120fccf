//! The text of a response, in pieces: one line for each message of a stream, and one for an error at its end.

use super::dialect::Dialect;
use super::responses::{Piece, Responses};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use member::context::MemberContext;
use memory_budget::{Account, STALL_TIME};
use protojson::Escape;
use std::sync::Arc;
use tokio::time::timeout;
use tonic::Status;

/// A line is sent as one chunk if it takes at most the budget divided by this number.
const CHUNK_PART: usize = 8;

/// An error comes only within a line, and must break off the response.
pub type Lines = BoxStream<'static, Result<Piece, Status>>;

pub fn one(line: String) -> Lines {
    stream::iter([Ok(whole(line))]).boxed()
}

fn whole(line: String) -> Piece {
    Piece { json: line.into_bytes(), is_first: true, missing_bytes: 0 }
}

/// The message of a unary call, of which `first` was read.
pub fn of_unary(first: Piece, responses: Responses) -> Lines {
    let rest = stream::try_unfold(responses, |mut responses| async move {
        if responses.is_within_message() { Ok(Some((responses.next_of_unary().await?, responses))) } else { Ok(None) }
    });
    stream::iter([Ok(first)]).chain(rest).boxed()
}

/// The next piece of a stream's lines.
pub async fn next(responses: &mut Responses) -> Result<Option<Piece>, Status> {
    let Some(piece) = responses.next_piece(Escape::Html).await? else { return Ok(None) };
    let before: &[u8] = if piece.is_first { b"{\"result\":" } else { b"" };
    let after: &[u8] = if piece.is_last() { b"}\n" } else { b"" };
    Ok(Some(Piece { json: [before, &piece.json, after].concat(), ..piece }))
}

pub fn of_stream(responses: Responses, dialect: Dialect) -> Lines {
    let next = move |responses: Option<Responses>| async move {
        let mut responses = responses?;
        let is_within_line = responses.is_within_message();
        Some(match next(&mut responses).await.transpose()? {
            Ok(piece) => (Ok(piece), Some(responses)),
            Err(status) if is_within_line => (Err(status), None),
            Err(status) => (Ok(whole(dialect.stream_error(&status))), None),
        })
    };
    stream::unfold(Some(responses), next).boxed()
}

/// Joins the pieces of each line. Some clients of HTTP/1, such as etcd3gw, parse each chunk as a message.
pub fn in_chunks(
    lines: Lines,
    shared: Arc<MemberContext>,
    account: Account,
) -> BoxStream<'static, Result<Bytes, Status>> {
    let next = |(mut lines, shared, account): (Lines, Arc<MemberContext>, Account)| async move {
        let Some(piece) = lines.next().await.transpose()? else { return Ok(None) };
        let chunk = rest_of_line(piece, &mut lines, &shared, &account).await?;
        Ok(Some((chunk, (lines, shared, account))))
    };
    stream::try_unfold((lines, shared, account), next).boxed()
}

async fn rest_of_line(
    first: Piece,
    lines: &mut Lines,
    shared: &MemberContext,
    account: &Account,
) -> Result<Bytes, Status> {
    let bytes = first.json.len() + first.missing_bytes / 2 * 3;
    let is_too_long = account.ledger().budget_bytes().is_some_and(|budget| bytes > budget / CHUNK_PART);
    if !first.is_first || first.is_last() || is_too_long {
        return Ok(first.json.into());
    }
    // The events may have to wait for memory too. So the line leaves as much free, and then counts as a buffer.
    // This call holds memory while it waits, and so may all others. A line in pieces is better than that deadlock.
    let Ok(reserved) = timeout(STALL_TIME, shared.overload().reserve(account, 2 * bytes)).await else {
        return Ok(first.json.into());
    };
    let mut memory = account.buffer();
    memory.set(bytes);
    drop(reserved);
    let (mut is_complete, mut line) = (false, first.json);
    line.reserve_exact(bytes - line.len());
    while !is_complete && let Ok(Some(piece)) = timeout(STALL_TIME, lines.next()).await {
        let piece = piece?;
        is_complete = piece.is_last();
        line.extend(piece.json);
        memory.set(line.capacity());
    }
    Ok(Arc::new(memory).attach(line.into()))
}
