//! A client that sends requests of one kind.

use crate::BoxError;
use crate::grpc::{Connection, Route, Stream};
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::*;

/// The kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Put,
    /// Linearizable, one key.
    Range,
    /// Serializable, one key.
    LocalRange,
    /// One compare and one put.
    Txn,
    /// A compare, a range, two puts and a delete.
    MixedTxn,
    /// A transaction that writes [`Dataset::keys_per_fill`] new keys.
    Fill,
    /// The same with values that compress like the objects of Kubernetes.
    FillObjects,
    /// Grants and revokes a lease.
    Lease,
    /// Grants a lease.
    Grant,
    /// Renews a lease; each client has its own stream and lease.
    KeepAlive,
}

impl Operation {
    /// All kinds with their names on the command line.
    pub const NAMES: [(&'static str, Operation); 10] = [
        ("put", Operation::Put),
        ("range", Operation::Range),
        ("local-range", Operation::LocalRange),
        ("txn", Operation::Txn),
        ("mixed-txn", Operation::MixedTxn),
        ("fill", Operation::Fill),
        ("fill-objects", Operation::FillObjects),
        ("lease", Operation::Lease),
        ("grant", Operation::Grant),
        ("keep-alive", Operation::KeepAlive),
    ];

    pub fn parse(name: &str) -> Option<Operation> {
        Operation::NAMES.iter().find(|(known, _)| *known == name).map(|(_, operation)| *operation)
    }

    pub fn name(self) -> &'static str {
        Operation::NAMES.iter().find(|(_, operation)| *operation == self).map_or("", |(name, _)| name)
    }

    /// Whether the keys must exist before.
    pub fn reads(self) -> bool {
        matches!(self, Operation::Range | Operation::LocalRange)
    }

    fn path(self) -> &'static str {
        match self {
            Operation::Put => "/etcdserverpb.KV/Put",
            Operation::Range | Operation::LocalRange => "/etcdserverpb.KV/Range",
            Operation::Txn | Operation::MixedTxn | Operation::Fill | Operation::FillObjects => "/etcdserverpb.KV/Txn",
            Operation::Lease | Operation::Grant | Operation::KeepAlive => "/etcdserverpb.Lease/LeaseGrant",
        }
    }
}

/// The keys and values that a load uses.
#[derive(Clone, Copy, Debug)]
pub struct Dataset {
    /// Number of keys.
    pub keys: u64,
    pub value_bytes: usize,
}

/// The limits of a transaction of [`Operation::Fill`]: etcd allows 128 operations, and it keeps many entries in memory.
const FILL_KEYS: u64 = 100;
const FILL_BYTES: u64 = 64 << 10;

impl Dataset {
    /// Number of keys in each request of [`Operation::Fill`].
    pub fn keys_per_fill(self) -> u64 {
        (FILL_BYTES / (self.value_bytes as u64).max(1)).clamp(1, FILL_KEYS)
    }

    /// The key of the request with this number. Successive requests use keys that are far apart, in an order that each run repeats.
    fn key(self, number: u64) -> Bytes {
        key(number.wrapping_mul(2_654_435_761) % self.keys)
    }
}

/// The key with this number; 16 bytes.
pub fn key(number: u64) -> Bytes {
    Bytes::from(format!("bench/{number:010}"))
}

/// Leases outlive each run.
const TTL_SECS: i64 = 600;

/// Sends requests, one after the other.
pub struct Client {
    connection: Connection,
    operation: Operation,
    route: Route,
    /// The method that ends or renews a lease.
    lease_route: Route,
    value: Bytes,
    dataset: Dataset,
    renewal: Option<(Stream, i64)>,
}

impl Client {
    pub fn new(connection: Connection, operation: Operation, dataset: Dataset) -> Result<Client, BoxError> {
        let value = Bytes::from(vec![b'v'; dataset.value_bytes]);
        let route = connection.route(operation.path())?;
        let lease_route = connection.route(match operation {
            Operation::KeepAlive => "/etcdserverpb.Lease/LeaseKeepAlive",
            _ => "/etcdserverpb.Lease/LeaseRevoke",
        })?;
        Ok(Client { connection, operation, route, lease_route, value, dataset, renewal: None })
    }

    /// Sends the request with this number and waits for the response.
    pub async fn send(&mut self, number: u64) -> Result<(), BoxError> {
        let key = self.dataset.key(number);
        match self.operation {
            Operation::Put => self.call(&self.put(key)).await.map(|_| ()),
            Operation::Range | Operation::LocalRange => {
                let serializable = self.operation == Operation::LocalRange;
                let response = self.call(&RangeRequest { key, serializable, ..Default::default() }).await?;
                if response.len() < self.value.len() {
                    return Err("the key was not found".into());
                }
                Ok(())
            }
            Operation::Txn => self.call(&self.txn(key)).await.map(|_| ()),
            Operation::MixedTxn => self.call(&self.mixed_txn(key)).await.map(|_| ()),
            Operation::Fill | Operation::FillObjects if number * self.dataset.keys_per_fill() >= self.dataset.keys => {
                Err("all keys are written".into())
            }
            Operation::Fill | Operation::FillObjects => self.call(&self.fill(number)).await.map(|_| ()),
            Operation::Lease => {
                let id = self.grant().await?;
                self.connection.call(&self.lease_route, &LeaseRevokeRequest { id }).await.map(|_| ())
            }
            Operation::Grant => self.grant().await.map(|_| ()),
            Operation::KeepAlive => self.renew().await,
        }
    }

    async fn call(&self, message: &impl Message) -> Result<Bytes, BoxError> {
        self.connection.call(&self.route, message).await
    }

    fn put(&self, key: Bytes) -> PutRequest {
        PutRequest { key, value: self.value.clone(), ..Default::default() }
    }

    fn txn(&self, key: Bytes) -> TxnRequest {
        let put = op(Request::RequestPut(self.put(key.clone())));
        TxnRequest { compare: vec![always(key)], success: vec![put], failure: vec![] }
    }

    fn mixed_txn(&self, key: Bytes) -> TxnRequest {
        let sibling = Bytes::from([&key[..], b"/b"].concat());
        let success = vec![
            op(Request::RequestRange(RangeRequest { key: key.clone(), ..Default::default() })),
            op(Request::RequestPut(self.put(key.clone()))),
            op(Request::RequestPut(self.put(sibling.clone()))),
            op(Request::RequestDeleteRange(DeleteRangeRequest {
                key: Bytes::from([&key[..], b"/c"].concat()),
                ..Default::default()
            })),
        ];
        TxnRequest { compare: vec![always(key)], success, failure: vec![] }
    }

    fn fill(&self, number: u64) -> TxnRequest {
        let each = self.dataset.keys_per_fill();
        let numbers = number * each..((number + 1) * each).min(self.dataset.keys);
        let put = |number| {
            let mut put = self.put(self.dataset.key(number));
            if self.operation == Operation::FillObjects {
                put.value = crate::objects::value(number, self.dataset.value_bytes);
            }
            op(Request::RequestPut(put))
        };
        TxnRequest { success: numbers.map(put).collect(), ..Default::default() }
    }

    async fn grant(&self) -> Result<i64, BoxError> {
        let response = self.call(&LeaseGrantRequest { ttl: TTL_SECS, id: 0 }).await?;
        Ok(LeaseGrantResponse::decode(response)?.id)
    }

    async fn renew(&mut self) -> Result<(), BoxError> {
        let (stream, id) = match &mut self.renewal {
            Some(renewal) => renewal,
            None => {
                let id = self.grant().await?;
                self.renewal.insert((self.connection.stream(&self.lease_route).await?, id))
            }
        };
        stream.send(&LeaseKeepAliveRequest { id: *id })?;
        let response = stream.next().await?.ok_or("the stream has ended")?;
        match LeaseKeepAliveResponse::decode(response)?.ttl {
            ttl if ttl > 0 => Ok(()),
            ttl => Err(format!("ttl {ttl}").into()),
        }
    }
}

fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// A compare that always succeeds.
fn always(key: Bytes) -> Compare {
    Compare {
        result: CompareResult::Greater as i32,
        target: CompareTarget::Version as i32,
        key,
        target_union: Some(TargetUnion::Version(-1)),
        ..Default::default()
    }
}
