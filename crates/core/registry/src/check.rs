//! A health check in two forms: as the user specifies it, and as it is run.

use crate::names::{Host, split_address};
use crate::quoted;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

const SECOND_MS: u64 = 1000;
const DAY_MS: u64 = 86_400 * SECOND_MS;
const INTERVAL_MS_DEFAULT: u64 = 10 * SECOND_MS;
const TIMEOUT_MS_DEFAULT: u64 = 2 * SECOND_MS;
const FAILURES_DEFAULT: u32 = 2;
const THRESHOLD_MAX: u32 = 100;
const TARGET_BYTES_MAX: usize = 2048;
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');

/// Empty texts and zeros stand for the defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CheckSpec {
    pub target: String,
    #[serde(skip_serializing_if = "is_default")]
    pub interval: String,
    #[serde(skip_serializing_if = "is_default")]
    pub timeout: String,
    #[serde(skip_serializing_if = "is_default")]
    pub failures: u32,
    #[serde(skip_serializing_if = "is_default")]
    pub successes: u32,
    #[serde(skip_serializing_if = "is_default")]
    pub deregister_after: String,
    #[serde(skip_serializing_if = "is_default")]
    pub tls_skip_verify: bool,
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    pub probe: Probe,
    pub interval_ms: u64,
    pub timeout_ms: u64,
    /// Results in a row that change the state.
    pub failures: u32,
    pub successes: u32,
    pub deregister_after_ms: Option<u64>,
    pub skips_verification: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    Call(Endpoint),
    /// The instance sends heartbeats.
    Ttl {
        secs: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Tcp,
    Http,
    Grpc,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub protocol: Protocol,
    pub is_tls: bool,
    pub host: Host,
    pub port: u16,
    /// Begins with `/`. For gRPC, the name of the service follows.
    pub path: String,
}

impl Check {
    /// `host` and `port` are those of the instance.
    pub fn parse(spec: &CheckSpec, host: &Host, port: u16) -> Result<Check, String> {
        let probe = match spec.target.strip_prefix("ttl:") {
            Some(ttl) => ttl_probe(ttl, spec)?,
            None => Probe::Call(Endpoint::parse(&spec.target, host, port)?),
        };
        if spec.tls_skip_verify && !matches!(probe, Probe::Call(Endpoint { is_tls: true, .. })) {
            return Err("only https and grpcs checks have a certificate to skip".to_owned());
        }
        if spec.failures.max(spec.successes) > THRESHOLD_MAX {
            return Err(format!("the check's failures and successes must be from 1 to {THRESHOLD_MAX}"));
        }
        let is_ttl = matches!(probe, Probe::Ttl { .. });
        let interval_ms = millis("interval", &spec.interval, SECOND_MS..=DAY_MS)?;
        let interval_ms = interval_ms.unwrap_or(if is_ttl { SECOND_MS } else { INTERVAL_MS_DEFAULT });
        let timeout_ms = millis("timeout", &spec.timeout, 10..=interval_ms.min(60 * SECOND_MS))?;
        Ok(Check {
            probe,
            interval_ms,
            // Two members may run the check one after the other, and both should finish within the interval.
            timeout_ms: timeout_ms.unwrap_or(TIMEOUT_MS_DEFAULT.min(interval_ms / 2)),
            failures: if spec.failures == 0 && !is_ttl { FAILURES_DEFAULT } else { spec.failures.max(1) },
            successes: spec.successes.max(1),
            deregister_after_ms: millis("time until deregistration", &spec.deregister_after, SECOND_MS..=365 * DAY_MS)?,
            skips_verification: spec.tls_skip_verify,
        })
    }
}

fn ttl_probe(ttl: &str, spec: &CheckSpec) -> Result<Probe, String> {
    if !spec.interval.is_empty() || !spec.timeout.is_empty() || spec.failures != 0 || spec.successes != 0 {
        return Err("a TTL check has no interval, timeout, failures or successes".to_owned());
    }
    let ttl_ms = millis("TTL", ttl, SECOND_MS..=365 * DAY_MS)?.ok_or("a TTL check needs a time, such as ttl:30s")?;
    Ok(Probe::Ttl { secs: ttl_ms.div_ceil(SECOND_MS) })
}

fn millis(what: &str, text: &str, range: RangeInclusive<u64>) -> Result<Option<u64>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let nanos = gotext::parse_duration(text)
        .map_err(|_| format!("the check's {what} {} must be a number with the unit ms, s, m or h", quoted(text)))?;
    let found = u64::try_from(nanos / 1_000_000).ok();
    found.filter(|ms| range.contains(ms)).map(Some).ok_or_else(|| {
        let [min, max] = [range.start(), range.end()].map(|ms| gotext::format_duration(i128::from(*ms) * 1_000_000));
        format!("the check's {what} {} must be a duration from {min} to {max}", quoted(text))
    })
}

impl Endpoint {
    /// Parses `SCHEME`, `SCHEME:/PATH` or `SCHEME://[HOST][:PORT]/PATH`. Omitted parts come from the instance, except
    /// that an HTTP URL with a host defaults to the standard port.
    fn parse(target: &str, own_host: &Host, own_port: u16) -> Result<Endpoint, String> {
        let wrong = || {
            let forms =
                "http:/PATH, https:/PATH, tcp, grpc, grpcs, ttl:DURATION, or a URL such as http://HOST:PORT/PATH";
            format!("the check {} is none of {forms}", quoted(target))
        };
        if target.len() > TARGET_BYTES_MAX
            || !target.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>`".contains(&byte))
        {
            return Err(format!("the check {} is too long, or has characters that a URL must escape", quoted(target)));
        }
        let (scheme, rest) = target.split_once(':').unwrap_or((target, ""));
        let (protocol, is_tls, usual_port) = match scheme.to_ascii_lowercase().as_str() {
            "tcp" => (Protocol::Tcp, false, own_port),
            "http" => (Protocol::Http, false, 80),
            "https" => (Protocol::Http, true, 443),
            "grpc" => (Protocol::Grpc, false, own_port),
            "grpcs" => (Protocol::Grpc, true, own_port),
            _ => return Err(wrong()),
        };
        let rest = rest.split_once('#').map_or(rest, |(before, _)| before);
        let (authority, path) = match rest.strip_prefix("//") {
            Some(rest) => rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len())),
            None if rest.is_empty() || rest.starts_with('/') => ("", rest),
            None => return Err(wrong()),
        };
        if protocol == Protocol::Tcp && !path.is_empty() {
            return Err(wrong());
        }
        let (host, port) = match split_address(authority)? {
            ("", port) => (own_host.clone(), port.unwrap_or(own_port)),
            (host, port) => (Host::parse(host)?, port.unwrap_or(usual_port)),
        };
        Ok(Endpoint { protocol, is_tls, host, port, path: format!("/{}", path.strip_prefix('/').unwrap_or(path)) })
    }

    /// Fails if no call could ever be sent to this host. Records that were already stored with such a host stay valid.
    pub fn check_sendable(&self) -> Result<(), String> {
        let Host::Name(name) = &self.host else { return Ok(()) };
        let is_refused = |label: &str| label.starts_with('-') || (self.is_tls && label.ends_with('-'));
        if name.split('.').any(is_refused) {
            return Err(format!(
                "the host {} can't be checked: a part of it begins or ends with a hyphen",
                quoted(name)
            ));
        }
        Ok(())
    }

    /// The endpoint to which the `Location` header of a response points.
    pub fn redirected(&self, location: &str) -> Result<Endpoint, String> {
        let scheme = if self.is_tls { "https" } else { "http" };
        let own = format!("{scheme}://{}", self.host.with_port(self.port));
        let file = self.path.split_once('?').map_or(self.path.as_str(), |(file, _)| file);
        let url = match location.find([':', '/', '?']).map(|at| location.split_at(at)) {
            Some((_, rest)) if rest.starts_with(':') => location.to_owned(),
            Some(("", rest)) if rest.starts_with("//") => format!("{scheme}:{location}"),
            Some(("", rest)) if rest.starts_with('/') => format!("{own}{location}"),
            Some(("", _)) => format!("{own}{file}{location}"),
            _ => format!("{own}{}/{location}", file.rsplit_once('/').map_or("", |(folder, _)| folder)),
        };
        // Servers send spaces and non-ASCII letters unescaped, and browsers escape them.
        let url = utf8_percent_encode(&url, ESCAPED).to_string();
        let next = Endpoint::parse(&url, &self.host, self.port).ok().filter(|next| next.protocol == Protocol::Http);
        let next = next.ok_or_else(|| format!("the redirect to {} is not a URL of HTTP", quoted(location)))?;
        Ok(Endpoint { path: without_dot_segments(&next.path), ..next })
    }
}

/// RFC 3986, 5.2.4.
fn without_dot_segments(path: &str) -> String {
    let (file, query) = path.split_at(path.find('?').unwrap_or(path.len()));
    let mut kept = Vec::new();
    for segment in file.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(kept.pop()),
            _ => kept.push(segment),
        }
    }
    kept.extend((file.ends_with("/.") || file.ends_with("/..")).then_some(""));
    format!("/{}{query}", kept.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(json: &str) -> Result<Check, String> {
        Check::parse(&serde_json::from_str(json).unwrap(), &Host::Name("own".into()), 8080)
    }

    fn endpoint(target: &str) -> Result<Endpoint, String> {
        Endpoint::parse(target, &Host::Name("own".into()), 8080)
    }

    fn text(endpoint: Endpoint) -> String {
        let tls = if endpoint.is_tls { "+tls" } else { "" };
        format!("{:?}{tls} {}{}", endpoint.protocol, endpoint.host.with_port(endpoint.port), endpoint.path)
    }

    #[test]
    fn targets_take_what_they_lack_from_the_instance() {
        for (target, wanted) in [
            ("tcp", "Tcp own:8080/"),
            ("tcp://:22", "Tcp own:22/"),
            ("http:/health?full=1#x", "Http own:8080/health?full=1"),
            ("https://other/health", "Http+tls other:443/health"),
            ("http://[::1]:81?a", "Http [::1]:81/?a"),
            ("grpcs:/pkg.Cart", "Grpc+tls own:8080/pkg.Cart"),
        ] {
            assert_eq!(endpoint(target).map(text).as_deref(), Ok(wanted));
        }
        for target in ["", "/health", "http:health", "tcp:/a", "script:/bin/true", "http:/a\r\nb", "http://u:p@h/"] {
            assert!(endpoint(target).is_err(), "{target}");
        }
    }

    #[test]
    fn redirects_are_resolved() {
        let from = endpoint("https:/a/b?q").unwrap();
        for (location, wanted) in [
            ("/c", "Http+tls own:8080/c"),
            ("c?u=http://x", "Http+tls own:8080/a/c?u=http://x"),
            ("./c", "Http+tls own:8080/a/c"),
            ("../../c/..?d/../e f", "Http+tls own:8080/?d/../e%20f"),
            ("?r", "Http+tls own:8080/a/b?r"),
            ("//other/c", "Http+tls other:443/c"),
            ("http://other:1", "Http other:1/"),
        ] {
            assert_eq!(from.redirected(location).map(text).as_deref(), Ok(wanted));
        }
        assert!(from.redirected("tcp://other:22").is_err() && from.redirected("file:///a").is_err());
    }

    #[test]
    fn times_have_defaults_and_bounds() {
        let times = |json| parse(json).map(|check| (check.interval_ms, check.timeout_ms, check.failures));
        assert_eq!(times(r#"{"target":"tcp"}"#), Ok((10_000, 2000, 2)));
        assert_eq!(times(r#"{"target":"tcp","interval":"1s","failures":1}"#), Ok((1000, 500, 1)));
        assert_eq!(parse(r#"{"target":"ttl:1.5s"}"#).unwrap().probe, Probe::Ttl { secs: 2 });
        for (json, cause) in [
            (r#"{"target":"tcp","interval":"10"}"#, "interval \"10\" must be a number with the unit"),
            (r#"{"target":"tcp","interval":"25h"}"#, "must be a duration from 1s to 24h"),
            (r#"{"target":"tcp","timeout":"11s"}"#, "from 10ms to 10s"),
            (r#"{"target":"tcp","deregister_after":"-1h"}"#, "deregistration"),
            (r#"{"target":"tcp","tls_skip_verify":true}"#, "certificate"),
            (r#"{"target":"ttl:"}"#, "needs a time"),
            (r#"{"target":"ttl:5s","failures":3}"#, "has no interval"),
        ] {
            assert!(parse(json).unwrap_err().contains(cause), "{json}: {:?}", parse(json));
        }
    }
}
