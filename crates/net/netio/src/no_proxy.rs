//! `NO_PROXY` by the rules of Go's library: hosts that are reached without a proxy.

use std::net::IpAddr;

/// The hosts. `localhost` and loopback addresses are always included.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NoProxy(Vec<Rule>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Rule {
    Everything,
    Network {
        address: IpAddr,
        bits: u32,
    },
    Address {
        address: IpAddr,
        port: Option<String>,
    },
    /// `suffix` starts with a dot. `itself` includes the domain without a subdomain.
    Domain {
        suffix: String,
        itself: bool,
        port: Option<String>,
    },
}

impl NoProxy {
    /// Parses a comma-separated list. Invalid entries are ignored.
    pub fn parse(text: &str) -> NoProxy {
        NoProxy(text.split(',').filter_map(|entry| parse_rule(&entry.trim().to_ascii_lowercase())).collect())
    }

    /// Whether a host is reached without a proxy.
    pub fn matches(&self, host: &str, port: u16) -> bool {
        let host = host.trim().to_ascii_lowercase();
        let address = host.parse::<IpAddr>().ok().map(|address| address.to_canonical());
        host == "localhost"
            || address.is_some_and(|address| address.is_loopback())
            || self.0.iter().any(|rule| rule.matches(&host, address, port))
    }
}

fn parse_rule(entry: &str) -> Option<Rule> {
    if entry.is_empty() {
        return None;
    }
    if entry == "*" {
        return Some(Rule::Everything);
    }
    if let Some((address, bits)) = entry.split_once('/') {
        let address: IpAddr = address.parse().ok()?;
        let bits = bits.parse().ok().filter(|bits| *bits <= width(address))?;
        return Some(Rule::Network { address, bits });
    }
    let (host, port) = match entry.parse::<IpAddr>() {
        Ok(_) => (entry, None),
        Err(_) => split_port(entry),
    };
    let port = port.map(str::to_owned);
    if let Ok(address) = host.parse::<IpAddr>() {
        return Some(Rule::Address { address: address.to_canonical(), port });
    }
    let host = host.strip_prefix('*').filter(|rest| rest.starts_with('.')).unwrap_or(host);
    let itself = !host.starts_with('.');
    let suffix = if itself { format!(".{host}") } else { host.to_owned() };
    (suffix.len() > 1).then_some(Rule::Domain { suffix, itself, port })
}

/// Splits host and port. Removes the brackets of the host.
fn split_port(entry: &str) -> (&str, Option<&str>) {
    match entry.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host.trim_matches(['[', ']']), Some(port)),
        _ => (entry.trim_matches(['[', ']']), None),
    }
}

fn width(address: IpAddr) -> u32 {
    if address.is_ipv4() { 32 } else { 128 }
}

/// The bits of an address, aligned to the highest of 128 bits.
fn bits_of(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
        IpAddr::V6(address) => address.to_bits(),
    }
}

impl Rule {
    fn matches(&self, host: &str, of_host: Option<IpAddr>, of_port: u16) -> bool {
        let on_port = |port: &Option<String>| port.as_ref().is_none_or(|port| *port == of_port.to_string());
        match self {
            Rule::Everything => true,
            Rule::Network { address, bits } => of_host.is_some_and(|found| {
                let differ = bits_of(found) ^ bits_of(*address);
                found.is_ipv4() == address.is_ipv4() && differ.leading_zeros() >= *bits
            }),
            Rule::Address { address, port } => of_host == Some(*address) && on_port(port),
            Rule::Domain { suffix, itself, port } => {
                (host.ends_with(suffix.as_str()) || *itself && host == &suffix[1..]) && on_port(port)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected results are those of Go's library.
    #[test]
    fn hosts_match_as_in_go() {
        for (list, host, port, expected) in [
            ("", "localhost", 80, true),
            ("", "::1", 80, true),
            ("", "127.0.0.2", 80, true),
            ("", "10.0.0.1", 80, false),
            ("*", "10.0.0.1", 80, true),
            ("example.com", "example.com", 80, true),
            ("example.com", "a.example.com", 80, true),
            ("example.com", "badexample.com", 80, false),
            (".example.com", "example.com", 80, false),
            (".example.com", "a.example.com", 80, true),
            ("*.example.com", "a.example.com", 80, true),
            ("*.example.com", "example.com", 80, false),
            ("x, Example.COM:8080", "EXAMPLE.com", 8080, true),
            ("example.com:8080", "example.com", 80, false),
            ("10.0.0.0/8", "10.9.9.9", 80, true),
            ("10.0.0.0/8", "11.0.0.1", 80, false),
            ("10.0.0.0/33", "10.0.0.1", 80, false),
            ("0.0.0.0/0", "10.0.0.1", 80, true),
            ("0.0.0.0/0", "fd00::1", 80, false),
            ("fd00::/8", "fd12::1", 80, true),
            ("10.0.0.1", "10.0.0.1", 80, true),
            ("10.0.0.1:81", "10.0.0.1", 80, false),
            ("fd00::1", "fd00::1", 80, true),
            ("[fd00::1]:80", "fd00::1", 80, true),
            (".,:80,/", "a.example.com", 80, false),
        ] {
            assert_eq!(NoProxy::parse(list).matches(host, port), expected, "{list:?} {host}:{port}");
        }
    }
}
