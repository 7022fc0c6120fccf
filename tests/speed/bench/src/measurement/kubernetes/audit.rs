//! The check at the end: every member must hold exactly what the writers and the watchers know.

use super::keys::Kind;
use super::ledger::Stored;
use super::readers::Listing;
use super::run::Run;
use super::sequence::Sequence;
use super::watchers::Watchers;
use crate::BoxError;
use std::time::Duration;

/// An event may outlive its TTL by this time, and by two more TTLs, since each new leader extends its lease.
const EXPIRY_DELAY_MAX: Duration = Duration::from_mins(2);

/// Notes what is wrong as violations. Fails only if it cannot check.
pub async fn check(run: &Run, watchers: Watchers) -> Result<(), BoxError> {
    let overdue = run.leases_began.get().elapsed().saturating_sub(2 * run.plan.event_ttl() + EXPIRY_DELAY_MAX);
    let (revision, sequences) = watchers.finish(run).await?;
    for member in run.connections.connected_members() {
        for kind in Kind::ALL {
            let listing = Listing::new(kind, run.plan.total_count(kind), run.values.clone());
            let listing = listing.read(run.members.url(member), revision).await?;
            let watched = sequences.iter().filter(|(watched, _)| *watched == kind).map(|(_, sequence)| sequence);
            let report = |why: String| run.violation(format_args!("m{member}, {kind:?}: {why}"));
            listing.fault.iter().cloned().for_each(report);
            if kind != Kind::Event && listing.count != run.plan.total_count(kind) {
                report(format!("{} of {} objects exist", listing.count, run.plan.total_count(kind)));
            }
            for (number, stored) in listing.stored.iter().enumerate() {
                if let Err(why) = check_object(run, kind, number, *stored, watched.clone(), overdue) {
                    report(why);
                }
            }
        }
    }
    Ok(())
}

/// Events whose expiry is before `overdue` must be gone.
fn check_object<'a>(
    run: &Run,
    kind: Kind,
    number: usize,
    stored: Stored,
    mut watched: impl Iterator<Item = &'a Sequence>,
    overdue: Duration,
) -> Result<(), String> {
    if kind == Kind::Event && stored != Stored::default() && run.plan.event_expiry(number) < overdue {
        return Err(format!("object {number} has not expired"));
    }
    watched.try_for_each(|sequence| sequence.check_end(&run.ledger(kind), number, stored))
}
