//! Name constraints: the names for which an authority may issue certificates.

use std::net::IpAddr;

use super::host_names::matches;
use crate::certificate::{Certificate, NameConstraints, Subtrees};
use crate::error::CertError;

impl NameConstraints {
    /// The number of comparisons that [`NameConstraints::check`] needs for a certificate.
    pub(crate) fn comparisons(&self, certificate: &Certificate) -> usize {
        let names = &certificate.names;
        let both = |count: fn(&Subtrees) -> usize| count(&self.permitted) + count(&self.excluded);
        names.dns.len() * both(|t| t.dns.len())
            + names.ips.len() * both(|t| t.ips.len())
            + names.emails.len() * both(|t| t.emails.len())
            + names.uris.len() * both(|t| t.uris.len())
    }

    /// Checks all names of a certificate.
    pub(crate) fn check(&self, certificate: &Certificate) -> Result<(), CertError> {
        let names = &certificate.names;
        for name in &names.emails {
            let (_, domain) =
                name.rsplit_once('@').ok_or_else(|| not_permitted("cannot parse", "email address", name))?;
            let matches_constraint = |mailbox: &String| match mailbox.contains('@') {
                true => same_mailbox(mailbox, name),
                false => in_domain(mailbox, domain),
            };
            self.check_name("email address", name, |t| &t.emails, matches_constraint)?;
        }
        for name in &names.dns {
            self.check_name("DNS name", name, |t| &t.dns, |base| in_domain(base, name))?;
            // A wildcard must not match an excluded name.
            let covers = |base: &String| name.starts_with("*.") && matches(name, base);
            if self.excluded.dns.iter().any(covers) {
                return Err(not_permitted("is excluded by a constraint", "DNS name", name));
            }
        }
        for name in &names.uris {
            let host = uri_host(name);
            if !(self.permitted.uris.is_empty() && self.excluded.uris.is_empty()) && host.is_none() {
                return Err(not_permitted("cannot be matched against constraints", "URI", name));
            }
            self.check_name("URI", name, |t| &t.uris, |base| host.is_some_and(|host| in_domain(base, host)))?;
        }
        for address in &names.ips {
            let bytes = match address {
                IpAddr::V4(four) => four.octets().to_vec(),
                IpAddr::V6(six) => six.octets().to_vec(),
            };
            self.check_name("IP address", &address.to_string(), |t| &t.ips, |base| in_network(base, &bytes))?;
        }
        Ok(())
    }

    fn check_name<T>(
        &self,
        kind: &str,
        name: &str,
        constraints_in: impl Fn(&Subtrees) -> &Vec<T>,
        matches: impl Fn(&T) -> bool,
    ) -> Result<(), CertError> {
        if constraints_in(&self.excluded).iter().any(&matches) {
            return Err(not_permitted("is excluded by a constraint", kind, name));
        }
        if !constraints_in(&self.permitted).is_empty() && !constraints_in(&self.permitted).iter().any(&matches) {
            return Err(not_permitted("is not permitted by any constraint", kind, name));
        }
        Ok(())
    }
}

fn not_permitted(why: &str, kind: &str, name: &str) -> CertError {
    CertError::NotPermitted(format!("{kind} {name:?} {why}"))
}

/// Whether a name is equal to or below a domain. If the domain starts with a dot, only names below it match.
fn in_domain(base: &str, name: &str) -> bool {
    let (base, below) = base.strip_prefix('.').map_or((base, false), |rest| (rest, true));
    if base.is_empty() {
        return true;
    }
    let name = name.as_bytes();
    let Some(start) = name.len().checked_sub(base.len()) else { return false };
    let ends = name[start..].eq_ignore_ascii_case(base.as_bytes());
    ends && match start {
        0 => !below,
        _ => name[start - 1] == b'.',
    }
}

/// Compares mailboxes. The domain is case-insensitive, the local part is not.
fn same_mailbox(one: &str, other: &str) -> bool {
    match (one.rsplit_once('@'), other.rsplit_once('@')) {
        (Some((local, domain)), Some((other_local, other_domain))) => {
            local == other_local && domain.eq_ignore_ascii_case(other_domain)
        }
        _ => false,
    }
}

/// The host of a URI. `None` if there is none, or if it is an address.
fn uri_host(uri: &str) -> Option<&str> {
    let rest = uri.split_once("://")?.1;
    let authority = rest.split(['/', '?', '#']).next()?;
    let authority = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    let host = if authority.starts_with('[') { return None } else { authority.split(':').next()? };
    (!host.is_empty() && host.parse::<IpAddr>().is_err()).then_some(host)
}

fn in_network(base: &[u8], address: &[u8]) -> bool {
    let (network, mask) = base.split_at(base.len() / 2);
    network.len() == address.len()
        && address.iter().zip(network.iter().zip(mask)).all(|(own, (net, mask))| own & mask == net & mask)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_compared_with_constraints() {
        for (base, name) in [("", "x"), ("b.c", "b.C"), ("b.c", "a.b.c"), (".b.c", "a.b.c")] {
            assert!(in_domain(base, name), "{base} {name}");
        }
        for (base, name) in [("b.c", "ab.c"), (".b.c", "b.c"), ("b.c", "c")] {
            assert!(!in_domain(base, name), "{base} {name}");
        }
        assert!(in_network(&[10, 0, 0, 0, 255, 0, 0, 0], &[10, 9, 8, 7]));
        assert!(!in_network(&[10, 0, 0, 0, 255, 0, 0, 0], &[11, 9, 8, 7]));
        assert!(!in_network(&[10, 0, 0, 0, 255, 0, 0, 0], &[0; 16]));
        assert_eq!(
            (uri_host("http://u@h.x:1/p"), uri_host("urn:x"), uri_host("http://1.2.3.4/")),
            (Some("h.x"), None, None)
        );
    }
}
