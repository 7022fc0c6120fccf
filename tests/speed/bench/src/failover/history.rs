//! Judges the requests of one round.

use super::clients::{Operation, Request};
use super::events::Outage;
use proto::mvccpb::KeyValue;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// What the clients have noticed.
#[derive(Clone, Debug, Default)]
pub struct Noticed {
    /// The errors at members without an outage, with their counts.
    pub errors: BTreeMap<String, usize>,
    /// The longest time of a request at those members.
    pub slowest: Duration,
    /// The longest time of a renewal at a member with an outage.
    pub slowest_renewal_in_outage: Duration,
}

/// Only requests that were open at or after `event_began` count.
pub fn noticed(requests: &[Request], event_began: Instant, outages: &[Outage]) -> Noticed {
    let mut noticed = Noticed::default();
    for request in requests.iter().filter(|request| request.ended >= event_began) {
        let took = request.ended - request.began;
        if !outages.iter().any(|outage| overlaps(request, outage)) {
            noticed.slowest = noticed.slowest.max(took);
            if let Err(error) = &request.outcome {
                *noticed.errors.entry(error.clone()).or_default() += 1;
            }
        } else if request.operation == Operation::Renewal {
            noticed.slowest_renewal_in_outage = noticed.slowest_renewal_in_outage.max(took);
        }
    }
    noticed
}

fn overlaps(request: &Request, outage: &Outage) -> bool {
    let began_before_its_end = outage.ended.is_none_or(|ended| request.began < ended);
    request.member == outage.member && request.ended >= outage.began && began_before_its_end
}

/// Checks the responses against the keys that the cluster has at the end.
pub fn check(requests: &[Request], stored: &[KeyValue]) -> Result<(), String> {
    if let Some(twice) = stored.iter().find(|stored| stored.version != 1) {
        return Err(format!("the write of {:?} was applied {} times", twice.key, twice.version));
    }
    let revisions = BTreeMap::from_iter(stored.iter().map(|stored| (&stored.key, stored.mod_revision)));
    let answered = || requests.iter().filter_map(|request| Some((request, *request.outcome.as_ref().ok()?)));
    for (write, revision) in answered() {
        let Operation::Write(key) = &write.operation else { continue };
        if revisions.get(key) != Some(&revision) {
            return Err(format!("the write of {key:?} at revision {revision} is lost"));
        }
        let is_stale = |(read, seen): (&Request, i64)| {
            read.operation == Operation::Read && read.began > write.ended && seen < revision
        };
        if answered().any(is_stale) {
            return Err(format!("a read after the write of {key:?} has missed it"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(start: Instant, member: usize, operation: Operation, millis: [u64; 2], revision: i64) -> Request {
        let [began, ended] = millis.map(|millis| start + Duration::from_millis(millis));
        let outcome = if revision > 0 { Ok(revision) } else { Err("timed out".to_owned()) };
        Request { member, operation, began, ended, outcome }
    }

    #[test]
    fn repeated_and_lost_writes_and_stale_reads_are_found() {
        let start = Instant::now();
        let history = |seen| {
            [
                request(start, 0, Operation::Write("k".into()), [0, 1], 5),
                request(start, 1, Operation::Read, [2, 3], seen),
            ]
        };
        let stored = |version| [KeyValue { key: "k".into(), mod_revision: 5, version, ..KeyValue::default() }];
        assert_eq!(check(&history(5), &stored(1)), Ok(()));
        assert!(check(&history(5), &stored(2)).unwrap_err().contains("applied 2 times"));
        assert!(check(&history(5), &[]).unwrap_err().contains("is lost"));
        assert!(check(&history(4), &stored(1)).unwrap_err().contains("has missed it"));
    }

    #[test]
    fn only_requests_that_meet_an_outage_of_their_member_are_counted_apart() {
        let start = Instant::now();
        let outage = Outage { member: 0, began: start, ended: Some(start + Duration::from_millis(10)) };
        let requests = [
            request(start, 0, Operation::Renewal, [5, 95], 0),
            request(start, 0, Operation::Read, [20, 30], 0),
            request(start, 1, Operation::Read, [5, 45], 0),
        ];
        let noticed = noticed(&requests, start, &[outage]);
        assert_eq!(noticed.errors["timed out"], 2);
        assert_eq!([noticed.slowest, noticed.slowest_renewal_in_outage].map(|time| time.as_millis()), [40, 90]);
    }
}
