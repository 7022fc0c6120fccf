//! Repairs a member that can't start. It asks the other members without running itself.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use config::Config;
use datadir::boot::LastKnown;
use disk::{Disk, RealDisk};
use futures_util::future::join_all;
use integrity::repair::{DAY, Obstacle, REPAIRS_PER_DAY_MAX};
use node::repair::{StagedDb, reason_to_keep_offline};
use peer::{Dialing, PeerClient};
use proto::etcdserverpb::Member;
use proto::quoratepb::IntegrityFacts;
use runtime::service_manager::StartTimeoutExtension;
use telemetry::logging;
use wal::aside::Reason;
use wal::{MemberDir, WalError};

use crate::fetch::{self, FetchError};
use crate::survey::Peers;

/// Long enough for the other members to start after a power failure and to compare their data. After that the process
/// exits, so that its supervisor shows that something is wrong.
pub const REPAIR_WAIT_MAX: Duration = Duration::from_secs(30);
pub const PAUSE: Duration = Duration::from_millis(500);

/// Why the member was not repaired.
#[derive(Debug, thiserror::Error)]
pub enum RepairFailure {
    #[error("its log can't be read either: {0}")]
    Log(#[from] WalError),
    #[error(transparent)]
    Obstacle(#[from] Obstacle),
    #[error("the transfer has failed: {0}")]
    Transfer(#[from] FetchError),
}

/// Installs the database of another member. `is_ahead` says that the old one has entries which the log lacks. `callers` returns
/// the peer URLs of the members that have called this one lately.
pub async fn replace_database(
    config: &Config,
    dialing: Dialing,
    is_ahead: bool,
    callers: impl Fn() -> BTreeSet<String>,
) -> Result<(), RepairFailure> {
    let dir = MemberDir::new(&config.data_dir, config.wal_dir.as_deref());
    let known = LastKnown::read(&(Arc::new(RealDisk) as Arc<dyn Disk>), &dir)?;
    let reason = reason_to_keep_offline(&RealDisk, &dir, is_ahead).map_err(FetchError::from)?;
    let peers =
        Peers { is_unopened: true, ..Peers::new(PeerClient::new(dialing), known.cluster_id, known.member_id, config) };
    let own = IntegrityFacts {
        id: known.member_id,
        repairs_in_last_day: fetch::repairs_in_last_day(&dir),
        ..IntegrityFacts::default()
    };
    let began = Instant::now();
    let mut logged = String::new();
    loop {
        let members = current_members(&peers, &known, config, callers()).await;
        let survey = peers.survey(members.clone()).await;
        let situation = survey.situation(&own);
        // Without a majority, nobody can end a pause. The others get some time to start.
        let is_stuck = !situation.has_other_majority() && own.repairs_in_last_day < REPAIRS_PER_DAY_MAX as i64;
        let donor = match situation.automatic_donor(config.automation.repairs_itself) {
            Err(Obstacle::Paused) if is_stuck && began.elapsed() > REPAIR_WAIT_MAX / 2 => situation.donor(),
            donor => donor,
        };
        let donor = donor.and_then(|donor| situation.has_all_writes(known.is_log_whole).map(|()| donor));
        let failure: RepairFailure = match donor {
            Err(Obstacle::Paused) if is_stuck => Obstacle::Paused.into(),
            Ok(donor) => match fetch::fetch(&peers, &survey, donor, &dir, known.snapshot_index).await {
                Ok(staged) => return Ok(install(staged, reason).await?),
                Err(error @ (FetchError::Request(_) | FetchError::Refused(_))) => error.into(),
                Err(error) => return Err(error.into()),
            },
            Err(obstacle) if obstacle.is_transient() && survey.ids_without_facts.len() + 1 < members.len() => {
                obstacle.into()
            }
            Err(obstacle) => return Err(obstacle.into()),
        };
        if began.elapsed() > REPAIR_WAIT_MAX {
            return Err(failure);
        }
        if std::mem::replace(&mut logged, failure.to_string()) != logged {
            logging::warn("waiting to repair the database", &[("reason", logged.as_str().into())]);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn install(staged: StagedDb, reason: Reason) -> Result<(), FetchError> {
    let (index, _start) = (staged.index(), StartTimeoutExtension::begin());
    let install = move || Ok(staged.install_offline(wal::Options::default(), reason, crate::unix_secs())?);
    crate::repair::log_replaced(index, fetch::blocking(install).await?);
    Ok(())
}

/// The members as another one of this cluster lists them, or else as the log knows them. The log may know some only by their
/// IDs, and knows none that were added while this member was down.
async fn current_members(peers: &Peers, known: &LastKnown, config: &Config, mut urls: BTreeSet<String>) -> Vec<Member> {
    let configured = config.initial_cluster.split(',').filter_map(|pair| pair.split_once('='));
    urls.extend(configured.map(|(_, url)| url.trim().to_owned()));
    urls.extend(known.members.iter().flat_map(|member| member.peer_urls.clone()));
    let lists = join_all(urls.iter().map(|url| peers.client.members(url, peers.timeout))).await;
    let has_this_member = |members: &[Member]| members.iter().any(|member| member.id == known.member_id);
    let lists =
        lists.into_iter().flatten().filter(|list| list.cluster == known.cluster_id && has_this_member(&list.members));
    let of_log = || known.members.iter().map(state::members::Member::to_proto).collect();
    lists.map(|list| list.members).max_by_key(Vec::len).unwrap_or_else(of_log)
}

/// A working cluster that lists a member whose log is damaged.
pub struct Listing {
    pub cluster_id: u64,
    pub members: Vec<Member>,
    pub own_id: u64,
    pub is_paused: bool,
}

/// Whether the member may rejoin as a new one. `set_aside_ages` are the ages of the directories that earlier rejoins
/// have left.
pub async fn may_rejoin(
    config: &Config,
    dialing: Dialing,
    listing: Listing,
    set_aside_ages: &[Duration],
) -> Result<(), Obstacle> {
    let Listing { cluster_id, members, own_id, is_paused } = listing;
    let survey = Peers::new(PeerClient::new(dialing), cluster_id, own_id, config).survey(members).await;
    let repairs_in_last_day = set_aside_ages.iter().filter(|age| **age < DAY).count() as i64;
    let own = IntegrityFacts { id: own_id, paused: is_paused, repairs_in_last_day, ..IntegrityFacts::default() };
    let can_keep_more = MemberDir::new(&config.data_dir, None).check_kept_bound(&RealDisk).is_ok();
    survey.situation(&own).may_rejoin(config.automation.repairs_itself, can_keep_more)
}
