//! A new member, whose disk is slow, must receive the database.
//!
//! It is a learner, so the load can't use it. Instead, it owes one read for each interval of the load. That read fails if the member
//! still lacks the data when the load's timeout has passed.

use super::{Fault, LEADER, Load, Site, confirm};
use crate::client::{self, Dataset};
use crate::failover::members::{COUNT, Members, call, client_url};
use crate::limits::clients::Report;
use crate::{BoxError, load};
use prost::Message;
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use std::path::PathBuf;
use std::time::Duration;
use testkit::cluster::Member;
use testkit::faults::SlowDisk;
use tokio::time::{Instant, sleep, timeout, timeout_at};

const NEWCOMER: usize = COUNT;
/// 128 MiB, in a log entry for each key.
const DATA: Dataset = Dataset { keys: 2048, value_bytes: 64 << 10 };
/// The members keep fewer entries than the data has, so the leader must send its database. They keep more than the load writes.
const SHORT_LOG: [&str; 2] = ["--snapshot-count=500", "--snapshot-catchup-entries=500"];
const READ_INTERVAL: Duration = Duration::from_millis(100);
/// A member that is not ready may accept a connection, but not answer.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

pub struct SlowNewcomer {
    disk: SlowDisk,
    data: PathBuf,
    began: Instant,
    has_data_after: Option<Duration>,
}

impl SlowNewcomer {
    pub fn new(site: &Site<'_>, pause_ms: u64) -> Result<SlowNewcomer, BoxError> {
        let disk = SlowDisk::create(&site.scratch.join("syncs"))?;
        disk.set_pause(Duration::from_millis(pause_ms))?;
        let data = site.make_disk(NEWCOMER, SlowNewcomer::DISK_IN_MEMORY_MIB)?;
        Ok(SlowNewcomer { disk, data, began: Instant::now(), has_data_after: None })
    }

    async fn await_data(&mut self) {
        while self.has_data_after.is_none() {
            // Errors are the answers of a member that is still starting.
            match timeout(POLL_TIMEOUT, count_keys()).await {
                Ok(Ok(count)) if count == DATA.keys => self.has_data_after = Some(self.began.elapsed()),
                _ => sleep(READ_INTERVAL).await,
            }
        }
    }
}

impl Fault for SlowNewcomer {
    const DISK_IN_MEMORY_MIB: Option<u64> = Some(1024);

    fn load(&self) -> Load {
        Load::SHORT
    }

    fn adapt(&self, _: usize, member: &mut Member) -> Result<(), BoxError> {
        member.flags.extend(SHORT_LOG.map(String::from));
        Ok(())
    }

    async fn prepare(&mut self, members: &mut Members) -> Result<(), BoxError> {
        load::fill_with_objects(&load::connect(&client_url(LEADER), 1).await?, DATA).await?;
        let newcomer = members.add_learner().await?;
        newcomer.data.clone_from(&self.data);
        newcomer.wrap(self.disk.command());
        self.adapt(NEWCOMER, newcomer)
    }

    async fn cause(&mut self, members: &mut Members) -> Result<(), BoxError> {
        self.began = Instant::now();
        members.cluster[NEWCOMER].start()?;
        self.await_data().await;
        Ok(())
    }

    async fn finish(&mut self, members: &mut Members, report: &mut Report) -> Result<(), BoxError> {
        let load = self.load();
        let has_data = timeout_at(self.began + load.duration + load.timeout, self.await_data()).await.is_ok();
        confirm(self.disk.delayed_syncs()? > 0, "no sync of the new member was delayed")?;
        if has_data {
            let log = members.cluster[NEWCOMER].log();
            confirm(log.contains("received and saved database snapshot"), "the new member has received no database")?;
        }
        let reads = load.duration.div_duration_f64(READ_INTERVAL).round() as u32;
        let is_late = |read: &u32| self.has_data_after.is_none_or(|time| time > *read * READ_INTERVAL + load.timeout);
        let failed = (0..reads).filter(is_late).count() as u64;
        report.requests += u64::from(reads);
        if failed > 0 {
            report.errors.insert("new member: it does not have the data yet".to_owned(), failed);
        }
        Ok(())
    }
}

/// The number of the data's keys that the new member has.
async fn count_keys() -> Result<u64, BoxError> {
    let (key, range_end) = (client::key(0), client::key(DATA.keys));
    let request = RangeRequest { key, range_end, serializable: true, count_only: true, ..RangeRequest::default() };
    Ok(RangeResponse::decode(call(NEWCOMER, "KV/Range", &request).await?)?.count as u64)
}
