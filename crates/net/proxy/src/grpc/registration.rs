//! The members that clients see: this proxy, or all proxies that have registered under the same prefix.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use client::{Client, KeepAlive, methods};
use nonpoison::Mutex;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseRevokeRequest, Member, MemberListResponse, PutRequest, RangeRequest, WatchCreateRequest,
};
use proto::keys::prefix_end;
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;
use tokio::sync::watch;
use tokio::time::Instant;

use super::namespace::Namespace;
use super::upstream::Upstream;

/// The delay before a failed or lost registration is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The timeout for removing the registration when the process stops.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(1);

/// The settings for the registration of this proxy.
#[derive(Clone, Debug)]
pub struct Registration {
    /// The key of a registration is `prefix/address`.
    pub prefix: String,
    /// The time to live of the registration's lease.
    pub ttl_secs: i64,
}

/// The proxies that clients see as members.
pub struct ProxyMembers {
    own: Member,
    registration: Option<Registration>,
    namespace: Namespace,
    /// By key.
    registered: Mutex<BTreeMap<Bytes, Member>>,
}

fn member(name: String, address: String) -> Member {
    Member { name, client_urls: vec![address], ..Member::default() }
}

/// The value of a registration: `{"Op":0,"Addr":"...","Metadata":"{\"name\":\"...\"}"}`.
fn encode_entry(member: &Member) -> String {
    let name = serde_json::json!({ "name": member.name }).to_string();
    serde_json::json!({ "Op": 0, "Addr": member.client_urls.first(), "Metadata": name }).to_string()
}

/// Parses the value of a registration. `Metadata` is a string or an object, depending on etcd's version.
fn decode_entry(kv: &KeyValue) -> Option<Member> {
    let value: serde_json::Value = serde_json::from_slice(&kv.value).ok()?;
    let address = value.get("Addr")?.as_str()?.to_owned();
    let metadata = match value.get("Metadata") {
        Some(serde_json::Value::String(text)) => serde_json::from_str(text).unwrap_or_default(),
        other => other.cloned().unwrap_or_default(),
    };
    // The name is optional.
    let name = metadata.get("name").and_then(serde_json::Value::as_str).unwrap_or_default();
    Some(member(name.to_owned(), address))
}

impl ProxyMembers {
    pub fn new(address: &str, registration: Option<Registration>, namespace: Namespace) -> ProxyMembers {
        ProxyMembers {
            own: member(os::hostname(), address.to_owned()),
            registration,
            namespace,
            registered: Mutex::default(),
        }
    }

    /// The member list for clients. It has no header, as in etcd's proxy.
    pub fn list(&self) -> MemberListResponse {
        let members = match self.registration {
            None => vec![self.own.clone()],
            Some(_) => self.registered.lock().values().cloned().collect(),
        };
        MemberListResponse { header: None, members }
    }

    fn key(&self, text: &str) -> Bytes {
        let mut key = Bytes::copy_from_slice(text.as_bytes());
        self.namespace.add_to_key(&mut key);
        key
    }

    /// Registers this proxy and watches the other registrations until `stop` is set. Then removes its own registration.
    pub async fn run(&self, upstream: &Upstream, mut stop: watch::Receiver<bool>) {
        let Some(registration) = &self.registration else { return };
        let mut lease = None;
        let work = async {
            tokio::join!(
                self.keep_registered(upstream, registration, &mut lease),
                self.watch_members(upstream, registration)
            );
        };
        tokio::select! {
            () = work => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
        if let Some(id) = lease {
            // If this fails, the lease expires by itself.
            let client = upstream.client().until(Some(Instant::now() + REVOKE_TIMEOUT));
            let _revoked = client.call(&methods::LEASE_REVOKE, LeaseRevokeRequest { id }).await;
        }
    }

    async fn keep_registered(&self, upstream: &Upstream, registration: &Registration, lease: &mut Option<i64>) {
        let address = self.own.client_urls.first().map_or("", String::as_str);
        loop {
            let lease = &mut *lease;
            let session = |client: Client| async move {
                let (id, mut renewals) = self.register(&client, registration, address).await?;
                *lease = Some(id);
                tracing::info!(addr = address, "lease-ttl" = registration.ttl_secs, "registered session with lease");
                while let Ok(Some(_)) = renewals.next().await {}
                *lease = None;
                Ok(())
            };
            match upstream.run_own(session).await {
                Ok(()) => {
                    tracing::warn!(addr = address, "session expired; possible network partition or server restart")
                }
                Err(error) => tracing::warn!(addr = address, %error, "failed to register the proxy"),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn register(
        &self,
        client: &Client,
        registration: &Registration,
        address: &str,
    ) -> Result<(i64, KeepAlive), client::Error> {
        let granted =
            client.call(&methods::LEASE_GRANT, LeaseGrantRequest { ttl: registration.ttl_secs, id: 0 }).await?;
        let key = self.key(&format!("{}/{address}", registration.prefix));
        let put = PutRequest { key, value: encode_entry(&self.own).into(), lease: granted.id, ..PutRequest::default() };
        client.call(&methods::PUT, put).await?;
        Ok((granted.id, client.keep_alive(granted.id)))
    }

    /// Keeps the list of registered proxies up to date.
    async fn watch_members(&self, upstream: &Upstream, registration: &Registration) {
        loop {
            if let Err(error) = upstream.run_own(|client| self.list_and_watch(client, registration)).await {
                tracing::debug!(%error, "failed to watch the registered proxies");
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn list_and_watch(&self, client: Client, registration: &Registration) -> Result<(), client::Error> {
        let key = self.key(&format!("{}/", registration.prefix));
        let range_end = prefix_end(&key);
        let all = RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() };
        let found = client.call(&methods::RANGE, all).await?;
        let members = found.kvs.iter().filter_map(|kv| Some((kv.key.clone(), decode_entry(kv)?))).collect();
        *self.registered.lock() = members;
        let start_revision = found.header.map_or(0, |header| header.revision + 1);
        let mut watch = client.watch(WatchCreateRequest { key, range_end, start_revision, ..Default::default() });
        while let Some(response) = watch.next().await {
            response?.events.iter().for_each(|event| self.apply_event(event.event_type(), event.kv.as_ref()));
        }
        Ok(())
    }

    fn apply_event(&self, kind: EventType, kv: Option<&KeyValue>) {
        let Some(kv) = kv else { return };
        let mut registered = self.registered.lock();
        match decode_entry(kv).filter(|_| kind == EventType::Put) {
            Some(member) => drop(registered.insert(kv.key.clone(), member)),
            None => drop(registered.remove(&kv.key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registrations_have_the_format_of_etcd() {
        let own = member("vm".to_owned(), "127.0.0.1:1".to_owned());
        let text = encode_entry(&own);
        let kv = |text: &str| KeyValue { value: Bytes::copy_from_slice(text.as_bytes()), ..KeyValue::default() };
        assert_eq!(decode_entry(&kv(&text)), Some(own.clone()));
        assert_eq!(
            decode_entry(&kv(r#"{"Op":0,"Addr":"127.0.0.1:1","Metadata":"{\"name\":\"vm\"}"}"#)),
            Some(own.clone())
        );
        assert_eq!(decode_entry(&kv(r#"{"Op":0,"Addr":"127.0.0.1:1","Metadata":{"name":"vm"}}"#)), Some(own));
        assert_eq!(decode_entry(&kv(r#"{"Addr":"x"}"#)), Some(member(String::new(), "x".to_owned())));
        assert_eq!((decode_entry(&kv("{}")), decode_entry(&kv("x"))), (None, None));
    }

    #[test]
    fn without_a_prefix_the_proxy_is_the_only_member() {
        let proxies = ProxyMembers::new("h:1", None, Namespace::default());
        assert_eq!(proxies.list().members.len(), 1);
        assert_eq!(proxies.list().members[0].client_urls, ["h:1"]);
    }
}
