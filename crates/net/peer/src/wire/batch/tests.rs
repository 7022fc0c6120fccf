use std::sync::atomic::{AtomicUsize, Ordering};

use http::{HeaderMap, Method};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(20);

/// A client and the server to which it connects.
async fn client_and_listener() -> (BatchClient, PeerUrl, TcpListener) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let url = PeerUrl::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
    let client = BatchClient::new(Arc::new(Dialing::new(Duration::from_secs(1))));
    // No request counts as slow, even on a busy machine.
    (BatchClient { slow_after: TIMEOUT, ..client }, url, listener)
}

/// Sends a request with this number as its body. Returns the status and body of the response.
async fn request(client: &BatchClient, url: &PeerUrl, number: usize) -> Result<String, String> {
    let body = format!("{number:04}").into();
    let request = HttpRequest { method: Method::POST, path: "/leases".into(), headers: HeaderMap::new(), body };
    let response = client.request(url, &request, 1 << 10, TIMEOUT).await.map_err(|failure| failure.to_string())?;
    Ok(format!("{} {}", response.status().as_u16(), String::from_utf8_lossy(response.body())))
}

/// Reads requests and returns their bodies.
async fn read_requests(stream: &mut TcpStream, count: usize) -> Vec<String> {
    let mut text = String::new();
    let mut bodies = Vec::new();
    while bodies.len() < count {
        let mut part = vec![0; 64 << 10];
        let length = stream.read(&mut part).await.unwrap();
        assert!(length > 0, "it ended after {bodies:?}");
        text.push_str(std::str::from_utf8(&part[..length]).unwrap());
        while let Some((head, rest)) = text.split_once("\r\n\r\n").filter(|(_, rest)| rest.len() >= 4) {
            assert!(head.starts_with("POST /leases HTTP/1.1\r\nHost: 127.0.0.1:"), "{head}");
            bodies.push(rest[..4].to_owned());
            text = rest[4..].to_owned();
        }
    }
    bodies
}

fn ok_response(body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

/// A response that announces pipelining.
fn pipelining_response(count: usize, body: &str) -> String {
    ok_response(body).replacen("\r\n", &format!("\r\nX-Quorate-Requests-Ahead: {count}\r\n"), 1)
}

#[tokio::test]
async fn a_slow_response_does_not_delay_others() {
    let (client, url, listener) = client_and_listener().await;
    let eager_client = BatchClient { slow_after: Duration::from_millis(20), ..client.clone() };
    let (answered, mut answers) = tokio::sync::mpsc::unbounded_channel();
    let server = async {
        let (mut slow, _) = listener.accept().await.unwrap();
        let first = read_requests(&mut slow, 1).await;
        slow.write_all(pipelining_response(128, &first[0]).as_bytes()).await.unwrap();
        let asked = read_requests(&mut slow, 100).await;
        let others = async {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let answered = answered.clone();
                tokio::spawn(async move {
                    let mut part = [0; 1 << 10];
                    while let Ok(length @ 1..) = stream.read(&mut part).await {
                        let body = std::str::from_utf8(&part[length - 4..length]).unwrap().to_owned();
                        stream.write_all(ok_response(&body).as_bytes()).await.unwrap();
                        answered.send(body).unwrap();
                    }
                });
            }
        };
        let waited = async {
            let mut bodies = Vec::new();
            while bodies.len() < 99 {
                bodies.push(answers.recv().await.unwrap());
            }
            bodies.sort();
            assert_eq!(bodies, asked[1..]);
        };
        tokio::select! {
            () = others => {}
            () = waited => {}
        }
        // The connection is closed after the slow response.
        slow.write_all(pipelining_response(128, &asked[0]).as_bytes()).await.unwrap();
        assert_eq!(slow.read(&mut [0]).await.unwrap(), 0);
    };
    let requests = async {
        assert_eq!(request(&client, &url, 9999).await.unwrap(), "200 9999");
        request_hundred(&eager_client, &url).await;
    };
    tokio::join!(server, requests);
    assert_eq!(client.queues().values().map(|queue| queue.slow).sum::<usize>(), 0);
}

/// Sends a hundred concurrent requests.
async fn request_hundred(client: &BatchClient, url: &PeerUrl) {
    let mut asked = tokio::task::JoinSet::new();
    for number in 0..100 {
        let (client, url) = (client.clone(), url.clone());
        asked.spawn(async move { (number, request(&client, &url, number).await) });
    }
    for (number, response) in asked.join_all().await {
        assert_eq!(response.unwrap(), format!("200 {number:04}"));
    }
}

#[tokio::test]
async fn waiting_requests_are_sent_together() {
    let (client, url, listener) = client_and_listener().await;
    let server = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        let first = read_requests(&mut stream, 1).await;
        stream.write_all(pipelining_response(128, &first[0]).as_bytes()).await.unwrap();
        // All requests arrive before the first response.
        let rest = read_requests(&mut stream, 100).await;
        let text: String = rest.iter().map(|body| pipelining_response(128, body)).collect();
        stream.write_all(text.as_bytes()).await.unwrap();
    };
    let requests = async {
        assert_eq!(request(&client, &url, 9999).await.unwrap(), "200 9999");
        request_hundred(&client, &url).await;
    };
    tokio::join!(server, requests);
    assert!(timeout(Duration::from_millis(1), listener.accept()).await.is_err(), "one connection is enough");
}

/// etcd's members stall on pipelined requests.
#[tokio::test]
async fn without_pipelining_each_connection_carries_one_request() {
    let (client, url, listener) = client_and_listener().await;
    let connections = Arc::new(AtomicUsize::new(0));
    let count = connections.clone();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            count.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(async move {
                let mut part = vec![0; 64 << 10];
                while let Ok(length @ 1..) = stream.read(&mut part).await {
                    let text = std::str::from_utf8(&part[..length]).unwrap();
                    assert_eq!(text.matches("POST").count(), 1, "{text}");
                    stream.write_all(ok_response(&text[text.len() - 4..]).as_bytes()).await.unwrap();
                }
            });
        }
    });
    request_hundred(&client, &url).await;
    request_hundred(&client, &url).await;
    assert_eq!(connections.load(Ordering::Relaxed), CONNECTIONS_MAX);
}

#[tokio::test]
async fn responses_of_all_forms_are_parsed() {
    let (client, url, listener) = client_and_listener().await;
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        for response in [
            "HTTP/1.1 404 Not Found\r\nContent-Type: text/plain\r\nContent-Length: 16\r\n\r\nlease not found\n",
            "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3\r\nabc\r\n2;x=y\r\nde\r\n0\r\n\r\n",
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n",
            "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nno",
        ] {
            read_requests(&mut stream, 1).await;
            // The response arrives in the smallest possible pieces.
            for byte in response.as_bytes() {
                stream.write_all(&[*byte]).await.unwrap();
            }
        }
        drop(stream);
        let (mut stream, _) = listener.accept().await.unwrap();
        read_requests(&mut stream, 1).await;
        stream.write_all(ok_response("again").as_bytes()).await.unwrap();
    });
    for expected in ["404 lease not found\n", "200 abcde", "204 ", "200 no", "200 again"] {
        assert_eq!(request(&client, &url, 1).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn requests_without_a_response_fail() {
    let (client, url, listener) = client_and_listener().await;
    let invalid_responses = [
        // The connection ends within the second response.
        "HTTP/1.1 200 OK\r\nContent-Le".to_owned(),
        "nonsense\r\n\r\n".to_owned(),
        "HTTP/1.1 200 OK\r\n\r\na body without a length".to_owned(),
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n".to_owned(),
        "HTTP/1.1 200 OK\r\nContent-Length: 99999999999999999999\r\n\r\n".to_owned(),
        "HTTP/1.1 200 OK\r\nContent-Length: 1025\r\n\r\n".to_owned(),
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n401\r\n".to_owned(),
        format!("HTTP/1.1 200 OK\r\nX-Y: {}", "x".repeat(20 << 10)),
    ];
    let rounds = invalid_responses.len();
    tokio::spawn(async move {
        for second in invalid_responses {
            let (mut stream, _) = listener.accept().await.unwrap();
            read_requests(&mut stream, 1).await;
            stream.write_all(pipelining_response(3, "alone").as_bytes()).await.unwrap();
            read_requests(&mut stream, 3).await;
            stream.write_all((pipelining_response(3, "good") + &second).as_bytes()).await.unwrap();
        }
    });
    for round in 0..rounds {
        assert_eq!(request(&client, &url, 0).await.unwrap(), "200 alone", "in round {round}");
        let (first, second, third) =
            tokio::join!(request(&client, &url, 1), request(&client, &url, 2), request(&client, &url, 3));
        assert_eq!(first.unwrap(), "200 good", "in round {round}");
        assert!(second.is_err(), "in round {round}: {second:?}");
        assert_eq!(third.unwrap_err(), "the response is incomplete", "in round {round}");
    }
}

#[tokio::test]
async fn requests_are_repeated_after_an_orderly_close() {
    let (client, url, listener) = client_and_listener().await;
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        read_requests(&mut stream, 1).await;
        stream.write_all(pipelining_response(128, "first").as_bytes()).await.unwrap();
        let bodies = read_requests(&mut stream, 100).await;
        let text: String = bodies[..40].iter().map(|body| pipelining_response(128, body)).collect();
        let last = ok_response(&bodies[40]).replacen("\r\n", "\r\nConnection: close\r\n", 1);
        stream.write_all((text + &last).as_bytes()).await.unwrap();
        drop(stream);
        for expected in [1, 58] {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut left = expected;
            while left > 0 {
                let body = read_requests(&mut stream, 1).await.remove(0);
                stream.write_all(ok_response(&body).as_bytes()).await.unwrap();
                left -= 1;
            }
            if expected == 1 {
                // The client notices it when it sends the next request.
                drop(stream);
            }
        }
    });
    assert_eq!(request(&client, &url, 0).await.unwrap(), "200 first");
    request_hundred(&client, &url).await;
}

#[tokio::test]
async fn a_closed_idle_connection_is_replaced() {
    let (client, url, listener) = client_and_listener().await;
    tokio::spawn(async move {
        for _ in 0..3 {
            let (mut stream, _) = listener.accept().await.unwrap();
            read_requests(&mut stream, 1).await;
            stream.write_all(ok_response("good").as_bytes()).await.unwrap();
            // The connection is closed without a notice, as by a restart.
        }
    });
    for _ in 0..3 {
        assert_eq!(request(&client, &url, 1).await.unwrap(), "200 good");
    }
    assert!(request(&client, &url, 1).await.is_err(), "the server has ended");
}

#[tokio::test]
async fn silent_connections_time_out_and_cancelled_requests_are_skipped() {
    let (client, url, listener) = client_and_listener().await;
    let dialing = Dialing { read_timeout: Duration::from_millis(50), ..(*client.dialing).clone() };
    let client = BatchClient::new(Arc::new(dialing));
    let (first_seen, seen) = oneshot::channel();
    let server = async {
        let (mut silent, _) = listener.accept().await.unwrap();
        assert_eq!(read_requests(&mut silent, 1).await, ["0001"]);
        first_seen.send(()).unwrap();
        let (mut stream, _) = listener.accept().await.unwrap();
        assert_eq!(read_requests(&mut stream, 1).await, ["0003"]);
        stream.write_all(ok_response("good").as_bytes()).await.unwrap();
        silent
    };
    let requests = async {
        let others = async {
            seen.await.unwrap();
            // The request is cancelled while it waits in the queue.
            tokio::select! {
                biased;
                response = request(&client, &url, 2) => panic!("unexpected response: {response:?}"),
                () = std::future::ready(()) => {}
            }
            request(&client, &url, 3).await
        };
        let (first, third) = tokio::join!(request(&client, &url, 1), others);
        assert!(first.unwrap_err().starts_with("no response within"));
        assert_eq!(third.unwrap(), "200 good");
    };
    let (_silent, ()) = tokio::join!(server, requests);
}
