//! Private keys in the formats of common tools: PKCS #1, PKCS #8 and SEC 1, independent of the PEM label. Also supports
//! what rustls refuses: short RSA keys, and P-521 with other digests than SHA-512.

use std::sync::Arc;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P521_SHA256_ASN1_SIGNING, ECDSA_P521_SHA384_ASN1_SIGNING, ECDSA_P521_SHA512_ASN1_SIGNING, EcdsaKeyPair,
};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{
    PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer, SubjectPublicKeyInfoDer,
};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use crate::signature::rsa;

/// Parses a private key. `None` if it is unsupported.
pub(crate) fn signing_key(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let forms: [PrivateKeyDer<'_>; 3] = [
        PrivatePkcs1KeyDer::from(der).into(),
        PrivatePkcs8KeyDer::from(der).into(),
        PrivateSec1KeyDer::from(der).into(),
    ];
    let Some(key) = forms.iter().find_map(|form| any_supported_type(form).ok()) else {
        return rsa::signing_key(der);
    };
    if key.choose_scheme(&[SignatureScheme::ECDSA_NISTP521_SHA512]).is_none() {
        return Some(key);
    }
    let pair = EcdsaKeyPair::from_private_key_der(&ECDSA_P521_SHA512_ASN1_SIGNING, der).ok()?;
    Some(Arc::new(P521SigningKey { key, pair }))
}

/// A P-521 key that also signs for peers which don't offer SHA-512, as TLS 1.2 allows.
#[derive(Debug)]
struct P521SigningKey {
    key: Arc<dyn SigningKey>,
    pair: EcdsaKeyPair,
}

impl SigningKey for P521SigningKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let schemes = [
            (SignatureScheme::ECDSA_NISTP521_SHA512, &ECDSA_P521_SHA512_ASN1_SIGNING),
            (SignatureScheme::ECDSA_NISTP384_SHA384, &ECDSA_P521_SHA384_ASN1_SIGNING),
            (SignatureScheme::ECDSA_NISTP256_SHA256, &ECDSA_P521_SHA256_ASN1_SIGNING),
        ];
        let (scheme, algorithm) = schemes.into_iter().find(|(scheme, _)| offered.contains(scheme))?;
        let pair = self.pair.with_algorithm(algorithm).expect("all three algorithms have the key's curve");
        Some(Box::new(P521Signer { pair, scheme }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        self.key.public_key()
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

/// Signs a handshake with a P-521 key.
#[derive(Debug)]
struct P521Signer {
    pair: EcdsaKeyPair,
    scheme: SignatureScheme,
}

impl Signer for P521Signer {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signed = self.pair.sign(&SystemRandom::new(), message);
        signed
            .map(|signature| signature.as_ref().to_vec())
            .map_err(|_| Error::General("the key cannot sign".to_owned()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{
        ECDSA_P521_SHA256_ASN1, ECDSA_P521_SHA384_ASN1, ECDSA_P521_SHA512_ASN1, UnparsedPublicKey,
    };

    use super::*;

    #[test]
    fn a_p521_key_signs_with_the_longest_digest_that_is_offered() {
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512).unwrap();
        let key = signing_key(&pair.serialize_der()).unwrap();
        let mut offered = Vec::new();
        for (scheme, algorithm) in [
            (SignatureScheme::ECDSA_NISTP256_SHA256, &ECDSA_P521_SHA256_ASN1),
            (SignatureScheme::ECDSA_NISTP384_SHA384, &ECDSA_P521_SHA384_ASN1),
            (SignatureScheme::ECDSA_NISTP521_SHA512, &ECDSA_P521_SHA512_ASN1),
        ] {
            offered.push(scheme);
            let signer = key.choose_scheme(&offered).unwrap();
            assert_eq!(signer.scheme(), scheme);
            let signature = signer.sign(b"message").unwrap();
            assert_eq!(UnparsedPublicKey::new(algorithm, pair.public_key_raw()).verify(b"message", &signature), Ok(()));
        }
    }
}
