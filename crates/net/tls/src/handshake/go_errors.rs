//! Handshake errors in the format of Go's library, because operators search for these texts.

use std::io;

use crate::error::CertError;
use rustls::{AlertDescription, Error, InvalidMessage, PeerIncompatible};

/// The text of an error during or after a handshake.
pub fn error_text(failure: &io::Error) -> String {
    match failure.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(error) => tls_error_text(error),
        None if failure.kind() == io::ErrorKind::UnexpectedEof => "EOF".to_owned(),
        None => match failure.kind() {
            io::ErrorKind::ConnectionReset => "read: connection reset by peer".to_owned(),
            io::ErrorKind::BrokenPipe => "write: broken pipe".to_owned(),
            _ => gotext::io_error_text(failure),
        },
    }
}

fn tls_error_text(error: &Error) -> String {
    match error {
        Error::AlertReceived(alert) => format!("remote error: tls: {}", alert_text(*alert)),
        Error::NoCertificatesPresented => "tls: client didn't provide a certificate".to_owned(),
        Error::InvalidMessage(InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion) => {
            NOT_TLS.to_owned()
        }
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "tls: no cipher suite supported by both client and server".to_owned()
        }
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::Tls13RequiredForQuic
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::ServerDoesNotSupportTls12Or13,
        ) => "tls: client offered only unsupported versions".to_owned(),
        Error::NoApplicationProtocol => "tls: client requested unsupported application protocols".to_owned(),
        other => format!("tls: {other}"),
    }
}

/// Whether the other end has refused this side's certificate.
pub(crate) fn is_certificate_alert(failure: &io::Error) -> bool {
    use AlertDescription as A;
    matches!(
        failure.get_ref().and_then(|inner| inner.downcast_ref::<Error>()),
        Some(Error::AlertReceived(
            A::BadCertificate
                | A::UnsupportedCertificate
                | A::CertificateRevoked
                | A::CertificateExpired
                | A::CertificateUnknown
                | A::UnknownCA
                | A::BadCertificateStatusResponse
                | A::CertificateRequired
        ))
    )
}

/// The other end uses a different protocol.
pub const NOT_TLS: &str = "tls: first record does not look like a TLS handshake";

fn alert_text(alert: AlertDescription) -> String {
    use AlertDescription as A;
    match alert {
        A::CloseNotify => "close notify",
        A::UnexpectedMessage => "unexpected message",
        A::BadRecordMac => "bad record MAC",
        A::RecordOverflow => "record overflow",
        A::HandshakeFailure => "handshake failure",
        A::BadCertificate => "bad certificate",
        A::UnsupportedCertificate => "unsupported certificate",
        A::CertificateRevoked => "revoked certificate",
        A::CertificateExpired => "expired certificate",
        A::CertificateUnknown => "unknown certificate",
        A::IllegalParameter => "illegal parameter",
        A::UnknownCA => "unknown certificate authority",
        A::AccessDenied => "access denied",
        A::DecodeError => "error decoding message",
        A::DecryptError => "error decrypting message",
        A::ProtocolVersion => "protocol version not supported",
        A::InsufficientSecurity => "insufficient security level",
        A::InternalError => "internal error",
        A::InappropriateFallback => "inappropriate fallback",
        A::UserCanceled => "user canceled",
        A::NoRenegotiation => "no renegotiation",
        A::MissingExtension => "missing extension",
        A::UnsupportedExtension => "unsupported extension",
        A::UnrecognisedName => "unrecognized name",
        A::BadCertificateStatusResponse => "bad certificate status response",
        A::UnknownPSKIdentity => "unknown PSK identity",
        A::CertificateRequired => "certificate required",
        A::NoApplicationProtocol => "no application protocol",
        other => return format!("alert({})", u8::from(other)),
    }
    .to_owned()
}

/// The text of a certificate error.
pub(crate) fn cert_error_text(refusal: &CertError) -> String {
    match refusal {
        CertError::Revoked(_) | CertError::NotAllowed | CertError::WrongAddress(_) => refusal.to_string(),
        // Go parses certificates before it verifies them.
        CertError::Malformed(_) => format!("tls: failed to parse certificate from peer: {refusal}"),
        _ => format!("tls: failed to verify certificate: {refusal}"),
    }
}
