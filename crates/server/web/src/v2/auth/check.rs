//! Identifies the caller of a v2 request and checks its permissions.

use axum::http::{HeaderMap, Method, header, request};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proto::authpb;

use super::super::{V2, audited};
use super::objects::{GUEST, ROOT, Role, User};
use access::connection::ConnInfo;

/// The caller, according to the credentials of the request.
enum Caller {
    Known(User),
    /// The request has no credentials.
    Guest,
    /// The credentials are invalid.
    Invalid,
}

impl V2 {
    /// Reports whether the caller may read or write a key. `key` is the path as the client sent it.
    pub(in super::super) async fn may_access_key(&self, key: &str, recursive: bool, parts: &request::Parts) -> bool {
        if !self.is_v2_auth_enabled() {
            return true;
        }
        let writes = !matches!(parts.method, Method::GET | Method::HEAD);
        match self.caller(parts).await {
            Caller::Invalid => false,
            Caller::Guest => self.role(GUEST).is_some_and(|role| role.permits(key, writes)),
            Caller::Known(user) => user.roles().iter().filter_map(|name| self.role(name)).any(|role| match recursive {
                true => role.permits_below(key, writes),
                false => role.permits(key, writes),
            }),
        }
    }

    /// Reports whether the caller has the role root, or authentication is off.
    pub(in super::super) async fn is_v2_root(&self, parts: &request::Parts) -> bool {
        if !self.is_v2_auth_enabled() {
            return true;
        }
        match self.caller(parts).await {
            Caller::Known(user) => user.roles().iter().any(|role| role == ROOT),
            Caller::Guest | Caller::Invalid => false,
        }
    }

    /// Finds a role. The role root is built in.
    pub(super) fn role(&self, name: &str) -> Option<Role> {
        if name == ROOT { Some(Role::with_all_keys(ROOT)) } else { self.stored_role(name) }
    }

    async fn caller(&self, parts: &request::Parts) -> Caller {
        let credentials = parts.headers.get(header::AUTHORIZATION).map(|value| state::v2::text(value.as_bytes()));
        let Some(credentials) = credentials.filter(|credentials| !credentials.is_empty()) else {
            let conn: Option<&ConnInfo> = parts.extensions.get();
            let name = conn.and_then(|conn| conn.common_name.as_deref());
            return name.and_then(|name| self.stored_user(name)).map_or(Caller::Guest, Caller::Known);
        };
        let Some((name, password)) = parse_basic(&credentials) else { return Caller::Invalid };
        let login = crate::v2::login_of(parts, &name, &password);
        let Some(user) = self.stored_user(&name) else {
            self.handle.passwords().refuse(login).await;
            return Caller::Invalid;
        };
        let hash = user.password.clone().into_bytes().into();
        let stored =
            state::auth::User::new(authpb::User { name: name.clone().into(), password: hash, ..Default::default() });
        match self.handle.passwords().verify(login, &stored).await {
            Ok(()) => {
                audited::set_user(parts, &name);
                Caller::Known(user)
            }
            Err(_) => Caller::Invalid,
        }
    }
}

/// The basic credentials of a request. A token, if there is one, takes precedence.
pub(in super::super) fn basic_credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let credentials = headers.get(header::AUTHORIZATION).filter(|_| !headers.contains_key("token"))?;
    parse_basic(&state::v2::text(credentials.as_bytes()))
}

/// Parses an `Authorization` header with the scheme Basic.
fn parse_basic(credentials: &str) -> Option<(String, String)> {
    const SCHEME: &str = "Basic ";
    let scheme = credentials.get(..SCHEME.len())?;
    if !scheme.eq_ignore_ascii_case(SCHEME) {
        return None;
    }
    let decoded = state::v2::text(&STANDARD.decode(&credentials[SCHEME.len()..]).ok()?);
    let (name, password) = decoded.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_basic_scheme_is_case_insensitive_and_passwords_may_contain_colons() {
        let header = |scheme: &str, text: &str| format!("{scheme} {}", STANDARD.encode(text));
        let pair = |a: &str, b: &str| Some((a.to_owned(), b.to_owned()));
        assert_eq!(parse_basic(&header("Basic", "a:b:c")), pair("a", "b:c"));
        assert_eq!(parse_basic(&header("bAsIC", ":")), pair("", ""));
        assert_eq!(parse_basic(&header("Basic", "a")), None);
        assert_eq!(parse_basic(&header("Bearer", "a:b")), None);
        assert_eq!(parse_basic("Basic"), None);
        assert_eq!(parse_basic("Basic \u{e9}"), None);
    }
}
