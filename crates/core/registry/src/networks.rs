//! Lists of networks, and the rule for the addresses that checks may call.

use ipnet::IpNet;
use std::fmt;
use std::net::IpAddr;
use std::sync::LazyLock;

/// Addresses that lead to the member's own machine, to a cloud's metadata service, or through a translator to any IPv4
/// address. Permitting a wider network does not permit these: the operator must name a network that lies within them.
static SENSITIVE: LazyLock<Networks> = LazyLock::new(|| {
    let own = ["127.0.0.0/8", "::/96", "169.254.0.0/16", "fe80::/10"];
    let clouds = ["100.100.100.200", "168.63.129.16", "fd00:ec2::/32", "fd20:ce::254"];
    let translated = ["64:ff9b::/96", "64:ff9b:1::/48", "2002::/16"];
    Networks::parse(&[&own[..], &clouds, &translated].concat()).expect("invariant: these are networks")
});

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Networks(Vec<IpNet>);

impl Networks {
    /// Takes networks such as `10.0.0.0/8`, and single addresses.
    pub fn parse(words: &[impl AsRef<str>]) -> Result<Networks, String> {
        let network = |word: &str| {
            let network = word.parse().or_else(|_| word.parse::<IpAddr>().map(IpNet::from));
            let network = network.ok().or_else(|| padded_network(word));
            let network =
                network.ok_or_else(|| format!("{} is not a network such as 10.0.0.0/8", crate::quoted(word)))?;
            if network != network.trunc() {
                return Err(format!("{word} has bits beyond its prefix; the network is {}", network.trunc()));
            }
            Ok(network)
        };
        let words = words.iter().map(|word| word.as_ref().trim()).filter(|word| !word.is_empty());
        words.map(network).collect::<Result<_, _>>().map(Networks)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address.to_canonical()))
    }

    /// Fails unless a check may connect to the address.
    pub fn permit_check(&self, address: IpAddr) -> Result<(), String> {
        let address = address.to_canonical();
        // Linux treats the unspecified address as its own.
        let is_host = !address.is_unspecified()
            && !address.is_multicast()
            && !matches!(address, IpAddr::V4(v4) if v4.is_broadcast() || v4.octets()[0] == 0);
        let sensitive = SENSITIVE.0.iter().find(|range| range.contains(&address));
        let permits =
            |network: &IpNet| network.contains(&address) && sensitive.is_none_or(|range| range.contains(network));
        match sensitive {
            _ if is_host && self.0.iter().any(permits) => Ok(()),
            Some(range) if is_host && self.contains(address) => {
                Err(format!("{address} may be checked only if --service-check-networks has a network within {range}"))
            }
            _ => Err(format!("{address} is outside of --service-check-networks")),
        }
    }
}

/// An IPv4 network whose decimal numbers have leading zeros, such as `192.168.001.000/24`.
fn padded_network(word: &str) -> Option<IpNet> {
    let (address, prefix) = word.split_once('/')?;
    let octets: Vec<u8> = address.split('.').map(str::parse).collect::<Result<_, _>>().ok()?;
    IpNet::new(<[u8; 4]>::try_from(octets).ok()?.into(), prefix.parse().ok()?).ok()
}

impl fmt::Display for Networks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permits(networks: &[&str], address: &str) -> bool {
        Networks::parse(networks).unwrap().permit_check(address.parse().unwrap()).is_ok()
    }

    #[test]
    fn only_named_networks_are_permitted() {
        let networks = ["10.1.0.0/16", "192.0.2.7", "fd12::/16"];
        for address in ["10.1.0.0", "10.1.255.255", "::ffff:10.1.2.3", "192.0.2.7", "fd12::1"] {
            assert!(permits(&networks, address), "{address}");
            assert!(!permits(&[], address), "{address}");
        }
        for address in ["10.0.255.255", "10.2.0.0", "::ffff:10.2.0.0", "192.0.2.8", "fd13::1", "::10.1.2.3"] {
            assert!(!permits(&networks, address), "{address}");
        }
    }

    #[test]
    fn a_wide_network_leaves_out_what_is_sensitive() {
        let all = ["0.0.0.0/0", "::/0"];
        assert!(permits(&all, "192.0.2.1") && permits(&all, "2001:db8::1"));
        let sensitive = "127.0.0.1 ::1 ::ffff:127.0.0.1 169.254.169.254 fe80::1 fd00:ec2::254 64:ff9b::7f00:1";
        for address in sensitive.split(' ') {
            assert!(!permits(&all, address), "{address}");
            assert!(permits(&[address.trim_start_matches("::ffff:")], address), "{address}");
        }
        for address in ["0.0.0.0", "0.1.2.3", "::", "224.0.0.1", "255.255.255.255", "ff02::1"] {
            assert!(!permits(&[address], address), "{address}");
        }
    }

    #[test]
    fn leading_zeros_are_decimal() {
        assert_eq!(Networks::parse(&["010.020.000.000/16"]).unwrap().to_string(), "10.20.0.0/16");
    }

    #[test]
    fn a_mistyped_network_is_refused() {
        for word in ["10.0.0.5/8", "10.0.0.0/33", "10/8", "localhost", "*"] {
            assert!(Networks::parse(&[word]).is_err(), "{word}");
        }
    }
}
