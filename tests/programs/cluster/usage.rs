//! Usage and quotas in a cluster.

use super::Cluster;
use crate::usage::{assert_over_quota, set_quota, usage};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::*;
use std::collections::BTreeMap;
use testkit::Rng;

const TXN_OPS: u64 = 50;

/// Operations on different keys, as one transaction requires.
fn random_txn(rng: &mut Rng) -> TxnRequest {
    let op = |number| {
        let key = format!("/r/{}/{}/{number}", rng.below(4), rng.below(20)).into();
        let value = vec![0; rng.below_usize(100)].into();
        let request = match rng.below(4) {
            0 => Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() }),
            1 => Request::RequestPut(PutRequest { key, value, lease: 5, ..Default::default() }),
            _ => Request::RequestPut(PutRequest { key, value, ..Default::default() }),
        };
        RequestOp { request: Some(request) }
    };
    TxnRequest { success: (0..TXN_OPS).map(op).collect(), ..Default::default() }
}

impl Cluster {
    /// Compares the report of each member with a count of the keys that it lists.
    async fn assert_usage_is_a_full_count(&self) {
        for index in self.running() {
            let all = RangeRequest { key: "/r/".into(), range_end: "/r0".into(), ..Default::default() };
            let mut counted = BTreeMap::<_, (i64, i64)>::new();
            for kv in self.server(index).kv().await.range(all).await.expect("listed").into_inner().kvs {
                for end in (3..=kv.key.len()).filter(|end| kv.key[end - 1] == b'/') {
                    let (keys, bytes) = counted.entry(kv.key.slice(..end)).or_default();
                    (*keys, *bytes) = (*keys + 1, *bytes + (kv.key.len() + kv.value.len()) as i64);
                }
            }
            let report = usage(self.server(index), "/r/", 2).await;
            let rows = report.total.into_iter().chain(report.prefixes).filter(|row| row.keys > 0);
            assert_eq!(rows.map(|row| (row.prefix, (row.keys, row.bytes))).collect::<BTreeMap<_, _>>(), counted);
            assert!(counted.len() > 50, "{counted:?}");
        }
    }
}

/// `QUORATE_OPERATIONS` sets the number of puts and deletions.
#[tokio::test]
async fn usage_equals_a_full_count_after_restarts_compactions_and_snapshots() {
    const ROUNDS: u64 = 2;
    let operations = std::env::var("QUORATE_OPERATIONS").map_or(6000, |text| text.parse().expect("a number"));
    let mut cluster = Cluster::form("usage", &["--snapshot-count", "20", "--snapshot-catchup-entries", "5"]).await;
    let mut rng = Rng(1);
    for round in 0..ROUNDS {
        let leader = cluster.leader().await;
        let (behind, other) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.take(behind).kill();
        let (mut kv, mut leases) = (cluster.server(leader).kv().await, cluster.leases(leader).await);
        leases.lease_grant(LeaseGrantRequest { ttl: 3600, id: 5 }).await.expect("granted");
        set_quota(cluster.server(leader), &format!("closed{round}/"), r#"{"keys": 0}"#).await;
        for number in 1..=operations / ROUNDS / TXN_OPS {
            let revision =
                kv.txn(random_txn(&mut rng)).await.expect("applied").into_inner().header.expect("a header").revision;
            if number % 25 == 0 {
                kv.compact(CompactionRequest { revision, physical: false }).await.expect("compacted");
            }
        }
        leases.lease_revoke(LeaseRevokeRequest { id: 5 }).await.expect("revoked");
        cluster.restart(behind).await;
        cluster.assert_usage_is_a_full_count().await;
        // For a while after it has sent a snapshot, a leader keeps its log, and the next member catches up from that.
        let log = cluster.log(behind);
        assert!(round > 0 || log.contains("received and saved database snapshot"), "{log}");
        let closed = format!(r#""closed{round}/" exceeded: 0 of 0 keys are in use, and the request adds 1"#);
        assert_over_quota(cluster.put(behind, &format!("closed{round}/k"), "").await, &closed);

        let server = cluster.take(other);
        if round == 0 {
            server.kill();
        } else {
            server.stop();
        }
        cluster.restart(other).await;
        cluster.assert_usage_is_a_full_count().await;
    }
}
