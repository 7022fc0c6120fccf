//! Confirms a removal with the cluster before the member discards its data (`datadir::joining::removal`).

use super::{Join, record};
use crate::{Ended, JoinError, ServeError};
use datadir::joining::procedure::await_verdict;
use datadir::joining::removal::Verdict;
use member::context::MemberContext;
use runtime::exit::Signals;

impl Join {
    /// For a member that has stopped as removed. Fails if its data must stay where it is.
    pub(crate) fn confirm_removal(&self, member: &MemberContext, signals: &mut Signals) -> Result<Ended, ServeError> {
        let own = member.view().members().clone();
        if own.is_removed(member.member_id()) {
            return Ok(Ended::Removed);
        }
        if record::is_removal_disputed(&self.config) {
            return Err(JoinError::RemovalDisputed.into());
        }
        let verdict = await_verdict(self, member.member_id(), member.cluster_id(), &own);
        runtime::block_on(async {
            tokio::select! {
                verdict = verdict => match verdict {
                    Verdict::Confirmed => Ok(Ended::Removed),
                    Verdict::Disputed => {
                        record::note_disputed_removal(&self.config, member)?;
                        Err(JoinError::RemovalDisputed.into())
                    }
                    Verdict::Unknown => Err(JoinError::RemovalUnconfirmed.into()),
                },
                signal = signals.caught() => Ok(Ended::By(signal)),
            }
        })?
    }
}
