//! Turns the errors of `object_store` into short ones, and decides whether another attempt can help.
//!
//! The library has no public type for a failed response, so its status and body are read from the error's text; the
//! tests notice if that text changes. Only the code and the message of a body are kept, because the rest can repeat
//! the signed request.

use std::error::Error;

use archive::store::StoreError;

const STATUS_TEXT: &str = "Server returned non-2xx status code: ";
const REQUEST_TEXT: &str = "Error performing ";
const MESSAGE_CHARS_MAX: usize = 200;
/// Paths at which the machines of the three clouds hand out credentials.
const METADATA_PATHS: [&str; 3] = ["/latest/", "/computeMetadata/", "/metadata/identity/"];
/// Transient refusals: a slow upload, and temporary credentials that the client will renew.
const TRANSIENT_CODES: [&str; 4] = ["RequestTimeout", "IncompleteBody", "ExpiredToken", "TokenRefreshRequired"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Create,
    Read,
    List,
    Delete,
}

impl Action {
    pub fn failed(self, name: &str, cause: &str) -> String {
        let verb = match self {
            Action::Create => "create",
            Action::Read => "read",
            Action::List => "list",
            Action::Delete => "delete",
        };
        format!("cannot {verb} {name}: {cause}")
    }
}

/// A failed request to a bucket.
#[derive(Debug, PartialEq)]
pub(crate) struct RequestError {
    pub error: StoreError,
    pub refusal: Option<Refusal>,
}

/// The refusals after which another request can help.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The service takes objects only with a checksum.
    WantsChecksum,
    /// S3's refusal for a lack of permissions.
    AccessDenied,
}

impl From<StoreError> for RequestError {
    fn from(error: StoreError) -> RequestError {
        RequestError { error, refusal: None }
    }
}

impl From<RequestError> for StoreError {
    fn from(failed: RequestError) -> StoreError {
        failed.error
    }
}

pub(crate) fn classify(action: Action, name: &str, error: &object_store::Error) -> RequestError {
    let refusal = Response::find(&error.to_string()).and_then(|response| response.refusal());
    let error = store_error(action, name, error);
    RequestError { refusal: refusal.filter(|_| matches!(error, StoreError::Refused(_))), error }
}

fn store_error(action: Action, name: &str, error: &object_store::Error) -> StoreError {
    let unavailable = |cause: &str| StoreError::Unavailable(action.failed(name, cause));
    let refused = |cause: &str| StoreError::Refused(action.failed(name, cause));
    let text = error.to_string();
    let url = request_url(&text);
    let response = Response::find(&text);
    let cause = response.as_ref().map_or_else(|| printable(&innermost(error)), Response::summary);
    let Some(response) = response else {
        return match (error, url) {
            (object_store::Error::NotImplemented { .. }, _) => refused("conditional writes are switched off"),
            _ if text.contains("redirect without LOCATION") => refused("the bucket is in another region; set ?region="),
            (_, Some(url)) => unavailable(&format!("{}: {cause}", url.origin().ascii_serialization())),
            (_, None) => unavailable(&cause),
        };
    };
    // The list of a prefix without objects is empty, so a 404 for a list comes from a wrong bucket or endpoint.
    let is_about_object = matches!(action, Action::Read | Action::Delete)
        && !["NoSuchBucket", "ContainerNotFound"].contains(&response.code.as_str());
    match (error, response.status) {
        // S3 responds with 409 to a write that overlaps another one, and the other one may still fail.
        (object_store::Error::AlreadyExists { .. }, 409) if response.code != "BlobAlreadyExists" => unavailable(&cause),
        (object_store::Error::AlreadyExists { .. }, _) if action == Action::Create => StoreError::Exists(name.into()),
        (object_store::Error::NotFound { .. }, _) if is_about_object => StoreError::Missing(name.into()),
        // Nothing else in such a request is optional.
        (_, status)
            if action == Action::Create
                && (status == 501 || response.message.to_lowercase().contains("if-none-match")) =>
        {
            refused(&format!("the service has no conditional writes, which an archive needs: {cause}"))
        }
        _ if TRANSIENT_CODES.contains(&response.code.as_str()) => unavailable(&cause),
        (_, 408 | 409 | 429 | 499) => unavailable(&cause),
        (_, 300..=499 | 501) => refused(&cause),
        _ => unavailable(&cause),
    }
}

/// For an error of the source of credentials. The bucket has not been asked.
pub(crate) fn no_credentials(action: Action, name: &str, error: &object_store::Error) -> StoreError {
    let text = error.to_string();
    let response = Response::find(&text);
    let cause = response.as_ref().map_or_else(|| printable(&innermost(error)), Response::summary);
    let cause = match request_url(&text) {
        Some(url) if is_metadata_service(&url) => {
            let cause = format!("no credentials in the environment, and none from the metadata service: {cause}");
            return StoreError::Unavailable(action.failed(name, &cause));
        }
        Some(url) => format!("no credentials: the token service {}: {cause}", url.origin().ascii_serialization()),
        // The library hides a URL that has a token.
        None if text.contains(REQUEST_TEXT) => format!("no credentials: the token service: {cause}"),
        None => format!("no credentials: {cause}"),
    };
    let is_final =
        |response: Response| matches!(response.status, 400..=407) && !TRANSIENT_CODES.contains(&response.code.as_str());
    let kind = if response.is_some_and(is_final) { StoreError::Refused } else { StoreError::Unavailable };
    kind(action.failed(name, &cause))
}

/// The text of the first cause, such as "Connection refused".
pub(crate) fn innermost(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), innermost)
}

fn request_url(text: &str) -> Option<reqwest::Url> {
    let (_, request) = text.rsplit_once(REQUEST_TEXT)?;
    request.split(' ').nth(1)?.parse().ok()
}

/// The address distinguishes the metadata service from a bucket that is named `latest`.
fn is_metadata_service(url: &reqwest::Url) -> bool {
    let is_local = url.host_str().is_some_and(|host| host.starts_with("169.254.") || host.ends_with(".internal"));
    url.path() == "/latest/api/token" || (is_local && METADATA_PATHS.iter().any(|path| url.path().starts_with(path)))
}

struct Response {
    status: u16,
    /// Such as "403 Forbidden".
    status_line: String,
    code: String,
    message: String,
}

impl Response {
    fn find(text: &str) -> Option<Response> {
        let (_, response) = text.split_once(STATUS_TEXT)?;
        let (status_line, body) = response.split_once(':')?;
        let element = |name: &str| {
            let content = body.split_once(&format!("<{name}>")).and_then(|(_, rest)| rest.split(['<', '\n']).next());
            printable(content.unwrap_or_default())
        };
        let status = status_line.get(..3)?.parse().ok()?;
        Some(Response { status, status_line: status_line.into(), code: element("Code"), message: element("Message") })
    }

    fn refusal(&self) -> Option<Refusal> {
        // The services have no common code for a missing checksum.
        let summary = self.summary().to_lowercase();
        if ["checksum", "content-md5"].iter().any(|word| summary.contains(word)) {
            return Some(Refusal::WantsChecksum);
        }
        (self.status == 403 && self.code == "AccessDenied").then_some(Refusal::AccessDenied)
    }

    fn summary(&self) -> String {
        let parts = [&self.status_line, &self.code, &self.message];
        let parts: Vec<&str> = parts.into_iter().map(String::as_str).filter(|part| !part.is_empty()).collect();
        parts.join(": ")
    }
}

fn printable(text: &str) -> String {
    text.trim().chars().filter(|character| !character.is_control()).take(MESSAGE_CHARS_MAX).collect()
}
