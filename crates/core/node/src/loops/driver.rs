//! The driver's step: it runs the node's timers, and sorts its actions by their receivers.

use proto::raftpb::Message;

use super::{ApplierMessage, LogMessage};
use crate::{Action, LinkCheck, LogRead, MemberWithoutV2, Node, NodeResponse, Now, Role, Ticket};

/// What the [`Action`]s of one iteration of the driver's loop ask for. The caller must drain all fields. It may then
/// reuse the value, which saves allocations.
#[derive(Default)]
pub struct DriverOutput {
    pub roles: Vec<RoleChange>,
    pub log: Vec<LogMessage>,
    pub applier: Vec<ApplierMessage>,
    pub old_log: Vec<OldLogMessage>,
    /// The messages for peers. They are in one list, so that the transport can drop all acknowledgements but the last.
    pub messages: Vec<Message>,
    pub replies: Vec<(Ticket, NodeResponse)>,
    /// See [`Action::ReadReady`].
    pub reads: Vec<Ticket>,
    /// See [`Action::CheckLinks`].
    pub link_check: Option<LinkCheck>,
    /// See [`Action::FetchVersions`].
    pub needs_versions: bool,
    /// See [`Action::RememberMembersWithoutV2`].
    pub members_without_v2: Option<Vec<MemberWithoutV2>>,
    /// See [`Action::Published`].
    pub is_published: bool,
    pub end: Option<End>,
}

/// See [`Action::RoleChanged`].
#[derive(Clone, Copy, Debug)]
pub struct RoleChange {
    pub role: Role,
    pub term: u64,
    pub leader: u64,
}

/// Work on old log segments. See the [`Action`]s of these names.
pub enum OldLogMessage {
    ReadLog(LogRead),
    Purge { needed: Option<u64> },
}

/// Why the node takes no more events.
#[derive(Clone, Debug)]
pub enum End {
    /// The log writer ends by itself. The caller must send [`ApplierMessage::Stop`].
    Stopped { removed: bool },
    /// See [`Action::Failed`]. Nothing else of the output may be delivered.
    Failed(String),
}

/// Ends an iteration of the driver's loop, after the node has handled its events. Call it also at
/// [`Node::next_wakeup`].
pub fn flush_node(node: &mut Node, now: Now, output: &mut DriverOutput) {
    node.wake(now);
    node.flush(now);
    while let Some(action) = node.next_action() {
        failpoint::hit!("raftBeforeLeaderSend", if node.status().role == Role::Leader && sends(&action, node));
        failpoint::hit!(
            "raftBeforeFollowerSend",
            if matches!(action, Action::Send(_)) && node.status().role != Role::Leader
        );
        output.add(action);
    }
}

/// Whether this action triggers the failpoint `raftBeforeLeaderSend`. The only member of a cluster sends no messages,
/// so it triggers the failpoint when it writes to its log.
fn sends(action: &Action, node: &Node) -> bool {
    match action {
        Action::Send(_) => true,
        Action::Persist(_) => node.raft().progress.len() == 1,
        _ => false,
    }
}

impl DriverOutput {
    fn add(&mut self, action: Action) {
        match action {
            Action::RoleChanged { role, term, leader } => self.roles.push(RoleChange { role, term, leader }),
            Action::Persist(batch) => self.log.push(LogMessage::Batch(batch)),
            Action::Apply(batch) => self.applier.push(ApplierMessage::Batch(batch)),
            Action::Durable { commit } => self.applier.push(ApplierMessage::Durable { commit }),
            Action::SnapshotRecorded { index } => self.applier.push(ApplierMessage::SnapshotRecorded(index)),
            Action::SendSnapshot(message) => self.applier.push(ApplierMessage::SendSnapshot(message)),
            Action::ReadLog(request) => self.old_log.push(OldLogMessage::ReadLog(request)),
            Action::Purge { needed } => self.old_log.push(OldLogMessage::Purge { needed }),
            Action::Send(messages) if self.messages.is_empty() => self.messages = messages,
            Action::Send(messages) => self.messages.extend(messages),
            Action::Reply(ticket, response) => self.replies.push((ticket, response)),
            Action::ReadReady(tickets) => self.reads.extend(tickets),
            Action::CheckLinks(check) => self.link_check = Some(check),
            Action::FetchVersions => self.needs_versions = true,
            Action::RememberMembersWithoutV2(members) => self.members_without_v2 = Some(members),
            Action::Published => self.is_published = true,
            Action::Stopped { removed } => {
                self.log.push(LogMessage::Close);
                self.end = Some(End::Stopped { removed });
            }
            Action::Failed(why) => self.end = Some(End::Failed(why)),
        }
    }
}
