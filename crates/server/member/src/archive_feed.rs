//! What the applier tells the archiver, which is a service like the others.

use mvcc::SnapshotSource;
use node::Ticket;
use state::StateView;

/// The applier's end of the archiver. The applier calls it between batches, so it must never block.
pub trait ArchiveFeed: Send {
    /// Entries have just been applied, up to this view.
    fn note(&self, view: &StateView);

    /// The ticket that the archiver passes to [`crate::context::MemberContext::request_snapshot`].
    fn ticket(&self) -> Ticket;

    fn deliver(&self, snapshot: SnapshotSource);
}
