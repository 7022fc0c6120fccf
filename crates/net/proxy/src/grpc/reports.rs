//! Calls that each member answers only for itself. A client of the proxy can't choose a member, so the proxy asks all.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use proto::quoratepb::{ArchiveStatusResponse, Holding, Load, TopResponse};
use tonic::Status;

use super::call::Call;
use super::upstream::Upstream;

/// The status of the archive's writer or, if there is none, the most informative status of another member.
pub async fn archive_status(upstream: &Upstream, call: &Call) -> Result<Bytes, Status> {
    let all: Vec<ArchiveStatusResponse> = ask_all(upstream, call).await?;
    let best = all.iter().max_by_key(|one| one.rank());
    Ok(best.map(Message::encode_to_vec).unwrap_or_default().into())
}

/// The figures of all members together.
pub async fn top(upstream: &Upstream, call: &Call) -> Result<Bytes, Status> {
    Ok(sum(ask_all(upstream, call).await?).encode_to_vec().into())
}

async fn ask_all<M: Message + Default>(upstream: &Upstream, call: &Call) -> Result<Vec<M>, Status> {
    let malformed = |error| Status::internal(format!("grpc: failed to unmarshal the received message: {error}"));
    upstream.call_all(call).await?.into_iter().map(|message| M::decode(message).map_err(malformed)).collect()
}

/// The sum has the shortest window of the members, to which the figures of the others are scaled.
fn sum(mut tops: Vec<TopResponse>) -> TopResponse {
    // A member may have several endpoints.
    tops.sort_by_key(member_of);
    tops.dedup_by_key(|top| member_of(top));
    let window_ms = tops.iter().map(|top| top.window_ms).min().unwrap_or(0);
    let rows = |of: fn(&TopResponse) -> &[Load]| {
        let mut sums = BTreeMap::<Bytes, Load>::new();
        for top in &tops {
            let part = window_ms as f64 / top.window_ms.max(1) as f64;
            of(top).iter().for_each(|load| add(sums.entry(load.name.clone()).or_default(), load, part));
        }
        let mut rows: Vec<Load> = sums.into_values().collect();
        rows.sort_by_key(|row| Reverse(row.duration_us));
        rows
    };
    let mut slow_requests: Vec<_> = tops.iter().flat_map(|top| top.slow_requests.clone()).collect();
    slow_requests.sort_by_key(|request| Reverse(request.time_ms));
    TopResponse {
        header: tops.first().and_then(|top| top.header),
        window_ms,
        callers: rows(|top| &top.callers),
        prefixes: rows(|top| &top.prefixes),
        methods: rows(|top| &top.methods),
        total: rows(|top| top.total.as_slice()).pop(),
        slow_requests,
        members: tops.len() as i64,
        holdings: Holding::merge(tops.iter().flat_map(|top| top.holdings.clone())),
    }
}

fn member_of(top: &TopResponse) -> u64 {
    top.header.map_or(0, |header| header.member_id)
}

fn add(sum: &mut Load, load: &Load, part: f64) {
    let scaled = |figure: i64| (figure as f64 * part).round() as i64;
    sum.name = load.name.clone();
    sum.calls += scaled(load.calls);
    sum.errors += scaled(load.errors);
    sum.received_bytes += scaled(load.received_bytes);
    sum.sent_bytes += scaled(load.sent_bytes);
    sum.duration_us += scaled(load.duration_us);
    sum.address.clone_from(&load.address);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::ResponseHeader;

    #[test]
    fn each_member_counts_once_and_by_its_rate() {
        let top = |member_id, window_ms, calls| TopResponse {
            header: Some(ResponseHeader { member_id, ..Default::default() }),
            window_ms,
            callers: vec![Load { name: "ann".into(), calls, ..Load::default() }],
            ..TopResponse::default()
        };
        let sum = sum(vec![top(1, 2000, 10), top(2, 8000, 400), top(1, 2000, 10)]);
        assert_eq!((sum.members, sum.window_ms, sum.callers.len(), sum.callers[0].calls), (2, 2000, 1, 110));
    }
}
