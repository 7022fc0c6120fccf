//! A server that returns the same range response to each request. It uses only `h2`, with one runtime per core, so its cost per
//! request is about the least that a gRPC server can reach.

use crate::BoxError;
use crate::grpc::frame;
use bytes::Bytes;
use h2::server::SendResponse;
use h2::{RecvStream, server};
use http::{HeaderMap, HeaderValue, Response};
use proto::etcdserverpb::{RangeResponse, ResponseHeader};
use proto::mvccpb::KeyValue;
use std::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

/// The size of the values in a load.
const VALUE_BYTES: usize = 256;
const WINDOW_BYTES: u32 = 1 << 20;

/// Serves until the process ends.
pub fn serve(port: u16) -> Result<(), BoxError> {
    let listener = TcpListener::bind(("127.0.0.1", port))?;
    let cores = std::thread::available_parallelism()?.get();
    let mut threads = Vec::new();
    for _ in 0..cores {
        let (sender, receiver) = mpsc::unbounded_channel();
        threads.push(sender);
        std::thread::spawn(move || serve_connections(receiver));
    }
    for number in 0.. {
        let (socket, _) = listener.accept()?;
        threads[number % cores].send(socket).map_err(|_| "a thread has failed")?;
    }
    Ok(())
}

fn serve_connections(mut sockets: mpsc::UnboundedReceiver<TcpStream>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let response = response();
        while let Some(socket) = sockets.recv().await {
            // The client reports a broken connection.
            tokio::spawn(connection(socket, response.clone()));
        }
    });
}

async fn connection(socket: TcpStream, response: Bytes) -> Result<(), BoxError> {
    socket.set_nonblocking(true)?;
    socket.set_nodelay(true)?;
    let socket = tokio::net::TcpStream::from_std(socket)?;
    let mut builder = server::Builder::new();
    builder.initial_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
    let mut connection = builder.handshake(socket).await?;
    while let Some(request) = connection.accept().await {
        let (request, respond) = request?;
        tokio::spawn(call(request.into_body(), respond, response.clone()));
    }
    Ok(())
}

async fn call(mut body: RecvStream, mut respond: SendResponse<Bytes>, response: Bytes) -> Result<(), BoxError> {
    while let Some(data) = body.data().await {
        body.flow_control().release_capacity(data?.len())?;
    }
    let head = Response::builder().header("content-type", "application/grpc").body(())?;
    let mut stream = respond.send_response(head, false)?;
    stream.send_data(response, false)?;
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    Ok(stream.send_trailers(trailers)?)
}

fn response() -> Bytes {
    let header = ResponseHeader { cluster_id: u64::MAX, member_id: u64::MAX, revision: 1 << 20, raft_term: 2 };
    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    let kv = KeyValue { key: crate::client::key(1), value, version: 1, create_revision: 2, mod_revision: 2, lease: 0 };
    frame(&RangeResponse { header: Some(header), kvs: vec![kv], more: false, count: 1 })
}
