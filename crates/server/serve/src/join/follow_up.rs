//! Runs the procedures of `--join` beside a member that serves.

use super::Join;
use autopilot::stored::Stored;
use autopilot_driver::AutopilotDriver;
use datadir::joining::procedure::{self, RunningMember, Situation};
use member::driver::Phase;
use member::handle::MemberHandle;
use node::Event;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

impl Join {
    /// Ends when the process is asked to.
    pub(crate) async fn follow_up(
        self: Arc<Self>,
        handle: MemberHandle,
        autopilot: Arc<AutopilotDriver>,
        phase: watch::Receiver<Phase>,
    ) {
        let member = Serving { handle: &handle, autopilot: &autopilot, election_timeout: self.config.election_timeout };
        tokio::select! {
            () = procedure::follow_up(&*self, &member) => {}
            () = self.look_for_other_clusters(&handle, &autopilot, phase) => {}
            () = handle.stopped() => {}
        }
    }
}

struct Serving<'a> {
    handle: &'a MemberHandle,
    autopilot: &'a AutopilotDriver,
    election_timeout: Duration,
}

impl RunningMember for Serving<'_> {
    fn situation(&self) -> Option<Situation> {
        let handle = self.handle;
        Some(Situation {
            id: handle.member_id(),
            cluster_id: handle.cluster_id(),
            leader: handle.status().get().leader,
            members: handle.view().members().to_proto(),
        })
    }

    fn stored(&self) -> Result<Stored, String> {
        self.autopilot.stored().map_err(|invalid| invalid.to_string())
    }

    async fn has_caught_up(&self) -> bool {
        matches!(tokio::time::timeout(self.election_timeout, self.handle.catch_up()).await, Ok(Ok(())))
    }

    fn note_removal(&self) {
        self.handle.notify(Event::RemovedFromCluster);
    }
}
