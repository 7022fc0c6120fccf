//! The writer, the lease holder and a registered service. Each machine has a thread for them, so a member that hangs delays
//! no other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::methods;
use nonpoison::Mutex;
use operator::{ClientEvent, LEASE_TTL, MACHINES_MAX, Machine, Service};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{LeaseGrantRequest, RangeRequest, TxnRequest};
use proto::keys::{created_at, operation};
use serde_json::json;

use crate::connection::{Connection, Connectors, put_request};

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
    tls: Option<Connectors>,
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
pub fn read_keys(connection: &Connection) -> Option<BTreeSet<u64>> {
    connection.read_folder(KEYS)?.keys().map(|key| key.parse().ok()).collect()
}

/// Registers the instance if this cluster has never had it, and otherwise looks for it.
fn keep_instance(connection: &Connection) -> Option<ClientEvent> {
    let check = json!({"target": "tcp", "interval": "2s", "timeout": "2s", "deregister_after": "8s"});
    let instance = json!({"address": SERVICE_ADDRESS.ip(), "port": SERVICE_ADDRESS.port(), "check": check});
    let put = |key: &str, value: &str| operation(Request::RequestPut(put_request(key, value)));
    let count = RangeRequest { key: INSTANCE_KEY.into(), count_only: true, ..RangeRequest::default() };
    let request = TxnRequest {
        compare: vec![created_at(&REGISTERED_KEY.into(), 0)],
        success: vec![put(REGISTERED_KEY, ""), put(INSTANCE_KEY, &instance.to_string())],
        failure: vec![operation(Request::RequestRange(count))],
    };
    let response = connection.call(&methods::TXN, request)?;
    let Response::ResponseRange(found) = response.responses.first()?.response.as_ref()? else { return None };
    Some(ClientEvent::LookedUp { cluster: response.header?.cluster_id, is_registered: found.count > 0 })
}

impl Clients {
    /// The threads end with the process.
    pub fn start(began: Instant, tls: Option<Connectors>) -> Clients {
        let clients = Clients { began, tls, shared: Arc::default() };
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
            let connection = Connection::new(address, TIMEOUT, self.tls.clone());
            let began_at = self.began.elapsed();
            let written = self.write(&connection);
            self.note_turn(machine, began_at, written.is_some() && connection.can_read());
            let Some(cluster) = written else { continue };
            if turn.is_multiple_of(WRITES_PER_RENEWAL) {
                let event = self.keep_lease(&connection, cluster);
                let of_instance = keep_instance(&connection);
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
    fn write(&self, connection: &Connection) -> Option<u64> {
        let key = {
            let mut shared = self.shared.lock();
            shared.keys_used += 1;
            shared.keys_used
        };
        let sent_at = self.began.elapsed();
        let value_bytes = if key.is_multiple_of(WRITES_PER_LARGE_ONE) { LARGE_VALUE_BYTES } else { 1 };
        let header = connection.put(&format!("{KEYS}{key}"), &"v".repeat(value_bytes))?;
        let cluster = header.cluster_id;
        self.shared.lock().events.push(ClientEvent::Written { cluster, key, revision: header.revision, sent_at });
        Some(cluster)
    }

    fn keep_lease(&self, connection: &Connection, cluster: u64) -> Option<ClientEvent> {
        let sent_at = self.began.elapsed();
        let held = self.shared.lock().leases.get(&cluster).copied();
        let Some(lease) = held else {
            let request = LeaseGrantRequest { ttl: LEASE_TTL.as_secs().cast_signed(), id: 0 };
            let granted = connection.call(&methods::LEASE_GRANT, request)?;
            let (cluster, lease) = (granted.header?.cluster_id, granted.id);
            self.shared.lock().leases.insert(cluster, lease);
            return Some(ClientEvent::Renewed { cluster, lease, sent_at });
        };
        let renewal = connection.renew(lease)?;
        // The machine may have another cluster by now.
        if renewal.header?.cluster_id != cluster {
            return None;
        }
        if renewal.ttl > 0 {
            return Some(ClientEvent::Renewed { cluster, lease, sent_at });
        }
        self.shared.lock().leases.remove(&cluster);
        Some(ClientEvent::Expired { cluster, lease, answered_at: self.began.elapsed() })
    }
}
