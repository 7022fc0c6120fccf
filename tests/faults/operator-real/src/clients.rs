//! The writer, the lease holder and a registered service. Each machine has a thread for them, so a member that hangs delays
//! no other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nonpoison::Mutex;
use operator::{ClientEvent, LEASE_TTL, MACHINES_MAX, Machine, Service};
use serde_json::json;

use crate::gateway::{Gateway, encode, number};

const KEYS: &str = "load/";
const WRITE_INTERVAL: Duration = Duration::from_millis(350);
const WRITES_PER_RENEWAL: u64 = 5;
/// One write in this many needs more than a packet.
const WRITES_PER_LARGE_ONE: u64 = 10;
const LARGE_VALUE_BYTES: usize = 2000;
const TIMEOUT: Duration = Duration::from_secs(3);
/// It belongs to no machine, so no partition hides the service.
pub const SERVICE_ADDRESS: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(127, 99, 0, 1), 8080);
const INSTANCE_KEY: &str = "/quorate/services/web/a";
/// Written together with the instance, so that a cluster which never had it, or was restored, lacks both.
const REGISTERED_KEY: &str = "registered";

#[derive(Clone)]
pub struct Clients {
    began: Instant,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Default)]
struct Shared {
    /// The machines whose servers run.
    addresses: BTreeMap<Machine, SocketAddr>,
    /// Nothing is sent before this time.
    quiet_until: Duration,
    keys_used: u64,
    /// By cluster.
    leases: BTreeMap<u64, i64>,
    events: Vec<ClientEvent>,
    /// For the same machines as `addresses`.
    services: BTreeMap<Machine, Service>,
}

/// The numbers of the keys that the writer has put.
pub fn read_keys(gateway: Gateway) -> Option<BTreeSet<u64>> {
    gateway.read_folder(KEYS)?.keys().map(|key| key.parse().ok()).collect()
}

/// Registers the instance if this cluster has never had it, and otherwise looks for it.
fn keep_instance(gateway: Gateway) -> Option<ClientEvent> {
    let check = json!({"target": "tcp", "interval": "2s", "timeout": "2s", "deregister_after": "8s"});
    let instance = json!({"address": SERVICE_ADDRESS.ip(), "port": SERVICE_ADDRESS.port(), "check": check});
    let put = |key: &str, value: &str| json!({"request_put": {"key": encode(key), "value": encode(value)}});
    let response = gateway.call(
        "kv/txn",
        json!({
            "compare": [{"key": encode(REGISTERED_KEY), "target": "VERSION", "result": "EQUAL", "version": 0}],
            "success": [put(REGISTERED_KEY, ""), put(INSTANCE_KEY, &instance.to_string())],
            "failure": [{"request_range": {"key": encode(INSTANCE_KEY), "count_only": true}}],
        }),
    )?;
    let found = response["responses"][0].get("response_range")?;
    let cluster = number(&response["header"]["cluster_id"]);
    Some(ClientEvent::LookedUp { cluster, is_registered: number::<u64>(&found["count"]) > 0 })
}

impl Clients {
    /// The threads end with the process.
    pub fn start(began: Instant) -> Clients {
        let clients = Clients { began, shared: Arc::default() };
        let service = TcpListener::bind(SERVICE_ADDRESS).expect("the namespace is new");
        std::thread::spawn(move || service.incoming().for_each(drop));
        for machine in 1..=MACHINES_MAX {
            let clients = clients.clone();
            std::thread::spawn(move || clients.work(machine));
        }
        clients
    }

    pub fn add(&self, machine: Machine, address: SocketAddr) {
        self.shared.lock().addresses.insert(machine, address);
        self.shared.lock().services.insert(machine, Service::default());
    }

    pub fn remove(&self, machine: Machine) {
        self.shared.lock().addresses.remove(&machine);
        self.shared.lock().services.remove(&machine);
    }

    pub fn service(&self, machine: Machine) -> Service {
        self.shared.lock().services.get(&machine).copied().unwrap_or_default()
    }

    /// Sends nothing for a moment, so that the members reach the same index.
    pub fn hold_back(&self, duration: Duration) {
        self.shared.lock().quiet_until = self.began.elapsed() + duration;
    }

    pub fn take_events(&self) -> Vec<ClientEvent> {
        std::mem::take(&mut self.shared.lock().events)
    }

    fn work(&self, machine: Machine) {
        for turn in u64::from(machine)..u64::MAX {
            std::thread::sleep(WRITE_INTERVAL);
            let quiet_until = self.shared.lock().quiet_until;
            std::thread::sleep(quiet_until.saturating_sub(self.began.elapsed()));
            let Some(address) = self.shared.lock().addresses.get(&machine).copied() else { continue };
            let gateway = Gateway { address, timeout: TIMEOUT };
            let began_at = self.began.elapsed();
            let written = self.write(gateway);
            self.note_turn(machine, began_at, written.is_some() && gateway.can_read());
            let Some(cluster) = written else { continue };
            if turn.is_multiple_of(WRITES_PER_RENEWAL) {
                let event = self.keep_lease(gateway, cluster);
                let of_instance = keep_instance(gateway);
                self.shared.lock().events.extend(event.into_iter().chain(of_instance));
            }
        }
    }

    fn note_turn(&self, machine: Machine, began_at: Duration, has_succeeded: bool) {
        let mut shared = self.shared.lock();
        let Some(service) = shared.services.get_mut(&machine) else { return };
        if has_succeeded {
            *service = Service { served_at: Some(began_at), failing_since: None, tried_at: began_at };
        } else {
            service.failing_since.get_or_insert(self.began.elapsed());
            service.tried_at = began_at;
        }
    }

    /// Returns the cluster that has acknowledged the write.
    fn write(&self, gateway: Gateway) -> Option<u64> {
        let key = {
            let mut shared = self.shared.lock();
            shared.keys_used += 1;
            shared.keys_used
        };
        let sent_at = self.began.elapsed();
        let value_bytes = if key.is_multiple_of(WRITES_PER_LARGE_ONE) { LARGE_VALUE_BYTES } else { 1 };
        let header = &gateway.put(&format!("{KEYS}{key}"), value_bytes)?["header"];
        let cluster = number(&header["cluster_id"]);
        self.shared.lock().events.push(ClientEvent::Written {
            cluster,
            key,
            revision: number(&header["revision"]),
            sent_at,
        });
        Some(cluster)
    }

    fn keep_lease(&self, gateway: Gateway, cluster: u64) -> Option<ClientEvent> {
        let sent_at = self.began.elapsed();
        let held = self.shared.lock().leases.get(&cluster).copied();
        let Some(lease) = held else {
            let granted = gateway.call("lease/grant", json!({"TTL": LEASE_TTL.as_secs()}))?;
            let cluster = number(&granted["header"]["cluster_id"]);
            let lease = number(&granted["ID"]);
            self.shared.lock().leases.insert(cluster, lease);
            return Some(ClientEvent::Renewed { cluster, lease, sent_at });
        };
        let renewal = &gateway.call("lease/keepalive", json!({"ID": lease.to_string()}))?["result"];
        // The response is an error, or the machine has another cluster by now.
        if number::<u64>(&renewal["header"]["cluster_id"]) != cluster {
            return None;
        }
        if number::<i64>(&renewal["TTL"]) > 0 {
            return Some(ClientEvent::Renewed { cluster, lease, sent_at });
        }
        self.shared.lock().leases.remove(&cluster);
        Some(ClientEvent::Expired { cluster, lease, answered_at: self.began.elapsed() })
    }
}
