//! Lets a member whose log is damaged join as a new one. Under its old ID, it could vote twice.

use super::{Join, record};
use crate::error::RepairError;
use datadir::joining::procedure::{Addresses, Host, survey};
use integrity_driver::before_start::{self, Listing, PAUSE, REPAIR_WAIT_MAX};
use peer::Dialing;
use std::time::Instant;

impl Join {
    /// Waits until the others have shown that they can do without this member's data.
    pub(crate) async fn await_healthy_majority(&self, dialing: Dialing) -> Result<(), RepairError> {
        let began = Instant::now();
        loop {
            match self.may_rejoin(&dialing).await {
                Ok(()) => return Ok(()),
                Err(RepairError::Obstacle(obstacle)) if !obstacle.is_transient() => return Err(obstacle.into()),
                Err(why) if began.elapsed() > REPAIR_WAIT_MAX => return Err(why),
                Err(why) => self.log_wait("waiting to join as a new member", &why.to_string()),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn may_rejoin(&self, dialing: &Dialing) -> Result<(), RepairError> {
        let found = survey(self, Addresses::OfJoin, 0).await;
        let (cluster_id, view, _) = found.cluster().ok_or(RepairError::NoCluster)?;
        let own_id = view.members.iter().find(|member| !self.has_moved(member)).ok_or(RepairError::NoCluster)?.id;
        let listing = Listing { cluster_id, members: view.members.clone(), own_id, is_paused: view.stored.is_paused };
        let ages = record::set_aside_ages(&self.config);
        Ok(before_start::may_rejoin(&self.config, dialing.clone(), listing, &ages).await?)
    }
}
