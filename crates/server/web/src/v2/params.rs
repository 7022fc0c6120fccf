//! The parameters of a request for keys, checked in etcd's order.

use axum::http::Method;
use gotext::{parse_bool, parse_uint};
use proto::etcdserverpb::V2Request;
use state::v2::{ErrorCode, KEYS_PREFIX, V2Error};

use super::form::Form;

/// The most segments of a key. Each directory stores its whole path, so the size of a key grows with the square of its
/// depth. etcd has no such limit.
const PARTS_MAX: usize = 4096;

/// A parsed request. Its ID is set when it is proposed.
#[derive(Debug, PartialEq)]
pub(super) struct Params {
    pub request: V2Request,
    pub no_value_on_success: bool,
}

/// Checks all parameters. `path` is empty or begins with `/`.
pub(super) fn parse(method: &Method, form: &Form, path: &str, now: i64) -> Result<Params, V2Error> {
    let prev_index = number(form, "prevIndex")?;
    let since = number(form, "waitIndex")?;
    let flag = |name| quoted_flag(form, name);
    let (recursive, sorted, wait) = (flag("recursive")?, flag("sorted")?, flag("wait")?);
    let (dir, quorum, stream) = (flag("dir")?, flag("quorum")?, flag("stream")?);
    if wait && *method != Method::GET {
        return Err(refused(ErrorCode::InvalidField, "\"wait\" can only be used with GET requests"));
    }
    let prev_value = form.get("prevValue").unwrap_or_default();
    if form.get("prevValue") == Some("") {
        return Err(refused(ErrorCode::PrevValueRequired, "\"prevValue\" cannot be empty"));
    }
    let no_value_on_success = flag("noValueOnSuccess")?;
    let ttl = match form.get("ttl").unwrap_or_default() {
        "" => None,
        text => Some(unsigned(text).ok_or_else(|| refused(ErrorCode::TtlNotANumber, "invalid value for \"ttl\""))?),
    };
    let prev_exist = plain_flag(form, "prevExist")?;
    let refresh = plain_flag(form, "refresh")?;
    let val = form.get("value").unwrap_or_default();
    if refresh == Some(true) {
        if !val.is_empty() {
            return Err(refused(ErrorCode::RefreshValue, "A value was provided on a refresh"));
        }
        if ttl.is_none() {
            return Err(refused(ErrorCode::RefreshTtlRequired, "No TTL value set"));
        }
    }
    if path.split('/').count() > PARTS_MAX {
        return Err(refused(ErrorCode::InvalidField, "the key has too many parts"));
    }
    let request = V2Request {
        id: 0,
        method: method.as_str().to_owned(),
        path: format!("{KEYS_PREFIX}{}", if path.is_empty() { "/" } else { path }),
        val: val.to_owned(),
        dir,
        prev_value: prev_value.to_owned(),
        prev_index,
        prev_exist,
        expiration: ttl.map_or(0, |ttl| end_of(ttl, now)),
        wait,
        since,
        recursive,
        sorted,
        quorum,
        time: 0,
        stream,
        refresh,
    };
    Ok(Params { request, no_value_on_success })
}

/// The tree holds only text. With replacement characters, keys that differ only in other bytes would be one key.
pub(super) fn path_is_not_text() -> V2Error {
    refused(ErrorCode::InvalidField, "the path is not UTF-8")
}

/// The expiration time. Overflows wrap, as in etcd.
fn end_of(ttl: u64, now: i64) -> i64 {
    now.wrapping_add((ttl as i64).wrapping_mul(1_000_000_000))
}

fn refused(code: ErrorCode, cause: &str) -> V2Error {
    V2Error { code, cause: cause.to_owned(), index: 0 }
}

fn unsigned(text: &str) -> Option<u64> {
    let is_number = text.bytes().all(|c| c.is_ascii_digit());
    if is_number { parse_uint(text, 10, u64::MAX).ok() } else { None }
}

fn number(form: &Form, name: &str) -> Result<u64, V2Error> {
    let Some(text) = form.get(name) else { return Ok(0) };
    unsigned(text).ok_or_else(|| refused(ErrorCode::IndexNotANumber, &format!("invalid value for \"{name}\"")))
}

fn quoted_flag(form: &Form, name: &str) -> Result<bool, V2Error> {
    let Some(text) = form.get(name) else { return Ok(false) };
    parse_bool(text).ok_or_else(|| refused(ErrorCode::InvalidField, &format!("invalid value for \"{name}\"")))
}

fn plain_flag(form: &Form, name: &str) -> Result<Option<bool>, V2Error> {
    let Some(text) = form.get(name) else { return Ok(None) };
    let flag =
        parse_bool(text).ok_or_else(|| refused(ErrorCode::InvalidField, &format!("invalid value for {name}")))?;
    Ok(Some(flag))
}
