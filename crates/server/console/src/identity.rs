//! Ties a page to the cluster that it was opened for. Behind a tunnel or a proxy, the same address may later lead to
//! another cluster.

use axum::http::HeaderMap;
use config::Config;
use member::handle::MemberHandle;
use sha2::{Digest, Sha256};
use std::os::unix::fs::MetadataExt;
use std::time::UNIX_EPOCH;

/// In this header, a page sends back the identity that it got with its first session.
const HEADER: &str = "x-quorate-cluster";
/// The pages know the refusal by this text.
pub const OTHER_CLUSTER: &str = "another cluster answers at this address";

/// Identifies this member's installation. All clusters that were created with the same peer URLs, such as the default
/// ones, have the same IDs. Their members still differ in name or data directory, and both survive a restart.
pub fn installation(config: &Config) -> String {
    let mut hash = Sha256::new_with_prefix(&config.name);
    // Whatever the file system doesn't tell is left out.
    if let Ok(directory) = config.data_dir.join("member").metadata() {
        let created = directory.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        hash.update(created.map_or(directory.ino().into(), |time| time.as_nanos()).to_be_bytes());
    }
    super::base64(&hash.finalize()[..9])
}

pub struct Identity {
    cluster: String,
    member: String,
    installation: String,
}

impl Identity {
    pub fn new(handle: &MemberHandle, installation: String) -> Identity {
        let ids = handle.identity();
        Identity { cluster: ids.cluster_id.to_string(), member: ids.member_id.to_string(), installation }
    }

    pub fn text(&self) -> String {
        format!("{} {} {}", self.cluster, self.member, self.installation)
    }

    /// Any member of the cluster may answer, as behind a load balancer.
    pub fn is_for_this_cluster(&self, headers: &HeaderMap) -> bool {
        let Some(wanted) = headers.get(HEADER) else { return true };
        match String::from_utf8_lossy(wanted.as_bytes()).split(' ').collect::<Vec<_>>()[..] {
            [cluster, member, installation] => {
                cluster == self.cluster && (member != self.member || installation == self.installation)
            }
            _ => false,
        }
    }
}
