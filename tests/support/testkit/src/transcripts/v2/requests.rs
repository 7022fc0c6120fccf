//! Steps that send HTTP requests.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};

use super::json::{Json, object};
use super::runner::{Runner, wait_until};
use super::scenario::{Port, Step};
use super::{lossy, tls};
use crate::http::Exchange;
use crate::transcripts::normalise::pattern;
use crate::transcripts::text;
use crate::transcripts::wire::ascii;

pattern!(NEW_ID, r#""id":"([0-9a-f]+)""#);

/// The error in the transcript if the connection fails or times out.
pub const NO_RESPONSE: &str = "no response";

pub struct Request {
    pub address: String,
    pub method: String,
    pub target: String,
    pub headers: BTreeMap<String, String>,
    pub body: Option<String>,
    pub timeout: Duration,
}

impl Request {
    fn fetch(&self) -> io::Result<Response> {
        self.fetch_on(&mut Exchange::connect(&self.address)?)
    }

    fn fetch_on(&self, exchange: &mut Exchange) -> io::Result<Response> {
        self.send(exchange)?;
        let status = exchange.head()?;
        let body = if self.method == "HEAD" { String::new() } else { lossy(&exchange.rest()?) };
        Ok(Response { status, headers: exchange.headers().to_vec(), body })
    }

    fn send(&self, exchange: &mut Exchange) -> io::Result<()> {
        let host = self.headers.get("Host").unwrap_or(&self.address);
        let headers = self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let headers: Vec<_> = headers.filter(|(name, _)| *name != "Host").collect();
        exchange.set_timeout(self.timeout)?;
        exchange.request(host, &self.method, &self.target, &headers, self.body.as_deref().map(str::as_bytes))
    }
}

pub struct Response {
    pub status: u16,
    /// The names are in lower case.
    pub headers: Vec<(String, String)>,
    pub body: String,
}

impl Response {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub fn json<T: serde::de::DeserializeOwned>(&self) -> Result<T, String> {
        serde_json::from_str(&self.body).map_err(text)
    }
}

/// An open watch. Its events stay in the socket until a `join` step reads them.
pub struct Watch<'a> {
    exchange: Exchange,
    target: String,
    started_by: &'a Step,
    status: Option<u16>,
    events: Vec<String>,
    /// Whether the response is complete.
    ended: bool,
}

impl Watch<'_> {
    /// Reads until there are `count` events. A timeout or a broken connection leaves `ended` false.
    fn read_events(&mut self, count: usize, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        while !self.ended && self.events.len() < count && self.read_next(deadline).is_ok() {}
    }

    fn read_next(&mut self, deadline: Instant) -> io::Result<()> {
        self.exchange.set_timeout(deadline.checked_duration_since(Instant::now()).ok_or(io::ErrorKind::TimedOut)?)?;
        if self.status.is_none() {
            self.status = Some(self.exchange.head()?);
        }
        match self.exchange.line()? {
            Some(line) => self.events.push(lossy(&line)),
            None => self.ended = true,
        }
        Ok(())
    }
}

impl<'a> Runner<'a> {
    /// `line` has the form `METHOD /path?query`.
    pub fn http(&mut self, line: &str, step: &Step) -> Result<Json, String> {
        let request = self.request(line, step)?;
        let response = match self.fetch(&request, step)? {
            Ok(response) => response,
            Err(error) => return Ok(object! {"error": error}),
        };
        let mut result = object! {"status": response.status, "headers": self.headers(&response.headers)};
        self.capture(step, &response.body)?;
        if let Some(found) = NEW_ID.captures(&response.body) {
            step.new_id.iter().for_each(|host| self.normaliser.add_member(&found[1], host));
        }
        if step.loose.iter().any(|part| part == "body") {
            result.set("body", object! {"present": !response.body.is_empty()});
        } else if !response.body.is_empty() {
            result.set("body", self.normaliser.body(&response.body, &request.target, step)?);
        }
        Ok(result)
    }

    pub fn poll(&mut self, line: &str, step: &Step) -> Result<Json, String> {
        let attempt = Step { timeout: Some(3.0), ..step.clone() };
        let mut last = Json::Null;
        let reached = wait_until(step.timeout_or(6.0), || {
            last = self.http(line, &attempt)?;
            Ok(step.until.status.is_none_or(|status| last["status"] == status.into())
                && last.spaced().contains(&step.until.contains)
                && (!step.until.error || last.get("error").is_some()))
        })?;
        Ok(match (reached, step.quiet) {
            (true, true) => object! {"reached": true},
            (true, false) => last,
            (false, _) => object! {"reached": false, "last": last},
        })
    }

    pub fn watch(&mut self, name: &str, line: &str, step: &'a Step) -> Result<Json, String> {
        let timeout = Duration::from_secs_f64(step.headers_within.unwrap_or(3.0));
        let request = Request { timeout, ..self.request(line, step)? };
        let mut exchange = self.connect(step)?;
        request.send(&mut exchange).map_err(text)?;
        // Late headers are a result: etcd's proxy sends them with the first event.
        let status = exchange.head().ok();
        let mut result = object! {"headers_received": status.is_some()};
        if let Some(status) = status {
            result.set("status", status);
            result.set("headers", self.headers(exchange.headers()));
        }
        let watch =
            Watch { exchange, target: request.target, started_by: step, status, events: Vec::new(), ended: false };
        self.watches.insert(name.to_owned(), watch);
        Ok(result)
    }

    pub fn join_watch(&mut self, name: &str, step: &Step) -> Result<Json, String> {
        let mut watch = self.watches.remove(name).ok_or_else(|| format!("{name} was not started"))?;
        watch.read_events(step.events.unwrap_or(1), step.timeout_or(4.0));
        // Surplus events must show. The full pause is kept, because the recorded TTLs include it.
        let settled = Instant::now() + step.settle_or(0.2);
        watch.read_events(usize::MAX, step.settle_or(0.2));
        std::thread::sleep(settled.saturating_duration_since(Instant::now()));
        let events = watch.events.iter().map(|event| self.normaliser.content(event, &watch.target, watch.started_by));
        Ok(object! {"events": events.collect::<Result<Json, _>>()?, "stream_ended": watch.ended})
    }

    /// Writes `count` keys over one connection.
    pub fn fill(&self, count: usize, step: &Step) -> Result<Json, String> {
        let mut exchange = self.connect(step)?;
        let mut succeeded = 0;
        for number in 0..count {
            let put = Step { form: Some(object! {"value": format!("v{number}")}), ..step.clone() };
            let request = self.request(&format!("PUT {}", step.path.replace("%d", &number.to_string())), &put)?;
            succeeded += i64::from(matches!(request.fetch_on(&mut exchange).map_err(text)?.status, 200 | 201));
        }
        Ok(object! {"succeeded": succeeded})
    }

    pub fn metrics(&mut self, names: &[String], step: &Step) -> Result<Json, String> {
        let response = self.get(step.host(), step.port, "/metrics")?;
        let mut metrics = BTreeMap::new();
        for (series, value) in response.body.lines().filter_map(|line| line.rsplit_once(' ')) {
            if names.iter().any(|name| series.split([' ', '{']).next() == Some(name)) {
                metrics.insert(self.normaliser.text(series), if step.hide_values { "<N>" } else { value }.into());
            }
        }
        Ok(object! {"status": response.status, "metrics": Json::object(metrics)})
    }

    /// A request of the runner itself.
    pub fn get(&self, host: &str, port: Port, path: &str) -> Result<Response, String> {
        let cert = self.scenario.tls.as_ref().and_then(|tls| tls.probe_cert.clone());
        let step = Step { on: Some(host.to_owned()), port, cert, timeout: Some(3.0), ..Step::default() };
        self.fetch(&self.request(&format!("GET {path}"), &step)?, &step)?
            .map_err(|error| format!("{path} of {host}: {error}"))
    }

    /// The inner error is a result for the transcript. The outer one ends the scenario.
    fn fetch(&self, request: &Request, step: &Step) -> Result<Result<Response, &'static str>, String> {
        if self.uses_tls(step.port) {
            return tls::fetch(&self.dir.path().join("tls"), request, step.cert.as_deref());
        }
        Ok(request.fetch().map_err(|_| NO_RESPONSE))
    }

    fn connect(&self, step: &Step) -> Result<Exchange, String> {
        if self.uses_tls(step.port) {
            return Err("`watch` and `fill` do not support TLS".into());
        }
        Exchange::connect(&self.address(step.host(), step.port)?).map_err(text)
    }

    fn headers(&mut self, headers: &[(String, String)]) -> Json {
        let cors = self.scenario.cors_headers;
        self.normaliser.headers(headers.iter().filter(|(name, _)| cors || !name.starts_with("access-control-")))
    }

    fn request(&self, line: &str, step: &Step) -> Result<Request, String> {
        let (method, target) = line.split_once(' ').ok_or_else(|| format!("{line} has no path"))?;
        let (content_type, body) = match step {
            Step { form: Some(form), .. } => (Some("application/x-www-form-urlencoded"), Some(self.form(form)?)),
            Step { json: Some(json), .. } => (Some("application/json"), Some(ascii(&self.expand(&json.spaced())?))),
            Step { body: Some(body), .. } => (None, Some(self.expand(body)?)),
            _ => (None, matches!(method, "PUT" | "POST" | "PATCH").then(String::new)),
        };
        let mut headers = BTreeMap::from_iter(content_type.map(|value| ("Content-Type".to_owned(), value.to_owned())));
        for (name, value) in &step.headers {
            headers.insert(name.clone(), self.expand(value)?);
        }
        if let Some(user) = &step.basic {
            headers.insert("Authorization".into(), format!("Basic {}", BASE64_STANDARD.encode(self.expand(user)?)));
        }
        let (address, target) = (self.address(step.host(), step.port)?, self.expand(target)?);
        Ok(Request { address, method: method.to_owned(), target, headers, body, timeout: step.timeout_or(12.0) })
    }

    fn form(&self, form: &Json) -> Result<String, String> {
        let mut pairs = Vec::new();
        for (name, value) in form.fields() {
            pairs.push(format!("{}={}", form_encode(name), form_encode(&self.expand(&value.text())?)));
        }
        Ok(pairs.join("&"))
    }
}

fn form_encode(text: &str) -> String {
    let mut out = String::new();
    for byte in text.bytes() {
        match byte {
            b' ' => out.push('+'),
            _ if byte.is_ascii_alphanumeric() || b"_.-~".contains(&byte) => out.push(byte.into()),
            _ => out.push_str(&format!("%{byte:02X}")),
        }
    }
    out
}
