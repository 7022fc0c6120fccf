//! The oldest release that can apply an entry. A storage downgrade waits until the log since the last snapshot
//! contains no entries that are too new for its target.

use proto::raftpb::Entry;

use super::Version;
use crate::command::{AuthCommand, Command, decode};

/// The release that introduced the messages of an entry. `etcdutl migrate` checks only this, as in etcd 3.7: an entry that sets the
/// cluster version to 3.7 requires 3.5. Entries that cannot be decoded require none.
pub fn required_version(entry: &Entry) -> Version {
    let Ok(decoded) = decode(entry) else {
        return Version::V3_0;
    };
    match decoded.command {
        Command::LeaseCheckpoint(_) => Version::V3_4,
        Command::Auth(AuthCommand::Status) => Version::V3_5,
        Command::ClusterVersionSet(_) | Command::ClusterMemberAttrSet(_) | Command::DowngradeInfoSet(_) => {
            Version::V3_5
        }
        // Tests use it to simulate an entry of that release.
        Command::DowngradeVersionTest(test) => {
            test.ver.parse().map_or(Version::V3_6, |v: Version| v.max(Version::V3_6))
        }
        _ => Version::V3_0,
    }
}

/// The oldest release that can start from a log with this entry: a server also refuses a cluster version above its own.
pub fn required_start_version(entry: &Entry) -> Version {
    let cluster = match decode(entry) {
        Ok(decoded) => match decoded.command {
            Command::ClusterVersionSet(set) => set.ver.parse().ok().map(Version::minor_line),
            _ => None,
        },
        Err(_) => None,
    };
    required_version(entry).max(cluster.unwrap_or(Version::V3_0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use proto::{etcdserverpb as pb, membershippb};

    fn entry(request: &pb::InternalRaftRequest) -> Entry {
        Entry { data: request.encode_to_vec().into(), ..Default::default() }
    }

    #[test]
    fn a_cluster_version_matters_to_a_start_alone() {
        let needs = |ver: &str| {
            let cluster_version_set = Some(membershippb::ClusterVersionSetRequest { ver: ver.into() });
            let entry = entry(&pb::InternalRaftRequest { cluster_version_set, ..Default::default() });
            (required_version(&entry), required_start_version(&entry))
        };
        assert_eq!(needs("3.7.0"), (Version::V3_5, Version::V3_7));
        assert_eq!(needs("3.4.0"), (Version::V3_5, Version::V3_5));
        assert_eq!(required_start_version(&Entry::default()), Version::V3_0);
    }

    #[test]
    fn a_test_entry_needs_what_it_says() {
        let needs = |ver: &str| {
            let downgrade_version_test = Some(pb::DowngradeVersionTestRequest { ver: ver.into() });
            required_version(&entry(&pb::InternalRaftRequest { downgrade_version_test, ..Default::default() }))
        };
        assert_eq!((needs("3.7.0"), needs("3.5.0")), (Version::V3_7, Version::V3_6));
    }
}
