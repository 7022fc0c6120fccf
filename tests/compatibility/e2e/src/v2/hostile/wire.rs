//! Requests that are invalid HTTP, and randomly damaged ones.

use super::Servers;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

const PUT: &str = "PUT /v2/keys/bad/none HTTP/1.1\r\nHost: v2\r\nContent-Type: application/x-www-form-urlencoded\r\n";
/// Longer than a server takes for any of these requests.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Whole requests.
fn broken() -> Vec<Vec<u8>> {
    let heads = [
        "GET /v2/keys/bad/file\r\n\r\n",
        "GET /v2/keys/bad/file HTTP/9.9\r\nHost: v2\r\n\r\n",
        "GET  /v2/keys/bad/file HTTP/1.1\r\nHost: v2\r\n\r\n",
        "GET /v2/keys/bad /file HTTP/1.1\r\nHost: v2\r\n\r\n",
        "GET v2/keys/bad/file HTTP/1.1\r\nHost: v2\r\n\r\n",
        "GET /v2/keys/bad/file HTTP/1.1\r\n\r\n",
        "GET /v2/keys/bad/file HTTP/1.1\r\nHost: v2\r\nHost: v3\r\n\r\n",
        "GET /v2/keys/bad/file HTTP/1.1\r\nHost: v2\r\nno colon\r\n\r\n",
        "GET /v2/keys/bad/file HTTP/1.1\r\nHost: v2\r\nBad Name: x\r\n\r\n",
        "GET /v2/keys/bad/%zz HTTP/1.1\r\nHost: v2\r\n\r\n",
        "GET /v2/keys/bad/% HTTP/1.1\r\nHost: v2\r\n\r\n",
        "G\u{1}T /v2/keys/bad/file HTTP/1.1\r\nHost: v2\r\n\r\n",
    ];
    let bodies = [
        "Content-Length: 3\r\nContent-Length: 5\r\n\r\nvalue=1",
        "Content-Length: -1\r\n\r\nvalue=1",
        "Content-Length: seven\r\n\r\nvalue=1",
        "Content-Length: 99999999999999999999\r\n\r\nvalue=1",
        "Content-Length: 70\r\n\r\nvalue=1",
        "Transfer-Encoding: chunked\r\n\r\nzz\r\nvalue=1\r\n0\r\n\r\n",
        "Transfer-Encoding: chunked\r\n\r\n7\r\nvalue=1 and more\r\n0\r\n\r\n",
        "Transfer-Encoding: chunked\r\n\r\n70\r\nvalue=1",
        "Transfer-Encoding: chunked\r\n\r\nffffffffffffffffff\r\nvalue=1\r\n0\r\n\r\n",
        "Transfer-Encoding: rot13\r\n\r\nvalue=1",
    ];
    let whole = heads.iter().map(|head| head.as_bytes().to_vec());
    whole.chain(bodies.iter().map(|body| format!("{PUT}{body}").into_bytes())).collect()
}

/// Bytes above 127 in the request line that are invalid UTF-8. etcd accepts them and shows them as U+FFFD.
const NO_TEXT: [&[u8]; 2] = [
    b"GET /v2/keys/bad/\xff\xfe HTTP/1.1\r\nHost: v2\r\n\r\n",
    b"PUT /v2/keys/bad/none?value=\x80 HTTP/1.1\r\nHost: v2\r\n\r\n",
];

/// The status, if there is a response.
fn status(port: u16, bytes: &[u8]) -> std::io::Result<Option<u16>> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    // The server may close the connection before it has read everything.
    let _written = stream.write_all(bytes).and_then(|()| stream.shutdown(Shutdown::Write));
    let mut answer = Vec::new();
    let _read = stream.read_to_end(&mut answer);
    let head = String::from_utf8_lossy(&answer);
    Ok(head.strip_prefix("HTTP/1.").and_then(|rest| rest.get(2..5)).and_then(|code| code.parse().ok()))
}

/// Sends invalid requests to both servers. Each must refuse them, with an error or by closing the connection.
pub fn compare(pair: &mut Servers) -> std::io::Result<()> {
    let broken = broken();
    for (index, bytes) in broken.iter().map(Vec::as_slice).chain(NO_TEXT).enumerate() {
        let statuses = match index < broken.len() {
            true => pair.ports.to_vec(),
            false => pair.ports[1..].to_vec(),
        };
        let statuses = statuses.into_iter().map(|port| status(port, bytes)).collect::<Result<Vec<_>, _>>()?;
        pair.requests += 1;
        pair.refused += 1;
        let what = format!("{:?}", String::from_utf8_lossy(bytes));
        if statuses.iter().flatten().any(|status| *status < 400) {
            pair.report_difference(&what, &format!("{:?}", statuses.first()), &format!("{:?}", statuses.last()));
        }
        pair.unchanged(&what)?;
    }
    println!("broken requests: {}", broken.len() + NO_TEXT.len());
    Ok(())
}

/// Sends requests with changed, removed or repeated bytes to our server only.
pub fn noise(pair: &mut Servers, rounds: usize) -> std::io::Result<()> {
    let mut random = StdRng::seed_from_u64(8);
    let body = "value=1&ttl=100&prevExist=false&prevIndex=7";
    let good = [
        format!("{PUT}Content-Length: {}\r\n\r\n{body}", body.len()),
        "GET /v2/keys/bad?recursive=true&sorted=true&quorum=true HTTP/1.1\r\nHost: v2\r\n\r\n".to_owned(),
        "DELETE /v2/keys/bad/dir?recursive=true&prevValue=%41 HTTP/1.1\r\nHost: v2\r\n\r\n".to_owned(),
        "PUT /v2/auth/users/u HTTP/1.1\r\nHost: v2\r\nContent-Length: 27\r\n\r\n{\"user\":\"u\",\"password\":\"p\"}".to_owned(),
        "POST /v2/members HTTP/1.1\r\nHost: v2\r\nContent-Type: application/json\r\nContent-Length: 18\r\n\r\n{\"peerURLs\":[\"x\"]}".to_owned(),
    ];
    for round in 0..rounds {
        let mut bytes = good[round % good.len()].clone().into_bytes();
        for _ in 0..random.random_range(1..5) {
            let at = random.random_range(0..bytes.len());
            match random.random_range(0..4) {
                0 => bytes[at] = random.random(),
                1 => drop(bytes.remove(at)),
                2 => bytes.insert(at, random.random()),
                _ => bytes[at] ^= 1 << random.random_range(0..8),
            }
        }
        let answer = status(pair.ports[1], &bytes)?;
        pair.requests += 1;
        match answer {
            Some(..400) => pair.restore()?,
            _ => {
                pair.refused += 1;
                pair.unchanged(&format!("{:?}", String::from_utf8_lossy(&bytes)))?;
            }
        }
    }
    println!("damaged requests: {rounds}");
    Ok(())
}
