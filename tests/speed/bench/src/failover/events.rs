//! What happens to the cluster. Member 0 leads when an event begins.

use super::members::{COUNT, Loss, Members, call, drop_packets, insist};
use crate::BoxError;
use proto::etcdserverpb::MemberRemoveRequest;
use std::time::Duration;
use testkit::faults::SlowDisk;
use testkit::server::Signal;
use tokio::time::{Instant, sleep};

pub const LEADER: usize = 0;
const FOLLOWER: usize = 1;
/// No event harms this member for good.
pub const SURVIVOR: usize = 2;

/// Longer than the timeout of a request, and than a lease of the load.
const CUT_TIME: Duration = Duration::from_secs(10);
const STALL_TIME: Duration = Duration::from_secs(5);
const PAUSE_TIME: Duration = Duration::from_secs(3);
/// The time between two restarts of a rolling restart.
const REST_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    Kill,
    Restart,
    Move,
    Remove,
    RollingRestart,
    Stall,
    Pause,
    Freeze,
    CutOff,
    Deaf,
    BrokenLink,
    Firewall,
}

/// A time in which a member is itself at fault, so that its clients are counted apart.
#[derive(Clone, Copy, Debug)]
pub struct Outage {
    pub member: usize,
    pub began: Instant,
    /// `None` if it lasts to the end of the round.
    pub ended: Option<Instant>,
}

impl Event {
    /// All events with their names on the command line.
    pub const NAMES: [(&'static str, Event); 12] = [
        ("kill-leader", Event::Kill),
        ("restart-leader", Event::Restart),
        ("move-leader", Event::Move),
        ("remove-leader", Event::Remove),
        ("rolling-restart", Event::RollingRestart),
        ("stall-leader", Event::Stall),
        ("pause-leader", Event::Pause),
        ("freeze-leader", Event::Freeze),
        ("cut-leader", Event::CutOff),
        ("deaf-leader", Event::Deaf),
        ("broken-link", Event::BrokenLink),
        ("firewall", Event::Firewall),
    ];

    /// The members whose processes must still run afterwards.
    pub fn survivors(self) -> std::ops::Range<usize> {
        if matches!(self, Event::Kill | Event::Remove) { FOLLOWER..COUNT } else { LEADER..COUNT }
    }

    /// For [`Event::Stall`], the leader must have been started with `disk`.
    pub async fn happen(self, members: &mut Members, disk: &SlowDisk) -> Result<Vec<Outage>, BoxError> {
        let of_leader = vec![Outage { member: LEADER, began: Instant::now(), ended: None }];
        let to_leader = [FOLLOWER, SURVIVOR].map(|from| Loss::Packets { from, to: LEADER });
        let from_leader = [FOLLOWER, SURVIVOR].map(|to| Loss::Packets { from: LEADER, to });
        match self {
            Event::Kill => members.cluster[LEADER].signal(Signal::KILL)?,
            Event::Restart => members.restart(LEADER).await?,
            Event::Move => return members.move_leader(FOLLOWER).await.map(|()| Vec::new()),
            Event::Remove => {
                // etcd refuses until its members have been connected for some seconds.
                let request = MemberRemoveRequest { id: members.ids[LEADER] };
                insist(async || call(SURVIVOR, "Cluster/MemberRemove", &request).await).await?;
            }
            Event::RollingRestart => return restart_in_turn(members).await,
            Event::Stall => stall(disk).await?,
            Event::Pause => {
                members.cluster[LEADER].signal(Signal::STOP)?;
                sleep(PAUSE_TIME).await;
                members.cluster[LEADER].signal(Signal::CONT)?;
            }
            Event::Freeze => members.cluster[LEADER].signal(Signal::STOP)?,
            Event::CutOff => cut(&[to_leader, from_leader].concat()).await?,
            Event::Deaf => cut(&to_leader).await?,
            // No member is at fault, so the clients of all three count.
            Event::BrokenLink => return cut(&[to_leader[0], from_leader[0]]).await.map(|()| Vec::new()),
            Event::Firewall => {
                return cut(&[Loss::Connections { from: FOLLOWER, to: LEADER }]).await.map(|()| Vec::new());
            }
        }
        Ok(of_leader)
    }
}

async fn stall(disk: &SlowDisk) -> Result<(), BoxError> {
    disk.set_pause(STALL_TIME)?;
    sleep(STALL_TIME).await;
    disk.release()?;
    if disk.delayed_syncs()? == 0 { Err("no sync of the leader was delayed".into()) } else { Ok(()) }
}

async fn cut(losses: &[Loss]) -> Result<(), BoxError> {
    drop_packets(losses).await?;
    sleep(CUT_TIME).await;
    drop_packets(&[]).await
}

async fn restart_in_turn(members: &mut Members) -> Result<Vec<Outage>, BoxError> {
    let mut outages = Vec::new();
    for member in [FOLLOWER, SURVIVOR, LEADER] {
        let began = Instant::now();
        members.restart(member).await?;
        sleep(REST_TIME).await;
        outages.push(Outage { member, began, ended: Some(Instant::now()) });
    }
    Ok(outages)
}
