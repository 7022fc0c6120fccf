//! Paths as Go's router handles them: it unescapes them, and redirects those that are not clean.

use axum::body::Body;
use axum::http::{HeaderValue, Method, Response, StatusCode, Uri, header};
use percent_encoding::percent_decode;

use super::form::bad_escape;

/// The path of a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RequestPath {
    /// Without empty, `.` or `..` segments.
    Clean(String),
    /// The cleaned form of a path that had some.
    Unclean(Vec<u8>),
    /// The path has an invalid escape.
    Malformed,
    /// The path is clean, but not UTF-8.
    NotText,
}

pub(crate) fn classify(uri: &Uri) -> RequestPath {
    let Some(path) = unescape(uri.path().as_bytes(), false) else { return RequestPath::Malformed };
    let cleaned = clean(&path);
    if cleaned != path {
        return RequestPath::Unclean(cleaned);
    }
    String::from_utf8(path).map_or(RequestPath::NotText, RequestPath::Clean)
}

/// Decodes `%xx`, and with `plus` also `+`, as in queries and forms. `None` if an escape is invalid.
pub(super) fn unescape(text: &[u8], plus: bool) -> Option<Vec<u8>> {
    let spaced: Vec<u8> = text.iter().map(|&byte| if plus && byte == b'+' { b' ' } else { byte }).collect();
    if !text.contains(&b'%') {
        return Some(spaced);
    }
    bad_escape(text).is_empty().then(|| percent_decode(&spaced).collect())
}

/// Removes empty, `.` and `..` segments. Keeps a trailing slash.
pub(crate) fn clean(path: &[u8]) -> Vec<u8> {
    let mut cleaned = gotext::clean_path(path);
    if path.ends_with(b"/") && cleaned != b"/" {
        cleaned.push(b'/');
    }
    cleaned
}

/// Redirects the client to the cleaned path.
pub(crate) fn redirect(cleaned: &[u8], method: &Method, uri: &Uri) -> Response<Body> {
    let mut location = escape(cleaned);
    if let Some(query) = uri.query() {
        location.push('?');
        location.push_str(query);
    }
    let mut response = crate::redirect(StatusCode::MOVED_PERMANENTLY, &location);
    if !matches!(*method, Method::GET | Method::HEAD) {
        return response;
    }
    let html_escaped = location
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&#34;")
        .replace('\'', "&#39;");
    let page = format!("<a href=\"{}\">Moved Permanently</a>.\n\n", html_escaped);
    *response.body_mut() = Body::from(page);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    response
}

fn escape(path: &[u8]) -> String {
    let mut out = String::with_capacity(path.len());
    for c in path {
        match c {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' => out.push(char::from(*c)),
            b'-' | b'_' | b'.' | b'~' | b'$' | b'&' | b'+' | b',' | b'/' | b':' | b';' | b'=' | b'@' => {
                out.push(char::from(*c));
            }
            c => out.push_str(&format!("%{c:02X}")),
        }
    }
    out
}
