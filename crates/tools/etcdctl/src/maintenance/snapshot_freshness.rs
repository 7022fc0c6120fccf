//! Whether a snapshot has all writes that the cluster acknowledged before it was asked for. Any member sends one, even if
//! it is cut off from the others.

use std::path::Path;
use std::time::Duration;

use client::{Client, Code, Error, methods};
use ctl_common::offline;
use proto::errors::ClientError;
use proto::etcdserverpb::{RangeRequest, StatusRequest};
use tokio::time::Instant;

/// Long enough for an election, even with an `--election-timeout` of 5 s.
pub(super) const ELECTION_WAIT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// What was found out before the download.
pub(super) enum Freshness {
    /// The cluster had this revision, and the member that answered had it too.
    Confirmed { revision: i64 },
    /// The member did not show that it is up to date, for this reason.
    Unconfirmed(String),
}

impl Freshness {
    /// Nothing is demanded of the snapshot.
    pub const ANY: Freshness = Freshness::Confirmed { revision: 0 };

    /// Asks the client's only endpoint until it is up to date, for at most `wait`.
    pub async fn ask(client: &Client, wait: Duration) -> Freshness {
        let deadline = Instant::now() + wait;
        let client = client.accepting_learner().until(Some(deadline));
        let mut reason = None;
        while Instant::now() < deadline {
            match current_revision(&client).await {
                Ok(revision) => return Freshness::Confirmed { revision },
                // The server's own words say more.
                Err(Error::DeadlineExceeded { .. }) => {}
                Err(error) => reason = Some(error.to_string()),
            }
            tokio::time::sleep_until(deadline.min(Instant::now() + RETRY_PAUSE)).await;
        }
        let reason = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
        Freshness::Unconfirmed(format!("the member has no leader, or could not confirm that it is up to date{reason}"))
    }

    /// The revision of the cluster, if it is known.
    pub fn revision(&self) -> Option<i64> {
        match self {
            Freshness::Confirmed { revision: 0 } | Freshness::Unconfirmed(_) => None,
            Freshness::Confirmed { revision } => Some(*revision),
        }
    }

    /// Why the snapshot may be old, if it may. A proxy can take it from another member than the one that answered, so
    /// the revision of `file` counts too.
    pub fn doubt(self, file: Option<&Path>) -> Option<String> {
        let (wanted, file) = match self {
            Freshness::Unconfirmed(reason) => return Some(reason),
            Freshness::Confirmed { revision: 0 } => return None,
            Freshness::Confirmed { revision } => (revision, file?),
        };
        match offline::revision_of(file) {
            Ok(found) => (found < wanted).then(|| format!("it has revision {found}, but the cluster had {wanted}")),
            Err(error) => Some(format!("its revision can't be read ({error})")),
        }
    }
}

/// Reads linearizably. Returns 0 if the member is up to date as far as can be told, but doesn't say its revision.
pub(super) async fn current_revision(client: &Client) -> Result<i64, Error> {
    // A proxy may answer the read of a single key by itself.
    let request = RangeRequest {
        key: "health".into(),
        range_end: "health\0".into(),
        count_only: true,
        ..RangeRequest::default()
    };
    let error = match client.call(&methods::RANGE, request).await {
        Ok(response) => return Ok(response.header.unwrap_or_default().revision),
        Err(error) => error,
    };
    match (error.known(), error.code()) {
        // Learners of etcd and members with this alarm refuse the read, even if they follow the leader.
        (Some(ClientError::NotSupportedForLearner | ClientError::Corrupt), _) => {
            let status = client.call(&methods::STATUS, StatusRequest {}).await?;
            let no_leader = Error::Status { code: Code::Unavailable, text: ClientError::NoLeader.text().to_owned() };
            if status.leader == 0 { Err(no_leader) } else { Ok(0) }
        }
        // Who may not read gets no snapshot either, and that call reports it.
        (_, Code::PermissionDenied | Code::Unauthenticated)
        | (Some(ClientError::UserEmpty | ClientError::AuthOldRevision), _) => Ok(0),
        _ => Err(error),
    }
}
