//! The flags that should be the same on all members, with their effective values. None holds a secret.

use archive_driver::SharedArchiveState;
use config::Config;
use proto::quoratepb::Setting;
use std::time::Duration;

pub fn of(config: &Config, archive: Option<&SharedArchiveState>) -> Vec<Setting> {
    let duration = |duration: Duration| gotext::format_duration(duration.as_nanos() as i128);
    let switch = |is_on: bool| if is_on { "on" } else { "off" }.to_owned();
    let compaction = match config.auto_compaction() {
        Ok(config::AutoCompaction::Periodic(kept)) => duration(kept),
        Ok(config::AutoCompaction::Revision(kept)) => format!("{kept} revisions"),
        Ok(config::AutoCompaction::Off) | Err(_) => switch(false),
    };
    let tokens = if config.auth_token.starts_with("jwt") { "jwt" } else { "simple" };
    let settings = [
        ("heartbeat-interval", format!("{} ms", config.heartbeat_interval.as_millis())),
        ("election-timeout", format!("{} ms", config.election_timeout.as_millis())),
        ("pre-vote", switch(config.pre_vote)),
        ("max-request-bytes", config.max_request_bytes.to_string()),
        ("max-txn-ops", config.max_txn_ops.to_string()),
        ("max-learners", config.max_learners.to_string()),
        ("auto-compaction-retention", compaction),
        ("auth-token", tokens.to_owned()),
        ("client-cert-auth", switch(config.client_tls.client_cert_auth)),
        ("unsafe-no-fsync", switch(config.unsafe_no_fsync)),
        ("autopilot", switch(config.automation.autopilot.is_enabled)),
        ("autopilot-dead-after", duration(config.automation.autopilot.dead_after)),
        ("permanent-learners", format!("[{}]", config.automation.autopilot.permanent_learners.join(","))),
        (
            "service-check-networks",
            config.services.checks.as_ref().map_or_else(|| switch(false), |checks| format!("[{}]", checks.networks)),
        ),
        ("audit-log", switch(config.audit.is_some())),
        ("archive-to", archive.map_or_else(|| switch(false), |archive| archive.url.clone())),
    ];
    settings.into_iter().map(|(name, value)| Setting { name: name.to_owned(), value }).collect()
}
