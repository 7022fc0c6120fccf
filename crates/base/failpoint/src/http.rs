//! gofail's HTTP API: `PUT`, `GET` and `DELETE` of `/name`, `GET /name/count`, `GET /` for the list, and `PUT
//! /failpoints` for several failpoints.
//!
//! The server has its own threads, so it responds while the other threads of the process sleep at failpoints. Each
//! connection serves one request.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use crate::names::NAMES;
use crate::registry::{PointError, Points, lock, parse_points};

const HEAD_BYTES_MAX: usize = 16 << 10;
const HEADERS_MAX: usize = 64;
const BODY_BYTES_MAX: usize = 64 << 10;
/// The timeout of each read and write.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Starts a thread that serves at `address`.
pub fn serve(address: &str) -> io::Result<()> {
    let listener = match address.strip_prefix(':') {
        // Like Go, `:port` listens on all addresses.
        Some(port) => {
            TcpListener::bind(format!("[::]:{port}")).or_else(|_| TcpListener::bind(format!("0.0.0.0:{port}")))?
        }
        None => TcpListener::bind(address)?,
    };
    thread::Builder::new().name("failpoints".to_owned()).spawn(move || {
        for stream in listener.incoming().flatten() {
            // The server ignores failed connections. If the thread cannot start, the connection closes.
            drop(thread::Builder::new().name("failpoint".to_owned()).spawn(move || drop(handle(stream))));
        }
    })?;
    Ok(())
}

fn handle(mut stream: TcpStream) -> io::Result<()> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let request = read_request(&mut stream)?;
    // The lock is held until the response is sent; see `registry`.
    let mut points = lock();
    let response = match request {
        Ok(Request { method, uri, body }) => respond(&mut points, &method, &uri, &body),
        Err(response) => response,
    };
    stream.write_all(response.to_text().as_bytes())?;
    stream.flush()?;
    drop(points);
    stream.shutdown(std::net::Shutdown::Write)
}

struct Request {
    method: String,
    uri: String,
    body: String,
}

#[derive(Debug, PartialEq, Eq)]
struct Response {
    status: u16,
    body: String,
}

/// An error response like that of Go's `http.Error`.
fn error_response(status: u16, message: impl std::fmt::Display) -> Response {
    Response { status, body: format!("{message}\n") }
}

impl Response {
    fn to_text(&self) -> String {
        let reason = match self.status {
            200 => "OK",
            204 => "No Content",
            400 => "Bad Request",
            404 => "Not Found",
            405 => "Method Not Allowed",
            411 => "Length Required",
            413 => "Request Entity Too Large",
            _ => "Internal Server Error",
        };
        let allow = if self.status == 405 { "Allow: PUT\r\n" } else { "" };
        let content_headers = match self.status {
            204 => String::new(),
            _ => format!("Content-Type: text/plain; charset=utf-8\r\nContent-Length: {}\r\n", self.body.len()),
        };
        format!("HTTP/1.1 {} {reason}\r\n{allow}{content_headers}Connection: close\r\n\r\n{}", self.status, self.body)
    }
}

/// Carries out a request. Status codes and texts are gofail's.
fn respond(points: &mut Points, method: &str, uri: &str, body: &str) -> Response {
    let Some(name) = uri.strip_prefix('/') else { return error_response(400, "malformed request URI") };
    match method {
        "PUT" => put(points, name, body),
        "GET" => get(points, name),
        "DELETE" => match points.disable(name) {
            Ok(()) => Response { status: 204, body: String::new() },
            Err(error) => error_response(400, format_args!("failed to delete failpoint {error}")),
        },
        _ => error_response(405, "Method not allowed"),
    }
}

fn put(points: &mut Points, name: &str, body: &str) -> Response {
    let terms = match name.eq_ignore_ascii_case("failpoints") {
        true => parse_points(body),
        false => Ok(BTreeMap::from([(name.to_owned(), body.to_owned())])),
    };
    match terms.map(|terms| points.enable(&terms)) {
        Ok(Ok(())) => Response { status: 204, body: String::new() },
        Ok(Err(error)) => error_response(400, format_args!("fail to set failpoint: {error}")),
        Err(error) => error_response(400, format_args!("fail to parse failpoint: {error}")),
    }
}

fn get(points: &Points, name: &str) -> Response {
    let ok = |body| Response { status: 200, body };
    if name.is_empty() {
        let line = |name: &&str| format!("{name}={}\n", points.get(name).map_or("", |terms| terms.text()));
        return ok(NAMES.iter().map(line).collect());
    }
    if let Some(name) = name.strip_suffix("/count") {
        return match points.get(name) {
            Ok(terms) => ok(terms.count().to_string()),
            Err(PointError::NotFound) => error_response(404, format_args!("failed to GET: {}", PointError::NotFound)),
            Err(error) => error_response(500, format_args!("failed to GET: {error}")),
        };
    }
    match points.get(name) {
        Ok(terms) => ok(format!("{}\n", terms.text())),
        // gofail adds a second newline to this message.
        Err(error) => error_response(404, format_args!("failed to GET: {error}\n")),
    }
}

/// Reads a request. An invalid one yields the response for it.
fn read_request(stream: &mut TcpStream) -> io::Result<Result<Request, Response>> {
    let mut bytes = Vec::new();
    let (mut request, head_len, body_len) = loop {
        match parse_head(&bytes) {
            Ok(Some(found)) => break found,
            Ok(None) if bytes.len() > HEAD_BYTES_MAX => {
                return Ok(Err(error_response(400, "the request is too large")));
            }
            Ok(None) => read_more(stream, &mut bytes)?,
            Err(response) => return Ok(Err(response)),
        }
    };
    if body_len > BODY_BYTES_MAX {
        return Ok(Err(error_response(413, "the terms are too long")));
    }
    while bytes.len() < head_len + body_len {
        read_more(stream, &mut bytes)?;
    }
    match String::from_utf8(bytes[head_len..head_len + body_len].to_vec()) {
        Ok(body) => request.body = body,
        Err(_) => return Ok(Err(error_response(400, "the terms are not valid UTF-8"))),
    }
    Ok(Ok(request))
}

fn read_more(stream: &mut TcpStream, bytes: &mut Vec<u8>) -> io::Result<()> {
    let mut buffer = [0; 4096];
    match stream.read(&mut buffer)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        count => {
            bytes.extend_from_slice(&buffer[..count]);
            Ok(())
        }
    }
}

/// Parses the request without its body, and the lengths of head and body. Returns `None` if the head is incomplete.
fn parse_head(bytes: &[u8]) -> Result<Option<(Request, usize, usize)>, Response> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Request::new(&mut headers);
    let head_len = match head.parse(bytes) {
        Ok(httparse::Status::Complete(len)) => len,
        Ok(httparse::Status::Partial) => return Ok(None),
        Err(error) => return Err(error_response(400, format_args!("malformed request: {error}"))),
    };
    let header = |name: &str| head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
    if header("transfer-encoding").is_some() {
        return Err(error_response(411, "a length is required"));
    }
    let body_len = match header("content-length").map(|header| std::str::from_utf8(header.value)) {
        None => 0,
        Some(text) => {
            let len = text.ok().and_then(|text| text.trim().parse().ok());
            len.ok_or_else(|| error_response(400, "malformed Content-Length"))?
        }
    };
    let (method, uri) = (head.method.unwrap_or_default().to_owned(), head.path.unwrap_or_default().to_owned());
    Ok(Some((Request { method, uri, body: String::new() }, head_len, body_len)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends `request` to a server and returns the response.
    fn exchange(request: &str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = thread::spawn(move || handle(listener.accept().unwrap().0));
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        let mut got = String::new();
        stream.read_to_string(&mut got).unwrap();
        drop(server.join().unwrap());
        got
    }

    fn call(method: &str, uri: &str, body: &str) -> (u16, String) {
        let got = respond(&mut lock(), method, uri, body);
        (got.status, got.body)
    }

    fn response(status: u16, body: &str) -> (u16, String) {
        (status, body.to_owned())
    }

    #[test]
    fn enables_reads_and_disables_a_failpoint() {
        let name = "/raftAfterApplySnap";
        let disabled = "failed to GET: failpoint: failpoint is disabled\n";
        assert_eq!(call("GET", name, ""), response(404, &format!("{disabled}\n")));
        assert_eq!(call("GET", &format!("{name}/count"), ""), response(500, disabled));
        assert_eq!(call("PUT", name, "2*return->off"), response(204, ""));
        assert_eq!(call("GET", name, ""), response(200, "2*return->off\n"));
        assert_eq!(call("GET", &format!("{name}/count"), ""), response(200, "0"));
        crate::hit!("raftAfterApplySnap");
        assert_eq!(call("GET", &format!("{name}/count"), ""), response(200, "1"));
        let bad = "fail to set failpoint: failpoint: could not parse terms\n";
        assert_eq!(call("PUT", name, "panik"), response(400, bad));
        assert_eq!(call("PUT", name, ""), response(400, bad));
        assert_eq!(call("GET", name, ""), response(200, "2*return->off\n"), "the old terms stay");
        assert_eq!(call("DELETE", name, ""), response(204, ""));
        assert_eq!(
            call("DELETE", name, ""),
            response(400, "failed to delete failpoint failpoint: failpoint is disabled\n")
        );
    }

    #[test]
    fn unknown_failpoints() {
        let not_found = "failpoint: failpoint does not exist\n";
        assert_eq!(call("GET", "/x", ""), response(404, &format!("failed to GET: {not_found}\n")));
        assert_eq!(call("GET", "/x/count", ""), response(404, &format!("failed to GET: {not_found}")));
        assert_eq!(call("PUT", "/x", "panic"), response(400, &format!("fail to set failpoint: {not_found}")));
        assert_eq!(call("DELETE", "/x", ""), response(400, &format!("failed to delete failpoint {not_found}")));
        assert_eq!(call("POST", "/x", ""), response(405, "Method not allowed\n"));
        assert_eq!(call("GET", "x", ""), response(400, "malformed request URI\n"));
    }

    #[test]
    fn enables_several_failpoints_and_lists_all() {
        assert_eq!(call("PUT", "/failpoints", "beforeStartDBTxn=1*off;beforeWritebackBuf=print"), response(204, ""));
        let (status, list) = call("GET", "/", "");
        let lines: Vec<&str> = list.lines().collect();
        assert_eq!((status, lines.len()), (200, NAMES.len()));
        assert!(lines.iter().zip(NAMES).all(|(line, name)| line.starts_with(&format!("{name}="))));
        assert!(lines.contains(&"beforeStartDBTxn=1*off") && lines.contains(&"beforeWritebackBuf=print"));
        let bad = call("PUT", "/failpoints", "beforeStartDBTxn");
        assert_eq!(bad, response(400, "fail to parse failpoint: bad failpoint \"beforeStartDBTxn\"\n"));
    }

    #[test]
    fn serves_http_requests() {
        let got = exchange("PUT /beforeCommit HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nprint");
        assert_eq!(got, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n");
        let got = exchange("GET /beforeCommit HTTP/1.0\r\n\r\n");
        assert!(got.starts_with("HTTP/1.1 200 OK\r\n") && got.ends_with("\r\n\r\nprint\n"), "{got}");
        let got = exchange("PATCH / HTTP/1.1\r\n\r\n");
        assert!(got.contains("405 Method Not Allowed\r\nAllow: PUT\r\n"), "{got}");
    }

    #[test]
    fn rejects_malformed_requests() {
        for (request, status) in [
            ("\0\0\0\r\n\r\n", 400),
            ("GET\r\n\r\n", 400),
            ("PUT /afterCommit HTTP/1.1\r\nContent-Length: x\r\n\r\n", 400),
            ("PUT /afterCommit HTTP/1.1\r\nContent-Length: 99999999\r\n\r\n", 413),
            ("PUT /afterCommit HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n5\r\npanic\r\n0\r\n\r\n", 411),
        ] {
            let got = exchange(request);
            assert!(got.starts_with(&format!("HTTP/1.1 {status} ")), "{request:?}: {got}");
        }
        assert_eq!(exchange("PUT /afterCommit HTTP/1.1\r\nContent-Length: 5\r\n\r\npan"), "", "cut short");
        assert_eq!(lock().get("afterCommit").err(), Some(PointError::Disabled));
    }
}
