//! `/debug/vars`: expvar, a JSON object with one variable a line.

use std::time::Duration;

use raft::Status;
use tokio::sync::oneshot;

use member::handle::MemberHandle;

/// How long to wait for the node's raft status.
const RAFT_STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// `raft.status` is `null` if the node does not respond in time. Go's `memstats` has no counterpart here.
pub async fn body(handle: &MemberHandle, args: &[String]) -> String {
    let (sender, status) = oneshot::channel();
    // The client may have gone by then.
    handle.inspect_node(move |node| drop(sender.send(node.raft())));
    let status = tokio::time::timeout(RAFT_STATUS_TIMEOUT, status).await.ok().and_then(Result::ok);
    let rows = [
        ("cmdline", serde_json::json!(args).to_string()),
        ("file_descriptor_limit", os::process::open_files_limit().to_string()),
        ("raft.status", status.as_ref().map_or_else(|| "null".to_owned(), raft_status)),
    ];
    let rows: Vec<String> = rows.iter().map(|(name, value)| format!("\"{name}\": {value}")).collect();
    format!("{{\n{}\n}}\n", rows.join(",\n"))
}

/// Member IDs are in hexadecimal.
fn raft_status(status: &Status) -> String {
    let basic = &status.basic;
    let row = |(id, progress): (&u64, &raft::tracker::Progress)| {
        format!(
            "\"{id:x}\":{{\"match\":{},\"next\":{},\"state\":\"{}\"}}",
            progress.matched, progress.next, progress.state
        )
    };
    let progress: Vec<String> = status.progress.iter().map(row).collect();
    format!(
        "{{\"id\":\"{:x}\",\"term\":{},\"vote\":\"{:x}\",\"commit\":{},\"lead\":\"{:x}\",\"raftState\":\"{}\",\"applied\":{},\
         \"progress\":{{{}}},\"leadtransferee\":\"{:x}\"}}",
        basic.id,
        basic.hard_state.term,
        basic.hard_state.vote,
        basic.hard_state.commit,
        basic.soft_state.leader,
        basic.soft_state.role,
        basic.applied,
        progress.join(","),
        basic.lead_transferee,
    )
}
