//! Signed tokens (JSON Web Token, RFC 7519). No member stores them: they are valid on every member that has the key.
//!
//! The usual library supports neither ES512 nor all key formats that etcd accepts, and beyond that a token is only
//! three parts in base64. All cryptography is that of AWS-LC.

mod keys;
mod method;
#[cfg(test)]
mod tests;

use crate::TokenOptionsError;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use keys::{Signer, Verifier};
use nonpoison::RwLock;
use proto::errors::ClientError;
use serde_json::{Map, Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use keys::KeyFiles;
pub use method::Method;

/// The number of cached tokens: verifying a signature takes longer than a range.
const CACHED_MAX: usize = 4096;

/// Signs and verifies tokens.
pub struct Jwt {
    method: Method,
    /// `None` if there is only a public key.
    signer: Option<Signer>,
    verifier: Verifier,
    /// Nanoseconds, as configured. A negative value creates expired tokens.
    ttl: i64,
    cached: RwLock<HashMap<Box<str>, Claims>>,
}

impl std::fmt::Debug for Jwt {
    /// Leaves out keys and tokens.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Jwt").field("method", &self.method).finish_non_exhaustive()
    }
}

/// The claims of a token.
#[derive(Clone, Debug, PartialEq)]
pub struct Claims {
    pub user: Arc<str>,
    /// The auth revision at which it was issued.
    pub revision: u64,
    /// The end of its validity in seconds since 1970; `None` for unlimited validity.
    expires: Option<f64>,
    /// The start of its validity in seconds since 1970.
    not_before: Option<f64>,
}

impl Jwt {
    pub fn new(method: Method, files: &KeyFiles, ttl: i64) -> Result<Jwt, TokenOptionsError> {
        let (signer, verifier) = keys::load(method, files)?;
        Ok(Jwt { method, signer, verifier, ttl, cached: RwLock::default() })
    }

    /// Creates a token for a user whose password was verified at this auth revision.
    pub fn sign(&self, user: &str, revision: u64) -> Result<String, ClientError> {
        let signer = self.signer.as_ref().ok_or(ClientError::VerifyOnlyKey)?;
        let expires = now() + Duration::from_nanos(self.ttl.unsigned_abs()).as_secs_f64() * self.ttl.signum() as f64;
        let header = json!({ "alg": self.method.name(), "typ": "JWT" });
        let claims = json!({ "username": user, "revision": revision, "exp": expires.floor() as i64 });
        let mut token = format!("{}.{}", encode(&header), encode(&claims));
        let signature = signer.sign(token.as_bytes()).ok_or(ClientError::AuthFailed)?;
        token.push('.');
        URL_SAFE_NO_PAD.encode_string(signature, &mut token);
        Ok(token)
    }

    /// Verifies a token.
    pub fn read(&self, token: &str) -> Result<Claims, TokenError> {
        let known = self.cached.read().get(token).cloned();
        let claims = match known {
            Some(claims) => claims,
            None => {
                let claims = self.verify(token)?;
                let mut cached = self.cached.write();
                if cached.len() >= CACHED_MAX {
                    cached.clear();
                }
                cached.insert(token.into(), claims.clone());
                claims
            }
        };
        claims.check(now())?;
        Ok(claims)
    }

    fn verify(&self, token: &str) -> Result<Claims, TokenError> {
        let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (header, claims) =
            signed.split_once('.').filter(|(_, claims)| !claims.contains('.')).ok_or(TokenError::Malformed)?;
        let header = decode(header).ok_or(TokenError::Malformed)?;
        // The method comes from the configuration. A token must not choose its own.
        if header.get("alg").and_then(Value::as_str) != Some(self.method.name()) {
            return Err(TokenError::Method);
        }
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| TokenError::Malformed)?;
        if !self.verifier.verify(signed.as_bytes(), &signature) {
            return Err(TokenError::Signature);
        }
        Claims::of(&decode(claims).ok_or(TokenError::Malformed)?)
    }
}

/// Why a token is refused. Only the log shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("token is malformed")]
    Malformed,
    #[error("signing method is invalid")]
    Method,
    #[error("token signature is invalid")]
    Signature,
    #[error("token has no username")]
    NoUser,
    #[error("token has no revision")]
    NoRevision,
    #[error("token has an invalid time")]
    InvalidTime,
    #[error("token is expired")]
    Expired,
    #[error("token is not valid yet")]
    NotYetValid,
}

impl Claims {
    fn of(claims: &Map<String, Value>) -> Result<Claims, TokenError> {
        let user = claims.get("username").and_then(Value::as_str).ok_or(TokenError::NoUser)?;
        let revision = claims.get("revision").and_then(Value::as_f64).filter(|revision| *revision >= 0.0);
        let revision = revision.ok_or(TokenError::NoRevision)?;
        let time = |name: &str| match claims.get(name) {
            None => Ok(None),
            Some(value) => value.as_f64().map(Some).ok_or(TokenError::InvalidTime),
        };
        // Zero counts as absent, as in etcd's library.
        let expires = time("exp")?.filter(|at| *at != 0.0);
        let not_before = time("nbf")?.filter(|at| *at != 0.0);
        Ok(Claims { user: user.into(), revision: revision as u64, expires, not_before })
    }

    fn check(&self, now: f64) -> Result<(), TokenError> {
        if self.expires.is_some_and(|at| now >= at) {
            return Err(TokenError::Expired);
        }
        if self.not_before.is_some_and(|at| now < at) {
            return Err(TokenError::NotYetValid);
        }
        Ok(())
    }
}

fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

fn encode(value: &Value) -> String {
    URL_SAFE_NO_PAD.encode(value.to_string())
}

fn decode(part: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}
