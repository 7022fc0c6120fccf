//! RSA with keys of 1024 to 2047 bits. Go's library supports them, and authorities of old clusters use them, but ring
//! refuses them.
//!
//! Implements RSASSA-PKCS1-v1_5 and RSASSA-PSS of RFC 8017. As in TLS, the salt of PSS is as long as the digest.

use std::fmt;
use std::sync::Arc;

use crypto_bigint::modular::runtime_mod::{DynResidue, DynResidueParams};
use crypto_bigint::{Encoding, U2048, Word};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use crate::certificate::{der, without_zeros};
use crate::signature::ecdsa::Sha2;
use crate::signature::provider;

/// The size of the modulus. Go's library refuses smaller keys, and ring supports larger ones.
const MODULUS_BITS: std::ops::Range<usize> = 1024..2048;
/// The largest public exponent that Go's library accepts.
const EXPONENT_MAX: Word = (1 << 31) - 1;

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 2;
const OCTETS: u8 = 4;

/// The encoding of a digest before it is signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Padding {
    Pkcs1,
    Pss,
}

/// A signature scheme, with its identifiers in handshakes and certificates.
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

#[derive(Clone)]
pub(crate) struct PublicKey {
    modulus: DynResidueParams<{ U2048::LIMBS }>,
    exponent: U2048,
    /// The size of the modulus.
    bits: usize,
}

impl PublicKey {
    /// Parses the public key of a certificate. `None` if its size is not in [`MODULUS_BITS`].
    pub fn read(der: &[u8]) -> Option<PublicKey> {
        let (body, rest) = der::sequence(der)?;
        let (modulus, after) = integer(body)?;
        let (exponent, end) = integer(after)?;
        (rest.is_empty() && end.is_empty()).then(|| PublicKey::new(modulus, exponent))?
    }

    fn new(modulus: &[u8], exponent: &[u8]) -> Option<PublicKey> {
        let (modulus, exponent) = (number(modulus)?, number(exponent)?);
        let bits = modulus.bits_vartime();
        let is_odd = |number: &U2048| bool::from(number.bit(0));
        let fits = MODULUS_BITS.contains(&bits) && exponent > U2048::ONE && exponent <= U2048::from_word(EXPONENT_MAX);
        (fits && is_odd(&modulus) && is_odd(&exponent)).then(|| PublicKey {
            modulus: DynResidueParams::new(&modulus),
            exponent,
            bits,
        })
    }

    /// Verifies a signature.
    pub fn verify(
        &self,
        algorithm: AlgorithmIdentifier,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let scheme = SCHEMES.iter().find(|scheme| scheme.algorithm == algorithm).ok_or(InvalidSignature)?;
        let signed =
            number(signature).filter(|signed| signature.len() == self.bytes() && signed < self.modulus.modulus());
        let encoded = self.mod_pow(&signed.ok_or(InvalidSignature)?, &self.exponent, self.exponent.bits_vartime());
        let fits = match scheme.padding {
            Padding::Pkcs1 => {
                encode_pkcs1(scheme.digest, message, self.bytes()).is_some_and(|expected| expected == encoded)
            }
            Padding::Pss => verify_pss(scheme.digest, message, &encoded, self.bits - 1),
        };
        if fits { Ok(()) } else { Err(InvalidSignature) }
    }

    fn bytes(&self) -> usize {
        self.bits.div_ceil(8)
    }

    /// Returns the result with the length of the modulus. The time depends on `exponent_bits`, but not on the exponent.
    fn mod_pow(&self, base: &U2048, exponent: &U2048, exponent_bits: usize) -> Vec<u8> {
        let power = DynResidue::new(base, self.modulus).pow_bounded_exp(exponent, exponent_bits).retrieve();
        power.to_be_bytes()[U2048::BYTES - self.bytes()..].to_vec()
    }
}

/// The non-negative integer at the start of a sequence, and the remaining bytes.
fn integer(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let (tag, number, rest) = der::element(body)?;
    (tag == INTEGER && number.first().is_some_and(|first| first & 0x80 == 0)).then_some((number, rest))
}

fn number(bytes: &[u8]) -> Option<U2048> {
    let bytes = without_zeros(bytes);
    let mut whole = [0; U2048::BYTES];
    whole.get_mut(U2048::BYTES.checked_sub(bytes.len())?..)?.copy_from_slice(bytes);
    Some(U2048::from_be_bytes(whole))
}

/// EMSA-PKCS1-v1_5 encoding with `len` bytes. `None` if `len` is too small.
fn encode_pkcs1(digest: Sha2, message: &[u8], len: usize) -> Option<Vec<u8>> {
    let digested = digest.digest(message);
    // The last byte of the object identifier specifies the digest.
    let kind = match digest {
        Sha2::Sha256 => 1,
        Sha2::Sha384 => 2,
        Sha2::Sha512 => 3,
    };
    let hash_len = u8::try_from(digested.len()).ok()?;
    let algorithm = [0x06, 0x09, 0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02, kind, 0x05, 0x00];
    let mut digest_info = vec![SEQUENCE, hash_len + 17, SEQUENCE, 13];
    digest_info.extend(algorithm);
    digest_info.extend([OCTETS, hash_len]);
    digest_info.extend(digested);
    let ones = len.checked_sub(digest_info.len() + 3).filter(|ones| *ones >= 8)?;
    let mut encoded = vec![0, 1];
    encoded.resize(2 + ones, 0xff);
    encoded.push(0);
    encoded.extend(digest_info);
    Some(encoded)
}

/// The salted hash of EMSA-PSS.
fn pss_hash(digest: Sha2, message: &[u8], salt: &[u8]) -> Vec<u8> {
    digest.digest(&[&[0; 8], &digest.digest(message)[..], salt].concat())
}

/// Applies the mask that MGF1 generates from `seed`; applying it twice restores the block. Clears the bits that exceed
/// the length of the encoded message.
fn apply_mgf1_mask(digest: Sha2, seed: &[u8], block: &mut [u8], bits: usize) {
    let len = digest.digest(&[]).len();
    for (counter, chunk) in (0_u32..).zip(block.chunks_mut(len)) {
        let bytes = digest.digest(&[seed, &counter.to_be_bytes()].concat());
        chunk.iter_mut().zip(bytes).for_each(|(byte, mask)| *byte ^= mask);
    }
    if let Some(first) = block.first_mut() {
        *first &= 0xff >> (8 * bits.div_ceil(8) - bits);
    }
}

/// EMSA-PSS encoding with this number of bits. `None` if it is too small.
fn encode_pss(digest: Sha2, message: &[u8], salt: &[u8], bits: usize) -> Option<Vec<u8>> {
    let hash = pss_hash(digest, message, salt);
    let zeros = bits.div_ceil(8).checked_sub(hash.len() + salt.len() + 2)?;
    let mut encoded = vec![0; zeros];
    encoded.push(1);
    encoded.extend(salt);
    apply_mgf1_mask(digest, &hash, &mut encoded, bits);
    encoded.extend(hash);
    encoded.push(0xbc);
    Some(encoded)
}

/// Verifies an EMSA-PSS encoding.
fn verify_pss(digest: Sha2, message: &[u8], encoded: &[u8], bits: usize) -> bool {
    let (above, encoded) = encoded.split_at(encoded.len() - bits.div_ceil(8));
    let len = digest.digest(&[]).len();
    let Some(block_len) = encoded.len().checked_sub(len + 1) else { return false };
    let (block, hash) = encoded[..encoded.len() - 1].split_at(block_len);
    let Some(salt_at) = block_len.checked_sub(len) else { return false };
    let mut clear = block.to_vec();
    apply_mgf1_mask(digest, hash, &mut clear, bits);
    // The encoding is deterministic for a given salt.
    above.iter().all(|byte| *byte == 0)
        && encode_pss(digest, message, &clear[salt_at..], bits).is_some_and(|again| again == encoded)
}

struct PrivateKey {
    public: PublicKey,
    /// The public key in the format of certificates.
    spki: SubjectPublicKeyInfoDer<'static>,
    exponent: U2048,
}

/// Parses a private key in PKCS #1 or PKCS #8 format. `None` if its size is not in [`MODULUS_BITS`].
pub(crate) fn signing_key(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let (body, _) = der::sequence(der)?;
    let (_version, numbers) = integer(body)?;
    if let Some((algorithm, rest)) = der::sequence(numbers) {
        let (tag, key, _) = der::element(rest)?;
        return (tag == OCTETS && algorithm == alg_id::RSA_ENCRYPTION.as_ref()).then(|| signing_key(key))?;
    }
    let (modulus, rest) = integer(numbers)?;
    let (public, rest) = integer(rest)?;
    let (private, _) = integer(rest)?;
    let both = &numbers[..numbers.len() - rest.len()];
    let len = both.len().to_be_bytes();
    let len = without_zeros(&len);
    let public_key = [&[SEQUENCE, 0x80 | u8::try_from(len.len()).ok()?][..], len, both].concat();
    let spki = public_key_to_spki(&alg_id::RSA_ENCRYPTION, public_key);
    let key = PrivateKey { public: PublicKey::new(modulus, public)?, spki, exponent: number(private)? };
    Some(Arc::new(RsaSigningKey(Arc::new(key))))
}

impl PrivateKey {
    fn sign(&self, scheme: Scheme, message: &[u8]) -> Option<Vec<u8>> {
        let encoded = match scheme.padding {
            Padding::Pkcs1 => encode_pkcs1(scheme.digest, message, self.public.bytes()),
            Padding::Pss => {
                let mut salt = scheme.digest.digest(&[]);
                provider().secure_random.fill(&mut salt).ok()?;
                encode_pss(scheme.digest, message, &salt, self.public.bits - 1)
            }
        };
        let signature = self.public.mod_pow(&number(&encoded?)?, &self.exponent, self.public.bits);
        // A faulty signature could reveal the key.
        self.public.verify(scheme.algorithm, message, &signature).ok().map(|()| signature)
    }
}

/// The private key as rustls uses it.
struct RsaSigningKey(Arc<PrivateKey>);

impl fmt::Debug for RsaSigningKey {
    /// Hides the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RsaSigningKey")
    }
}

impl SigningKey for RsaSigningKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let scheme = SCHEMES.into_iter().find(|scheme| offered.contains(&scheme.name))?;
        Some(Box::new(RsaSigner { key: self.0.clone(), scheme }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.0.spki.clone())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

/// Signs a handshake.
struct RsaSigner {
    key: Arc<PrivateKey>,
    scheme: Scheme,
}

impl fmt::Debug for RsaSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RsaSigner")
    }
}

impl Signer for RsaSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.key.sign(self.scheme, message).ok_or_else(|| Error::General("the key cannot sign".to_owned()))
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
    use crate::files::pem;
    use crate::signature::check_certificate;

    /// Self-signed certificates for each padding and digest, with keys of 1024, 1025, 1536 and 2047 bits. Created by
    /// openssl.
    const CERTIFICATES: &[u8] = include_bytes!("../../tests/data/short-rsa.pem");
    /// The key of the first certificate in PKCS #8 and PKCS #1 format.
    const KEYS: &[u8] = include_bytes!("../../tests/data/short-rsa-keys.pem");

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
    fn keys_outside_the_limits_of_go_are_refused() {
        let modulus = |bits: usize| [vec![1 << ((bits - 1) % 8)], vec![0; bits.div_ceil(8) - 2], vec![1]].concat();
        let is_good = |bits, exponent: &[u8]| PublicKey::new(&modulus(bits), exponent).is_some();
        assert!(is_good(1024, &[3]) && is_good(2047, &[1, 0, 1]) && is_good(1024, &[0x7f, 0xff, 0xff, 0xff]));
        assert!(!is_good(1023, &[3]) && !is_good(2048, &[3]));
        assert!(!is_good(1024, &[1]) && !is_good(1024, &[4]) && !is_good(1024, &[0x80, 0, 0, 1]));
        assert!(PublicKey::new(&[vec![0x80], vec![0; 127]].concat(), &[3]).is_none());
    }
}
