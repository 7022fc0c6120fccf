//! Implements `--join`: the requests and files behind the procedures of `datadir::joining`.
//!
//! - `host` has what all procedures need, `entry` what a member without a log adds, and `follow_up` what a running one adds.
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
mod host;
pub(crate) mod other_clusters;
pub(crate) mod password;
pub(crate) mod record;
mod rejoining;
mod removal;
pub(crate) mod setup;
mod survey;
pub(crate) mod waiting;

use crate::{ConfigError, ServeError};
use config::Config;
use datadir::boot::BootedMember;
use datadir::joining::Joiner;
use datadir::joining::procedure;
use futures_util::future::join_all;
use nonpoison::Mutex;
use peer::{Dialing, PeerClient, ReportRequest};
use std::path::Path;
use std::time::{Duration, Instant};
use telemetry::logging;

/// The log repeats an unchanged reason after this time.
const REPEAT_AFTER: Duration = Duration::from_secs(30);

pub(crate) struct Join {
    config: Config,
    joiner: Joiner,
    tls: tls::Settings,
    began: Instant,
    wait_log: Mutex<WaitLog>,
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
        Ok(Some(Join { config: config.clone(), joiner, tls, began: Instant::now(), wait_log: Mutex::default() }))
    }

    /// Refuses to start a clone of a member.
    pub fn refuse_copy(&self, booted: &BootedMember, dialing: &Dialing) -> Result<(), ServeError> {
        let Some(own) = booted.listed_member()? else { return Ok(()) };
        let ids_at = async |urls: &[String]| {
            let peers = PeerClient::new(dialing.clone());
            let reports =
                join_all(urls.iter().map(|url| peers.report(url, ReportRequest::Plain, self.answer_timeout())));
            reports.await.into_iter().flatten().flatten().map(|report| report.id).collect()
        };
        Ok(runtime::block_on(procedure::refuse_copy(self, own.to_proto(), ids_at))??)
    }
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
