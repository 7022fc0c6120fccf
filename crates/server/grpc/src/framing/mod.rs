//! gRPC message framing, with as little as possible between the HTTP/2 frames (crate `httpserver`) and the services. It
//! replaces tonic's framing on the hot path because a put then takes 67,000 instructions instead of 79,000 through
//! tonic.
//!
//! [`headers`] writes messages, headers and trailers; [`unary`] reads the single message of a call, [`messages`] those
//! of a client that streams.

mod headers;
mod messages;
mod replayed;
mod unary;

pub use self::headers::{append, frame, put, put_prefix, response, success};
pub use self::messages::Messages;
pub use self::unary::{Reading, decode, read, read_encoded};
pub use httpserver::IncomingBody;
pub use httpserver::framing::{PREFIX_BYTES, Prefix};

type BoxError = Box<dyn std::error::Error + Send + Sync>;
