//! `/livez` and `/readyz`: named health checks, run together or one at a time.

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode, Uri, header};

use super::{Alarm, Context, Read, Status, TEXT, parameters, plain_text, with_type};
use std::time::Duration;
use telemetry::logging;

/// How often the health of the member is polled while a read waits.
const HEALTH_POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
        }
    }
}

/// The endpoints and their checks.
const ENDPOINTS: [(&str, &[Check]); 2] = [
    ("livez", &[Check::SerializableRead]),
    ("readyz", &[Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner]),
];

/// The checks that a path selects.
#[derive(Clone, Copy, Debug)]
pub(super) struct CheckSet {
    endpoint: &'static str,
    checks: &'static [Check],
    /// The path names a single check.
    single: bool,
}

pub(super) fn find(path: &str) -> Option<CheckSet> {
    let path = path.strip_prefix('/')?;
    let (endpoint, check) = path.split_once('/').map_or((path, None), |(endpoint, check)| (endpoint, Some(check)));
    let (endpoint, checks) = ENDPOINTS.into_iter().find(|(name, _)| *name == endpoint)?;
    match check {
        None => Some(CheckSet { endpoint, checks, single: false }),
        Some(name) => {
            let at = checks.iter().position(|check| check.name() == name)?;
            Some(CheckSet { endpoint, checks: &checks[at..=at], single: true })
        }
    }
}

/// Runs the checks and reports their results.
pub(super) async fn run(context: &Context, set: CheckSet, uri: &Uri) -> Response<Body> {
    let excluded = if set.single { Vec::new() } else { parameters(uri, "exclude") };
    warn_unknown(&excluded, set.checks);
    let mut report = String::new();
    let mut failures = Vec::new();
    for check in set.checks.iter().filter(|check| !excluded.iter().any(|name| name == check.name())) {
        let outcome = run_check(context, *check).await;
        context.metrics.health_checks.record(set.endpoint, check.name(), outcome.is_ok());
        match outcome {
            Ok(()) => report.push_str(&format!("[+]{} ok\n", check.name())),
            Err(why) => {
                report.push_str(&format!("[-]{} failed: {why}\n", check.name()));
                failures.push(format!("[-]{} failed: {why}", check.name()));
            }
        }
    }
    // No named checks, so that the list stays etcd's.
    if set.endpoint == "readyz" && !set.single {
        let authentication =
            context.status.awaits_authentication().then(|| ("authentication", "it is not on yet".to_owned()));
        let fault = context.status.why_unhealthy().or_else(|| context.status.why_unready());
        for (name, why) in authentication.into_iter().chain(fault) {
            let failure = format!("[-]{name} failed: {why}");
            report.push_str(&format!("{failure}\n"));
            failures.push(failure);
        }
    }
    if failures.is_empty() {
        let verbose = !parameters(uri, "verbose").is_empty();
        let mut response = with_type(StatusCode::OK, TEXT, if verbose { report + "ok\n" } else { "ok\n".into() });
        response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        return response;
    }
    let fields = [("path", uri.path().into()), ("reason", failures.join("\n").into()), ("status-code", 503u32.into())];
    logging::error("Health check error", &fields);
    plain_text(StatusCode::SERVICE_UNAVAILABLE, &report)
}

fn warn_unknown(excluded: &[String], checks: &[Check]) {
    let unknown = |name: &&String| !name.is_empty() && !checks.iter().any(|check| check.name() == name.as_str());
    let missing: Vec<String> = excluded.iter().filter(unknown).cloned().collect();
    if !missing.is_empty() {
        logging::warn("some health checks cannot be excluded", &[("missing-health-checks", missing.join(", ").into())]);
    }
}

#[derive(Debug, thiserror::Error)]
enum CheckError {
    #[error("alarm activated: CORRUPT")]
    Corrupt,
    #[error("not supported for learner")]
    Learner,
    #[error("{0}")]
    Unhealthy(String),
    #[error(transparent)]
    Read(#[from] member::failure::Failure),
    #[error(transparent)]
    Forwarding(#[from] grpc::leader::UnreachableLeader),
}

async fn run_check(context: &Context, check: Check) -> Result<(), CheckError> {
    let status = &context.status;
    match check {
        Check::DataCorruption if status.alarms().iter().any(|(_, alarm)| *alarm == Alarm::Corrupt) => {
            Err(CheckError::Corrupt)
        }
        Check::DataCorruption => Ok(()),
        Check::SerializableRead => Ok(status.probe(Read::Serializable).await?),
        Check::LinearizableRead => {
            status.check_forwarding().await?;
            tokio::select! {
                biased;
                read = status.probe(Read::Linearizable) => Ok(read?),
                why = unhealthy(status.as_ref()) => Err(CheckError::Unhealthy(why)),
            }
        }
        Check::NonLearner if status.is_learner() => Err(CheckError::Learner),
        Check::NonLearner => Ok(()),
    }
}

/// Ends once the member knows that it is unhealthy. A read would wait for a hung disk for longer than probes do.
async fn unhealthy(status: &dyn Status) -> String {
    loop {
        tokio::time::sleep(HEALTH_POLL_INTERVAL).await;
        if let Some((_, why)) = status.why_unhealthy() {
            return why;
        }
    }
}
