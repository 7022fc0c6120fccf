//! The last results of checks. They are not stored in keys, so a member that wants to show them asks the members that
//! ran the checks.

use super::{Request, Response};
use crate::{Instance, Status};
use proto::quoratepb::ServiceInstance;

/// The status that a list shows for a result that no member refreshes. It is never stored, so DNS and exports keep
/// using the last result.
pub const UNCHECKED: &str = "unchecked";

/// Asks a voter only whether it runs checks.
pub fn presence_request() -> Vec<u8> {
    serde_json::to_vec(&Request::default()).expect("invariant: it has no map")
}

pub fn is_any_active(responses: &[impl AsRef<[u8]>]) -> bool {
    responses.iter().any(|bytes| serde_json::from_slice::<Response>(bytes.as_ref()).is_ok_and(|it| it.is_active))
}

/// Changes the status only if it is the result of a check.
pub fn mark_unchecked(instance: &mut ServiceInstance) {
    let is_result = [Status::Passing, Status::Critical].iter().any(|status| instance.status == status.name());
    if is_result && instance.check.is_some() {
        UNCHECKED.clone_into(&mut instance.status);
    }
}

/// What to send to each voter. `None` if no instance has a check.
pub fn results_request(instances: &[Instance]) -> Option<Vec<u8>> {
    let checked = instances.iter().filter(|instance| instance.check.is_some());
    let request = Request { wanted_results: checked.map(|each| each.id.to_string()).collect(), ..Request::default() };
    (!request.wanted_results.is_empty()).then(|| serde_json::to_vec(&request).expect("invariant: it has no map"))
}

/// Adds the members' last results to the instances. A member keeps its result when a check moves to another member, so
/// the newest result counts, unless the state has changed since. Invalid responses are ignored.
pub fn with_last_results(instances: &[Instance], responses: &[impl AsRef<[u8]>]) -> Vec<ServiceInstance> {
    let responses: Vec<Response> =
        responses.iter().filter_map(|bytes| serde_json::from_slice(bytes.as_ref()).ok()).collect();
    let message = |instance: &Instance| {
        let changed_ms = instance.record.changes.first().map_or(0, |change| change.time_ms);
        let results = responses.iter().filter_map(|response| response.results.get(instance.id.path()));
        let last = results.filter(|result| result.time_ms >= changed_ms).max_by_key(|result| result.time_ms);
        ServiceInstance { last_result: last.map(Into::into), ..instance.to_message() }
    };
    instances.iter().map(message).collect()
}
