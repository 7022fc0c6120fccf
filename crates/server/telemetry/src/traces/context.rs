//! Reads the trace context of a call from the headers `traceparent` and `tracestate` (W3C Trace Context).

use http::HeaderMap;

/// The caller's span, which is the parent of ours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parent {
    pub trace_id: [u8; 16],
    pub span_id: [u8; 8],
    /// The caller's trace is recorded.
    pub is_sampled: bool,
    /// Forwarded unchanged.
    pub state: String,
}

/// The length of `00-<trace id>-<span id>-<flags>`.
const LENGTH: usize = 55;
const SAMPLED: u8 = 1;

impl Parent {
    /// `None` if there is no trace context or it is invalid.
    pub fn of(headers: &HeaderMap) -> Option<Parent> {
        let mut parent = parse(headers.get("traceparent")?.to_str().ok()?)?;
        let states = headers.get_all("tracestate").iter().filter_map(|state| state.to_str().ok());
        parent.state = states.collect::<Vec<_>>().join(",");
        Some(parent)
    }
}

fn parse(text: &str) -> Option<Parent> {
    let (head, rest) = text.split_at_checked(LENGTH)?;
    let mut parts = head.split('-');
    let [version] = hex(parts.next()?)?;
    let parent = Parent {
        trace_id: hex(parts.next()?)?,
        span_id: hex(parts.next()?)?,
        is_sampled: hex::<1>(parts.next()?)?[0] & SAMPLED != 0,
        state: String::new(),
    };
    // Later versions may append fields.
    let may_follow = if version == 0 { rest.is_empty() } else { rest.is_empty() || rest.starts_with('-') };
    let is_set = parent.trace_id != [0; 16] && parent.span_id != [0; 8];
    (version != 0xff && may_follow && is_set).then_some(parent)
}

/// Accepts only lower-case digits.
fn hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let digit = |byte: u8| match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'a'..=b'f' => Some(byte - b'a' + 10),
        _ => None,
    };
    let mut bytes = [0; N];
    if text.len() != 2 * N {
        return None;
    }
    for (byte, pair) in bytes.iter_mut().zip(text.as_bytes().as_chunks::<2>().0) {
        *byte = (digit(pair[0])? << 4) | digit(pair[1])?;
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_contexts_parse_and_invalid_ones_are_ignored() {
        let text = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let parent = parse(text).unwrap();
        assert_eq!((parent.trace_id[0], parent.trace_id[15], parent.span_id[7]), (0x0a, 0x9c, 0x31));
        assert!(parent.is_sampled && !parse(&text.replace("-01", "-00")).unwrap().is_sampled);
        assert!(parse(&format!("{}-more", text.replacen("00", "01", 1))).is_some());
        for wrong in [
            "",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-more",
            "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-0AF7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-00000000000000000000000000000000-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
            "00-0af7651916cd43dd8448eb211c80319cb7ad6b7169203331-010",
            "ééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééé",
        ] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn states_are_joined() {
        let mut headers = HeaderMap::new();
        assert_eq!(Parent::of(&headers), None);
        let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        headers.insert("traceparent", parent.parse().unwrap());
        headers.append("tracestate", "a=1".parse().unwrap());
        headers.append("tracestate", "b=2".parse().unwrap());
        assert_eq!(Parent::of(&headers).unwrap().state, "a=1,b=2");
    }
}
