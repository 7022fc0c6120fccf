//! Lets an operator change the cluster's settings, such as the pause of the autopilot, while the database is full.
//!
//! Every member refuses puts during the alarm NOSPACE, and members that run etcd make no exceptions. So the alarm is
//! disarmed around this one entry, using ordinary entries that all members apply in the same way.

use access::Credentials;
use bytes::Bytes;
use futures_util::future::{join_all, join3};
use member::failure::Failure;
use member::handle::MemberHandle;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, InternalRaftRequest, TxnRequest};
use state::ApplyResponse;
use state::command::Caller;
use telemetry::logging;
use telemetry::metrics::Op;

/// The caller must already be permitted to change the settings.
pub(super) async fn propose(
    handle: &MemberHandle,
    credentials: &Credentials,
    request: Box<TxnRequest>,
) -> Result<(ApplyResponse, Bytes), Failure> {
    let caller = credentials.proposer(handle).await?;
    // An alarm that has just been disarmed must not be raised again.
    handle.read_index().await?;
    let mut alarms = handle.view().alarms().all();
    // In etcd 3.4 and 3.5, disarming one kind of alarm ends the other too.
    if alarms.iter().any(|alarm| alarm.alarm() != AlarmType::Nospace) {
        alarms.clear();
    }
    let change_all = |action| join_all(alarms.iter().map(move |alarm| change(handle, *alarm, action)));
    let write = handle.propose_as(Op::Txn, caller, |entry: &mut InternalRaftRequest| entry.txn = Some(*request));
    // All are proposed in one batch and in this order. So no other write gets between them, and a client that gives up
    // can't leave the alarm off.
    let (_, outcome, _) = join3(change_all(AlarmAction::Deactivate), write, change_all(AlarmAction::Activate)).await;
    outcome
}

/// A failure is only logged. If the alarm stays on, the transaction fails. If it stays off, the next write that does not
/// fit raises it.
async fn change(handle: &MemberHandle, AlarmMember { member_id, alarm }: AlarmMember, action: AlarmAction) {
    let request = AlarmRequest { action: action as i32, member_id, alarm };
    let fill = |entry: &mut InternalRaftRequest| entry.alarm = Some(request);
    if let Err(error) = handle.propose_as(Op::Alarm, Caller::default(), fill).await {
        let fields = [("action", action.as_str_name().into()), ("error", error.to_string().into())];
        logging::warn("failed to change the alarm NOSPACE for a change of the cluster's settings", &fields);
    }
}
