//! One call, of any interface, as `top` and the audit log see it.

use super::Recorder;
use super::audit_log::{Receipt, Unwritable};
use super::describe::{Body, Description, Rpc};
use super::top::Cost;
use access::{CallerId, Credentials};
use audit::{Event, KeyAccess, Kind, Level, Outcome};
use nonpoison::{Mutex, MutexGuard};
use proto::errors::{ClientError, DetailedError};
use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;
use telemetry::metrics::CODES;
use tonic::{Code, Status};

/// The caller, and the interface that it uses.
pub struct Origin {
    /// `grpc`, `json` or `http`.
    pub interface: &'static str,
    pub credentials: Credentials,
    pub certificate: Option<Arc<str>>,
    pub address: Option<SocketAddr>,
}

/// The result of a call.
pub struct Ending {
    pub outcome: Outcome,
    /// The name of a gRPC code, or an HTTP status.
    pub code: Cow<'static, str>,
    pub error: String,
    pub results: Vec<(&'static str, String)>,
    pub response: Option<Body>,
}

impl Ending {
    pub fn new(outcome: Outcome, code: impl Into<Cow<'static, str>>) -> Ending {
        Ending { outcome, code: code.into(), error: String::new(), results: Vec::new(), response: None }
    }

    pub fn ok() -> Ending {
        Ending::new(Outcome::Ok, CODES[Code::Ok as usize])
    }

    /// Whether a change may have been applied although its call has failed.
    fn is_uncertain(&self) -> bool {
        matches!(&*self.code, "Canceled" | "DeadlineExceeded" | "Unavailable" | "Unknown" | "Internal" | "500")
    }

    pub fn of_status(status: &Status) -> Ending {
        // etcd reports these as invalid arguments.
        let denials = [ClientError::UserEmpty, ClientError::AuthFailed, ClientError::AuthOldRevision];
        let outcome = match status.code() {
            Code::Ok => Outcome::Ok,
            Code::PermissionDenied | Code::Unauthenticated => Outcome::Denied,
            _ if ClientError::from_text(status.message()).is_some_and(|error| denials.contains(&error)) => {
                Outcome::Denied
            }
            _ => Outcome::Failed,
        };
        let error = match DetailedError::from_text(status.message()) {
            // The rest of this error quotes the value.
            Some(DetailedError::InvalidLimit) => DetailedError::INVALID_LIMIT,
            _ => status.message(),
        };
        Ending { error: error.to_owned(), ..Ending::new(outcome, CODES[status.code() as usize]) }
    }
}

pub struct Observed {
    recorder: Arc<Recorder>,
    origin: Origin,
    method: &'static str,
    began: Instant,
    state: Mutex<State>,
}

struct State {
    /// Determined at the beginning, because the call itself may revoke the token.
    caller: CallerId,
    description: Description,
}

impl Observed {
    pub fn begin(recorder: &Arc<Recorder>, origin: Origin, method: &'static str, kind: Kind) -> Arc<Observed> {
        let caller = origin.credentials.caller_id(&recorder.handle, origin.address);
        let state = Mutex::new(State { caller, description: Description::of_kind(kind) });
        Arc::new(Observed { recorder: recorder.clone(), origin, method, began: Instant::now(), state })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        let Origin { credentials, address, .. } = &self.origin;
        // The entry that issues the token may have been applied only after the call began.
        if credentials.has_token() && user_of(&state.caller).is_none() {
            state.caller = credentials.caller_id(&self.recorder.handle, *address);
        }
        state
    }

    /// See [`Recorder::is_wanted`]. Streams are always observed, since they outlast that.
    pub fn is_wanted(&self, now: Instant) -> bool {
        self.recorder.is_wanted(now)
    }

    pub fn is_audited(&self) -> bool {
        self.recorder.activity.audit_log.is_some()
    }

    pub fn caller(&self) -> CallerId {
        self.state().caller.clone()
    }

    pub fn first_key(&self) -> Option<KeyAccess> {
        self.state().description.request.keys.first().cloned()
    }

    /// Names the caller after its password was accepted.
    pub fn set_user(&self, name: &str) {
        self.state().caller = CallerId::User(name.into());
    }

    /// Admits the call once its request is known. Fails if it must not be executed because its line could not be
    /// written.
    pub fn admit(&self, description: Description) -> Result<(), Unwritable> {
        let mut state = self.state();
        state.description = description;
        let Some(log) = &self.recorder.activity.audit_log else { return Ok(()) };
        log.admit(self.user(&state.caller).unwrap_or_default(), &state.description.request)
    }

    /// While authentication is off, a token means nothing, and must not hide the name in the certificate.
    fn user<'a>(&'a self, caller: &'a CallerId) -> Option<&'a str> {
        let is_open = !self.recorder.handle.guard().is_enabled();
        user_of(caller).or(self.origin.certificate.as_deref().filter(|_| is_open))
    }

    /// Counts bytes of the response for `top`.
    pub fn count_sent(&self, bytes: u64) {
        self.count(None, |_| Cost { sent_bytes: bytes, ..Cost::default() });
    }

    /// Counts the call for `top`, with its duration if it `is_timed`.
    pub fn count_call(&self, is_error: bool, is_timed: bool) {
        self.count(None, |description| cost_of(description, is_error, is_timed.then_some(self.began)));
    }

    /// `description` replaces that of the call.
    fn count(&self, description: Option<&Description>, cost: impl FnOnce(&Description) -> Cost) {
        let (top, now) = (&self.recorder.activity.top, Instant::now());
        if top.is_collecting(now) {
            let state = self.state();
            let description = description.unwrap_or(&state.description);
            let key = description.request.keys.first().map(|access| &access.key[..]);
            let cost = Cost { address: self.origin.address, ..cost(description) };
            top.add(&self.recorder.table, now, (&state.caller, self.method, key), &cost);
        }
    }

    /// Queues the line of the call, if the policy asks for one. The response must wait for the receipt.
    pub fn log(&self, ending: &Ending) -> Option<Receipt> {
        let state = self.state();
        self.log_request(&state.caller, &state.description, self.began, ending)
    }

    /// Counts and logs one request of a stream as a call of its own, and waits for its line.
    pub async fn message(&self, rpc: &Rpc, request: &impl prost::Message, began: Instant, error: Option<&Status>) {
        let description = rpc.request(request.encode_to_vec().into());
        self.count(Some(&description), |description| cost_of(description, error.is_some(), Some(began)));
        let ending = error.map_or_else(Ending::ok, Ending::of_status);
        if let Some(receipt) = self.log_request(&self.caller(), &description, began, &ending) {
            // Only changes can fail here, and streams make none.
            let _written = receipt.wait().await;
        }
    }

    fn log_request(&self, caller: &CallerId, what: &Description, began: Instant, ending: &Ending) -> Option<Receipt> {
        let (log, request) = (self.recorder.activity.audit_log.as_ref()?, &what.request);
        let has_logged_in = request.kind == Kind::Login && ending.outcome == Outcome::Ok;
        let user = if has_logged_in { request.login.as_deref() } else { self.user(caller) };
        let level_if = |outcome| log.policy().level(user.unwrap_or_default(), request, outcome);
        let mut level = level_if(ending.outcome);
        if request.kind.is_change() && ending.is_uncertain() {
            level = level.max(level_if(Outcome::Ok));
        }
        if level == Level::None {
            return None;
        }
        let bodies = [
            ("request", what.body.as_ref().filter(|_| level >= Level::Request || !what.is_body_private)),
            ("response", ending.response.as_ref().filter(|_| level >= Level::RequestResponse)),
        ];
        let bytes_max = log.line_bytes_max(ending.outcome);
        let bodies: Vec<_> =
            bodies.into_iter().filter_map(|(name, body)| Some((name, body?.json(bytes_max)))).collect();
        let event = Event {
            time: super::unix_nanos(),
            member: self.recorder.handle.member_id(),
            level,
            user,
            certificate: self.origin.certificate.as_deref(),
            address: self.origin.address,
            interface: self.origin.interface,
            method: self.method,
            request,
            outcome: ending.outcome,
            code: &ending.code,
            error: &ending.error,
            duration: began.elapsed(),
            results: &ending.results,
            bodies: &bodies,
        };
        Some(log.append(&event, bytes_max))
    }
}

fn user_of(caller: &CallerId) -> Option<&str> {
    match caller {
        CallerId::User(name) | CallerId::Certificate(name) => Some(name),
        CallerId::Address(_) | CallerId::Local => None,
    }
}

fn cost_of(description: &Description, is_error: bool, began: Option<Instant>) -> Cost {
    Cost {
        calls: 1,
        errors: u64::from(is_error),
        received_bytes: description.received_bytes as u64,
        duration: began.map(|began| began.elapsed()).unwrap_or_default(),
        ..Cost::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_of_an_invalid_limit_is_not_recorded() {
        let text = r#"etcdserver: invalid limit "/quorate/limits/quotas/a": bytes: "lots" is not a size"#;
        assert_eq!(Ending::of_status(&Status::invalid_argument(text)).error, "etcdserver: invalid limit");
    }
}
