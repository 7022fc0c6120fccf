//! Names of services and instances, their keys, and addresses.

use crate::quoted;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

pub const PREFIX: &str = "/quorate/services/";
const HEARTBEAT: &str = "/heartbeat";
const LABEL_BYTES_MAX: usize = 63;
const HOST_BYTES_MAX: usize = 253;

/// `SERVICE/ID`. Both are labels of DNS names. The order is that of the keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InstanceId(Arc<str>);

impl InstanceId {
    pub fn new(service: &str, id: &str) -> Result<InstanceId, String> {
        check_name("service name", service)?;
        check_name("instance ID", id)?;
        Ok(InstanceId(format!("{service}/{id}").into()))
    }

    pub fn parse(path: &str) -> Result<InstanceId, String> {
        let (service, id) = path.split_once('/').ok_or_else(|| format!("the key is not {PREFIX}SERVICE/ID"))?;
        InstanceId::new(service, id)
    }

    /// Parses an ID that a user has typed. An address stands for the default ID of an instance with that address.
    pub fn typed_id(word: &str) -> Result<String, String> {
        match split_address(word)? {
            (host, Some(port)) => Ok(InstanceId::default_id(&Host::parse(host)?, port)),
            (_, None) => Ok(word.to_owned()),
        }
    }

    /// The ID of an instance that was registered without one, such as `10-0-0-5-8080`.
    pub fn default_id(host: &Host, port: u16) -> String {
        let text = format!("{host}-{port}");
        let label = text.replace(['.', ':'], "-");
        // `a.b` and `a-b` are different hosts, and must not replace each other.
        let is_ambiguous = matches!(host, Host::Name(name) if name.contains('-') && name.contains('.'));
        if !is_ambiguous && check_name("", &label).is_ok() {
            return label;
        }
        let start = label.trim_start_matches(['-', '_']);
        format!("{}-{:08x}", &start[..start.len().min(LABEL_BYTES_MAX - 9)], crate::hash(&[text.as_bytes()]) as u32)
    }

    pub fn service(&self) -> &str {
        self.0.split_once('/').map_or("", |(service, _)| service)
    }

    pub fn id(&self) -> &str {
        self.0.split_once('/').map_or("", |(_, id)| id)
    }

    pub fn path(&self) -> &str {
        &self.0
    }

    pub fn key(&self) -> String {
        format!("{PREFIX}{self}")
    }

    /// The key that lives on a lease for as long as a TTL check passes.
    pub fn heartbeat_key(&self) -> String {
        format!("{PREFIX}{self}{HEARTBEAT}")
    }
}

impl fmt::Display for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A key under [`PREFIX`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Key {
    Instance(InstanceId),
    Heartbeat(InstanceId),
}

impl Key {
    pub fn parse(key: &[u8]) -> Result<Key, String> {
        let path = String::from_utf8_lossy(key.strip_prefix(PREFIX.as_bytes()).unwrap_or_default());
        match path.strip_suffix(HEARTBEAT).filter(|instance| instance.contains('/')) {
            Some(instance) => InstanceId::parse(instance).map(Key::Heartbeat),
            None => InstanceId::parse(&path).map(Key::Instance),
        }
    }
}

/// Key and `range_end` of an instance; without an ID, those of a service; without a name, those of all services.
pub fn key_range(service: &str, id: &str) -> (String, String) {
    // `0` follows `/`.
    match (service, id) {
        ("", _) => (PREFIX.to_owned(), format!("{}0", PREFIX.trim_end_matches('/'))),
        (_, "") => (format!("{PREFIX}{service}/"), format!("{PREFIX}{service}0")),
        _ => (format!("{PREFIX}{service}/{id}"), String::new()),
    }
}

pub fn check_name(what: &str, name: &str) -> Result<(), String> {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let is_valid = name.len() <= LABEL_BYTES_MAX
        && name.bytes().next().is_some_and(is_plain)
        && name.bytes().all(|byte| is_plain(byte) || b"-_".contains(&byte));
    if is_valid {
        return Ok(());
    }
    Err(format!(
        "the {what} {} must have 1 to 63 lower-case letters, digits, '-' or '_', and begin with a letter or digit",
        quoted(name)
    ))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Host {
    Address(IpAddr),
    /// In lower case, without a final dot.
    Name(String),
}

impl Host {
    pub fn parse(text: &str) -> Result<Host, String> {
        if let Ok(address) = text.parse::<IpAddr>().map(|address| address.to_canonical()) {
            if address.is_unspecified() {
                return Err(format!("nobody can connect to the address {text}; name the one that clients use"));
            }
            return Ok(Host::Address(address));
        }
        let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        let is_label = |label: &str| {
            (1..=LABEL_BYTES_MAX).contains(&label.len())
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        // `10.0.0.256` is a mistyped address.
        let ends_in_number = name.rsplit('.').next().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
        if name.len() > HOST_BYTES_MAX || !name.split('.').all(is_label) || ends_in_number {
            return Err(format!("{} is neither an IP address nor a host name", quoted(text)));
        }
        Ok(Host::Name(name))
    }

    /// `HOST:PORT`, with brackets around an IPv6 address.
    pub fn with_port(&self, port: u16) -> String {
        match self {
            Host::Address(IpAddr::V6(address)) => format!("[{address}]:{port}"),
            other => format!("{other}:{port}"),
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Host::Address(address) => address.fmt(f),
            Host::Name(name) => name.fmt(f),
        }
    }
}

/// Splits `HOST:PORT`, `[ADDRESS]:PORT` or a host alone. The host is not checked, and may be empty.
pub fn split_address(text: &str) -> Result<(&str, Option<u16>), String> {
    let wrong = || format!("the address {} is not HOST:PORT or [IPV6]:PORT, with a port from 1 to 65535", quoted(text));
    let (host, rest) = match text.strip_prefix('[') {
        Some(inner) => inner.split_once(']').ok_or_else(wrong)?,
        None => text.split_at(text.find(':').unwrap_or(text.len())),
    };
    if rest.is_empty() {
        return Ok((host, None));
    }
    let port = rest.strip_prefix(':').and_then(|port| port.parse().ok()).filter(|port| *port > 0);
    Ok((host, Some(port.ok_or_else(wrong)?)))
}

/// Names of services. A name that ends with `*` matches all names with that prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceFilter(Vec<String>);

impl ServiceFilter {
    pub fn parse(words: &[String]) -> Result<ServiceFilter, String> {
        let words = words.iter().map(|word| word.trim()).filter(|word| !word.is_empty());
        let checked = |word: &str| match word {
            "*" => Ok(word.to_owned()),
            _ => check_name("service name", word.strip_suffix('*').unwrap_or(word)).map(|()| word.to_owned()),
        };
        words.map(checked).collect::<Result<_, _>>().map(ServiceFilter)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, service: &str) -> bool {
        self.0.iter().any(|word| word.strip_suffix('*').map_or(word == service, |start| service.starts_with(start)))
    }
}

impl fmt::Display for ServiceFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_name_their_instance() {
        let id = InstanceId::new("web", "heartbeat").unwrap();
        assert_eq!(Key::parse(id.key().as_bytes()), Ok(Key::Instance(id.clone())));
        assert_eq!(Key::parse(id.heartbeat_key().as_bytes()), Ok(Key::Heartbeat(id)));
        for path in ["web", "web/", "Web/a", "web/a/b", "_web/a", "web/a.b", "/a"] {
            assert!(Key::parse(format!("{PREFIX}{path}").as_bytes()).is_err(), "{path}");
        }
    }

    #[test]
    fn default_ids_are_valid_and_distinct() {
        let long = ["a".repeat(63), "b".repeat(63)].join(".");
        let hosts = ["10.0.0.5", "::1", "fd00::1", "a.b", "a-b.c", "a.b-c", "_x", &long, &format!("{long}.c")];
        let ids = hosts.map(|host| InstanceId::default_id(&Host::parse(host).unwrap(), 80));
        assert_eq!(ids[0], "10-0-0-5-80");
        ids.iter().for_each(|id| check_name("ID", id).unwrap());
        assert_eq!(std::collections::BTreeSet::from(ids).len(), hosts.len());
    }

    #[test]
    fn addresses_are_split_and_checked() {
        assert_eq!(split_address("[::1]:80"), Ok(("::1", Some(80))));
        assert_eq!(split_address("db"), Ok(("db", None)));
        for text in ["::1:80", "a:0", "a:65536", "a:", "[::1", "http://a:80"] {
            assert!(split_address(text).is_err(), "{text}");
        }
        assert_eq!(Host::parse("DB.Example."), Ok(Host::Name("db.example".into())));
        for text in ["", "0.0.0.0", "::", "10.0.0.256", "2130706433", "a b", "a..b", "u@h"] {
            assert!(Host::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_filter_matches_names_and_beginnings() {
        let filter = ServiceFilter::parse(&["web".into(), " team-*".into()]).unwrap();
        assert_eq!(["web", "web2", "team-a", "db"].map(|name| filter.contains(name)), [true, false, true, false]);
        assert!(!ServiceFilter::default().contains("web"));
        assert!(ServiceFilter::parse(&[" ".into()]).unwrap().is_empty());
        assert!(!filter.is_empty());
        assert!(ServiceFilter::parse(&["*-a".into()]).is_err());
    }
}
