//! The peer protocol between processes, with the rules of the real one. A member receives through a stream that it has
//! opened at the sender's URL, or else through requests to its own URL. So a twin gets messages although no name leads
//! to it, and takes turns with its original.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use datadir::boot::BootedMember;
use datadir::joining::PeerCall;
use node::{Event, VersionReport};
use proto::raftpb::{Message, MessageType};

use super::member::{Member, MemberWork};
use super::world::{Pid, Process, World, peer_url};

/// The interval at which members dial their peers.
pub const DIAL_INTERVAL: Duration = Duration::from_millis(100);
/// A member goes on for this long after a peer has reported its removal.
const REMOVED_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// A frozen process finds this many messages in its sockets.
const POSTPONED_MAX: usize = 200;

#[derive(Default)]
pub struct Connections {
    /// The peer URLs of the other members, as the state has them.
    members: BTreeMap<u64, String>,
    /// Those of senders that are in no list, and of the members that a joiner was told of.
    remotes: BTreeMap<u64, String>,
    /// The process at the other end of each open stream.
    streams: BTreeMap<u64, Pid>,
    /// With `--force-new-cluster`, the members of the old cluster. They can't report a removal.
    former_members: Vec<u64>,
    is_removal_reported: bool,
}

impl Connections {
    pub fn new(booted: &BootedMember, is_forced: bool) -> Connections {
        let remotes = booted.remotes.iter().filter(|member| member.id != booted.member_id);
        let remotes = remotes.map(|member| (member.id, member.peer_urls[0].clone())).collect();
        let view = booted.reader.view();
        let former_members = view.members().iter().filter(|_| is_forced).map(|member| member.id).collect();
        Connections { remotes, former_members, ..Connections::default() }
    }

    pub fn leads_to(&self, peer: u64, pid: Pid) -> bool {
        self.streams.get(&peer) == Some(&pid)
    }

    pub fn all_urls(&self) -> BTreeSet<String> {
        self.members.values().chain(self.remotes.values()).cloned().collect()
    }

    fn url_of(&self, peer: u64) -> Option<&String> {
        self.members.get(&peer).or_else(|| self.remotes.get(&peer))
    }
}

impl World {
    fn own(&self, pid: Pid) -> Option<(&Process, &Member)> {
        let process = self.processes.get(&pid.machine).filter(|process| process.pid == pid)?;
        Some((process, process.member.as_ref()?))
    }

    /// The member of any cluster that a process reaches at a peer URL. It may be frozen.
    fn listener_at(&self, from: &Process, url: &str) -> Option<(&Process, &Member)> {
        let machine = self.resolve(from, url);
        let process = self.processes.get(&machine).filter(|_| self.passes(from.pid.machine, machine))?;
        Some((process, process.member.as_ref()?))
    }

    /// Follows the list of members, opens and closes streams, and learns of a removal.
    pub fn dial_peers(&mut self, pid: Pid) {
        let Some(member) = self.member(pid) else { return };
        let own_id = member.booted.member_id;
        let view = member.booted.reader.view();
        let others = view.members().iter().filter(|other| other.id != own_id);
        member.connections.members = others.map(|other| (other.id, other.peer_urls[0].clone())).collect();
        self.call_waiting_processes(pid);
        let is_removed = self.is_refused_as_removed(pid);
        let streams = self.streams_from(pid);
        let Some(member) = self.member(pid) else { return };
        let is_news = is_removed && !member.connections.is_removal_reported;
        member.connections.is_removal_reported |= is_removed;
        let before = std::mem::replace(&mut member.connections.streams, streams.clone());
        for (&peer, _) in before.iter().filter(|(peer, end)| streams.get(peer) != Some(end)) {
            self.notify(pid, Event::PeerActivity { peer, connected: false });
            self.notify(pid, Event::PeerStream { peer, opened_by: None });
        }
        for (&peer, _) in streams.iter().filter(|(peer, end)| before.get(peer) != Some(end)) {
            self.notify(pid, Event::PeerActivity { peer, connected: true });
            self.notify(pid, Event::PeerShortcuts { peer, are_agreed: true });
            self.notify(pid, Event::PeerStream { peer, opened_by: Some(proto::peer::Program::Current) });
        }
        if is_news {
            self.after(REMOVED_GRACE_PERIOD, pid, MemberWork::Event(Event::RemovedFromCluster));
        }
    }

    fn call_waiting_processes(&mut self, pid: Pid) {
        let Some((process, Member { booted, connections, .. })) = self.own(pid) else { return };
        let call = |to: u64| PeerCall { cluster_id: booted.cluster_id, from: booted.member_id, to };
        let calls: Vec<_> =
            connections.members.iter().map(|(id, url)| (self.resolve(process, url), call(*id))).collect();
        for (machine, call) in calls {
            let passes = self.passes(pid.machine, machine);
            if let Some(waiting) = self.processes.get_mut(&machine).filter(|it| passes && it.offer.is_some()) {
                waiting.calls.insert(call, self.schedule.now());
            }
        }
    }

    fn is_refused_as_removed(&self, pid: Pid) -> bool {
        let Some((process, Member { booted, connections, .. })) = self.own(pid) else { return false };
        let refuses = |(other, peer): (&Process, &Member)| {
            let answers = other.frozen.is_none() && peer.booted.cluster_id == booted.cluster_id;
            answers && peer.booted.reader.view().members().is_removed(booted.member_id)
        };
        let knows_only_former = connections.members.keys().all(|id| connections.former_members.contains(id));
        !knows_only_former && connections.members.values().filter_map(|url| self.listener_at(process, url)).any(refuses)
    }

    /// The streams that others have opened at this process. Of two with one ID, the later replaces the earlier.
    fn streams_from(&self, pid: Pid) -> BTreeMap<u64, Pid> {
        let Some((_, own)) = self.own(pid) else { return BTreeMap::new() };
        let mut callers = Vec::new();
        for process in self.processes.values() {
            let Some(caller) = &process.member else { continue };
            let Some(url) = caller.connections.members.get(&own.booted.member_id) else { continue };
            let id = caller.booted.member_id;
            let arrives = self.listener_at(process, url).is_some_and(|(listener, _)| listener.pid == pid);
            let is_known =
                caller.booted.cluster_id == own.booted.cluster_id && own.connections.members.contains_key(&id);
            let is_open = process.frozen.is_none() || own.connections.leads_to(id, process.pid);
            if arrives && is_known && is_open {
                callers.push((id, process.pid));
            }
        }
        if self.schedule.now().subsec_millis() >= 500 {
            callers.reverse();
        }
        callers.into_iter().collect()
    }

    pub fn send(&mut self, from: Pid, message: Box<Message>, database: Option<Vec<u8>>) {
        let peer = message.to;
        let receiver = self.receiver_of(from, peer, database.is_some()).filter(|_| !self.is_unlucky());
        let delay = self.delay();
        if database.is_some() {
            let report = Event::SnapshotReport { peer, failed: receiver.is_none() };
            self.after(delay * 2, from, MemberWork::Event(report));
        }
        let Some(to) = receiver else { return self.after(delay, from, MemberWork::Event(Event::Unreachable { peer })) };
        // A second copy of a proposal would be a second proposal.
        let may_repeat = database.is_none() && message.msg_type != MessageType::MsgProp as i32;
        if may_repeat && self.is_unlucky() {
            self.after(delay * 10, to, MemberWork::Receive(from, message.clone(), None));
        }
        self.after(delay, to, MemberWork::Receive(from, message, database));
    }

    fn receiver_of(&self, from: Pid, peer: u64, is_snapshot: bool) -> Option<Pid> {
        let (process, sender) = self.own(from)?;
        let stream = sender.connections.streams.get(&peer).filter(|_| !is_snapshot);
        let by_stream =
            stream.and_then(|end| self.own(*end)).filter(|(end, _)| self.passes(from.machine, end.pid.machine));
        let (to, receiver) = by_stream.or_else(|| self.listener_at(process, sender.connections.url_of(peer)?))?;
        let is_addressee = receiver.booted.cluster_id == sender.booted.cluster_id && receiver.booted.member_id == peer;
        let has_room = to.frozen.as_ref().is_none_or(|postponed| postponed.len() < POSTPONED_MAX);
        (is_addressee && has_room).then_some(to.pid)
    }

    pub fn receive(&mut self, from: Pid, to: Pid, message: Box<Message>, database: Option<Vec<u8>>) {
        let sender_host = self.process(from).map(|sender| sender.host);
        let Some(member) = self.member(to) else { return };
        if member.booted.reader.view().members().is_removed(message.from) {
            return;
        }
        if let Some(host) = sender_host {
            member.connections.remotes.entry(message.from).or_insert_with(|| peer_url(host));
        }
        if let Some(database) = database {
            let metadata = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
            let index = metadata.expect("a snapshot has metadata").index;
            let receiver = &member.booted.snapshot_receiver;
            // Too many databases wait already. The sender tries again.
            let Ok(mut incoming) = receiver.begin(index) else { return };
            incoming.write(&database).and_then(|()| incoming.finish()).expect("a disk without faults");
            receiver.claims().announce(index);
        }
        member.queues.tell_driver(Event::Step(message));
    }

    pub fn fetch_versions(&mut self, pid: Pid) {
        let Some((process, member)) = self.own(pid) else { return };
        let report = |(id, url): (&u64, &String)| {
            let awake = self.listener_at(process, url).filter(|(other, _)| other.frozen.is_none());
            VersionReport { member: *id, server: awake.map(|(_, peer)| peer.booted.node.config().compat) }
        };
        let reports = member.connections.members.iter().map(report).collect();
        let delay = self.delay() * 2;
        self.after(delay, pid, MemberWork::Event(Event::Versions(reports)));
    }
}
