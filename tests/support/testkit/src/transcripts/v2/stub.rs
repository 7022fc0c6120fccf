//! An HTTP server with fixed responses, which shows the requests that `etcdctl` sends.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use serde::Deserialize;

use super::json::{Json, object};
use super::lossy;
use super::runner::Runner;
use super::scenario::{Port, Step};
use crate::http::parse_header;
use crate::transcripts::text;

/// The response for `METHOD /path`, or for `*`.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Route {
    status: Option<u16>,
    headers: BTreeMap<String, String>,
    body: String,
    /// In seconds.
    delay: f64,
}

/// A running stub. Dropping it closes its port.
pub struct Stub {
    address: String,
    stopped: Arc<AtomicBool>,
    requests: mpsc::Receiver<ReceivedRequest>,
}

impl Drop for Stub {
    fn drop(&mut self) {
        // The thread waits in `accept`, so a connection must wake it.
        self.stopped.store(true, Ordering::SeqCst);
        let _already_ended = TcpStream::connect(&self.address);
    }
}

struct ReceivedRequest {
    /// `METHOD /path?query`.
    line: String,
    headers: BTreeMap<String, String>,
    body: String,
}

impl Runner<'_> {
    pub fn start_stub(&mut self, host: &str, step: &Step) -> Result<(), String> {
        let mut routes = step.routes.clone();
        for route in routes.values_mut() {
            route.body = self.expand(&route.body)?;
        }
        let address = self.address(host, Port::Client)?;
        let listener = TcpListener::bind(&address).map_err(text)?;
        let (sender, requests) = mpsc::channel();
        let stopped = Arc::new(AtomicBool::new(false));
        self.stubs.insert(host.to_owned(), Stub { address, stopped: stopped.clone(), requests });
        std::thread::spawn(move || {
            for stream in listener.incoming().take_while(|_| !stopped.load(Ordering::SeqCst)) {
                let (routes, sender) = (routes.clone(), sender.clone());
                // An error closes the connection, which shows in the client's output.
                std::thread::spawn(move || serve(stream?, &routes, &sender));
            }
        });
        Ok(())
    }

    /// The requests that a stub has received since the last call.
    pub fn stub_requests(&mut self, host: &str, step: &Step) -> Result<Json, String> {
        let mut entries = Vec::new();
        for request in self.stubs.get(host).ok_or_else(|| format!("{host} was not started"))?.requests.try_iter() {
            let mut entry = object! {"request": self.normaliser.names_and_times(&request.line)};
            if !request.body.is_empty() {
                entry.set("body", self.normaliser.names_and_times(&request.body));
            }
            for name in ["content-type", "authorization", "x-forwarded-for"] {
                if let Some(value) = request.headers.get(name) {
                    entry.set(name, self.normaliser.text(value));
                }
            }
            entries.push(entry);
        }
        step.scrubbed(object! {"requests": entries})
    }
}

fn serve(stream: TcpStream, routes: &BTreeMap<String, Route>, log: &mpsc::Sender<ReceivedRequest>) -> io::Result<()> {
    let not_found = Route { status: Some(404), ..Route::default() };
    let mut stream = BufReader::new(stream);
    while let Some(request) = read_request(&mut stream)? {
        let route = request.line.split('?').take(1).chain(["*"]).find_map(|key| routes.get(key));
        let Route { status, headers, body, delay } = route.unwrap_or(&not_found);
        log.send(request).map_err(io::Error::other)?;
        std::thread::sleep(Duration::from_secs_f64(*delay));
        let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let (status, length) = (status.unwrap_or(200), body.len());
        let response = format!("HTTP/1.1 {status} \r\n{headers}Content-Length: {length}\r\n\r\n{body}");
        stream.get_mut().write_all(response.as_bytes())?;
    }
    Ok(())
}

fn read_request(stream: &mut BufReader<TcpStream>) -> io::Result<Option<ReceivedRequest>> {
    let head = stream.by_ref().lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let head: Vec<String> = head.collect::<Result<_, _>>()?;
    let Some((line, _version)) = head.first().and_then(|line| line.rsplit_once(' ')) else { return Ok(None) };
    let headers: BTreeMap<_, _> = head[1..].iter().filter_map(|line| parse_header(line)).collect();
    let length = headers.get("content-length").map_or(Ok(0), |length| length.parse()).map_err(io::Error::other)?;
    let mut body = vec![0; length];
    stream.read_exact(&mut body)?;
    Ok(Some(ReceivedRequest { line: line.to_owned(), headers, body: lossy(&body) }))
}
