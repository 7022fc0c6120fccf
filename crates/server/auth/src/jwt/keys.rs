//! Reads keys from files in all formats that etcd accepts, and signs and verifies with them.

use super::Method;
use crate::TokenOptionsError;
use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature as sig;
use aws_lc_rs::signature::{EcdsaKeyPair, Ed25519KeyPair, KeyPair, ParsedPublicKey, RsaKeyPair};
use pkcs8::{ObjectIdentifier, SubjectPublicKeyInfoRef};
use tls::pem::{self, Block};

const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");
const EC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
const ED25519: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.112");
const P256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7");
const P384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.0.34");
const P521: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.0.35");

/// The contents of `pub-key` and `priv-key`; empty if not given.
#[derive(Clone, Default)]
pub struct KeyFiles {
    pub public: Vec<u8>,
    pub private: Vec<u8>,
}

/// A private key.
pub enum Signer {
    Rsa(Box<RsaKeyPair>, &'static dyn sig::RsaEncoding),
    Ec(Box<EcdsaKeyPair>),
    Ed25519(Ed25519KeyPair),
    Hmac(Box<hmac::Key>),
}

/// A public key, or the secret of an HMAC.
pub enum Verifier {
    Public(ParsedPublicKey),
    Hmac(Box<hmac::Key>),
}

impl Signer {
    /// `None` if the library fails to sign.
    pub fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        match self {
            Signer::Rsa(key, encoding) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(*encoding, &random, message, &mut signature).ok()?;
                Some(signature)
            }
            Signer::Ec(key) => Some(key.sign(&random, message).ok()?.as_ref().to_vec()),
            Signer::Ed25519(key) => Some(key.sign(message).as_ref().to_vec()),
            Signer::Hmac(key) => Some(hmac::sign(key, message).as_ref().to_vec()),
        }
    }
}

impl Verifier {
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Verifier::Public(key) => key.verify_sig(message, signature).is_ok(),
            Verifier::Hmac(key) => hmac::verify(key, message, signature).is_ok(),
        }
    }
}

/// A private key, and its public half in the format of its method.
struct Pair {
    public: Vec<u8>,
    signer: Signer,
}

/// How the keys of a method are read, and the name that errors give their algorithm.
struct Form {
    read_private: fn(Method, &Block) -> Option<Pair>,
    read_public: fn(Method, &Block) -> Option<Vec<u8>>,
    algorithm: &'static str,
}

const RSA_FORM: Form = Form { read_private: rsa_private, read_public: rsa_public, algorithm: "RSA" };
const EC_FORM: Form = Form { read_private: ec_private, read_public: ec_public, algorithm: "ECDSA" };
const ED_FORM: Form = Form { read_private: ed_private, read_public: ed_public, algorithm: "Ed25519" };

/// The keys of a method. There is no signer without a private key.
pub fn load(method: Method, files: &KeyFiles) -> Result<(Option<Signer>, Verifier), TokenOptionsError> {
    use Method as M;
    let form = match method {
        M::Hs256 | M::Hs384 | M::Hs512 => return secret(method, &files.private),
        M::Rs256 | M::Rs384 | M::Rs512 | M::Ps256 | M::Ps384 | M::Ps512 => RSA_FORM,
        M::Es256 | M::Es384 | M::Es512 => EC_FORM,
        M::EdDsa => ED_FORM,
    };
    let private = read(
        &files.private,
        |block| (form.read_private)(method, block),
        TokenOptionsError::PrivateKey(form.algorithm),
    )?;
    let public =
        read(&files.public, |block| (form.read_public)(method, block), TokenOptionsError::PublicKey(form.algorithm))?;
    let (signer, public) = match (private, public) {
        (None, None) => return Err(TokenOptionsError::MissingKey),
        (None, Some(public)) => (None, public),
        (Some(pair), Some(public)) if public != pair.public => return Err(TokenOptionsError::KeyMismatch),
        (Some(pair), _) => (Some(pair.signer), pair.public),
    };
    let verifier = verifier(method, public).ok_or(TokenOptionsError::PublicKey(form.algorithm))?;
    Ok((signer, verifier))
}

/// The first valid key in a file; `None` if the file is empty.
fn read<T>(
    file: &[u8],
    key: impl Fn(&Block) -> Option<T>,
    wrong: TokenOptionsError,
) -> Result<Option<T>, TokenOptionsError> {
    if file.is_empty() {
        return Ok(None);
    }
    let blocks = pem::blocks(file);
    if blocks.is_empty() {
        return Err(TokenOptionsError::NotPem);
    }
    blocks.iter().find_map(key).map(Some).ok_or(wrong)
}

fn secret(method: Method, file: &[u8]) -> Result<(Option<Signer>, Verifier), TokenOptionsError> {
    if file.is_empty() {
        return Err(TokenOptionsError::MissingKey);
    }
    let algorithm = match method {
        Method::Hs384 => hmac::HMAC_SHA384,
        Method::Hs512 => hmac::HMAC_SHA512,
        _ => hmac::HMAC_SHA256,
    };
    let key = Box::new(hmac::Key::new(algorithm, file));
    Ok((Some(Signer::Hmac(key.clone())), Verifier::Hmac(key)))
}

fn verifier(method: Method, public: Vec<u8>) -> Option<Verifier> {
    let algorithm: &'static dyn sig::VerificationAlgorithm = match method {
        Method::Rs256 => &sig::RSA_PKCS1_2048_8192_SHA256,
        Method::Rs384 => &sig::RSA_PKCS1_2048_8192_SHA384,
        Method::Rs512 => &sig::RSA_PKCS1_2048_8192_SHA512,
        Method::Ps256 => &sig::RSA_PSS_2048_8192_SHA256,
        Method::Ps384 => &sig::RSA_PSS_2048_8192_SHA384,
        Method::Ps512 => &sig::RSA_PSS_2048_8192_SHA512,
        Method::Es256 => &sig::ECDSA_P256_SHA256_FIXED,
        Method::Es384 => &sig::ECDSA_P384_SHA384_FIXED,
        Method::Es512 => &sig::ECDSA_P521_SHA512_FIXED,
        Method::EdDsa => &sig::ED25519,
        Method::Hs256 | Method::Hs384 | Method::Hs512 => return None,
    };
    ParsedPublicKey::new(algorithm, public).ok().map(Verifier::Public)
}

/// The public key in a block, which holds the key itself or a certificate.
fn spki(block: &Block, kind: ObjectIdentifier) -> Option<(Vec<u8>, Option<ObjectIdentifier>)> {
    let key = match SubjectPublicKeyInfoRef::try_from(block.der.as_slice()) {
        Ok(key) => key,
        Err(_) => {
            let (rest, certificate) = x509_parser::parse_x509_certificate(&block.der).ok()?;
            let encoded = rest.is_empty().then_some(certificate.tbs_certificate.subject_pki.raw)?;
            SubjectPublicKeyInfoRef::try_from(encoded).ok()?
        }
    };
    if key.algorithm.oid != kind {
        return None;
    }
    let curve = key.algorithm.parameters_oid().ok();
    Some((key.subject_public_key.as_bytes()?.to_vec(), curve))
}

fn rsa_private(method: Method, block: &Block) -> Option<Pair> {
    let key = RsaKeyPair::from_der(&block.der).or_else(|_| RsaKeyPair::from_pkcs8(&block.der)).ok()?;
    let encoding: &'static dyn sig::RsaEncoding = match method {
        Method::Rs256 => &sig::RSA_PKCS1_SHA256,
        Method::Rs384 => &sig::RSA_PKCS1_SHA384,
        Method::Rs512 => &sig::RSA_PKCS1_SHA512,
        Method::Ps256 => &sig::RSA_PSS_SHA256,
        Method::Ps384 => &sig::RSA_PSS_SHA384,
        Method::Ps512 => &sig::RSA_PSS_SHA512,
        _ => return None,
    };
    Some(Pair { public: key.public_key().as_ref().to_vec(), signer: Signer::Rsa(Box::new(key), encoding) })
}

fn rsa_public(_method: Method, block: &Block) -> Option<Vec<u8>> {
    if block.label == "RSA PUBLIC KEY" { Some(block.der.clone()) } else { spki(block, RSA).map(|(key, _)| key) }
}

fn curve_of(method: Method) -> ObjectIdentifier {
    match method {
        Method::Es256 => P256,
        Method::Es384 => P384,
        _ => P521,
    }
}

fn ec_private(method: Method, block: &Block) -> Option<Pair> {
    let algorithm = match method {
        Method::Es256 => &sig::ECDSA_P256_SHA256_FIXED_SIGNING,
        Method::Es384 => &sig::ECDSA_P384_SHA384_FIXED_SIGNING,
        _ => &sig::ECDSA_P521_SHA512_FIXED_SIGNING,
    };
    let key = EcdsaKeyPair::from_private_key_der(algorithm, &block.der).ok()?;
    Some(Pair { public: key.public_key().as_ref().to_vec(), signer: Signer::Ec(Box::new(key)) })
}

fn ec_public(method: Method, block: &Block) -> Option<Vec<u8>> {
    spki(block, EC).filter(|(_, curve)| *curve == Some(curve_of(method))).map(|(key, _)| key)
}

fn ed_private(_method: Method, block: &Block) -> Option<Pair> {
    let key = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&block.der).ok()?;
    Some(Pair { public: key.public_key().as_ref().to_vec(), signer: Signer::Ed25519(key) })
}

fn ed_public(_method: Method, block: &Block) -> Option<Vec<u8>> {
    spki(block, ED25519).map(|(key, _)| key)
}
