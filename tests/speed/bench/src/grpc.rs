//! A small gRPC client on `h2`. It needs little processor time, since the load generator shares the machine with the servers.

use crate::BoxError;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderValue, Request};
use nonpoison::Mutex;
use prost::Message;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::io::{AsyncRead, AsyncWrite, BufReader, copy_bidirectional_with_sizes};
use tokio::net::TcpStream;

/// Before each message: a flag for compression, and the length.
const PREFIX_BYTES: usize = 5;
const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 8 << 20;
const BUFFER_BYTES: usize = 64 << 10;

/// A connection to a server, plain or with TLS.
pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

/// Host and port of a URL.
fn authority(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, authority)| authority)
}

/// Connects to a URL. For `https`, it accepts any certificate, and presents the [`ClientCertificate`] if there is one.
pub async fn dial(url: &str, protocol: &'static [u8]) -> Result<Box<dyn Socket>, BoxError> {
    secure(connect(url).await?, url, protocol).await
}

async fn connect(url: &str) -> Result<TcpStream, BoxError> {
    let socket = TcpStream::connect(authority(url)).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

/// Adds TLS if the URL asks for it.
async fn secure(
    socket: impl Socket + 'static,
    url: &str,
    protocol: &'static [u8],
) -> Result<Box<dyn Socket>, BoxError> {
    if !url.starts_with("https://") {
        return Ok(Box::new(socket));
    }
    Ok(Box::new(connector(protocol)?.connect(authority(url), socket).await?))
}

fn connector(protocol: &'static [u8]) -> Result<tls::Connector, BoxError> {
    let mut state = TLS_STATE.lock();
    if !state.connectors.contains_key(protocol) {
        let (cert, key) = state.certificate.clone().unwrap_or_default();
        let settings = tls::Settings { cert, key, skip_verify: true, ..Default::default() };
        state.connectors.insert(protocol, tls::Connector::new(&settings, &[protocol])?);
    }
    Ok(state.connectors[protocol].clone())
}

/// It belongs to the process, so that a URL is all that a load needs to know.
static TLS_STATE: Mutex<TlsState> = Mutex::new(TlsState::ANONYMOUS);

struct TlsState {
    /// The files of the certificate and of its key.
    certificate: Option<(PathBuf, PathBuf)>,
    /// By protocol. They are kept, since all connections of a load use the same one.
    connectors: BTreeMap<&'static [u8], tls::Connector>,
}

impl TlsState {
    const ANONYMOUS: TlsState = TlsState { certificate: None, connectors: BTreeMap::new() };
}

/// New connections present a certificate until this is dropped.
pub struct ClientCertificate(());

impl ClientCertificate {
    pub fn present(cert: PathBuf, key: PathBuf) -> Result<ClientCertificate, BoxError> {
        let mut state = TLS_STATE.lock();
        if state.certificate.is_some() {
            return Err("the certificate for another cluster is still in use".into());
        }
        *state = TlsState { certificate: Some((cert, key)), ..TlsState::ANONYMOUS };
        Ok(ClientCertificate(()))
    }
}

impl Drop for ClientCertificate {
    fn drop(&mut self) {
        *TLS_STATE.lock() = TlsState::ANONYMOUS;
    }
}

/// The name of HTTP/2 in ALPN.
const HTTP2_NAME: &[u8] = b"h2";

/// The headers of a request, reused for all requests to a method.
pub type Route = Request<()>;

/// A connection; cheap to clone.
#[derive(Clone)]
pub struct Connection {
    sender: SendRequest<Bytes>,
    /// Scheme, host and port.
    base: String,
    token: Option<HeaderValue>,
    drained_bytes: Arc<AtomicU64>,
}

impl Connection {
    /// Connects to a server: see [`dial`].
    pub async fn open(url: &str) -> Result<Connection, BoxError> {
        Connection::over(dial(url, HTTP2_NAME).await?, url).await
    }

    /// Like [`Connection::open`], for many calls at a time. `h2` makes a system call for each request with a value and for each
    /// few kilobytes that it reads. This connection sends all waiting requests with one, as Go's client does.
    pub async fn open_buffered(url: &str) -> Result<Connection, BoxError> {
        let mut socket = secure(BufReader::with_capacity(BUFFER_BYTES, connect(url).await?), url, HTTP2_NAME).await?;
        let (near, mut far) = tokio::io::duplex(BUFFER_BYTES);
        // If the connection breaks, its requests fail.
        tokio::spawn(async move {
            drop(copy_bidirectional_with_sizes(&mut socket, &mut far, BUFFER_BYTES, BUFFER_BYTES).await);
        });
        Connection::over(near, url).await
    }

    async fn over(line: impl Socket + 'static, url: &str) -> Result<Connection, BoxError> {
        let scheme = if url.starts_with("https://") { "https" } else { "http" };
        let base = format!("{scheme}://{}", authority(url));
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(STREAM_WINDOW).initial_connection_window_size(CONNECTION_WINDOW);
        let (sender, connection) = builder.handshake(line).await?;
        // If the connection breaks, its requests fail.
        tokio::spawn(async move { drop(connection.await) });
        Ok(Connection { sender, base, token: None, drained_bytes: Arc::default() })
    }

    /// The same connection with an authentication token, which its routes include.
    pub fn with_token(&self, token: &str) -> Result<Connection, BoxError> {
        Ok(Connection { token: Some(HeaderValue::from_str(token)?), ..self.clone() })
    }

    /// The route of a method, given as `/package.Service/Method`.
    pub fn route(&self, path: &str) -> Result<Route, BoxError> {
        let mut request = Request::post(format!("{}{path}", self.base));
        if let Some(token) = &self.token {
            request = request.header("token", token);
        }
        Ok(request.header("te", "trailers").header("content-type", "application/grpc").body(())?)
    }

    /// Makes a unary call and returns the encoded response.
    pub async fn call(&self, route: &Route, message: &impl Message) -> Result<Bytes, BoxError> {
        let mut sender = self.sender.clone().ready().await?;
        let (response, mut stream) = sender.send_request(route.clone(), false)?;
        stream.send_data(frame(message), true)?;
        let (head, mut body) = response.await?.into_parts();
        let mut message = BytesMut::new();
        while let Some(data) = body.data().await {
            let data = data?;
            body.flow_control().release_capacity(data.len())?;
            message.extend_from_slice(&data);
        }
        let trailers = body.trailers().await?;
        check(trailers.as_ref().unwrap_or(&head.headers))?;
        if message.len() < PREFIX_BYTES {
            return Err("no message".into());
        }
        message.advance(PREFIX_BYTES);
        Ok(message.freeze())
    }

    /// Makes a call and discards its response. Returns the number of bytes.
    pub async fn drain(&self, route: &Route, message: &impl Message) -> Result<usize, BoxError> {
        let mut sender = self.sender.clone().ready().await?;
        let (response, mut stream) = sender.send_request(route.clone(), false)?;
        stream.send_data(frame(message), true)?;
        let (head, mut body) = response.await?.into_parts();
        let mut bytes = 0;
        while let Some(data) = body.data().await {
            let data = data?;
            body.flow_control().release_capacity(data.len())?;
            bytes += data.len();
            self.drained_bytes.fetch_add(data.len() as u64, Ordering::Relaxed);
        }
        let trailers = body.trailers().await?;
        check(trailers.as_ref().unwrap_or(&head.headers))?;
        Ok(bytes)
    }

    /// The bytes that [`Connection::drain`] has discarded, also of calls that have not ended.
    pub fn drained_bytes(&self) -> u64 {
        self.drained_bytes.load(Ordering::Relaxed)
    }

    /// Opens a bidirectional stream.
    pub async fn stream(&self, route: &Route) -> Result<Stream, BoxError> {
        let mut sender = self.sender.clone().ready().await?;
        let (response, out) = sender.send_request(route.clone(), false)?;
        Ok(Stream { out, response: Some(response), incoming: None, buffer: BytesMut::new() })
    }
}

/// A bidirectional stream.
pub struct Stream {
    out: SendStream<Bytes>,
    response: Option<ResponseFuture>,
    incoming: Option<RecvStream>,
    buffer: BytesMut,
}

impl Stream {
    pub fn send(&mut self, message: &impl Message) -> Result<(), BoxError> {
        Ok(self.out.send_data(frame(message), false)?)
    }

    /// Sends a message and ends the requests.
    pub fn send_last(&mut self, message: &impl Message) -> Result<(), BoxError> {
        Ok(self.out.send_data(frame(message), true)?)
    }

    /// The next message; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BoxError> {
        if let Some(response) = self.response.take() {
            let (head, body) = response.await?.into_parts();
            if head.headers.contains_key("grpc-status") {
                check(&head.headers)?;
            }
            self.incoming = Some(body);
        }
        let body = self.incoming.as_mut().ok_or("the stream has ended")?;
        loop {
            if self.buffer.len() >= PREFIX_BYTES {
                let len = (&self.buffer[1..PREFIX_BYTES]).get_u32() as usize;
                if self.buffer.len() >= PREFIX_BYTES + len {
                    self.buffer.advance(PREFIX_BYTES);
                    return Ok(Some(self.buffer.split_to(len).freeze()));
                }
            }
            match body.data().await {
                Some(data) => {
                    let data = data?;
                    body.flow_control().release_capacity(data.len())?;
                    self.buffer.extend_from_slice(&data);
                }
                None => {
                    check(body.trailers().await?.as_ref().ok_or("no trailers")?)?;
                    return Ok(None);
                }
            }
        }
    }
}

/// Encodes a message with its prefix.
pub fn frame(message: &impl Message) -> Bytes {
    let len = message.encoded_len();
    let mut bytes = BytesMut::with_capacity(PREFIX_BYTES + len);
    bytes.put_u8(0);
    bytes.put_u32(len as u32);
    message.encode_raw(&mut bytes);
    bytes.freeze()
}

fn check(headers: &HeaderMap) -> Result<(), BoxError> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
    match text("grpc-status").as_str() {
        "0" => Ok(()),
        // Quorate escapes spaces, and etcd does not.
        status => Err(format!("code {status}: {}", text("grpc-message").replace("%20", " ")).into()),
    }
}
