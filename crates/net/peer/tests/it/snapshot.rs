//! Snapshots between transports.

use std::io::{self, Write};
use std::net::TcpStream;
use std::sync::mpsc;

use bytes::Bytes;
use peer::SnapshotSource;
use prost::Message as _;
use proto::raftpb::{ConfState, Message, MessageType, Snapshot, SnapshotMetadata};

use super::test_peer::*;

pub struct ScriptedSource(pub Vec<io::Result<Option<Bytes>>>);

impl SnapshotSource for ScriptedSource {
    fn size(&self) -> u64 {
        self.0.iter().flatten().flatten().map(|part| part.len() as u64).sum()
    }

    fn next_part(&mut self) -> io::Result<Option<Bytes>> {
        if self.0.is_empty() { Ok(None) } else { self.0.remove(0) }
    }
}

pub fn snapshot(from: u64, to: u64) -> Message {
    let conf_state = Some(ConfState { voters: vec![1, 2], ..ConfState::default() });
    let metadata = Some(SnapshotMetadata { conf_state, index: 163, term: 4 });
    let snapshot = Some(Snapshot { data: Bytes::from_static(b"{}"), metadata });
    Message {
        msg_type: MessageType::MsgSnap.into(),
        from,
        to,
        term: 4,
        snapshot: snapshot.map(Box::new),
        ..Message::default()
    }
}

#[test]
fn a_database_arrives_whole_before_its_message() {
    let peers = TestPeer::cluster(&[1, 2]);
    let parts: Vec<Bytes> = (0..100u8).map(|n| Bytes::from(vec![n; 70_001])).collect();
    let whole: Vec<u8> = parts.iter().flatten().copied().collect();
    let mut source: Vec<_> = parts.into_iter().map(|part| Ok(Some(part))).collect();
    source.insert(3, Ok(Some(Bytes::new())));
    peers[0].transport.send_snapshot(snapshot(1, 2), Box::new(ScriptedSource(source)));
    peers[0].host.wait("the report", |recorded| (recorded.reports == [(2, false)]).then_some(()));
    peers[1].host.inspect(|recorded| {
        assert!(recorded.saved == [whole]);
        assert_eq!(recorded.messages.last(), Some(&snapshot(1, 2)));
    });
}

/// The message contains the v2 store, which can be larger than the database.
#[test]
fn a_large_v2_tree_arrives() {
    let peers = TestPeer::cluster(&[1, 2]);
    let mut message = snapshot(1, 2);
    let tree = Bytes::from(vec![b'x'; 65 << 20]);
    message.snapshot.as_mut().unwrap().data = tree.clone();
    peers[0]
        .transport
        .send_snapshot(message, Box::new(ScriptedSource(vec![Ok(Some(Bytes::from_static(b"database")))])));
    peers[0].host.wait("the report", |recorded| (recorded.reports == [(2, false)]).then_some(()));
    peers[1].host.inspect(|recorded| {
        let arrived = recorded.messages.last().and_then(|message| message.snapshot.as_ref());
        assert!(arrived.is_some_and(|snapshot| snapshot.data == tree));
    });
}

#[test]
fn a_read_error_cancels_the_snapshot() {
    let peers = TestPeer::cluster(&[1, 2]);
    // Larger than all buffers, so that the receiver has started to write.
    let source = vec![Ok(Some(Bytes::from(vec![1; 64 << 20]))), Err(io::Error::other("a bad page"))];
    peers[0].transport.send_snapshot(snapshot(1, 2), Box::new(ScriptedSource(source)));
    peers[0].host.wait("the report", |recorded| (recorded.reports == [(2, true)]).then_some(()));
    peers[1].host.wait("the end of the file", |recorded| (recorded.cancelled == 1).then_some(()));
    peers[1]
        .host
        .inspect(|recorded| assert!(recorded.saved.is_empty() && recorded.messages.iter().all(|m| m.term != 4)));
}

#[test]
fn a_write_error_refuses_the_snapshot() {
    let peers = TestPeer::cluster(&[1, 2]);
    let source = vec![Ok(Some(Bytes::from_static(b"disk full"))), Ok(Some(Bytes::from(vec![1; 4 << 20])))];
    peers[0].transport.send_snapshot(snapshot(1, 2), Box::new(ScriptedSource(source)));
    peers[0].host.wait("the report", |recorded| (recorded.reports == [(2, true)]).then_some(()));
    peers[1].host.inspect(|recorded| assert!(recorded.saved.is_empty() && recorded.cancelled == 1));
}

#[test]
fn snapshots_that_cannot_be_sent_are_reported() {
    let peers = TestPeer::cluster(&[1, 2]);
    let none = || Box::new(ScriptedSource(Vec::new()));
    peers[0].transport.send_snapshot(snapshot(1, 9), none());
    peers[0].host.wait("the report", |recorded| (recorded.reports == [(9, true)]).then_some(()));
    // A snapshot without its database can't be sent.
    peers[0].transport.send(vec![snapshot(1, 2)]);
    peers[0].host.wait("the report", |recorded| (recorded.reports.last() == Some(&(2, true))).then_some(()));
    peers[1].host.removed.lock().insert(1);
    peers[0].transport.send_snapshot(snapshot(1, 2), none());
    peers[0].host.wait("the third report", |recorded| (recorded.reports.len() == 3).then_some(()));
    peers[0].host.inspect(|recorded| assert_eq!(recorded.reports.last(), Some(&(2, true))));
}

/// Blocks until its channel is closed.
struct BlockedSource(mpsc::Receiver<()>);

impl SnapshotSource for BlockedSource {
    fn size(&self) -> u64 {
        0
    }

    fn next_part(&mut self) -> io::Result<Option<Bytes>> {
        // An error means that the channel is closed.
        let _released = self.0.recv();
        Ok(None)
    }
}

#[test]
fn a_snapshot_to_a_member_that_is_removed_meanwhile_is_reported() {
    let peers = TestPeer::cluster(&[1, 2]);
    let (release, blocked) = mpsc::channel();
    peers[0].transport.send_snapshot(snapshot(1, 2), Box::new(BlockedSource(blocked)));
    peers[0].transport.set_members(&[member(1, &peers[0].url)]);
    peers[0].host.wait("the report", |recorded| (recorded.reports == [(2, true)]).then_some(()));
    drop(release);
}

#[test]
fn a_newer_snapshot_ends_the_one_under_way_and_only_it_is_reported() {
    /// Each part is announced on the channel, which closes with the transfer.
    struct EndlessSource(mpsc::SyncSender<()>);
    impl SnapshotSource for EndlessSource {
        fn size(&self) -> u64 {
            0
        }

        fn next_part(&mut self) -> io::Result<Option<Bytes>> {
            Ok(self.0.send(()).ok().map(|()| vec![1; 1 << 20].into()))
        }
    }
    let peers = TestPeer::cluster(&[1, 2]);
    let send = |text: &'static str, reports: usize| {
        peers[0].transport.send_snapshot(snapshot(1, 2), Box::new(ScriptedSource(vec![Ok(Some(text.into()))])));
        peers[0].host.wait("the report", |recorded| (recorded.reports.len() >= reports).then_some(()));
    };
    let (announce, parts) = mpsc::sync_channel(0);
    peers[0].transport.send_snapshot(snapshot(1, 2), Box::new(EndlessSource(announce)));
    parts.recv().unwrap();
    send("newer", 1);
    parts.iter().for_each(drop);
    send("newest", 2);
    peers[0].host.inspect(|recorded| assert_eq!(recorded.reports, [(2, false); 2]));
    peers[1].host.inspect(|recorded| assert_eq!(recorded.saved, [&b"newer"[..], b"newest"]));
}

#[test]
fn concurrent_snapshots_are_limited() {
    let peer = TestPeer::start_with(1, CLUSTER, |config| config.limits.snapshots_max = 1);
    let other = TestPeer::start(2);
    peer.transport.set_members(&[member(2, &other.url)]);
    let (release, blocked) = mpsc::channel();
    peer.transport.send_snapshot(snapshot(1, 2), Box::new(BlockedSource(blocked)));
    peer.transport.send_snapshot(snapshot(1, 2), Box::new(ScriptedSource(Vec::new())));
    peer.host.wait("the report", |recorded| (recorded.reports == [(2, true)]).then_some(()));
    drop(release);
    peer.host.wait("the other report", |recorded| (recorded.reports.len() == 2).then_some(()));
}

fn head(from: u64, len: usize) -> String {
    format!(
        "POST /raft/snapshot HTTP/1.1\r\nHost: x\r\nX-Server-From: {from:x}\r\nX-Server-Version: 3.5.1\r\n\
         X-Min-Cluster-Version: 3.0.0\r\nX-Etcd-Cluster-ID: {CLUSTER:x}\r\nConnection: close\r\nContent-Length: {len}\r\n\r\n"
    )
}

fn post(peer: &TestPeer, from: u64, len: usize, body: &[u8]) -> String {
    let mut bytes = head(from, len).into_bytes();
    bytes.extend_from_slice(body);
    peer.send_raw(&bytes)
}

fn encode(message: &Message) -> Vec<u8> {
    let encoded = message.encode_to_vec();
    let mut bytes = (encoded.len() as u64).to_be_bytes().to_vec();
    bytes.extend_from_slice(&encoded);
    bytes
}

#[test]
fn invalid_snapshots_are_refused_with_the_responses_of_etcd() {
    let peer = TestPeer::start(1);
    let refused = |response: String, status: &str, text: &str| {
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(text),
            "{status} {text}: {response}"
        );
    };
    let whole = encode(&snapshot(2, 1));
    refused(post(&peer, 2, 8, &u64::MAX.to_be_bytes()), "400", "failed to decode raft message (");
    refused(post(&peer, 2, 8, &(1u64 << 31).to_be_bytes()), "400", "failed to decode raft message (");
    refused(post(&peer, 2, 5, &whole[..5]), "400", "failed to decode raft message (unexpected EOF)");
    refused(post(&peer, 2, 11, b"\0\0\0\0\0\0\0\x03\xff\xff\xff"), "400", "failed to decode raft message (");
    let vote = encode(&Message { msg_type: MessageType::MsgVote.into(), ..snapshot(2, 1) });
    refused(post(&peer, 2, vote.len(), &vote), "400", "wrong raft message type");
    let empty = encode(&Message { snapshot: None, ..snapshot(2, 1) });
    refused(post(&peer, 2, empty.len(), &empty), "400", "failed to decode raft message (");
    let other = encode(&snapshot(2, 7));
    refused(post(&peer, 2, other.len(), &other), "500", "failed to process raft message (");
    refused(post(&peer, 3, whole.len(), &whole), "500", "failed to process raft message (");
    peer.host.removed.lock().insert(2);
    refused(post(&peer, 2, whole.len(), &whole), "500", "failed to process raft message (");
    peer.host.inspect(|recorded| {
        assert!(recorded.saved.is_empty() && recorded.messages.is_empty() && recorded.cancelled == 0)
    });
}

#[test]
fn a_truncated_snapshot_is_discarded() {
    let peer = TestPeer::start(1);
    let whole = encode(&snapshot(2, 1));
    let mut stream = TcpStream::connect(peer.address()).unwrap();
    stream.write_all(head(2, whole.len() + 1000).as_bytes()).unwrap();
    stream.write_all(&whole).unwrap();
    stream.write_all(&[7; 500]).unwrap();
    drop(stream);
    peer.host.wait("the end of the file", |recorded| (recorded.cancelled == 1).then_some(()));
    peer.host.inspect(|recorded| assert!(recorded.saved.is_empty() && recorded.messages.is_empty()));
}

#[test]
fn a_snapshot_after_the_end_of_the_transport_is_reported() {
    let peer = TestPeer::start(1);
    let (transport, host) = (peer.transport.clone(), peer.host.clone());
    transport.stop();
    transport.send_snapshot(snapshot(1, 2), Box::new(ScriptedSource(Vec::new())));
    host.wait("the report", |recorded| (recorded.reports == [(2, true)]).then_some(()));
    drop(peer);
    transport.send_snapshot(snapshot(1, 3), Box::new(ScriptedSource(Vec::new())));
    host.inspect(|recorded| assert_eq!(recorded.reports, [(2, true), (3, true)]));
}
