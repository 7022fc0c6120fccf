//! HTTP/1 clients that close their sending side after the request.

use crate::common::{Server, http, until};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use testkit::TempDir;

/// Sends a whole request and closes the sending side.
fn ask(server: &Server, request: &str) -> TcpStream {
    let mut connection = TcpStream::connect(("127.0.0.1", server.port)).expect("connected");
    connection.write_all(request.as_bytes()).expect("sent");
    connection.shutdown(Shutdown::Write).expect("ended");
    connection
}

fn rest(mut connection: TcpStream) -> String {
    let mut answer = Vec::new();
    connection.read_to_end(&mut answer).expect("read to its end");
    String::from_utf8_lossy(&answer).into_owned()
}

#[tokio::test]
async fn responses_arrive_and_watches_end() {
    let scratch = TempDir::new("half-closed");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--enable-v2"]).await;
    let line = |line: &str| format!("{line}\r\nHost: x\r\n\r\n");
    // Each of these needs other threads, or is larger than a single write.
    for (first, text) in [
        ("GET /health HTTP/1.1", "\"health\":\"true\""),
        ("GET /health HTTP/1.0", "\"health\":\"true\""),
        ("PUT /v2/keys/k?value=v HTTP/1.1", "\"action\":\"set\""),
        ("GET /v2/keys/k?quorum=true HTTP/1.1", "\"value\":\"v\""),
        ("GET /metrics HTTP/1.1", "\nprocess_start_time_seconds "),
    ] {
        let answer = rest(ask(&server, &line(first)));
        assert!(answer.starts_with("HTTP/1.") && answer.contains(text), "{first}: {answer}");
    }
    let form = |length: usize| {
        format!(
            "PUT /v2/keys/f HTTP/1.1\r\nHost: x\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: {length}\r\n\r\n"
        )
    };
    let value = format!("value={}", "v".repeat(100_000));
    let answer = rest(ask(&server, &(form(value.len()) + &value)));
    assert!(answer.starts_with("HTTP/1.1 201 ") && answer.contains("vvv"), "{:.200}", answer);
    // An incomplete request is dropped: the server does not wait for the rest.
    let answer = rest(ask(&server, &(form(value.len() + 1) + &value)));
    assert!(!answer.contains("\"action\""), "{:.200}", answer);
    for (request, why) in [
        ("GET /health HTTP/1.1\r\n\r\n", "missing required Host header"),
        ("GET /health HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", "too many Host headers"),
    ] {
        let answer = rest(ask(&server, request));
        assert!(answer.starts_with("HTTP/1.1 400 ") && answer.ends_with(why), "{answer}");
    }
    // These have no first response, and would keep their connections for ever.
    for (path, body, length) in [("watch", "", 0), ("watch", "{", 9), ("election/observe", r#"{"name":"ZQ=="}"#, 15)] {
        let silent =
            ask(&server, &format!("POST /v3/{path} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n\r\n{body}"));
        silent.set_read_timeout(Some(testkit::WAIT_TIMEOUT)).expect("set");
        assert!(!rest(silent).contains("result"));
    }
    let watch = ask(&server, &line("GET /v2/keys/w?wait=true HTTP/1.1"));
    assert!(rest(watch).starts_with("HTTP/1.1 200 "));
    let watchers = async || http(server.port, "GET", "/v2/stats/store").1.contains("\"watchers\":0").then_some(());
    until("the end of the watch", watchers).await;
    server.stop();
}
