//! Responses as text that can be compared: without ids and times, and with sorted lists.

use proto::etcdserverpb::*;
use std::fmt::Debug;

/// A response, or the error that was returned instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Ok(String),
    Failed { code: i32, message: String },
}

impl Outcome {
    pub fn of<T: Normalise + Debug>(outcome: Result<tonic::Response<T>, tonic::Status>) -> Outcome {
        match outcome {
            Ok(response) => {
                let mut response = response.into_inner();
                response.normalise();
                Outcome::Ok(format!("{response:?}"))
            }
            Err(status) => Outcome::Failed { code: status.code() as i32, message: status.message().to_owned() },
        }
    }
}

/// Removes the values from a message that always differ between servers.
pub trait Normalise {
    fn normalise(&mut self);
}

fn header(header: &mut Option<ResponseHeader>) {
    if let Some(header) = header {
        header.cluster_id = u64::from(header.cluster_id != 0);
        header.member_id = u64::from(header.member_id != 0);
        header.raft_term = u64::from(header.raft_term != 0);
    }
}

macro_rules! only_header {
    ($($name:ident),*) => {
        $(impl Normalise for $name {
            fn normalise(&mut self) {
                header(&mut self.header);
            }
        })*
    };
}

only_header!(
    PutResponse,
    DeleteRangeResponse,
    CompactionResponse,
    LeaseGrantResponse,
    LeaseRevokeResponse,
    RangeResponse,
    AuthEnableResponse,
    AuthDisableResponse,
    AuthUserAddResponse,
    AuthUserGetResponse,
    AuthUserListResponse,
    AuthUserDeleteResponse,
    AuthUserChangePasswordResponse,
    AuthUserGrantRoleResponse,
    AuthUserRevokeRoleResponse,
    AuthRoleAddResponse,
    AuthRoleGetResponse,
    AuthRoleListResponse,
    AuthRoleDeleteResponse,
    AuthRoleGrantPermissionResponse,
    AuthRoleRevokePermissionResponse
);

impl Normalise for AuthenticateResponse {
    /// The characters of a token are random, its format is not.
    fn normalise(&mut self) {
        header(&mut self.header);
        let (letters, index) = self.token.split_once('.').unwrap_or_default();
        let is_token = letters.len() == 16 && index.parse::<u64>().is_ok();
        self.token = format!("a simple token: {is_token}");
    }
}

impl Normalise for TxnResponse {
    fn normalise(&mut self) {
        use response_op::Response;
        header(&mut self.header);
        for op in &mut self.responses {
            match &mut op.response {
                Some(Response::ResponseRange(r)) => r.normalise(),
                Some(Response::ResponsePut(r)) => r.normalise(),
                Some(Response::ResponseDeleteRange(r)) => r.normalise(),
                Some(Response::ResponseTxn(r)) => r.normalise(),
                None => {}
            }
        }
    }
}

impl Normalise for LeaseTimeToLiveResponse {
    fn normalise(&mut self) {
        header(&mut self.header);
        self.keys.sort();
        self.ttl = self.ttl.signum();
    }
}

impl Normalise for LeaseLeasesResponse {
    fn normalise(&mut self) {
        header(&mut self.header);
        self.leases.sort_by_key(|lease| lease.id);
    }
}

impl Normalise for LeaseKeepAliveResponse {
    fn normalise(&mut self) {
        header(&mut self.header);
    }
}

impl Normalise for HashKvResponse {
    fn normalise(&mut self) {
        header(&mut self.header);
        // Only since 3.6. The request contains the revision that is compared.
        self.hash_revision = 0;
    }
}

impl Normalise for AlarmResponse {
    fn normalise(&mut self) {
        header(&mut self.header);
    }
}
