//! Fetches another member's database, and stages it.

use std::sync::Arc;
use std::time::Duration;

use disk::{Disk, RealDisk};
use gotext::human_bytes;
use integrity::repair::DAY;
use node::repair::{RepairError, StagedDb, Staging};
use peer::RequestError;
use prost::Message;
use proto::quoratepb::{DatabaseRequest, IntegrityResponse};
use proto::raftpb::Snapshot;
use runtime::service_manager::StartTimeoutExtension;
use telemetry::logging::{self, Value};
use wal::MemberDir;
use wal::aside::Reason;

use crate::survey::{Peers, Survey};

/// The timeout for one part. The first waits for a commit of the donor, and the others may be slowed down on purpose.
const PART_TIMEOUT: Duration = Duration::from_mins(1);
/// Space that the new database must leave on its disk: two segments of the log.
const FREE_BYTES_MIN: u64 = 128 << 20;

#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("{0}")]
    Refused(String),
    #[error("its response is invalid")]
    Invalid,
    #[error("the disk has {} free, and needs {}", human_bytes(*.free), human_bytes(*.needed))]
    NoSpace { free: u64, needed: u64 },
    #[error(transparent)]
    Repair(#[from] RepairError),
    #[error("the log of this member has not reached entry {0}, which the new database has")]
    LogBehind(u64),
    #[error("the data directory is gone")]
    LostDirectory,
    #[error("this member is stopping")]
    Stopped,
}

pub(crate) fn repairs_in_last_day(dir: &MemberDir) -> i64 {
    let ages = dir.kept_ages(&RealDisk, Reason::Replaced, crate::unix_secs());
    ages.into_iter().filter(|age| *age < DAY).count() as i64
}

/// The staged database has at least the entries up to `index_min`.
pub(crate) async fn fetch(
    peers: &Peers,
    survey: &Survey,
    donor: u64,
    dir: &MemberDir,
    index_min: u64,
) -> Result<StagedDb, FetchError> {
    let ask = async |transfer: u64, offset: u64| {
        let request = DatabaseRequest { transfer, offset, index_min };
        let response = peers.ask(survey.url_of(donor), donor, Some(request), PART_TIMEOUT).await?;
        let response: IntegrityResponse = response.ok_or(FetchError::Invalid)?;
        match (response.refusal.is_empty(), response.part.is_empty()) {
            (false, _) => Err(FetchError::Refused(response.refusal)),
            (true, true) => Err(FetchError::Invalid),
            (true, false) => Ok(response),
        }
    };
    let mut response = ask(0, 0).await?;
    let snapshot = Snapshot::decode(response.snapshot.clone()).map_err(|_| FetchError::Invalid)?;
    let index = snapshot.metadata.as_ref().ok_or(FetchError::Invalid)?.index;
    let database_bytes = response.database_bytes;
    let fields = [("donor", Value::id(donor)), ("size", human_bytes(database_bytes).into()), ("index", index.into())];
    logging::warn("fetching the database of another member", &fields);
    let _start = StartTimeoutExtension::begin();
    let dir = dir.clone();
    let mut staging = blocking(move || begin(&dir, database_bytes)).await?;
    let mut offset = 0;
    loop {
        let IntegrityResponse { transfer, part, checksum, .. } = response;
        offset += part.len() as u64;
        staging = blocking(move || Ok(staging.write(&part).map(|()| staging)?)).await?;
        if offset >= database_bytes {
            return blocking(move || Ok(staging.finish(snapshot, checksum)?)).await;
        }
        response = ask(transfer, offset).await?;
    }
}

fn begin(dir: &MemberDir, database_bytes: u64) -> Result<Staging, FetchError> {
    node::replacement::make_room(&RealDisk, dir, crate::unix_secs());
    let staging = Staging::begin(Arc::new(RealDisk), dir)?;
    let free = RealDisk.free_bytes(&dir.snap()).unwrap_or(u64::MAX);
    let needed = database_bytes.saturating_add(FREE_BYTES_MIN);
    if free < needed { Err(FetchError::NoSpace { free, needed }) } else { Ok(staging) }
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, FetchError> + Send + 'static,
) -> Result<T, FetchError> {
    tokio::task::spawn_blocking(work).await.map_err(|_| FetchError::Stopped)?
}
