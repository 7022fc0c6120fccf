//! Which requests a member refuses while a verified majority has other data.
//!
//! Serializable reads and snapshots are not checked, so that an operator can compare the data.

use proto::errors::ClientError;

/// A request that goes through raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// Any proposal of a client that is neither a login nor about an alarm.
    Write,
    LinearizableRead,
    Login,
    Alarm,
}

/// `is_overruled` is that of the member's last [`crate::Verdict`].
pub fn check_request(kind: RequestKind, is_overruled: bool) -> Result<(), ClientError> {
    let is_refused = match kind {
        // The response would come from this member's data, and could differ from what the cluster has done.
        RequestKind::Write | RequestKind::LinearizableRead => is_overruled,
        // An operator needs these to look into the difference, and to repair it.
        RequestKind::Login | RequestKind::Alarm => false,
    };
    if is_refused { Err(ClientError::Damaged) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::RequestKind::{Alarm, LinearizableRead, Login, Write};
    use super::*;

    #[test]
    fn an_overruled_member_takes_only_what_an_operator_needs() {
        let taken = |is_overruled| {
            [Write, LinearizableRead, Login, Alarm].map(|kind| check_request(kind, is_overruled).is_ok())
        };
        assert_eq!(taken(false), [true; 4]);
        assert_eq!(taken(true), [false, false, true, true]);
    }
}
