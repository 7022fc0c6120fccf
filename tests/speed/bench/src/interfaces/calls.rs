//! Makes any gRPC call from requests in JSON, and fills a cluster with keys.

use super::expectation::Tally;
use super::template;
use crate::BoxError;
use crate::grpc::{Connection, Stream};
use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{DecodeContext, WireType, skip_field};
use proto::calls::{Flow, Method};
use proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op};
use protojson::{Escape, table};

/// The limits of a transaction that fills a cluster. Both are within those of the servers.
const FILL_KEYS: usize = 100;
const FILL_BYTES: usize = 512 << 10;
/// The distance between the numbers of keys that are written in succession. As a prime, it reaches all numbers.
const KEY_STRIDE: usize = 1_000_003;

/// A call whose responses may go on.
pub struct OpenStream {
    method: Method,
    stream: Stream,
}

/// The call in the JSON gateway, if it has a path there.
pub fn in_json_gateway(method: Method) -> Option<&'static table::Method> {
    table::Method::all().find(|known| known.rpc == method.path())
}

/// Sends the requests, one on each line, and adds the responses to the tally. Returns the stream if it is endless.
pub async fn call(
    connection: &Connection,
    method: Method,
    requests: &str,
    tally: &mut Tally<'_>,
) -> Result<Option<OpenStream>, BoxError> {
    let route = connection.route(method.path())?;
    if method.flow() == Flow::Unary {
        let response = connection.call(&route, &encode(method, requests)?).await?;
        tally.add(&response, |response| decode(method, response))?;
        return Ok(None);
    }
    let mut stream = connection.stream(&route).await?;
    if method.flow() == Flow::ServerStream {
        stream.send_last(&encode(method, requests)?)?;
    } else {
        requests.lines().try_for_each(|request| stream.send(&encode(method, request)?))?;
    }
    let mut open = OpenStream { method, stream };
    open.receive(tally).await?;
    Ok(tally.is_endless.then_some(open))
}

impl OpenStream {
    pub async fn receive(&mut self, tally: &mut Tally<'_>) -> Result<(), BoxError> {
        while tally.wants_more()
            && let Some(response) = self.stream.next().await?
        {
            tally.add(&response, |response| decode(self.method, response))?;
        }
        Ok(())
    }
}

/// Writes keys in a scattered order, so that the order of their revisions is another than that of their names.
pub async fn fill(connection: &Connection, arguments: &str) -> Result<(), BoxError> {
    let (prefix, count, bytes, lease) = match Vec::from_iter(arguments.split_whitespace())[..] {
        [prefix, count, bytes] => (prefix, count, bytes, 0),
        [prefix, count, bytes, lease] => (prefix, count, bytes, lease.parse()?),
        _ => return Err("fill needs PREFIX COUNT BYTES [LEASE]".into()),
    };
    let (count, bytes): (usize, usize) = (count.parse()?, bytes.parse()?);
    let put = |index: usize| {
        let number = index * KEY_STRIDE % count;
        let key = format!("{prefix}{number:06}").into();
        let value = Bytes::from_static(template::value(number, bytes)?.as_bytes());
        let put = PutRequest { key, value, lease, ..Default::default() };
        Ok(RequestOp { request: Some(request_op::Request::RequestPut(put)) })
    };
    let route = connection.route(Method::Txn.path())?;
    let keys_per_txn = (FILL_BYTES / bytes.max(1)).clamp(1, FILL_KEYS);
    for start in (0..count).step_by(keys_per_txn) {
        let success = (start..count.min(start + keys_per_txn)).map(put).collect::<Result<_, BoxError>>()?;
        connection.call(&route, &TxnRequest { success, ..Default::default() }).await?;
    }
    Ok(())
}

fn encode(method: Method, json: &str) -> Result<Encoded, BoxError> {
    // The calls of the health service, which have no JSON form, need only empty requests.
    if json == "{}" {
        return Ok(Encoded(Vec::new()));
    }
    let with_same_request = if method == Method::RangeStream { Method::Range } else { method };
    let message = in_json_gateway(with_same_request).ok_or("this call has no JSON form")?.request();
    Ok(Encoded(protojson::from_json(message, json.as_bytes())?))
}

/// A response without a JSON form stays as it is, and so shows its keys in plain text.
fn decode(method: Method, response: &[u8]) -> Result<String, BoxError> {
    let Some(known) = in_json_gateway(method) else { return Ok(String::from_utf8_lossy(response).into_owned()) };
    let mut json = Vec::new();
    protojson::to_json(known.response(), response, Escape::Minimal, &mut json)?;
    Ok(String::from_utf8(json)?)
}

/// A message that is encoded already.
struct Encoded(Vec<u8>);

impl prost::Message for Encoded {
    fn encode_raw(&self, out: &mut impl BufMut) {
        out.put_slice(&self.0);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        input: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), prost::DecodeError> {
        skip_field(wire_type, tag, input, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}
