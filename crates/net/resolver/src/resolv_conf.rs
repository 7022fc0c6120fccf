//! Parses `resolv.conf(5)`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

/// Further name servers and search domains are ignored, as in glibc.
const SERVERS_MAX: usize = 3;
const SEARCH_MAX: usize = 6;
const NDOTS_MAX: u32 = 15;

/// The settings of a stub resolver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvConf {
    /// In the order of the file. The local host if the file has none.
    pub servers: Vec<IpAddr>,
    /// The search domains, without a trailing dot.
    pub search: Vec<String>,
    /// Names with at least this many dots are first tried without a search domain.
    pub ndots: usize,
    /// The timeout of one query to one server. Never zero.
    pub timeout: Duration,
    /// How often the resolver tries all servers. Never zero.
    pub attempts: usize,
    /// Whether queries rotate among the servers.
    pub rotate: bool,
}

impl ResolvConf {
    /// Parses the text of the file and ignores invalid lines. If the file has no search domain, that is the domain of
    /// `host`, the local host name.
    pub fn parse(text: &str, host: &str) -> ResolvConf {
        let (parsed, _nonsense) = resolv_conf::Config::parse_with_errors(text.as_bytes());
        let mut servers: Vec<IpAddr> = parsed.nameservers.iter().map(IpAddr::from).collect();
        if servers.is_empty() {
            servers = vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        }
        servers.truncate(SERVERS_MAX);
        let given = parsed.get_search().is_some() || parsed.get_domain().is_some();
        let mut search: Vec<String> = parsed.get_last_search_or_domain().cloned().collect();
        if !given {
            search.extend(host.split_once('.').map(|(_, domain)| domain.to_owned()));
        }
        let mut search: Vec<String> =
            search.into_iter().map(|domain| domain.trim_end_matches('.').to_owned()).collect();
        search.retain(|domain| !domain.is_empty());
        search.truncate(SEARCH_MAX);
        ResolvConf {
            servers,
            search,
            ndots: parsed.ndots.min(NDOTS_MAX) as usize,
            timeout: Duration::from_secs(parsed.timeout.max(1).into()),
            attempts: parsed.attempts.max(1) as usize,
            rotate: parsed.rotate,
        }
    }

    /// The fully qualified names to try for `name`, in order, without a trailing dot.
    pub fn candidates(&self, name: &str) -> Vec<String> {
        if let Some(full) = name.strip_suffix('.') {
            return vec![full.to_owned()];
        }
        let suffixed = self.search.iter().map(|domain| format!("{name}.{domain}"));
        let plain = name.to_owned();
        if name.matches('.').count() >= self.ndots {
            std::iter::once(plain).chain(suffixed).collect()
        } else {
            suffixed.chain(std::iter::once(plain)).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_all_supported_directives() {
        let text = "# made by hand\nsearch 8.8.8.8 corp.example.\nnameserver 172.19.19.124\nnameserver fe80::1%eth0\nbogus\n\
                    options ndots:2 timeout:1 attempts:3 rotate\n";
        let conf = ResolvConf::parse(text, "m1.other.example");
        assert_eq!(conf.servers, ["172.19.19.124".parse::<IpAddr>().unwrap(), "fe80::1".parse().unwrap()]);
        assert_eq!(conf.search, ["8.8.8.8", "corp.example"]);
        assert_eq!((conf.ndots, conf.timeout, conf.attempts), (2, Duration::from_secs(1), 3));
        assert!(conf.rotate);
        assert_eq!(conf.candidates("a"), ["a.8.8.8.8", "a.corp.example", "a"]);
        assert_eq!(conf.candidates("a.b.c"), ["a.b.c", "a.b.c.8.8.8.8", "a.b.c.corp.example"]);
        assert_eq!(conf.candidates("a."), ["a"]);
    }

    #[test]
    fn defaults_to_the_local_name_servers() {
        let conf = ResolvConf::parse("", "m1.corp.example");
        assert_eq!(conf.servers, [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()]);
        assert_eq!(conf.search, ["corp.example"]);
        assert_eq!((conf.ndots, conf.timeout, conf.attempts), (1, Duration::from_secs(5), 2));
        assert!(ResolvConf::parse("search .", "m1.corp.example").search.is_empty());
    }
}
