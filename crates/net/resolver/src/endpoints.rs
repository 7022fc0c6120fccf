//! Finds the client endpoints of a cluster in the SRV records `_etcd-client-ssl._tcp` and `_etcd-client._tcp` of a
//! domain.

use crate::StubResolver;

/// An endpoint from an SRV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// `https://host:port` for records of `_etcd-client-ssl`, `http://host:port` for those of `_etcd-client`.
    pub url: String,
    /// Clients try lower values first.
    pub priority: u16,
    /// Its share among the endpoints of the same priority.
    pub weight: u16,
}

impl Endpoint {
    pub fn is_secured(&self) -> bool {
        self.url.starts_with("https:")
    }
}

impl StubResolver {
    /// Looks up the endpoints of `domain`, those with TLS first. `service` is the suffix of the service names, and may
    /// be empty. Fails only if both services have no records.
    pub async fn endpoints(&self, domain: &str, service: &str) -> Result<Vec<Endpoint>, String> {
        let suffix = if service.is_empty() { String::new() } else { format!("-{service}") };
        let (mut found, mut errors) = (Vec::new(), Vec::new());
        for (kind, scheme) in [("-ssl", "https"), ("", "http")] {
            match self.srv_records(&format!("_etcd-client{kind}{suffix}._tcp.{domain}")).await {
                Ok(records) => found.extend(records.into_iter().map(|record| Endpoint {
                    url: format!("{scheme}://{}:{}", record.target.trim_end_matches('.'), record.port),
                    priority: record.priority,
                    weight: record.weight,
                })),
                Err(error) => errors.push(error.to_string()),
            }
        }
        if found.is_empty() { Err(format!("dns lookup errors: {}", errors.join(" and "))) } else { Ok(found) }
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use super::*;
    use crate::ResolvConf;

    const HEADER_BYTES: usize = 12;
    const SRV: [u8; 10] = [0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60];

    /// Starts a name server for `_etcd-client-ssl._tcp.example` and `_etcd-client-x._tcp.example`, and returns its
    /// port.
    fn name_server() -> u16 {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket");
        let port = socket.local_addr().expect("it is bound").port();
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((len, from)) = socket.recv_from(&mut query) {
                let name = parse_name(&query[HEADER_BYTES..len]);
                let end = HEADER_BYTES + name.len() + 2 + 4;
                let target = match name.as_str() {
                    "_etcd-client-ssl._tcp.example" => Some(("safe", 1)),
                    "_etcd-client-x._tcp.example" => Some(("open", 2)),
                    _ => None,
                };
                let (code, answers) = if target.is_some() { (0x80, 1) } else { (0x83, 0) };
                let mut answer =
                    [&query[..2], &[0x81, code, 0, 1, 0, answers, 0, 0, 0, 0], &query[HEADER_BYTES..end]].concat();
                if let Some((host, port)) = target {
                    answer.extend(SRV);
                    answer.extend([0, 12, 0, 3, 0, 7, 0, port, 4]);
                    answer.extend([host.as_bytes(), &[0]].concat());
                }
                socket.send_to(&answer, from).expect("it is sent");
            }
        });
        port
    }

    fn parse_name(mut name: &[u8]) -> String {
        let mut parts = Vec::new();
        while let Some((len @ 1.., rest)) = name.split_first() {
            let (label, rest) = rest.split_at(usize::from(*len));
            parts.push(String::from_utf8_lossy(label).into_owned());
            name = rest;
        }
        parts.join(".")
    }

    #[test]
    fn finds_tls_and_plaintext_endpoints() {
        let resolver =
            StubResolver::new(ResolvConf::parse("nameserver 127.0.0.1", "h"), "", name_server()).expect("a resolver");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let found = |domain, service| {
            let found = runtime.block_on(resolver.endpoints(domain, service));
            found.map(|found| found.into_iter().map(|one| (one.is_secured(), one.url)).collect::<Vec<_>>())
        };
        assert_eq!(found("example", ""), Ok(vec![(true, "https://safe:1".to_owned())]));
        assert_eq!(found("example", "x"), Ok(vec![(false, "http://open:2".to_owned())]));
        let ranked = runtime.block_on(resolver.endpoints("example", "")).expect("a record");
        assert_eq!((ranked[0].priority, ranked[0].weight), (3, 7));
        let [secured, plain] = ["-ssl", ""].map(|kind| format!("lookup _etcd-client{kind}._tcp.none: no such host"));
        assert_eq!(found("none", ""), Err(format!("dns lookup errors: {secured} and {plain}")));
    }
}
