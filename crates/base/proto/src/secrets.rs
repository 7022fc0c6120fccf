//! Implements `Debug` for messages with passwords, password hashes or tokens, without showing these.

use std::fmt::{Debug, Formatter, Result};

use crate::{authpb, etcdserverpb as pb};

/// Shows whether a secret is empty, but not its value.
struct Redacted<T>(T);

impl<T: AsRef<[u8]>> Debug for Redacted<T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str(if self.0.as_ref().is_empty() { "\"\"" } else { "***" })
    }
}

macro_rules! redacted_debug {
    ($($message:path: $($open:ident),*; $($secret:ident),*;)*) => {
        $(
            impl Debug for $message {
                fn fmt(&self, f: &mut Formatter<'_>) -> Result {
                    let name = stringify!($message).rsplit(':').next().unwrap_or_default();
                    f.debug_struct(name)
                        $(.field(stringify!($open), &self.$open))*
                        $(.field(stringify!($secret), &Redacted(&self.$secret)))*
                        .finish()
                }
            }
        )*
    };
}

redacted_debug! {
    authpb::User: name, roles, options; password;
    pb::AuthUserAddRequest: name, options; password, hashed_password;
    pb::AuthUserChangePasswordRequest: name; password, hashed_password;
    pb::AuthenticateRequest: name; password;
    pb::AuthenticateResponse: header; token;
    pb::InternalAuthenticateRequest: name; password, simple_token;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_shown_in_nested_messages() {
        let user = pb::AuthUserAddRequest {
            name: "ann".into(),
            password: "hush".into(),
            hashed_password: "hush".into(),
            ..Default::default()
        };
        let request = pb::InternalRaftRequest {
            auth_user_add: Some(user),
            auth_user_change_password: Some(pb::AuthUserChangePasswordRequest {
                password: "hush".into(),
                hashed_password: "hush".into(),
                ..Default::default()
            }),
            authenticate: Some(pb::InternalAuthenticateRequest {
                password: "hush".into(),
                simple_token: "hush".into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let shown = format!(
            "{request:?} {:?} {:?} {:?}",
            pb::AuthenticateRequest { name: "bob".into(), password: "hush".into() },
            pb::AuthenticateResponse { token: "hush".into(), ..Default::default() },
            authpb::User { password: "hush".into(), ..Default::default() },
        );
        assert!(!shown.contains("hush") && shown.contains("ann") && shown.contains("bob"), "{shown}");
        let empty = format!("{:?}", pb::AuthenticateRequest::default());
        assert_eq!(empty, "AuthenticateRequest { name: \"\", password: \"\" }");
    }
}
