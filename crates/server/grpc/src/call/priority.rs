//! Which requests may wait while their client does not read its responses.

/// Requests that never wait: long-lived streams, lease renewals and health checks. Matched by the ends of their paths,
/// which the JSON gateway spells differently.
const URGENT: [&str; 12] = [
    "/Watch",
    "/LeaseKeepAlive",
    "/Status",
    "/Check",
    "/List",
    "/watch",
    "/lease/keepalive",
    "/maintenance/status",
    "/health",
    "/livez",
    "/readyz",
    "/version",
];

/// See the module documentation.
pub fn may_wait(path: &str) -> bool {
    // Most requests take this branch.
    path.starts_with("/etcdserverpb.KV/") || !URGENT.iter().any(|end| path.ends_with(end))
}

#[cfg(test)]
mod tests {
    use super::*;
    use telemetry::metrics::{Flow, Method};

    #[test]
    fn streams_renewals_and_health_checks_never_wait() {
        for known in Method::all() {
            let (path, name) = (&*known.method.path(), known.name);
            let asks_on = matches!(name, "Watch" | "LeaseKeepAlive");
            let is_health = path.starts_with("/grpc.health.v1.Health/");
            assert_eq!(!may_wait(path), asks_on || name == "Status" || is_health, "{path}");
            assert!(asks_on || known.method.flow() == Flow::Unary || may_wait(path) || is_health, "{path}");
        }
        for path in ["/v3/watch", "/v3beta/lease/keepalive", "/v3/maintenance/status", "/health"] {
            assert!(!may_wait(path), "{path}");
        }
        for path in ["/metrics", "/v3/kv/put", "/v2/keys/a", "/v3/lock/lock"] {
            assert!(may_wait(path), "{path}");
        }
    }
}
