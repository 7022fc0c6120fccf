//! Applies changes of the cluster version and of the downgrade job.

use super::{Downgrade, Version};
use crate::applied::Effect;
use crate::apply::{ApplyContext, persist};
use crate::error::{Error, Result};
use crate::tables::Tables;

/// Replays the cluster version of an entry that the backend already contains. Updates the tree, and the versions if
/// the tree is their source. Ignores an invalid version, which no release proposes.
pub(crate) fn replay_cluster_version(tables: &mut Tables, own: Version, text: &str) -> Result<()> {
    let Ok(version) = text.parse::<Version>() else {
        return Ok(());
    };
    tables.tree.set_cluster_version(version);
    if tables.source.is_tree() {
        check_own(Some(version), own)?;
        tables.versions.cluster = Some(version);
    }
    Ok(())
}

/// A member that is older than the cluster version must stop.
pub(crate) fn check_own(cluster: Option<Version>, own: Version) -> Result<()> {
    match cluster {
        Some(cluster) if cluster.minor_line() > own.minor_line() => Err(Error::ClusterTooNew { cluster, own }),
        Some(_) | None => Ok(()),
    }
}

impl ApplyContext<'_, '_> {
    pub(crate) fn set_cluster_version(&mut self, text: &str) -> Result<()> {
        let Ok(version) = text.parse::<Version>() else {
            return Ok(());
        };
        self.tables.tree.set_cluster_version(version);
        self.record_cluster_version(version)
    }

    /// Updates the cluster version to the one that the tree already contains.
    pub(crate) fn record_cluster_version(&mut self, to: Version) -> Result<()> {
        check_own(Some(to), self.config.release)?;
        let from = self.tables.versions.cluster.replace(to);
        persist::write_cluster_version(self.txn, to);
        self.effects.push(Effect::ClusterVersionChanged { from, to });
        Ok(())
    }

    pub(crate) fn set_downgrade(&mut self, enabled: bool, target: &str) {
        let downgrade = Downgrade::set(enabled, target);
        self.tables.versions.downgrade = downgrade;
        persist::write_downgrade(self.txn, downgrade);
        self.effects.push(Effect::DowngradeChanged);
    }
}
