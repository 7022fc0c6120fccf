//! Why a request failed, in the words of Go's `net/http`.

use std::error::Error;
use std::io;

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Fault {
    pub text: String,
    /// Whether the server may have received the request.
    pub sent: bool,
    /// Whether it is a network error, not a protocol error.
    pub of_network: bool,
}

impl Fault {
    /// A request that was not sent.
    pub fn unsent(text: impl ToString) -> Fault {
        Fault { text: text.to_string(), sent: false, of_network: false }
    }

    /// A request that the server may have received.
    pub fn maybe_sent(text: impl ToString) -> Fault {
        Fault { text: text.to_string(), sent: true, of_network: false }
    }

    /// There is no connection to the server.
    pub(super) fn unreachable(text: impl ToString) -> Fault {
        Fault { text: text.to_string(), sent: false, of_network: true }
    }

    /// The connection failed after it was opened.
    pub(super) fn broken(error: &hyper::Error) -> Fault {
        let of_socket = error.source().and_then(|source| source.downcast_ref::<io::Error>());
        let text = match of_socket {
            Some(source) => tls::error_text(source),
            None if error.is_incomplete_message() || error.is_closed() || error.is_canceled() => "EOF".to_owned(),
            None => error.to_string(),
        };
        let is_reset = of_socket.is_some_and(|source| source.kind() == io::ErrorKind::ConnectionReset);
        Fault { text, sent: true, of_network: is_reset }
    }

    /// The cause within an error of the pool, whose own text is generic.
    pub(super) fn of_pool(error: &hyper_util::client::legacy::Error) -> Fault {
        let Some(cause) = error.source() else { return Fault::maybe_sent(error) };
        if let Some(of_dialer) = cause.downcast_ref::<Fault>() {
            return of_dialer.clone();
        }
        let fault = cause.downcast_ref().map_or_else(|| Fault::maybe_sent(cause), Fault::broken);
        Fault { sent: !error.is_connect(), ..fault }
    }
}
