//! Refuses a write to only the size or only the pause setting if it would have no effect (`autopilot/src/stored`). The
//! `etcdctl autopilot` of earlier releases writes the settings that way, and it must not report a pause that does not
//! exist.
//!
//! etcd's `make-mirror` sends the same request and stops at an error, so only Rust clients are refused.

use autopilot::stored;
use member::handle::MemberHandle;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

/// For a put or a deletion of one key, outside a transaction.
#[inline]
pub fn refuse_ineffective_setting(handle: &MemberHandle, key: &[u8], metadata: &MetadataMap) -> Result<(), Status> {
    let is_ineffective =
        (key == stored::SIZE || key == stored::PAUSED) && is_rust_client(metadata) && has_received_copy(handle);
    if is_ineffective {
        let text = "etcdserver: settings have been copied into this cluster, so a write of this key alone has no effect; \
                    use `etcdctl autopilot` of the members' release";
        return Err(Status::new(Code::FailedPrecondition, text));
    }
    Ok(())
}

fn is_rust_client(metadata: &MetadataMap) -> bool {
    metadata.get("user-agent").is_some_and(|agent| agent.as_encoded_bytes().starts_with(b"tonic/"))
}

fn has_received_copy(handle: &MemberHandle) -> bool {
    let mut reader = node::SettingsReader::new(handle.shared.identity.cluster_id);
    reader.read(handle.view().kv()).is_ok_and(|(_, resolved)| resolved.stored.has_received_copy)
}
