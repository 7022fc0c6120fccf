//! Bad links between the members. The links of the clients stay good.

use super::{Fault, LEADER, confirm};
use crate::BoxError;
use crate::failover::members::{
    COUNT, Loss, Members, drop_packets, drop_packets_periodically, dropped_packets, peer_port,
};
use crate::limits::clients::Report;
use crate::link::Link;
use std::io;
use std::time::Duration;
use testkit::cluster::Member;

/// All members are equally far apart.
pub struct RoundTrip {
    millis: u64,
    /// The way to each member.
    links: Vec<Link>,
}

impl RoundTrip {
    pub fn new(millis: u64) -> io::Result<RoundTrip> {
        let links = (0..COUNT).map(|member| Link::to(peer_port(member), Duration::ZERO));
        Ok(RoundTrip { millis, links: links.collect::<Result<_, _>>()? })
    }
}

impl Fault for RoundTrip {
    fn adapt(&self, number: usize, member: &mut Member) -> Result<(), BoxError> {
        member.advertised.peer_port = self.links[number].address.port();
        Ok(())
    }

    async fn cause(&mut self, _: &mut Members) -> Result<(), BoxError> {
        self.links.iter().for_each(|link| link.set_round_trip(Duration::from_millis(self.millis)));
        Ok(())
    }

    async fn finish(&mut self, _: &mut Members, report: &mut Report) -> Result<(), BoxError> {
        confirm(report.fastest_write_ms.is_none_or(|ms| ms >= self.millis), "a write took less than a round trip")
    }
}

/// A follower is killed and started again, while all members are far apart. So each of its connections needs a slow handshake.
pub struct DistantRestart {
    distance: RoundTrip,
    connections_before: u64,
}

impl DistantRestart {
    /// The load's watcher is at this member. So requests fail until it is back, although the other clients avoid it.
    const FOLLOWER: usize = COUNT - 1;

    pub fn new(millis: u64) -> io::Result<DistantRestart> {
        Ok(DistantRestart { distance: RoundTrip::new(millis)?, connections_before: 0 })
    }

    /// The number of connections that were opened to the other members.
    fn connections(&self) -> u64 {
        self.distance.links[..DistantRestart::FOLLOWER].iter().map(Link::connections).sum()
    }
}

impl Fault for DistantRestart {
    fn adapt(&self, number: usize, member: &mut Member) -> Result<(), BoxError> {
        self.distance.adapt(number, member)
    }

    async fn cause(&mut self, members: &mut Members) -> Result<(), BoxError> {
        self.distance.cause(members).await?;
        members.cluster[DistantRestart::FOLLOWER].kill()?;
        self.connections_before = self.connections();
        Ok(members.cluster[DistantRestart::FOLLOWER].start()?)
    }

    async fn finish(&mut self, members: &mut Members, report: &mut Report) -> Result<(), BoxError> {
        confirm(self.connections() > self.connections_before, "no connection was opened over the slow links")?;
        self.distance.finish(members, report).await
    }

    fn aims_at_roles(&self) -> bool {
        true
    }
}

/// Packets are lost at random, in both directions of all links.
pub struct LostPackets {
    percent: u64,
}

impl LostPackets {
    pub fn new(percent: u64) -> LostPackets {
        LostPackets { percent }
    }
}

impl Fault for LostPackets {
    async fn cause(&mut self, _: &mut Members) -> Result<(), BoxError> {
        drop_packets(&[Loss::Random { percent: self.percent }]).await
    }

    async fn finish(&mut self, _: &mut Members, _: &mut Report) -> Result<(), BoxError> {
        confirm(dropped_packets()? > 0, "no packet was dropped")
    }
}

/// Links of the first leader lose all packets during the first half of each period.
pub struct Flapping {
    losses: Vec<Loss>,
    period: Duration,
}

impl Flapping {
    pub fn new(followers: &[usize], period_ms: u64) -> Flapping {
        let both_ways =
            |&follower| [(LEADER, follower), (follower, LEADER)].map(|(from, to)| Loss::Packets { from, to });
        let losses = followers.iter().flat_map(both_ways).collect();
        Flapping { losses, period: Duration::from_millis(period_ms) }
    }
}

impl Fault for Flapping {
    async fn cause(&mut self, _: &mut Members) -> Result<(), BoxError> {
        drop_packets_periodically(&self.losses, self.period, self.load().duration + self.load().timeout).await
    }

    async fn finish(&mut self, _: &mut Members, _: &mut Report) -> Result<(), BoxError> {
        confirm(dropped_packets()? > 0, "no packet was dropped")
    }

    fn aims_at_roles(&self) -> bool {
        true
    }
}
