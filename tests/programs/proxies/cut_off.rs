//! Responses that end halfway between a member and the gRPC proxy. The member is a script that writes frames.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use proto::etcdserverpb::{DeleteRangeRequest, RangeRequest, RangeResponse};
use proto::mvccpb::KeyValue;
use tonic::Code;

use super::Proxy;
use crate::wire::{DATA, END_HEADERS, END_STREAM, HEADERS, RESET, SETTINGS, frame, message, next_frame};

/// The member answers only the requests that name this key.
const KEY: &str = "scripted";
const PREFACE_BYTES: usize = 24;

#[derive(Clone, Copy, Debug)]
enum Cut {
    /// As if the member had died.
    Close,
    /// A reset of the stream with the code `NO_ERROR`, as a load balancer may send.
    Reset,
}

fn list(keys: &[&str]) -> RangeResponse {
    let kvs = keys.iter().map(|key| KeyValue { key: key.to_string().into(), ..Default::default() }).collect();
    RangeResponse { kvs, ..Default::default() }
}

fn header(name: &str, value: &str) -> Vec<u8> {
    [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
}

/// Starts a proxy before a member that cuts off its first responses. Also returns the number of calls at the member.
async fn start(cut: Cut, cuts: usize, flags: &[&str]) -> (Proxy, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoints = format!("--endpoints={}", listener.local_addr().expect("an address"));
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = calls.clone();
    std::thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            let calls = counter.clone();
            std::thread::spawn(move || serve(connection, cut, cuts, &calls));
        }
    });
    (Proxy::start("grpc-proxy", &[&[endpoints.as_str()], flags].concat()).await, calls)
}

fn serve(mut connection: TcpStream, cut: Cut, cuts: usize, calls: &AtomicUsize) -> std::io::Result<()> {
    connection.read_exact(&mut [0; PREFACE_BYTES])?;
    connection.write_all(&frame(SETTINGS, 0, 0, &[]))?;
    let whole = message(&list(&["n/a", "n/b"]));
    // The cut leaves a valid list.
    let half = &whole[..message(&list(&["n/a"])).len()];
    while let Some((kind, stream, payload)) = next_frame(&mut connection) {
        if kind != DATA || !String::from_utf8_lossy(&payload).contains(KEY) {
            continue;
        }
        let head = [header(":status", "200"), header("content-type", "application/grpc")].concat();
        connection.write_all(&frame(HEADERS, END_HEADERS, stream, &head))?;
        if calls.fetch_add(1, SeqCst) >= cuts {
            connection.write_all(&frame(DATA, 0, stream, &whole))?;
            connection.write_all(&frame(HEADERS, END_HEADERS | END_STREAM, stream, &header("grpc-status", "0")))?;
            continue;
        }
        connection.write_all(&frame(DATA, 0, stream, half))?;
        match cut {
            Cut::Close => connection.shutdown(std::net::Shutdown::Write)?,
            Cut::Reset => connection.write_all(&frame(RESET, 0, stream, &[0; 4]))?,
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_read_is_repeated() {
    for cut in [Cut::Close, Cut::Reset] {
        for (flags, serializable, keys) in
            [(&["--namespace=n/"][..], false, ["a", "b"]), (&[], true, ["n/a", "n/b"]), (&[], false, ["n/a", "n/b"])]
        {
            let (proxy, calls) = start(cut, 2, flags).await;
            let read =
                proxy.kv().await.range(RangeRequest { key: KEY.into(), serializable, ..Default::default() }).await;
            let kvs = read.map(|response| response.into_inner().kvs).map_err(|status| status.to_string());
            assert_eq!((kvs, calls.load(SeqCst)), (Ok(list(&keys).kvs), 3), "{cut:?} {flags:?} {serializable}");
        }
    }
}

#[tokio::test]
async fn a_read_that_is_always_cut_off_fails_as_unavailable() {
    for cut in [Cut::Close, Cut::Reset] {
        let (proxy, _calls) = start(cut, usize::MAX, &[]).await;
        let read = proxy.kv().await.range(RangeRequest { key: KEY.into(), ..Default::default() }).await;
        assert_eq!(read.expect_err("half a list").code(), Code::Unavailable, "{cut:?}");
    }
}

#[tokio::test]
async fn a_write_fails_as_unavailable_and_is_not_repeated() {
    for cut in [Cut::Close, Cut::Reset] {
        let (proxy, calls) = start(cut, 1, &[]).await;
        let write = proxy.kv().await.delete_range(DeleteRangeRequest { key: KEY.into(), ..Default::default() }).await;
        assert_eq!((write.expect_err("half a response").code(), calls.load(SeqCst)), (Code::Unavailable, 1), "{cut:?}");
    }
}
