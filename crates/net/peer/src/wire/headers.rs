//! HTTP headers of the peer protocol.

use http::header::{HeaderValue, USER_AGENT};
use http::{HeaderMap, HeaderName};
use proto::peer::Program;
use state::Version;

use crate::config::{Identity, MIN_CLUSTER_VERSION};

pub(crate) const SERVER_FROM: HeaderName = HeaderName::from_static("x-server-from");
pub(crate) const SERVER_VERSION: HeaderName = HeaderName::from_static("x-server-version");
pub(crate) const MIN_CLUSTER: HeaderName = HeaderName::from_static("x-min-cluster-version");
pub(crate) const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");
pub(crate) const RAFT_TO: HeaderName = HeaderName::from_static("x-raft-to");
pub(crate) const PEER_URLS: HeaderName = HeaderName::from_static("x-peerurls");
/// Not part of etcd's protocol. In a response to a lease request, it shows that the sender is a member of Quorate. Its
/// value means nothing.
pub(crate) const REQUESTS_AHEAD: HeaderName = HeaderName::from_static("x-quorate-requests-ahead");
/// Not part of etcd's protocol. A request for a stream has the value 1 if its sender agrees to raft's shortcuts.
pub(crate) const SHORTCUTS: HeaderName = HeaderName::from_static("x-quorate-shortcuts");
/// Not part of etcd's protocol. A request for a stream has the value 1 if its sender is [`Program::Current`]. Other
/// requests to `/raft`, and the response that opens a stream, may have it too.
pub(crate) const BOUND_PROPOSALS: HeaderName = HeaderName::from_static("x-quorate-bound-proposals");
/// Release 0.4.0 makes a probe large with this header, and expects it back.
pub(crate) const PADDING: HeaderName = HeaderName::from_static("x-quorate-padding");
/// The version of senders that don't report one.
const DEFAULT_VERSION: Version = Version::new(2, 0);

/// The headers of all requests to `/raft` paths.
pub(crate) fn sender_headers(identity: &Identity) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(SERVER_FROM, id(identity.member));
    headers.insert(SERVER_VERSION, version(identity.version));
    headers.insert(MIN_CLUSTER, version(MIN_CLUSTER_VERSION));
    headers.insert(CLUSTER_ID, id(identity.cluster));
    headers.insert(BOUND_PROPOSALS, 1.into());
    // Peer URLs are valid header values, because they were validated when they were set. They need not be ASCII.
    if let Ok(urls) = HeaderValue::from_bytes(identity.peer_urls.join(",").as_bytes()) {
        headers.insert(PEER_URLS, urls);
    }
    headers
}

/// What the sender of a request for a stream says about itself.
#[derive(Clone, Copy, Debug)]
pub struct StreamRequest<'a> {
    pub cluster_id: u64,
    pub from: u64,
    pub to: u64,
    /// Its own peer URLs, separated by commas.
    pub urls: &'a str,
}

impl StreamRequest<'_> {
    /// `None` for any other request.
    pub fn read(headers: &HeaderMap) -> Option<StreamRequest<'_>> {
        Some(StreamRequest {
            cluster_id: read_id(headers, CLUSTER_ID)?,
            from: read_id(headers, SERVER_FROM)?,
            to: read_id(headers, RAFT_TO)?,
            urls: text(headers, PEER_URLS),
        })
    }
}

/// What has sent this request for a stream. A release of etcd counts as unknown if nobody has checked how it treats a
/// proposal that carries a term.
pub(crate) fn program(request: &HeaderMap) -> Program {
    let is_checked = |version: Version| (Version::V3_4..=Version::V3_7).contains(&version.minor_line());
    match seen(request) {
        Some((Program::Current, _)) => Program::Current,
        Some((Program::Etcd, version)) if is_checked(version) => Program::Etcd,
        Some((Program::Etcd | Program::Unknown, _)) | None => Program::Unknown,
    }
}

/// What the headers of a request or response show about their sender. Only a request for a stream shows that it is etcd.
pub(crate) fn seen(headers: &HeaderMap) -> Option<(Program, Version)> {
    let program = if text(headers, BOUND_PROPOSALS) == "1" {
        Program::Current
    } else if is_from_go(headers) && headers.contains_key(RAFT_TO) {
        Program::Etcd
    } else {
        Program::Unknown
    };
    Some((program, read_version(headers, SERVER_VERSION)?))
}

fn is_from_go(request: &HeaderMap) -> bool {
    text(request, USER_AGENT).starts_with("Go-http-client/")
}

/// Encodes an ID.
pub(crate) fn id(id: u64) -> HeaderValue {
    HeaderValue::from_str(&format!("{id:x}")).unwrap_or_else(|_| HeaderValue::from_static("0"))
}

/// Encodes a version.
pub(crate) fn version(version: Version) -> HeaderValue {
    HeaderValue::from_str(&version.to_string()).unwrap_or_else(|_| HeaderValue::from_static("0.0.0"))
}

/// The value of a header. Empty if it is missing or not ASCII.
pub(crate) fn text(headers: &HeaderMap, name: HeaderName) -> &str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// The ID in a header.
pub(crate) fn read_id(headers: &HeaderMap, name: HeaderName) -> Option<u64> {
    parse_id(text(headers, name))
}

/// Why the cluster ID in these headers differs from the own one, if that is known.
pub(crate) fn mismatch_reason(headers: &HeaderMap, identity: &Identity) -> Option<&'static str> {
    state::members::restore_mismatch(identity.cluster, read_id(headers, CLUSTER_ID)?)
}

/// The version in a header: 2.0.0 if it is missing, `None` if it is invalid.
pub(crate) fn read_version(headers: &HeaderMap, name: HeaderName) -> Option<Version> {
    let text = match headers.get(name) {
        None => return Some(DEFAULT_VERSION),
        Some(value) => value.to_str().ok()?,
    };
    // Semantic versions have exactly three numbers.
    (text.split(['-', '+']).next()?.split('.').count() == 3).then(|| text.parse().ok())?
}

/// Parses a hexadecimal ID other than 0.
pub(crate) fn parse_id(text: &str) -> Option<u64> {
    let is_hex = !text.is_empty() && text.bytes().all(|b| b.is_ascii_hexdigit());
    u64::from_str_radix(text, 16).ok().filter(|id| is_hex && *id != 0)
}

#[cfg(test)]
mod tests {
    use http::header::{ACCEPT_ENCODING, VIA};

    use super::*;

    #[test]
    fn ids_and_versions_are_read_strictly() {
        assert_eq!(parse_id("ae83f8a8d0a1ff"), Some(0xae83f8a8d0a1ff));
        for text in ["", "0", "+1", "-1", "x", "1ffffffffffffffff"] {
            assert_eq!(parse_id(text), None, "{text}");
        }
        let mut headers = HeaderMap::new();
        assert_eq!(read_version(&headers, SERVER_VERSION), Some(DEFAULT_VERSION));
        for (text, read) in
            [("3.4.23", Some((3, 4))), ("3.6.0-alpha.0", Some((3, 6))), ("3.4", None), ("x", None), ("", None)]
        {
            headers.insert(SERVER_VERSION, HeaderValue::from_static(text));
            assert_eq!(read_version(&headers, SERVER_VERSION).map(|v| (v.major, v.minor)), read, "{text}");
        }
    }

    #[test]
    fn each_release_of_etcd_from_3_4_to_3_7_takes_bound_proposals_also_behind_a_proxy() {
        let of_etcd =
            [(USER_AGENT, "Go-http-client/1.1"), (ACCEPT_ENCODING, "gzip"), (RAFT_TO, "1"), (SERVER_VERSION, "3.6.18")];
        let with = |(name, value)| {
            let mut request =
                HeaderMap::from_iter(of_etcd.clone().map(|(name, it)| (name, HeaderValue::from_static(it))));
            request.insert::<HeaderName>(name, HeaderValue::from_static(value));
            program(&request)
        };
        for version in ["3.4.0", "3.4.45", "3.5.0", "3.5.37", "3.6.17", "3.7.4"] {
            assert_eq!(with((SERVER_VERSION, version)), Program::Etcd, "{version}");
        }
        assert_eq!([(VIA, "x"), (BOUND_PROPOSALS, "1")].map(with), [Program::Etcd, Program::Current]);
        assert_eq!([(USER_AGENT, ""), (SERVER_VERSION, "3.8.0")].map(with), [Program::Unknown; 2]);
    }

    #[test]
    fn etcd_is_seen_behind_a_proxy_and_with_any_version() {
        let seen_in = |pairs: &[(HeaderName, &'static str)]| {
            let pairs = pairs.iter().cloned().chain([(SERVER_VERSION, "3.7.1")]);
            seen(&pairs.map(|(name, value)| (name, HeaderValue::from_static(value))).collect()).unwrap().0
        };
        let go = (USER_AGENT, "Go-http-client/1.1");
        assert_eq!(seen_in(&[go.clone(), (RAFT_TO, "1"), (VIA, "x")]), Program::Etcd);
        assert_eq!(seen_in(&[go.clone(), (RAFT_TO, "1"), (BOUND_PROPOSALS, "1")]), Program::Current);
        assert_eq!([seen_in(&[go]), seen_in(&[(RAFT_TO, "1")])], [Program::Unknown; 2]);
    }

    #[test]
    fn requests_identify_their_sender() {
        let peer_urls = vec!["http://a:1".to_owned(), "http://b:1".to_owned()];
        let identity =
            Identity { member: 0xab, cluster: 0xcd, version: Version { major: 3, minor: 7, patch: 1 }, peer_urls };
        let headers = sender_headers(&identity);
        let text = |name| text(&headers, name).to_owned();
        assert_eq!(
            (text(SERVER_FROM), text(CLUSTER_ID), text(SERVER_VERSION)),
            ("ab".into(), "cd".into(), "3.7.1".into())
        );
        assert_eq!((text(MIN_CLUSTER), text(PEER_URLS)), ("3.0.0".into(), "http://a:1,http://b:1".into()));
        let socket = "unix:///srv/größe/peer";
        let headers = sender_headers(&Identity { peer_urls: vec![socket.to_owned()], ..identity });
        assert_eq!(headers[PEER_URLS].as_bytes(), socket.as_bytes());
    }
}
