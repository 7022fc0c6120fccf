//! Verifies signatures of certificates and handshakes. aws-lc-rs does most of it, and the modules add what it lacks.

pub(crate) mod ecdsa;
pub(crate) mod private_key;
pub(crate) mod rsa;

use std::sync::LazyLock;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::aws_lc_rs::kx_group::{
    SECP256R1, SECP256R1MLKEM768, SECP384R1, SECP384R1MLKEM1024, X25519, X25519MLKEM768,
};
use rustls::pki_types::{InvalidSignature, SignatureVerificationAlgorithm, alg_id};
use rustls::{DigitallySignedStruct, Error, PeerMisbehaved, SignatureScheme};

use crate::certificate::{Certificate, der};
use crate::error::CertError;
use ecdsa::P224_ALGORITHMS;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// The cryptography provider for connections. It has the hybrid key exchanges that Go has.
///
/// A client sends key shares for X25519MLKEM768 and for P-384, so servers without ML-KEM need no further round trip.
/// The other hybrids come last, because rustls would otherwise take SecP384r1MLKEM1024 for the classical one.
pub fn provider() -> CryptoProvider {
    // For programs that use the crate `client`, whose `main` knows nothing of this.
    entropy::use_kernel();
    static HAS_ML_KEM: LazyLock<bool> = LazyLock::new(|| allows_ml_kem(&std::env::var("GODEBUG").unwrap_or_default()));
    let kx_groups = if *HAS_ML_KEM {
        vec![X25519MLKEM768, SECP384R1, X25519, SECP256R1, SECP256R1MLKEM768, SECP384R1MLKEM1024]
    } else {
        vec![SECP384R1, X25519, SECP256R1]
    };
    CryptoProvider { kx_groups, ..default_provider() }
}

/// Some firewalls stall on a handshake with ML-KEM, whose first message needs two packets. Go's variable `GODEBUG` switches it off
/// in etcd, so the same setting must keep such a cluster working here. As in Go, the last setting counts.
fn allows_ml_kem(go_debug: &str) -> bool {
    go_debug.rsplit(',').find_map(|setting| setting.strip_prefix("tlsmlkem=")) != Some("0")
}

/// All supported signature algorithms of certificates.
fn algorithms() -> impl Iterator<Item = Algorithm> {
    let provided = provider().signature_verification_algorithms.all;
    provided.iter().copied().chain(P224_ALGORITHMS.iter().map(|p224| p224 as Algorithm))
}

/// Verifies the signature of a certificate with its issuer's key.
pub(crate) fn check_certificate(certificate: &Certificate, issuer: &Certificate) -> Result<(), CertError> {
    let algorithm = algorithms().find(|algorithm| {
        is_same_algorithm(&algorithm.signature_alg_id(), &certificate.signature_algorithm)
            && algorithm.public_key_alg_id().as_ref() == issuer.key_algorithm
    });
    let algorithm = algorithm.ok_or(CertError::UnknownAlgorithm)?;
    let checked = verify(algorithm, &issuer.key, &certificate.signed, &certificate.signature);
    checked.map_err(|_| CertError::BadSignature(verification_error(&issuer.key_algorithm)))
}

/// Verifies the signature of a message.
fn verify(algorithm: Algorithm, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
    let is_rsa = algorithm.public_key_alg_id() == alg_id::RSA_ENCRYPTION;
    match rsa::PublicKey::read(key).filter(|_| is_rsa) {
        Some(short) => short.verify(algorithm.signature_alg_id(), message, signature),
        None => algorithm.verify_signature(key, message, signature),
    }
}

/// Whether two identifiers mean the same algorithm. Some tools encode absent parameters as NULL, others omit them.
fn is_same_algorithm(known: &[u8], found: &[u8]) -> bool {
    let without_null = |algorithm| match der::element(algorithm) {
        Some((_, oid, [] | [5, 0])) => Some(oid),
        _ => None,
    };
    known == found || without_null(known).is_some_and(|oid| Some(oid) == without_null(found))
}

/// Go's error text for an invalid signature, which depends on the type of the key.
fn verification_error(key_algorithm: &[u8]) -> &'static str {
    if key_algorithm == alg_id::ED25519.as_ref() {
        "x509: Ed25519 verification failure"
    } else if key_algorithm == alg_id::RSA_ENCRYPTION.as_ref() {
        "crypto/rsa: verification error"
    } else if [alg_id::ML_DSA_44, alg_id::ML_DSA_65, alg_id::ML_DSA_87].iter().any(|id| key_algorithm == id.as_ref()) {
        "x509: ML-DSA verification failure: mldsa: invalid signature"
    } else {
        "x509: ECDSA verification failure"
    }
}

/// The signature schemes that are accepted in handshakes, in the order of preference.
pub(crate) fn schemes() -> Vec<SignatureScheme> {
    provider().signature_verification_algorithms.supported_schemes()
}

/// The algorithms of a signature scheme. The ECDSA schemes specify the curve only in TLS 1.3.
fn algorithms_of_scheme(scheme: SignatureScheme, fixes_curve: bool) -> Vec<Algorithm> {
    let (signature, curve) = match scheme {
        SignatureScheme::ECDSA_NISTP256_SHA256 => (alg_id::ECDSA_SHA256, alg_id::ECDSA_P256),
        SignatureScheme::ECDSA_NISTP384_SHA384 => (alg_id::ECDSA_SHA384, alg_id::ECDSA_P384),
        SignatureScheme::ECDSA_NISTP521_SHA512 => (alg_id::ECDSA_SHA512, alg_id::ECDSA_P521),
        _ => {
            let provided = provider().signature_verification_algorithms.mapping;
            let found = provided.iter().find(|(known, _)| *known == scheme);
            return found.map(|(_, algorithms)| algorithms.to_vec()).unwrap_or_default();
        }
    };
    let matches = |algorithm: &Algorithm| {
        algorithm.signature_alg_id() == signature && (!fixes_curve || algorithm.public_key_alg_id() == curve)
    };
    algorithms().filter(matches).collect()
}

/// Verifies the signature of a handshake.
pub(crate) fn check_handshake(
    certificate: &Certificate,
    message: &[u8],
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, Error> {
    use SignatureScheme as S;
    let misbehaved = || Error::from(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme);
    let is_allowed = match signed.scheme {
        S::RSA_PKCS1_SHA256 | S::RSA_PKCS1_SHA384 | S::RSA_PKCS1_SHA512 => !is_tls13,
        S::ML_DSA_44 | S::ML_DSA_65 | S::ML_DSA_87 => is_tls13,
        _ => true,
    };
    if !is_allowed {
        return Err(misbehaved());
    }
    let algorithms = algorithms_of_scheme(signed.scheme, is_tls13);
    let matches = |algorithm: &&Algorithm| algorithm.public_key_alg_id().as_ref() == certificate.key_algorithm;
    let algorithm = algorithms.iter().find(matches).ok_or_else(misbehaved)?;
    verify(*algorithm, &certificate.key, message, signed.signature())
        .map(|()| HandshakeSignatureValid::assertion())
        .map_err(|_| Error::InvalidCertificate(rustls::CertificateError::BadSignature))
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::CertificateDer;

    use super::*;
    use crate::pem;

    /// Created by openssl.
    const CURVES: &[u8] = include_bytes!("../../tests/data/curves.pem");

    #[test]
    fn signatures_on_all_curves_are_verified() {
        let blocks = pem::blocks(CURVES);
        assert_eq!(blocks.len(), 12);
        for block in blocks {
            let mut certificate = Certificate::parse(&CertificateDer::from(block.der)).unwrap();
            let name = certificate.common_name().to_owned();
            assert_eq!(check_certificate(&certificate, &certificate), Ok(()), "{name}");
            certificate.signed[9] ^= 1;
            let failure = CertError::BadSignature("x509: ECDSA verification failure");
            assert_eq!(check_certificate(&certificate, &certificate), Err(failure), "{name}");
        }
    }

    #[test]
    fn signatures_of_ml_dsa_are_verified() {
        for algorithm in [&rcgen::PKCS_ML_DSA_44, &rcgen::PKCS_ML_DSA_65, &rcgen::PKCS_ML_DSA_87] {
            let key = rcgen::KeyPair::generate_for(algorithm).unwrap();
            let made = rcgen::CertificateParams::default().self_signed(&key).unwrap();
            let mut certificate = Certificate::parse(made.der()).unwrap();
            assert_eq!(check_certificate(&certificate, &certificate), Ok(()), "{algorithm:?}");
            certificate.signed[9] ^= 1;
            let failure = CertError::BadSignature("x509: ML-DSA verification failure: mldsa: invalid signature");
            assert_eq!(check_certificate(&certificate, &certificate), Err(failure), "{algorithm:?}");
        }
    }

    #[test]
    fn null_parameters_are_optional() {
        let (bare, null) = ([6, 1, 1], [6, 1, 1, 5, 0]);
        assert!(is_same_algorithm(&bare, &bare) && is_same_algorithm(&bare, &null) && is_same_algorithm(&null, &bare));
        assert!(
            !is_same_algorithm(&bare, &[6, 1, 2])
                && !is_same_algorithm(&bare, &[6, 1, 1, 5, 1, 0])
                && !is_same_algorithm(&[], &[1])
        );
    }
}
