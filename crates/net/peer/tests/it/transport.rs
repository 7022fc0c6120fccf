//! Messages between transports.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

use bytes::Bytes;
use proto::raftpb::{Entry, Message, MessageType};

use super::test_peer::*;

fn append(from: u64, to: u64, index: u64, data: &[&[u8]]) -> Message {
    let entries = (index + 1..).zip(data).map(|(index, data)| {
        let data = Bytes::copy_from_slice(data);
        Entry { term: 2, index, data, ..Entry::default() }
    });
    let msg_type = MessageType::MsgApp.into();
    Message {
        msg_type,
        from,
        to,
        term: 2,
        log_term: 2,
        index,
        entries: entries.collect(),
        commit: index,
        ..Message::default()
    }
}

fn of_type(kind: MessageType, from: u64, to: u64) -> Message {
    Message { msg_type: kind.into(), from, to, term: 2, ..Message::default() }
}

/// All types of messages that members exchange, except snapshots and proposals.
const MESSAGE_TYPES: [MessageType; 12] = [
    MessageType::MsgAppResp,
    MessageType::MsgVote,
    MessageType::MsgVoteResp,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResp,
    MessageType::MsgTransferLeader,
    MessageType::MsgTimeoutNow,
    MessageType::MsgReadIndex,
    MessageType::MsgReadIndexResp,
    MessageType::MsgPreVote,
    MessageType::MsgPreVoteResp,
    MessageType::MsgApp,
];

#[test]
fn messages_arrive_in_order() {
    let peers = TestPeer::cluster(&[1, 2, 3]);
    let large = vec![7; 300 << 10];
    let mut sent = vec![append(1, 2, 4, &[b"a", &large, b""]), append(1, 2, 7, &[b"b"]), append(1, 2, 8, &[])];
    sent.extend((9..200).map(|index| append(1, 2, index, &[b"x", b"y"])));
    peers[0].transport.send(sent.clone());
    peers[0].transport.send(MESSAGE_TYPES.map(|kind| of_type(kind, 1, 3)).to_vec());
    peers[0].transport.send(vec![of_type(MessageType::MsgProp, 1, 3)]);
    let received = peers[1].host.wait("all appends", |recorded| {
        let received: Vec<_> =
            recorded.messages.iter().filter(|m| m.msg_type == MessageType::MsgApp as i32).cloned().collect();
        (received.len() == sent.len()).then_some(received)
    });
    assert_eq!(received, sent);
    let kinds = peers[2].host.wait("one message of each type", |recorded| {
        let terms = recorded.messages.iter().filter(|m| m.term == 2);
        let kinds: Vec<i32> = terms.map(|m| m.msg_type).collect();
        (kinds.len() == MESSAGE_TYPES.len() && recorded.proposals.len() == 1).then_some(kinds)
    });
    // Appends may overtake others, because they have a stream of their own.
    let others: Vec<i32> = kinds.into_iter().filter(|kind| *kind != MessageType::MsgApp as i32).collect();
    assert_eq!(others, MESSAGE_TYPES[..11].iter().map(|kind| *kind as i32).collect::<Vec<_>>());
    let bytes = peers[1].host.inspect(|recorded| recorded.received_bytes[&1]);
    assert!(bytes > 300 << 10, "{bytes}");
    assert!(peers[0].host.inspect(|recorded| recorded.sent_bytes[&2]) > 300 << 10);
}

#[test]
fn only_the_last_append_response_is_sent() {
    let peers = TestPeer::cluster(&[1, 2]);
    let response = |index| Message { index, ..of_type(MessageType::MsgAppResp, 1, 2) };
    peers[0].transport.send((1..=50).map(response).collect());
    peers[0].transport.send(vec![of_type(MessageType::MsgVote, 1, 2)]);
    let received = peers[1].host.wait("what follows the answers", |recorded| {
        let received: Vec<_> = recorded.messages.iter().filter(|m| m.term == 2).cloned().collect();
        (received.last()?.msg_type == MessageType::MsgVote as i32).then_some(received)
    });
    assert_eq!(received, [response(50), of_type(MessageType::MsgVote, 1, 2)]);
}

#[test]
fn a_restarted_member_is_connected_again() {
    let mut peers = TestPeer::cluster(&[1, 2]);
    // An end is reported only after an incoming stream. Messages can take another way; link heartbeats, counted for 0, can't.
    peers[0].host.wait("a link heartbeat", |recorded| recorded.received_bytes.contains_key(&0).then_some(()));
    peers.push(TestPeer::start(3));
    TestPeer::introduce(&peers);
    peers[0].host.wait_connected(3, true);
    let ended = peers.remove(1);
    let (id, url) = (ended.id, ended.url.clone());
    drop(ended);
    peers[0].host.wait_connected(id, false);
    peers[0].host.wait("the end of the process", |recorded| (recorded.process_ended == [id].into()).then_some(()));
    assert!(peers[0].transport.status().iter().all(|peer| (peer.id == id) == peer.active_since.is_none()));
    // Messages to the missing member are reported as lost. Others still arrive.
    peers[0].host.inspect(|recorded| recorded.unreachable.clear());
    peers[0].transport.send(vec![of_type(MessageType::MsgVote, 1, 2), of_type(MessageType::MsgVote, 1, 3)]);
    peers[0].host.wait("the report", |recorded| recorded.unreachable.contains(&2).then_some(()));
    peers[1].host.wait("the vote", |recorded| recorded.messages.iter().any(|m| m.term == 2).then_some(()));
    let listener = std::net::TcpListener::bind(url.strip_prefix("http://").unwrap()).unwrap();
    listener.set_nonblocking(true).unwrap();
    peers.push(TestPeer::start_on(listener, url, id, CLUSTER, |_| {}));
    TestPeer::introduce(&peers);
    peers[0].host.wait_connected(id, true);
    peers[2].host.wait_connected(1, true);
    peers[0].transport.send(vec![of_type(MessageType::MsgVote, 1, 2)]);
    peers[2].host.wait("the vote", |recorded| recorded.messages.iter().any(|m| m.term == 2).then_some(()));
}

#[test]
fn a_removed_member_learns_of_its_removal() {
    let peers = TestPeer::cluster(&[1, 2]);
    peers[0].host.removed.lock().insert(2);
    peers[0].transport.set_members(&[member(1, &peers[0].url)]);
    peers[0].host.wait_connected(2, false);
    peers[1].host.wait("the end", |recorded| recorded.removed_self.then_some(()));
    assert_eq!(peers[0].transport.status(), []);
}

#[test]
fn a_member_moves_to_another_address() {
    let mut peers = TestPeer::cluster(&[1, 2]);
    let ended = peers.pop().unwrap();
    drop(ended);
    peers[0].host.wait_connected(2, false);
    peers.push(TestPeer::start(2));
    TestPeer::introduce(&peers);
    peers[0].host.wait_connected(2, true);
    peers[0].transport.send(vec![of_type(MessageType::MsgVote, 1, 2)]);
    peers[1].host.wait("the vote", |recorded| recorded.messages.iter().any(|m| m.term == 2).then_some(()));
}

#[test]
fn the_second_url_is_used_if_the_first_is_unreachable() {
    let peers = [TestPeer::start(1), TestPeer::start(2)];
    let (_reserved, refusing) = refusing_url();
    let mut two = member(2, &refusing);
    two.peer_urls.push(peers[1].url.clone());
    peers[0].transport.set_members(&[two]);
    peers[1].transport.set_members(&[member(1, &peers[0].url)]);
    peers[0].host.wait_connected(2, true);
    peers[1].host.wait_connected(1, true);
}

#[test]
fn a_sender_outside_the_member_list_is_reached_by_posts() {
    let peers = [TestPeer::start(1), TestPeer::start(2)];
    // Member 2 has found member 1. Member 1 knows member 2 only from the headers of its requests.
    peers[1].transport.add_remote(1, vec![peers[0].url.clone()]);
    peers[1].transport.send(vec![of_type(MessageType::MsgAppResp, 2, 1)]);
    peers[0].host.wait("the post", |recorded| (!recorded.messages.is_empty()).then_some(()));
    peers[0].transport.send(vec![of_type(MessageType::MsgApp, 1, 2)]);
    peers[1].host.wait("the answer", |recorded| (!recorded.messages.is_empty()).then_some(()));
    peers[0].host.inspect(|recorded| assert!(recorded.activity.is_empty(), "activity is told of members only"));
    assert_eq!(peers[0].transport.status(), []);
    TestPeer::introduce(&peers);
    peers[0].host.wait_connected(2, true);
}

/// Reads one posted message.
fn read_post(connection: &mut BufReader<TcpStream>) {
    let head = connection.lines().map(Result::unwrap).take_while(|line| !line.is_empty());
    let length = head.filter_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok()).last().unwrap();
    connection.read_exact(&mut vec![0; length]).unwrap();
}

#[test]
fn a_post_without_a_response_is_not_repeated() {
    let (sender, listener) = (TestPeer::start(1), TcpListener::bind("127.0.0.1:0").unwrap());
    sender.transport.add_remote(2, vec![format!("http://{}", listener.local_addr().unwrap())]);
    let propose = || sender.transport.send(vec![Message { term: 0, ..of_type(MessageType::MsgProp, 1, 2) }]);
    propose();
    let mut connection = BufReader::new(listener.accept().unwrap().0);
    read_post(&mut connection);
    connection.get_mut().write_all(b"HTTP/1.1 204 No Content\r\n\r\n").unwrap();
    sender.host.wait("the first response", |recorded| recorded.sent_bytes.get(&2).copied());
    // To the sender, this looks like an idle connection that was closed just as it was used again.
    propose();
    read_post(&mut connection);
    drop(connection);
    sender.host.wait("the report of the loss", |recorded| recorded.sent_failures.get(&2).copied());
    listener.set_nonblocking(true).unwrap();
    assert!(listener.accept().is_err(), "the proposal was posted again");
}

#[test]
fn a_busy_receiver_loses_only_messages() {
    let peers = TestPeer::cluster(&[1, 2]);
    peers[1].host.refused_messages.store(usize::MAX, std::sync::atomic::Ordering::Relaxed);
    peers[0].transport.send(vec![of_type(MessageType::MsgVote, 1, 2), of_type(MessageType::MsgProp, 1, 2)]);
    peers[1].host.wait("the proposal", |recorded| (!recorded.proposals.is_empty()).then_some(()));
    peers[1].host.refused_messages.store(0, std::sync::atomic::Ordering::Relaxed);
    peers[0].transport.send(vec![of_type(MessageType::MsgPreVote, 1, 2)]);
    let kinds = peers[1].host.wait("the next message", |recorded| {
        let kinds: Vec<i32> = recorded.messages.iter().filter(|m| m.term == 2).map(|m| m.msg_type).collect();
        (!kinds.is_empty()).then_some(kinds)
    });
    assert_eq!(kinds, [MessageType::MsgPreVote as i32]);
}

/// Opens a stream manually.
fn open_stream(peer: &TestPeer, kind: &str, from: u64) -> TcpStream {
    let mut stream = TcpStream::connect(peer.address()).unwrap();
    let id = peer.id;
    write!(
        stream,
        "GET /raft/stream/{kind}/{from:x} HTTP/1.1\r\nHost: x\r\nX-Server-From: {from:x}\r\nX-Server-Version: 3.5.1\r\n\
         X-Min-Cluster-Version: 3.0.0\r\nX-Etcd-Cluster-ID: {CLUSTER:x}\r\nX-Raft-To: {id:x}\r\n\r\n"
    )
    .unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap();
        head.push(byte[0]);
    }
    assert!(head.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&head));
    stream
}

#[test]
fn a_stalled_stream_has_a_bounded_queue_and_is_closed() {
    let peer = TestPeer::start_with(1, CLUSTER, |config| config.limits.stream_bytes_max = 8 << 20);
    let (_listener, unresponsive) = listen();
    peer.transport.set_members(&[member(1, &peer.url), member(2, &unresponsive)]);
    peer.wait_for_commands();
    let stalled = open_stream(&peer, "msgapp", 2);
    peer.host.wait_connected(2, true);
    // Larger than the queue and the kernel's buffers together, and the other end reads nothing.
    let value = vec![1; 1 << 20];
    for index in 0..64 {
        peer.transport.send(vec![append(1, 2, index, &[&value])]);
    }
    peer.host.wait("the queue to be full", |recorded| recorded.sent_failures.contains_key(&2).then_some(()));
    peer.host.wait_connected(2, false);
    drop(stalled);
}

#[test]
fn a_new_stream_replaces_the_old_one() {
    let peer = TestPeer::start(1);
    let (_listener, unresponsive) = listen();
    peer.transport.set_members(&[member(1, &peer.url), member(2, &unresponsive)]);
    peer.wait_for_commands();
    let mut first = open_stream(&peer, "msgapp", 2);
    let mut second = open_stream(&peer, "msgapp", 2);
    let mut rest = Vec::new();
    first.read_to_end(&mut rest).unwrap();
    assert!(rest.ends_with(b"0\r\n\r\n"), "the older one ends properly");
    peer.transport.send(vec![append(1, 2, 5, &[b"hello"])]);
    let mut chunk = [0; 4];
    second.read_exact(&mut chunk).unwrap();
    peer.host.inspect(|recorded| assert_eq!(recorded.activity.get(&2), Some(&true)));
}

#[test]
fn idle_streams_carry_link_heartbeats() {
    let peer = TestPeer::start(1);
    let (_listener, unresponsive) = listen();
    peer.transport.set_members(&[member(1, &peer.url), member(2, &unresponsive)]);
    peer.wait_for_commands();
    let mut streams = [open_stream(&peer, "msgapp", 2), open_stream(&peer, "message", 2)];
    let heartbeats: [&[u8]; 2] = [b"1\r\n\0\r\n", b"A\r\n\0\0\0\0\0\0\0\x02\x08\x08\r\n"];
    for (stream, heartbeat) in streams.iter_mut().zip(heartbeats) {
        // The interval must be shorter than etcd's read timeout of five seconds.
        for _ in 0..2 {
            let mut read = vec![0; heartbeat.len()];
            stream.read_exact(&mut read).unwrap();
            assert_eq!(read, heartbeat);
        }
    }
}

#[test]
fn members_agree_to_shortcuts() {
    let peers = TestPeer::cluster(&[1, 2]);
    assert!(peers[0].host.wait("a stream of the other", |recorded| recorded.shortcuts.get(&2).copied()));
}
