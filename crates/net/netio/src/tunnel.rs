//! Connections through HTTP and SOCKS proxies.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{Request, Uri};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::client::legacy::connect::proxy::SocksV5;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, ReadBuf};
use tower::{ServiceExt, service_fn};

use crate::{DialError, Duplex, OutboundProxy, ProxyProtocol, connect_tcp};

type BoxError = Box<dyn Error + Send + Sync>;

impl OutboundProxy {
    /// Opens a TCP connection to the proxy itself.
    pub async fn connect(&self) -> Result<Box<dyn Duplex>, DialError> {
        Ok(Box::new(connect_tcp(&join_host_port(&self.host, self.port), None).await?))
    }

    /// Turns a connection to the proxy into one to the host. The proxy resolves the host's name.
    pub async fn tunnel(&self, io: Box<dyn Duplex>, host: &str, port: u16) -> Result<Box<dyn Duplex>, DialError> {
        let destination = join_host_port(host, port);
        let tunnel = match self.protocol {
            ProxyProtocol::Socks5 => self.socks_tunnel(io, &destination).await,
            ProxyProtocol::Http | ProxyProtocol::Https => self.http_tunnel(io, &destination).await,
        };
        tunnel.map_err(|error| {
            let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
            DialError::of_proxy(format!("{self} did not connect to {destination}: {error}{cause}"))
        })
    }

    /// This is an upgrade by `hyper` itself. The `Tunnel` of `hyper-util` hides the status of a refusal, fails on a long
    /// response that Go accepts, and drops what a server sends right behind it.
    async fn http_tunnel(&self, io: Box<dyn Duplex>, destination: &str) -> Result<Box<dyn Duplex>, BoxError> {
        let mut request = Request::connect(destination).header(HOST, destination);
        if let Some(authorization) = self.authorization() {
            request = request.header(PROXY_AUTHORIZATION, authorization);
        }
        let request = request.body(Empty::<Bytes>::new())?;
        let (mut sender, connection) =
            http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(io)).await?;
        let upgrade = async {
            let response = sender.send_request(request).await?;
            if !response.status().is_success() {
                return Err(BoxError::from(response.status().to_string()));
            }
            Ok(hyper::upgrade::on(response).await?)
        };
        let driving = async { Ok(connection.with_upgrades().await?) };
        let (upgraded, ()) = tokio::try_join!(biased; upgrade, driving)?;
        Ok(Box::new(TokioIo::new(upgraded)))
    }

    async fn socks_tunnel(&self, io: Box<dyn Duplex>, destination: &str) -> Result<Box<dyn Duplex>, BoxError> {
        let (reader, writer) = tokio::io::split(io);
        // The library wants to open the connection itself. It gets the open one, so it needs no address of the proxy.
        let mut io = Some(TokioIo::new(tokio::io::join(ByteByByte(reader), writer)));
        let connected = service_fn(move |_: Uri| std::future::ready(io.take().ok_or(io::Error::other("it is in use"))));
        let mut socks = SocksV5::new(Uri::default(), connected);
        if let Some((name, password)) = self.user.clone() {
            socks = socks.with_auth(name, password);
        }
        let destination: Uri = format!("http://{destination}").parse()?;
        let handshake: BoxFuture<'static, _> = Box::pin(socks.oneshot(destination));
        let (ByteByByte(reader), writer) = handshake.await?.into_inner().into_inner();
        Ok(reader.unsplit(writer))
    }
}

/// `host:port`, with brackets around an IPv6 address.
pub fn join_host_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Reads one byte at a time. The SOCKS client drops whatever it reads beyond the proxy's response, and a server of HTTP/2 may
/// send its preface right behind that.
struct ByteByByte<R>(R);

impl<R: AsyncRead + Unpin> AsyncRead for ByteByByte<R> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut byte = ReadBuf::new(buffer.initialize_unfilled_to(buffer.remaining().min(1)));
        ready!(Pin::new(&mut self.0).poll_read(cx, &mut byte))?;
        let count = byte.filled().len();
        buffer.advance(count);
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    /// Simulates a proxy, which expects the first bytes of each pair and responds with the second. Returns what
    /// then arrives through the tunnel.
    async fn simulate_proxy(script: &[(&[u8], &[u8])], proxy: &str) -> Result<String, String> {
        let (client, mut server) = duplex(1024);
        let proxy = OutboundProxy::parse(proxy).unwrap();
        let connecting = async {
            let mut tunnel = proxy.tunnel(Box::new(client), "h.test", 443).await.map_err(|why| why.to_string())?;
            let mut received = String::new();
            tunnel.read_to_string(&mut received).await.unwrap();
            Ok(received)
        };
        let responding = async {
            for (expected, response) in script {
                let mut request = vec![0; expected.len()];
                server.read_exact(&mut request).await.unwrap();
                assert_eq!(request, *expected, "{:?}", String::from_utf8_lossy(&request));
                server.write_all(response).await.unwrap();
            }
            drop(server);
        };
        tokio::join!(connecting, responding).0
    }

    #[tokio::test]
    async fn socks_proxies_connect_by_name() {
        let connect = b"\x05\x01\x00\x03\x06h.test\x01\xbb";
        let done: &[u8] = b"\x05\x00\x00\x03\x01x\x00\x01early";
        assert_eq!(simulate_proxy(&[(&[5, 1, 0], &[5, 0]), (connect, done)], "socks5://p").await.unwrap(), "early");
        let login: &[(&[u8], &[u8])] = &[(&[5, 1, 2], &[5, 2]), (b"\x01\x02me\x01x", &[1, 0]), (connect, done)];
        assert_eq!(simulate_proxy(login, "socks5://me:x@p").await.unwrap(), "early");
        let refusal = [5, 2, 0, 1, 0, 0, 0, 0, 0, 0];
        let refused = simulate_proxy(&[(&[5, 1, 0], &[5, 0]), (connect, &refusal)], "socks5://p").await;
        assert_eq!(
            refused.unwrap_err(),
            "socks5://p:1080 did not connect to h.test:443: SOCKS error: connection not allowed"
        );
        let no_method = simulate_proxy(&[(&[5, 1, 0], &[5, 255])], "socks5://p").await;
        assert!(no_method.unwrap_err().contains("authentication"));
    }

    #[tokio::test]
    async fn http_proxies_open_tunnels() {
        let connect = b"CONNECT h.test:443 HTTP/1.1\r\nHost: h.test:443\r\n\r\n";
        let opened = simulate_proxy(&[(connect, b"HTTP/1.0 200 OK\r\nVia: x\r\n\r\nearly")], "p").await;
        assert_eq!(opened.unwrap(), "early");
        let long = format!("HTTP/1.1 200 OK\r\nVia: {}\r\n\r\nearly", "x".repeat(20_000));
        assert_eq!(simulate_proxy(&[(connect, long.as_bytes())], "p").await.unwrap(), "early");
        for (response, why) in [
            (&b"HTTP/1.1 403 Forbidden\r\n\r\n"[..], "403 Forbidden"),
            (b"HTTP/1.1 407 Who\r\n\r\n", "407 Proxy Authentication Required"),
            (b"junk\r\n\r\n", "invalid HTTP version parsed"),
            (b"HTTP/1.1 200", "connection closed before message completed"),
        ] {
            let error = simulate_proxy(&[(connect, response)], "p").await.unwrap_err();
            assert_eq!(error, format!("http://p:80 did not connect to h.test:443: {why}"));
        }
    }
}
