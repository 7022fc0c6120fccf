//! Records what each caller does: the figures of `etcdctl top`, the slow requests, and the audit log. [`usage`] reports
//! how much each prefix holds, and how often it is written and watched.
//!
//! Each interface wraps a call into an [`Observed`], but only if [`Recorder::is_wanted`]: while the audit log is off and
//! nobody asks for the figures, a unary call costs nothing here.

pub mod audit_log;
pub mod describe;
mod observed;
pub mod top;
pub mod usage;

pub use observed::{Ending, Observed, Origin};

use self::audit_log::{AuditError, AuditLog};
use self::top::{Table, Top};
use config::Config;
use member::handle::MemberHandle;
use runtime::clock::unix_nanos;
use std::sync::Arc;
use std::time::Instant;
use telemetry::metrics::Metrics;

/// What all client threads share.
pub struct Activity {
    pub top: Top,
    /// `None` if the audit log is off.
    pub audit_log: Option<AuditLog>,
}

impl Activity {
    pub fn start(config: &Config, metrics: &Arc<Metrics>) -> Result<Arc<Activity>, AuditError> {
        let open = |audit| AuditLog::start(audit, &config.name, config.request_timeout(), metrics.clone());
        let audit_log = config.audit.as_ref().map(open).transpose()?;
        Ok(Arc::new(Activity { top: Top::new(Instant::now()), audit_log }))
    }

    /// Writes the rest of the audit log. No call may follow.
    pub fn stop(&self) {
        self.audit_log.iter().for_each(AuditLog::stop);
    }
}

/// [`Activity`] as one client thread uses it.
pub struct Recorder {
    pub activity: Arc<Activity>,
    pub handle: MemberHandle,
    table: Arc<Table>,
}

impl Recorder {
    pub fn new(activity: &Arc<Activity>, handle: &MemberHandle) -> Arc<Recorder> {
        Arc::new(Recorder { activity: activity.clone(), handle: handle.clone(), table: activity.top.add_table() })
    }

    /// Whether a call that begins now must be observed.
    pub fn is_wanted(&self, now: Instant) -> bool {
        self.activity.audit_log.is_some() || self.activity.top.is_collecting(now)
    }
}
