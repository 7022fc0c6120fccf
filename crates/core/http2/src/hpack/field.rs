//! Header fields and the static table (RFC 7541, appendix A).

use bytes::Bytes;
use http::uri::PathAndQuery;
use http::{HeaderName, HeaderValue, Method};
use std::sync::LazyLock;

/// The name of a field in a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Name {
    Authority,
    Method,
    Path,
    Scheme,
    Header(HeaderName),
    /// Not allowed in a request.
    Malformed,
}

/// A field of a request. Tables keep fields parsed, so that an indexed one costs no more than a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Field {
    Authority(HeaderValue),
    Method(Method),
    Path(PathAndQuery),
    Scheme,
    Header(HeaderName, HeaderValue),
    /// The name or the value is not allowed. The name is kept, since another field may refer to it.
    Malformed(Name),
}

impl Name {
    pub fn new(name: &[u8]) -> Name {
        match name {
            b":authority" => Name::Authority,
            b":method" => Name::Method,
            b":path" => Name::Path,
            b":scheme" => Name::Scheme,
            // Upper case is not allowed either.
            other => HeaderName::from_lowercase(other).map_or(Name::Malformed, Name::Header),
        }
    }
}

impl Field {
    pub fn new(name: Name, value: Vec<u8>) -> Field {
        let field = match &name {
            Name::Authority => HeaderValue::from_maybe_shared(Bytes::from(value)).ok().map(Field::Authority),
            Name::Method => Method::from_bytes(&value).ok().map(Field::Method),
            Name::Path if !value.is_empty() => {
                PathAndQuery::from_maybe_shared(Bytes::from(value)).ok().map(Field::Path)
            }
            Name::Scheme => (!value.is_empty()).then_some(Field::Scheme),
            Name::Header(name) => {
                HeaderValue::from_maybe_shared(Bytes::from(value)).ok().map(|value| Field::Header(name.clone(), value))
            }
            Name::Path | Name::Malformed => None,
        };
        field.unwrap_or(Field::Malformed(name))
    }

    pub fn name(&self) -> Name {
        match self {
            Field::Authority(_) => Name::Authority,
            Field::Method(_) => Name::Method,
            Field::Path(_) => Name::Path,
            Field::Scheme => Name::Scheme,
            Field::Header(name, _) => Name::Header(name.clone()),
            Field::Malformed(name) => name.clone(),
        }
    }
}

const STATIC: [(&str, &str); 61] = [
    (":authority", ""),
    (":method", "GET"),
    (":method", "POST"),
    (":path", "/"),
    (":path", "/index.html"),
    (":scheme", "http"),
    (":scheme", "https"),
    (":status", "200"),
    (":status", "204"),
    (":status", "206"),
    (":status", "304"),
    (":status", "400"),
    (":status", "404"),
    (":status", "500"),
    ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"),
    ("accept-language", ""),
    ("accept-ranges", ""),
    ("accept", ""),
    ("access-control-allow-origin", ""),
    ("age", ""),
    ("allow", ""),
    ("authorization", ""),
    ("cache-control", ""),
    ("content-disposition", ""),
    ("content-encoding", ""),
    ("content-language", ""),
    ("content-length", ""),
    ("content-location", ""),
    ("content-range", ""),
    ("content-type", ""),
    ("cookie", ""),
    ("date", ""),
    ("etag", ""),
    ("expect", ""),
    ("expires", ""),
    ("from", ""),
    ("host", ""),
    ("if-match", ""),
    ("if-modified-since", ""),
    ("if-none-match", ""),
    ("if-range", ""),
    ("if-unmodified-since", ""),
    ("last-modified", ""),
    ("link", ""),
    ("location", ""),
    ("max-forwards", ""),
    ("proxy-authenticate", ""),
    ("proxy-authorization", ""),
    ("range", ""),
    ("referer", ""),
    ("refresh", ""),
    ("retry-after", ""),
    ("server", ""),
    ("set-cookie", ""),
    ("strict-transport-security", ""),
    ("transfer-encoding", ""),
    ("user-agent", ""),
    ("vary", ""),
    ("via", ""),
    ("www-authenticate", ""),
];

/// An entry of a table.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub field: Field,
    pub name_length: usize,
    /// The combined length of name and value.
    pub length: usize,
}

static FIELDS: LazyLock<Vec<Entry>> = LazyLock::new(|| {
    let entry = |(name, value): &(&str, &str)| Entry {
        field: Field::new(Name::new(name.as_bytes()), value.as_bytes().to_vec()),
        name_length: name.len(),
        length: name.len() + value.len(),
    };
    STATIC.iter().map(entry).collect()
});

pub(super) fn static_entries() -> &'static [Entry] {
    &FIELDS
}

/// The index of a static entry with this name and value, or at least with this name.
pub(super) fn static_index(name: &str, value: &[u8]) -> Option<(usize, bool)> {
    let mut same_name = STATIC.iter().enumerate().filter(|(_, entry)| entry.0 == name).peekable();
    let first = same_name.peek()?.0;
    let exact = same_name.find(|(_, entry)| !entry.1.is_empty() && entry.1.as_bytes() == value);
    Some(exact.map_or((first + 1, false), |(index, _)| (index + 1, true)))
}
