//! Requests of the v2 API. Paths and forms are escaped like in Go's library.

use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

pub const FORM: &str = "application/x-www-form-urlencoded";
pub const JSON: &str = "application/json";

/// The characters to escape in values of forms and queries. A space becomes `+`.
const IN_FORMS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b' ');
/// The characters to escape in a path segment.
const IN_PARTS: &AsciiSet = &IN_FORMS
    .add(b' ')
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b',')
    .remove(b':')
    .remove(b';')
    .remove(b'=')
    .remove(b'@');
const IN_PATHS: &AsciiSet = &IN_PARTS.remove(b'/');

/// A request to any endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub method: Method,
    /// Escaped, and relative to the path of the endpoint.
    pub path: String,
    pub query: String,
    pub content_type: Option<&'static str>,
    pub body: String,
    /// Whether it must not be repeated once an endpoint may have received it.
    pub send_once: bool,
    /// Whether the response waits for an event.
    pub is_long_poll: bool,
    /// Whether to send it without credentials and without a message for `--debug`.
    pub is_anonymous: bool,
}

impl Request {
    pub fn new(method: Method, path: impl Into<String>) -> Request {
        let (query, body) = (String::new(), String::new());
        Request {
            method,
            path: path.into(),
            query,
            content_type: None,
            body,
            send_once: false,
            is_long_poll: false,
            is_anonymous: false,
        }
    }

    pub fn get(path: impl Into<String>) -> Request {
        Request::new(Method::GET, path)
    }

    pub fn with_json(self, body: String) -> Request {
        Request { content_type: Some(JSON), body, ..self }
    }

    /// A request on a key, with `parameters` in the query and `form` in the body.
    pub fn for_key(method: Method, key: &str, parameters: &[(&str, &[u8])], form: &[(&str, &[u8])]) -> Request {
        Request {
            query: encode(parameters),
            content_type: (method != Method::GET).then_some(FORM),
            body: encode(form),
            ..Request::new(method, key_path(key))
        }
    }

    /// The path below `prefix`, and the query.
    pub fn target(&self, prefix: &str) -> String {
        let mark = if self.query.is_empty() { "" } else { "?" };
        format!("{}{}{mark}{}", prefix.trim_end_matches('/'), self.path, self.query)
    }
}

/// The absolute path without empty segments, `.` and `..`. A slash at the end is kept.
pub fn canonical(path: &str) -> String {
    let clean = state::v2::clean(path);
    if path.ends_with('/') && clean != "/" { clean + "/" } else { clean }
}

fn key_path(key: &str) -> String {
    format!("/v2/keys{}", percent_encode(canonical(key).as_bytes(), IN_PATHS))
}

/// Escapes a name as a path segment.
pub fn escape_segment(name: &str) -> String {
    percent_encode(name.as_bytes(), IN_PARTS).to_string()
}

fn encode(pairs: &[(&str, &[u8])]) -> String {
    let pair = |(name, value): &(&str, &[u8])| {
        format!("{name}={}", percent_encode(value, IN_FORMS).to_string().replace(' ', "+"))
    };
    pairs.iter().map(pair).collect::<Vec<_>>().join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_cleaned_and_escaped() {
        for (key, path) in [
            ("k", "/v2/keys/k"),
            ("/a/../b", "/v2/keys/b"),
            ("../../members", "/v2/keys/members"),
            ("", "/v2/keys/"),
            ("//d//", "/v2/keys/d/"),
            ("a b?c=1%/é", "/v2/keys/a%20b%3Fc=1%25/%C3%A9"),
        ] {
            assert_eq!(key_path(key), path);
        }
    }

    #[test]
    fn parameters_and_forms() {
        let form = [("ttl", &b"5"[..]), ("value", b"a b&c")];
        let request = Request::for_key(Method::PUT, "k", &[("prevValue", b"a&b")], &form);
        assert_eq!(
            (request.target("/sub/").as_str(), request.body.as_str()),
            ("/sub/v2/keys/k?prevValue=a%26b", "ttl=5&value=a+b%26c")
        );
        assert_eq!(request.content_type, Some(FORM));
        assert_eq!(Request::get("/v2/members").target(""), "/v2/members");
    }
}
