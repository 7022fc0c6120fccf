//! The credentials of a call: a token, or the certificate of its connection.

use crate::connection::{ConnInfo, GatewayName};
use auth::{Found, Login};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, header};
use member::handle::MemberHandle;
use memory_budget::CallerId;
use proto::calls::Privilege;
use proto::errors::ClientError;
use state::auth::AuthStore;
use state::command::Caller;
use std::net::SocketAddr;
use std::sync::Arc;
use telemetry::logging;
use tonic::Request;

/// The headers that may hold a token, in order of precedence.
static TOKEN_KEYS: [HeaderName; 2] = [HeaderName::from_static("token"), header::AUTHORIZATION];
/// The prefix that HTTP clients put before a token.
const SCHEME: &str = "Bearer ";
/// Marks a request of a gateway for another client. The gateway's certificate does not identify the caller.
static GATEWAY: HeaderName = HeaderName::from_static("grpcgateway-accept");

/// The credentials of one call.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    token: Option<HeaderValue>,
    common_name: Option<Arc<str>>,
    /// The name in the certificate of a call that also has a token, or that comes through the gateway. It grants no
    /// permissions.
    name_without_rights: Option<Arc<str>>,
    /// The member itself makes the call.
    is_member: bool,
}

impl Credentials {
    /// The credentials of a gRPC request.
    pub fn of<T>(request: &Request<T>) -> Credentials {
        Credentials::shown(request.metadata().as_ref(), request.extensions())
    }

    /// Like [`Credentials::of`], from headers and extensions.
    pub fn shown(headers: &HeaderMap, extensions: &Extensions) -> Credentials {
        Credentials::read(headers, extensions, |ignored| {
            logging::warn("ignoring common name in gRPC-gateway proxy request", &[("common-name", ignored.into())]);
        })
    }

    /// Like [`Credentials::shown`], without a warning, for code that only names the caller.
    pub fn presented(headers: &HeaderMap, extensions: &Extensions) -> Credentials {
        Credentials::read(headers, extensions, |_| ())
    }

    fn read(headers: &HeaderMap, extensions: &Extensions, on_ignored_name: impl FnOnce(&str)) -> Credentials {
        // Most calls have no token. Scanning their few header names is cheaper than hashing the names to look up.
        let token = headers
            .keys()
            .any(|name| TOKEN_KEYS.contains(name))
            .then(|| TOKEN_KEYS.iter().find_map(|key| headers.get(key)).cloned())
            .flatten();
        let conn: Option<&ConnInfo> = extensions.get();
        let mut common_name = conn.and_then(|conn| conn.common_name.clone());
        let name_without_rights = common_name
            .take_if(|_| token.is_some())
            .or_else(|| extensions.get::<GatewayName>().map(|name| name.0.clone()));
        if let Some(ignored) = common_name.take_if(|_| headers.contains_key(&GATEWAY)) {
            on_ignored_name(&ignored);
        }
        Credentials { token, common_name, name_without_rights, is_member: false }
    }

    /// Whether the headers hold a token.
    pub fn shows_token(headers: &HeaderMap) -> bool {
        TOKEN_KEYS.iter().any(|key| headers.contains_key(key))
    }

    /// The credentials of a request that another member forwards.
    pub fn forwarded(token: Option<String>) -> Credentials {
        let token = token.map(|token| {
            // A text that no header can carry is not a valid token.
            HeaderValue::try_from(token).unwrap_or_else(|_| HeaderValue::from_static(""))
        });
        Credentials { token, ..Credentials::default() }
    }

    /// The member's own credentials, for proposals that need no permission at apply.
    pub fn of_member() -> Credentials {
        Credentials { is_member: true, ..Credentials::default() }
    }

    /// The token, to forward it to the leader.
    pub fn token(&self) -> Option<&str> {
        self.token.as_ref().and_then(|token| token.to_str().ok())
    }

    /// Whether a token identifies the caller.
    pub fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// Whether the call may be attributed to a name instead of its address.
    pub fn may_have_name(&self) -> bool {
        self.token.is_some() || self.common_name.is_some() || self.name_without_rights.is_some()
    }

    /// The caller to which the call is attributed. This grants no permissions. A call with an invalid token is
    /// attributed to its address.
    pub fn caller_id(&self, handle: &MemberHandle, remote: Option<SocketAddr>) -> CallerId {
        let guard = handle.guard();
        let named = match (self.token(), self.common_name.clone()) {
            (Some(token), _) if guard.is_enabled() => {
                guard.user_of(token.strip_prefix(SCHEME).unwrap_or(token)).map(CallerId::User)
            }
            (_, name) if guard.is_enabled() => name.map(CallerId::User),
            (_, name) => name.or_else(|| self.name_without_rights.clone()).map(CallerId::Certificate),
        };
        named.unwrap_or_else(|| CallerId::of_address(remote))
    }

    /// The caller. It is empty if authentication is off, and has neither a name nor a revision if the call has no
    /// credentials.
    pub async fn caller(&self, handle: &MemberHandle) -> Result<Caller, ClientError> {
        let guard = handle.guard();
        if !guard.is_enabled() || self.is_member {
            return Ok(Caller::default());
        }
        let Some(shown) = &self.token else {
            let common_name = self.common_name.as_deref().map(str::to_owned);
            return Ok(common_name.map_or_else(Caller::default, |username| {
                let auth_revision = guard.revision();
                Caller { username, auth_revision }
            }));
        };
        let token = shown.to_str().map(|token| token.strip_prefix(SCHEME).unwrap_or(token));
        let found = token.as_ref().map_or(Found::Unknown, |token| guard.find(token));
        let found = match (found, token) {
            (Found::After(_), Ok(token)) => {
                // The entry that issues the token may not be applied here yet. Waits no longer than for any other
                // request.
                let found = tokio::time::timeout(handle.limits().request_timeout, guard.find_in_time(token));
                Box::pin(found).await.unwrap_or(Found::Unknown)
            }
            (found, _) => found,
        };
        match found {
            Found::User { name, revision } => {
                Ok(Caller { username: name.as_ref().to_owned(), auth_revision: revision })
            }
            Found::Old => Err(ClientError::AuthOldRevision),
            Found::After(_) | Found::Unknown => {
                let print = auth::fingerprint(shown.as_bytes());
                logging::warn("invalid auth token", &[("token-fingerprint", print.into())]);
                Err(ClientError::InvalidAuthToken)
            }
        }
    }

    /// The caller, if it has this privilege. Permissions on keys are checked by the functions in `key_rights`.
    pub async fn require(&self, handle: &MemberHandle, privilege: Privilege) -> Result<Caller, ClientError> {
        if !handle.guard().is_enabled() {
            return Ok(Caller::default());
        }
        let caller = self.caller(handle).await?;
        check(handle.view().auth(), &caller, privilege)?;
        Ok(caller)
    }

    /// Like [`Credentials::require`], for a caller that sends its name and password with each call, as in the v2 API.
    pub async fn require_with_password(
        handle: &MemberHandle,
        privilege: Privilege,
        login: Login<'_>,
    ) -> Result<(), ClientError> {
        let (user, passwords) = (handle.view().auth().user(login.name).cloned(), handle.passwords());
        let Some(user) = user else { return Err(passwords.refuse(login).await) };
        passwords.verify(login, &user).await?;
        let view = handle.view();
        check(
            view.auth(),
            &Caller { username: login.name.to_owned(), auth_revision: view.auth().revision() },
            privilege,
        )
    }

    /// The caller of a proposal. A caller without a name is refused here, because every member would refuse the entry
    /// and it would only fill the log. The exception is that authentication is off, and only this member does not know
    /// that yet.
    pub async fn proposer(&self, handle: &MemberHandle) -> Result<Caller, ClientError> {
        let caller = self.caller(handle).await?;
        let is_anonymous = |caller: &Caller| caller.username.is_empty() && caller.auth_revision == 0;
        if self.is_member || !is_anonymous(&caller) || !handle.guard().is_enabled() {
            return Ok(caller);
        }
        Box::pin(handle.read_index()).await?;
        if handle.view().auth().is_enabled() { Err(ClientError::UserEmpty) } else { Ok(caller) }
    }
}

/// Checks the privileges that depend only on the caller.
fn check(auth: &AuthStore, caller: &Caller, privilege: Privilege) -> Result<(), ClientError> {
    match privilege {
        Privilege::Open => Ok(()),
        Privilege::Admin => auth.check_admin(caller),
        Privilege::AnyUser | Privilege::Keys | Privilege::SameUser | Privilege::RoleHolder => {
            auth.check_credentials(caller)?;
            let is_known = !auth.is_enabled() || auth.user(&caller.username).is_some();
            if is_known { Ok(()) } else { Err(ClientError::PermissionDenied) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(headers: &[(&'static str, &'static str)], common_name: Option<&str>) -> Credentials {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, HeaderValue::from_static(value));
        }
        let mut extensions = Extensions::new();
        extensions.insert(ConnInfo { common_name: common_name.map(Arc::from) });
        Credentials::shown(&map, &extensions)
    }

    #[test]
    fn tokens_take_precedence_and_certificates_of_gateways_are_ignored() {
        let identity = |credentials: Credentials| (credentials.token().map(str::to_owned), credentials.common_name);
        let (token, name) = (|text: &str| Some(text.to_owned()), |text: &str| Some(Arc::from(text)));
        assert_eq!(identity(shown(&[], None)), (None, None));
        assert_eq!(identity(shown(&[], Some("ann"))), (None, name("ann")));
        assert_eq!(
            identity(shown(&[], Some(""))),
            (None, name("")),
            "a certificate without a name is one all the same"
        );
        assert_eq!(
            identity(shown(&[("authorization", "a"), ("token", "t"), ("token", "u")], Some("ann"))),
            (token("t"), None)
        );
        assert_eq!(identity(shown(&[("authorization", "a"), ("authorization", "b")], None)), (token("a"), None));
        assert_eq!(identity(shown(&[("token", "")], Some("ann"))), (token(""), None), "an empty token is a token");
        assert_eq!(identity(shown(&[("grpcgateway-accept", "*/*")], Some("root"))), (None, None));
        assert_eq!(
            identity(shown(&[("grpcgateway-accept", "*/*"), ("authorization", "a")], Some("root"))),
            (token("a"), None)
        );
    }

    #[test]
    fn a_forwarded_token_that_no_header_can_carry_is_invalid() {
        assert_eq!(Credentials::forwarded(Some("a\nb".into())).token(), Some(""));
        assert_eq!(Credentials::forwarded(Some("ab".into())).token(), Some("ab"));
        assert_eq!(Credentials::forwarded(None).token(), None);
    }
}
