//! Repairs for a member that can't start. It asks the others without running itself.

use std::sync::Arc;
use std::time::{Duration, Instant};

use config::Config;
use disk::{Disk, RealDisk};
use integrity::repair::{DAY, Obstacle, REPAIRS_PER_DAY_MAX};
use node::boot::LastKnown;
use peer::Dialing;
use proto::etcdserverpb::Member;
use proto::quoratepb::IntegrityFacts;
use telemetry::logging;
use wal::{MemberDir, WalError};

use crate::fetch::{self, FetchError};
use crate::snapshot_gate::keep_if_different;
use crate::survey::Peers;

/// Long enough for the others to start after a power failure, and to compare themselves. Then the process ends, so that
/// its supervisor shows that something is wrong.
pub const PATIENCE: Duration = Duration::from_secs(30);
pub const PAUSE: Duration = Duration::from_millis(500);

/// Why the member stays as it is.
#[derive(Debug, thiserror::Error)]
pub enum Unrepaired {
    #[error("its log can't be read either: {0}")]
    Log(#[from] WalError),
    #[error(transparent)]
    Obstacle(#[from] Obstacle),
    #[error("the transfer has failed: {0}")]
    Transfer(#[from] FetchError),
}

/// Stages the database of another member. The next attempt to open the directory installs it.
pub async fn fetch_database(config: &Config, dialing: Dialing) -> Result<(), Unrepaired> {
    let dir = MemberDir::new(&config.data_dir, config.wal_dir.as_deref());
    let known = LastKnown::read(&(Arc::new(RealDisk) as Arc<dyn Disk>), &dir)?;
    let members = with_urls(&known, config);
    let peers = Peers { is_unopened: true, ..Peers::new(dialing, known.cluster_id, known.member_id, config) };
    let own = IntegrityFacts {
        id: known.member_id,
        repairs_in_last_day: fetch::repairs_in_last_day(&dir),
        ..IntegrityFacts::default()
    };
    let began = Instant::now();
    let mut logged = String::new();
    loop {
        let survey = peers.survey(members.clone()).await;
        let situation = survey.situation(&own);
        // Without a majority, nobody can end a pause. The others get some time to start.
        let is_stuck = !situation.may_restart() && own.repairs_in_last_day < REPAIRS_PER_DAY_MAX as i64;
        let donor = match situation.automatic_donor(config.automation.repairs_itself) {
            Err(Obstacle::Paused) if is_stuck && began.elapsed() > PATIENCE / 2 => situation.donor(),
            donor => donor,
        };
        if donor.is_ok() {
            keep_if_different(&dir, dir.difference_mark().exists()).map_err(FetchError::NotKept)?;
        }
        let failure: Unrepaired = match donor {
            Err(Obstacle::Paused) if is_stuck => Obstacle::Paused.into(),
            Ok(donor) => match fetch::fetch(&peers, &survey, donor, &dir, known.snapshot_index).await {
                Ok(_) => return Ok(()),
                Err(error @ (FetchError::Request(_) | FetchError::Refused(_))) => error.into(),
                Err(error) => return Err(error.into()),
            },
            Err(obstacle) if obstacle.may_pass() && survey.factless_ids.len() + 1 < members.len() => obstacle.into(),
            Err(obstacle) => return Err(obstacle.into()),
        };
        if began.elapsed() > PATIENCE {
            return Err(failure);
        }
        if std::mem::replace(&mut logged, failure.to_string()) != logged {
            logging::warn("waiting to repair the database", &[("reason", logged.as_str().into())]);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// A member that the log knows only by its ID may be at any URL of `--initial-cluster`. Others refuse requests for it.
fn with_urls(known: &LastKnown, config: &Config) -> Vec<Member> {
    let pairs = config.initial_cluster.split(',').filter_map(|pair| pair.split_once('='));
    let urls: Vec<String> = pairs.map(|(_, url)| url.trim().to_owned()).collect();
    let mut members: Vec<Member> = known.members.iter().map(state::members::Member::to_proto).collect();
    members
        .iter_mut()
        .filter(|member| member.peer_urls.is_empty())
        .for_each(|member| member.peer_urls.clone_from(&urls));
    members
}

/// A working cluster that lists a member whose log is damaged.
pub struct Listing {
    pub cluster_id: u64,
    pub members: Vec<Member>,
    pub own_id: u64,
    pub is_paused: bool,
}

/// Whether that member may join anew. `set_aside_ages` are those of the folders from earlier times that it did.
pub async fn may_rejoin(
    config: &Config,
    dialing: Dialing,
    listing: Listing,
    set_aside_ages: &[Duration],
) -> Result<(), Obstacle> {
    let Listing { cluster_id, members, own_id, is_paused } = listing;
    let survey = Peers::new(dialing, cluster_id, own_id, config).survey(members).await;
    let repairs_in_last_day = set_aside_ages.iter().filter(|age| **age < DAY).count() as i64;
    let own = IntegrityFacts { id: own_id, paused: is_paused, repairs_in_last_day, ..IntegrityFacts::default() };
    survey.situation(&own).may_rejoin(config.automation.repairs_itself, set_aside_ages.len())
}
