//! RSA signatures with keys of fewer than 2048 bits, which Go's library supports but aws-lc-rs does not.
//!
//! The CAs of old clusters have such keys. They work with etcd, so they must work here. [`PublicKey`] verifies with
//! them, and [`signing_key`] signs with them.
//!
//! With PSS padding, the salt is as long as the digest, as TLS requires.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use rsa::pkcs1::{DecodeRsaPrivateKey, DecodeRsaPublicKey};
use rsa::pkcs8::{DecodePrivateKey, EncodePublicKey};
use rsa::sha2::{Sha256, Sha384, Sha512};
use rsa::traits::PublicKeyParts;
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use crate::certificate::{der, without_zeros};

/// The key sizes, in bits, that Go's library supports but aws-lc-rs does not.
const SHORT_BITS: Range<usize> = 1024..2048;
/// The longest public exponent that Go's library accepts.
const EXPONENT_BITS_MAX: usize = 31;

/// How a digest is padded before it is signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Padding {
    Pkcs1,
    Pss,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sha2 {
    Sha256,
    Sha384,
    Sha512,
}

/// A signature scheme. TLS handshakes identify it by `name`, and certificates by `algorithm`.
#[derive(Clone, Copy)]
struct Scheme {
    name: SignatureScheme,
    algorithm: AlgorithmIdentifier,
    padding: Padding,
    digest: Sha2,
}

/// In the order of preference. PSS with SHA-512 is last, because it doesn't work with the shortest keys.
#[rustfmt::skip]
const SCHEMES: [Scheme; 6] = [
    Scheme { name: SignatureScheme::RSA_PSS_SHA256, algorithm: alg_id::RSA_PSS_SHA256, padding: Padding::Pss, digest: Sha2::Sha256 },
    Scheme { name: SignatureScheme::RSA_PSS_SHA384, algorithm: alg_id::RSA_PSS_SHA384, padding: Padding::Pss, digest: Sha2::Sha384 },
    Scheme { name: SignatureScheme::RSA_PKCS1_SHA256, algorithm: alg_id::RSA_PKCS1_SHA256, padding: Padding::Pkcs1, digest: Sha2::Sha256 },
    Scheme { name: SignatureScheme::RSA_PKCS1_SHA384, algorithm: alg_id::RSA_PKCS1_SHA384, padding: Padding::Pkcs1, digest: Sha2::Sha384 },
    Scheme { name: SignatureScheme::RSA_PKCS1_SHA512, algorithm: alg_id::RSA_PKCS1_SHA512, padding: Padding::Pkcs1, digest: Sha2::Sha512 },
    Scheme { name: SignatureScheme::RSA_PSS_SHA512, algorithm: alg_id::RSA_PSS_SHA512, padding: Padding::Pss, digest: Sha2::Sha512 },
];

pub(crate) struct PublicKey(rsa::PublicKey);

impl PublicKey {
    /// Parses the public key of a certificate. Returns `None` if its size is not in [`SHORT_BITS`].
    pub fn read(der: &[u8]) -> Option<PublicKey> {
        // Check the size before the crate `rsa` parses the key. Its parser precomputes values, which would slow down
        // every handshake with a key of a common size.
        let (_, modulus, rest) = der::element(der::sequence(der)?.0)?;
        let (_, exponent, _) = der::element(rest)?;
        if !SHORT_BITS.contains(&bits(modulus)) || bits(exponent) > EXPONENT_BITS_MAX {
            return None;
        }
        rsa::PublicKey::from_pkcs1_der(der).ok().map(PublicKey)
    }

    /// Verifies a signature.
    pub fn verify(
        &self,
        algorithm: AlgorithmIdentifier,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let scheme = SCHEMES.iter().find(|scheme| scheme.algorithm == algorithm).ok_or(InvalidSignature)?;
        let verified = match (scheme.padding, scheme.digest) {
            (Padding::Pkcs1, Sha2::Sha256) => self.0.pkcs1v15_verify::<Sha256>(message, signature),
            (Padding::Pkcs1, Sha2::Sha384) => self.0.pkcs1v15_verify::<Sha384>(message, signature),
            (Padding::Pkcs1, Sha2::Sha512) => self.0.pkcs1v15_verify::<Sha512>(message, signature),
            (Padding::Pss, Sha2::Sha256) => self.0.pss_verify::<Sha256>(message, signature),
            (Padding::Pss, Sha2::Sha384) => self.0.pss_verify::<Sha384>(message, signature),
            (Padding::Pss, Sha2::Sha512) => self.0.pss_verify::<Sha512>(message, signature),
        };
        verified.map_err(|_| InvalidSignature)
    }
}

/// The number of significant bits of a big-endian number.
fn bits(number: &[u8]) -> usize {
    let number = without_zeros(number);
    number.first().map_or(0, |first| 8 * number.len() - first.leading_zeros() as usize)
}

/// Parses a private key in PKCS #1 or PKCS #8 format. Returns `None` if its size is not in [`SHORT_BITS`].
pub(crate) fn signing_key(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let key = rsa::PrivateKey::from_pkcs8_der(der).ok().or_else(|| rsa::PrivateKey::from_pkcs1_der(der).ok())?;
    if !SHORT_BITS.contains(&(key.n().bit_width() as usize)) {
        return None;
    }
    let public = key.to_public_key().to_public_key_der().ok()?.into_vec();
    Some(Arc::new(RsaSigningKey { key: Arc::new(key), public: public.into() }))
}

/// The private key as rustls uses it.
struct RsaSigningKey {
    key: Arc<rsa::PrivateKey>,
    public: SubjectPublicKeyInfoDer<'static>,
}

impl fmt::Debug for RsaSigningKey {
    /// Hides the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RsaSigningKey")
    }
}

impl SigningKey for RsaSigningKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let scheme = SCHEMES.into_iter().find(|scheme| offered.contains(&scheme.name))?;
        Some(Box::new(RsaSigner { key: self.key.clone(), scheme }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.public.clone())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

/// Signs a handshake.
struct RsaSigner {
    key: Arc<rsa::PrivateKey>,
    scheme: Scheme,
}

impl fmt::Debug for RsaSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RsaSigner")
    }
}

impl Signer for RsaSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signed = match (self.scheme.padding, self.scheme.digest) {
            (Padding::Pkcs1, Sha2::Sha256) => self.key.pkcs1v15_sign::<Sha256>(message),
            (Padding::Pkcs1, Sha2::Sha384) => self.key.pkcs1v15_sign::<Sha384>(message),
            (Padding::Pkcs1, Sha2::Sha512) => self.key.pkcs1v15_sign::<Sha512>(message),
            (Padding::Pss, Sha2::Sha256) => self.key.pss_sign::<Sha256>(message),
            (Padding::Pss, Sha2::Sha384) => self.key.pss_sign::<Sha384>(message),
            (Padding::Pss, Sha2::Sha512) => self.key.pss_sign::<Sha512>(message),
        };
        signed.map_err(|_| Error::General("the key cannot sign".to_owned()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme.name
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::CertificateDer;

    use super::*;
    use crate::certificate::Certificate;
    use crate::error::CertError;
    use crate::pem;
    use crate::signature::check_certificate;

    /// Self-signed certificates for each padding and digest, with keys of 1024, 1025, 1536 and 2047 bits. Created by
    /// openssl.
    const CERTIFICATES: &[u8] = include_bytes!("../../tests/data/short-rsa.pem");
    /// The key of the first certificate in PKCS #8 and PKCS #1 format.
    const KEYS: &[u8] = include_bytes!("../../tests/data/short-rsa-keys.pem");
    /// Keys of 2560 and 8192 bits, each followed by its certificate. Created by openssl.
    const LONG_KEYS: &[u8] = include_bytes!("../../tests/data/long-rsa.pem");

    fn certificates() -> Vec<Certificate> {
        let blocks = pem::blocks(CERTIFICATES).into_iter();
        blocks.map(|block| Certificate::parse(&CertificateDer::from(block.der)).unwrap()).collect()
    }

    #[test]
    fn signatures_of_short_keys_are_verified() {
        assert_eq!(certificates().len(), 22);
        for mut certificate in certificates() {
            let name = certificate.common_name().to_owned();
            assert_eq!(check_certificate(&certificate, &certificate), Ok(()), "{name}");
            let failure = Err(CertError::BadSignature("crypto/rsa: verification error"));
            let last = certificate.signature.len() - 1;
            certificate.signature[last] ^= 1;
            assert_eq!(check_certificate(&certificate, &certificate), failure, "{name}");
            certificate.signature[last] ^= 1;
            certificate.signed[9] ^= 1;
            assert_eq!(check_certificate(&certificate, &certificate), failure, "{name}");
        }
    }

    #[test]
    fn short_keys_create_signatures() {
        let public = PublicKey::read(&certificates()[0].key).unwrap();
        for block in pem::blocks(KEYS) {
            let key = crate::signature::private_key::signing_key(&block.der).unwrap();
            for scheme in &SCHEMES[..5] {
                let signer = key.choose_scheme(&[scheme.name]).unwrap();
                let signature = signer.sign(b"message").unwrap();
                assert!(public.verify(scheme.algorithm, b"message", &signature).is_ok(), "{:?}", scheme.name);
                assert!(public.verify(scheme.algorithm, b"massage", &signature).is_err());
            }
            // The key is too short for this scheme.
            assert!(key.choose_scheme(&[SignatureScheme::RSA_PSS_SHA512]).unwrap().sign(b"message").is_err());
        }
    }

    #[test]
    fn long_keys_and_those_of_unusual_lengths_create_signatures() {
        let blocks = pem::blocks(LONG_KEYS);
        assert_eq!(blocks.len(), 4);
        for pair in blocks.chunks(2) {
            let certificate = Certificate::parse(&CertificateDer::from(pair[1].der.clone())).unwrap();
            let key = crate::signature::private_key::signing_key(&pair[0].der).unwrap();
            for scheme in [SignatureScheme::RSA_PSS_SHA256, SignatureScheme::RSA_PKCS1_SHA512] {
                let signature = key.choose_scheme(&[scheme]).unwrap().sign(b"message").unwrap();
                let algorithm = crate::signature::algorithms_of_scheme(scheme, false)[0];
                assert!(algorithm.verify_signature(&certificate.key, b"message", &signature).is_ok(), "{scheme:?}");
            }
        }
    }

    #[test]
    fn keys_outside_the_limits_of_go_are_refused() {
        let is_good = |bits: usize, exponent: &[u8]| {
            let modulus = [vec![1 << ((bits - 1) % 8)], vec![0; bits.div_ceil(8) - 2], vec![1]].concat();
            let numbers = rsa::pkcs1::RsaPublicKey {
                modulus: rsa::pkcs1::UintRef::new(&modulus).unwrap(),
                public_exponent: rsa::pkcs1::UintRef::new(exponent).unwrap(),
            };
            PublicKey::read(&rsa::pkcs1::der::Encode::to_der(&numbers).unwrap()).is_some()
        };
        assert!(is_good(1024, &[3]) && is_good(2047, &[1, 0, 1]) && is_good(2047, &[0x7f, 0xff, 0xff, 0xff]));
        assert!(!is_good(1023, &[3]) && !is_good(2048, &[3]));
        assert!(!is_good(1024, &[1]) && !is_good(1024, &[4]) && !is_good(1024, &[0x80, 0, 0, 1]));
    }
}
