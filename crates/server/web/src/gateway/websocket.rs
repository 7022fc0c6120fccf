//! Gateway calls over WebSocket. Each text message of the client is a part of the request, and each message of the
//! server is a line of the response. A long line is sent in several frames.

use super::call::Call;
use super::lines::{self, Lines};
use super::requests::{Source, text_bytes_max};
use super::responses::Piece;
use super::short_frames::{FRAGMENT_BYTES, ShortFrames};
use super::{Gateway, metadata};
use crate::{TEXT, peer_of, with_type};
use access::connection::{GatewayName, common_name};
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Version, header};
use bytes::Bytes;
use futures_util::stream::{self, SplitStream};
use futures_util::{FutureExt, SinkExt, StreamExt};
use httpserver::ConnectionState;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use memory_budget::SMALL_BYTES;
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

type WebSocket = WebSocketStream<ShortFrames<TokioIo<Upgraded>>>;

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
    let peer = peer_of(request.extensions());
    let (mut parts, _) = request.into_parts();
    let response = match accept(&parts.headers) {
        Ok(response) => response,
        Err(why) => return with_type(StatusCode::BAD_REQUEST, TEXT, why.to_string()),
    };
    let Some(upgrade) = parts.extensions.remove::<OnUpgrade>() else {
        return with_type(StatusCode::UPGRADE_REQUIRED, TEXT, "this connection can't be upgraded");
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
    let config = WebSocketConfig::default().read_buffer_size(FRAGMENT_BYTES).max_message_size(Some(bytes_max));
    tokio::spawn(async move {
        // This fails if the client has left.
        let Ok(upgraded) = upgrade.await else { return };
        let stream = ShortFrames::new(TokioIo::new(upgraded), bytes_max);
        let socket = WebSocket::from_raw_socket(stream, Role::Server, Some(config)).await;
        let is_read_only = gateway.is_read_only;
        let call = method.map(|method| Call { method, metadata, peer: peer.clone(), name, is_read_only });
        tokio::select! {
            () = gateway.run_on_socket(call, socket, &peer) => {}
            () = held.closed() => {}
        }
    });
    response
}

#[derive(Debug, thiserror::Error)]
enum HandshakeError {
    #[error("the header Sec-WebSocket-Key is missing")]
    NoKey,
    #[error("the header Sec-WebSocket-Version must be 13")]
    Version,
}

/// The response that completes the handshake.
fn accept(request: &HeaderMap) -> Result<Response<Body>, HandshakeError> {
    let key = request.get(header::SEC_WEBSOCKET_KEY).ok_or(HandshakeError::NoKey)?;
    if request.get(header::SEC_WEBSOCKET_VERSION).is_none_or(|version| version != "13") {
        return Err(HandshakeError::Version);
    }
    let mut response = Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(header::CONNECTION, "upgrade")
        .header(header::UPGRADE, "websocket")
        .header(header::SEC_WEBSOCKET_ACCEPT, derive_accept_key(key.as_bytes()));
    let offered = request.get_all(header::SEC_WEBSOCKET_PROTOCOL).into_iter().filter_map(|value| value.to_str().ok());
    if offered.flat_map(|value| value.split(',')).any(|protocol| protocol.trim() == BEARER) {
        response = response.header(header::SEC_WEBSOCKET_PROTOCOL, BEARER);
    }
    Ok(response.body(Body::empty()).expect("the headers are valid"))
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
    async fn run_on_socket(&self, call: Option<Call>, socket: WebSocket, peer: &ConnectionState) {
        let (mut outgoing, mut incoming) = socket.split();
        let (sender, receiver) = mpsc::channel(PENDING_MAX);
        let mut sender = Some(sender);
        // A stream ends by itself when the process stops, but a unary call may wait for its request forever.
        let is_unary = call.as_ref().is_none_or(|call| !call.method.server_streams);
        let mut lines = self.lines_of(call, receiver);
        let mut unsent_bytes = 0;
        loop {
            // Lines that are ready together leave in one write.
            let ready = if (1..SMALL_BYTES).contains(&unsent_bytes) { lines.next().now_or_never() } else { None };
            if ready.is_none() && std::mem::take(&mut unsent_bytes) > 0 && outgoing.flush().await.is_err() {
                return;
            }
            let line = match ready {
                Some(line) => line,
                None => tokio::select! {
                    line = lines.next() => line,
                    () = forward(&mut incoming, &mut sender, peer) => break,
                    () = self.handle.stopped(), if is_unary => break,
                },
            };
            let Some(Ok(piece)) = line else { break };
            let (is_last, Piece { mut json, is_first, .. }) = (piece.is_last(), piece);
            unsent_bytes += json.len().max(1);
            json.pop_if(|last| is_last && *last == b'\n');
            let frame = Frame::message(json, OpCode::Data(if is_first { Data::Text } else { Data::Continue }), is_last);
            if outgoing.feed(Message::Frame(frame)).await.is_err() {
                return;
            }
        }
        // Close errors do not matter: the client may have left already.
        let _closed = outgoing.close().await;
    }

    /// The response lines of a call.
    fn lines_of(&self, call: Option<Call>, receiver: mpsc::Receiver<Bytes>) -> Lines {
        let Some(call) = call else {
            return lines::one(self.dialect.not_found_body());
        };
        let source: Source =
            stream::unfold(receiver, |mut receiver| async move { Some((Ok(receiver.recv().await?), receiver)) })
                .boxed();
        let (services, dialect) = (self.services.clone(), self.dialect);
        let open = async move {
            let lines = if call.method.server_streams {
                call.open(&services, source).await.map(|responses| lines::of_stream(responses, dialect))
            } else {
                call.unary(&services, source, None).await.map(|(first, responses)| lines::of_unary(first, responses))
            };
            lines.unwrap_or_else(|status| lines::one(dialect.error_body(&status)))
        };
        stream::once(open).flatten().boxed()
    }
}

/// Forwards messages to the call, no faster than it reads them. Resolves when the client has left.
async fn forward(
    incoming: &mut SplitStream<WebSocket>,
    sender: &mut Option<mpsc::Sender<Bytes>>,
    peer: &ConnectionState,
) {
    loop {
        // After the call has stopped reading, messages are discarded, but the end of the connection is still noticed.
        let permit = match sender {
            Some(sender) => sender.clone().reserve_owned().await.ok(),
            None => None,
        };
        if permit.is_none() {
            *sender = None;
        }
        let message = incoming.next().await;
        peer.note_request();
        let text = match message {
            Some(Ok(message @ (Message::Text(_) | Message::Binary(_)))) => message.into_data(),
            Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => continue,
            Some(Ok(Message::Close(_)) | Err(_)) | None => return,
        };
        if let Some(permit) = permit {
            permit.send(text);
        }
    }
}
