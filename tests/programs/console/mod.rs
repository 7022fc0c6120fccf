//! The console's listener, without a browser. `tests/deployment/console` tests the pages.

mod audit;
mod cluster;
mod diagnosis;
mod guards;
mod keys;
mod users;

use crate::common::{Server, until};
use base64::Engine;
use bytes::Bytes;
use gotext::Url;
use http::{Request, Response};
use http_body_util::Full;
use serde_json::Value;
use testkit::TempDir;
use testkit::ports::free_ports;

/// Sends requests as a page of the console does.
#[derive(Clone)]
struct Browser {
    url: Url,
    token: Option<String>,
    tls: Option<tls::Connector>,
}

/// A cluster of one member with a console.
struct Single {
    browser: Browser,
    server: Server,
    _scratch: TempDir,
}

async fn start(name: &str, flags: &[&str]) -> Single {
    let (scratch, url) = (TempDir::new(&format!("console-{name}")), format!("http://127.0.0.1:{}", free_ports(1)));
    let flags = [&["--listen-console-urls", &url, "--bcrypt-cost", "4"], flags].concat();
    let server = Server::start(&scratch.path().join("m.etcd"), &flags).await;
    server.writes("serving the console").await;
    Single { browser: Browser::new(&url), server, _scratch: scratch }
}

impl Browser {
    fn new(url: &str) -> Browser {
        Browser { url: usertext::parse_url(url).expect("a URL"), token: None, tls: None }
    }

    fn with_token(&self, token: Option<String>) -> Browser {
        Browser { token, ..self.clone() }
    }

    /// Sends only these headers, and `Host` unless it is among them.
    async fn try_send(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Result<Response<Bytes>, String> {
        let (method, path) = line.split_once(' ').expect("method and path");
        let mut request = Request::builder().method(method).uri(path);
        if headers.iter().all(|(name, _)| *name != "host") {
            request = request.header("host", &self.url.authority);
        }
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let request = request.body(Full::from(body.to_owned())).expect("a request");
        let response = client::http1::send(&self.url, self.tls.as_ref(), request).await;
        let (head, body) = response.map_err(|fault| fault.text)?.into_parts();
        Ok(Response::from_parts(head, client::http1::body(body).await.map_err(|fault| fault.text)?))
    }

    async fn send(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Response<Bytes> {
        self.try_send(line, headers, body).await.expect(line)
    }

    /// The response, or the message of the error.
    async fn call(&self, path: &str, body: impl ToString) -> Result<Value, String> {
        let mut headers = vec![("x-quorate-console", "1")];
        headers.extend(self.token.as_deref().map(|token| ("authorization", token)));
        let response = self.try_send(&format!("POST {path}"), &headers, &body.to_string()).await?;
        let json: Value = serde_json::from_slice(response.body()).unwrap_or_else(|_| panic!("{path}: {response:?}"));
        if response.status().is_success() { Ok(json) } else { Err(json["message"].as_str().expect("a text").into()) }
    }

    async fn ok(&self, path: &str, body: impl ToString) -> Value {
        self.call(path, body).await.expect(path)
    }

    async fn error(&self, path: &str, body: impl ToString) -> String {
        self.call(path, body).await.expect_err(path)
    }

    /// Waits for an overview that meets a condition.
    async fn overview(&self, what: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        until(what, async || self.call("/api/overview", "").await.ok().filter(&is_wanted)).await
    }
}

fn base64(bytes: impl AsRef<[u8]>) -> String {
    base64::engine::general_purpose::STANDARD.encode(bytes)
}

fn rows(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}
