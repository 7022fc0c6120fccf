//! Implements `--join`: the requests and files behind the steps of `datadir::joining`.
//!
//! - `entry` runs before a member without a log starts, and `follow_up` runs while it serves.
//! - `survey` asks what runs at the addresses, `waiting` answers such questions, and `calls` records which members call
//!   the peer URLs in the meantime.
//! - `other_clusters` keeps checking which cluster the addresses belong to.
//! - `removal` confirms a removal, `rejoining` discards a damaged log, and `forcing` guards `--force-new-cluster`.
//! - `record` has the files, and `setup` has the jobs for the cluster's settings.
//! - `password` checks that `--enable-auth` can work.

pub(crate) mod calls;
mod entry;
mod follow_up;
pub(crate) mod forcing;
pub(crate) mod other_clusters;
pub(crate) mod password;
pub(crate) mod record;
mod rejoining;
mod removal;
pub(crate) mod setup;
mod survey;
pub(crate) mod waiting;

use crate::{ConfigError, JoinError, ServeError};
use config::Config;
use datadir::boot::BootedMember;
use datadir::joining::Joiner;
use futures_util::future::join_all;
use peer::{Dialing, PeerClient, ReportRequest};
use proto::etcdserverpb::Member;
use std::path::Path;
use std::time::{Duration, Instant};
use telemetry::logging;

/// The time between two attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// After a change that the cluster has refused, it doubles up to this.
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// The log repeats an unchanged reason after this time.
const REPEAT_AFTER: Duration = Duration::from_secs(30);

pub(crate) struct Join {
    config: Config,
    joiner: Joiner,
    tls: tls::Settings,
}

impl Join {
    /// `None` without `--join`. Checks the files at every start, so that a mistake shows before a disk is lost.
    pub fn open(config: &Config) -> Result<Option<Join>, ServeError> {
        let own = &config.automation;
        own.root_password_file.as_deref().map(read_password).transpose()?;
        if own.join_urls.is_empty() {
            return Ok(None);
        }
        let tls = sockets::security::for_joining(config).map_err(ConfigError::JoinTls)?;
        record::finish_setting_aside(config)?;
        let joiner = config::member_options::joiner(config);
        Ok(Some(Join { config: config.clone(), joiner, tls }))
    }

    /// Refuses to start a clone of a member. A cloned machine would use the original's ID, and vote a second time. A
    /// new name or address alone does not prove a clone, unless the original still answers at the old address.
    pub fn refuse_copy(&self, booted: &BootedMember, dialing: &Dialing) -> Result<(), ServeError> {
        let Some(own) = booted.listed_member()?.map(|own| own.to_proto()).filter(|own| self.has_moved(own)) else {
            return Ok(());
        };
        let is_renamed = !own.name.is_empty() && own.name != self.joiner.name;
        let rule = if is_renamed {
            "must keep its name"
        } else if self.still_answers(&own, dialing)? {
            "must first be stopped there"
        } else {
            return Ok(());
        };
        Err(JoinError::Copied { name: own.name, peer_urls: own.peer_urls, rule }.into())
    }

    /// This process does not listen yet, so an answer comes from another one.
    fn still_answers(&self, own: &Member, dialing: &Dialing) -> Result<bool, ServeError> {
        let reports = runtime::block_on(async {
            let peers = PeerClient::new(dialing.clone());
            join_all(own.peer_urls.iter().map(|url| peers.report(url, ReportRequest::Plain, self.answer_timeout())))
                .await
        })?;
        Ok(reports.into_iter().flatten().flatten().any(|report| report.id == own.id))
    }

    fn has_moved(&self, own: &Member) -> bool {
        own.peer_urls.iter().all(|url| discovery::find_url(&self.joiner.peer_urls, url).is_none())
    }
}

/// The time before the next attempt, after `failures` consecutive changes have failed.
fn pause_after(failures: u32) -> Duration {
    PAUSE.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(PAUSE_MAX)
}

/// Read for each use, so that the password can change while the member runs.
fn read_password(path: &Path) -> Result<String, ConfigError> {
    cli::read_password_file("root-password-file", path).map_err(ConfigError::RootPassword)
}

/// Logs why the member waits, but not at each attempt.
#[derive(Default)]
struct WaitLog(Vec<(String, Instant)>);

impl WaitLog {
    fn note(&mut self, message: &str, reason: &str) {
        self.0.retain(|(_, at)| at.elapsed() < REPEAT_AFTER);
        if self.0.iter().all(|(logged, _)| logged != reason) {
            logging::warn(message, &[("reason", reason.into())]);
            self.0.push((reason.to_owned(), Instant::now()));
        }
    }
}
