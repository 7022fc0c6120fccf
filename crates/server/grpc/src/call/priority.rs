//! Which requests may wait while their connection lacks memory.

use proto::calls::Method;

/// Pages that never wait.
const URGENT_PAGES: [&str; 4] = ["/health", "/livez", "/readyz", "/version"];

/// Long-lived streams, lease renewals and health checks never wait, whether they come by gRPC or as JSON. Nor do locks:
/// the call that they wait for may be behind them.
pub fn may_wait(path: &str) -> bool {
    let in_gateway = || {
        let path = format!("/v3/{}", path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"))?);
        Method::of_path(protojson::table::Method::by_path(&path)?.rpc)
    };
    Method::of_path(path)
        .or_else(in_gateway)
        .map_or(!URGENT_PAGES.contains(&path), |method| method.row().may_delay && !method.row().may_block)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_renewals_and_health_checks_never_wait() {
        for method in [Method::Watch, Method::LeaseKeepAlive, Method::Status, Method::HealthCheck] {
            assert!(!may_wait(method.path()), "{method:?}");
        }
        for path in ["/v3/watch", "/v3beta/lease/keepalive", "/v3/maintenance/status", "/health", "/v3/lock/lock"] {
            assert!(!may_wait(path), "{path}");
        }
        for path in [Method::Range.path(), "/metrics", "/v3/kv/put", "/v2/keys/a", "/v3/lock/unlock"] {
            assert!(may_wait(path), "{path}");
        }
    }
}
