//! Authentication in clusters whose members may run different programs: users created through any member exist on all,
//! also on members that lag, restart, or receive a snapshot.

use super::server::{FAST_PASSWORDS, add_role, add_user, put, put_of, range, refused};
use crate::BoxError;
use crate::cluster::member;
use crate::cluster::mixed::Program;
use client::{Client, Config, Credentials, Error, methods};
use proto::authpb::permission::Type;
use proto::etcdserverpb::*;
use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::TempDir;
use testkit::cluster::Cluster;
use tokio::task::JoinSet;

/// How long a member may take to respond after a fault.
const RECOVERY: Duration = Duration::from_mins(1);
const CALL: Duration = Duration::from_mins(1);
/// Small, so that members restart from snapshot files.
const SNAPSHOT_COUNT: &str = "100";
/// etcd keeps 5000 entries after a snapshot; a member that misses more needs a snapshot.
const MISSED: usize = 6500;
const WRITERS: usize = 40;
const WRONG_PASSWORD: &[&str] = &["authentication failed, invalid user ID or password"];
/// etcd 3.4 uses another text for a deleted user.
const INVALID_TOKEN: &[&str] = &["invalid auth token", "permission denied", "revision of auth store is old"];

/// The members of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterMembers {
    pub name: String,
    pub programs: Vec<Program>,
    /// The members through which users are created. Members of 3.5 send a password that those of 3.4 read as empty, so
    /// such a cluster creates none through 3.5.
    pub creators: Vec<usize>,
    /// The member that is stopped for so long that it needs a snapshot.
    pub stopped: usize,
    pub port: u16,
}

struct AuthCluster {
    members: Cluster,
    /// Passwords by user. The user `u1` may write `u1/`.
    passwords: BTreeMap<String, String>,
    /// The last field, so that it is removed after the processes that write to it have ended.
    scratch: TempDir,
}

/// Runs all tests. Returns an error at the first failure.
pub async fn run(options: &ClusterMembers) -> Result<(), BoxError> {
    let mut stage = AuthCluster::form(options).await?;
    let played = stage.run_tests(options).await;
    if played.is_err() {
        println!("{}", stage.members.tails());
    }
    played
}

impl AuthCluster {
    async fn form(options: &ClusterMembers) -> Result<AuthCluster, BoxError> {
        let scratch = TempDir::new(&format!("auth-{}", options.name));
        let mut members = Vec::new();
        for (index, program) in options.programs.iter().enumerate() {
            let (name, address) = (format!("{}-{index}", program.name), member::address(options.port, index));
            let member = member::new(&name, &program.binary, address, scratch.path())?;
            let member = member.with(["--snapshot-count", SNAPSHOT_COUNT]).with(FAST_PASSWORDS.iter().copied());
            members.push(member.with(&program.flags));
        }
        let mut members = Cluster::new(members);
        members.start_all()?;
        Ok(AuthCluster { scratch, members, passwords: BTreeMap::new() })
    }

    async fn run_tests(&mut self, options: &ClusterMembers) -> Result<(), BoxError> {
        for index in 0..self.members.len() {
            self.answers(index, None).await?;
        }
        self.create_all_users(options).await?;
        self.enable_while_one_lags().await?;
        self.check_all_members("after authentication was enabled").await?;
        self.check_tokens().await?;
        for index in 0..self.members.len() {
            self.members[index].kill()?;
            self.members[index].start()?;
            self.answers(index, Some("root")).await?;
        }
        self.check_all_members("after restarts").await?;
        self.stop_until_snapshot_needed(options.stopped).await?;
        self.check_all_members(&format!("after member {} received a snapshot", options.stopped)).await?;
        self.change(options).await?;
        self.check_all_members("after changes").await?;
        self.same_hashes().await?;
        self.client(1, Some("root")).call(&methods::AUTH_DISABLE, AuthDisableRequest {}).await?;
        for index in 0..self.members.len() {
            self.answers(index, None).await?;
        }
        Ok(())
    }

    fn is_ours(&self, index: usize) -> bool {
        self.members[index].name.starts_with("ours")
    }

    fn credentials(&self, user: &str) -> Credentials {
        Credentials { user: user.to_owned(), password: self.passwords.get(user).cloned().unwrap_or_default() }
    }

    fn client(&self, index: usize, user: Option<&str>) -> Client {
        client_at(self.members[index].client_url(), user.map(|user| self.credentials(user)), None)
    }

    fn bearer(&self, index: usize, token: &str) -> Client {
        client_at(self.members[index].client_url(), None, Some(token.to_owned()))
    }

    /// Waits until a member responds to a linearizable read.
    async fn answers(&mut self, index: usize, user: Option<&str>) -> Result<(), BoxError> {
        let (url, credentials) = (self.members[index].client_url(), user.map(|user| self.credentials(user)));
        let probe =
            async || client_at(url.clone(), credentials.clone(), None).call(&methods::RANGE, range("probe", "")).await;
        member::wait_until_ready(&mut self.members[index], RECOVERY, probe).await
    }

    async fn create_user(&mut self, index: usize, name: &str, maker: Option<&str>) -> Result<(), BoxError> {
        let client = self.client(index, maker);
        add_role(&client, name, Type::Readwrite, &format!("{name}/"), &format!("{name}0")).await?;
        add_user(&client, name, &format!("{name}pw"), name).await?;
        self.passwords.insert(name.to_owned(), format!("{name}pw"));
        Ok(())
    }

    /// Creates a user through each of the chosen members, and root.
    async fn create_all_users(&mut self, options: &ClusterMembers) -> Result<(), BoxError> {
        for index in &options.creators {
            self.create_user(*index, &format!("u{index}"), None).await?;
        }
        let client = self.client(options.creators[0], None);
        client.call(&methods::ROLE_ADD, AuthRoleAddRequest { name: "root".into() }).await?;
        add_user(&client, "root", "rootpw", "root").await?;
        self.passwords.insert("root".into(), "rootpw".into());
        Ok(())
    }

    /// Enables authentication and changes users while the last member is paused.
    async fn enable_while_one_lags(&mut self) -> Result<(), BoxError> {
        let last = self.members.len() - 1;
        self.make_leader(0).await?;
        self.members[last].pause()?;
        self.client(0, None).call(&methods::AUTH_ENABLE, AuthEnableRequest {}).await?;
        self.create_user(0, "late", Some("root")).await?;
        let root = self.client(0, Some("root"));
        for number in 0..150 {
            let deadline = Some(tokio::time::Instant::now() + CALL);
            put(&root.until(deadline), &format!("u0/{number}"), "x").await?;
        }
        self.members[last].resume()?;
        self.answers(last, Some("root")).await
    }

    /// Moves the leadership to a member that keeps running, so that no call is lost with the leader. Authentication is
    /// off.
    async fn make_leader(&self, index: usize) -> Result<(), BoxError> {
        let id = |status: &StatusResponse| status.header.map_or(0, |header| header.member_id);
        let wanted = id(&self.client(index, None).call(&methods::STATUS, StatusRequest {}).await?);
        let deadline = Instant::now() + RECOVERY;
        loop {
            for other in 0..self.members.len() {
                let client = self.client(other, None);
                let status = client.call(&methods::STATUS, StatusRequest {}).await?;
                if status.leader == wanted {
                    return Ok(());
                }
                if status.leader == id(&status) {
                    // The loop checks whether the transfer succeeded.
                    let request = MoveLeaderRequest { target_id: wanted };
                    let _moved = client.call(&methods::MOVE_LEADER, request).await;
                }
            }
            if Instant::now() > deadline {
                return Err(format!("member {index} does not become leader").into());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Checks each member: it refuses clients without credentials, accepts each user only with its password, and lets
    /// it write only its own keys.
    async fn check_all_members(&mut self, when: &str) -> Result<(), BoxError> {
        for index in 0..self.members.len() {
            let what = |what: &str| format!("{when}, member {index}: {what}");
            let anonymous = self.client(index, None);
            let expect_refused = anonymous.call(&methods::RANGE, range("u0/1", "")).await;
            refused(&what("no credentials"), expect_refused, &["user name is empty"])?;
            for (name, password) in &self.passwords {
                for wrong in ["", "wrong", &format!("{password}x")] {
                    let request = AuthenticateRequest { name: name.clone(), password: wrong.to_owned() };
                    let outcome = self.client(index, None).call(&methods::AUTHENTICATE, request).await;
                    refused(&what(&format!("{name} with the password {wrong:?}")), outcome, WRONG_PASSWORD)?;
                }
                let user = self.client(index, Some(name));
                put(&user, &format!("{name}/from-{index}"), when).await.map_err(|e| what(&format!("{name}: {e}")))?;
                user.call(&methods::RANGE, range(&format!("{name}/"), &format!("{name}0"))).await?;
                if name != "root" {
                    let outcome = user.call(&methods::PUT, put_of("other/1", "x")).await;
                    refused(&what(&format!("{name} elsewhere")), outcome, &["permission denied"])?;
                }
            }
        }
        println!("    {when}: {} users on {} members", self.passwords.len(), self.members.len());
        Ok(())
    }

    /// A token that one member issued is valid on the others.
    async fn check_tokens(&mut self) -> Result<(), BoxError> {
        for from in 0..self.members.len() {
            let token = self.token(from, "late").await?;
            for to in 0..self.members.len() {
                // etcd may refuse a token until it has applied the login. Quorate must wait for that by itself.
                if !self.is_ours(to) {
                    self.answers(to, Some("root")).await?;
                }
                let bearer = self.bearer(to, &token);
                let outcome = put(&bearer, "late/token", "x").await;
                outcome.map_err(|error| format!("a token of member {from} on member {to}: {error}"))?;
            }
        }
        Ok(())
    }

    async fn token(&self, index: usize, user: &str) -> Result<String, Error> {
        let password = self.passwords.get(user).cloned().unwrap_or_default();
        let request = AuthenticateRequest { name: user.to_owned(), password };
        Ok(self.client(index, None).call(&methods::AUTHENTICATE, request).await?.token)
    }

    /// Stops a member for so long that it needs a snapshot.
    async fn stop_until_snapshot_needed(&mut self, index: usize) -> Result<(), BoxError> {
        member::stop(&mut self.members[index]).await?;
        let other = (index + 1) % self.members.len();
        self.answers(other, Some("root")).await?;
        let mut writers = JoinSet::new();
        for writer in 0..WRITERS {
            let client = self.client(other, Some("root"));
            writers.spawn(async move {
                for number in 0..MISSED.div_ceil(WRITERS) {
                    let deadline = Some(tokio::time::Instant::now() + CALL);
                    put(&client.until(deadline), &format!("bulk/{writer}/{number}"), "x").await?;
                }
                Ok::<(), Error>(())
            });
        }
        while let Some(written) = writers.join_next().await {
            written??;
        }
        self.members[index].start()?;
        // etcd updates its applied index only with the first entry after a snapshot. Until then it may refuse all of its
        // own proposals as too many, also the one that completes its start. Quorate must manage without further entries.
        if !self.is_ours(index) {
            let client = self.client(other, Some("root"));
            writers.spawn(async move {
                loop {
                    put(&client, "bulk/later", "x").await?;
                    tokio::time::sleep(Duration::from_millis(200)).await;
                }
            });
        }
        if let Err(silence) = self.answers(index, Some("root")).await {
            // A writer that has failed is the cause of the silence.
            writers.try_join_next().transpose()?.transpose()?;
            return Err(silence);
        }
        writers.shutdown().await;
        let url = format!("{}/metrics", self.members[index].client_url());
        let metrics = Command::new("curl").args(["-sS", &url]).output()?.stdout;
        let received = |line: &str| line.starts_with("etcd_network_snapshot_receive_success") && !line.ends_with(" 0");
        if String::from_utf8_lossy(&metrics).lines().any(received) {
            return Ok(());
        }
        Err(format!("member {index} recovered without a snapshot, according to its metrics").into())
    }

    /// Changes a password and deletes a user, each through another member. The old credentials must be invalid on all
    /// members.
    async fn change(&mut self, options: &ClusterMembers) -> Result<(), BoxError> {
        let changed = format!("u{}", options.creators[0]);
        let mut tokens = Vec::new();
        for index in 0..self.members.len() {
            tokens.extend([self.token(index, &changed).await?, self.token(index, "late").await?]);
        }
        let (first, last) = (options.creators[0], options.creators[options.creators.len() - 1]);
        let request = AuthUserChangePasswordRequest {
            name: changed.clone(),
            password: "changed".into(),
            ..AuthUserChangePasswordRequest::default()
        };
        self.client(last, Some("root")).call(&methods::USER_CHANGE_PASSWORD, request).await?;
        let request = AuthUserDeleteRequest { name: "late".into() };
        self.client(first, Some("root")).call(&methods::USER_DELETE, request).await?;
        let old = self.passwords.insert(changed.clone(), "changed".into()).unwrap_or_default();
        let gone = self.passwords.remove("late").unwrap_or_default();
        for index in 0..self.members.len() {
            // A member does not know of changes that it has not applied yet.
            self.answers(index, Some("root")).await?;
            for (name, password) in [(&changed, &old), (&"late".to_owned(), &gone)] {
                let request = AuthenticateRequest { name: name.clone(), password: password.clone() };
                let outcome = self.client(index, None).call(&methods::AUTHENTICATE, request).await;
                refused(&format!("{name} on member {index} after the change"), outcome, WRONG_PASSWORD)?;
            }
            for token in &tokens {
                let bearer = self.bearer(index, token);
                let outcome = put(&bearer, &format!("{changed}/token"), "x").await;
                refused(&format!("an old token on member {index}"), outcome, INVALID_TOKEN)?;
            }
        }
        Ok(())
    }

    /// Compares HashKV of all members at one revision.
    async fn same_hashes(&mut self) -> Result<(), BoxError> {
        let answer = self.client(0, Some("root")).call(&methods::RANGE, range("probe", "")).await?;
        let revision = answer.header.map_or(0, |header| header.revision);
        let mut hashes = Vec::new();
        for index in 0..self.members.len() {
            self.answers(index, Some("root")).await?;
            let answer = self.client(index, Some("root")).call(&methods::HASH_KV, HashKvRequest { revision }).await?;
            hashes.push(answer.hash);
        }
        if hashes.windows(2).any(|pair| pair[0] != pair[1]) {
            return Err(format!("hashes at revision {revision} differ: {hashes:?}; see {:?}", self.scratch).into());
        }
        println!("    hashes of {} members equal at revision {revision}", hashes.len());
        if self.members.values().all(|member| member.name.starts_with("ours")) {
            self.same_databases().await
        } else {
            Ok(())
        }
    }

    /// Compares Hash, which also covers users, roles and password hashes. Not for clusters with members of etcd that
    /// hash a password themselves if its entry has no hash, each with its own salt.
    async fn same_databases(&self) -> Result<(), BoxError> {
        let mut hashes = Vec::new();
        for index in 0..self.members.len() {
            hashes.push(self.client(index, Some("root")).call(&methods::HASH, HashRequest {}).await?.hash);
        }
        if hashes.windows(2).any(|pair| pair[0] != pair[1]) {
            return Err(format!("database hashes differ: {hashes:?}; see {:?}", self.scratch).into());
        }
        println!("    database hashes equal, including users and passwords");
        Ok(())
    }
}

fn client_at(url: String, credentials: Option<Credentials>, token: Option<String>) -> Client {
    let config = Config { endpoints: vec![url], credentials, token, ..Config::default() };
    let client = Client::new(config).expect("invariant: the endpoint of a member is well formed");
    client.until(Some(tokio::time::Instant::now() + CALL))
}
