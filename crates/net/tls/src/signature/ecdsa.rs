//! ECDSA signatures that ring doesn't support. It has the curves P-256 and P-384 with SHA-256 and SHA-384, but openssl
//! signs with SHA-256 on every curve, and etcd generates certificates with P-521.

use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};
use sha2::{Digest, Sha256, Sha384, Sha512};

/// `ecPublicKey` with the curve `secp224r1`.
const ECDSA_P224: AlgorithmIdentifier = AlgorithmIdentifier::from_slice(&[
    0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x21,
]);
/// The shortest digest that the `p521` crate accepts.
const P521_DIGEST_BYTES_MIN: usize = 33;

/// ECDSA with a curve and a digest.
#[derive(Debug)]
pub(crate) struct Ecdsa {
    curve: AlgorithmIdentifier,
    signature: AlgorithmIdentifier,
    digest: Sha2,
    /// Verifies a signature. The arguments are key, digest and signature.
    verify: fn(&[u8], &[u8], &[u8]) -> bool,
}

/// The digests of certificate signatures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sha2 {
    Sha256,
    Sha384,
    Sha512,
}

impl Sha2 {
    pub fn digest(self, message: &[u8]) -> Vec<u8> {
        match self {
            Sha2::Sha256 => Sha256::digest(message).to_vec(),
            Sha2::Sha384 => Sha384::digest(message).to_vec(),
            Sha2::Sha512 => Sha512::digest(message).to_vec(),
        }
    }
}

/// The algorithms that ring doesn't support.
pub(crate) static ADDITIONAL_ALGORITHMS: [Ecdsa; 8] = [
    Ecdsa { curve: ECDSA_P224, signature: alg_id::ECDSA_SHA256, digest: Sha2::Sha256, verify: verify_p224 },
    Ecdsa { curve: ECDSA_P224, signature: alg_id::ECDSA_SHA384, digest: Sha2::Sha384, verify: verify_p224 },
    Ecdsa { curve: ECDSA_P224, signature: alg_id::ECDSA_SHA512, digest: Sha2::Sha512, verify: verify_p224 },
    Ecdsa { curve: alg_id::ECDSA_P256, signature: alg_id::ECDSA_SHA512, digest: Sha2::Sha512, verify: verify_p256 },
    Ecdsa { curve: alg_id::ECDSA_P384, signature: alg_id::ECDSA_SHA512, digest: Sha2::Sha512, verify: verify_p384 },
    Ecdsa { curve: alg_id::ECDSA_P521, signature: alg_id::ECDSA_SHA256, digest: Sha2::Sha256, verify: verify_p521 },
    Ecdsa { curve: alg_id::ECDSA_P521, signature: alg_id::ECDSA_SHA384, digest: Sha2::Sha384, verify: verify_p521 },
    Ecdsa { curve: alg_id::ECDSA_P521, signature: alg_id::ECDSA_SHA512, digest: Sha2::Sha512, verify: verify_p521 },
];

/// The crates for the curves have identical functions, but no common trait.
macro_rules! define_verify {
    ($name:ident, $curve:ident) => {
        fn $name(key: &[u8], digest: &[u8], signature: &[u8]) -> bool {
            use $curve::ecdsa::signature::hazmat::PrehashVerifier;
            let (Ok(key), Ok(signature)) =
                ($curve::ecdsa::VerifyingKey::from_sec1_bytes(key), $curve::ecdsa::Signature::from_der(signature))
            else {
                return false;
            };
            key.verify_prehash(digest, &signature).is_ok()
        }
    };
}

define_verify!(verify_p224, p224);
define_verify!(verify_p256, p256);
define_verify!(verify_p384, p384);
define_verify!(verify_padded_p521, p521);

fn verify_p521(key: &[u8], digest: &[u8], signature: &[u8]) -> bool {
    verify_padded_p521(key, &pad_for_p521(digest), signature)
}

/// Adds leading zeros, which don't change the number that is signed.
pub(crate) fn pad_for_p521(digest: &[u8]) -> Vec<u8> {
    let mut long = vec![0; P521_DIGEST_BYTES_MIN.saturating_sub(digest.len())];
    long.extend(digest);
    long
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.curve
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature
    }

    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        if (self.verify)(key, &self.digest.digest(message), signature) { Ok(()) } else { Err(InvalidSignature) }
    }
}
