//! Classifies failed attempts, and formats connection errors like Go's gRPC library.

use std::error::Error as StdError;

use tonic::{Code, ConnectError, Status};

use crate::dial::{DialError, handshake_failure};
use crate::error::Error;

/// tonic's message for a response that ends within a message.
const CUT_OFF: &str = "Unexpected EOF decoding stream.";

/// How an attempt failed, which decides whether it can be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The server responded with an error.
    Refused,
    /// There was no connection, or the server has refused the stream, so the request was not executed.
    NotSent,
    /// The connection broke during the request, so its outcome is unknown.
    Broken,
}

/// Distinguishes statuses of the server from those that tonic creates for connection errors, and gives the latter the
/// texts of Go's gRPC library.
pub(crate) fn classify(status: &Status) -> (Failure, Error) {
    let text = status.message().to_owned();
    let chain = || std::iter::successors(status.source(), |error: &&(dyn StdError + 'static)| (*error).source());
    // tonic drops the status that follows half a message, such as that of a proxy whose member has died.
    if status.code() == Code::Internal && text == CUT_OFF {
        let text = "error reading from server: unexpected EOF".to_owned();
        return (Failure::Broken, Error::Status { code: Code::Unavailable, text });
    }
    if status.source().is_none() {
        return (Failure::Refused, map_size_limit(status.code(), text));
    }
    if chain().any(|error| error.is::<ConnectError>()) {
        let text = format!("connection error: desc = \"{}\"", dial_text("", status));
        return (Failure::NotSent, Error::Status { code: Code::Unavailable, text });
    }
    let last = chain().last().map_or(text, ToString::to_string);
    let is_refused = |error: &h2::Error| error.reason() == Some(h2::Reason::REFUSED_STREAM);
    if chain().any(|error| error.downcast_ref().is_some_and(is_refused)) {
        return (Failure::NotSent, Error::Status { code: Code::Unavailable, text: last });
    }
    let text = format!("error reading from server: {last}");
    (Failure::Broken, Error::Status { code: Code::Unavailable, text })
}

/// Formats a failed attempt to connect to `address`, such as `transport: Error while dialing: ...`.
pub(crate) fn dial_text(address: &str, error: &(dyn StdError + 'static)) -> String {
    if let Some(no_preface @ DialError::NoPreface(_)) = error.downcast_ref() {
        return no_preface.to_string();
    }
    let mut io = None;
    let mut last = error.to_string();
    let mut next = Some(error);
    while let Some(error) = next {
        io = error.downcast_ref::<std::io::Error>().or(io);
        last = error.to_string();
        next = error.source();
    }
    if let Some(failure) = io.and_then(handshake_failure) {
        return format!("transport: authentication handshake failed: {failure}");
    }
    let reason = match io.map(std::io::Error::kind) {
        Some(std::io::ErrorKind::ConnectionRefused) => "connect: connection refused".to_owned(),
        Some(std::io::ErrorKind::TimedOut) => "i/o timeout".to_owned(),
        Some(std::io::ErrorKind::NotFound) => "connect: no such file or directory".to_owned(),
        _ => last,
    };
    format!("transport: Error while dialing: dial tcp {address}: {reason}")
}

/// Whether a failed attempt to connect has reached a server. With TLS 1.3, the refusal of a client's certificate arrives
/// in place of the preface.
pub(crate) fn is_of_handshake(error: &(dyn StdError + 'static)) -> bool {
    let mut chain = std::iter::successors(Some(error), |error| (*error).source());
    matches!(error.downcast_ref(), Some(DialError::NoPreface(_)))
        || chain.any(|error| error.downcast_ref().and_then(handshake_failure).is_some())
}

/// Converts tonic's error for a too large message to that of Go's gRPC library.
fn map_size_limit(code: Code, text: String) -> Error {
    let numbers: Vec<&str> = text.split(|c: char| !c.is_ascii_digit()).filter(|part| !part.is_empty()).collect();
    match numbers.as_slice() {
        [found, limit] if code == Code::OutOfRange && text.starts_with("Error, decoded message length too large") => {
            let text = format!("grpc: received message larger than max ({found} vs. {limit})");
            Error::Status { code: Code::ResourceExhausted, text }
        }
        _ => Error::Status { code, text },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_response_that_is_cut_off_counts_as_a_broken_connection() {
        let half = http_body_util::Full::new(bytes::Bytes::from_static(&[0, 0, 0, 0, 9, 1]));
        let decoder = tonic_prost::ProstDecoder::<()>::default();
        let mut response = tonic::Streaming::new_response(decoder, half, http::StatusCode::OK, None, None);
        assert_eq!(classify(&response.message().await.unwrap_err()).0, Failure::Broken);
    }

    #[test]
    fn size_limits_have_the_text_of_go() {
        let status =
            Status::out_of_range("Error, decoded message length too large: found 40 bytes, the limit is: 10 bytes");
        let (failure, error) = classify(&status);
        assert_eq!(failure, Failure::Refused);
        assert_eq!(
            error.to_string(),
            "rpc error: code = ResourceExhausted desc = grpc: received message larger than max (40 vs. 10)"
        );
    }
}
