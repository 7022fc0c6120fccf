//! Random sessions with the client of the `h2` crate: whatever the client's settings are and however bytes arrive,
//! responses are whole and in order.

use bytes::{Bytes, BytesMut};
use h2::client;
use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode};
use http2::{Config, Connection, Event};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::HashMap;
use std::time::Instant;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

/// A server that returns what it receives: headers that begin with `x-`, data, and trailers.
async fn echo(mut stream: DuplexStream, seed: u64) {
    let mut random = SmallRng::seed_from_u64(seed);
    let config =
        Config { copies_all: random.random(), window_bytes: random.random_range(65_535..500_000), ..Config::default() };
    let mut connection = Connection::new(config, Instant::now());
    let mut input = BytesMut::new();
    // The parts that each stream sends after it is drained.
    let mut waiting: HashMap<u32, (Vec<Bytes>, Option<Option<HeaderMap>>)> = HashMap::new();
    loop {
        while let Some(event) = connection.next_event() {
            let (stream, data, end) = match event {
                Event::Request(request) => {
                    let is_echoed = |(name, _): &(&HeaderName, &HeaderValue)| name.as_str().starts_with("x-");
                    let headers = request.head.headers.iter().filter(is_echoed);
                    let headers = headers.map(|(name, value)| (name.clone(), value.clone())).collect();
                    connection.send_head(request.stream, StatusCode::OK, &headers, false);
                    waiting.insert(request.stream, Default::default());
                    (request.stream, request.body, request.is_complete.then_some(None))
                }
                Event::Data { stream, data, is_complete } => (stream, data, is_complete.then_some(None)),
                Event::Trailers { stream, trailers } => (stream, Bytes::new(), Some(Some(trailers))),
                Event::Reset { stream, .. } => {
                    waiting.remove(&stream);
                    continue;
                }
                Event::Drained { stream } => (stream, Bytes::new(), None),
                Event::OversizedRequest { .. } => panic!("requests are small"),
            };
            let Some((parts, ending)) = waiting.get_mut(&stream) else {
                connection.release(stream, data.len());
                continue;
            };
            if !data.is_empty() {
                parts.push(data);
            }
            *ending = ending.take().or(end);
            let mut goes_on = true;
            while goes_on && !parts.is_empty() {
                let part = parts.remove(0);
                connection.release(stream, part.len());
                goes_on = connection.send_data(stream, part);
            }
            if parts.is_empty()
                && let Some(trailers) = ending.take()
            {
                connection.send_end(stream, trailers.as_ref());
                waiting.remove(&stream);
            }
        }
        while !connection.output().is_empty() {
            let output = connection.output();
            let length = random.random_range(1..=output.first().len());
            if stream.write_all(&output.first()[..length]).await.is_err() {
                return;
            }
            output.advance(length);
        }
        let before = input.len();
        // Writing may have drained a stream.
        if connection.has_events() {
            continue;
        }
        if stream.read_buf(&mut input).await.is_err() || input.len() == before {
            return;
        }
        connection.receive(&mut input, Instant::now()).expect("a valid session");
    }
}

/// Returns whether the call was cancelled.
async fn call(mut sender: client::SendRequest<Bytes>, seed: u64) -> bool {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut request = Request::post("http://a/b");
    for number in 0..random.random_range(0..5) {
        let value = "v".repeat(random.random_range(0..300));
        request = request.header(format!("x-{number}"), value);
    }
    let request = request.body(()).expect("a request");
    let wanted: Vec<(HeaderName, HeaderValue)> =
        request.headers().iter().map(|(name, value)| (name.clone(), value.clone())).collect();
    let parts: Vec<Bytes> = (0..random.random_range(0..5))
        .map(|_| (0..random.random_range(0..40_000)).map(|_| random.random()).collect::<Vec<u8>>().into())
        .collect();
    let trailers = random.random_bool(0.5).then(|| HeaderMap::from_iter(wanted.clone()));
    let is_cancelled = random.random_bool(0.1);
    sender = sender.ready().await.expect("ready");
    let (response, mut body) = sender.send_request(request, false).expect("sent");
    let sent = parts.clone();
    let ending = trailers.clone();
    let sending = async move {
        for mut part in sent {
            while !part.is_empty() {
                body.reserve_capacity(part.len());
                let capacity = std::future::poll_fn(|context| body.poll_capacity(context)).await;
                let capacity = capacity.expect("open").expect("open");
                body.send_data(part.split_to(capacity.min(part.len())), false).expect("sent");
            }
        }
        match ending {
            Some(trailers) => body.send_trailers(trailers).expect("sent"),
            None => body.send_data(Bytes::new(), true).expect("sent"),
        }
    };
    let receiving = async {
        let response = response.await.expect("a response");
        let headers: Vec<_> = response.headers().iter().map(|(name, value)| (name.clone(), value.clone())).collect();
        assert_eq!(headers, wanted);
        let (mut body, mut received) = (response.into_body(), Vec::new());
        while let Some(data) = body.data().await {
            let data = data.expect("data");
            body.flow_control().release_capacity(data.len()).expect("released");
            received.extend_from_slice(&data);
        }
        assert!(received == parts.concat());
        assert_eq!(body.trailers().await.expect("the end"), trailers);
    };
    if is_cancelled {
        tokio::select! { biased; () = async { tokio::task::yield_now().await; tokio::task::yield_now().await } => {}, _ = async { tokio::join!(sending, receiving) } => {} }
    } else {
        tokio::join!(sending, receiving);
    }
    is_cancelled
}

#[tokio::test]
async fn random_sessions() {
    let seeds = std::env::var("QUORATE_SEEDS").map_or(20, |seeds| seeds.parse().expect("a number"));
    let (mut completed, mut cancelled) = (0, 0);
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut random = SmallRng::seed_from_u64(seed);
        let (client, server) = tokio::io::duplex(random.random_range(1..100_000));
        let serving = tokio::spawn(echo(server, seed));
        let mut builder = client::Builder::new();
        builder
            .initial_window_size([50, 1000, 65_535, 1 << 20][random.random_range(0..4)])
            .initial_connection_window_size([65_535, 1 << 20][random.random_range(0..2)])
            .max_frame_size([16_384, 100_000][random.random_range(0..2)])
            .header_table_size([0, 100, 4096, 10_000][random.random_range(0..4)]);
        let (sender, connection) = builder.handshake(client).await.expect("a handshake");
        let connection = tokio::spawn(connection);
        let calls: Vec<_> =
            (0..random.random_range(1..30)).map(|n| tokio::spawn(call(sender.clone(), seed * 100 + n))).collect();
        for call in calls {
            match call.await.expect("a call") {
                true => cancelled += 1,
                false => completed += 1,
            }
        }
        drop(sender);
        connection.await.expect("no panic").expect("no error");
        serving.await.expect("no panic");
    }
    assert!(completed > 0, "no call was completed");
    assert!(cancelled > 0, "no call was cancelled");
}
