//! Which members can't apply requests of the v2 API.
//!
//! etcd 3.6 and later exit when they meet such an entry, and again at each start. The cluster version doesn't tell
//! whether the cluster has one of them, because Quorate reports the same versions. So each member goes by what it has
//! last seen of the others.

use std::collections::BTreeMap;

use proto::peer::Program;
use state::Version;

use super::context::Context;
use crate::action::Action;
use crate::applier::is_v2_key_request;

/// The first release of etcd without the v2 API.
const REMOVED_IN: Version = Version::V3_6;

/// A member that runs a release of etcd without the v2 API, or may do so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberWithoutV2 {
    pub id: u64,
    pub version: Version,
    /// False if the member is in contact and reports such a version, but has not shown yet whether it runs etcd.
    pub is_certain: bool,
}

#[derive(Debug, Default)]
pub(super) struct V2Support {
    /// The peers that were seen. `None` if a peer can apply v2 requests.
    seen: BTreeMap<u64, Option<MemberWithoutV2>>,
}

impl V2Support {
    /// Forgets a peer that has gone before it showed what it runs. A member that is merely down doesn't stop the API.
    pub fn peer_disconnected(&mut self, peer: u64) {
        self.seen.retain(|id, lack| *id != peer || lack.is_none_or(|lack| lack.is_certain));
    }

    fn certain(&self) -> Vec<MemberWithoutV2> {
        self.seen.values().flatten().filter(|lack| lack.is_certain).copied().collect()
    }
}

/// Records what a peer runs.
pub(super) fn peer_seen(cx: &mut Context, id: u64, program: Program, version: Version) {
    let support = &mut cx.v2_support;
    let before = support.certain();
    let version = version.minor_line();
    let lack = |is_certain| (version >= REMOVED_IN).then_some(MemberWithoutV2 { id, version, is_certain });
    match program {
        Program::Current => drop(support.seen.insert(id, None)),
        Program::Etcd => drop(support.seen.insert(id, lack(true))),
        Program::Unknown => drop(support.seen.entry(id).or_insert(lack(false))),
    }
    let after = support.certain();
    if after != before {
        if cx.config.serves_v2 && program == Program::Etcd && version >= REMOVED_IN {
            tracing::warn!(
                "remote-peer-id" = %format_args!("{id:x}"),
                "remote-member-version" = %version,
                "a member runs a release of etcd without the v2 API; v2 writes, quorum reads and expiry are suspended"
            );
        }
        cx.emit(Action::RememberMembersWithoutV2(after));
    }
    drop_v2_entries(cx);
}

/// The members of the cluster that could not apply a v2 request.
pub(super) fn members_without_v2(cx: &Context) -> impl Iterator<Item = MemberWithoutV2> {
    let is_member = |lack: &MemberWithoutV2| cx.members.iter().any(|member| member.id == lack.id);
    cx.v2_support.seen.values().flatten().copied().filter(is_member)
}

/// A member that could not apply the entry with this data.
pub(super) fn member_that_cannot_apply(cx: &Context, data: &[u8]) -> Option<MemberWithoutV2> {
    members_without_v2(cx).max_by_key(|lack| lack.is_certain).filter(|_| is_v2_key_request(data))
}

/// Drops v2 requests from the log in memory if a member could not apply them. They are from before it joined, or before it
/// changed to etcd. If it lacks them, it then gets a snapshot instead.
pub(super) fn drop_v2_entries(cx: &mut Context) {
    let last = cx.applied.last_v2_index;
    if last > 0 && members_without_v2(cx).next().is_some() {
        cx.core.compact(cx.applied.index.saturating_sub(last), 0);
    }
}

/// Whether a snapshot would end this peer. etcd 3.6 exits if one has v2 keys or users, and again at each start, while
/// etcd 3.7 ignores them. Without them, the member would lack them in silence if it changed to Quorate later.
pub(super) fn would_exit_on_snapshot(cx: &Context, peer: u64) -> bool {
    cx.applied.has_v2_data && members_without_v2(cx).any(|lack| lack.id == peer && lack.version == Version::V3_6)
}
