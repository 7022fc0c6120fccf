//! Formats batches, entries and messages for the scripts.

use std::fmt::Write as _;

use proto::etcdserverpb::{InternalRaftRequest, V2Request};
use proto::raftpb::{EntryType, HardState, Message, MessageType};

use crate::action::LogBatch;

pub fn batch_text(batch: &LogBatch) -> String {
    let mut line = format!("persist {}", batch.seq);
    if let Some(HardState { term, vote, commit }) = batch.hard_state {
        write!(line, " term={term} vote={vote} commit={commit}").expect("writing to a string cannot fail");
    }
    if !batch.entries.is_empty() {
        write!(line, " {}", entries_text(&batch.entries)).expect("writing to a string cannot fail");
    }
    if let Some(metadata) = batch.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref()) {
        write!(line, " received={}", metadata.index).expect("writing to a string cannot fail");
    }
    if let Some(record) = &batch.snapshot_record {
        write!(line, " snapshot={}", record.index).expect("writing to a string cannot fail");
    }
    if batch.sync {
        line.push_str(" sync");
    }
    line
}

pub fn entries_text(entries: &[proto::raftpb::Entry]) -> String {
    if let [first, between @ .., last] = entries
        && between.len() > 90
    {
        let text = |entry| entries_text(std::slice::from_ref(entry));
        return format!("{} ({} more) {}", text(first), between.len(), text(last));
    }
    entries
        .iter()
        .map(|entry| format!("{}/{}{}", entry.term, entry.index, data_text(entry)))
        .collect::<Vec<_>>()
        .join(" ")
}

/// The content of an entry that the node itself has created.
fn data_text(entry: &proto::raftpb::Entry) -> String {
    if entry.entry_type == EntryType::EntryConfChange as i32 {
        return ":conf-change".into();
    }
    if entry.data.is_empty() || entry.data.iter().all(|byte| *byte == b'x') || entry.data == "data" {
        return String::new();
    }
    let request: InternalRaftRequest = match prost::Message::decode(entry.data.clone()) {
        Ok(request) => request,
        Err(_) => {
            let v2: V2Request = prost::Message::decode(entry.data.clone()).expect("a request of v2");
            return format!(":v2-{}{}={}", v2.method, v2.path, v2.val);
        }
    };
    if let Some(revoke) = request.lease_revoke {
        format!(":revoke-{}", revoke.id)
    } else if let Some(set) = request.cluster_version_set {
        format!(":version-{}", set.ver)
    } else if request.cluster_member_attr_set.is_some() {
        ":attributes".into()
    } else if let Some(set) = request.downgrade_info_set {
        format!(":downgrade-{}{}", set.enabled, set.ver)
    } else if let Some(alarm) = request.alarm {
        format!(":alarm-{}-{}", alarm.alarm().as_str_name(), alarm.member_id)
    } else if let Some(compaction) = request.compaction {
        format!(":compact-{}", compaction.revision)
    } else {
        ":?".into()
    }
}

pub fn message_text(message: &Message) -> String {
    let kind = MessageType::try_from(message.msg_type).map_or("?", |kind| kind.as_str_name());
    let mut line = format!("send {kind} to {} term={} index={}", message.to, message.term, message.index);
    if kind.starts_with("MsgHeartbeat") && !message.context.is_empty() {
        write!(line, " context={:x?}", message.context.as_ref()).expect("writing to a string cannot fail");
    }
    if !message.entries.is_empty() {
        write!(line, " entries={}", message.entries.len()).expect("writing to a string cannot fail");
    }
    if kind == "MsgReadIndex" && message.log_term > 0 {
        write!(line, " log-term={}", message.log_term).expect("writing to a string cannot fail");
    }
    if message.reject {
        line.push_str(" reject");
    }
    line
}
