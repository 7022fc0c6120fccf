//! Connections through HTTP and SOCKS proxies.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{DialError, Duplex, OutboundProxy, ProxyProtocol, connect_tcp};

/// The maximum size of a proxy's response to `CONNECT`.
const PROXY_HEAD_BYTES_MAX: usize = 16 << 10;

impl OutboundProxy {
    /// Opens a TCP connection to the proxy itself.
    pub async fn connect(&self) -> Result<Box<dyn Duplex>, DialError> {
        Ok(Box::new(connect_tcp(&join_host_port(&self.host, self.port), None).await?))
    }

    /// Turns a connection to the proxy into one to the host. The proxy resolves the host's name.
    pub async fn tunnel(&self, io: Box<dyn Duplex>, host: &str, port: u16) -> Result<Box<dyn Duplex>, DialError> {
        match self.protocol {
            ProxyProtocol::Socks5 => socks_tunnel(io, self, host, port).await,
            ProxyProtocol::Http | ProxyProtocol::Https => http_tunnel(io, self, host, port).await,
        }
    }
}

/// `host:port`, with brackets around an IPv6 address.
pub fn join_host_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn io_error(why: &io::Error) -> DialError {
    DialError::of_proxy(gotext::io_error_text(why))
}

/// Requests a connection to the destination from an HTTP proxy (`CONNECT`).
async fn http_tunnel(
    mut io: Box<dyn Duplex>,
    proxy: &OutboundProxy,
    host: &str,
    port: u16,
) -> Result<Box<dyn Duplex>, DialError> {
    let authority = join_host_port(host, port);
    let mut head = format!("CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n");
    if let Some(authorization) = proxy.authorization() {
        head.push_str(&format!("Proxy-Authorization: {authorization}\r\n"));
    }
    head.push_str("\r\n");
    io.write_all(head.as_bytes()).await.map_err(|why| io_error(&why))?;
    let mut received = Vec::new();
    // Reads single bytes, because a server of HTTP/2 may send its preface right behind the response.
    while !received.ends_with(b"\r\n\r\n") {
        if received.len() >= PROXY_HEAD_BYTES_MAX
            || (&mut io).take(1).read_buf(&mut received).await.map_err(|why| io_error(&why))? == 0
        {
            return Err(DialError::of_proxy(format!("{proxy} sent no response to CONNECT")));
        }
    }
    let mut headers = [httparse::EMPTY_HEADER; 64];
    let mut response = httparse::Response::new(&mut headers);
    match (response.parse(&received), response.code) {
        (Ok(_), Some(200..=299)) => Ok(io),
        (Ok(_), Some(code)) => Err(DialError::of_proxy(format!(
            "{proxy} refused CONNECT {authority}: {code} {}",
            response.reason.unwrap_or_default()
        ))),
        _ => Err(DialError::of_proxy(format!("{proxy} sent an invalid response to CONNECT"))),
    }
}

/// Requests a connection to the destination from a SOCKS proxy (RFC 1928, 1929).
async fn socks_tunnel(
    mut io: Box<dyn Duplex>,
    proxy: &OutboundProxy,
    host: &str,
    port: u16,
) -> Result<Box<dyn Duplex>, DialError> {
    const NO_AUTHENTICATION: u8 = 0;
    const PASSWORD: u8 = 2;
    let refused = |what: &str| DialError::of_proxy(format!("{proxy} {what}"));
    let exchange = async {
        let method = if proxy.user.is_some() { PASSWORD } else { NO_AUTHENTICATION };
        io.write_all(&[5, 1, method]).await?;
        let mut chosen = [0; 2];
        io.read_exact(&mut chosen).await?;
        if chosen != [5, method] {
            return Ok(Err(refused("requires a different authentication method")));
        }
        if let Some((name, password)) = &proxy.user {
            io.write_all(&[&[1], &*length_prefixed(name), &*length_prefixed(password)].concat()).await?;
            io.read_exact(&mut chosen).await?;
            if chosen[1] != 0 {
                return Ok(Err(refused("refused the user name or password")));
            }
        }
        io.write_all(&[&[5, 1, 0, 3], &*length_prefixed(host), &port.to_be_bytes()].concat()).await?;
        let mut head = [0; 4];
        io.read_exact(&mut head).await?;
        if head[1] != 0 {
            return Ok(Err(refused(&format!(
                "refused the connection to {} (code {})",
                join_host_port(host, port),
                head[1]
            ))));
        }
        let length = match head[3] {
            1 => 4,
            4 => 16,
            _ => usize::from(io.read_u8().await?),
        };
        io.read_exact(&mut vec![0; length + 2]).await?;
        io::Result::Ok(Ok(()))
    };
    exchange.await.map_err(|why| io_error(&why))??;
    Ok(io)
}

/// A text after its length, which is a single byte. Texts are truncated to 255 bytes.
fn length_prefixed(text: &str) -> Vec<u8> {
    let bytes = &text.as_bytes()[..text.len().min(255)];
    let mut prefixed = vec![u8::try_from(bytes.len()).unwrap_or(u8::MAX)];
    prefixed.extend_from_slice(bytes);
    prefixed
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    /// Simulates a proxy, which expects the first bytes of each pair and responds with the second.
    async fn simulate_proxy(script: &[(&[u8], &[u8])], proxy: &str) -> Result<(), String> {
        let (client, mut server) = duplex(1024);
        let proxy = OutboundProxy::parse(proxy).unwrap();
        let connecting = async {
            let reached = proxy.tunnel(Box::new(client), "h.test", 443).await;
            reached.map(drop).map_err(|why| why.to_string())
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
        let done: &[u8] = &[5, 0, 0, 3, 1, b'x', 0, 1];
        assert_eq!(simulate_proxy(&[(&[5, 1, 0], &[5, 0]), (connect, done)], "socks5://p").await, Ok(()));
        let login: &[(&[u8], &[u8])] = &[(&[5, 1, 2], &[5, 2]), (b"\x01\x02me\x01x", &[1, 0]), (connect, done)];
        assert_eq!(simulate_proxy(login, "socks5://me:x@p").await, Ok(()));
        let refused = simulate_proxy(&[(&[5, 1, 0], &[5, 0]), (connect, &[5, 2, 0, 1])], "socks5://p").await;
        assert_eq!(refused.unwrap_err(), "socks5://p:1080 refused the connection to h.test:443 (code 2)");
        assert!(
            simulate_proxy(&[(&[5, 1, 0], &[5, 255])], "socks5://p")
                .await
                .unwrap_err()
                .contains("a different authentication method")
        );
    }

    #[tokio::test]
    async fn http_proxies_open_tunnels() {
        let connect_request = b"CONNECT h.test:443 HTTP/1.1\r\nHost: h.test:443\r\n\r\n";
        assert_eq!(simulate_proxy(&[(connect_request, b"HTTP/1.0 200 OK\r\nVia: x\r\n\r\n")], "p").await, Ok(()));
        for (response, why) in [
            (&b"HTTP/1.1 403 Forbidden\r\n\r\n"[..], "http://p:80 refused CONNECT h.test:443: 403 Forbidden"),
            (b"junk\r\n\r\n", "http://p:80 sent an invalid response to CONNECT"),
            (b"HTTP/1.1 200", "http://p:80 sent no response to CONNECT"),
        ] {
            assert_eq!(simulate_proxy(&[(connect_request, response)], "p").await, Err(why.to_owned()));
        }
    }
}
