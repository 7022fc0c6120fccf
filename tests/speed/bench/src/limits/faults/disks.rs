//! Slow syncs.

use super::{Fault, LEADER, Site, confirm};
use crate::BoxError;
use crate::failover::members::{COUNT, Members};
use crate::limits::clients::Report;
use crate::limits::curves::Disks;
use std::io;
use std::time::Duration;
use testkit::cluster::Member;
use testkit::faults::SlowDisk;
use testkit::server::Signal;
use tokio::time::sleep;

/// The syncs that begin during a burst are slow, and those between two bursts are fast.
const BURST: Duration = Duration::from_secs(4);
const BETWEEN_BURSTS: Duration = Duration::from_secs(6);
/// So early that no server has had time to change its leader, and that the election begins within the first burst.
const KILL_AFTER: Duration = Duration::from_millis(500);
const HALVED_TIMEOUTS: [&str; 2] = ["--heartbeat-interval=50", "--election-timeout=500"];

pub struct SlowDisks {
    disks: Disks,
    pause: Duration,
    /// One for each member.
    controls: Vec<SlowDisk>,
}

impl SlowDisks {
    pub fn new(site: &Site<'_>, disks: Disks, pause_ms: u64) -> io::Result<SlowDisks> {
        let controls = (0..COUNT).map(|member| SlowDisk::create(&site.scratch.join(format!("syncs-{member}"))));
        Ok(SlowDisks { disks, pause: Duration::from_millis(pause_ms), controls: controls.collect::<Result<_, _>>()? })
    }

    fn set_pause(&self, pause: Duration) -> io::Result<()> {
        self.disks.slow_members.iter().try_for_each(|member| self.controls[*member].set_pause(pause))
    }

    async fn slow_down(&self) -> io::Result<()> {
        loop {
            self.set_pause(self.pause)?;
            if !self.disks.in_bursts {
                return Ok(());
            }
            sleep(BURST).await;
            self.set_pause(Duration::ZERO)?;
            sleep(BETWEEN_BURSTS).await;
        }
    }
}

impl Fault for SlowDisks {
    fn adapt(&self, number: usize, member: &mut Member) -> Result<(), BoxError> {
        if self.disks.slow_members.contains(&number) {
            member.wrap(self.controls[number].command());
        }
        if self.disks.halves_timeouts {
            member.flags.extend(HALVED_TIMEOUTS.map(String::from));
        }
        Ok(())
    }

    async fn cause(&mut self, members: &mut Members) -> Result<(), BoxError> {
        let kill = async {
            if self.disks.kills_leader {
                sleep(KILL_AFTER).await;
                members.cluster[LEADER].signal(Signal::KILL).map_err(io::Error::other)?;
            }
            Ok(())
        };
        tokio::try_join!(self.slow_down(), kill)?;
        Ok(())
    }

    async fn finish(&mut self, members: &mut Members, _: &mut Report) -> Result<(), BoxError> {
        for member in self.disks.slow_members {
            confirm(self.controls[*member].delayed_syncs()? > 0, &format!("no sync of m{member} was delayed"))?;
        }
        confirm(!self.disks.kills_leader || !members.running()?.contains(&LEADER), "the leader still runs")
    }

    fn aims_at_roles(&self) -> bool {
        true
    }

    fn killed_members(&self) -> usize {
        usize::from(self.disks.kills_leader)
    }
}
