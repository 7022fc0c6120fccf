//! ECDSA signatures on the curve P-224, which Go's library verifies but aws-lc-rs does not.

use aws_lc_rs::digest::{self, SHA256, SHA384, SHA512};
use p224::ecdsa::signature::hazmat::PrehashVerifier;
use p224::ecdsa::{Signature, VerifyingKey};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};

/// `ecPublicKey` with the curve `secp224r1`.
const ECDSA_P224: AlgorithmIdentifier = AlgorithmIdentifier::from_slice(&[
    0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x21,
]);

/// ECDSA on P-224 with one digest.
#[derive(Debug)]
pub(crate) struct P224 {
    signature: AlgorithmIdentifier,
    digest: &'static digest::Algorithm,
}

pub(crate) static P224_ALGORITHMS: [P224; 3] = [
    P224 { signature: alg_id::ECDSA_SHA256, digest: &SHA256 },
    P224 { signature: alg_id::ECDSA_SHA384, digest: &SHA384 },
    P224 { signature: alg_id::ECDSA_SHA512, digest: &SHA512 },
];

impl SignatureVerificationAlgorithm for P224 {
    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        ECDSA_P224
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature
    }

    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let key = VerifyingKey::from_sec1_bytes(key).map_err(|_| InvalidSignature)?;
        let signature = Signature::from_der(signature).map_err(|_| InvalidSignature)?;
        key.verify_prehash(digest::digest(self.digest, message).as_ref(), &signature).map_err(|_| InvalidSignature)
    }
}
