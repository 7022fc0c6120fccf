//! Compares certificates with host names by the rules of Go's library. Only subject alternative names count, not the
//! common name.

use std::net::IpAddr;

use crate::certificate::Certificate;
use crate::error::CertError;

/// Checks that a certificate is valid for a host name or address. An address may be enclosed in brackets.
pub fn check_host(certificate: &Certificate, host: &str) -> Result<(), CertError> {
    let names = &certificate.names;
    let address = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    let found = match address.parse::<IpAddr>() {
        Ok(address) => names.ips.iter().any(|ip| ip.to_canonical() == address.to_canonical()),
        Err(_) => names.dns.iter().any(|pattern| matches(pattern, host)),
    };
    if found { Ok(()) } else { Err(CertError::WrongName(mismatch_text(certificate, host, address))) }
}

fn mismatch_text(certificate: &Certificate, host: &str, address: &str) -> String {
    let names = &certificate.names;
    let valid: Vec<String> = if address.parse::<IpAddr>().is_ok() {
        if names.ips.is_empty() {
            return format!("cannot validate certificate for {host} because it doesn't contain any IP SANs");
        }
        names.ips.iter().map(ToString::to_string).collect()
    } else if !names.present && is_host(certificate.common_name(), false) {
        return "certificate relies on legacy Common Name field, use SANs instead".to_owned();
    } else {
        names.dns.clone()
    };
    if valid.is_empty() {
        return format!("certificate is not valid for any names, but wanted to match {host}");
    }
    format!("certificate is valid for {}, not {host}", valid.join(", "))
}

/// Whether a host name matches a DNS name or wildcard of a certificate.
pub(super) fn matches(pattern: &str, host: &str) -> bool {
    if !is_host(host, false) || !is_host(pattern, true) {
        // Invalid host names match if they are equal.
        return !pattern.is_empty() && !host.is_empty() && pattern.eq_ignore_ascii_case(host);
    }
    let host = host.strip_suffix('.').unwrap_or(host);
    let (host, pattern): (Vec<&str>, Vec<&str>) = (host.split('.').collect(), pattern.split('.').collect());
    host.len() == pattern.len()
        && pattern
            .iter()
            .zip(&host)
            .enumerate()
            .all(|(index, (part, label))| (index == 0 && *part == "*") || part.eq_ignore_ascii_case(label))
}

/// Whether this is a valid host name. A pattern may start with `*`, and must not end with a dot.
fn is_host(text: &str, pattern: bool) -> bool {
    let text = if pattern { text } else { text.strip_suffix('.').unwrap_or(text) };
    if text.is_empty() || text == "*" {
        return false;
    }
    text.split('.').enumerate().all(|(index, label)| {
        let star = pattern && index == 0 && label == "*";
        let letters =
            |(at, byte): (usize, u8)| byte.is_ascii_alphanumeric() || byte == b'_' || (byte == b'-' && at != 0);
        star || (!label.is_empty() && label.bytes().enumerate().all(letters))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_matches_one_label() {
        for (pattern, host) in [
            ("a.example.com", "A.Example.com"),
            ("a.example.com", "a.example.com."),
            ("*.example.com", "b.example.com"),
            ("under_score", "under_score"),
            ("odd name", "odd name"),
        ] {
            assert!(matches(pattern, host), "{pattern} {host}");
        }
        for (pattern, host) in [
            ("*.example.com", "example.com"),
            ("*.example.com", "a.b.example.com"),
            ("a.*.com", "a.b.com"),
            ("*", "a"),
            ("f*.example.com", "foo.example.com"),
            ("a.example.com.", "a.example.com"),
            ("", ""),
        ] {
            assert!(!matches(pattern, host), "{pattern} {host}");
        }
    }
}
