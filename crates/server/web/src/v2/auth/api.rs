//! The `/v2/auth/*` endpoints.

#![allow(clippy::result_large_err, reason = "a refusal is a response, made once a request")]

use axum::body::Body;
use axum::http::{Method, Response, StatusCode, request};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde::de::DeserializeOwned;
use state::auth::password;
use state::v2::{ErrorCode, KEYS_PREFIX};

use super::super::{V2, refuse_method, response};
use super::objects::{GUEST, ROOT, Role, User};
use super::store::{Failure, refused};
use access::table;

const BODY_MAX: usize = 1 << 20;
const METHODS: &str = "GET,PUT,DELETE";

#[derive(Serialize)]
struct UserWithRoles {
    user: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    roles: Vec<Role>,
}

#[derive(Serialize)]
struct Users {
    users: Option<Vec<UserWithRoles>>,
}

#[derive(Serialize)]
struct Roles {
    roles: Vec<Role>,
}

#[derive(Serialize)]
struct Enabled {
    enabled: bool,
}

type Outcome = Result<Response<Body>, Failure>;

impl V2 {
    pub(in super::super) async fn auth_enable(&self, parts: &request::Parts) -> Response<Body> {
        if let Some(refusal) = refuse_method(&parts.method, METHODS) {
            return refusal;
        }
        let is_read = parts.method == Method::GET;
        let call = if is_read { &table::V2_AUTH_STATUS } else { &table::V2_AUTH };
        if !self.is_authorized_by_v3(call, parts).await || !(is_read || self.is_v2_root(parts).await) {
            return response::insufficient_credentials();
        }
        let outcome = match parts.method {
            Method::GET => Ok(json_object(StatusCode::OK, &Enabled { enabled: self.is_v2_auth_enabled() })),
            Method::PUT => self.enable().await,
            _ => self.disable().await,
        };
        self.to_response(outcome)
    }

    async fn enable(&self) -> Outcome {
        self.read_index().await?;
        if self.is_v2_auth_enabled() {
            return refused(StatusCode::CONFLICT, "already enabled".to_owned());
        }
        if self.stored_user(ROOT).is_none() {
            return refused(StatusCode::CONFLICT, "No root user available, please create one".to_owned());
        }
        if self.stored_role(GUEST).is_none() {
            self.create_role(&Role::with_all_keys(GUEST)).await?;
        }
        self.store("/enabled", &true, true).await?;
        Ok(response::json(StatusCode::OK, Body::empty()))
    }

    async fn disable(&self) -> Outcome {
        self.read_index().await?;
        if !self.is_v2_auth_enabled() {
            return refused(StatusCode::CONFLICT, "already disabled".to_owned());
        }
        self.store("/enabled", &false, true).await?;
        Ok(response::json(StatusCode::OK, Body::empty()))
    }

    /// `/v2/auth/users` and everything below it. `below` is empty or begins with a slash.
    pub(in super::super) async fn auth_users(&self, below: &str, parts: request::Parts, body: Body) -> Response<Body> {
        let name = match self.admit(below, &parts).await {
            Ok(name) => name,
            Err(refusal) => return refusal,
        };
        let outcome = match (name, &parts.method) {
            ("", _) => Ok(self.all_users()),
            (name, &Method::GET) => self.show_user(name),
            (name, &Method::PUT) => self.put_user(name, body).await,
            (name, _) => self.delete_user(name).await,
        };
        self.to_response(outcome)
    }

    /// `/v2/auth/roles` and everything below it.
    pub(in super::super) async fn auth_roles(&self, below: &str, parts: request::Parts, body: Body) -> Response<Body> {
        let name = match self.admit(below, &parts).await {
            Ok(name) => name,
            Err(refusal) => return refusal,
        };
        let outcome = match (name, &parts.method) {
            ("", _) => Ok(self.all_roles()),
            (name, &Method::GET) => self.show_role(name),
            (name, &Method::PUT) => self.put_role(name, body).await,
            (name, _) => self.delete_role(name).await,
        };
        self.to_response(outcome)
    }

    /// Checks method and permission. Returns the name in the path, which is empty for the whole list.
    async fn admit<'a>(&self, below: &'a str, parts: &request::Parts) -> Result<&'a str, Response<Body>> {
        let name = below.trim_matches('/');
        if name.contains('/') {
            return Err(response::message(StatusCode::BAD_REQUEST, "Invalid path"));
        }
        if let Some(refusal) = refuse_method(&parts.method, if name.is_empty() { "GET" } else { METHODS }) {
            return Err(refusal);
        }
        if !self.is_authorized_by_v3(&table::V2_AUTH, parts).await || !self.is_v2_root(parts).await {
            return Err(response::insufficient_credentials());
        }
        Ok(name)
    }

    fn all_users(&self) -> Response<Body> {
        let users: Vec<User> = self.user_names().iter().filter_map(|name| self.stored_user(name)).collect();
        let with_roles = |user: User| {
            let roles = user.roles().iter().filter_map(|name| self.role(name)).collect();
            UserWithRoles { user: user.user, roles }
        };
        let users: Vec<UserWithRoles> = users.into_iter().map(with_roles).collect();
        json_object(StatusCode::OK, &Users { users: Some(users).filter(|users| !users.is_empty()) })
    }

    fn show_user(&self, name: &str) -> Outcome {
        let user = self.require_user(name)?;
        let roles: Result<Vec<Role>, Failure> = user.roles().iter().map(|name| self.require_role(name)).collect();
        Ok(json_object(StatusCode::OK, &UserWithRoles { user: user.user.clone(), roles: roles? }))
    }

    async fn put_user(&self, name: &str, body: Body) -> Outcome {
        let sent: User = read(body).await?;
        if sent.user != name {
            return invalid("User JSON name does not match the name in the URL");
        }
        if sent.has_changes() && !sent.roles().is_empty() {
            return invalid("User JSON contains both roles and grant/revoke");
        }
        self.read_index().await?;
        let exists = self.stored_user(name).is_some();
        let (status, user) = if !sent.has_changes() && (!exists || !sent.roles().is_empty()) {
            let status = if sent.roles().is_empty() { StatusCode::CREATED } else { StatusCode::OK };
            (status, self.create_user(sent).await?)
        } else {
            (StatusCode::OK, self.update_user(&sent).await?)
        };
        Ok(json_object(status, &User { password: String::new(), ..user }))
    }

    async fn create_user(&self, sent: User) -> Result<User, Failure> {
        let user = sent.with_root_role();
        let name = user.user.clone();
        if password::is_empty(&user.password) {
            return refused(StatusCode::BAD_REQUEST, format!("Cannot create user {name} with an empty password"));
        }
        let user = User { password: self.hash(user.password).await?, ..user };
        match self.store(&format!("/users/{name}"), &user, false).await {
            Err(error) if error.code == ErrorCode::KeyExists => {
                refused(StatusCode::CONFLICT, format!("User {name} already exists."))
            }
            outcome => Ok(outcome.map(|()| user)?),
        }
    }

    async fn update_user(&self, sent: &User) -> Result<User, Failure> {
        let old = self.require_user(&sent.user)?;
        let hash = match sent.password.as_str() {
            text if password::is_empty(text) => None,
            text => Some(self.hash(text.to_owned()).await?),
        };
        let user = old.merge(sent, hash)?;
        if user == old {
            let text = "User not updated. Use grant/revoke/password to update the user.";
            return refused(StatusCode::BAD_REQUEST, text.to_owned());
        }
        self.store(&format!("/users/{}", sent.user), &user, true).await?;
        Ok(user)
    }

    async fn delete_user(&self, name: &str) -> Outcome {
        self.read_index().await?;
        if name == ROOT && self.is_v2_auth_enabled() {
            return refused(StatusCode::FORBIDDEN, "Cannot delete root user while auth is enabled.".to_owned());
        }
        match self.remove(&format!("/users/{name}")).await {
            Err(error) if error.code == ErrorCode::KeyNotFound => {
                refused(StatusCode::NOT_FOUND, format!("User {name} does not exist"))
            }
            outcome => Ok(outcome.map(|()| response::json(StatusCode::OK, Body::empty()))?),
        }
    }

    fn all_roles(&self) -> Response<Body> {
        let mut names = self.role_names();
        names.push(ROOT.to_owned());
        names.sort();
        json_object(StatusCode::OK, &Roles { roles: names.iter().filter_map(|name| self.role(name)).collect() })
    }

    fn show_role(&self, name: &str) -> Outcome {
        Ok(json_object(StatusCode::OK, &self.require_role(name)?))
    }

    async fn put_role(&self, name: &str, body: Body) -> Outcome {
        let sent: Role = read(body).await?;
        if sent.role != name {
            return invalid("Role JSON name does not match the name in the URL");
        }
        if !sent.has_changes() {
            self.create_role(&sent).await?;
            return Ok(json_object(StatusCode::CREATED, &sent));
        }
        if !sent.permissions.is_empty() {
            return invalid("Role JSON contains both permissions and grant/revoke");
        }
        not_root(name)?;
        self.read_index().await?;
        let old = self.require_role(name)?;
        let role = old.merge(&sent)?;
        if role == old {
            let text = "Role not updated. Use grant/revoke to update the role.";
            return refused(StatusCode::BAD_REQUEST, text.to_owned());
        }
        self.store(&format!("/roles/{name}"), &role, true).await?;
        Ok(json_object(StatusCode::OK, &role))
    }

    async fn create_role(&self, role: &Role) -> Result<(), Failure> {
        not_root(&role.role)?;
        match self.store(&format!("/roles/{}", role.role), role, false).await {
            Err(error) if error.code == ErrorCode::KeyExists => {
                refused(StatusCode::CONFLICT, format!("Role {} already exists.", role.role))
            }
            outcome => Ok(outcome?),
        }
    }

    async fn delete_role(&self, name: &str) -> Outcome {
        not_root(name)?;
        match self.remove(&format!("/roles/{name}")).await {
            Err(error) if error.code == ErrorCode::KeyNotFound => {
                refused(StatusCode::NOT_FOUND, format!("Role {name} doesn't exist."))
            }
            outcome => Ok(outcome.map(|()| response::json(StatusCode::OK, Body::empty()))?),
        }
    }

    fn require_user(&self, name: &str) -> Result<User, Failure> {
        let absent = || Failure::Refused((StatusCode::NOT_FOUND, format!("User {name} does not exist.")));
        self.stored_user(name).ok_or_else(absent)
    }

    fn require_role(&self, name: &str) -> Result<Role, Failure> {
        let absent = || Failure::Refused((StatusCode::NOT_FOUND, format!("Role {name} does not exist.")));
        self.role(name).ok_or_else(absent)
    }

    /// Hashes a password with bcrypt.
    async fn hash(&self, password: String) -> Result<String, Failure> {
        let failed = |why: &str| Failure::Tree(member::v2::internal(why));
        let encoded = self.handle.passwords().hash(password, None).await.map_err(|error| failed(error.text()))?;
        let bytes = STANDARD.decode(encoded).map_err(|_| failed("the password could not be hashed"))?;
        Ok(state::v2::text(&bytes))
    }

    fn to_response(&self, outcome: Outcome) -> Response<Body> {
        let response = outcome.unwrap_or_else(|failure| match failure {
            Failure::Input(text) => response::message(StatusCode::BAD_REQUEST, text),
            Failure::Refused((status, text)) => response::message(status, &format!("auth: {text}")),
            Failure::Tree(error) if error.code == ErrorCode::RaftInternal => {
                response::message(StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error")
            }
            Failure::Tree(error) => {
                let status = StatusCode::from_u16(error.code.http_status()).unwrap_or(StatusCode::BAD_REQUEST);
                let mut body = error.to_json(KEYS_PREFIX);
                body.push(b'\n');
                response::json(status, body)
            }
        });
        response::with_cluster_id(response, self.handle.cluster_id())
    }
}

fn json_object(status: StatusCode, object: &impl Serialize) -> Response<Body> {
    response::json(status, response::go_json(object) + "\n")
}

fn invalid<T>(text: &'static str) -> Result<T, Failure> {
    Err(Failure::Input(text))
}

fn not_root(role: &str) -> Result<(), Failure> {
    if role == ROOT {
        refused(StatusCode::FORBIDDEN, format!("Cannot modify role {role}: is root role."))
    } else {
        Ok(())
    }
}

/// Parses the first JSON value of a body. Like etcd, ignores what follows it.
async fn read<T: DeserializeOwned>(body: Body) -> Result<T, Failure> {
    let bytes = axum::body::to_bytes(body, BODY_MAX).await.ok();
    let mut values = bytes.as_ref().map(|bytes| serde_json::Deserializer::from_slice(bytes).into_iter::<T>());
    let first = values.as_mut().and_then(|values| values.next()?.ok());
    first.ok_or(Failure::Input("Invalid JSON in request body."))
}
