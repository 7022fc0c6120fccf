//! `-w protobuf`: the encoded response, without a newline.

use prost::Message;
use proto::etcdserverpb::ResponseHeader;

use super::Output;

/// Responses about leases are reduced to their header. `None` for lists of endpoints and results about files, which are
/// no protobuf messages.
pub fn render(response: &Output<'_>) -> Option<Vec<u8>> {
    Some(match response {
        Output::Get(response) => response.encode_to_vec(),
        Output::Put(response) => response.encode_to_vec(),
        Output::Delete(response) => response.encode_to_vec(),
        Output::Txn(response) => response.encode_to_vec(),
        Output::Watch(response) => response.encode_to_vec(),
        Output::Grant(response) => header(&response.header),
        // etcd's tool fails here after it has revoked the lease. The header is the output of the other lease commands,
        // too.
        Output::Revoke(_, response) => header(&response.header),
        Output::KeepAlive(response) => header(&response.header),
        Output::TimeToLive { response, .. } => header(&response.header),
        Output::Leases(response) => header(&response.header),
        Output::Alarms(response) => response.encode_to_vec(),
        Output::Members(response) => response.encode_to_vec(),
        Output::Added { response, .. } => response.encode_to_vec(),
        Output::Removed(_, response) => response.encode_to_vec(),
        Output::Updated(_, response) => response.encode_to_vec(),
        Output::Promoted(_, response) => response.encode_to_vec(),
        Output::Downgrade(_, response) => response.encode_to_vec(),
        Output::Auth(output) => super::auth::protobuf(output),
        Output::MoveLeader { .. } => Vec::new(),
        Output::Health(_) | Output::Status(_) | Output::HashKv(_) | Output::SnapshotStatus(_) | Output::FileHash(_) => {
            return None;
        }
    })
}

fn header(header: &Option<ResponseHeader>) -> Vec<u8> {
    header.as_ref().map(Message::encode_to_vec).unwrap_or_default()
}
