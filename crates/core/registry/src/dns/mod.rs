//! Answers DNS questions from memory: about healthy instances, and from keys in the layout of SkyDNS.

mod packet;
mod services;
mod skydns;
#[cfg(test)]
mod tests;

pub use self::packet::{ResponseKind, Transport};
pub use hickory_proto::rr::Name;

use self::services::Services;
use self::skydns::SkyDns;
use crate::{Instance, InstanceId, Networks, ServiceFilter};
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::rdata::{NS, SOA};
use hickory_proto::rr::{RData, Record, RecordType};
use rand::rngs::SmallRng;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

/// That one question follows.
const ALIASES_MAX: usize = 10;
/// The host names in our zones whose addresses one question looks up for its additional records.
const TARGETS_MAX: usize = 32;
/// Below each zone. CoreDNS has the same name.
const NAME_SERVER: [&str; 2] = ["ns", "dns"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    pub domain: Name,
    pub services: ServiceFilter,
    pub ttl_secs: u32,
    pub skydns_zones: Vec<Name>,
    /// Ends with `/`.
    pub skydns_prefix: String,
    /// The addresses of the zones' name server, unless SkyDNS keys specify others.
    pub own_addresses: BTreeSet<IpAddr>,
    /// The networks that may get UDP responses which are longer than their requests.
    pub udp_networks: Networks,
}

/// Takes a name with or without its final dot.
pub fn parse_domain(text: &str) -> Result<Name, String> {
    let name = Name::from_ascii(text.to_ascii_lowercase()).ok().filter(|_| !text.is_empty() && !text.contains('*'));
    let mut name = name.ok_or_else(|| format!("{} is not a domain name", crate::quoted(text)))?;
    name.set_fqdn(true);
    Ok(name)
}

/// All that DNS shows.
#[derive(Debug)]
pub struct Zones {
    options: Options,
    services: Services,
    skydns: SkyDns,
    /// The serial number of the zones.
    revision: i64,
}

struct Question<'a> {
    /// The name exactly as it was asked, because some resolvers require the same letter case in the response.
    name: &'a Name,
    kind: RecordType,
    /// More would not fit into the response.
    records_max: usize,
}

/// The records of a name that exists.
#[derive(Debug, Default)]
struct Found {
    answers: Vec<Record>,
    additionals: Vec<Record>,
}

struct Resolution {
    code: ResponseCode,
    found: Found,
    /// The SOA record of a negative answer.
    authority: Option<Record>,
}

impl Zones {
    pub fn new(options: Options) -> Zones {
        Zones { options, services: Services::default(), skydns: SkyDns::default(), revision: 0 }
    }

    pub fn set_revision(&mut self, revision: i64) {
        self.revision = revision;
    }

    pub fn set_instance(&mut self, id: &InstanceId, instance: Option<&Arc<Instance>>) {
        let is_shown =
            |instance: &&Arc<Instance>| instance.is_healthy() && self.options.services.contains(id.service());
        self.services.set(id, instance.filter(is_shown).cloned());
    }

    /// Applies a key under the SkyDNS prefix, with the TTL of its lease. Fails if the key is ignored.
    pub fn set_skydns(&mut self, key: &[u8], value: Option<&[u8]>, lease_secs: Option<i64>) -> Result<(), String> {
        self.skydns.set(key.strip_prefix(self.options.skydns_prefix.as_bytes()).unwrap_or(key), value, lease_secs)
    }

    pub fn invalid_keys(&self) -> impl ExactSizeIterator<Item = Vec<u8>> {
        self.skydns.invalid_paths().iter().map(|path| [self.options.skydns_prefix.as_bytes(), path].concat())
    }

    fn resolve(&self, question: &Question<'_>, random: &mut SmallRng) -> Resolution {
        if question.kind == RecordType::ANY {
            // RFC 8482 lets a server choose one type.
            use RecordType::{A, AAAA, MX, PTR, SOA, SRV, TXT};
            let mut of_kind = |kind| self.resolve(&Question { kind, ..*question }, random);
            let mut resolutions = [A, AAAA, TXT, MX, PTR, SOA, SRV].into_iter().map(&mut of_kind);
            let is_final = |found: &Resolution| !found.found.answers.is_empty() || found.code != ResponseCode::NoError;
            return resolutions.find(is_final).unwrap_or_else(|| of_kind(A));
        }
        let mut resolution = self.follow(question, random);
        if matches!(question.kind, RecordType::SRV | RecordType::MX | RecordType::NS) {
            self.add_addresses(&mut resolution.found, question.records_max, random);
        }
        resolution
    }

    /// Adds the addresses of the targets that have none yet, if our zones have them.
    fn add_addresses(&self, found: &mut Found, records_max: usize, random: &mut SmallRng) {
        let Options { domain, skydns_zones, .. } = &self.options;
        let entry = |record: &Record| (record.name.clone(), record.record_type());
        let mut known: BTreeSet<_> = found.additionals.iter().map(entry).collect();
        let kinds = [RecordType::A, RecordType::AAAA];
        let targets = found.answers.iter().filter_map(|record| match &record.data {
            RData::SRV(location) => Some(&location.target),
            RData::MX(mail) => Some(&mail.exchange),
            RData::NS(server) => Some(&server.0),
            _ => None,
        });
        let has_address =
            |known: &BTreeSet<_>, name: &Name| kinds.iter().any(|kind| known.contains(&(name.clone(), *kind)));
        let targets = targets.filter(|name| !has_address(&known, name));
        let is_ours = |name: &&Name| [domain].into_iter().chain(skydns_zones).any(|zone| zone.zone_of(name));
        let targets: BTreeSet<&Name> = targets.filter(is_ours).take(TARGETS_MAX).collect();
        for (name, kind) in targets.into_iter().flat_map(|name| kinds.map(|kind| (name, kind))) {
            let records_max = records_max.saturating_sub(found.additionals.len());
            if records_max == 0 {
                break;
            }
            let mut records = self.follow(&Question { name, kind, records_max }, random).found.answers;
            records.retain(|record| !known.contains(&entry(record)));
            // The address in a key is listed under the name of that key, even if the keys below it make that name an alias.
            records.retain(|record| record.record_type() != RecordType::CNAME || !has_address(&known, &record.name));
            known.extend(records.iter().map(entry));
            found.additionals.extend(records);
        }
    }

    /// Follows aliases from one of our zones into another (RFC 1034, 4.3.2). Neither glibc nor dnsmasq would.
    fn follow(&self, question: &Question<'_>, random: &mut SmallRng) -> Resolution {
        let mut resolution = self.resolve_name(question, random);
        let (answers, mut next) = (&mut resolution.found.answers, 0);
        for _ in 0..if question.kind == RecordType::CNAME { 0 } else { ALIASES_MAX } {
            let aliases = answers.iter().enumerate().skip(next);
            let mut aliases = aliases.filter_map(|(at, record)| match &record.data {
                RData::CNAME(target) => Some((at, target.0.clone())),
                _ => None,
            });
            let Some((at, name)) = aliases.next() else { break };
            next = at + 1;
            if answers.iter().all(|record| record.name != name) {
                let records_max = question.records_max.saturating_sub(answers.len()).max(1);
                let target = Question { name: &name, kind: question.kind, records_max };
                let Resolution { code, found, authority } = self.resolve_name(&target, random);
                answers.extend(found.answers);
                resolution.found.additionals.extend(found.additionals);
                // The last name of the chain decides (RFC 6604), unless it is in the zone of somebody else.
                if code != ResponseCode::Refused {
                    (resolution.code, resolution.authority) = (code, authority);
                }
            }
        }
        resolution
    }

    fn resolve_name(&self, question: &Question<'_>, random: &mut SmallRng) -> Resolution {
        let Options { domain, ttl_secs, skydns_zones, .. } = &self.options;
        let labels = labels_below(question.name, domain).filter(|_| !self.options.services.is_empty());
        let zone = skydns_zones.iter().filter(|zone| zone.zone_of(question.name)).max_by_key(|zone| zone.iter().len());
        let is_service = |labels: &Vec<String>| zone.is_none() || services::is_reserved(labels);
        let (zone, negative_ttl_secs, found) = match (labels.filter(is_service), zone) {
            (Some(labels), _) => (domain, *ttl_secs, self.services.find(&labels, question, &self.options, random)),
            (None, Some(zone)) => (zone, skydns::SOA_TTL_SECS, self.skydns.find(question, zone, skydns_zones, random)),
            (None, None) => {
                return Resolution { code: ResponseCode::Refused, found: Found::default(), authority: None };
            }
        };
        let is_apex = zone == question.name;
        let found = found.or_else(|| self.name_server(question, zone, negative_ttl_secs));
        let code = if found.is_some() || is_apex { ResponseCode::NoError } else { ResponseCode::NXDomain };
        let mut found = found.unwrap_or_default();
        if is_apex && question.kind == RecordType::SOA {
            found.answers = vec![self.soa(zone, negative_ttl_secs)];
        } else if is_apex && question.kind == RecordType::NS && found.answers.is_empty() {
            let record = |server| Record::from_rdata(zone.clone(), negative_ttl_secs, RData::NS(NS(server)));
            found.answers.extend(below(&NAME_SERVER, zone).map(record));
        }
        Resolution { code, authority: found.answers.is_empty().then(|| self.soa(zone, negative_ttl_secs)), found }
    }

    /// `None` unless the question is about the zone's name server or the parent of its name.
    fn name_server(&self, question: &Question<'_>, zone: &Name, ttl_secs: u32) -> Option<Found> {
        let labels = labels_below(question.name, zone)?;
        if labels != NAME_SERVER {
            return (labels == NAME_SERVER[1..]).then(Found::default);
        }
        let addresses = self.options.own_addresses.iter().filter(|address| is_asked_for(**address, question.kind));
        let answers = addresses.map(|address| address_record(question.name, ttl_secs, *address)).collect();
        Some(Found { answers, additionals: Vec::new() })
    }

    fn soa(&self, zone: &Name, ttl_secs: u32) -> Record {
        let [server, mailbox] =
            [&NAME_SERVER[..], &["hostmaster"]].map(|labels| below(labels, zone).unwrap_or_default());
        let soa = SOA::new(server, mailbox, self.revision as u32, 7200, 1800, 86400, ttl_secs);
        Record::from_rdata(zone.clone(), ttl_secs, RData::SOA(soa))
    }
}

/// The labels of a name before those of a zone, in lower case.
fn labels_below(name: &Name, zone: &Name) -> Option<Vec<String>> {
    let count = zone.zone_of(name).then(|| name.iter().len() - zone.iter().len())?;
    Some(name.iter().take(count).map(|label| String::from_utf8_lossy(label).to_ascii_lowercase()).collect())
}

/// `None` if it is too long.
fn below(labels: &[&str], zone: &Name) -> Option<Name> {
    Name::from_labels(labels.iter().map(|label| label.as_bytes()).chain(zone.iter())).ok()
}

fn host_name(host: &str) -> Option<Name> {
    Name::from_labels(host.strip_suffix('.').unwrap_or(host).split('.').map(str::as_bytes)).ok()
}

fn address_record(name: &Name, ttl_secs: u32, address: IpAddr) -> Record {
    Record::from_rdata(name.clone(), ttl_secs, address.into())
}

fn is_asked_for(address: IpAddr, kind: RecordType) -> bool {
    kind == if address.is_ipv4() { RecordType::A } else { RecordType::AAAA }
}
