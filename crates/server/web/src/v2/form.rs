//! Request parameters by Go's rules: those in the body precede those in the query, and the first value of a name
//! counts.

use axum::body::Body;
use axum::http::{HeaderMap, Method, header, request};

use super::path::unescape;

/// The largest form, as in Go.
pub(super) const BYTES_MAX: usize = 10 << 20;
const URL_ENCODED: &str = "application/x-www-form-urlencoded";

/// All other parameters are skipped, so that a body with millions of them takes no extra memory.
const NAMES: [&str; 14] = [
    "prevIndex",
    "waitIndex",
    "recursive",
    "sorted",
    "wait",
    "dir",
    "quorum",
    "stream",
    "prevValue",
    "noValueOnSuccess",
    "ttl",
    "prevExist",
    "refresh",
    "value",
];

/// Why the parameters can't be read. The texts are Go's, where Go has the error.
#[derive(Debug, thiserror::Error)]
pub(super) enum FormError {
    #[error("http: POST too large")]
    TooLarge,
    #[error("invalid semicolon separator in query")]
    Semicolon,
    #[error("invalid URL escape {}", gotext::quote_bytes(.0))]
    Escape(Vec<u8>),
    #[error("mime: {0}")]
    MediaType(&'static str),
    /// The tree holds only text, so the value would come back changed.
    #[error("\"{0}\" is not UTF-8")]
    NotText(String),
}

/// The first value of each known parameter.
#[derive(Debug, Default)]
pub(super) struct Form(Vec<(String, String)>);

impl Form {
    /// Parses query and body. Fails with the first error.
    pub(super) async fn read(parts: &request::Parts, body: Body) -> Result<Form, FormError> {
        let mut form = Form::default();
        let mut failure = None;
        if matches!(parts.method, Method::PUT | Method::POST | Method::PATCH) {
            failure = form.read_body(&parts.headers, body).await.err();
        }
        let query = form.add(parts.uri.query().unwrap_or_default().as_bytes()).err();
        match failure.or(query) {
            Some(error) => Err(error),
            None => Ok(form),
        }
    }

    async fn read_body(&mut self, headers: &HeaderMap, body: Body) -> Result<(), FormError> {
        let Some(media) = headers.get(header::CONTENT_TYPE).map(|value| value.as_bytes()) else { return Ok(()) };
        let checked = parse_media_type(&state::v2::text(media));
        if checked.as_ref().is_ok_and(|media| media == URL_ENCODED) {
            let body = axum::body::to_bytes(body, BYTES_MAX).await.map_err(|_| FormError::TooLarge)?;
            return self.add(&body);
        }
        checked.map(|_| ())
    }

    /// Adds the parameters in a text. Like Go, adds the valid ones even if it returns an error for another.
    pub(super) fn add(&mut self, text: &[u8]) -> Result<(), FormError> {
        let mut outcome = Ok(());
        for pair in text.split(|c| *c == b'&').filter(|pair| !pair.is_empty()) {
            let added = read_pair(pair).and_then(|(name, value)| self.add_pair(name, value));
            outcome = outcome.and(added);
        }
        outcome
    }

    fn add_pair(&mut self, name: String, value: Vec<u8>) -> Result<(), FormError> {
        if NAMES.contains(&name.as_str()) && self.get(&name).is_none() {
            let Ok(value) = String::from_utf8(value) else { return Err(FormError::NotText(name)) };
            self.0.push((name, value));
        }
        Ok(())
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

#[cfg(test)]
impl Form {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }
}

fn read_pair(pair: &[u8]) -> Result<(String, Vec<u8>), FormError> {
    if pair.contains(&b';') {
        return Err(FormError::Semicolon);
    }
    let end = pair.iter().position(|c| *c == b'=');
    let (name, value) = end.map_or((pair, &b""[..]), |end| (&pair[..end], &pair[end + 1..]));
    let bytes = |escaped: &[u8]| unescape(escaped, true).ok_or_else(|| FormError::Escape(bad_escape(escaped).to_vec()));
    Ok((state::v2::text(&bytes(name)?), bytes(value)?))
}

/// The first invalid escape, cut to three bytes, as in Go's error text. Empty if there is none.
pub(super) fn bad_escape(text: &[u8]) -> &[u8] {
    let has_digits = |at: usize| text[at..].get(1..3).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit));
    // Hexadecimal digits are never `%`, so the search can't start inside an escape.
    let at = (0..text.len()).find(|at| text[*at] == b'%' && !has_digits(*at)).unwrap_or(text.len());
    &text[at..text.len().min(at + 3)]
}

/// Returns the media type without parameters, in lower case.
fn parse_media_type(text: &str) -> Result<String, FormError> {
    let (media, parameters) = text.split_once(';').unwrap_or((text, ""));
    let media = media.trim().to_lowercase();
    let (kind, rest) = token(&media);
    let error = match (kind, rest.strip_prefix('/').map(token)) {
        ("", _) => "no media type",
        (_, None) if !rest.is_empty() => "expected slash after first token",
        (_, Some(("", _))) => "expected token after slash",
        (_, Some((_, rest))) if !rest.is_empty() => "unexpected content after media subtype",
        _ => return check_parameters(parameters).map(|()| media),
    };
    Err(FormError::MediaType(error))
}

fn check_parameters(text: &str) -> Result<(), FormError> {
    let mut names: Vec<String> = Vec::new();
    let parts: Vec<&str> = text.split(';').map(str::trim).collect();
    for (index, part) in parts.iter().enumerate() {
        if part.is_empty() && index + 1 == parts.len() {
            break;
        }
        let (name, rest) = token(part);
        let value = rest.trim_start().strip_prefix('=').map(str::trim_start).unwrap_or_default();
        let is_quoted = value.len() > 1 && value.starts_with('"') && value.ends_with('"');
        if name.is_empty() || !(is_quoted || (!value.is_empty() && token(value).1.is_empty())) {
            return Err(FormError::MediaType("invalid media parameter"));
        }
        let name = name.to_lowercase();
        if names.contains(&name) {
            return Err(FormError::MediaType("duplicate parameter name"));
        }
        names.push(name);
    }
    Ok(())
}

/// Splits a text after its first token.
fn token(text: &str) -> (&str, &str) {
    let is_token_char = |c: char| c.is_ascii_graphic() && !"()<>@,;:\\\"/[]?=".contains(c);
    text.split_at(text.find(|c| !is_token_char(c)).unwrap_or(text.len()))
}
