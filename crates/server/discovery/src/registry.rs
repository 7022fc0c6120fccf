//! The v3 discovery service: an etcd cluster through which the members of a new cluster find each other.
//!
//! An operator stores the number of members at `/_etcd/registry/<token>/_config/size`. Each member writes its name and
//! URLs to `members/<id>` and waits until there are enough. The oldest registrations form the cluster; later ones are
//! refused because it is full. Failed requests are repeated without end, after 2, 4, 8 ... 256 seconds.

use std::ops::ControlFlow;
use std::time::Duration;

use client::{Client, Error as ClientError, methods};
use proto::etcdserverpb::{PutRequest, RangeRequest, RangeResponse, WatchCreateRequest, WatchResponse};
use proto::keys::prefix_end;
use proto::mvccpb::KeyValue;
use tokio::time::{Instant, sleep};

use config::{Credentials, V3Discovery};
use telemetry::logging::{self, Field};

const PREFIX: &str = "/_etcd/registry";
/// The pause doubles at most this often.
const DOUBLINGS_MAX: u32 = 8;
/// The pause that is doubled after each failure.
const PAUSE: Duration = Duration::from_secs(1);

/// Why a member could not join. The texts are etcd's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    /// A member registered an invalid URL.
    #[error("discovery: invalid peer URL")]
    InvalidUrl,
    #[error("discovery: size key is bad")]
    BadSizeKey,
    #[error("discovery: size key not found")]
    SizeNotFound,
    #[error("discovery: cluster is full")]
    FullCluster,
    /// The endpoints are unusable.
    #[error("{0}")]
    Client(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Registration {
    key: String,
    /// In the form `name=url,name=url`.
    value: String,
    created_at_revision: i64,
}

/// The state of a token at one revision.
struct TokenState {
    size: usize,
    members: Members,
    revision: i64,
}

/// This member's connection to the discovery service.
pub struct Registry<'a> {
    settings: &'a V3Discovery,
    client: Client,
    own_key: String,
    failures: u32,
    /// [`PAUSE`], except in tests.
    pause: Duration,
}

impl<'a> Registry<'a> {
    /// Checks the endpoints without connecting to them. `member_id` is derived from this member's URLs and the token.
    pub fn new(settings: &'a V3Discovery, member_id: u64) -> Result<Registry<'a>, RegistryError> {
        let failed = |why: String| RegistryError::Client(why);
        let tls = match &settings.tls {
            Some(tls) => Some(client::connector(tls).map_err(|why| failed(why.to_string()))?),
            None => None,
        };
        let config = client::Config {
            tls,
            endpoints: settings.endpoints.clone(),
            dial_timeout: settings.dial_timeout,
            keepalive_time: settings.keepalive_time,
            keepalive_timeout: settings.keepalive_timeout,
            credentials: settings
                .credentials
                .clone()
                .map(|Credentials { user, password }| client::Credentials { user, password }),
            ..client::Config::default()
        };
        let client = Client::new(config).map_err(|why| failed(why.to_string()))?;
        let own_key = key(&settings.token, &format!("members/{member_id:x}"));
        Ok(Registry { settings, client, own_key, failures: 0, pause: PAUSE })
    }

    /// Shortens the pause between attempts, for tests.
    #[doc(hidden)]
    pub fn with_pause(self, pause: Duration) -> Registry<'a> {
        Registry { pause, ..self }
    }

    /// Registers `own`, in the form `name=url,...`, and waits for the others. Returns all members in the form of
    /// `--initial-cluster`.
    pub async fn join(mut self, own: &str) -> Result<String, RegistryError> {
        let joined = self.register_and_wait(own).await;
        match &joined {
            Ok(cluster) => self.info("discovery joined cluster successfully", &[("cluster", cluster.into())]),
            Err(why) => {
                let fields = self.fields(&[("cluster", "".into()), ("error", why.to_string().into())]);
                logging::error("discovery failed to join cluster", &fields);
            }
        }
        joined
    }

    async fn register_and_wait(&mut self, own: &str) -> Result<String, RegistryError> {
        self.read_state().await?;
        self.register(own).await;
        loop {
            let mut state = self.read_state().await?;
            if state.members.len() >= state.size || self.wait_for_members(&mut state).await.is_break() {
                return state.members.as_cluster(state.size);
            }
            // The watch ended early, so the state is read again.
            self.back_off("cluster status check").await;
        }
    }

    /// Reads size and members. Fails if this member can no longer be one of them.
    async fn read_state(&mut self) -> Result<TokenState, RegistryError> {
        loop {
            if let Some(state) = self.try_read_state().await? {
                self.failures = 0;
                state.members.check_position(&self.own_key, state.size)?;
                return Ok(state);
            }
            self.back_off("cluster status check").await;
        }
    }

    /// `None` if the service could not be reached.
    async fn try_read_state(&self) -> Result<Option<TokenState>, RegistryError> {
        let size_key = key(&self.settings.token, "_config/size");
        let response = match self.range(&size_key, Vec::new()).await {
            Ok(response) => response,
            Err(why) => {
                let fields = [("clusterSizeKey", (&size_key).into()), ("error", why.to_string().into())];
                self.warn("failed to get cluster size from discovery service", &fields);
                return Ok(None);
            }
        };
        let size = parse_size(response.kvs.first())?;
        let prefix = key(&self.settings.token, "members");
        let response = match self.range(&prefix, prefix_end(prefix.as_bytes()).into()).await {
            Ok(response) => response,
            Err(why) => {
                let fields = [("membersKeyPrefix", (&prefix).into()), ("error", why.to_string().into())];
                self.warn("failed to get cluster members from discovery service", &fields);
                return Ok(None);
            }
        };
        let mut members = Members::default();
        response.kvs.iter().for_each(|kv| self.add_member(&mut members, kv));
        let revision = response.header.map_or(0, |header| header.revision);
        Ok(Some(TokenState { size, members, revision }))
    }

    async fn register(&mut self, own: &str) {
        let put =
            PutRequest { key: self.own_key.clone().into(), value: own.to_owned().into(), ..PutRequest::default() };
        while let Err(why) = self.client_with_timeout().call(&methods::PUT, put.clone()).await {
            let fields = [("memberKey", (&self.own_key).into()), ("error", why.to_string().into())];
            self.warn("failed to register members itself to the discovery service", &fields);
            self.back_off("register member itself").await;
        }
        self.failures = 0;
        let fields = [("memberKey", (&self.own_key).into()), ("memberInfo", own.into())];
        self.info("register member itself successfully", &fields);
    }

    /// Watches until there are enough members. Returns `Continue` if the watch ended before that.
    async fn wait_for_members(&self, state: &mut TokenState) -> ControlFlow<()> {
        let prefix = key(&self.settings.token, "members");
        let create = WatchCreateRequest {
            key: prefix.clone().into(),
            range_end: prefix_end(prefix.as_bytes()),
            start_revision: state.revision + 1,
            ..WatchCreateRequest::default()
        };
        let mut watch = self.client.watch(create);
        self.info("waiting for peers from discovery service", &state.counts());
        while state.members.len() < state.size {
            match watch.next().await {
                Some(Ok(WatchResponse { canceled: false, events, .. })) => {
                    events
                        .iter()
                        .filter_map(|event| event.kv.as_ref())
                        .for_each(|kv| self.add_member(&mut state.members, kv));
                }
                Some(Ok(ended)) => {
                    let why = client::end_reason(&ended).to_string();
                    self.warn("lost the watch for peers in the discovery service", &[("error", why.into())]);
                    return ControlFlow::Continue(());
                }
                Some(Err(why)) => {
                    self.warn(
                        "lost the watch for peers in the discovery service",
                        &[("error", why.to_string().into())],
                    );
                    return ControlFlow::Continue(());
                }
                None => return ControlFlow::Continue(()),
            }
        }
        self.info("found all needed peers from discovery service", &state.counts());
        ControlFlow::Break(())
    }

    fn add_member(&self, members: &mut Members, kv: &KeyValue) {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        let key = text(&kv.key);
        let value = text(&kv.value);
        let fields = [("memberKey", (&key).into()), ("memberInfo", (&value).into())];
        let new = Registration { key: key.clone(), value: value.clone(), created_at_revision: kv.create_revision };
        match members.add(new) {
            Ok(()) => self.info("found peer from discovery service", &fields),
            Err(why) => self.warn(&why.to_string(), &fields),
        }
    }

    async fn range(&self, key: &str, range_end: Vec<u8>) -> Result<RangeResponse, ClientError> {
        let key = key.to_owned().into();
        self.client_with_timeout()
            .call(&methods::RANGE, RangeRequest { key, range_end: range_end.into(), ..RangeRequest::default() })
            .await
    }

    /// The client, with the timeout for one request.
    fn client_with_timeout(&self) -> Client {
        self.client.until(Some(Instant::now() + self.settings.request_timeout))
    }

    async fn back_off(&mut self, step: &str) {
        self.failures = self.failures.saturating_add(1);
        let pause = self.pause * (1 << self.failures.min(DOUBLINGS_MAX));
        let fields = [("reason", step.into()), ("backoff", pause.into())];
        self.warn("retry connecting to discovery service", &fields);
        sleep(pause).await;
    }

    fn fields<'b>(&self, more: &[Field<'b>]) -> Vec<Field<'b>> {
        let endpoints = self.settings.endpoints.join(",");
        let mut fields: Vec<Field<'b>> =
            vec![("discovery-token", self.settings.token.clone().into()), ("discovery-endpoints", endpoints.into())];
        fields.extend_from_slice(more);
        fields
    }

    #[track_caller]
    fn info(&self, message: &str, fields: &[Field<'_>]) {
        logging::info(message, &self.fields(fields));
    }

    #[track_caller]
    fn warn(&self, message: &str, fields: &[Field<'_>]) {
        logging::warn(message, &self.fields(fields));
    }
}

impl TokenState {
    fn counts(&self) -> [Field<'static>; 2] {
        [("clusterSize", self.size.into()), ("found-peers", self.members.len().into())]
    }
}

/// Why a registration does not count.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Ignored {
    #[error("invalid peer info returned from discovery service")]
    Invalid,
    #[error("found duplicate peer from discovery service")]
    Duplicate,
}

/// Sorted by age, oldest first.
#[derive(Debug, Default)]
struct Members(Vec<Registration>);

impl Members {
    fn len(&self) -> usize {
        self.0.len()
    }

    fn add(&mut self, new: Registration) -> Result<(), Ignored> {
        if !new.value.contains('=') {
            return Err(Ignored::Invalid);
        }
        if self.0.iter().any(|known| known.key == new.key) {
            return Err(Ignored::Duplicate);
        }
        let at = self.0.partition_point(|known| known.created_at_revision <= new.created_at_revision);
        self.0.insert(at, new);
        Ok(())
    }

    /// Fails if at least `size` members are older than this one. A member without a registration counts as the newest.
    fn check_position(&self, own_key: &str, size: usize) -> Result<(), RegistryError> {
        let position = self.0.iter().position(|member| member.key == own_key).unwrap_or(self.0.len());
        if position < size { Ok(()) } else { Err(RegistryError::FullCluster) }
    }

    fn as_cluster(&self, size: usize) -> Result<String, RegistryError> {
        let text = self.0.iter().take(size).map(|member| member.value.as_str()).collect::<Vec<_>>().join(",");
        match usertext::parse_named_urls(&text) {
            Ok(_) => Ok(text),
            Err(_) => Err(RegistryError::InvalidUrl),
        }
    }
}

/// A key below a token, cleaned like a path with Go's `path.Join`.
fn key(token: &str, rest: &str) -> String {
    String::from_utf8_lossy(&gotext::clean_path(format!("{PREFIX}/{token}/{rest}").as_bytes())).into_owned()
}

fn parse_size(kv: Option<&KeyValue>) -> Result<usize, RegistryError> {
    let text = std::str::from_utf8(&kv.ok_or(RegistryError::SizeNotFound)?.value);
    let size = text.ok().and_then(|text| text.parse::<i64>().ok()).filter(|size| *size > 0);
    size.and_then(|size| usize::try_from(size).ok()).ok_or(RegistryError::BadSizeKey)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str, value: &str, created_at_revision: i64) -> Registration {
        Registration { key: key("t", &format!("members/{id}")), value: value.into(), created_at_revision }
    }

    #[test]
    fn keys_are_cleaned_like_paths() {
        assert_eq!(key("t", "_config/size"), "/_etcd/registry/t/_config/size");
        assert_eq!(key("/a//b/", "members/1f"), "/_etcd/registry/a/b/members/1f");
        assert_eq!(key("../x/./y", "members"), "/_etcd/x/y/members");
    }

    #[test]
    fn the_oldest_registrations_form_the_cluster() {
        let mut members = Members::default();
        members.add(member("c", "c=http://h:3", 30)).unwrap();
        members.add(member("a", "a=http://h:1,a=http://h:9", 10)).unwrap();
        members.add(member("b", "b=http://h:2", 20)).unwrap();
        assert_eq!(members.add(member("d", "junk", 5)), Err(Ignored::Invalid));
        assert_eq!(members.add(member("b", "b=http://h:4", 5)), Err(Ignored::Duplicate));
        assert_eq!(members.as_cluster(2).unwrap(), "a=http://h:1,a=http://h:9,b=http://h:2");
        let own = |id: &str| member(id, "", 0).key;
        assert_eq!(members.check_position(&own("b"), 2), Ok(()));
        assert_eq!(members.check_position(&own("c"), 2), Err(RegistryError::FullCluster));
        assert_eq!(members.check_position(&own("new"), 3), Err(RegistryError::FullCluster));
        assert_eq!(members.check_position(&own("new"), 4), Ok(()));
        members.add(member("e", "e=nowhere", 1)).unwrap();
        assert_eq!(members.as_cluster(1), Err(RegistryError::InvalidUrl));
    }

    #[test]
    fn the_size_must_be_a_positive_number() {
        let of = |text: &str| parse_size(Some(&KeyValue { value: text.to_owned().into(), ..KeyValue::default() }));
        assert_eq!(of("3"), Ok(3));
        for bad in ["", "0", "-1", "three", "3 ", "99999999999999999999"] {
            assert_eq!(of(bad), Err(RegistryError::BadSizeKey), "{bad:?}");
        }
        assert_eq!(parse_size(None), Err(RegistryError::SizeNotFound));
    }
}
