//! The keys of another cluster's v2 API, as far as discovery needs them.

use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION};
use http::{HeaderMap, Method, Request, Response, Uri};
use http_body_util::Full;
use netio::http1::{Fault, HttpClient};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

/// The timeout for requests that don't wait for a change.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest accepted response. Registrations are short and few.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// More redirects than this indicate a loop.
const REDIRECTS_MAX: usize = 10;

/// The error code for a key that already exists.
pub const KEY_EXISTS: u32 = 105;

/// A key or a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Node {
    pub key: String,
    pub value: String,
    pub nodes: Vec<Node>,
    pub created_index: u64,
}

impl Node {
    /// The last segment of the key.
    pub fn name(&self) -> &str {
        self.key.rsplit('/').next().unwrap_or_default()
    }
}

/// A successful response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyResponse {
    pub node: Node,
    /// The index of the store at the time of the response.
    pub index: u64,
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeysError {
    /// An error of the v2 API.
    #[error("{code}: {message} ({cause}) [{index}]")]
    Refused { code: u32, message: String, cause: String, index: u64 },
    /// The response is not one of the v2 API.
    #[error("client: response is invalid json. The endpoint is probably not valid etcd cluster endpoint.")]
    InvalidResponse,
    /// There was no response, or the server can't serve requests now. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
}

#[derive(Deserialize)]
struct Event {
    #[serde(default)]
    node: Node,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ErrorResponse {
    error_code: u32,
    message: String,
    #[serde(default)]
    cause: String,
    #[serde(default)]
    index: u64,
}

/// Accesses the keys below a URL.
pub struct KeysClient {
    client: HttpClient,
    /// `http://host:port`.
    origin: String,
    /// The path of the directory, without a trailing slash.
    directory: String,
}

impl KeysClient {
    /// `url` refers to a directory.
    pub fn new(url: &Uri, client: HttpClient) -> KeysClient {
        let parts: Vec<&str> = url.path().split('/').filter(|part| !part.is_empty()).collect();
        let authority = url.authority().map_or("", |authority| authority.as_str());
        let origin = format!("{}://{}", url.scheme_str().unwrap_or_default(), without_user(authority));
        KeysClient { client, origin, directory: parts.iter().map(|part| format!("/{part}")).collect() }
    }

    /// `http://host:port`.
    pub fn origin(&self) -> &str {
        &self.origin
    }

    /// The path of a key, or of the directory if `key` is empty.
    pub fn path(&self, key: &str) -> String {
        if key.is_empty() { self.directory.clone() } else { format!("{}/{key}", self.directory) }
    }

    pub async fn get(&self, key: &str) -> Result<KeyResponse, KeysError> {
        let query = "?quorum=false&recursive=false&sorted=false";
        self.call(Method::GET, &format!("{}{query}", self.path(key)), String::new(), REQUEST_TIMEOUT).await
    }

    /// Writes a key that must not exist yet.
    pub async fn create(&self, key: &str, value: &str) -> Result<KeyResponse, KeysError> {
        let body = format!("value={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
        self.call(Method::PUT, &format!("{}?prevExist=false", self.path(key)), body, REQUEST_TIMEOUT).await
    }

    /// Waits for a change below the directory, from `index` on, for at most `time`.
    pub async fn wait_for_change(&self, index: u64, time: Duration) -> Result<(), KeysError> {
        let query = format!("?recursive=true&wait=true&waitIndex={index}");
        let path = format!("{}{query}", self.directory);
        // This timeout is not an error, so it must end before that of the request.
        let response = self.follow_redirects(&path, |uri| request(&Method::GET, uri, String::new()), time * 2);
        match tokio::time::timeout(time, response).await {
            Err(_) => Ok(()),
            // The caller reads the keys again, so the content doesn't matter. Some services end a long wait with an
            // empty response.
            Ok(response) => error_of(&response?).map_or(Ok(()), Err),
        }
    }

    async fn call(&self, method: Method, path: &str, body: String, time: Duration) -> Result<KeyResponse, KeysError> {
        let response = self.follow_redirects(path, |uri| request(&method, uri, body.clone()), time).await?;
        if let Some(failure) = error_of(&response) {
            return Err(failure);
        }
        let event: Event = serde_json::from_slice(response.body()).map_err(|_| KeysError::InvalidResponse)?;
        Ok(KeyResponse { node: event.node, index: index(response.headers()) })
    }

    /// Sends a request, and follows redirects.
    async fn follow_redirects(
        &self,
        path: &str,
        request: impl Fn(&Uri) -> Result<Request<Full<Bytes>>, http::Error>,
        time: Duration,
    ) -> Result<Response<Bytes>, KeysError> {
        let malformed = |why: String| KeysError::Unavailable(why);
        let mut url = format!("{}{path}", self.origin);
        for _ in 0..=REDIRECTS_MAX {
            let uri: Uri = url.parse().map_err(|why| malformed(format!("{url}: {why}")))?;
            let request = request(&uri).map_err(|why| malformed(why.to_string()))?;
            let unavailable = |why: Fault| KeysError::Unavailable(why.to_string());
            let response = self.client.fetch(request, RESPONSE_BYTES_MAX, time).await.map_err(unavailable)?;
            if !response.status().is_redirection() {
                return Ok(response);
            }
            let location = response.headers().get(LOCATION).and_then(|location| location.to_str().ok());
            let location = location.ok_or_else(|| malformed("Location header not set".to_owned()))?;
            url = if location.starts_with('/') { format!("{}{location}", origin(&uri)) } else { location.to_owned() };
        }
        Err(malformed("too many redirects".to_owned()))
    }
}

fn without_user(authority: &str) -> &str {
    authority.rsplit_once('@').map_or(authority, |(_, host)| host)
}

fn origin(uri: &Uri) -> String {
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    format!("{}://{authority}", uri.scheme_str().unwrap_or_default())
}

fn request(method: &Method, uri: &Uri, body: String) -> Result<Request<Full<Bytes>>, http::Error> {
    let request = Request::builder().method(method).uri(uri);
    let form = (!body.is_empty()).then_some((CONTENT_TYPE, "application/x-www-form-urlencoded"));
    form.into_iter().fold(request, |request, (name, value)| request.header(name, value)).body(Full::from(body))
}

fn error_of(response: &Response<Bytes>) -> Option<KeysError> {
    let status = response.status();
    if status.is_server_error() {
        return Some(KeysError::Unavailable(format!("the server returned {status}")));
    }
    if status.is_success() {
        return None;
    }
    Some(match serde_json::from_slice::<ErrorResponse>(response.body()) {
        Ok(ErrorResponse { error_code, message, cause, index }) => {
            KeysError::Refused { code: error_code, message, cause, index }
        }
        Err(_) => KeysError::InvalidResponse,
    })
}

fn index(headers: &HeaderMap) -> u64 {
    let index = headers.get("X-Etcd-Index").and_then(|index| index.to_str().ok());
    index.and_then(|index| index.parse().ok()).unwrap_or_default()
}
