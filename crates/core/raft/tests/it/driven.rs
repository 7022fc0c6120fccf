//! One node whose peers are played by the test. It has the ID 1, and starts in term 1 with a snapshot at the entry 5.

use std::ops::{Deref, DerefMut, RangeInclusive};

use proto::raftpb::{ConfChangeV2, ConfState, Entry, HardState, Message, MessageType, Snapshot, SnapshotMetadata};
use raft::{AnyConfChange, Config, MemoryStorage, RawNode, ReadState, RoleName, Storage};

use crate::harness::parse;

pub struct Driven {
    raw: RawNode<MemoryStorage>,
    pub reads: Vec<ReadState>,
}

impl Deref for Driven {
    type Target = RawNode<MemoryStorage>;

    fn deref(&self) -> &Self::Target {
        &self.raw
    }
}

impl DerefMut for Driven {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.raw
    }
}

/// Without pre-vote and check quorum. The election timeout is 10 ticks.
pub fn plain() -> Config {
    Config { id: 1, pre_vote: false, check_quorum: false, ..Config::default() }
}

pub fn message(msg_type: MessageType, from: u64, term: u64) -> Message {
    Message { msg_type: msg_type as i32, from, to: 1, term, ..Message::default() }
}

pub fn entries(term: u64, indexes: RangeInclusive<u64>) -> Vec<Entry> {
    indexes.map(|index| Entry { term, index, ..Entry::default() }).collect()
}

pub fn snapshot(index: u64, voters: &[u64]) -> Snapshot {
    let conf_state = Some(ConfState { voters: voters.to_vec(), ..ConfState::default() });
    Snapshot { metadata: Some(SnapshotMetadata { conf_state, index, term: 1 }), ..Snapshot::default() }
}

/// From `v1 l2 r3`.
pub fn change(text: &str) -> ConfChangeV2 {
    ConfChangeV2 { changes: parse::conf_changes(text).unwrap(), ..ConfChangeV2::default() }
}

impl Driven {
    pub fn new(config: Config, voters: &[u64]) -> Driven {
        let mut storage = MemoryStorage::new();
        storage.apply_snapshot(snapshot(5, voters)).unwrap();
        storage.set_hard_state(HardState { term: 1, vote: 0, commit: 5 });
        Driven { raw: RawNode::new(config, storage).unwrap(), reads: Vec::new() }
    }

    /// One of three voters, which has just heard from the leader 2 of term 1.
    pub fn follower(config: Config) -> Driven {
        let mut node = Driven::new(config, &[1, 2, 3]);
        node.receive(message(MessageType::MsgHeartbeat, 2, 1));
        node
    }

    /// The leader of term 2. No peer has answered the append with its entry 6.
    pub fn elected(config: Config, voters: &[u64]) -> Driven {
        assert!(!config.pre_vote);
        let mut node = Driven::new(config, voters);
        node.campaign();
        node.run();
        for &peer in &voters[1..] {
            node.receive(message(MessageType::MsgVoteResp, peer, 2));
        }
        assert_eq!(node.role(), RoleName::Leader);
        node
    }

    /// Like [`Driven::elected`], after all voters have acknowledged the entry 6.
    pub fn leader(config: Config, voters: &[u64]) -> Driven {
        let mut node = Driven::elected(config, voters);
        for &peer in &voters[1..] {
            node.acknowledge(peer, 6);
        }
        node
    }

    /// Does all pending work, and returns the messages for the peers.
    pub fn run(&mut self) -> Vec<Message> {
        let mut sent = Vec::new();
        for _ in 0..100 {
            if !self.has_ready() {
                return sent;
            }
            let ready = self.ready();
            let storage = self.storage_mut();
            ready.hard_state.into_iter().for_each(|hard_state| storage.set_hard_state(hard_state));
            ready.snapshot.into_iter().for_each(|snapshot| storage.apply_snapshot(snapshot).unwrap());
            storage.append(&ready.entries).unwrap();
            for change in ready.committed_entries.iter().filter_map(|entry| AnyConfChange::from_entry(entry).unwrap()) {
                self.apply_conf_change(change).unwrap();
            }
            self.reads.extend(ready.read_states);
            sent.extend(ready.messages);
            self.advance();
        }
        panic!("the node never runs out of work");
    }

    pub fn receive(&mut self, message: Message) -> Vec<Message> {
        self.step_peer(message).unwrap();
        self.run()
    }

    pub fn acknowledge(&mut self, peer: u64, index: u64) -> Vec<Message> {
        self.receive(Message { index, ..message(MessageType::MsgAppResp, peer, self.term()) })
    }

    pub fn wait(&mut self, ticks: usize) -> Vec<Message> {
        (0..ticks).for_each(|_| self.tick());
        self.run()
    }

    /// Makes a snapshot at this index, and removes the entries up to it.
    pub fn compact(&mut self, index: u64) {
        self.storage_mut().create_snapshot(index, None, Default::default()).unwrap();
        self.storage_mut().compact(index).unwrap();
        assert_eq!(self.storage().first_index(), index + 1);
    }

    pub fn role(&self) -> RoleName {
        self.basic_status().soft_state.role
    }

    pub fn term(&self) -> u64 {
        self.basic_status().hard_state.term
    }

    pub fn commit(&self) -> u64 {
        self.basic_status().hard_state.commit
    }
}

/// The receiver and the type of each message.
pub fn kinds(sent: &[Message]) -> Vec<(u64, MessageType)> {
    sent.iter().map(|message| (message.to, message.msg_type())).collect()
}

/// Of each append to this peer: the index before its entries, their number, and the commit index.
pub fn appends(sent: &[Message], to: u64) -> Vec<(u64, usize, u64)> {
    let found = sent.iter().filter(|message| (message.to, message.msg_type()) == (to, MessageType::MsgApp));
    found.map(|append| (append.index, append.entries.len(), append.commit)).collect()
}
