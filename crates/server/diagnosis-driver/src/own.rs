//! The facts of this member.

use crate::Doctor;
use crate::files::Found;
use crate::next_start::unusable;
use crate::trend::Sample;
use diagnosis::timeline::millis;
use futures_util::FutureExt;
use futures_util::future::join_all;
use peer::WriteProof;
use proto::etcdserverpb::Member;
use proto::quoratepb::episode::Kind;
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{DiskFacts, IntegrityFacts, MemberFacts, StoreFacts};
use std::time::{Duration, UNIX_EPOCH};

/// The history is counted in a store above a quarter of its quota, or above this.
const LARGE_BYTES: i64 = 512 << 20;
/// Members share a measurement that is in progress, but not one that has ended. Waiting for a second measurement could
/// exceed their timeout.
const LINKS_AGE_MAX: Duration = Duration::from_nanos(1);
const REFUSAL_AGE_MAX: Duration = Duration::from_secs(15);
const COMPACTION_AGE_MS_MAX: i64 = 3_600_000;

impl Doctor {
    pub(crate) async fn gather_own(&self, proof: WriteProof) -> MemberFacts {
        let (member, id) = (&self.member, self.member.member_id());
        if proof != WriteProof::Recent {
            // The caller may have changed a certificate a moment ago.
            self.peers.renew();
        }
        let others = member.view().members().to_proto();
        let links = join_all(others.iter().filter(|other| other.id != id).map(|other| self.link_to(other, proof)));
        let latest = if proof.is_thorough() { &self.fresh_links } else { &self.links };
        let links = latest.get(LINKS_AGE_MAX, links).shared();
        // Without a link to a majority, a probe would only time out, and the links already show the cause.
        let lacks_majority = async {
            let links = links.clone().await;
            let voters = || others.iter().filter(|other| !other.is_learner);
            let lost = voters().filter(|voter| links.iter().any(|link| link.to == voter.id && link.has_failed()));
            (2 * lost.count() >= voters().count()).then_some(())
        };
        let probes = async {
            tokio::select! {
                probes = self.probe(proof) => probes,
                Some(()) = lacks_majority => None,
            }
        };
        let (moved_to, has_stale_password) = (self.moved_to(&others), self.join_password.is_stale(member));
        let passwords = self.empty_passwords.facts(member);
        let (links, files, store, probes, moved_to, has_stale_password, passwords) = tokio::join!(
            links.clone(),
            self.files_for(proof, &others),
            self.store(),
            probes,
            moved_to,
            has_stale_password,
            passwords
        );
        let (write, read) = probes.unzip();
        // The rest is read last, so that it is not older than it must be.
        let (node, view) = (member.status().get(), member.view());
        let recent = self.trend.up_to(Sample::of(member, self.archive.as_deref()));
        let (free_bytes, path) = files.room.unwrap_or_default();
        let mut episodes = self.timeline().episodes(self.started_at.elapsed());
        episodes.retain(|episode| episode.kind() != Kind::LockWait || view.kv().key_meta(&episode.detail).is_some());
        let [write_latency, read_latency] = self.latencies.facts().map(Some);
        let mut integrity = self.integrity.facts();
        // The scrub may not have seen it yet.
        if let Some(damage) = files.log_damage.filter(|_| integrity.lost_directory.is_empty()) {
            integrity.log_damage = damage;
            integrity.log_damage_needed = true;
        }
        MemberFacts {
            id,
            detail: Detail::All as i32,
            error: String::new(),
            version: member.version().to_string(),
            quorate_version: buildinfo::VERSION.to_owned(),
            leader: node.leader,
            term: node.term,
            applied_index: view.applied_entry().index,
            overdue_index: recent.overdue_index,
            alarms: view.alarms().all().to_vec(),
            links,
            store: Some(store),
            disk: Some(DiskFacts {
                path,
                free_bytes: i64::try_from(free_bytes).unwrap_or(i64::MAX),
                path_without_inodes: files.path_without_inodes.unwrap_or_default(),
                commit_ms: millis(member.gauges().commit_age()),
                ..recent.disk
            }),
            time_ms: now_ms(),
            certificates: files.certificates,
            settings: self.settings.clone(),
            election_timeout_ms: millis(member.limits().election_timeout),
            archive: self.archive.as_ref().map(|archive| archive.report(&view).response),
            archive_lost_objects: recent.has_archive_losses,
            audit_error: self.activity.audit_log.as_ref().and_then(|log| log.failure()).unwrap_or_default(),
            shortages: member.overload().shortages.recent(),
            slow_watchers: recent.slow_watchers as i64,
            invalid_limit_keys: member.rules().current().invalid_keys() as i64,
            services: self.services.borrow().clone(),
            conflicts: Some(self.conflicts.borrow().clone()),
            write,
            read,
            episodes,
            size: self.size.borrow().clone(),
            unusable_files: files.unusable,
            refused_certificate: member.metrics().peers.refusal_within(REFUSAL_AGE_MAX).unwrap_or_default(),
            has_users: view.auth().is_enabled(),
            stopping: self.running.get().is_some_and(|(_, handle)| handle.stopped().now_or_never().is_some()),
            wants_users: self.wants_auth,
            moved_to,
            forces_new_cluster: files.forces_new_cluster.unwrap_or(self.forces_new_cluster),
            has_stale_password,
            passwords: Some(passwords),
            is_in_memory: files.is_in_memory,
            write_latency,
            read_latency,
            tells_next_start: true,
            has_parsed_start_files: files.is_complete,
            peer_port_opening: files.peer_port_opening.unwrap_or_default(),
            // Only members need the numbers that they compare.
            integrity: Some(IntegrityFacts { digests: Vec::new(), compaction_hashes: Vec::new(), ..integrity }),
        }
    }

    /// A caller that is about to act waits for a thorough look.
    async fn files_for(&self, proof: WriteProof, members: &[Member]) -> Found {
        if !proof.is_thorough() {
            return self.files.look().await;
        }
        let mut found = self.files.look_thoroughly().await;
        if let Some((file, settings)) = found.changed_peer_tls.take()
            && let Some(refusal) = self.refusal_of(&settings, members).await
        {
            found.unusable.extend(unusable("--config-file", &file, Err(std::io::Error::other(refusal))));
        }
        found
    }

    async fn store(&self) -> StoreFacts {
        let (view, quota_bytes) = (self.member.view(), self.member.quota_bytes().max(0));
        let (keys, compacted_ms) = (view.kv(), self.member.gauges().compaction_last().saturating_mul(1000));
        let file_bytes = keys.size() as i64;
        let is_large = file_bytes > LARGE_BYTES || (quota_bytes > 0 && file_bytes > quota_bytes / 4);
        StoreFacts {
            revision: keys.revision(),
            compact_revision: keys.compact_revision().max(0),
            file_bytes,
            used_bytes: keys.size_in_use() as i64,
            quota_bytes,
            gets_compacted: self.compacts_by_itself || now_ms() - compacted_ms < COMPACTION_AGE_MS_MAX,
            history: if is_large { self.history.of(keys).await } else { Vec::new() },
        }
    }
}

fn now_ms() -> i64 {
    UNIX_EPOCH.elapsed().map_or(0, millis)
}
