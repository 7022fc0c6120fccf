//! The errors of calls and streams. They keep gRPC code and text, because callers match on both.

use std::error::Error as StdError;

use proto::errors::{ClientError, DetailedError};
use tonic::Code;

/// Why a call or a stream failed, or why a client could not be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// A status of the server or of gRPC itself. Displayed like in etcd's client library: an error of etcd by its text
    /// alone, others with their gRPC code.
    Status { code: Code, text: String },
    /// The caller's deadline has passed. `cause` is the last connection error, for logs.
    DeadlineExceeded { cause: Option<String> },
    /// The list of endpoints is empty.
    NoEndpoints,
    /// An endpoint is invalid.
    BadEndpoint(String),
    /// The auth token has characters that are invalid in metadata.
    BadToken,
    /// The server canceled a watch for this reason.
    WatchCanceled { reason: String },
    /// The lease of a session has expired.
    SessionExpired,
    /// The key of a candidate or of an observed leader was deleted.
    ElectionLost,
}

impl Error {
    /// The gRPC code of this error.
    pub fn code(&self) -> Code {
        match self {
            Error::Status { code, .. } => *code,
            Error::DeadlineExceeded { .. } => Code::DeadlineExceeded,
            Error::NoEndpoints => Code::Unavailable,
            Error::BadEndpoint(_) | Error::BadToken => Code::InvalidArgument,
            Error::WatchCanceled { .. } => Code::Cancelled,
            Error::SessionExpired | Error::ElectionLost => Code::Unknown,
        }
    }

    /// The error of etcd with this text, whatever its gRPC code.
    pub fn known(&self) -> Option<ClientError> {
        match self {
            Error::Status { text, .. } => known(text),
            _ => None,
        }
    }

    /// The kind of an error whose text has figures or names.
    pub fn detailed(&self) -> Option<DetailedError> {
        match self {
            Error::Status { text, .. } => DetailedError::from_text(text),
            _ => None,
        }
    }

    /// Formats the error like Go's gRPC library: `rpc error: code = X desc = ...`.
    pub fn rpc_text(&self) -> String {
        let text = match self {
            Error::Status { text, .. } => text.clone(),
            Error::DeadlineExceeded { cause: Some(cause) } => format!("latest balancer error: {cause}"),
            other => other.to_string(),
        };
        format!("rpc error: code = {} desc = {text}", code_name(self.code()))
    }
}

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Error::Status { text, .. } if known(text).is_some() => f.write_str(text),
            Error::Status { .. } => f.write_str(&self.rpc_text()),
            Error::DeadlineExceeded { .. } => f.write_str("context deadline exceeded"),
            Error::NoEndpoints => f.write_str("etcdclient: no available endpoints"),
            Error::BadEndpoint(what) => f.write_str(what),
            Error::BadToken => f.write_str("the auth token must be of visible ASCII characters"),
            Error::WatchCanceled { reason } => f.write_str(reason),
            Error::SessionExpired => f.write_str("session expired"),
            Error::ElectionLost => f.write_str("election: session expired"),
        }
    }
}

impl StdError for Error {}

/// Finds the error that etcd's client library converts this text to. It passes on the errors in the list below as gRPC
/// errors.
fn known(text: &str) -> Option<ClientError> {
    use ClientError as E;
    let error = ClientError::from_text(text)?;
    let is_passed_on = matches!(
        error,
        E::InvalidClientAPIVersion
            | E::WatchCanceled
            | E::PermissionNotGiven
            | E::TimeoutWaitAppliedIndex
            | E::Canceled
            | E::DeadlineExceeded
            | E::TimeoutLeaderTransfer
            | E::UnknownMethod
    );
    (text.starts_with("etcdserver: ") && !is_passed_on).then_some(error)
}

/// The name of a gRPC code in Go.
pub fn code_name(code: Code) -> String {
    match code {
        Code::Ok => "OK".into(),
        Code::Cancelled => "Canceled".into(),
        other => format!("{other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(code: Code, text: &str) -> String {
        Error::Status { code, text: text.into() }.to_string()
    }

    #[test]
    fn errors_of_etcd_are_shown_without_their_code() {
        assert_eq!(shown(Code::InvalidArgument, "etcdserver: key is not provided"), "etcdserver: key is not provided");
        assert_eq!(shown(Code::Unknown, "etcdserver: user name is empty"), "etcdserver: user name is empty");
        assert_eq!(
            shown(Code::Cancelled, "etcdserver: request canceled"),
            "rpc error: code = Canceled desc = etcdserver: request canceled"
        );
        assert_eq!(shown(Code::Unknown, "raft: stopped"), "rpc error: code = Unknown desc = raft: stopped");
    }

    #[test]
    fn the_cause_of_a_deadline_is_only_in_the_rpc_text() {
        let error = Error::DeadlineExceeded { cause: Some("connection error: x".into()) };
        assert_eq!(error.to_string(), "context deadline exceeded");
        assert_eq!(
            error.rpc_text(),
            "rpc error: code = DeadlineExceeded desc = latest balancer error: connection error: x"
        );
    }
}
