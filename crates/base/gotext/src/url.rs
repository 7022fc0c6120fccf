//! URLs, parsed like Go's `net/url` and with its error messages.

use std::fmt;

/// A URL to listen on, to advertise or to connect to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Url {
    /// `http`, `https`, `unix` or `unixs`.
    pub scheme: String,
    /// The part between `//` and the path: `host:port`, or for Unix sockets the first segment of the path.
    pub authority: String,
    /// In URLs of flags, only Unix sockets have a path.
    pub path: String,
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.scheme, self.authority, self.path)
    }
}

impl Url {
    /// Whether the scheme is `https` or `unixs`.
    pub fn is_tls(&self) -> bool {
        matches!(self.scheme.as_str(), "https" | "unixs")
    }

    /// The path of a Unix socket; `None` for other schemes.
    pub fn socket_path(&self) -> Option<String> {
        self.scheme.starts_with("unix").then(|| format!("{}{}", self.authority, self.path))
    }

    /// The host without brackets; may be empty.
    pub fn host(&self) -> &str {
        split_host_port(&self.authority).map_or(self.authority.as_str(), |(host, _)| host)
    }

    /// The port, which need not be a valid number.
    pub fn port(&self) -> Option<&str> {
        split_host_port(&self.authority).map(|(_, port)| port)
    }

    /// Parses a URL with any scheme, host and path. Query and fragment are dropped.
    pub fn parse_any(text: &str) -> Result<Url, String> {
        split_url(text).map_err(|why| format!("parse {}: {why}", crate::quote(text)))
    }
}

/// Returns the host of `host:port`, `[host]:port` or `host`, without brackets.
pub fn strip_port(authority: &str) -> &str {
    if let Some(rest) = authority.strip_prefix('[') {
        return rest.split(']').next().unwrap_or(rest);
    }
    match authority.rsplit_once(':') {
        Some((name, _)) if !name.contains(':') => name,
        _ => authority,
    }
}

/// Returns host and port. `None` if there is no port, or if an IPv6 address has no brackets.
pub fn split_host_port(authority: &str) -> Option<(&str, &str)> {
    if let Some(rest) = authority.strip_prefix('[') {
        let (host, after) = rest.split_once(']')?;
        return Some((host, after.strip_prefix(':')?));
    }
    let (host, port) = authority.rsplit_once(':')?;
    (!host.contains(':')).then_some((host, port))
}

/// Parses a URL like Go's `url.Parse`; the scheme may be missing. The error is only the reason, without the text.
pub fn split_url(text: &str) -> Result<Url, String> {
    if text.bytes().any(|b| b < 0x20 || b == 0x7f) {
        return Err("net/url: invalid control character in URL".into());
    }
    let (scheme, rest) = split_scheme(text)?;
    let rest = rest.split(['?', '#']).next().unwrap_or(rest);
    let Some(rest) = rest.strip_prefix("//") else {
        return without_authority(scheme, rest);
    };
    let end = rest.find('/').unwrap_or(rest.len());
    let (authority, path) = rest.split_at(end);
    let authority = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    check_authority(authority)?;
    Ok(Url { scheme, authority: authority.into(), path: path.into() })
}

fn without_authority(scheme: String, rest: &str) -> Result<Url, String> {
    let first = rest.split('/').next().unwrap_or(rest);
    if scheme.is_empty() && first.contains(':') {
        return Err("first path segment in URL cannot contain colon".into());
    }
    Ok(Url { scheme, authority: String::new(), path: rest.into() })
}

fn split_scheme(text: &str) -> Result<(String, &str), String> {
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' => {}
            b'0'..=b'9' | b'+' | b'-' | b'.' if at > 0 => {}
            b':' if at == 0 => return Err("missing protocol scheme".into()),
            b':' => return Ok((text[..at].to_ascii_lowercase(), &text[at + 1..])),
            _ => break,
        }
    }
    Ok((String::new(), text))
}

fn check_authority(authority: &str) -> Result<(), String> {
    if let Some(bad) = authority.chars().find(|c| matches!(c, ' ' | '"' | '\\' | '^' | '`' | '{' | '|' | '}')) {
        return Err(format!("invalid character {} in host name", crate::quote(&bad.to_string())));
    }
    if let Some(at) = authority.find('%').filter(|_| !authority.starts_with('[')) {
        let escape: String = authority[at..].chars().take(3).collect();
        return Err(format!("invalid URL escape {}", crate::quote(&escape)));
    }
    let port = match authority.strip_prefix('[') {
        Some(rest) => rest.split_once(']').ok_or("missing ']' in host")?.1,
        None => authority.rfind(':').map_or("", |at| &authority[at..]),
    };
    let digits = port.strip_prefix(':').unwrap_or(port);
    if !port.is_empty() && (!port.starts_with(':') || !digits.bytes().all(|b| b.is_ascii_digit())) {
        return Err(format!("invalid port {} after host", crate::quote(port)));
    }
    Ok(())
}
