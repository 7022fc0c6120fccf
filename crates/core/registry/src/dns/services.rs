//! The DNS names of services, in the same forms as in Consul.
//!
//! The target of an SRV record is `HEX.addr`, whose digits encode the address. In the form of RFC 2782, the label
//! `service` is optional.

use super::{Found, Name, Options, Question, address_record, below, host_name, is_asked_for};
use crate::{Host, Instance, InstanceId};
use hickory_proto::rr::rdata::{CNAME, SRV};
use hickory_proto::rr::{RData, Record, RecordType};
use rand::RngExt;
use rand::rngs::SmallRng;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct Services {
    /// The instances that are shown, by service. No service is empty.
    instances: BTreeMap<String, BTreeMap<InstanceId, Arc<Instance>>>,
    /// For the tag `v1.2`, `_NAME._v1.2` has the parents `_v1.2` and `2`. Each comes with the number of its uses.
    tag_parents: BTreeMap<String, usize>,
}

fn tag_parents(instance: &Instance) -> impl Iterator<Item = String> {
    instance.record.tags.iter().filter(|tag| tag.contains('.')).flat_map(|tag| {
        let ends = tag.match_indices('.').map(|(at, _)| tag[at + 1..].to_ascii_lowercase());
        ends.chain([format!("_{}", tag.to_ascii_lowercase())])
    })
}

/// Whether a name belongs to the services even if a zone of SkyDNS covers it too.
pub(super) fn is_reserved(labels: &[String]) -> bool {
    labels.last().is_some_and(|label| label == "service" || label == "addr")
}

impl Services {
    pub fn set(&mut self, id: &InstanceId, instance: Option<Arc<Instance>>) {
        for parent in instance.iter().flat_map(|instance| tag_parents(instance)) {
            *self.tag_parents.entry(parent).or_default() += 1;
        }
        let instances = self.instances.entry(id.service().to_owned()).or_default();
        let old = match instance {
            Some(instance) => instances.insert(id.clone(), instance),
            None => instances.remove(id),
        };
        if instances.is_empty() {
            self.instances.remove(id.service());
        }
        for parent in old.iter().flat_map(|instance| tag_parents(instance)) {
            if *self.tag_parents.entry(parent.clone()).and_modify(|uses| *uses -= 1).or_default() == 0 {
                self.tag_parents.remove(&parent);
            }
        }
    }

    /// `None` if the name does not exist. A name also exists if there are names below it, because resolvers that ask
    /// label by label would otherwise stop there (RFC 8020).
    pub fn find(
        &self,
        labels: &[String],
        question: &Question<'_>,
        options: &Options,
        random: &mut SmallRng,
    ) -> Option<Found> {
        let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
        let is_parent =
            || self.tag_parents.contains_key(&labels.strip_suffix(&["service"]).unwrap_or(&labels).join("."));
        self.find_records(&labels, question, options, random).or_else(|| is_parent().then(Found::default))
    }

    fn find_records(
        &self,
        labels: &[&str],
        question: &Question<'_>,
        options: &Options,
        random: &mut SmallRng,
    ) -> Option<Found> {
        let (service, tag) = match labels[..] {
            [] | ["service" | "addr"] => return Some(Found::default()),
            [tag] | [tag, "service"] if tag.starts_with('_') => return Some(Found::default()),
            [hex, "addr"] => {
                let address = Some(spelled_address(hex)?).filter(|address| is_asked_for(*address, question.kind));
                let answers = address.map(|address| address_record(question.name, options.ttl_secs, address));
                return Some(Found { answers: Vec::from_iter(answers), additionals: Vec::new() });
            }
            [service, first, ..] if service.starts_with('_') && first.starts_with('_') => {
                let tag = labels[1..].strip_suffix(&["service"]).unwrap_or(&labels[1..]).join(".");
                (&service[1..], if tag == "_tcp" { String::new() } else { tag[1..].to_owned() })
            }
            [ref tag @ .., service, "service"] => (service, tag.join(".")),
            _ => return None,
        };
        let all = self.instances.get(service)?;
        let has_tag = |instance: &&Instance| {
            tag.is_empty() || instance.record.tags.iter().any(|own| own.eq_ignore_ascii_case(&tag))
        };
        let instances: Vec<&Instance> = all.values().map(Arc::as_ref).filter(has_tag).collect();
        if instances.is_empty() {
            let (mut tags, end) = (all.values().flat_map(|instance| &instance.record.tags), format!(".{tag}"));
            return tags.any(|own| own.to_ascii_lowercase().ends_with(&end)).then(Found::default);
        }
        Some(match question.kind {
            RecordType::SRV => locations(instances, question, options, random),
            _ => {
                let mut answers = addresses(instances, question, options.ttl_secs, random);
                // Resolvers ask for A first, and would then look for the SRV records at the target of an alias.
                let is_for_locations = labels[0].starts_with('_');
                answers.retain(|record| !is_for_locations || record.record_type() != RecordType::CNAME);
                Found { answers, additionals: Vec::new() }
            }
        })
    }
}

fn addresses(
    mut instances: Vec<&Instance>,
    question: &Question<'_>,
    ttl_secs: u32,
    random: &mut SmallRng,
) -> Vec<Record> {
    // An alias can't coexist with other records or a second alias.
    let is_alias = instances.iter().all(|instance| matches!(instance.host, Host::Name(_)));
    instances
        .retain(|instance| is_alias || matches!(instance.host, Host::Address(own) if is_asked_for(own, question.kind)));
    let mut seen = BTreeSet::new();
    let record = |instance: &Instance| match &instance.host {
        Host::Address(address) => seen.insert(*address).then(|| address_record(question.name, ttl_secs, *address)),
        Host::Name(name) => {
            Some(Record::from_rdata(question.name.clone(), ttl_secs, RData::CNAME(CNAME(host_name(name)?))))
        }
    };
    shuffled(instances, random).filter_map(record).take(if is_alias { 1 } else { question.records_max }).collect()
}

fn locations(instances: Vec<&Instance>, question: &Question<'_>, options: &Options, random: &mut SmallRng) -> Found {
    let (mut found, mut targets) = (Found::default(), BTreeMap::<Name, BTreeSet<u16>>::new());
    for instance in shuffled(instances, random).take(question.records_max) {
        let target = match &instance.host {
            Host::Address(address) => below(&[&spell(*address), "addr"], &options.domain),
            Host::Name(name) => host_name(name),
        };
        let Some(target) = target else { continue };
        let ports = targets.entry(target.clone()).or_default();
        if let (Host::Address(address), true) = (&instance.host, ports.is_empty()) {
            found.additionals.push(address_record(&target, options.ttl_secs, *address));
        }
        if ports.insert(instance.port) {
            let location = RData::SRV(SRV::new(1, instance.weight, instance.port, target));
            found.answers.push(Record::from_rdata(question.name.clone(), options.ttl_secs, location));
        }
    }
    found
}

/// A weighted shuffle: each position goes to one of the remaining instances with a probability proportional to its
/// weight. To do that, each instance draws an exponential waiting time with its weight as the rate. The instances are
/// sorted lazily, so unused positions cost only that draw.
fn shuffled<'a>(instances: Vec<&'a Instance>, random: &mut SmallRng) -> impl Iterator<Item = &'a Instance> + use<'a> {
    // Non-negative floats sort in the same order as their bits.
    let mut draw = |instance: &Instance| (random.random::<f64>().ln().abs() / f64::from(instance.weight)).to_bits();
    let times = instances.iter().enumerate().map(|(index, instance)| std::cmp::Reverse((draw(instance), index)));
    let mut order: std::collections::BinaryHeap<_> = times.collect();
    std::iter::from_fn(move || order.pop().map(|next| instances[next.0.1]))
}

fn spell(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("{:08x}", address.to_bits()),
        IpAddr::V6(address) => format!("{:032x}", address.to_bits()),
    }
}

fn spelled_address(hex: &str) -> Option<IpAddr> {
    let bits = u128::from_str_radix(hex, 16).ok().filter(|_| !hex.starts_with('+'))?;
    match hex.len() {
        8 => Some(IpAddr::V4((bits as u32).into())),
        32 => Some(IpAddr::V6(bits.into())),
        _ => None,
    }
}
