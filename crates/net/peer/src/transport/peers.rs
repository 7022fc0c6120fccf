//! The table of peers, and the routing of messages to and from them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::etcdserverpb::Member;
use proto::raftpb::{Message, MessageType};
use state::Version;
use tokio::task::JoinSet;

use super::inbox::Command;
use super::{DRAIN_TIME, PeerStatus, Peers, TransportContext};
use crate::client::PeerClient;
use crate::config::Limits;
use crate::host::SnapshotSource;
use crate::peer::{Peer, SnapshotReport, Urls};

/// The limit for a response with the version.
const VERSION_TIMEOUT: Duration = Duration::from_secs(5);

impl TransportContext {
    /// The peer with this ID, which may be a remote.
    pub fn peer(&self, id: u64) -> Option<Arc<Peer>> {
        self.peers.lock().get(&id).cloned()
    }

    /// The member with this ID.
    pub fn member(&self, id: u64) -> Option<Arc<Peer>> {
        self.peer(id).filter(|peer| peer.is_member())
    }

    /// The URLs of all peers, remotes included.
    pub fn all_urls(&self) -> Vec<String> {
        self.peers.lock().values().flat_map(|peer| peer.urls().to_strings()).collect()
    }

    pub fn status(&self) -> Vec<PeerStatus> {
        let peers = self.peers.lock();
        let members = peers.values().filter(|peer| peer.is_member());
        members.map(|peer| PeerStatus { id: peer.id, active_since: peer.active_since() }).collect()
    }

    /// Sets the member list. `tasks` disconnects removed members after [`DRAIN_TIME`].
    pub fn set_members(self: &Arc<TransportContext>, members: &[Member], tasks: &mut JoinSet<()>) {
        let (listed, removed) = {
            let mut peers = self.peers.lock();
            let stays = |id: &u64, peer: &Peer| {
                let listed = members.iter().any(|member| member.id == *id);
                // A remote is kept, because the member list that contains it may still arrive.
                listed || !(peer.is_member() || self.host.is_removed(peer.id))
            };
            let removed: Vec<_> = peers.extract_if(.., |id, peer| !stays(id, peer)).map(|(_, peer)| peer).collect();
            let others = members.iter().filter(|member| member.id != self.config.identity.member);
            let listed: Vec<_> = others.map(|member| self.upsert_member(&mut peers, member)).collect();
            (listed, removed)
        };
        for peer in removed {
            // The streams still have to send the last messages, which usually include the peer's own removal.
            let draining = RemovedPeer(peer);
            tasks.spawn(async move {
                tokio::time::sleep(DRAIN_TIME).await;
                drop(draining);
            });
        }
        // Called without the lock, because the host may call the transport.
        listed.iter().for_each(Peer::become_member);
    }

    /// Returns the peer for a member, with its current URLs.
    fn upsert_member(self: &Arc<TransportContext>, peers: &mut Peers, member: &Member) -> Arc<Peer> {
        let urls = Urls::new(member.id, &member.peer_urls);
        if let Some(peer) = peers.get(&member.id) {
            if peer.update_urls(urls) {
                tracing::info!(
                    "local-member-id" = %format_args!("{:x}", self.config.identity.member),
                    "updated-remote-peer-id" = %format!("{:x}", member.id),
                    "updated-remote-peer-urls" = ?member.peer_urls,
                    "updated remote peer"
                );
            }
            return peer.clone();
        }
        let peer = Peer::remote(self, member.id, urls);
        peers.insert(member.id, peer.clone());
        peer
    }

    /// Adds a sender that is in no member list yet.
    pub fn add_remote(self: &Arc<TransportContext>, id: u64, urls: &[String]) {
        if id == self.config.identity.member || self.host.is_removed(id) {
            return;
        }
        let urls = Urls::new(id, urls);
        let remote_peer_urls = urls.to_strings();
        let evicted = {
            let mut peers = self.peers.lock();
            if peers.contains_key(&id) || urls.current().is_none() {
                return;
            }
            let Ok(evicted) = make_room(&mut peers, &self.config.limits) else { return };
            peers.insert(id, Peer::remote(self, id, urls));
            evicted
        };
        if let Some(peer) = evicted {
            peer.stop();
        }
        tracing::info!(
            "local-member-id" = %format_args!("{:x}", self.config.identity.member),
            "remote-peer-id" = %format_args!("{id:x}"),
            "remote-peer-urls" = ?remote_peer_urls,
            "added new remote peer"
        );
    }

    /// Passes each message to its peer.
    pub fn dispatch(self: &Arc<TransportContext>, messages: Vec<Message>) {
        let superseded_acks = superseded_acks(&messages);
        // Reported once for each peer, because each report costs the host time.
        let mut dropped: BTreeMap<u64, (Arc<Peer>, i32, usize)> = BTreeMap::new();
        for (index, message) in messages.into_iter().enumerate() {
            let to = message.to;
            if to == 0 || to == self.config.identity.member || superseded_acks.binary_search(&index).is_ok() {
                continue;
            }
            if message.msg_type == MessageType::MsgSnap as i32 {
                tracing::error!(to = %format!("{to:x}"), "a snapshot without its database is not sent");
                self.host.snapshot_report(to, true);
                continue;
            }
            match self.peer(to) {
                Some(peer) => {
                    let kind = message.msg_type;
                    if peer.send(message).is_err() {
                        let (_, _, messages) = dropped.entry(to).or_insert((peer, kind, 0));
                        *messages += 1;
                    }
                }
                None => tracing::debug!(
                    "unknown-target-peer-id" = %format!("{to:x}"),
                    "ignored message send request; unknown remote peer target"
                ),
            }
        }
        for (peer, kind, messages) in dropped.into_values() {
            peer.report_dropped(kind, messages);
        }
    }

    /// Must follow [`TransportContext::dispatch`], once for any number of calls.
    pub fn write_streams(&self) {
        // Without the lock, because a stream that fails calls the host.
        let peers: Vec<Arc<Peer>> = self.peers.lock().values().cloned().collect();
        peers.iter().for_each(|peer| peer.write_streams());
    }

    pub fn send_snapshot(self: &Arc<TransportContext>, message: Message, database: Box<dyn SnapshotSource>) {
        let report = SnapshotReport::new(self, message.to);
        let Some(peer) = self.peer(message.to) else { return };
        match self.send_permits.clone().try_acquire_owned() {
            Ok(permit) => peer.send_snapshot(message, database, report, permit),
            Err(_) => tracing::warn!(to = %format!("{:x}", message.to), "too many snapshots are being sent"),
        }
    }

    /// Discards a command after the end of the transport. Reports snapshots as failed.
    pub fn discard(self: &Arc<TransportContext>, command: Command) {
        if let Command::SendSnapshot { message, .. } = command {
            drop(SnapshotReport::new(self, message.to));
        }
    }

    /// Stops all peers.
    pub fn stop_peers(&self) {
        let peers = std::mem::take(&mut *self.peers.lock());
        peers.values().for_each(|peer| peer.stop());
    }

    /// Requests the versions of all other members concurrently. Tries the URLs of a member one after the other.
    pub async fn request_versions(self: Arc<TransportContext>) -> Vec<(u64, Option<Version>)> {
        let members: Vec<Arc<Peer>> = self.peers.lock().values().filter(|peer| peer.is_member()).cloned().collect();
        let mut requests = JoinSet::new();
        for peer in members {
            let client = PeerClient::with(self.http_client.clone());
            requests.spawn(async move {
                let version = tokio::time::timeout(VERSION_TIMEOUT, request_version(&peer, &client)).await;
                (peer.id, version.ok().flatten())
            });
        }
        let mut versions = requests.join_all().await;
        versions.sort_by_key(|(id, _)| *id);
        versions
    }
}

/// Disconnects a removed peer when it is dropped.
struct RemovedPeer(Arc<Peer>);

impl Drop for RemovedPeer {
    fn drop(&mut self) {
        self.0.stop();
        self.0.log_removed();
    }
}

async fn request_version(peer: &Peer, client: &PeerClient) -> Option<Version> {
    let urls = peer.urls().all();
    let remote_member_id = format!("{:x}", peer.id);
    let mut last = "the peer has no usable URL".to_owned();
    for url in urls {
        match client.version(&url.to_string(), VERSION_TIMEOUT).await {
            Ok(versions) => return Some(versions.server),
            Err(error) => {
                last = error.to_string();
                tracing::warn!(
                    address = %format_args!("{url}/version"),
                    "remote-member-id" = remote_member_id,
                    error = last,
                    "failed to reach the peer URL"
                );
            }
        }
    }
    tracing::warn!("remote-member-id" = remote_member_id, error = last, "failed to get version");
    None
}

/// The limit for remotes is reached, and all of them are connected.
struct TooManyRemotes;

/// Makes room for another remote. Removes and returns a disconnected one if necessary.
fn make_room(peers: &mut Peers, limits: &Limits) -> Result<Option<Arc<Peer>>, TooManyRemotes> {
    let remotes: Vec<&Arc<Peer>> = peers.values().filter(|peer| !peer.is_member()).collect();
    if remotes.len() < limits.remotes_max {
        return Ok(None);
    }
    let idle = remotes.iter().find(|peer| peer.active_since().is_none()).map(|peer| peer.id).ok_or(TooManyRemotes)?;
    Ok(peers.remove(&idle))
}

/// The ascending indexes of accepting append responses that are superseded by a later one to the same member.
fn superseded_acks(messages: &[Message]) -> Vec<usize> {
    let accepts = |message: &Message| message.msg_type == MessageType::MsgAppResp as i32 && !message.reject;
    let mut superseded_acks = Vec::new();
    let mut last: Vec<(u64, u64, usize)> = Vec::new();
    for (index, message) in messages.iter().enumerate().filter(|(_, message)| accepts(message)) {
        match last.iter_mut().find(|(to, term, _)| (*to, *term) == (message.to, message.term)) {
            Some((_, _, before)) => superseded_acks.push(std::mem::replace(before, index)),
            None => last.push((message.to, message.term, index)),
        }
    }
    superseded_acks.sort_unstable();
    superseded_acks
}

/// Passes received messages to the host. Returns how many were dropped.
pub(crate) fn deliver(shared: &TransportContext, from: u64, messages: Vec<Message>, proposals: Vec<Message>) -> usize {
    let mut dropped = 0;
    if !messages.is_empty() {
        dropped += shared.host.receive(messages);
    }
    if !proposals.is_empty() {
        dropped += shared.host.receive_proposals(proposals);
    }
    if dropped > 0 {
        tracing::warn!(
            "local-member-id" = %format!("{:x}", shared.config.identity.member),
            from = %format!("{from:x}"),
            dropped,
            "dropped internal Raft message since receiving buffer is full (overloaded network)"
        );
    }
    dropped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_append_response_is_sent() {
        let response = |to, index, reject| {
            let msg_type = MessageType::MsgAppResp.into();
            Message { msg_type, to, index, reject, ..Message::default() }
        };
        let heartbeat = Message { msg_type: MessageType::MsgHeartbeatResp.into(), to: 1, ..Message::default() };
        let messages = [
            response(1, 5, false),
            response(2, 5, false),
            response(1, 6, true),
            heartbeat,
            response(1, 7, false),
            response(1, 8, false),
        ];
        assert_eq!(superseded_acks(&messages), [0, 4]);
        assert_eq!(superseded_acks(&messages[..4]), Vec::<usize>::new());
    }
}
