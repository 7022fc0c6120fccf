//! Makes damaged files obsolete by writing new ones. A running member has all their content in its memory or in its
//! database.

use member::handle::MemberHandle;
use node::Event;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, InternalRaftRequest};
use state::command::Caller;
use telemetry::metrics::Op;
use tokio::sync::mpsc;

/// What to write. Each variant includes the previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Renewal {
    /// A commit, which writes a meta page and the file of checksums.
    Commit,
    /// A snapshot at a new index. A start then needs neither the older snapshot files nor the older segments.
    Snapshot,
    /// A new segment of the log before that snapshot.
    Segment,
}

/// The scrub finds out whether a renewal has worked, and asks again if not.
pub(crate) async fn run(handle: &MemberHandle, mut requests: mpsc::Receiver<Renewal>) {
    while let Some(renewal) = requests.recv().await {
        if renewal == Renewal::Segment {
            handle.notify(Event::BeginSegment);
        }
        if renewal >= Renewal::Snapshot {
            // The one request that enters the log, changes nothing, and works during any alarm.
            let request = AlarmRequest { action: AlarmAction::Get as i32, ..AlarmRequest::default() };
            let fill = |entry: &mut InternalRaftRequest| entry.alarm = Some(request);
            let _may_lack_a_leader = Box::pin(handle.propose_as(Op::Alarm, Caller::default(), fill)).await;
        }
        handle.call_applier(move |applier| applier.renew_files(renewal >= Renewal::Snapshot)).await;
    }
}
