//! Translates HTTP headers into the metadata of a gRPC call.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use std::time::Duration;
use tonic::Status;

/// Headers with this prefix become metadata, without the prefix.
const PREFIX: &str = "grpc-metadata-";
/// Marks calls through the gateway: the connection's client certificate does not identify their caller.
const GATEWAY_MARK: HeaderName = HeaderName::from_static("grpcgateway-accept");
const TIMEOUT: &str = "grpc-timeout";
const METHOD_OVERRIDE: &str = "x-http-method-override";

/// The metadata of a call, and its timeout.
#[derive(Debug)]
pub struct Metadata {
    pub headers: HeaderMap,
    pub timeout: Option<Duration>,
}

/// Fails if the timeout is malformed.
pub fn of(sent: &HeaderMap) -> Result<Metadata, Status> {
    let mut headers = HeaderMap::new();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert(header::TE, HeaderValue::from_static("trailers"));
    headers.insert(GATEWAY_MARK, sent.get(header::ACCEPT).cloned().unwrap_or(HeaderValue::from_static("*/*")));
    for (name, value) in sent {
        if name == header::AUTHORIZATION {
            headers.append(name, value.clone());
        } else if let Some(name) = name.as_str().strip_prefix(PREFIX).filter(|name| is_settable(name))
            && let Ok(name) = HeaderName::try_from(name)
        {
            headers.append(name, value.clone());
        }
    }
    let timeout = sent.get(TIMEOUT).map(parse_timeout).transpose()?;
    Ok(Metadata { headers, timeout })
}

/// Reports whether clients may set this metadata key. Those that gRPC itself interprets are reserved.
fn is_settable(name: &str) -> bool {
    !name.starts_with("grpc") && !["content-type", "te", "host", "connection", "transfer-encoding"].contains(&name)
}

/// The effective HTTP method. A form may override it, as in etcd.
pub fn http_method(request: &Request) -> Method {
    let is_form = request
        .headers()
        .get(header::CONTENT_TYPE)
        .is_some_and(|value| value.as_bytes().starts_with(b"application/x-www-form-urlencoded"));
    let other = request.headers().get(METHOD_OVERRIDE).filter(|_| is_form && request.method() == Method::POST);
    let other = other.and_then(|name| Method::from_bytes(name.as_bytes()).ok());
    other.unwrap_or_else(|| request.method().clone())
}

/// Parses a number and its unit, such as `5S` or `100m`.
fn parse_timeout(value: &HeaderValue) -> Result<Duration, Status> {
    let read = |text: &str| {
        let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
        let nanos: u64 = match unit {
            "H" => 3_600_000_000_000,
            "M" => 60_000_000_000,
            "S" => 1_000_000_000,
            "m" => 1_000_000,
            "u" => 1000,
            "n" => 1,
            _ => return None,
        };
        let number: i64 = number.parse().ok()?;
        // A timeout that overflows is longer than any call.
        Some(Duration::from_nanos(u64::try_from(number).unwrap_or(0).saturating_mul(nanos)))
    };
    let text = value.to_str().unwrap_or_default();
    read(text).ok_or_else(|| Status::invalid_argument(format!("invalid grpc-timeout: {text}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
        let pair = |(name, value): &(&str, &str)| {
            (HeaderName::try_from(*name).unwrap(), HeaderValue::try_from(*value).unwrap())
        };
        pairs.iter().map(pair).collect()
    }

    #[test]
    fn authorization_and_prefixed_headers_become_metadata() {
        let sent = [
            ("Authorization", "a.1"),
            ("Grpc-Metadata-Token", "b.2"),
            ("Grpc-Metadata-Hasleader", "true"),
            ("Grpc-Metadata-Grpc-Encoding", "gzip"),
            ("Grpc-Metadata-Content-Type", "x"),
            ("Cookie", "c"),
        ];
        let metadata = of(&headers(&sent)).expect("well-formed");
        let get = |name: &str| metadata.headers.get(name).map(|value| value.to_str().unwrap());
        assert_eq!((get("authorization"), get("token"), get("hasleader")), (Some("a.1"), Some("b.2"), Some("true")));
        assert_eq!((get("content-type"), get("grpc-encoding"), get("cookie")), (Some("application/grpc"), None, None));
        assert!(get("grpcgateway-accept").is_some());
        assert_eq!(metadata.timeout, None);
    }

    #[test]
    fn timeouts_parse_and_malformed_ones_are_refused() {
        for (text, nanos) in [
            ("5S", 5_000_000_000),
            ("100m", 100_000_000),
            ("2H", 7_200_000_000_000),
            ("1M", 60_000_000_000),
            ("7u", 7000),
            ("9n", 9),
            ("-1S", 0),
            ("9999999999999999H", u64::MAX),
        ] {
            let metadata = of(&headers(&[("Grpc-Timeout", text)])).expect("well-formed");
            assert_eq!(metadata.timeout, Some(Duration::from_nanos(nanos)), "{text}");
        }
        for text in ["zz", "5", "S", "", "5s", "1.5S"] {
            let refusal = of(&headers(&[("Grpc-Timeout", text)])).expect_err(text);
            assert_eq!(refusal.message(), format!("invalid grpc-timeout: {text}"));
        }
    }
}
