//! The clients of one member. They send at a constant rate, whether or not earlier requests were answered, and never retry.

use super::members::client_url;
use crate::BoxError;
use crate::grpc::Connection;
use bytes::Bytes;
use nonpoison::Mutex;
use prost::Message;
use proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, timeout};

/// Longer than the timeout of the servers, so that their errors show.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const WRITES_PER_SEC: u32 = 40;
const WRITES_PER_READ: u64 = 2;
const WRITES_PER_RENEWAL: u64 = 8;
pub const KEY_PREFIX: &str = "failover/";

/// The lease that the clients of this member renew.
pub fn lease_of(member: usize) -> i64 {
    member as i64 + 1
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// No other request writes this key, so its version shows how often the write was applied.
    Write(Bytes),
    Read,
    Renewal,
}

/// A request that has ended.
#[derive(Clone, Debug)]
pub struct Request {
    pub member: usize,
    pub operation: Operation,
    pub began: Instant,
    pub ended: Instant,
    /// The revision in the response, or the error.
    pub outcome: Result<i64, String>,
}

/// Sends requests until `stop` changes, and waits for the last ones.
pub async fn run(member: usize, stop: watch::Receiver<bool>) -> Vec<Request> {
    let client = Client { member, connection: Arc::default() };
    let (mut ticks, mut requests) = (interval(Duration::from_secs(1) / WRITES_PER_SEC), JoinSet::new());
    for number in (0u64..).take_while(|_| !*stop.borrow()) {
        ticks.tick().await;
        let operations = [
            Some(Operation::Write(format!("{KEY_PREFIX}{member}/{number}").into())),
            number.is_multiple_of(WRITES_PER_READ).then_some(Operation::Read),
            number.is_multiple_of(WRITES_PER_RENEWAL).then_some(Operation::Renewal),
        ];
        for operation in operations.into_iter().flatten() {
            requests.spawn(client.clone().record(operation));
        }
    }
    requests.join_all().await
}

#[derive(Clone)]
struct Client {
    member: usize,
    /// A request that fails forgets it, so that the next one connects again.
    connection: Arc<Mutex<Option<Connection>>>,
}

impl Client {
    async fn record(self, operation: Operation) -> Request {
        let began = Instant::now();
        let outcome = match timeout(REQUEST_TIMEOUT, self.send(&operation)).await {
            Ok(outcome) => outcome.map_err(|error| error.to_string()),
            Err(_) => Err("no response".to_owned()),
        };
        if outcome.is_err() {
            self.keep(None);
        }
        Request { member: self.member, operation, began, ended: Instant::now(), outcome }
    }

    fn keep(&self, connection: Option<Connection>) {
        *self.connection.lock() = connection;
    }

    async fn connect(&self) -> Result<Connection, BoxError> {
        if let Some(connection) = self.connection.lock().clone() {
            return Ok(connection);
        }
        let connection = Connection::open(&client_url(self.member)).await?;
        self.keep(Some(connection.clone()));
        Ok(connection)
    }

    async fn send(&self, operation: &Operation) -> Result<i64, BoxError> {
        let connection = self.connect().await?;
        let header = match operation {
            Operation::Write(key) => {
                let put = PutRequest { key: key.clone(), value: vec![b'v'; 200].into(), ..PutRequest::default() };
                PutResponse::decode(connection.call(&connection.route("/etcdserverpb.KV/Put")?, &put).await?)?.header
            }
            Operation::Read => {
                let range = RangeRequest { key: "probe".into(), ..RangeRequest::default() };
                let response = connection.call(&connection.route("/etcdserverpb.KV/Range")?, &range).await?;
                RangeResponse::decode(response)?.header
            }
            Operation::Renewal => {
                let mut stream = connection.stream(&connection.route("/etcdserverpb.Lease/LeaseKeepAlive")?).await?;
                stream.send(&LeaseKeepAliveRequest { id: lease_of(self.member) })?;
                let response = LeaseKeepAliveResponse::decode(stream.next().await?.ok_or("the stream has ended")?)?;
                if response.ttl <= 0 {
                    return Err("the lease has ended".into());
                }
                response.header
            }
        };
        Ok(header.ok_or("the response has no header")?.revision)
    }
}
