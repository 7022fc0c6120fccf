//! The list of the leader's jobs, and those that a follower may take over.

use crate::join::setup::{enable_auth, store_settings};
use crate::peers::corruption::{CompactionCheck, HashCheck};
use autopilot_driver::AutopilotDriver;
use config::{Config, Gate};
use member::handle::MemberHandle;
use member::leader_jobs;
use peer::Transport;
use std::sync::Arc;
use telemetry::logging;

/// Starts the jobs that the configuration asks for. They run on the thread of the peer protocol, and end with it.
pub fn start(config: &Config, handle: &MemberHandle, autopilot: &Arc<AutopilotDriver>, transport: &Transport) {
    if let Some(interval) = config.corrupt_check_time {
        let job = HashCheck::new(handle.member_id(), interval);
        transport.spawn(Box::pin(leader_jobs::run(job, handle.clone())));
    }
    transport.spawn(Box::pin(store_settings(handle.clone(), autopilot.clone())));
    if let Some(password_file) = config.automation.root_password_file.clone().filter(|_| config.automation.enables_auth)
    {
        transport.spawn(Box::pin(enable_auth(handle.clone(), password_file)));
    } else if handle.awaits_auth() {
        let message = "ETCD_ENABLE_AUTH is set, so requests from other machines are refused until authentication is on";
        let remedy = "run `etcdctl auth enable` on this machine, set ETCD_ROOT_PASSWORD_FILE, or unset the variable";
        logging::warn(message, &[("remedy", remedy.into())]);
    }
    if config.gates.enabled(Gate::CompactHashCheck) {
        let job = CompactionCheck::new(config.compact_hash_check_time);
        transport.spawn(Box::pin(leader_jobs::run(job, handle.clone())));
    }
}
