//! The certificate verifiers for rustls.

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime as RustlsTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::certificate::Certificate;
use crate::certificate::time::UnixTime;
use crate::error::CertError;
use crate::files::RevokedSerials;
use crate::files::reload::Reloadable;
use crate::signature;
use crate::verification::chain::{self, Purpose, Roots};
use crate::verification::host_names;

/// Information about a handshake, which is also available if it fails.
#[derive(Clone, Debug, Default)]
pub(crate) struct HandshakeInfo {
    /// The requested host. rustls doesn't accept all names that certificates may contain.
    pub host: Option<String>,
    pub certificate: Option<Certificate>,
    pub refusal: Option<CertError>,
}

tokio::task_local! {
    /// Information about the current handshake.
    pub(crate) static HANDSHAKE_INFO: RefCell<HandshakeInfo>;
}

/// Updates the information. Does nothing outside of a handshake.
fn record(change: impl FnOnce(&mut HandshakeInfo)) {
    let _outside = HANDSHAKE_INFO.try_with(|info| change(&mut info.borrow_mut()));
}

/// The rules for certificates of the other end.
#[derive(Clone)]
pub(crate) struct VerificationRules {
    pub roots: Arc<Reloadable<Roots>>,
    pub revoked: Option<Arc<Reloadable<Option<RevokedSerials>>>>,
    pub allowed_cns: Vec<String>,
    pub allowed_hostnames: Vec<String>,
}

impl VerificationRules {
    /// Checks a certificate chain that starts with the leaf.
    pub fn check(&self, chain: &[Certificate], purpose: Purpose, now: UnixTime) -> Result<(), CertError> {
        let Some((leaf, intermediates)) = chain.split_first() else { return Err(CertError::UnknownAuthority(None)) };
        chain::verify(leaf, intermediates, &self.roots.get(), purpose, now)?;
        self.check_allowed(leaf)?;
        self.check_revoked(chain)
    }

    pub fn allows_any_name(&self) -> bool {
        self.allowed_cns.is_empty() && self.allowed_hostnames.is_empty()
    }

    fn check_allowed(&self, leaf: &Certificate) -> Result<(), CertError> {
        let cn = self.allowed_cns.iter().any(|cn| cn == leaf.common_name());
        let host = self.allowed_hostnames.iter().any(|host| host_names::check_host(leaf, host).is_ok());
        if self.allows_any_name() || cn || host { Ok(()) } else { Err(CertError::NotAllowed) }
    }

    /// Like in etcd, all presented certificates are checked, even if they are not part of the chain to an authority.
    pub fn check_revoked(&self, chain: &[Certificate]) -> Result<(), CertError> {
        let Some(revoked) = &self.revoked else { return Ok(()) };
        let list = revoked.get();
        let Some(revoked) = list.as_ref() else { return Err(CertError::NoRevocationList) };
        match chain.iter().find(|certificate| revoked.contains(certificate)) {
            Some(certificate) => Err(CertError::Revoked(hex(certificate.serial()))),
            None => Ok(()),
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    let text = data_encoding::HEXLOWER.encode(bytes);
    let short = text.trim_start_matches('0');
    if short.is_empty() { "0".to_owned() } else { short.to_owned() }
}

/// Parses the presented certificates, and records the leaf.
pub(crate) fn parse_chain(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
) -> Result<Vec<Certificate>, CertError> {
    let chain: Result<Vec<Certificate>, CertError> =
        std::iter::once(leaf).chain(intermediates).map(Certificate::parse).collect();
    let chain = chain?;
    record(|info| info.certificate = chain.first().cloned());
    Ok(chain)
}

fn to_rustls<T>(outcome: Result<T, CertError>) -> Result<T, Error> {
    outcome.map_err(|refusal| {
        let alert = refusal.alert();
        record(|info| info.refusal = Some(refusal));
        alert
    })
}

fn check_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, Error> {
    let certificate = to_rustls(Certificate::parse(certificate))?;
    signature::check_handshake(&certificate, message, signed, is_tls13)
}

/// The methods that both verifier traits have in common.
macro_rules! signature_checks {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            check_signature(message, certificate, signed, false)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            check_signature(message, certificate, signed, true)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            signature::schemes()
        }
    };
}

/// Verifies client certificates.
pub(crate) struct ClientVerifier {
    pub rules: VerificationRules,
}

impl fmt::Debug for ClientVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientVerifier")
    }
}

impl ClientCertVerifier for ClientVerifier {
    /// Sends no list of authorities. It may change later, and without it clients present any certificate.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: RustlsTime,
    ) -> Result<ClientCertVerified, Error> {
        let checked =
            parse_chain(leaf, intermediates).and_then(|chain| self.rules.check(&chain, Purpose::Client, now.into()));
        to_rustls(checked).map(|()| ClientCertVerified::assertion())
    }

    signature_checks!();
}

/// Verifies server certificates. Without rules, it only checks that the server has the certificate's key.
pub(crate) struct ServerVerifier {
    pub rules: Option<VerificationRules>,
}

impl fmt::Debug for ServerVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServerVerifier")
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: RustlsTime,
    ) -> Result<ServerCertVerified, Error> {
        let checked = parse_chain(leaf, intermediates).and_then(|chain| {
            let Some(rules) = &self.rules else { return Ok(()) };
            rules.check(&chain, Purpose::Server, now.into())?;
            let host = HANDSHAKE_INFO.try_with(|info| info.borrow().host.clone()).ok().flatten();
            host_names::check_host(&chain[0], &host.unwrap_or_else(|| name.to_str().into_owned()))
        });
        to_rustls(checked).map(|()| ServerCertVerified::assertion())
    }

    signature_checks!();
}
