//! `/health`: alarms, leader and a test read. `/can-stop`: whether the others can do without this member.

use axum::body::Body;
use axum::http::{Response, StatusCode, Uri};

use super::{Context, Read, TEXT, parameters, plain_text, with_type};
use telemetry::logging;

pub(super) async fn health(context: &Context, uri: &Uri) -> Response<Body> {
    let excluded = parameters(uri, "exclude");
    let serializable = parameters(uri, "serializable").first().is_some_and(|value| value == "true");
    match reason(context, &excluded, serializable).await {
        None => {
            context.metrics.health_success.inc();
            logging::debug("/health OK", &[("status-code", 200u32.into())]);
            with_type(StatusCode::OK, TEXT, body(true, ""))
        }
        Some(reason) => {
            context.metrics.health_failures.inc();
            let body = body(false, &reason);
            logging::warn("/health error", &[("output", (&body).into()), ("status-code", 503u32.into())]);
            plain_text(StatusCode::SERVICE_UNAVAILABLE, &body)
        }
    }
}

pub(super) async fn can_stop(context: &Context) -> Response<Body> {
    let verdict = context.status.can_stop().await;
    plain_text(if verdict.is_safe() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, verdict.reason())
}

/// The reason why the member is unhealthy, or `None`. Many installations restart a member that fails this check, so a
/// member that commits writes passes unless there are alarms or conflicts.
async fn reason(context: &Context, excluded: &[String], serializable: bool) -> Option<String> {
    let status = &context.status;
    if let Some((member, alarm)) =
        status.alarms().into_iter().find(|(_, alarm)| !excluded.iter().any(|name| name == alarm.name()))
    {
        // Go's text form of the message, which omits an ID of zero.
        let member = if member == 0 { String::new() } else { format!("memberID:{member} ") };
        let text = format!("{member}alarm:{}", alarm.name());
        logging::warn("serving /health false due to an alarm", &[("alarm", text.into())]);
        return Some(format!("ALARM {}", alarm.name()));
    }
    if !serializable && !status.has_leader() {
        logging::warn("serving /health false; no leader", &[]);
        return Some("RAFT NO LEADER".into());
    }
    if !serializable && let Some((_, why)) = status.why_unhealthy() {
        return Some(format!("NOT READY: {why}"));
    }
    let read = if serializable { Read::Serializable } else { Read::Linearizable };
    let why = status.probe(read).await.err()?.to_string();
    logging::warn("serving /health false; Range fails", &[("error", (&why).into())]);
    Some(format!("RANGE ERROR:{why}"))
}

fn body(healthy: bool, reason: &str) -> String {
    let reason = reason.replace('\\', "\\\\").replace('"', "\\\"");
    format!("{{\"health\":\"{healthy}\",\"reason\":\"{reason}\"}}")
}
