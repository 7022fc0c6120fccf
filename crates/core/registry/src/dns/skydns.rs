//! Records in the layout of SkyDNS, by the rules of CoreDNS's plugin `etcd`. docs/services.md lists the differences.
//!
//! The path of a name has its labels in reverse: `org/example/web` for `web.example.org`.

use super::{Found, NAME_SERVER, Name, Question, address_record, below, host_name, is_asked_for};
use hickory_proto::rr::rdata::{CNAME, MX, NS, PTR, SRV, TXT};
use hickory_proto::rr::{RData, Record, RecordType};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use serde::Deserialize;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::ops::Bound;

pub(super) const SOA_TTL_SECS: u32 = 30;
const TTL_SECS_DEFAULT: u32 = 300;
const TEXT_BYTES_MAX: usize = 32 << 10;
/// The names that one question may look up while it follows aliases.
const LOOKUPS_MAX: usize = 64;
const CHAIN_MAX: usize = 10;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Fields {
    host: String,
    port: i32,
    priority: u16,
    weight: u32,
    text: String,
    mail: bool,
    ttl: u32,
    targetstrip: usize,
    group: String,
}

#[derive(Debug)]
enum Target {
    None,
    Address(IpAddr),
    Name(Name),
}

#[derive(Debug)]
struct Entry {
    /// With the defaults filled in.
    fields: Fields,
    target: Target,
    /// The name of its own key.
    name: Name,
}

impl Entry {
    fn read(path: &str, value: &[u8], lease_secs: Option<i64>) -> Result<Entry, String> {
        let wrong = |error: serde_json::Error| format!("the value is not a record of SkyDNS: {error}");
        // Go reads names of fields in any case, and takes null for a missing value.
        let object: Map<String, Value> = serde_json::from_slice(value).map_err(wrong)?;
        let given =
            object.into_iter().filter(|(_, value)| !value.is_null()).map(|(name, value)| (name.to_lowercase(), value));
        let mut fields: Fields = serde_json::from_value(Value::Object(given.collect())).map_err(wrong)?;
        if !(-1..=65535).contains(&fields.port) || fields.text.len() > TEXT_BYTES_MAX {
            return Err(format!("the port is above 65535, or the text has more than {TEXT_BYTES_MAX} bytes"));
        }
        let lease_secs = lease_secs.map(|secs| secs.clamp(30, 86_400) as u32);
        fields.ttl =
            lease_secs.into_iter().chain(Some(fields.ttl).filter(|ttl| *ttl > 0)).min().unwrap_or(TTL_SECS_DEFAULT);
        fields.priority = if fields.priority == 0 { 10 } else { fields.priority };
        fields.weight = if fields.weight == 0 { 100 } else { fields.weight };
        let target = match fields.host.parse::<IpAddr>() {
            _ if fields.host.is_empty() => Target::None,
            Ok(address) => Target::Address(address.to_canonical()),
            Err(_) => Target::Name(host_name(&fields.host).ok_or("the host is neither an address nor a name")?),
        };
        let name = Name::from_labels(path.trim_end_matches('/').rsplit('/').map(str::as_bytes));
        Ok(Entry { fields, target, name: name.map_err(|_| "the key is not a domain name")? })
    }

    fn record(&self, name: &Name, data: RData) -> Record {
        Record::from_rdata(name.clone(), self.fields.ttl, data)
    }

    /// The text that makes the entry a TXT record. external-dns records its ownership in the text of an alias, which
    /// remains an alias.
    fn text(&self, kind: RecordType) -> &[u8] {
        let is_note = kind != RecordType::TXT && self.fields.text.contains("heritage=external-dns");
        if is_note { b"" } else { self.fields.text.as_bytes() }
    }

    /// Whether the entry was written to be a record of this type. The layout has no other way to express these records,
    /// so the alias must not hide them.
    fn is_meant_as(&self, kind: RecordType, alias: &Entry) -> bool {
        match kind {
            // The text of a domain, beside its mail server or above the alias of one of its hosts.
            RecordType::TXT => {
                !self.fields.text.is_empty() && (alias.fields.mail || self.name.iter().len() < alias.name.iter().len())
            }
            RecordType::SRV => self.fields.port > 0 && self.fields.text.is_empty(),
            RecordType::MX => self.fields.mail && self.fields.text.is_empty(),
            // Reverse zones, and the lists of DNS-SD.
            RecordType::PTR => self.name.iter().any(|label| label == b"arpa" || label.starts_with(b"_")),
            _ => false,
        }
    }

    /// The name in SRV, MX and NS records.
    fn server(&self) -> Name {
        let name = if let Target::Name(name) = &self.target { name } else { &self.name };
        let kept = name.iter().len().checked_sub(self.fields.targetstrip).filter(|kept| *kept > 0);
        kept.map_or_else(|| name.clone(), |kept| name.trim_to(kept))
    }
}

#[derive(Debug, Default)]
pub(super) struct SkyDns {
    entries: BTreeMap<String, Entry>,
    invalid: BTreeSet<Vec<u8>>,
}

impl SkyDns {
    pub fn set(&mut self, path: &[u8], value: Option<&[u8]>, lease_secs: Option<i64>) -> Result<(), String> {
        let text = String::from_utf8_lossy(path);
        self.entries.remove(&*text);
        self.invalid.remove(path);
        let Some(value) = value else { return Ok(()) };
        let entry = Entry::read(&text, value, lease_secs).inspect_err(|_| {
            self.invalid.insert(path.to_vec());
        })?;
        self.entries.insert(text.into_owned(), entry);
        Ok(())
    }

    pub fn invalid_paths(&self) -> &BTreeSet<Vec<u8>> {
        &self.invalid
    }

    /// `None` if the name does not exist.
    pub fn find(&self, question: &Question<'_>, zone: &Name, zones: &[Name], random: &mut SmallRng) -> Option<Found> {
        let Question { name, kind, records_max } = *question;
        let own = |labels: &[&str]| below(labels, zone).and_then(|name| self.entries_of(&name, kind));
        let mut entries = match kind {
            RecordType::NS if name == zone => own(&NAME_SERVER)?,
            RecordType::A | RecordType::AAAA if name == zone => own(&["apex", "dns"]).or_else(|| own(&[]))?,
            _ => self.entries_of(name, kind)?,
        };
        let mut search =
            Search { store: self, zones, lookups_left: LOOKUPS_MAX, records_max, chain: vec![name.clone()] };
        if let Some((entry, target)) = search.alias(name, &entries)
            && !entries.iter().any(|other| other.is_meant_as(kind, entry))
        {
            let answers = vec![entry.record(name, RData::CNAME(CNAME(target.clone())))];
            return Some(Found { answers, additionals: Vec::new() });
        }
        if kind == RecordType::PTR {
            entries = self.entries.get(&labels(name)?.join("/")).into_iter().collect();
        }
        let mut weights = BTreeMap::<u16, f64>::new();
        for entry in entries.iter().filter(|_| kind == RecordType::SRV) {
            *weights.entry(entry.fields.priority).or_default() += f64::from(entry.fields.weight);
        }
        // If two entries give the same record, the first key wins, unless there are too many records and a random
        // choice is needed.
        if entries.len() > records_max {
            entries.shuffle(random);
        }
        let mut found = match kind {
            RecordType::A | RecordType::AAAA | RecordType::TXT | RecordType::PTR => {
                Found { answers: search.records(name, kind, &entries), additionals: Vec::new() }
            }
            RecordType::SRV | RecordType::MX => search.servers(question, &entries, &weights),
            RecordType::NS if name == zone => search.servers(question, &entries, &weights),
            _ => Found::default(),
        };
        let may_repeat = search.lookups_left < LOOKUPS_MAX || kind == RecordType::TXT;
        for records in [&mut found.answers, &mut found.additionals] {
            make_sets(records, may_repeat);
        }
        found.answers.shuffle(random);
        Some(found)
    }

    /// The entries below a name, or else its own. `None` if there is neither.
    fn entries_of(&self, name: &Name, kind: RecordType) -> Option<Vec<&Entry>> {
        let pattern = labels(name)?;
        let is_wildcard = |label: &String| label == "*" || label == "any";
        let fixed = &pattern[..pattern.iter().position(is_wildcard).unwrap_or(pattern.len())];
        let folder: String = fixed.iter().map(|label| format!("{label}/")).collect();
        let after = self.entries.range::<str, _>((Bound::Included(folder.as_str()), Bound::Unbounded));
        let mut found: Vec<_> = after.take_while(|(path, _)| path.starts_with(&folder)).collect();
        if found.is_empty() {
            found.push(self.entries.get_key_value(&fixed.join("/"))?);
        }
        found.retain(|(path, entry)| {
            let mut labels = path.split('/');
            pattern.iter().all(|wanted| labels.next().is_some_and(|label| is_wildcard(wanted) || label == wanted))
                && (!entry.fields.host.is_empty() || (kind == RecordType::TXT && !entry.fields.text.is_empty()))
        });
        Some(of_one_group(found.into_iter().map(|(_, entry)| entry).collect()))
    }
}

/// The records of one name and type have one TTL and no duplicates (RFC 2181, 5).
fn make_sets(records: &mut Vec<Record>, may_repeat: bool) {
    if may_repeat {
        let mut seen = HashSet::new();
        records.retain(|record| seen.insert((record.name.clone(), record.data.clone())));
        // The address in a key is listed under the name of that key, even if the keys below it make that name an alias.
        let is_alias = |record: &Record| record.record_type() == RecordType::CNAME;
        let taken: HashSet<Name> =
            records.iter().filter(|record| !is_alias(record)).map(|it| it.name.clone()).collect();
        records.retain(|record| !is_alias(record) || !taken.contains(&record.name));
    }
    if records.windows(2).all(|pair| pair[0].ttl == pair[1].ttl) {
        return;
    }
    let set_of = |record: &Record| (record.name.clone(), record.record_type());
    let mut lowest = HashMap::<_, u32>::new();
    for record in &*records {
        lowest.entry(set_of(record)).and_modify(|ttl| *ttl = record.ttl.min(*ttl)).or_insert(record.ttl);
    }
    records.iter_mut().for_each(|record| record.ttl = lowest[&set_of(record)]);
}

/// `None` if a label would be mistaken for several labels.
fn labels(name: &Name) -> Option<Vec<String>> {
    let label = |label: &[u8]| (!label.contains(&b'/')).then(|| String::from_utf8_lossy(label).to_ascii_lowercase());
    name.iter().rev().map(label).collect()
}

/// If the entries with the shortest names agree on a group, those of other groups are left out.
fn of_one_group(mut entries: Vec<&Entry>) -> Vec<&Entry> {
    let depth = entries.iter().map(|entry| entry.name.iter().len()).min();
    let mut groups =
        entries.iter().filter(|entry| Some(entry.name.iter().len()) == depth).map(|entry| &entry.fields.group);
    if let Some(group) = groups.next().filter(|group| !group.is_empty())
        && groups.all(|other| other.is_empty() || other == group)
    {
        entries.retain(|entry| entry.fields.group.is_empty() || entry.fields.group == *group);
    }
    entries
}

/// The work on one question.
struct Search<'a> {
    store: &'a SkyDns,
    zones: &'a [Name],
    lookups_left: usize,
    records_max: usize,
    /// The names that lead to the current one.
    chain: Vec<Name>,
}

impl Search<'_> {
    fn is_served(&self, name: &Name) -> bool {
        self.zones.iter().any(|zone| zone.zone_of(name))
    }

    /// The single alias of a name, which applies to all record types. A name with an address has none, and neither has
    /// the top of a zone (RFC 2181, 10.1). If there are several targets outside the zones, the first is used.
    fn alias<'e>(&self, name: &Name, entries: &[&'e Entry]) -> Option<(&'e Entry, &'e Name)> {
        let mut aliases = Vec::new();
        for entry in entries {
            match &entry.target {
                Target::Name(target) if entry.text(RecordType::CNAME).is_empty() => aliases.push((*entry, target)),
                Target::Address(_) => return None,
                _ => {}
            }
        }
        let first = *aliases.first().filter(|_| !self.zones.contains(name))?;
        let is_single = aliases.iter().all(|(_, target)| *target == first.1);
        (is_single || !aliases.iter().any(|(_, target)| self.is_served(target))).then_some(first)
    }

    fn records(&mut self, name: &Name, kind: RecordType, entries: &[&Entry]) -> Vec<Record> {
        let (mut records, mut addresses) = (Vec::new(), BTreeSet::new());
        for entry in entries {
            match (&entry.target, kind, entry.text(kind)) {
                _ if records.len() >= self.records_max => break,
                (Target::Address(address), ..) if is_asked_for(*address, kind) && addresses.insert(*address) => {
                    records.push(address_record(name, entry.fields.ttl, *address));
                }
                (Target::Name(target), RecordType::PTR, _) => {
                    records.push(entry.record(name, RData::PTR(PTR(target.clone()))))
                }
                (Target::Name(_) | Target::None, RecordType::TXT, text @ [_, ..]) => {
                    let text = TXT::try_new(text.chunks(255)).expect("invariant: an entry's text fits into a record");
                    records.push(entry.record(name, RData::TXT(text)));
                }
                // It can't be an alias, so the name gets the records of the target.
                (Target::Name(target), _, []) => {
                    let followed = self.follow(target, kind).into_iter().filter(|record| record.record_type() == kind);
                    let own = |record: Record| {
                        Record::from_rdata(name.clone(), record.ttl.min(entry.fields.ttl), record.data)
                    };
                    records.extend(followed.map(own));
                }
                _ => {}
            }
        }
        records
    }

    fn follow(&mut self, name: &Name, kind: RecordType) -> Vec<Record> {
        if !self.is_served(name) || self.lookups_left == 0 || self.chain.len() > CHAIN_MAX || self.chain.contains(name)
        {
            return Vec::new();
        }
        self.lookups_left -= 1;
        self.chain.push(name.clone());
        let store = self.store;
        let entries = store.entries_of(name, kind).unwrap_or_default();
        let records = match self.alias(name, &entries) {
            Some((entry, target)) => {
                let alias = entry.record(name, RData::CNAME(CNAME(target.clone())));
                let followed = self.follow(target, kind);
                // The client's resolver follows an alias that leaves the zones.
                (!followed.is_empty() || !self.is_served(target)).then_some(alias).into_iter().chain(followed).collect()
            }
            None => self.records(name, kind, &entries),
        };
        self.chain.pop();
        records
    }

    /// SRV, MX or NS records, and the addresses of their servers. `weights` has the sum for each priority.
    fn servers(&mut self, question: &Question<'_>, entries: &[&Entry], weights: &BTreeMap<u16, f64>) -> Found {
        let (mut found, mut seen, mut addresses, mut followed) =
            (Found::default(), BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for entry in entries {
            let (Fields { priority, weight, mail, ttl, .. }, server) = (&entry.fields, entry.server());
            let (data, port) = match (question.kind, u16::try_from(entry.fields.port)) {
                _ if found.answers.len().max(found.additionals.len()) >= self.records_max => break,
                // A text makes it a TXT record, unless it has an address.
                _ if matches!(entry.target, Target::Name(_)) && !entry.fields.text.is_empty() => continue,
                (RecordType::SRV, Ok(port)) => {
                    let percent = (100.0 / weights[priority] * f64::from(*weight)) as u16;
                    (RData::SRV(SRV::new(*priority, percent.max(1), port, server.clone())), port)
                }
                (RecordType::MX, _) if *mail => (RData::MX(MX::new(*priority, server.clone())), 0),
                (RecordType::NS, _) if matches!(entry.target, Target::Address(_)) => (RData::NS(NS(server.clone())), 0),
                _ => continue,
            };
            match &entry.target {
                Target::Address(address) if addresses.insert((server.clone(), *address)) => {
                    found.additionals.push(address_record(&server, *ttl, *address));
                }
                Target::Name(_) if followed.insert(server.clone()) => {
                    found.additionals.extend(
                        [RecordType::A, RecordType::AAAA].into_iter().flat_map(|kind| self.follow(&server, kind)),
                    );
                }
                _ => {}
            }
            // A name may come several times, with other priorities and weights.
            let rank = match (&entry.target, &data) {
                (Target::Name(_), RData::SRV(location)) => Some((location.priority, location.weight)),
                (_, RData::MX(exchange)) => Some((exchange.preference, 0)),
                _ => None,
            };
            if seen.insert((server, port, rank)) {
                found.answers.push(entry.record(question.name, data));
            }
        }
        found
    }
}
