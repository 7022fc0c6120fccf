//! Denial of service by clients without credentials: idle connections, floods of frames, and requests that never end.

use super::Target;
use super::frames::*;
use super::server::{AuthServer, FAST_PASSWORDS, put, put_of, range};
use crate::BoxError;
use bytes::Bytes;
use client::methods;
use prost::Message;
use std::os::unix::fs::PermissionsExt;
use testkit::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The default budget depends on the machine.
async fn start_with_budget(target: Target<'_>) -> Result<AuthServer, BoxError> {
    let budget: &[&str] = if target.is_ours { &["--response-memory-budget=128MiB"] } else { &[] };
    AuthServer::start(target, &[FAST_PASSWORDS, budget].concat()).await
}

/// Writes a program that starts the server with a low limit of open files.
fn with_few_files(target: Target<'_>, scratch: &TempDir) -> Result<std::path::PathBuf, BoxError> {
    let program = scratch.path().join("few-files");
    let script = format!("#!/bin/sh\nulimit -n 400\nexec '{}' \"$@\"\n", target.binary.display());
    std::fs::write(&program, script)?;
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755))?;
    Ok(program)
}

/// Opens more connections than the server allows and keeps them open: some send nothing, some only the beginning of a
/// request.
pub async fn silent_connections(target: Target<'_>) -> Result<(), BoxError> {
    let beginnings: [&[u8]; 5] = [b"", b"P", b"GET /health HTTP/1.1\r\nHost: ", &PREFACE[..20], &greeting()];
    hold_connections(target, &[target.port, target.port + 1], &beginnings).await
}

/// Like [`silent_connections`], but each connection has a call whose request never ends.
pub async fn slow_streams(target: Target<'_>) -> Result<(), BoxError> {
    let call = [greeting(), frame(HEADERS, END_HEADERS, 1, &head("/etcdserverpb.KV/Put", &[]))].concat();
    let with_a_part = [call.clone(), frame(DATA, 0, 1, &message(&[0; 100])[..50])].concat();
    let post = b"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n{";
    for beginning in [&call[..], &with_a_part, post] {
        hold_connections(target, &[target.port], &[beginning]).await?;
    }
    Ok(())
}

/// Users must be served while too many connections have sent one of these beginnings and nothing more.
async fn hold_connections(target: Target<'_>, ports: &[u16], beginnings: &[&[u8]]) -> Result<(), BoxError> {
    let scratch = TempDir::new(&format!("few-files-{}", target.port));
    let binary = with_few_files(target, &scratch)?;
    let mut server = AuthServer::start(Target { binary: &binary, ..target }, FAST_PASSWORDS).await?;
    let mut held = Vec::new();
    for &port in ports {
        for number in 0..300 {
            let mut socket = TcpStream::connect(("127.0.0.1", port)).await?;
            // The server may have closed this connection already.
            let _sent = socket.write_all(beginnings[number % beginnings.len()]).await;
            held.push(socket);
        }
    }
    for user in ["alice", "root"] {
        let client = server.user(user);
        let outcome = timeout(target.timeout, put(&client, "app/1", user)).await;
        outcome.map_err(|_| format!("{user} cannot connect because of idle connections"))??;
    }
    drop(held);
    server.check_unchanged().await
}

/// Sends the parts until the server closes the connection or all are sent. Discards the server's output.
async fn pour(socket: TcpStream, parts: impl Iterator<Item = Vec<u8>>) {
    let (mut from, mut to) = socket.into_split();
    let pouring = async {
        for part in parts {
            if to.write_all(&part).await.is_err() {
                return;
            }
        }
    };
    let reading = async {
        let mut bytes = vec![0; 64 << 10];
        while matches!(from.read(&mut bytes).await, Ok(1..)) {}
    };
    tokio::select! {
        () = pouring => {}
        () = reading => {}
    }
}

/// For each kind of frame that costs the server more than the client, batches of a hundred frames.
fn floods() -> Vec<(&'static str, Vec<Vec<u8>>)> {
    const ROUNDS: u32 = 400;
    let call = head("/etcdserverpb.KV/Range", &[]);
    let repeated = |frame: Vec<u8>| vec![frame.repeat(100); ROUNDS as usize];
    let resets = (0..ROUNDS).map(|round| {
        let streams = (0..100).map(|number| 2 * (round * 100 + number) + 1);
        let one =
            |stream| [frame(HEADERS, END_HEADERS, stream, &call), frame(RESET, 0, stream, &[0, 0, 0, 8])].concat();
        streams.flat_map(one).collect()
    });
    let open = |flags, head: &[u8]| frame(HEADERS, flags, 1, head);
    let filler = field("x", &"y".repeat(126)).repeat(100);
    let endless = std::iter::once(open(0, &call));
    let endless = endless.chain(std::iter::repeat_n(frame(CONTINUATION, 0, 1, &filler), ROUNDS as usize * 10));
    // One long field, which is then referred to thousands of times with one byte each.
    let long = "z".repeat(100);
    let kept = [&[0x40, 1][..], b"x", &[100], long.as_bytes()].concat();
    let named = (0..ROUNDS)
        .map(|round| frame(HEADERS, END_HEADERS, 2 * round + 1, &[&call[..], &kept, &[0xbe; 15_000]].concat()));
    let empty = std::iter::once(open(END_HEADERS, &call)).chain(repeated(frame(DATA, 0, 1, &[])));
    vec![
        ("resets", resets.collect()),
        ("endless headers", endless.collect()),
        ("repeated references to a header field", named.collect()),
        ("settings", repeated(frame(SETTINGS, 0, 0, &[0, 4, 0, 1, 0, 0]))),
        ("pings", repeated(frame(PING, 0, 0, &[7; 8]))),
        ("empty parts", empty.collect()),
    ]
}

/// During a flood of frames, other clients are served. Afterwards the server's memory has not grown.
pub async fn floods_of_frames(target: Target<'_>) -> Result<(), BoxError> {
    const GROWTH_KIB_MAX: u64 = 256 << 10;
    let mut server = start_with_budget(target).await?;
    let bearer = server.bearer(&server.token("alice").await?);
    let before = server.memory_peak_kib()?;
    for (what, parts) in floods() {
        let flood = pour(greet(server.address()).await?, parts.into_iter());
        let work = async {
            for number in 0..10 {
                put(&bearer, "app/1", &number.to_string()).await?;
                bearer.call(&methods::RANGE, range("app/1", "")).await?;
            }
            Ok::<(), client::Error>(())
        };
        let (_, outcome) = tokio::join!(timeout(target.timeout, flood), timeout(target.timeout, work));
        outcome.map_err(|_| format!("{what}: other clients are blocked"))??;
    }
    let grown = server.memory_peak_kib()?.saturating_sub(before);
    if grown > GROWTH_KIB_MAX {
        return Err(format!("the server has grown by {grown} KiB").into());
    }
    server.check_unchanged().await
}

/// Begins more requests than a server should keep. It must drop some of them and still serve other clients.
pub async fn requests_without_end(target: Target<'_>) -> Result<(), BoxError> {
    const CONNECTIONS: usize = 4;
    const CALLS: usize = 45;
    let mut server = start_with_budget(target).await?;
    let request = Bytes::from(message(&put_of("app/1", &"x".repeat(1_900_000)).encode_to_vec()));
    let without_its_end = request.slice(..request.len() - 1);
    let mut calls = JoinSet::new();
    for _ in 0..CONNECTIONS {
        let (caller, connection) = h2::client::handshake(TcpStream::connect(server.address()).await?).await?;
        calls.spawn(async move {
            // A closed stream is not a response.
            let _ended = connection.await;
            std::future::pending().await
        });
        for _ in 0..CALLS {
            calls.spawn(begin(caller.clone(), without_its_end.clone()));
        }
    }
    let first = timeout(target.timeout, calls.join_next()).await;
    first.map_err(|_| "all unfinished requests are kept")?.ok_or("no request was started")???;
    put(&server.user("alice"), "app/1", "x").await?;
    calls.shutdown().await;
    server.check_unchanged().await
}

/// Sends the beginning of a put. Resolves if the server responds without waiting for the rest.
async fn begin(caller: h2::client::SendRequest<Bytes>, mut bytes: Bytes) -> Result<(), h2::Error> {
    let request = http::Request::post("http://x/etcdserverpb.KV/Put").header("content-type", "application/grpc");
    let request = request.body(()).expect("invariant: the request is valid");
    let (answer, mut body) = caller.ready().await?.send_request(request, false)?;
    let sending = async {
        while !bytes.is_empty() {
            body.reserve_capacity(bytes.len());
            match std::future::poll_fn(|context| body.poll_capacity(context)).await {
                Some(capacity) => body.send_data(bytes.split_to(capacity?.min(bytes.len())), false)?,
                None => break,
            }
        }
        std::future::pending::<Result<(), h2::Error>>().await
    };
    tokio::select! {
        answer = answer => answer.map(drop),
        outcome = sending => outcome,
    }
}
