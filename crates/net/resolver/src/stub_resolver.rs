//! The stub resolver. It consults the hosts file, then the name servers of `resolv.conf`.
//!
//! `hickory-resolver` exchanges the messages, by UDP and, for long responses, by TCP. The order and the retries are
//! implemented here, as `resolv.conf(5)` describes them: for each candidate name, the resolver tries all servers
//! `attempts` times. A response that the name does not exist ends the attempts for it; timeouts and errors lead to the
//! next server. A server that is silent is tried last by later queries, so a dead server delays only one of them. The next
//! server is asked without waiting for the timeout, since callers may have less time than that.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use hickory_resolver::config::{NameServerConfig, ResolveHosts, ResolverConfig};
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::proto::op::Query;
use hickory_resolver::proto::rr::{Name, RData, Record, RecordType};
use hickory_resolver::{Hosts, Resolver};

use crate::connected_udp::ConnectedUdpProvider;
use crate::resolv_conf::ResolvConf;

/// The port of DNS.
const DNS_PORT: u16 = 53;
pub(crate) const RESOLV_CONF: &str = "/etc/resolv.conf";
pub(crate) const HOSTS: &str = "/etc/hosts";
/// The time after which the next server is asked too.
const FALLBACK_DELAY: Duration = Duration::from_millis(200);
/// How long etcd repeats a failed look-up before it compares URLs. All members must get the same result.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// Looks up names. All calls must be on the same Tokio runtime.
pub struct StubResolver {
    hosts: Hosts,
    /// The entries of the hosts file, for reverse look-ups.
    by_address: Vec<(IpAddr, String)>,
    resolv_conf: ResolvConf,
    servers: Vec<Server>,
    /// The number of queries, for `rotate`.
    queries: AtomicUsize,
    retry_timeout: Duration,
}

struct Server {
    address: SocketAddr,
    resolver: Resolver<ConnectedUdpProvider>,
    unresponsive: AtomicBool,
}

/// An SRV record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SrvRecord {
    pub priority: u16,
    pub weight: u16,
    pub port: u16,
    /// The fully qualified name, with the trailing dot.
    pub target: String,
}

/// The reason of a failed look-up, with the text of Go's resolver.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// The name does not exist, or has no record of the type.
    #[error("lookup {name}: no such host")]
    NoSuchHost { name: String },
    /// No server responded. `server` is the one whose error is reported.
    #[error("lookup {name} on {server}: {reason}")]
    Failed { name: String, server: String, reason: String },
    /// The name is not valid.
    #[error("{0}")]
    Invalid(String),
}

enum Response {
    Records(Vec<Record>),
    NoRecords,
    Failed { server: String, reason: String },
}

impl StubResolver {
    /// Reads the configuration of this machine. Unreadable files count as empty.
    pub fn system() -> Result<StubResolver, LookupError> {
        let read = |path: &str| std::fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let resolv_conf = ResolvConf::parse(&read(RESOLV_CONF).unwrap_or_default(), &os::hostname());
        StubResolver::new(resolv_conf, &read(HOSTS).unwrap_or_default(), DNS_PORT)
    }

    /// Takes the contents of both files. All queries go to `port`.
    pub fn new(resolv_conf: ResolvConf, hosts_text: &str, port: u16) -> Result<StubResolver, LookupError> {
        let mut hosts = Hosts::default();
        let read = hosts.read_hosts_conf(hosts_text.as_bytes());
        read.map_err(|e| LookupError::Invalid(format!("cannot read the hosts file: {e}")))?;
        let servers = resolv_conf
            .servers
            .iter()
            .map(|ip| Server::new(*ip, port, resolv_conf.timeout))
            .collect::<Result<_, _>>()?;
        let by_address = hosts_text.lines().flat_map(parse_hosts_line).collect();
        Ok(StubResolver {
            hosts,
            by_address,
            resolv_conf,
            servers,
            queries: AtomicUsize::new(0),
            retry_timeout: RETRY_TIMEOUT,
        })
    }

    /// Replaces the timeout of [`StubResolver::retry_timeout`], for tests.
    #[doc(hidden)]
    pub fn with_retry_timeout(self, retry_timeout: Duration) -> StubResolver {
        StubResolver { retry_timeout, ..self }
    }

    /// How long callers should repeat failed look-ups before they compare URLs.
    pub fn retry_timeout(&self) -> Duration {
        self.retry_timeout
    }

    /// The addresses of a host, sorted, with IPv4 first. Never empty.
    pub async fn addresses(&self, host: &str) -> Result<Vec<IpAddr>, LookupError> {
        if let Ok(address) = host.parse::<IpAddr>() {
            return Ok(vec![address]);
        }
        if let Some(known) = self.lookup_hosts_file(host) {
            return Ok(known);
        }
        self.search(host, &[RecordType::A, RecordType::AAAA], |records| {
            let found: BTreeSet<IpAddr> = records.iter().filter_map(|record| record.data.ip_addr()).collect();
            found.into_iter().collect()
        })
        .await
    }

    /// The records of a service such as `_etcd-server._tcp.example.com`, sorted by priority. Never empty.
    pub async fn srv_records(&self, name: &str) -> Result<Vec<SrvRecord>, LookupError> {
        self.search(name, &[RecordType::SRV], |records| {
            let found: BTreeSet<SrvRecord> = records.iter().filter_map(srv_record).collect();
            found.into_iter().collect()
        })
        .await
    }

    /// The names of an address. Never empty.
    pub async fn reverse_lookup(&self, address: IpAddr) -> Result<Vec<String>, LookupError> {
        let known = self.by_address.iter().filter(|(known, _)| *known == address).map(|(_, name)| name.clone());
        let known: Vec<String> = known.collect();
        if !known.is_empty() {
            return Ok(known);
        }
        let text = address.to_string();
        match self.query(&Name::from(address), RecordType::PTR).await {
            Response::Records(records) => {
                let names = records.iter().filter_map(|record| match &record.data {
                    RData::PTR(name) => Some(name.0.to_ascii()),
                    _ => None,
                });
                let names: Vec<String> = names.collect();
                if names.is_empty() { Err(LookupError::NoSuchHost { name: text }) } else { Ok(names) }
            }
            Response::NoRecords => Err(LookupError::NoSuchHost { name: text }),
            Response::Failed { server, reason } => Err(LookupError::Failed { name: text, server, reason }),
        }
    }

    fn lookup_hosts_file(&self, host: &str) -> Option<Vec<IpAddr>> {
        let name = Name::from_ascii(host.to_ascii_lowercase()).ok()?;
        let record_types = [RecordType::A, RecordType::AAAA];
        let lookups = record_types
            .into_iter()
            .filter_map(|record_type| self.hosts.lookup_static_host(&Query::query(name.clone(), record_type)));
        let found: Vec<IpAddr> = lookups
            .flat_map(|lookup| lookup.answers().iter().filter_map(|r| r.data.ip_addr()).collect::<Vec<_>>())
            .collect();
        (!found.is_empty()).then_some(found)
    }

    /// Queries the candidates for `name` until one has matching records.
    async fn search<T>(
        &self,
        name: &str,
        record_types: &[RecordType],
        extract: impl Fn(&[Record]) -> Vec<T>,
    ) -> Result<Vec<T>, LookupError> {
        let mut failed = None;
        for candidate in self.resolv_conf.candidates(name) {
            let invalid = |e| LookupError::Invalid(format!("lookup {name}: {e}"));
            let full = Name::from_ascii(format!("{candidate}.")).map_err(invalid)?;
            let responses =
                futures_util::future::join_all(record_types.iter().map(|record_type| self.query(&full, *record_type)))
                    .await;
            let mut records = Vec::new();
            for response in responses {
                match response {
                    Response::Records(mut some) => records.append(&mut some),
                    Response::NoRecords => {}
                    Response::Failed { server, reason } => {
                        failed = failed.or(Some(LookupError::Failed { name: name.to_owned(), server, reason }));
                    }
                }
            }
            let found = extract(&records);
            if !found.is_empty() {
                return Ok(found);
            }
        }
        Err(failed.unwrap_or_else(|| LookupError::NoSuchHost { name: name.to_owned() }))
    }

    /// Boxed, so that the DNS client is compiled once and not in each crate that awaits a lookup.
    fn query<'a>(&'a self, name: &'a Name, record_type: RecordType) -> BoxFuture<'a, Response> {
        Box::pin(self.ask_servers(name, record_type))
    }

    async fn ask_servers(&self, name: &Name, record_type: RecordType) -> Response {
        let mut failed = Response::NoRecords;
        for _round in 0..self.resolv_conf.attempts {
            let mut servers = self.order().into_iter();
            let mut lookups = FuturesUnordered::new();
            let mut last_asked: Option<&Server> = None;
            loop {
                if let Some(server) = servers.next() {
                    last_asked = Some(server);
                    lookups.push(server.lookup(name.clone(), record_type));
                }
                match tokio::time::timeout(FALLBACK_DELAY, lookups.next()).await {
                    // As in Go, the error is that of the last server in the order, whichever fails last.
                    Ok(Some(Response::Failed { server, reason })) => {
                        if last_asked.is_some_and(|last| last.address.to_string() == server) {
                            failed = Response::Failed { server, reason };
                        }
                    }
                    Ok(Some(response)) => return response,
                    Ok(None) => break,
                    Err(_slow) => {
                        last_asked.iter().for_each(|server| server.unresponsive.store(true, Ordering::Relaxed))
                    }
                }
            }
        }
        failed
    }

    /// The servers in the order in which the next query tries them.
    fn order(&self) -> Vec<&Server> {
        let first =
            if self.resolv_conf.rotate { self.queries.fetch_add(1, Ordering::Relaxed) % self.servers.len() } else { 0 };
        let mut servers: Vec<&Server> = self.servers[first..].iter().chain(&self.servers[..first]).collect();
        servers.sort_by_key(|server| server.unresponsive.load(Ordering::Relaxed));
        servers
    }
}

impl Server {
    async fn lookup(&self, name: Name, record_type: RecordType) -> Response {
        let outcome = self.resolver.lookup(name, record_type).await;
        self.unresponsive.store(!matches!(outcome, Ok(_) | Err(NetError::Dns(_))), Ordering::Relaxed);
        match outcome {
            Ok(lookup) => Response::Records(lookup.answers().to_vec()),
            Err(NetError::Dns(DnsError::NoRecordsFound(_))) => Response::NoRecords,
            Err(error) => Response::Failed { server: self.address.to_string(), reason: error_reason(&error) },
        }
    }

    fn new(ip: IpAddr, port: u16, timeout: Duration) -> Result<Server, LookupError> {
        let mut server = NameServerConfig::udp_and_tcp(ip);
        server.connections.iter_mut().for_each(|connection| connection.port = port);
        let config = ResolverConfig::from_parts(None, Vec::new(), vec![server]);
        let mut builder = Resolver::builder_with_config(config, ConnectedUdpProvider::default());
        let options = builder.options_mut();
        options.timeout = timeout;
        options.attempts = 0;
        // Callers repeat failed look-ups after a second, which a cache would defeat.
        options.cache_size = 0;
        options.positive_max_ttl = Some(Duration::ZERO);
        options.negative_max_ttl = Some(Duration::ZERO);
        options.use_hosts_file = ResolveHosts::Never;
        options.num_concurrent_reqs = 1;
        let resolver = builder.build().map_err(|e| LookupError::Invalid(format!("cannot set up a resolver: {e}")))?;
        Ok(Server { address: SocketAddr::new(ip, port), resolver, unresponsive: AtomicBool::new(false) })
    }
}

/// The entries in a line of the hosts file.
fn parse_hosts_line(line: &str) -> Vec<(IpAddr, String)> {
    let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
    let Some(Ok(address)) = words.next().map(str::parse::<IpAddr>) else { return Vec::new() };
    words.map(|name| (address, name.to_owned())).collect()
}

fn srv_record(record: &Record) -> Option<SrvRecord> {
    match &record.data {
        RData::SRV(srv) => Some(SrvRecord {
            priority: srv.priority,
            weight: srv.weight,
            port: srv.port,
            target: srv.target.to_ascii(),
        }),
        _ => None,
    }
}

/// The text that Go's resolver has for an error.
fn error_reason(error: &NetError) -> String {
    match error {
        NetError::Timeout => "i/o timeout".into(),
        NetError::Dns(_) => "server misbehaving".into(),
        NetError::Io(error) => gotext::io_error_text(error),
        NetError::NoConnections => "server unreachable".into(),
        other => other.to_string(),
    }
}
