//! Runs the jobs that only the leader does.
//!
//! A job takes one step at a time, and a step ends when the member stops leading. Another member may have begun its own
//! step by then, so a step must change the cluster only through proposals that stay correct if both are applied.
//! Decisions belong into a pure function in `node`, where tests and the simulation reach them.

use crate::handle::MemberHandle;
use std::time::Duration;
use tokio::sync::watch;

/// Work that the leader does at intervals.
pub trait LeaderJob: Send + 'static {
    /// The pause before each step. It also elapses on followers, so that frequent elections can't postpone a step.
    fn interval(&self) -> Duration;

    /// Takes one step, and logs what it did or why it failed. It may be dropped at any `await`.
    fn step(&mut self, handle: &MemberHandle) -> impl Future<Output = ()> + Send;
}

/// Runs a job whenever this member leads, until the future is dropped.
pub async fn run(mut job: impl LeaderJob, handle: MemberHandle) {
    let mut leader = handle.leader_changes();
    loop {
        tokio::time::sleep(job.interval()).await;
        while_leading(handle.member_id(), &mut leader, job.step(&handle)).await;
    }
}

/// Polls `step` only while `own` is the leader.
async fn while_leading(own: u64, leader: &mut watch::Receiver<u64>, step: impl Future<Output = ()>) {
    // An error means that the driver has ended, so the member does not lead either.
    let deposed = async { drop(leader.wait_for(|leader| *leader != own).await) };
    tokio::select! {
        biased;
        () = deposed => {}
        () = step => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: u64 = 7;

    #[tokio::test]
    async fn only_the_leader_takes_a_step() {
        for (leader, is_taken) in [(OWN, true), (8, false), (0, false)] {
            let (_driver, mut leader) = watch::channel(leader);
            let mut was_taken = false;
            while_leading(OWN, &mut leader, async { was_taken = true }).await;
            assert_eq!(was_taken, is_taken);
        }
    }

    #[tokio::test]
    async fn a_step_ends_with_the_leadership() {
        let (driver, mut leader) = watch::channel(OWN);
        let mut reached = Vec::new();
        let step = async {
            reached.push("begin");
            driver.send_replace(8);
            tokio::task::yield_now().await;
            reached.push("end");
        };
        while_leading(OWN, &mut leader, step).await;
        assert_eq!(reached, ["begin"]);
    }
}
