//! Compares URLs that may spell one address differently. Members store URLs as they were given, because their IDs are
//! derived from that text.

use std::net::{Ipv6Addr, SocketAddr};

/// The URL with the usual form of its IP address, or with its host name in lower case.
pub fn canonical_url(url: &str) -> String {
    let Some((scheme @ ("http" | "https"), authority)) = url.split_once("://") else { return url.to_owned() };
    // The standard library doesn't parse a zone that has a name.
    if let Some((host, zone_and_port)) = authority.split_once('%')
        && let Ok(address) = host.trim_start_matches('[').parse::<Ipv6Addr>()
    {
        return format!("{scheme}://[{address}%{zone_and_port}");
    }
    let Ok(mut address) = authority.parse::<SocketAddr>() else { return url.to_ascii_lowercase() };
    address.set_ip(address.ip().to_canonical());
    format!("{scheme}://{address}")
}

/// Finds a URL in a list, in any spelling. Host names are not resolved.
pub fn find_url<'a>(urls: &'a [String], wanted: &str) -> Option<&'a String> {
    let wanted = canonical_url(wanted);
    urls.iter().find(|url| canonical_url(url) == wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_spellings_of_one_address_are_equal() {
        for (left, right, is_same) in [
            ("http://[FD00:0:0:0:0:0:0:A]:1", "http://[fd00::a]:1", true),
            ("http://[::ffff:10.0.0.1]:01", "http://10.0.0.1:1", true),
            ("https://M1.example:1", "https://m1.example:1", true),
            ("https://[fd00::a]:1", "http://[fd00::a]:1", false),
            ("http://[fd00::a]:1", "http://[fd00::a]:2", false),
            ("http://[fe80::1%251]:1", "http://[fe80::1%252]:1", false),
            ("http://[FE80:0::1%25eth0]:1", "http://[fe80::1%25eth0]:1", true),
            ("unix://A:1", "unix://a:1", false),
        ] {
            assert_eq!(find_url(&[left.to_owned()], right).is_some(), is_same, "{left} {right}");
        }
    }
}
