//! The credentials of a client: its token is sent with each call, and renewed if a member refuses it. Members that
//! joined later may refuse a token, but never one that was issued just before.

use nonpoison::Mutex;
use proto::etcdserverpb::AuthenticateRequest;
use std::sync::Arc;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// The errors of members that do not know the token, or that received none.
const REFUSALS: &[&str] = &["invalid auth token", "revision of auth store is old", "user name is empty"];

/// A user, or no credentials. Clones share the token.
#[derive(Clone, Debug, Default)]
pub struct Session(Option<Arc<Login>>);

#[derive(Debug)]
struct Login {
    user: String,
    password: String,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    token: Option<AsciiMetadataValue>,
    /// Whether any member has accepted the token.
    accepted: bool,
    logins: usize,
    /// Tokens that were refused immediately after they were issued.
    refused_twice: Vec<String>,
}

impl Session {
    pub fn new(user: &str, password: &str) -> Session {
        let (user, password) = (user.to_owned(), password.to_owned());
        Session(Some(Arc::new(Login { user, password, state: Mutex::default() })))
    }

    pub fn is_user(&self) -> bool {
        self.0.is_some()
    }

    /// The number of logins, and the wrongly refused tokens.
    pub fn summary(&self) -> (usize, Vec<String>) {
        self.0.as_ref().map_or_else(Default::default, |login| {
            let state = login.state.lock();
            (state.logins, state.refused_twice.clone())
        })
    }

    /// Records that the token was accepted, since the call had another result than a refused token.
    pub(super) fn accepted(&self) {
        if let Some(login) = &self.0 {
            login.state.lock().accepted = true;
        }
    }

    /// Whether to repeat a call that ended with this status, because the user has logged in again.
    pub(super) async fn renewed(&self, channel: Channel, status: &Status) -> bool {
        let Some(login) = &self.0 else { return false };
        if !REFUSALS.iter().any(|text| status.message().contains(text)) {
            return false;
        }
        login.refused(status);
        let request = AuthenticateRequest { name: login.user.clone(), password: login.password.clone() };
        let answer = client::rpc::etcdserverpb::auth_client::AuthClient::new(channel).authenticate(request).await;
        let Some(token) = answer.ok().and_then(|answer| answer.into_inner().token.parse().ok()) else { return false };
        let mut state = login.state.lock();
        (state.token, state.accepted, state.logins) = (Some(token), false, state.logins + 1);
        true
    }
}

impl Login {
    fn refused(&self, status: &Status) {
        let mut state = self.state.lock();
        if state.token.is_some() && !state.accepted {
            let what = format!("a token of {} was refused right after its login: {}", self.user, status.message());
            state.refused_twice.push(what);
        }
    }
}

impl Interceptor for Session {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = self.0.as_ref().and_then(|login| login.state.lock().token.clone()) {
            request.metadata_mut().insert("token", token);
        }
        Ok(request)
    }
}
