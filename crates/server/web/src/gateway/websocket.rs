//! Gateway calls over WebSocket. Each text message of the client is a part of the request, and each message of the
//! server is a line of the response.

use super::call::Call;
use super::requests::{Source, text_bytes_max};
use super::{Gateway, lines, metadata};
use access::connection::{GatewayName, common_name};
use axum::body::Body;
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::extract::{FromRequestParts, Request};
use axum::http::{HeaderMap, HeaderValue, Method, Response, Version, header};
use axum::response::IntoResponse;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, SplitStream};
use futures_util::{SinkExt, StreamExt};
use httpserver::ConnectionState;
use std::sync::Arc;
use tokio::sync::mpsc;
use tonic::Status;

/// The subprotocol that carries a token.
const BEARER: &str = "Bearer";
/// The cookie that may carry the token instead.
const COOKIE: &str = "token";
/// How many messages may wait for the call to read them.
const PENDING_MAX: usize = 1;

/// Reports whether the client requests an upgrade.
pub fn is_upgrade(request: &Request) -> bool {
    let names = |header, word: &str| {
        let values = request.headers().get_all(header).into_iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).any(|value| value.trim().eq_ignore_ascii_case(word))
    };
    request.method() == Method::GET
        && request.version() == Version::HTTP_11
        && names(header::CONNECTION, "upgrade")
        && names(header::UPGRADE, "websocket")
}

/// Accepts the connection and runs the call on it.
pub async fn upgrade(
    gateway: &Gateway,
    method: Option<&'static protojson::table::Method>,
    request: Request,
) -> Response<Body> {
    let peer =
        request.extensions().get::<Arc<ConnectionState>>().cloned().unwrap_or_else(|| ConnectionState::new(None));
    let (mut parts, _) = request.into_parts();
    let upgrade = match WebSocketUpgrade::from_request_parts(&mut parts, &()).await {
        Ok(upgrade) => upgrade,
        Err(refusal) => return refusal.into_response(),
    };
    if let Some(token) = token(&parts.headers) {
        parts.headers.insert(header::AUTHORIZATION, token);
    }
    let metadata = match metadata::of(&parts.headers) {
        Ok(metadata) => metadata,
        Err(status) => return gateway.dialect.error(&status),
    };
    let name = common_name(&parts.extensions).map(GatewayName);
    let (gateway, mut held) = (gateway.clone(), peer.hold_open());
    let bytes_max = text_bytes_max(gateway.services.receive_bytes_max());
    let upgrade = upgrade.max_message_size(bytes_max).max_frame_size(bytes_max).protocols([BEARER]);
    upgrade.on_upgrade(move |socket| async move {
        let call = method.map(|method| Call { method, metadata, peer, name, is_read_only: gateway.is_read_only });
        tokio::select! {
            () = gateway.run_on_socket(call, socket) => {}
            () = held.closed() => {}
        }
    })
}

/// The token from the subprotocol or cookie: browsers can't set headers on a WebSocket.
fn token(headers: &HeaderMap) -> Option<HeaderValue> {
    let text = |header| headers.get(header).and_then(|value: &HeaderValue| value.to_str().ok());
    let offered = text(header::SEC_WEBSOCKET_PROTOCOL).and_then(|offered| offered.split_once("Bearer,"));
    let cookie = text(header::COOKIE).and_then(|cookies| {
        let pairs = cookies.split(';').filter_map(|pair| pair.trim().split_once('='));
        pairs.filter(|(name, _)| *name == COOKIE).map(|(_, value)| value).next()
    });
    let token = offered.map(|(_, token)| token.trim()).or(cookie).filter(|token| !token.is_empty())?;
    HeaderValue::try_from(format!("{BEARER} {token}")).ok()
}

impl Gateway {
    /// Runs a call until it ends, the client leaves or the process stops.
    async fn run_on_socket(&self, call: Option<Call>, socket: WebSocket) {
        let (mut outgoing, mut incoming) = socket.split();
        let (sender, receiver) = mpsc::channel(PENDING_MAX);
        let mut sender = Some(sender);
        // A stream ends by itself when the process stops, but a unary call may wait for its request forever.
        let is_unary = call.as_ref().is_none_or(|call| !call.method.server_streams);
        let mut lines = self.lines_of(call, receiver);
        loop {
            let line = tokio::select! {
                line = lines.next() => line,
                () = forward(&mut incoming, &mut sender) => break,
                () = self.handle.stopped(), if is_unary => break,
            };
            let Some(line) = line else { break };
            let text = String::from_utf8_lossy(line.trim_ascii_end()).into_owned();
            if outgoing.send(Message::Text(text.into())).await.is_err() {
                return;
            }
        }
        // Close errors do not matter: the client may have left already.
        let _closed = outgoing.close().await;
    }

    /// The response lines of a call.
    fn lines_of(&self, call: Option<Call>, receiver: mpsc::Receiver<Bytes>) -> BoxStream<'static, Bytes> {
        let Some(call) = call else {
            return stream::once(std::future::ready(self.dialect.not_found_body().into())).boxed();
        };
        let source: Source =
            stream::unfold(receiver, |mut receiver| async move { Some((Ok(receiver.recv().await?), receiver)) })
                .boxed();
        let (services, dialect) = (self.services.clone(), self.dialect);
        if call.method.server_streams {
            let open = async move {
                match call.open(&services, source).await {
                    Ok(responses) => lines(responses, dialect).boxed(),
                    Err(status) => stream::once(std::future::ready(dialect.error_body(&status).into())).boxed(),
                }
            };
            return stream::once(open).flatten().boxed();
        }
        let unary = async move {
            let response: Result<Vec<u8>, Status> = call.unary(&services, source).await;
            response.unwrap_or_else(|status| dialect.error_body(&status).into_bytes()).into()
        };
        stream::once(unary).boxed()
    }
}

/// Forwards messages to the call, no faster than it reads them. Resolves when the client has left.
async fn forward(incoming: &mut SplitStream<WebSocket>, sender: &mut Option<mpsc::Sender<Bytes>>) {
    loop {
        // After the call has stopped reading, messages are discarded, but the end of the connection is still noticed.
        let permit = match sender {
            Some(sender) => sender.clone().reserve_owned().await.ok(),
            None => None,
        };
        if permit.is_none() {
            *sender = None;
        }
        let text = match incoming.next().await {
            Some(Ok(message @ (Message::Text(_) | Message::Binary(_)))) => message.into_data(),
            Some(Ok(Message::Ping(_) | Message::Pong(_))) => continue,
            Some(Ok(Message::Close(_)) | Err(_)) | None => return,
        };
        if let Some(permit) = permit {
            permit.send(text);
        }
    }
}
