//! The user's token, kept apart from the authentication of a proxy in front of the console.
//!
//! Such a proxy uses `Authorization` and the status 401 for itself. So the pages send the token in a header of their
//! own, and never get that status: a browser would treat it as a refusal of the proxy's password, and forget that
//! password.

use axum::body::Body;
use axum::http::{HeaderMap, Response, StatusCode, header};

/// Empty before the login.
const TOKEN_HEADER: &str = "x-quorate-token";

/// Leaves the token in `Authorization`, and nothing else. Returns whether the token came in its own header.
pub fn move_to_authorization(headers: &mut HeaderMap) -> bool {
    let token = headers.remove(TOKEN_HEADER);
    let scheme = headers.get(header::AUTHORIZATION).and_then(|value| value.as_bytes().get(..6));
    if token.is_some() || scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"basic ")) {
        headers.remove(header::AUTHORIZATION);
    }
    let Some(token) = token else { return false };
    if !token.is_empty() {
        headers.insert(header::AUTHORIZATION, token);
    }
    true
}

/// The body still has the gRPC code, by which the pages know that a login is needed.
pub fn avoid_challenge(response: &mut Response<Body>) {
    if response.status() == StatusCode::UNAUTHORIZED {
        *response.status_mut() = StatusCode::FORBIDDEN;
        response.headers_mut().remove(header::WWW_AUTHENTICATE);
    }
}
