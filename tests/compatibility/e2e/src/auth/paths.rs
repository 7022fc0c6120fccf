//! Malformed request paths, sent frame by frame since no library would send them.

use super::Target;
use super::frames::{self, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, RESET, frame, greet, head, message};
use super::server::{AuthServer, FAST_PASSWORDS, HIDDEN, SECRET, range};
use crate::BoxError;
use prost::Message;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const LIMIT: Duration = Duration::from_secs(20);

/// Returns everything that the server sends for one request, until the stream or the connection ends.
async fn call(server: &AuthServer, path: &str, more: &[(&str, &str)]) -> Result<Vec<u8>, BoxError> {
    let body = message(&range(SECRET, "").encode_to_vec());
    let mut socket = greet(server.address()).await?;
    let sent = [frame(HEADERS, END_HEADERS, 1, &head(path, more)), frame(DATA, END_STREAM, 1, &body)].concat();
    socket.write_all(&sent).await?;
    let mut answer = Vec::new();
    let read = async {
        while let Ok((kind, flags, stream, payload)) = frames::next(&mut socket).await {
            if stream == 1 {
                answer.extend(payload);
            }
            if kind == GOAWAY || stream == 1 && (kind == RESET || flags & END_STREAM != 0) {
                return;
            }
        }
    };
    tokio::time::timeout(LIMIT, read).await.map_err(|_| format!("{path:?}: no response"))?;
    Ok(answer)
}

fn shows_the_secret(answer: &[u8]) -> bool {
    answer.windows(HIDDEN.len()).any(|part| part == HIDDEN.as_bytes())
}

/// Returns everything that the server sends for one HTTP/1 request.
async fn page(server: &AuthServer, target: &str) -> Result<Vec<u8>, BoxError> {
    let mut socket = TcpStream::connect(server.address()).await?;
    let body = "{\"key\":\"c2VjcmV0LzE=\"}";
    let length = body.len();
    let request =
        format!("POST {target} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}");
    socket.write_all(request.as_bytes()).await?;
    let mut answer = Vec::new();
    tokio::time::timeout(LIMIT, socket.read_to_end(&mut answer))
        .await
        .map_err(|_| format!("{target:?}: no response"))??;
    Ok(answer)
}

pub async fn paths_without_a_slash(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let token = server.token("root").await?;
    let root = [("token", token.as_str())];
    let answer = call(&server, "/etcdserverpb.KV/Range", &root).await?;
    if !shows_the_secret(&answer) {
        return Err("root cannot read the secret, so the test proves nothing".into());
    }
    for path in [
        "etcdserverpb.KV/Range",
        "//etcdserverpb.KV/Range",
        "/etcdserverpb.KV//Range",
        "/etcdserverpb.KV/Range/",
        "/etcdserverpb.KV/Range?x=y",
        "/etcdserverpb.KV/Range#x",
        "/./etcdserverpb.KV/Range",
        "/x/../etcdserverpb.KV/Range",
        "/etcdserverpb.KV/%52ange",
        "/etcdserverpb.KV%2FRange",
        "/etcdserverpb.kv/range",
        "/ETCDSERVERPB.KV/RANGE",
        "http://x/etcdserverpb.KV/Range",
        "/etcdserverpb.KV\\Range",
        "*",
        "",
    ] {
        for (who, shown) in [("no credentials", &[][..]), ("carol", &[("token", "abc.1")][..])] {
            if shows_the_secret(&call(&server, path, shown).await?) {
                return Err(format!("{path:?} returns the secret: {who}").into());
            }
        }
    }
    for target in [
        "v3/kv/range",
        "/v3/kv/range",
        "//v3/kv/range",
        "/v3/./kv/range",
        "/v3/kv/%72ange",
        "http://x/v3/kv/range",
        "*",
    ] {
        let answer = page(&server, target).await?;
        // In base64, as the gateway encodes values.
        if shows_the_secret(&answer) || answer.windows(8).any(|part| part == b"aGlkZGVu") {
            return Err(format!("{target:?} returns the secret without credentials").into());
        }
    }
    server.check_unchanged().await
}
