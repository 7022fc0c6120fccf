//! Applying one entry: its transaction, the tables that it changes, and its effects.
//!
//! The checks run in the same order as in etcd: permission to manage users, CORRUPT alarm, NOSPACE alarm, permissions
//! on keys, quota. The request is then executed; it fails, if at all, before its first write.
//!
//! In etcd 3.4 and 3.5 only the alarm that was raised last has an effect, and early releases check no permissions after
//! an alarm. Both last until a restart, so they depend on more than the state, and no cluster version copies them.

pub(crate) mod persist;
pub(crate) mod v2;

use std::sync::Arc;

use mvcc::Txn;
use proto::errors::ClientError;
use proto::etcdserverpb::{self as pb, AlarmType};

use crate::applied::{ApplyResponse, Effect, ResponseMode};
use crate::auth::Access;
use crate::auth::commands::AuthWrite;
use crate::command::{AuthCommand, Caller, Command};
use crate::error::{ApplyError, Result};
use crate::kv;
use crate::members::MembershipSource;
use crate::quota;
use crate::tables::{ApplyConfig, Tables};
use crate::versions::Version;

/// The result of an entry: a response, no response, or an error for the client.
pub(crate) type EntryResult = std::result::Result<Option<ApplyResponse>, ApplyError>;

/// The state of applying one entry.
pub(crate) struct ApplyContext<'a, 's> {
    pub txn: &'a mut Txn<'s>,
    pub tables: &'a mut Tables,
    pub config: &'a ApplyConfig,
    pub index: u64,
    pub term: u64,
    /// The ticket of the proposer.
    pub id: u64,
    pub response_mode: ResponseMode,
    pub lister: kv::Lister,
    /// Size of the database file before the entry, in bytes.
    pub backend_bytes: u64,
    pub effects: Vec<Effect>,
}

impl ApplyContext<'_, '_> {
    /// Checks and executes a v3 request.
    pub(crate) fn request(&mut self, caller: Option<Caller>, command: Command) -> Result<EntryResult> {
        let caller = caller.unwrap_or_default();
        if self.response_mode == ResponseMode::Discard && only_reads(&command) {
            return Ok(Ok(None));
        }
        if let Err(refusal) = self.check(&caller, &command) {
            return Ok(Err(refusal.into()));
        }
        let fits = self.config.quota.fits(self.backend_bytes, self.cost(&command));
        let result = self.execute(command)?;
        // The cluster does not depend on a learner, so a learner's quota must not stop the cluster's writes. The
        // voters' quotas limit the learner's database too. A new learner also applies the entries before its addition,
        // when it is not a member yet.
        if result.is_ok() && !fits && self.tables.members.is_voter(self.config.member_id) {
            // The write has taken effect, so its response is no error, unlike in etcd. The alarm stops the later ones.
            self.effects.push(Effect::RaiseNoSpace);
        }
        if self.lister.has_met_damage {
            return Ok(Err(ClientError::Damaged.into()));
        }
        Ok(result)
    }

    fn check(&self, caller: &Caller, command: &Command) -> kv::ClientResult<()> {
        if let Command::Auth(command) = command {
            let status_is_free = self.config.release >= Version::V3_7;
            self.tables.auth.check_command(caller, command, status_is_free)?;
        }
        if self.tables.alarms.is_on(AlarmType::Corrupt) && stopped_by_corruption(command) {
            return Err(ClientError::Corrupt);
        }
        if self.tables.alarms.is_on(AlarmType::Nospace) && self.cost(command) > 0 {
            return Err(ClientError::NoSpace);
        }
        self.check_keys(caller, command)
    }

    /// The quota cost of a request. Requests with a cost are refused while the NOSPACE alarm is active.
    fn cost(&self, command: &Command) -> u64 {
        match command {
            Command::Put(r) => quota::put_cost(r),
            Command::Txn(r) if self.tables.versions.cluster.is_some_and(|version| version < Version::V3_5) => {
                quota::txn_cost_3_4(r)
            }
            Command::Txn(r) => quota::txn_cost(r),
            Command::LeaseGrant(_) => quota::lease_grant_cost(),
            _ => 0,
        }
    }

    fn check_keys(&self, caller: &Caller, command: &Command) -> kv::ClientResult<()> {
        let (auth, leases) = (&self.tables.auth, self.tables.leases.leases());
        match command {
            Command::Range(r) => auth.check_range(caller, Access::Read, &r.key, &r.range_end),
            Command::Put(r) => auth.check_put(caller, r, leases),
            Command::DeleteRange(r) => auth.check_delete_range(caller, r),
            Command::Txn(r) => auth.check_txn(caller, r, leases),
            Command::LeaseRevoke(r) => auth.check_lease_keys(caller, Access::Write, r.id, leases),
            Command::Empty
            | Command::Compaction(_)
            | Command::LeaseGrant(_)
            | Command::LeaseCheckpoint(_)
            | Command::Alarm(_)
            | Command::Auth(_)
            | Command::ClusterVersionSet(_)
            | Command::ClusterMemberAttrSet(_)
            | Command::DowngradeInfoSet(_)
            | Command::DowngradeVersionTest(_)
            | Command::V2(_)
            | Command::ConfChange(_)
            | Command::Unknown => Ok(()),
        }
    }

    fn execute(&mut self, command: Command) -> Result<EntryResult> {
        let result = match command {
            Command::Range(r) => kv::range(self.txn.image(), &r, self.config.release)?.map(|mut x| {
                self.complete(&mut x.header);
                Some(ApplyResponse::Range(x))
            }),
            Command::Put(r) => self.put(&r)?.map(|mut x| {
                self.complete(&mut x.header);
                Some(self.lister.finish(ApplyResponse::Put(x)))
            }),
            Command::DeleteRange(r) => {
                let mut x = self.delete_range(&r)?;
                self.complete(&mut x.header);
                Ok(Some(self.lister.finish(ApplyResponse::DeleteRange(x))))
            }
            Command::Txn(r) => self.write_txn(&r)?.map(|mut x| {
                self.complete(&mut x.header);
                Some(self.lister.finish(ApplyResponse::Txn(x)))
            }),
            Command::Compaction(r) => self.compact(r)?.map(Some),
            Command::LeaseGrant(r) => self.lease_grant(r).map(Some),
            Command::LeaseRevoke(r) => self.lease_revoke(r).map(Some),
            Command::LeaseCheckpoint(r) => Ok(Some(self.lease_checkpoint(r))),
            Command::Alarm(r) => Ok(Some(self.alarm(r))),
            Command::Auth(command) => self.auth(command).map(Some),
            Command::ClusterVersionSet(r) => {
                self.set_cluster_version(&r.ver)?;
                Ok(Some(ApplyResponse::Done))
            }
            Command::ClusterMemberAttrSet(r) => {
                self.set_member_attributes(r.member_id, r.member_attributes.unwrap_or_default().into());
                Ok(Some(ApplyResponse::Done))
            }
            Command::DowngradeInfoSet(r) => {
                self.set_downgrade(r.enabled, &r.ver);
                Ok(Some(ApplyResponse::Done))
            }
            // The callers of `request` handle these commands.
            Command::Empty
            | Command::DowngradeVersionTest(_)
            | Command::Unknown
            | Command::V2(_)
            | Command::ConfChange(_) => Ok(None),
        };
        Ok(result.map_err(ApplyError::from))
    }

    fn compact(&mut self, r: pb::CompactionRequest) -> Result<kv::ClientResult<ApplyResponse>> {
        if let Err(e) = self.txn.compact(r.revision) {
            return kv::refusal(e).map(Err);
        }
        self.effects.push(Effect::CompactionScheduled { revision: r.revision });
        let response = pb::CompactionResponse { header: Some(self.header()) };
        Ok(Ok(ApplyResponse::Compaction { response, revision: r.revision, physical: r.physical }))
    }

    /// Repairs state that an earlier release or a restart left incomplete. Runs with the first new entry after
    /// opening, because only entries may write: the first revision of a fresh auth store, the storage version, buckets
    /// that have to match the v2 tree, and a tree that has to match the buckets.
    pub(crate) fn catch_up(&mut self) -> Result<()> {
        if self.tables.auth.revision() == 0 && Arc::make_mut(&mut self.tables.auth).start() {
            persist::write_auth(self.txn, &AuthWrite::Revision(self.tables.auth.revision()));
        }
        if self.tables.versions.storage.is_none() && self.term != 0 && self.config.release >= Version::V3_5 {
            // The entry also writes its term, by which a 3.5 storage is recognised.
            self.tables.versions.storage = Some(Version::V3_5);
        }
        if std::mem::take(&mut self.tables.buckets_stale) {
            persist::rewrite_members(self.txn, &self.tables.members)?;
            if let Some(version) = self.tables.versions.cluster {
                persist::write_cluster_version(self.txn, version);
            }
        }
        if let MembershipSource::Buckets { behind, .. } = &mut self.tables.source
            && behind.take().is_some()
        {
            v2::follow(&mut self.tables.tree, &self.tables.members, self.tables.versions.cluster);
        }
        Ok(())
    }

    /// The response header: the current revision and the entry's term.
    pub(crate) fn header(&self) -> pb::ResponseHeader {
        pb::ResponseHeader { revision: self.txn.revision(), raft_term: self.term, ..Default::default() }
    }

    fn complete(&self, header: &mut Option<pb::ResponseHeader>) {
        header.get_or_insert_default().raft_term = self.term;
    }
}

/// Whether a request has no effect besides its response.
fn only_reads(command: &Command) -> bool {
    match command {
        Command::Range(_) => true,
        Command::Auth(command) => matches!(
            command,
            AuthCommand::Status
                | AuthCommand::UserGet(_)
                | AuthCommand::UserList
                | AuthCommand::RoleGet(_)
                | AuthCommand::RoleList
        ),
        _ => false,
    }
}

fn stopped_by_corruption(command: &Command) -> bool {
    matches!(
        command,
        Command::Range(_)
            | Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Compaction(_)
            | Command::LeaseGrant(_)
            | Command::LeaseRevoke(_)
    )
}
