//! Private keys in the formats of common tools: PKCS #1, PKCS #8 and SEC 1, independent of the PEM label. Also supports
//! keys that ring refuses: those without the public key, those for P-521, and RSA keys of unusual lengths.

use std::fmt;
use std::sync::Arc;

use p521::ecdsa::signature::hazmat::PrehashSigner;
use p521::ecdsa::{Signature, SigningKey as EcdsaSigningKey};
use p521::pkcs8::{DecodePrivateKey, EncodePrivateKey, EncodePublicKey};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{
    PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer, SubjectPublicKeyInfoDer,
};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use crate::signature::ecdsa::{Sha2, pad_for_p521};
use crate::signature::rsa;

/// Parses a private key. `None` if it is unsupported.
pub(crate) fn signing_key(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let forms: [PrivateKeyDer<'_>; 3] = [
        PrivatePkcs1KeyDer::from(der).into(),
        PrivatePkcs8KeyDer::from(der).into(),
        PrivateSec1KeyDer::from(der).into(),
    ];
    let supported = forms.iter().find_map(|form| any_supported_type(form).ok());
    supported.or_else(|| add_public_key(der)).or_else(|| P521SigningKey::read(der)).or_else(|| rsa::signing_key(der))
}

/// Parses a P-256 or P-384 key without its public key, and adds that.
fn add_public_key(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let p256 = || {
        let key = p256::SecretKey::from_pkcs8_der(der).ok().or_else(|| p256::SecretKey::from_sec1_der(der).ok());
        key?.to_pkcs8_der().ok()
    };
    let p384 = || {
        let key = p384::SecretKey::from_pkcs8_der(der).ok().or_else(|| p384::SecretKey::from_sec1_der(der).ok());
        key?.to_pkcs8_der().ok()
    };
    let whole = p256().or_else(p384)?;
    any_supported_type(&PrivatePkcs8KeyDer::from(whole.as_bytes()).into()).ok()
}

/// A P-521 key.
#[derive(Clone)]
struct P521SigningKey {
    key: Arc<EcdsaSigningKey>,
    public: SubjectPublicKeyInfoDer<'static>,
}

impl P521SigningKey {
    fn read(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
        let secret = p521::SecretKey::from_pkcs8_der(der).ok().or_else(|| p521::SecretKey::from_sec1_der(der).ok())?;
        let public = secret.public_key().to_public_key_der().ok()?.into_vec();
        let key = Arc::new(EcdsaSigningKey::from_slice(&secret.to_bytes()).ok()?);
        Some(Arc::new(P521SigningKey { key, public: SubjectPublicKeyInfoDer::from(public) }))
    }
}

impl fmt::Debug for P521SigningKey {
    /// Hides the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("P521SigningKey")
    }
}

impl SigningKey for P521SigningKey {
    /// Prefers the scheme of the key's own curve. TLS 1.2 also allows the others.
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let schemes = [
            (SignatureScheme::ECDSA_NISTP521_SHA512, Sha2::Sha512),
            (SignatureScheme::ECDSA_NISTP384_SHA384, Sha2::Sha384),
            (SignatureScheme::ECDSA_NISTP256_SHA256, Sha2::Sha256),
        ];
        let (scheme, digest) = schemes.into_iter().find(|(scheme, _)| offered.contains(scheme))?;
        Some(Box::new(P521Signer { key: self.key.clone(), scheme, digest }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.public.clone())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

/// Signs a handshake with a P-521 key.
struct P521Signer {
    key: Arc<EcdsaSigningKey>,
    scheme: SignatureScheme,
    digest: Sha2,
}

impl fmt::Debug for P521Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("P521Signer")
    }
}

impl Signer for P521Signer {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: Signature = self
            .key
            .sign_prehash(&pad_for_p521(&self.digest.digest(message)))
            .map_err(|_| Error::General("the key cannot sign".to_owned()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
