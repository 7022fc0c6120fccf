//! Settings for connections to other members.

use ::peer::Dialing;
use config::{Config, Gate, Url};
use std::net::IpAddr;
use telemetry::logging::lines;

/// The timeouts and the local address of peer connections. Logs which URL the address comes from.
pub fn dialing(config: &Config) -> Dialing {
    let mut local_address = None;
    if config.gates.enabled(Gate::SetMemberLocalAddr) {
        let advertised = &config.initial_advertise_peer_urls;
        local_address = advertised_address(advertised);
        lines::local_address(advertised, local_address);
    }
    Dialing {
        read_timeout: config.raft_read_timeout,
        write_timeout: config.raft_write_timeout,
        local_address,
        ..Dialing::new(config.election_timeout)
    }
}

/// The first advertised host that is an address reachable from other machines.
fn advertised_address(urls: &[Url]) -> Option<IpAddr> {
    let hosts = urls.iter().filter_map(|url| url.host().parse().ok());
    hosts.into_iter().find(|address: &IpAddr| !address.is_loopback() && !address.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(urls: &[&str]) -> Option<String> {
        let urls: Vec<Url> = urls.iter().map(|url| usertext::parse_url(url).expect("a URL")).collect();
        advertised_address(&urls).map(|address| address.to_string())
    }

    #[test]
    fn the_first_address_reachable_from_other_machines_is_used() {
        assert_eq!(found(&["http://localhost:2380", "http://127.0.0.1:2380", "http://[::1]:2380"]), None);
        assert_eq!(found(&["http://0.0.0.0:2380", "http://db.example:2380"]), None);
        let urls = ["http://127.0.0.1:2380", "http://10.1.2.3:2380", "http://10.1.2.4:2380"];
        assert_eq!(found(&urls).as_deref(), Some("10.1.2.3"));
        assert_eq!(found(&["http://[fd00::7]:2380"]).as_deref(), Some("fd00::7"));
    }
}
