//! Everything that precedes the member's threads. Errors in the configuration are detected before the data is touched.

use super::ServeError;
use super::listeners::Listeners;
use crate::ConfigError;
use crate::join::{self, Join, forcing, password};
use crate::peers::corruption;
use activity::Activity;
use archive_driver::Destination;
use auth::TokenOptions;
use config::Config;
use datadir::boot::{BootError, BootedMember};
use datadir::joining::unused::is_unused;
use member::startup::{open, options};
use peer::Dialing;
use registry_driver::Services;
use runtime::clock::Clock;
use sockets::listen::ConnectionLimits;
use sockets::security::Security;
use std::sync::Arc;
use telemetry::logging::lines;
use telemetry::metrics::Metrics;
use telemetry::traces::Exporter;

pub(super) struct Prepared {
    pub tokens: TokenOptions,
    pub archive: Option<Destination>,
    pub clock: Clock,
    pub security: Security,
    pub join: Option<Arc<Join>>,
    pub limits: ConnectionLimits,
    pub services: Services,
    pub dialing: Dialing,
    pub metrics: Arc<Metrics>,
    pub activity: Arc<Activity>,
    pub spans: Option<Exporter>,
    /// Whether the process was started with `--force-new-cluster`, which only its first member obeys.
    pub is_forced: bool,
}

impl Prepared {
    pub fn open(config: &Config) -> Result<(Prepared, Listeners), ServeError> {
        if config.has_profiles() {
            profile::heap::enable();
            lines::profiles(web::PROFILES);
        }
        let tokens = TokenOptions::of(config).map_err(ConfigError::Tokens)?;
        let archive = config.archive.as_ref().map(Destination::open).transpose().map_err(ConfigError::Archive)?;
        let clock = Clock::start();
        let security = Security::open(config, !options::has_log(config))?;
        let join = Join::open(config)?.map(Arc::new);
        let listeners = Listeners::bind(config, &security)?;
        let memory = os::memory::limit_bytes();
        let connections_max = memory_budget::connections_max(memory, config.overload.response_memory.bytes(memory));
        let limits = ConnectionLimits::measure().map_err(ConfigError::FileLimit)?.at_most(connections_max);
        let (services, limits) = Services::open(config, limits).map_err(ConfigError::Services)?;
        let dialing = Dialing { connector: Some(security.connector.clone()), ..sockets::dialing::dialing(config) };
        lines::starting(
            config,
            dialing.local_address,
            &options::version(config.compat_version).to_string(),
            buildinfo::commit(),
            options::has_log(config),
        );
        let metrics = Arc::new(Metrics::new(config.metrics_extensive));
        let activity = Activity::start(config, &metrics)?;
        let spans = config.tracing.as_ref().map(Exporter::start).transpose().map_err(ServeError::Tracing)?;

        let prepared = Prepared {
            tokens,
            archive,
            clock,
            security,
            join,
            limits,
            services,
            dialing,
            metrics,
            activity,
            spans,
            is_forced: config.force_new_cluster,
        };
        Ok((prepared, listeners))
    }

    /// Writes the rest of the audit log and of the traces.
    pub fn close(self) {
        self.activity.stop();
        self.spans.into_iter().for_each(Exporter::stop);
    }

    /// Joins a cluster if need be, and opens the data directory. Listeners that were used meanwhile are bound again.
    pub fn boot(&self, config: &Config, mut listeners: Listeners) -> Result<(BootedMember, Listeners), ServeError> {
        let Prepared { security, dialing, .. } = self;
        let mut first_start = None;
        if let Some(join) = self.join.as_ref().filter(|_| !options::has_log(config)) {
            let (clients, peers) = listeners.for_waiting(security);
            first_start = Some(join.enter(clients, peers, dialing, self.archive.clone())?);
            listeners = Listeners::bind(config, security)?;
        } else if forcing::needs_check(config) {
            let (_, peers) = listeners.for_waiting(security);
            forcing::refuse_if_majority_runs(config, peers, dialing)?;
            listeners = Listeners::bind(config, security)?;
        }
        let booted = open::open(config, first_start, dialing, &self.metrics, self.clock)?;
        let token = &config.initial_cluster_token;
        let is_meant_for_others = self.join.is_some() || names_other_members(config);
        if is_meant_for_others && !booted.fresh && is_unused(&disk::RealDisk, &booted.dir, &booted.reader.view(), token)
        {
            drop(booted);
            join::record::set_unused_aside(config)?;
            return self.boot(config, listeners);
        }
        // The start has removed a mark that is about another log.
        let mark = booted.dir.path(wal::layout::LOST_ENTRIES);
        if config.force_new_cluster && mark.exists() {
            // The forced member's log is now the whole history, so it lacks nothing.
            let failed = |source| BootError::Io { what: "cannot remove", path: mark.clone(), source };
            std::fs::remove_file(&mark).and_then(|()| runtime::files::sync_parent(&mark)).map_err(failed)?;
        } else if config.automation.can_rejoin() && mark.exists() {
            return Err(BootError::LostEntries { mark }.into());
        }
        self.join.iter().try_for_each(|join| join.refuse_copy(&booted, dialing))?;
        password::check_before_serving(config, &booted)?;
        join::record::remove(config)?;
        if !booted.fresh && config.gates.enabled(config::Gate::InitialCorruptCheck) {
            corruption::check_before_serving(&booted, dialing)?;
        }
        Ok((booted, listeners))
    }
}

/// Whether a first start with these settings would look for other members.
fn names_other_members(config: &Config) -> bool {
    let is_other = |member: &str| member.split_once('=').is_some_and(|(name, _)| name.trim() != config.name);
    config.discovery != config::Discovery::Static
        || (config.initial_cluster.contains(',') && config.initial_cluster.split(',').any(is_other))
}
