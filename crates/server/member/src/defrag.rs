//! Defragmentation. The applier goes on with it even if its caller gives up, so it is a task of its own, which also keeps its
//! gauge and writes its log lines.

use crate::context::MemberContext;
use crate::failure::Failure;
use crate::handle::{MemberHandle, on_reader_thread};
use crate::replies::Reply;
use config::Gate;
use disk::RealDisk;
use memory_budget::Account;
use mvcc::watch::EventsLoad;
use node::loops::ApplierMessage;
use proto::errors::ClientError;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::logging;
use telemetry::logging::lines::{self, DatabaseSize};

/// Replaces [`crate::pins::REFRESH_INTERVAL`] during a defragmentation, each of whose steps may wait for old views.
pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_millis(10);

/// Shrinks the database file, and erases what compactions have dropped. Dropping the future doesn't stop that.
pub async fn run(handle: &MemberHandle) -> Result<(), Failure> {
    // The task is only cancelled if its thread ends.
    tokio::spawn(job(handle.clone())).await.unwrap_or(Err(ClientError::Stopped.into()))
}

/// Releases the view of events that a slow watcher has not read yet, and that a compaction has dropped. They move into memory
/// if the budget has room, and otherwise their stream fails.
pub fn load_events(shared: &MemberContext, load: EventsLoad, account: &Account) {
    let mut memory = account.response();
    if memory.try_set_ahead(load.bytes()) {
        // If this fails, the stream of the watcher reports that.
        let work = move || drop(load.run(|bytes| Arc::new(memory).attach(bytes)));
        tokio::spawn(shared.overload().readers.run(&account.caller(), work));
    }
}

async fn job(handle: MemberHandle) -> Result<(), Failure> {
    let pauses = handle.gates().enabled(Gate::StopGRPCServiceOnDefrag);
    let _running = handle.gauges().defragmenting();
    lines::defragment(false);
    if pauses {
        lines::grpc_status("", "NOT_SERVING", "defrag is active");
    }
    let outcome = match shrink(&handle).await {
        Ok(()) => delete_precautions(&handle).await,
        failed => failed,
    };
    match &outcome {
        Ok(()) => lines::defragment(true),
        Err(failure) => logging::error("failed to defragment", &[("error", failure.to_string().into())]),
    }
    if pauses {
        lines::grpc_status("", "SERVING", "defrag is finished");
    }
    outcome
}

async fn shrink(handle: &MemberHandle) -> Result<(), Failure> {
    let size = || DatabaseSize::of(handle.view().kv());
    let (began, before, ticket) = (Instant::now(), size(), handle.next_ticket());
    lines::defragmenting(&handle.settings.database, before);
    match handle.ask_applier(ticket, ApplierMessage::Defragment(ticket)).await? {
        Reply::Applied(Ok(_)) => {
            handle.metrics().backend_defrag.observe(began.elapsed());
            lines::defragmented(&handle.settings.database, before, size(), began.elapsed());
            Ok(())
        }
        Reply::Applied(Err(error)) => Err(error.into()),
        _ => Err(Failure::wrong_reply()),
    }
}

/// Deletes the old databases that are only kept as a precaution, because they have values that are erased from the present one.
/// They stay as long as there is any doubt about that one, whose pages the defragmentation has just read.
async fn delete_precautions(shared: &MemberContext) -> Result<(), Failure> {
    // Only the applier replaces the database. So in one call, it can't list a copy that is newer than its answer.
    let call = shared.call_applier(|applier| (applier.precautions(), applier.is_verified_and_undamaged()));
    let (copies, is_verified) = call.await.ok_or(ClientError::Stopped)?;
    let is_sound = is_verified && !shared.gauges().is_data_unfit() && !shared.gauges().differs(shared.member_id());
    for copy in copies {
        let path = copy.path.display().to_string();
        if !is_sound {
            let remedy =
                "It may have erased values. Defragment again when the member is verified and its data is sound.";
            let fields = [("path", path.into()), ("remedy", remedy.into())];
            logging::warn("still keeping an old database as a precaution", &fields);
            continue;
        }
        let deleted =
            on_reader_thread(move || copy.delete(&RealDisk, runtime::clock::unix_secs().unsigned_abs())).await?;
        deleted.map_err(|error| {
            Failure::Other(format!("etcdserver: cannot delete the old database in {path}: {error}"))
        })?;
        logging::info("deleted a database that was kept as a precaution", &[("path", path.into())]);
    }
    Ok(())
}
