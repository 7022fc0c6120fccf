//! Recognises the single-member cluster that a package starts before anybody has configured it. Its member gives it
//! up once the settings name other members. Otherwise each machine would go on as a cluster of its own.
//!
//! The proof is the whole log, since the state forgets leases and keys of the v2 API that are gone.

use disk::Disk;
use node::member_id;
use proto::raftpb::{ConfChangeType, Entry};
use proto::walpb;
use state::command::AuthCommand;
use state::members::ChangeContext;
use state::v2::CLUSTER_PREFIX;
use state::{Command, StateView};
use wal::MemberDir;

use crate::boot::RESTORED_TERM;

const DEFAULT_PEER_URL: &str = "http://localhost:2380";
const DEFAULT_TOKEN: &str = "etcd-cluster";

/// Whether the member is alone at the default peer URL, was never restored, and has never had a key, a user, a lease or a
/// change of members. A log that can't be read from its first entry on proves nothing. `token` is that of the flags.
pub fn is_unused(disk: &dyn Disk, dir: &MemberDir, state: &StateView, token: &str) -> bool {
    // This comes first, so that the start of an ordinary member does not read its log again.
    let is_empty = state.kv().revision() <= 1 && state.auth().revision() <= 1 && state.leases().is_empty();
    if !is_empty || state.members().has_had_several() {
        return false;
    }
    let Ok(snapshots) = wal::valid_snapshot_records(disk, dir.wal()) else { return false };
    let Ok(log) = wal::read_beside_database(disk, dir.wal(), &walpb::Snapshot::default(), 0) else { return false };
    // A cluster that `--join` has founded has a random token. Its member would found another one at each start.
    let ids = [DEFAULT_TOKEN, token].map(|token| member_id(&[DEFAULT_PEER_URL.to_owned()], token, None));
    ids.contains(&log.identity.node_id) && shows_no_use(&snapshots, &log.entries)
}

fn shows_no_use(snapshots: &[walpb::Snapshot], entries: &[Entry]) -> bool {
    let is_restored = snapshots.iter().any(|snapshot| snapshot.term == RESTORED_TERM);
    let Some((first, rest)) = entries.split_first() else { return false };
    let command = |entry: &Entry| state::command::decode(entry).map(|decoded| decoded.command);
    !is_restored
        && first.index == 1
        && command(first).is_ok_and(|command| adds_default_member(&command))
        && rest.iter().all(|entry| command(entry).is_ok_and(|command| stores_nothing(&command)))
}

fn adds_default_member(command: &Command) -> bool {
    let Command::ConfChange(change) = command else { return false };
    change.change_type() == ConfChangeType::ConfChangeAddNode
        && ChangeContext::from_json(&change.context).is_ok_and(|added| added.member.peer_urls == [DEFAULT_PEER_URL])
}

/// Whether a member proposes this by itself, or for a client that only looks at it.
fn stores_nothing(command: &Command) -> bool {
    use AuthCommand::{Authenticate, RoleGet, RoleList, Status, UserGet, UserList};
    match command {
        Command::Empty
        | Command::Range(_)
        | Command::Compaction(_)
        | Command::Alarm(_)
        | Command::ClusterVersionSet(_)
        | Command::ClusterMemberAttrSet(_)
        | Command::DowngradeInfoSet(_)
        | Command::DowngradeVersionTest(_) => true,
        Command::Auth(command) => {
            matches!(command, Status | Authenticate(_) | UserGet(_) | UserList | RoleGet(_) | RoleList)
        }
        Command::V2(request) => {
            matches!(request.method.as_str(), "QGET" | "SYNC") || request.path.starts_with(CLUSTER_PREFIX)
        }
        Command::Put(_)
        | Command::DeleteRange(_)
        | Command::Txn(_)
        | Command::LeaseGrant(_)
        | Command::LeaseRevoke(_)
        | Command::LeaseCheckpoint(_)
        | Command::ConfChange(_)
        | Command::Unknown => false,
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use proto::etcdserverpb::{InternalRaftRequest, V2Request};
    use proto::raftpb::{ConfChange, EntryType};
    use state::members::Member;

    use super::*;

    fn addition(url: &str) -> Entry {
        let member = Member { id: 7, peer_urls: vec![url.to_owned()], ..Member::default() };
        let context = ChangeContext { member, is_promote: false }.to_json().into();
        let change = ConfChange { id: 0, change_type: ConfChangeType::ConfChangeAddNode as i32, node_id: 7, context };
        Entry { entry_type: EntryType::EntryConfChange as i32, ..entry(&change) }
    }

    fn entry(message: &impl Message) -> Entry {
        Entry { index: 1, term: 1, data: message.encode_to_vec().into(), ..Entry::default() }
    }

    fn v3(fill: fn(&mut InternalRaftRequest)) -> Entry {
        let mut request = InternalRaftRequest::default();
        fill(&mut request);
        entry(&request)
    }

    fn v2(method: &str, path: &str) -> Entry {
        entry(&V2Request { id: 9, method: method.into(), path: path.into(), val: "x".into(), ..V2Request::default() })
    }

    #[test]
    fn only_entries_that_store_nothing_leave_a_cluster_unused() {
        let is_unused_after = |entry: Entry| shows_no_use(&[], &[addition(DEFAULT_PEER_URL), entry]);
        let harmless = [
            Entry::default(),
            v3(|request| request.alarm = Some(Default::default())),
            v3(|request| request.auth_status = Some(Default::default())),
            v2("PUT", "/0/version"),
            v2("QGET", "/1/a"),
        ];
        assert_eq!(harmless.map(is_unused_after), [true; 5]);
        let uses = [
            v3(|request| request.put = Some(Default::default())),
            v3(|request| request.txn = Some(Default::default())),
            v3(|request| request.lease_grant = Some(Default::default())),
            v3(|request| request.auth_user_add = Some(Default::default())),
            v2("PUT", "/1/a"),
            addition("http://m2:2380"),
        ];
        assert_eq!(uses.map(is_unused_after), [false; 6]);
    }

    #[test]
    fn a_restored_or_configured_member_is_in_use() {
        let snapshot = |term| [walpb::Snapshot::default(), walpb::Snapshot { index: 1, term, conf_state: None }];
        assert!(shows_no_use(&snapshot(2), &[addition(DEFAULT_PEER_URL)]));
        assert!(!shows_no_use(&snapshot(RESTORED_TERM), &[addition(DEFAULT_PEER_URL)]));
        assert!(!shows_no_use(&[], &[addition("http://m1:2380")]));
        assert!(!shows_no_use(&[], &[]));
    }

    #[test]
    fn the_log_must_begin_with_the_addition_of_a_voter() {
        assert!(!shows_no_use(&[], &[Entry { index: 2, ..addition(DEFAULT_PEER_URL) }]));
        assert!(!shows_no_use(&[], &[Entry { index: 1, ..Entry::default() }]));
    }
}
