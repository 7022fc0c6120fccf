//! Confirms a removal with the cluster before the member discards its data (`datadir::joining::removal`).

use super::{Join, PAUSE, record};
use crate::{Ended, JoinError, ServeError};
use datadir::joining::removal::{Verdict, judge};
use member::context::MemberContext;
use runtime::exit::Signals;
use state::members::Membership;
use std::time::{Duration, Instant};

/// Long enough for an election, or a restart.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(30);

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
        runtime::block_on(async {
            tokio::select! {
                confirmed = self.await_verdict(member, &own) => confirmed.map(|()| Ended::Removed),
                signal = signals.caught() => Ok(Ended::By(signal)),
            }
        })?
    }

    async fn await_verdict(&self, member: &MemberContext, own: &Membership) -> Result<(), ServeError> {
        let began = Instant::now();
        loop {
            let found = self.survey(&self.config.automation.join_urls, 0).await;
            match judge(member.member_id(), member.cluster_id(), own, &found.survey) {
                Verdict::Confirmed => return Ok(()),
                Verdict::Disputed => {
                    record::note_disputed_removal(&self.config, member)?;
                    return Err(JoinError::RemovalDisputed.into());
                }
                Verdict::Unknown if began.elapsed() >= VERDICT_TIMEOUT => {
                    return Err(JoinError::RemovalUnconfirmed.into());
                }
                Verdict::Unknown => tokio::time::sleep(PAUSE).await,
            }
        }
    }
}
