//! A server with authentication, some users, and the keys `app/1` and `secret/1`.
//!
//! Each user's password is its name followed by `pw`. root may do everything, alice may read and write `app/`, bob may
//! read it, dave may write it, and carol has no role.

use super::Target;
use crate::BoxError;
use crate::workload;
use client::{Client, Config, Credentials, Error, methods};
use proto::authpb::Permission;
use proto::authpb::permission::Type;
use proto::etcdserverpb::*;
use std::time::Duration;
use testkit::TempDir;
use testkit::server::{Server, ServerConfig};
use tokio::time::Instant;
use tonic::transport::Channel;

/// The key that attackers must not read, and its value.
pub const SECRET: &str = "secret/1";
pub const HIDDEN: &str = "hidden";
/// Makes passwords cheap to check, for tests in which this cost does not matter.
pub const FAST_PASSWORDS: &[&str] = &["--bcrypt-cost", "4"];
const LIMIT: Duration = Duration::from_mins(2);

/// The server; killed when dropped.
pub struct AuthServer {
    url: String,
    log: std::path::PathBuf,
    server: Server,
    scratch: TempDir,
}

impl AuthServer {
    pub async fn start(target: Target<'_>, flags: &[&str]) -> Result<AuthServer, BoxError> {
        let scratch = TempDir::new(&format!("attack-{}", target.port));
        let config =
            ServerConfig::new(target.binary, scratch.path().join("data"), target.port).with(flags.iter().copied());
        let server = config.start()?;
        let server = AuthServer { url: config.url(), log: config.log(), server, scratch };
        server.create_users().await?;
        Ok(server)
    }

    async fn create_users(&self) -> Result<(), Error> {
        let client = self.anonymous();
        create_users(&client).await?;
        put(&client, "app/1", "one").await?;
        put(&client, SECRET, HIDDEN).await?;
        client.call(&methods::AUTH_ENABLE, AuthEnableRequest {}).await.map(|_| ())
    }

    fn config(&self) -> Config {
        // The server may be slow to answer pings during an attack.
        Config { endpoints: vec![self.url.clone()], keepalive_timeout: LIMIT, ..Config::default() }
    }

    fn client(&self, config: Config) -> Client {
        let client = Client::new(config).expect("invariant: the endpoint of a running server is well formed");
        client.until(Some(Instant::now() + LIMIT))
    }

    /// A client without credentials.
    pub fn anonymous(&self) -> Client {
        self.client(self.config())
    }

    /// A client that logs in as one of the users.
    pub fn user(&self, name: &str) -> Client {
        self.user_with(name, &format!("{name}pw"))
    }

    pub fn user_with(&self, name: &str, password: &str) -> Client {
        let credentials = Some(Credentials { user: name.to_owned(), password: password.to_owned() });
        self.client(Config { credentials, ..self.config() })
    }

    /// A client that uses this token.
    pub fn bearer(&self, token: &str) -> Client {
        self.client(Config { token: Some(token.to_owned()), ..self.config() })
    }

    pub async fn token(&self, name: &str) -> Result<String, Error> {
        let request = AuthenticateRequest { name: name.to_owned(), password: format!("{name}pw") };
        Ok(self.anonymous().call(&methods::AUTHENTICATE, request).await?.token)
    }

    pub async fn channel(&self) -> Result<Channel, BoxError> {
        workload::connect(self.url.clone()).await
    }

    /// `host:port`.
    pub fn address(&self) -> &str {
        self.url.trim_start_matches("http://")
    }

    /// The peak of the server's resident memory.
    pub fn memory_peak_kib(&self) -> Result<u64, BoxError> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.server.pid()))?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let peak = peak.and_then(|rest| rest.split_whitespace().next()).ok_or("/proc does not contain the value")?;
        Ok(peak.parse()?)
    }

    /// The server's log so far.
    pub fn log(&self) -> Result<String, BoxError> {
        Ok(String::from_utf8_lossy(&std::fs::read(&self.log)?).into_owned())
    }

    pub fn folder(&self) -> &std::path::Path {
        self.scratch.path()
    }

    /// Checks the server after an attack: it runs, and root can read the unchanged secret.
    pub async fn check_unchanged(&mut self) -> Result<(), BoxError> {
        if !self.server.alive()? {
            return Err("the server has ended".into());
        }
        let answer = self.user("root").call(&methods::RANGE, range(SECRET, "")).await?;
        match answer.kvs.as_slice() {
            [pair] if pair.value == HIDDEN && pair.version == 1 => Ok(()),
            other => Err(format!("the secret has changed: {other:?}").into()),
        }
    }
}

/// Creates the users, their roles, and root.
pub async fn create_users(client: &Client) -> Result<(), Error> {
    for (role, kind) in [("app", Type::Readwrite), ("look", Type::Read), ("drop", Type::Write)] {
        add_role(client, role, kind, "app/", "app0").await?;
    }
    client.call(&methods::ROLE_ADD, AuthRoleAddRequest { name: "root".into() }).await?;
    for (user, role) in [("root", "root"), ("alice", "app"), ("bob", "look"), ("dave", "drop"), ("carol", "")] {
        add_user(client, user, &format!("{user}pw"), role).await?;
    }
    Ok(())
}

pub async fn add_role(client: &Client, role: &str, kind: Type, from: &str, to: &str) -> Result<(), Error> {
    client.call(&methods::ROLE_ADD, AuthRoleAddRequest { name: role.into() }).await?;
    let (key, range_end) = (from.to_owned().into(), to.to_owned().into());
    let perm = Some(Permission { perm_type: kind.into(), key, range_end });
    let request = AuthRoleGrantPermissionRequest { name: role.into(), perm };
    client.call(&methods::ROLE_GRANT_PERMISSION, request).await.map(|_| ())
}

/// Creates a user with a role, or without one if `role` is empty.
pub async fn add_user(client: &Client, name: &str, password: &str, role: &str) -> Result<(), Error> {
    let request = AuthUserAddRequest { name: name.into(), password: password.into(), ..Default::default() };
    client.call(&methods::USER_ADD, request).await?;
    if !role.is_empty() {
        let request = AuthUserGrantRoleRequest { user: name.into(), role: role.into() };
        client.call(&methods::USER_GRANT_ROLE, request).await?;
    }
    Ok(())
}

pub fn range(key: &str, end: &str) -> RangeRequest {
    RangeRequest { key: key.to_owned().into(), range_end: end.to_owned().into(), ..Default::default() }
}

pub fn put_of(key: &str, value: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..Default::default() }
}

pub fn delete_of(key: &str, end: &str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key.to_owned().into(), range_end: end.to_owned().into(), ..Default::default() }
}

pub async fn put(client: &Client, key: &str, value: &str) -> Result<(), Error> {
    client.call(&methods::PUT, put_of(key, value)).await.map(|_| ())
}

/// Returns an error unless the call failed with one of these texts.
pub fn refused<T: std::fmt::Debug>(what: &str, outcome: Result<T, Error>, texts: &[&str]) -> Result<(), BoxError> {
    match outcome {
        Err(error) if texts.iter().any(|text| error.to_string().ends_with(text)) => Ok(()),
        other => Err(format!("{what}: {other:?}").into()),
    }
}

/// Returns an error unless the call failed for lack of permission.
pub fn denied<T: std::fmt::Debug>(what: &str, outcome: Result<T, Error>) -> Result<(), BoxError> {
    refused(what, outcome, &["permission denied"])
}
