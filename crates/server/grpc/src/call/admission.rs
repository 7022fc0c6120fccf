//! The metadata rules that every call must pass before its service checks the request.

use access::Credentials;
use http::{HeaderMap, HeaderName, HeaderValue};
use httpserver::find_header;
use member::failure::status;
use member::handle::MemberHandle;
use proto::calls::{ACCEPTS_LEARNER, Changes, Method};
use proto::errors::ClientError;
use state::Version;
use tonic::metadata::MetadataMap;

/// With this metadata key, a client asks for an error while no leader is known.
static HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
/// The metadata key that carries the client's version.
static CLIENT_API_VERSION: HeaderName = HeaderName::from_static("client-api-version");

/// Returns the caller's credentials. Fails with the status to send if the metadata break a rule.
pub fn admit<T>(handle: &MemberHandle, request: &tonic::Request<T>) -> Result<Credentials, tonic::Status> {
    admit_headers(handle, request.metadata().as_ref())?;
    Ok(Credentials::of(request))
}

/// Like [`admit`], for calls whose headers are read without tonic.
pub fn admit_headers(handle: &MemberHandle, headers: &HeaderMap) -> Result<(), tonic::Status> {
    if find_header(headers, &CLIENT_API_VERSION).is_some_and(|version| std::str::from_utf8(version.as_bytes()).is_err())
    {
        return Err(status(ClientError::InvalidClientAPIVersion));
    }
    if lacks_leader(handle, headers) {
        return Err(status(ClientError::NoLeader));
    }
    Ok(())
}

/// Whether the call requires a leader, and none is known.
pub fn lacks_leader(handle: &MemberHandle, headers: &HeaderMap) -> bool {
    !handle.status().has_leader() && is_leader_wanted(headers.get(&HAS_LEADER))
}

/// Fails if this member is a learner and learners do not serve this call. A range must also pass
/// [`admit_linearizable`].
pub fn admit_method(handle: &MemberHandle, method: Method, headers: &HeaderMap) -> Result<(), tonic::Status> {
    match method.row() {
        row if row.for_learners => Ok(()),
        row if matches!(row.changes, Changes::Nothing | Changes::Token) => admit_linearizable(handle, headers),
        _ if is_learner(handle) => Err(not_for_learners(handle)),
        _ => Ok(()),
    }
}

/// Fails if this member is a learner, and the caller could ask a voter for current data instead.
pub fn admit_linearizable(handle: &MemberHandle, headers: &HeaderMap) -> Result<(), tonic::Status> {
    if is_learner(handle) && !headers.contains_key(ACCEPTS_LEARNER) { Err(not_for_learners(handle)) } else { Ok(()) }
}

/// The membership decides, as in every other check. Raft's view lags a little behind it after a promotion, but is
/// cheaper to read, and settles the question for voters.
pub fn is_learner(handle: &MemberHandle) -> bool {
    handle.status().is_learner() && handle.view().members().is_learner(handle.member_id())
}

/// etcd up to 3.5 refuses with `Unavailable` instead.
fn not_for_learners(handle: &MemberHandle) -> tonic::Status {
    let refusal = ClientError::NotSupportedForLearner;
    if handle.version() < Version::V3_6 { tonic::Status::unavailable(refusal.text()) } else { status(refusal) }
}

/// The version that the client names, if it is valid UTF-8.
pub fn client_version(headers: &HeaderMap) -> Option<&str> {
    find_header(headers, &CLIENT_API_VERSION).and_then(|version| std::str::from_utf8(version.as_bytes()).ok())
}

/// Reports whether the call must fail without a leader: the first value must be exactly `true`, as in etcd.
pub fn wants_leader(metadata: &MetadataMap) -> bool {
    is_leader_wanted(metadata.as_ref().get(&HAS_LEADER))
}

fn is_leader_wanted(value: Option<&HeaderValue>) -> bool {
    value.is_some_and(|value| value.as_bytes() == b"true")
}
