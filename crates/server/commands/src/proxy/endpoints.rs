//! Finds the endpoints of a cluster: from flags, or from the SRV records of a domain.

use std::io;
use std::net::{IpAddr, SocketAddr};

use cli::exit::Exit;
use cli::{TypedFlag, Values};
use resolver::Endpoint;
use tls::{Connector, Settings};
use tokio::net::TcpStream;

use super::refused;
use discovery::StubResolver;
use telemetry::logging;

/// The timeout for the TLS handshake with an endpoint.
const HANDSHAKE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// The flags that `gateway` and `grpc-proxy` share.
pub const DOMAIN: TypedFlag<String> =
    TypedFlag::new("discovery-srv", "", "DNS domain whose SRV records list the endpoints");
pub const SERVICE: TypedFlag<String> = TypedFlag::new("discovery-srv-name", "", "suffix of the SRV service name");
pub const INSECURE: TypedFlag<bool> = TypedFlag::new(
    "insecure-discovery",
    "false",
    "accept endpoints from SRV records without TLS or without verifying their certificates",
);

/// The endpoints from the flag `listed`, or from DNS. Endpoints from DNS must have a certificate for the domain, signed
/// by an authority in the file `ca`, unless `--insecure-discovery` is set. If none has, the listed ones are used.
pub async fn endpoints(flags: &Values, listed: TypedFlag<Vec<String>>, ca: &str) -> Result<Vec<Endpoint>, Exit> {
    let domain = flags.get(DOMAIN);
    let given = usertext::split_endpoints(flags.get(listed)).into_iter();
    let given: Vec<Endpoint> = given.map(|url| Endpoint { url, priority: 0, weight: 0 }).collect();
    if domain.is_empty() {
        return Ok(given);
    }
    let resolver = StubResolver::system().map_err(refused)?;
    let found = resolver.endpoints(domain, flags.get(SERVICE)).await.map_err(refused)?;
    let shown = |found: &[Endpoint]| found.iter().map(|found| found.url.clone()).collect::<Vec<_>>();
    let fields = [("discovery-srv", domain.into()), ("endpoints", shown(&found).into())];
    logging::info("discovered cluster from SRV", &fields);
    if flags.get(INSECURE) {
        return Ok(found);
    }
    let settings = Settings { trusted_ca: ca.into(), server_name: domain.to_owned(), ..Settings::default() };
    let connector = Connector::new(&settings, &[b"h2"]).map_err(refused)?;
    let mut secure = Vec::new();
    for found in found {
        match check(&found.url, &connector).await {
            Ok(()) => secure.push(found),
            Err(why) => {
                let fields = [("endpoint", found.url.into()), ("error", why.to_string().into())];
                logging::warn("ignored a discovered endpoint that is not secure", &fields);
            }
        }
    }
    if secure.is_empty() {
        logging::warn("no discovered endpoint is secure; using --endpoints", &[("endpoints", shown(&given).into())]);
        return Ok(given);
    }
    Ok(secure)
}

async fn check(endpoint: &str, connector: &Connector) -> io::Result<()> {
    let address = endpoint
        .strip_prefix("https://")
        .ok_or_else(|| io::Error::other("its SRV record is for a service without TLS"))?;
    let connected = async {
        let plain = TcpStream::connect(address).await?;
        connector.connect(address, plain).await.map(drop)
    };
    tokio::time::timeout(HANDSHAKE_TIMEOUT, connected).await.map_err(|_elapsed| io::Error::other("i/o timeout"))?
}

/// Splits `host:port`. The host may be in brackets.
pub fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = gotext::split_host_port(address)?;
    Some((host, port.parse().ok()?))
}

/// The addresses of a host. An empty host means all addresses of this machine.
pub async fn addresses(resolver: &StubResolver, host: &str, port: u16) -> Option<Vec<SocketAddr>> {
    if host.is_empty() {
        return Some(vec![SocketAddr::new(IpAddr::from([0, 0, 0, 0]), port)]);
    }
    let found = resolver.addresses(host).await.ok()?;
    Some(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_split_into_host_and_port() {
        assert_eq!(host_and_port("h:1"), Some(("h", 1)));
        assert_eq!(host_and_port("[::1]:1"), Some(("::1", 1)));
        assert_eq!(host_and_port(":1"), Some(("", 1)));
        for wrong in ["h", "::1:1", "h:x", "h:70000", ""] {
            assert_eq!(host_and_port(wrong), None, "{wrong}");
        }
    }
}
