//! TLS for listeners and for outgoing connections.
//!
//! rustls implements the protocol. This crate loads certificates and decides which ones are accepted, by the rules of
//! Go's library and of etcd, because users' certificates were made for those rules ([`verify`], [`check_host`]).
//! [`Acceptor`] and [`Connector`] reload changed files without a restart. A handshake has a timeout, and a
//! [`HandshakeMeter`] says how much memory it holds. A revocation closes open connections ([`Revocable`]).
//!
//! This crate knows sockets only as streams. It does not know flags, HTTP or members.

mod certificate;
mod error;
mod files;
mod handshake;
pub mod pem;
mod revocation;
mod settings;
mod signature;
mod verification;

pub use certificate::Certificate;
pub use certificate::time::UnixTime;
pub use error::{CertError, SetupError};
pub use files::self_signed::self_signed;
pub use files::{check_pair, check_revocations, read_certificates};
pub use handshake::acceptor::{
    Acceptor, CertificateNames, HANDSHAKE_RECORD, Peek, RejectedConnection, ServerStream, TlsConnection,
};
pub use handshake::connector::{ClientStream, Connector, HandshakeError, RefusedCertificate};
pub use handshake::go_errors::error_text;
pub use handshake::meter::{HandshakeMeter, Metered};
pub use revocation::{REVOKED_CA, Revocable};
pub use rustls::pki_types::CertificateDer;
pub use settings::{ProtocolOptions, Settings, Version, full_suite_name};
pub use signature::provider;
pub use verification::chain::{Purpose, Roots, verify};
pub use verification::client_address::{HostLookup, LookupFuture};
pub use verification::host_names::check_host;
