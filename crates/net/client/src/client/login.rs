//! Login, and the choice of a token for each call.

use std::time::Duration;

use proto::errors::ClientError;
use proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use tokio::time::Instant;

use super::{BoxFuture, Client, EncodedCall, decode};
use crate::auth::AuthToken;
use crate::error::Error;
use crate::method::methods;

/// The largest age of a token at the start of a stream. An open stream can't be repeated with another token, unlike a
/// call.
const STREAM_TOKEN_AGE: Duration = Duration::from_secs(1);

impl Client {
    /// Logs in now instead of with the first call, within the dial timeout. Does nothing without credentials, and
    /// succeeds if authentication is disabled.
    pub async fn login(&self) -> Result<(), Error> {
        if self.auth.credentials.is_none() {
            return Ok(());
        }
        let time = Some(self.config().dial_timeout).filter(|time| !time.is_zero());
        self.until(time.map(|time| Instant::now() + time)).refresh_token(&AuthToken::default()).await.map(|_| ())
    }

    /// Returns the current token. Logs in first if that has not happened yet.
    pub(crate) async fn token(&self) -> Result<AuthToken, Error> {
        let token = self.auth.current();
        if self.auth.credentials.is_none() || token.login > 0 { Ok(token) } else { self.refresh_token(&token).await }
    }

    /// Like [`Client::token`], but the token is recent enough for a stream.
    pub(crate) async fn stream_token(&self) -> Result<AuthToken, Error> {
        let token = self.token().await?;
        let fresh = token.issued_at.is_none_or(|issued_at| issued_at.elapsed() < STREAM_TOKEN_AGE);
        if fresh { Ok(token) } else { self.refresh_token(&token).await }
    }

    /// Logs in, unless another call has done so since it got `old`.
    pub(crate) fn refresh_token<'a>(&'a self, old: &'a AuthToken) -> BoxFuture<'a, Result<AuthToken, Error>> {
        Box::pin(async move {
            let Some(credentials) = &self.auth.credentials else { return Ok(self.auth.current()) };
            let _guard = self.auth.login_lock.lock().await;
            let current = self.auth.current();
            if current.login > old.login {
                return Ok(current);
            }
            let request =
                AuthenticateRequest { name: credentials.user.clone(), password: credentials.password.clone() };
            let call = EncodedCall::new(&methods::AUTHENTICATE, &request);
            let response = self.accepting_learner().call_with_token(&AuthToken::default(), &call).await;
            let value = match response.and_then(decode::<AuthenticateResponse>) {
                Ok(response) => Some(response.token.parse().map_err(|_| Error::BadToken)?),
                Err(error) if error.known() == Some(ClientError::AuthNotEnabled) => None,
                Err(error) => return Err(error),
            };
            let token = AuthToken { value, login: current.login + 1, issued_at: Some(Instant::now()) };
            self.auth.replace(token.clone());
            Ok(token)
        })
    }
}
