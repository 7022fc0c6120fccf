//! The hashes of compactions, by which members without digests are compared.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use proto::quoratepb::CompactionHash;
use state::Version;

use crate::survey::{Peers, Survey};

/// Earlier releases of etcd hash deletions differently.
const VERSION_MIN: Version = Version { major: 3, minor: 5, patch: 16 };

#[derive(Default)]
pub(crate) struct ReportedHashes {
    /// By member.
    newest: BTreeMap<u64, CompactionHash>,
    /// The revision of this member's last compaction, as of the previous round.
    seen_revision: i64,
    asked_revision: i64,
}

impl ReportedHashes {
    /// Asks for the hashes once per compaction, one round after it, because a member that has not finished it would
    /// hash all its keys again. Returns the new answers, with `None` for each member that gave none.
    pub async fn update(&mut self, peers: &Peers, survey: &Survey, own_revision: i64) -> Vec<Option<CompactionHash>> {
        self.newest.retain(|id, _| survey.members.iter().any(|member| member.id == *id));
        let revision = std::mem::replace(&mut self.seen_revision, own_revision);
        // 0 would ask for the present revision, which is another one at each member.
        if revision == self.asked_revision || revision <= 0 {
            return Vec::new();
        }
        self.asked_revision = revision;
        let answers =
            join_all(survey.ids_without_facts.iter().map(|id| ask(peers, survey.url_of(*id), *id, revision))).await;
        self.newest.extend(answers.iter().flatten().map(|hash| (hash.member_id, *hash)));
        answers
    }

    pub fn asked_revision(&self) -> i64 {
        self.asked_revision
    }

    pub fn all(&self) -> impl Iterator<Item = CompactionHash> {
        self.newest.values().copied()
    }
}

async fn ask(peers: &Peers, url: &str, member_id: u64, revision: i64) -> Option<CompactionHash> {
    peers.client.version(url, peers.timeout).await.ok().filter(|versions| versions.server >= VERSION_MIN)?;
    let told = peers.client.hash_kv(url, peers.cluster_id, revision, peers.timeout).await.ok()?;
    Some(CompactionHash { member_id, revision, previous_revision: told.compact_revision, hash: told.hash })
}
