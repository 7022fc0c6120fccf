//! The credentials of a client and its current auth token.
//!
//! A client with credentials logs in before its first call, and again when the server rejects the token. Only one login
//! runs at a time; calls that need its result wait for it.

use nonpoison::Mutex;
use proto::errors::ClientError;
use tokio::time::Instant;
use tonic::metadata::AsciiMetadataValue;

use crate::config::{Config, Credentials};
use crate::error::Error;

/// The result of a login, sent with each call. Without a `value`, calls are sent without a token.
#[derive(Clone, Default)]
pub(crate) struct AuthToken {
    pub value: Option<AsciiMetadataValue>,
    /// The number of the login, from 1 on; 0 before the first one.
    pub login: u64,
    pub issued_at: Option<Instant>,
}

/// The authentication state of a client, shared by its clones.
pub(crate) struct Auth {
    pub credentials: Option<Credentials>,
    token: Mutex<AuthToken>,
    /// Held during a login.
    pub login_lock: tokio::sync::Mutex<()>,
}

impl Auth {
    pub fn new(config: &Config) -> Result<Auth, Error> {
        // etcd's client ignores a user without a password, and a password without a user.
        let is_complete = |given: &&Credentials| !given.user.is_empty() && !given.password.is_empty();
        let token = match config.token.as_deref() {
            None | Some("") => None,
            Some(token) => Some(token.parse().map_err(|_| Error::BadToken)?),
        };
        // A configured token takes precedence over the credentials.
        let credentials = config.credentials.as_ref().filter(|_| token.is_none()).filter(is_complete).cloned();
        let token = Mutex::new(AuthToken { value: token, ..AuthToken::default() });
        Ok(Auth { credentials, token, login_lock: tokio::sync::Mutex::default() })
    }

    pub fn current(&self) -> AuthToken {
        self.token.lock().clone()
    }

    pub fn replace(&self, token: AuthToken) {
        *self.token.lock() = token;
    }

    /// Whether the server rejected the token and a new one may help. Repeats the same errors as etcd's client library.
    pub fn needs_new_token(&self, error: Option<ClientError>) -> bool {
        match (error, &self.credentials) {
            (Some(ClientError::InvalidAuthToken | ClientError::UserEmpty), Some(_)) => true,
            // Without a token, the user is known by its certificate. The server then reads the auth revision again with
            // each call.
            (Some(ClientError::AuthOldRevision), credentials) => {
                credentials.is_some() || self.current().value.is_none()
            }
            _ => false,
        }
    }
}
