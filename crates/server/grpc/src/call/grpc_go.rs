//! Translates errors that tonic raises itself into the codes and texts of grpc-go, which clients of etcd match on.

use http::{HeaderMap, HeaderValue, StatusCode, header};
use proto::calls::Method;
use tonic::Status;
use tonic::body::Body;

/// tonic's error for a message above the limit: `found N bytes, the limit is: M bytes`.
const TOO_LARGE: &str = "Error, decoded message length too large: found ";
/// The start of tonic's error for a message that is not valid protobuf.
const INVALID_MESSAGE: &str = "failed to decode Protobuf message: ";
/// The start of tonic's error for an invalid compression flag.
const INVALID_FLAG: &str = "protocol error: received message with invalid compression flag: ";
/// tonic's error for a compressed message in a call without `grpc-encoding`.
const COMPRESSED: &str = "protocol error: received message with compressed-flag but no grpc-encoding was specified";

/// The status for a method that does not exist.
pub fn unknown_method(path: &str) -> Status {
    let Some((service, method)) = path.strip_prefix('/').unwrap_or(path).rsplit_once('/') else {
        return Status::unimplemented(format!("malformed method name: \"{}\"", path.escape_default()));
    };
    if Method::all().any(|row| row.service == service) {
        Status::unimplemented(format!("unknown method {method} for service {service}"))
    } else {
        Status::unimplemented(format!("unknown service {service}"))
    }
}

pub const GRPC: &str = "application/grpc";

/// The content type of the response, or `None` if the request is not gRPC. A suffix such as `+proto`, `+json` or
/// `;charset=utf-8` changes nothing, since messages are always protobuf, but the response repeats it.
pub fn content_type(headers: &HeaderMap) -> Option<HeaderValue> {
    match headers.get(header::CONTENT_TYPE)?.as_bytes().strip_prefix(GRPC.as_bytes())? {
        [] | [b'+' | b';'] => Some(HeaderValue::from_static(GRPC)),
        [b'+' | b';', subtype @ ..] => HeaderValue::from_bytes(&[GRPC.as_bytes(), b"+", subtype].concat()).ok(),
        _ => None,
    }
}

/// The response to an HTTP/2 request that is not gRPC, on a listener that serves only gRPC.
pub fn not_grpc(headers: &HeaderMap) -> http::Response<Body> {
    let given = headers.get(header::CONTENT_TYPE).map(|t| String::from_utf8_lossy(t.as_bytes()).into_owned());
    let given = given.unwrap_or_default();
    let text = format!("invalid gRPC request content-type \"{}\"", given.escape_default());
    let mut response = Status::invalid_argument(text).into_http();
    *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    response
}

/// Translates an error that tonic raised while it read a request.
pub fn translate_status(status: Status) -> Status {
    grpc_go_status(status.message()).unwrap_or(status)
}

/// Translates an error that tonic raised while it read a stream of requests.
pub fn translate_stream(status: Status) -> Status {
    if status.message().starts_with(INVALID_MESSAGE) {
        return Status::internal(format!("grpc: failed to unmarshal the received message: {INVALID_PROTOBUF}"));
    }
    translate_status(status)
}

const INVALID_PROTOBUF: &str = "proto: cannot parse invalid wire-format data";

fn grpc_go_status(message: &str) -> Option<Status> {
    if message.starts_with(INVALID_MESSAGE) {
        return Some(Status::internal(format!("grpc: error unmarshalling request: {INVALID_PROTOBUF}")));
    }
    if let Some((flag, _)) = message.strip_prefix(INVALID_FLAG).and_then(|rest| rest.split_once(' ')) {
        return Some(Status::internal(format!("grpc: received unexpected payload format {flag}")));
    }
    match message {
        COMPRESSED => Some(Status::internal("grpc: compressed flag set with identity or empty encoding")),
        "Missing request message." => Some(Status::unknown("EOF")),
        "Unexpected EOF decoding stream." => Some(Status::unknown("unexpected EOF")),
        _ => too_large(message),
    }
}

fn too_large(message: &str) -> Option<Status> {
    let (found, limit) = message.strip_prefix(TOO_LARGE)?.split_once(" bytes, the limit is: ")?;
    let limit = limit.trim_end_matches(" bytes");
    Some(Status::resource_exhausted(format!("grpc: received message larger than max ({found} vs. {limit})")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use tonic::Code;

    #[test]
    fn a_message_above_the_limit_fails_with_grpc_gos_error() {
        let tonic_text = "Error, decoded message length too large: found 3000000 bytes, the limit is: 2097152 bytes";
        let translated = translate_status(Status::out_of_range(tonic_text));
        assert_eq!(translated.code(), Code::ResourceExhausted);
        assert_eq!(translated.message(), "grpc: received message larger than max (3000000 vs. 2097152)");
        let other = Status::out_of_range("etcdserver: mvcc: required revision has been compacted");
        assert_eq!(translate_status(other).code(), Code::OutOfRange);
    }

    #[test]
    fn an_unreadable_message_fails_with_grpc_gos_error() {
        let none = <()>::decode(&[0xff][..]).expect_err("no message").to_string();
        for (tonic_text, code, text) in [
            (
                none.as_str(),
                Code::Internal,
                "grpc: error unmarshalling request: proto: cannot parse invalid wire-format data",
            ),
            (COMPRESSED, Code::Internal, "grpc: compressed flag set with identity or empty encoding"),
            (
                "protocol error: received message with invalid compression flag: 2 (valid flags are 0 and 1), while sending request",
                Code::Internal,
                "grpc: received unexpected payload format 2",
            ),
            ("Missing request message.", Code::Unknown, "EOF"),
        ] {
            let translated = translate_status(Status::internal(tonic_text));
            assert_eq!((translated.code(), translated.message()), (code, text));
        }
        let own = Status::internal("etcdserver: something else");
        assert_eq!(translate_status(own.clone()).message(), own.message());
    }

    #[test]
    fn the_content_type_identifies_grpc_and_is_repeated() {
        let of = |value: &'static str| {
            let headers = HeaderMap::from_iter([(header::CONTENT_TYPE, HeaderValue::from_static(value))]);
            content_type(&headers).map(|response| response.to_str().expect("text").to_owned())
        };
        for (request, response) in [
            ("application/grpc", "application/grpc"),
            ("application/grpc+", "application/grpc"),
            ("application/grpc+proto", "application/grpc+proto"),
            ("application/grpc;proto", "application/grpc+proto"),
            ("application/grpc+json", "application/grpc+json"),
        ] {
            assert_eq!(of(request).as_deref(), Some(response));
        }
        for other in ["application/grpcx", "application/grpc-web", "application/json", "Application/GRPC", ""] {
            assert_eq!(of(other), None, "{other}");
        }
        assert_eq!(content_type(&HeaderMap::new()), None);
    }

    #[test]
    fn errors_name_the_unknown_service_or_method() {
        for (path, text) in [
            ("/etcdserverpb.KV/Nope", "unknown method Nope for service etcdserverpb.KV"),
            ("/no.Service/Range", "unknown service no.Service"),
            ("/a/b/c", "unknown service a/b"),
            ("/nothing", "malformed method name: \"/nothing\""),
        ] {
            let status = unknown_method(path);
            assert_eq!((status.code(), status.message()), (Code::Unimplemented, text));
        }
    }
}
