//! Why `--auth-token` can't be used.

/// The texts are those with which etcd ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenOptionsError {
    /// The log has the details.
    #[error("auth: invalid auth options")]
    Invalid,
    #[error("unsupported signing method: *jwt.signingMethodNone")]
    Unsigned,
    #[error("auth: missing key data")]
    MissingKey,
    #[error("invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key")]
    NotPem,
    #[error("key is not a valid {0} private key")]
    PrivateKey(&'static str),
    #[error("key is not a valid {0} public key")]
    PublicKey(&'static str),
    #[error("auth: public and private keys don't match")]
    KeyMismatch,
}
