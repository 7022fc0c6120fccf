//! `/api/snapshot`: the database as a download. A browser streams a response to disk only if it follows a link, and a
//! link can't carry a token in a header. So a `POST` with the token gets a ticket, and a `GET` redeems it.

use super::{Caller, Console};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use base64::Engine;
use futures_util::{StreamExt, stream};
use member::failure::status;
use nonpoison::Mutex;
use prost::Message;
use proto::calls::Method;
use proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use tonic::Status;
use web::gateway::Responses;
use web::with_type;

pub const PATH: &str = "/api/snapshot";
const TICKET_AGE_MAX: Duration = Duration::from_secs(30);
/// A further ticket displaces the oldest.
const TICKETS_MAX: usize = 16;
/// The SHA-256 that follows the database.
const CHECKSUM_BYTES: u64 = 32;

#[derive(Default)]
pub struct Tickets(Mutex<VecDeque<Ticket>>);

struct Ticket {
    /// With the secret.
    query: String,
    issued: Instant,
    /// The caller's credentials, which the download checks again.
    headers: HeaderMap,
    file_name: String,
}

impl Tickets {
    fn add(&self, ticket: Ticket) {
        let mut tickets = self.0.lock();
        tickets.truncate(TICKETS_MAX - 1);
        tickets.push_front(ticket);
    }

    fn redeem(&self, query: &str, now: Instant) -> Option<Ticket> {
        let mut tickets = self.0.lock();
        tickets.retain(|ticket| now.duration_since(ticket.issued) < TICKET_AGE_MAX);
        let index = tickets.iter().position(|ticket| ticket.query == query)?;
        tickets.remove(index)
    }
}

pub async fn issue_ticket(console: &Console, caller: &Caller) -> Result<Value, Status> {
    if let Err(refusal) = caller.credentials().require(&console.handle, Method::Snapshot.privilege()).await {
        return console.logged(caller, (Method::Snapshot, &()), Err(status(refusal))).await;
    }
    // A download has no way to say that the file may be old.
    console.handle.read_index().await.map_err(|error| {
        Status::unavailable(format!(
            "this member can't confirm that it is up to date ({}), so its snapshot may be old. Use another member, or \
             `etcdctl snapshot save --consistency=s`",
            error.text()
        ))
    })?;
    let mut secret = [0; 24];
    SystemRandom::new().fill(&mut secret).map_err(|_| Status::internal("the system gives no random numbers"))?;
    let query = format!("ticket={}", base64::engine::general_purpose::URL_SAFE.encode(secret));
    let file_name = format!("snapshot-{:x}-{}.db", console.handle.cluster_id(), runtime::clock::unix_millis() / 1000);
    let response = json!({ "url": format!("api/snapshot?{query}"), "file_name": file_name });
    console.shared.tickets.add(Ticket { query, issued: Instant::now(), headers: caller.headers.clone(), file_name });
    Ok(response)
}

pub async fn download(console: &Console, request: Request) -> Result<Response<Body>, Status> {
    let ticket = console.shared.tickets.redeem(request.uri().query().unwrap_or_default(), Instant::now());
    let Some(ticket) = ticket else {
        let why = "the link to the snapshot is used up or too old";
        console.log_refusal(&request, why).await;
        return Err(Status::permission_denied(why));
    };
    let caller = Caller { headers: ticket.headers, ..Caller::of(&request) };
    let mut responses = console.open(&caller, Method::Snapshot, &SnapshotRequest {}).await?;
    let first = next_part(&mut responses).await?.ok_or_else(|| Status::internal("the snapshot is empty"))?;
    // With the length, the browser shows progress, and discards a file that ends early.
    let length = first.blob.len() as u64 + first.remaining_bytes + CHECKSUM_BYTES;
    let rest = stream::try_unfold(responses, |mut responses| async move {
        Ok::<_, Status>(next_part(&mut responses).await?.map(|part| (part.blob, responses)))
    });
    let body = Body::from_stream(stream::iter([Ok(first.blob)]).chain(rest));
    let mut response = with_type(StatusCode::OK, "application/octet-stream", body);
    let disposition = HeaderValue::try_from(format!("attachment; filename=\"{}\"", ticket.file_name));
    response.headers_mut().insert(header::CONTENT_DISPOSITION, disposition.expect("letters and digits"));
    response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
    Ok(response)
}

async fn next_part(responses: &mut Responses) -> Result<Option<SnapshotResponse>, Status> {
    let part = responses.next().await?.map(SnapshotResponse::decode);
    part.transpose().map_err(|error| Status::internal(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tickets_are_few_short_lived_and_good_once() {
        let (tickets, issued) = (Tickets::default(), Instant::now());
        for number in 0..=TICKETS_MAX {
            tickets.add(Ticket { query: number.to_string(), issued, headers: HeaderMap::new(), file_name: "".into() });
        }
        assert!(tickets.redeem("0", issued).is_none(), "displaced");
        assert!(tickets.redeem("1", issued).is_some());
        assert!(tickets.redeem("1", issued).is_none(), "used");
        assert!(tickets.redeem("2", issued + TICKET_AGE_MAX).is_none(), "too old");
    }
}
