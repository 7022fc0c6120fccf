//! The limits that operators set at run time. They are ordinary keys under [`PREFIX`], so that every member has them,
//! also one of etcd, which ignores them. The applier keeps a parsed copy up to date.

use super::error::LimitError;
use super::limiter::{Limit, Limiter, PerCaller};
use super::prefix_map::PrefixMap;
pub use super::values::PrefixQuota;
use super::values::{check_lossless, check_numbers};
use bytes::Bytes;
use memory_budget::{Account, CallerId};
use mvcc::{Event, EventKind, Image, RangeQuery};
use proto::mvccpb::KeyValue;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use telemetry::logging;
use tokio::sync::watch;
use tokio::time::Instant;

pub const PREFIX: &[u8] = b"/quorate/limits/";
/// The first key after those with [`PREFIX`].
pub const PREFIX_END: &[u8] = b"/quorate/limits0";
/// The name of the limit for callers without one of their own.
pub(crate) const ANY_CALLER: &str = "*";

pub fn is_limit_key(key: &[u8]) -> bool {
    key.starts_with(PREFIX)
}

/// Whether a range has no other keys than those of limits.
pub fn has_only_limit_keys(key: &[u8], range_end: &[u8]) -> bool {
    is_limit_key(key) && range_end != [0] && range_end <= PREFIX_END
}

/// What a key is the limit of.
enum Subject<'a> {
    Caller(&'a str),
    Prefix(&'a [u8]),
    Quota(&'a [u8]),
}

impl Subject<'_> {
    fn of(key: &[u8]) -> Result<Subject<'_>, LimitError> {
        let under = |folder: &str| key.strip_prefix(PREFIX)?.strip_prefix(folder.as_bytes());
        let name = under("users/").and_then(|name| str::from_utf8(name).ok()).filter(|name| !name.is_empty());
        let subject = name.map(Subject::Caller).or(under("prefixes/").map(Subject::Prefix));
        subject.or(under("quotas/").map(Subject::Quota)).ok_or(LimitError::UnknownSubject)
    }
}

/// Fails with the reason if a key or its value is not a valid limit. This is stricter than the reading of stored
/// limits, which keep their meaning.
pub fn validate(key: &[u8], value: &[u8]) -> Result<(), LimitError> {
    let subject = Subject::of(key)?;
    check_numbers(value)?;
    match subject {
        Subject::Caller(name) => check_name(name).and_then(|()| Limit::parse(value).map(drop)),
        Subject::Prefix(_) => Limit::parse_for_prefix(value).map(drop),
        Subject::Quota(_) => PrefixQuota::parse(value).map(drop),
    }?;
    check_lossless(value)
}

/// Fails if a name is meant for callers that it would never match.
fn check_name(name: &str) -> Result<(), LimitError> {
    let address = |text: &str| text.trim_matches(['[', ']']).parse::<IpAddr>().ok().map(|ip| ip.to_canonical());
    if let Some(usual) = address(name).or(name.parse::<SocketAddr>().ok().map(|with_port| with_port.ip())) {
        return if usual.to_string() == name { Ok(()) } else { Err(LimitError::UnusualAddress(usual)) };
    }
    let begins_with_address = name.split_once(['/', ',', '-']).is_some_and(|(first, _)| address(first).is_some());
    if begins_with_address || name != ANY_CALLER && name.ends_with('*') {
        return Err(LimitError::Pattern);
    }
    if name.matches('.').count() == 3 && name.chars().all(|char| char.is_ascii_digit() || char == '.') {
        return Err(LimitError::BadAddress);
    }
    if name.trim() != name { Err(LimitError::BlankInName) } else { Ok(()) }
}

/// All limits at one revision. A limiter keeps its counts until its key changes.
#[derive(Clone, Default)]
pub struct Rules {
    callers: BTreeMap<Arc<str>, Arc<Limiter>>,
    any_caller: Option<Arc<PerCaller>>,
    pub prefixes: PrefixMap<Arc<Limiter>>,
    pub quotas: PrefixMap<PrefixQuota>,
    /// Keys that are ignored. Like keys with a lease, they can only come from a member of etcd or an older release.
    invalid: BTreeSet<Bytes>,
    leases: BTreeMap<Bytes, i64>,
}

impl Rules {
    pub fn of_caller(&self, caller: &CallerId, now: Instant) -> Option<Arc<Limiter>> {
        let own = match caller {
            CallerId::User(name) | CallerId::Certificate(name) => self.callers.get(name),
            CallerId::Address(_) | CallerId::Local => self.callers.get(caller.to_string().as_str()),
        };
        own.cloned().or_else(|| Some(self.any_caller.as_ref()?.of(caller, now)))
    }

    pub fn limits_connections(&self) -> bool {
        let named = self.callers.values().map(|limiter| &limiter.limit);
        named.chain(self.any_caller.iter().map(|any| &any.limit)).any(|limit| limit.connections.is_some())
    }

    /// Whether the revocation of this lease would delete a limit.
    pub fn uses_lease(&self, id: i64) -> bool {
        self.leases.values().any(|lease| *lease == id)
    }

    /// The number of keys in effect.
    pub fn valid_keys(&self) -> usize {
        self.callers.len() + usize::from(self.any_caller.is_some()) + self.prefixes.len() + self.quotas.len()
    }

    pub fn invalid_keys(&self) -> usize {
        self.invalid.len()
    }

    fn put(&mut self, kv: &KeyValue) {
        self.delete(&kv.key);
        // A copy, so that no page of the database stays in memory.
        let key = Bytes::copy_from_slice(&kv.key);
        if kv.lease != 0 {
            self.leases.insert(key.clone(), kv.lease);
        }
        if let Err(why) = Subject::of(&key).and_then(|subject| self.set(subject, Some(&kv.value))) {
            let name = String::from_utf8_lossy(&key).into_owned();
            logging::warn("ignored an invalid limit", &[("key", name.into()), ("error", why.to_string().into())]);
            self.invalid.insert(key);
        }
    }

    fn delete(&mut self, key: &[u8]) {
        self.invalid.remove(key);
        self.leases.remove(key);
        // This fails only for a key that was never in effect.
        let _invalid = Subject::of(key).and_then(|subject| self.set(subject, None));
    }

    fn set(&mut self, subject: Subject<'_>, value: Option<&[u8]>) -> Result<(), LimitError> {
        let limit = || value.map(Limit::parse).transpose();
        match subject {
            Subject::Caller(ANY_CALLER) => self.any_caller = limit()?.map(PerCaller::new),
            Subject::Caller(name) => drop(match limit()? {
                Some(limit) => self.callers.insert(name.into(), Limiter::new(limit)),
                None => self.callers.remove(name),
            }),
            Subject::Prefix(prefix) => self.prefixes.set(prefix, limit()?.map(Limiter::new)),
            Subject::Quota(prefix) => self.quotas.set(prefix, value.map(PrefixQuota::parse).transpose()?),
        }
        Ok(())
    }
}

/// The current [`Rules`]. Only the applier changes them, before the reply to the change leaves.
#[derive(Default)]
pub struct SharedRules {
    rules: watch::Sender<Arc<Rules>>,
    has_limiters: AtomicBool,
    has_quotas: AtomicBool,
}

impl SharedRules {
    /// Whether any caller or prefix has a limit of rate or concurrency. Takes no lock.
    pub fn has_limiters(&self) -> bool {
        self.has_limiters.load(Ordering::Acquire)
    }

    /// The limit on how many of a resource a caller may have; `of` selects the resource.
    pub fn count_max(&self, caller: &CallerId, of: fn(&Limit) -> Option<u64>) -> usize {
        let limiter = self.has_limiters().then(|| self.current().of_caller(caller, Instant::now())).flatten();
        limiter.and_then(|limiter| usize::try_from(of(&limiter.limit)?).ok()).unwrap_or(usize::MAX)
    }

    /// The caller's connection limit, if this connection exceeds it. The oldest connections are the ones within the
    /// limit.
    pub fn exceeded_connections(&self, account: &Account) -> Option<usize> {
        let max = self.has_limiters().then(|| self.count_max(&account.caller(), |limit| limit.connections))?;
        (max != usize::MAX && !account.is_among_oldest(max)).then_some(max)
    }

    /// Takes no lock.
    pub fn has_quotas(&self) -> bool {
        self.has_quotas.load(Ordering::Acquire)
    }

    pub fn current(&self) -> Arc<Rules> {
        self.rules.borrow().clone()
    }

    /// The current rules, and their later changes.
    pub fn subscribe(&self) -> watch::Receiver<Arc<Rules>> {
        self.rules.subscribe()
    }

    /// Reads all rules, at the start and after a snapshot was installed.
    pub fn load(&self, keys: &Image) -> mvcc::Result<()> {
        let query = RangeQuery { key: PREFIX.into(), range_end: PREFIX_END.into(), ..RangeQuery::default() };
        let (mut range, mut rules) = (keys.range(&query)?, Rules::default());
        while let Some(kv) = range.next_kv()? {
            rules.put(&kv);
        }
        self.publish(rules);
        Ok(())
    }

    /// Applies those of the events that change a limit.
    pub fn follow(&self, events: &[Event]) {
        let mut changes = events.iter().filter(|event| is_limit_key(&event.kv.key)).peekable();
        if changes.peek().is_none() {
            return;
        }
        let mut rules = Rules::clone(&self.current());
        for event in changes {
            match event.kind {
                EventKind::Put => rules.put(&event.kv),
                EventKind::Delete => rules.delete(&event.kv.key),
            }
        }
        self.publish(rules);
    }

    fn publish(&self, rules: Rules) {
        let (has_quotas, has_limiters) = (!rules.quotas.is_empty(), rules.valid_keys() > rules.quotas.len());
        self.rules.send_replace(Arc::new(rules));
        self.has_quotas.store(has_quotas, Ordering::Release);
        self.has_limiters.store(has_limiters, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kv(name: &str, value: &'static str, lease: i64) -> KeyValue {
        KeyValue { key: format!("/quorate/limits/{name}").into(), value: value.into(), lease, ..Default::default() }
    }

    #[test]
    fn a_caller_has_its_own_limit_or_else_the_general_one() {
        let (mut rules, now) = (Rules::default(), Instant::now());
        rules.put(&kv("users/10.0.0.1", r#"{"concurrent_requests": 1}"#, 0));
        rules.put(&kv("users/ann", "{}", 0));
        let (ann, bob) = (CallerId::User("ann".into()), CallerId::Certificate("bob".into()));
        assert!(rules.of_caller(&bob, now).is_none());
        rules.put(&kv("users/*", r#"{"concurrent_requests": 2}"#, 0));
        let max = |caller: &CallerId| rules.of_caller(caller, now).unwrap().limit.concurrent_requests;
        assert_eq!([&ann, &CallerId::Address([10, 0, 0, 1].into()), &bob].map(max), [None, Some(1), Some(2)]);
    }

    #[test]
    fn what_could_be_misread_is_refused() {
        let check = |name: &str, value: &str| {
            validate(format!("/quorate/limits/{name}").as_bytes(), value.as_bytes()).map_err(|error| error.to_string())
        };
        for name in ["10.0.0.0/8", "fd00::/8", "10.0.0.*", "team-*", "10.0.0.1-9", "10.0.0.1,10.0.0.2"] {
            assert!(check(&format!("users/{name}"), "{}").unwrap_err().contains("subnet or a pattern"), "{name}");
        }
        for (name, usual) in [("10.0.0.1:2379", "10.0.0.1"), ("[::1]", "::1"), ("::ffff:10.0.0.1", "10.0.0.1")] {
            assert_eq!(check(&format!("users/{name}"), "{}"), Err(format!("write the address as {usual}")));
        }
        for name in ["127.000.000.001", "10.0.0.", "10.0.0.256"] {
            assert!(check(&format!("users/{name}"), "{}").unwrap_err().contains("four numbers"), "{name}");
        }
        for name in ["*", "*.example.org", "system:node:a", "team/a", "::1", "10.0.0.1"] {
            assert_eq!(check(&format!("users/{name}"), "{}"), Ok(()), "{name}");
        }
        for value in [r#"{"keys": 10.000}"#, r#"{"keys": "10.000"}"#, r#"{"bytes": "10.000 kB"}"#] {
            assert!(check("quotas/a", value).unwrap_err().starts_with("10.000 can be read in two ways"), "{value}");
        }
        for number in ["0.001", "1.5", "1234.567", "1.2345", "10000"] {
            assert_eq!(check("users/a", &format!(r#"{{"reads_per_second": "{number}"}}"#)), Ok(()), "{number}");
        }
        assert_eq!(check("quotas/a", r#"{"keys": 1, "keys": 2}"#).unwrap_err(), r#"the field "keys" is there twice"#);
        for value in [r#"{"bytes": 0.5}"#, r#"{"bytes": "0.5"}"#] {
            assert_eq!(check("quotas/a", value).unwrap_err(), r#"bytes: 0.5 needs a unit, as in "0.5GiB""#);
        }
        assert_eq!(check("users/a", r#"{"reads_per_second": 10.000}"#), Ok(()));
        assert!(check("users/a", r#"{"reads_per_second": "10.000"}"#).is_err());
    }

    #[test]
    fn an_invalid_value_that_reached_the_store_replaces_the_limit_and_is_ignored() {
        let mut rules = Rules::default();
        rules.put(&kv("quotas//a/", r#"{"keys": 1}"#, 0));
        assert_eq!(rules.quotas.get(&b"/a/"[..]), Some(&PrefixQuota { bytes: None, keys: Some(1) }));
        let broken = kv("quotas//a/", "many", 7);
        rules.put(&broken);
        assert_eq!((rules.valid_keys(), rules.invalid_keys(), rules.uses_lease(7)), (0, 1, true));
        rules.delete(&broken.key);
        assert_eq!((rules.valid_keys(), rules.invalid_keys(), rules.uses_lease(7)), (0, 0, false));
    }
}
