//! Requests through the routers, without sockets.

use super::*;
use config::{Loaded, NoFiles};
use http_body_util::BodyExt;
use nonpoison::Mutex;
use tower::ServiceExt;

struct FakeStatus {
    leader: bool,
    learner: bool,
    alarms: Vec<Alarm>,
    read: Result<(), Failure>,
    reads: Mutex<Vec<Read>>,
}

impl Default for FakeStatus {
    fn default() -> Self {
        FakeStatus { leader: true, learner: false, alarms: Vec::new(), read: Ok(()), reads: Mutex::default() }
    }
}

impl Status for FakeStatus {
    fn has_leader(&self) -> bool {
        self.leader
    }

    fn alarms(&self) -> Vec<(u64, Alarm)> {
        self.alarms.iter().map(|alarm| (1, *alarm)).collect()
    }

    fn is_learner(&self) -> bool {
        self.learner
    }

    fn probe(&self, read: Read) -> Pending<'_, Result<(), Failure>> {
        self.reads.lock().push(read);
        Box::pin(async { self.read.clone() })
    }

    fn versions(&self) -> Versions {
        Versions { server: "3.7.1".into(), cluster: Some("3.7.0".into()), storage: None, shows_storage: true }
    }

    fn metrics_page(&self) -> String {
        "page\n".into()
    }
}

fn config(args: &[&str]) -> Config {
    let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
    match config::load(&args, &[], &mut NoFiles).1 {
        Ok(Loaded::Run(config, _)) => *config,
        other => panic!("{other:?}"),
    }
}

/// Sends one request to a router. Returns status, headers and body.
fn send(router: Router, method: &str, path: &str, headers: &[(&str, &str)]) -> (u16, HeaderValues, String) {
    let mut request = axum::http::Request::builder().method(method).uri(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Body::empty()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        let response = router.oneshot(request).await.unwrap();
        let headers = HeaderValues(response.headers().clone());
        let status = response.status().as_u16();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (status, headers, String::from_utf8(body.to_vec()).unwrap())
    })
}

struct HeaderValues(axum::http::HeaderMap);

impl HeaderValues {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.to_str().unwrap())
    }
}

fn client(status: FakeStatus) -> Router {
    client_router(Arc::new(status), Arc::new(Metrics::new(false)), &config(&[]), Apis::default())
}

fn get(status: FakeStatus, path: &str) -> (u16, String) {
    let (status, _, body) = send(client(status), "GET", path, &[]);
    (status, body)
}

#[test]
fn health_reports_the_reason() {
    let (status, headers, body) = send(client(FakeStatus::default()), "GET", "/health", &[]);
    assert_eq!((status, body.as_str()), (200, "{\"health\":\"true\",\"reason\":\"\"}"));
    assert_eq!(headers.get("content-type"), Some("text/plain; charset=utf-8"));
    let unhealthy = |status: FakeStatus| get(status, "/health");
    let no_space = || FakeStatus { alarms: vec![Alarm::NoSpace], ..FakeStatus::default() };
    let expected = (503, "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}\n".to_owned());
    assert_eq!(unhealthy(no_space()), expected);
    assert_eq!(get(no_space(), "/health?exclude=nospace"), expected, "names are in upper case");
    assert_eq!(get(no_space(), "/health?exclude=NOSPACE").0, 200);
    let expected = "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n".to_owned();
    assert_eq!(unhealthy(FakeStatus { leader: false, ..FakeStatus::default() }), (503, expected));
    assert_eq!(get(FakeStatus { leader: false, ..FakeStatus::default() }, "/health?serializable=true").0, 200);
    let failing = FakeStatus { read: Err(proto::errors::ClientError::Timeout.into()), ..FakeStatus::default() };
    let expected = "{\"health\":\"false\",\"reason\":\"RANGE ERROR:etcdserver: request timed out\"}\n".to_owned();
    assert_eq!(unhealthy(failing), (503, expected));
}

#[test]
fn health_reads_with_the_requested_consistency() {
    for (path, read) in [
        ("/health", Read::Linearizable),
        ("/health?serializable=true", Read::Serializable),
        ("/health?serializable=1", Read::Linearizable),
    ] {
        let status = Arc::new(FakeStatus::default());
        send(
            client_router(status.clone(), Arc::new(Metrics::new(false)), &config(&[]), Apis::default()),
            "GET",
            path,
            &[],
        );
        assert_eq!(*status.reads.lock(), [read], "{path}");
    }
}

#[test]
fn health_is_counted() {
    let metrics = Arc::new(Metrics::new(false));
    let router = |status: FakeStatus| client_router(Arc::new(status), metrics.clone(), &config(&[]), Apis::default());
    send(router(FakeStatus::default()), "GET", "/health", &[]);
    send(router(FakeStatus { leader: false, ..FakeStatus::default() }), "GET", "/health", &[]);
    send(router(FakeStatus::default()), "GET", "/livez", &[]);
    assert_eq!((metrics.health_success.value(), metrics.health_failures.value()), (1, 1));
}

#[test]
fn livez_and_readyz_report_all_checks_or_one() {
    assert_eq!(get(FakeStatus::default(), "/livez"), (200, "ok\n".into()));
    assert_eq!(get(FakeStatus::default(), "/livez?verbose"), (200, "[+]serializable_read ok\nok\n".into()));
    let all = "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n";
    assert_eq!(get(FakeStatus::default(), "/readyz?verbose=x"), (200, all.into()));
    let bad = || FakeStatus { alarms: vec![Alarm::Corrupt], learner: true, ..FakeStatus::default() };
    let report = "[-]data_corruption failed: alarm activated: CORRUPT\n[+]serializable_read ok\n[+]linearizable_read ok\n\
                  [-]non_learner failed: not supported for learner\n\n";
    assert_eq!(get(bad(), "/readyz"), (503, report.into()));
    assert_eq!(get(bad(), "/readyz?exclude=data_corruption&exclude=non_learner&exclude=nope"), (200, "ok\n".into()));
    assert_eq!(get(bad(), "/livez").0, 200, "alarms do not affect liveness");
    assert_eq!(get(bad(), "/readyz/non_learner").1, "[-]non_learner failed: not supported for learner\n\n");
    assert_eq!(get(bad(), "/readyz/serializable_read"), (200, "ok\n".into()));
    assert_eq!(get(bad(), "/livez/non_learner").0, 404);
    assert_eq!(get(bad(), "/readyz/").0, 404);
}

#[test]
fn unsupported_methods_and_paths_are_refused() {
    for method in ["POST", "HEAD", "PUT", "DELETE"] {
        for path in ["/health", "/livez", "/readyz/non_learner", "/version"] {
            let (status, headers, body) = send(client(FakeStatus::default()), method, path, &[]);
            let text = if method == "HEAD" { "" } else { "Method Not Allowed\n" };
            assert_eq!((status, body.as_str(), headers.get("allow")), (405, text, Some("GET")));
        }
        assert_eq!(send(client(FakeStatus::default()), method, "/metrics", &[]).0, 200, "any method");
    }
    for path in ["/nope", "/", "/health/", "/v3/kv/range", "/members"] {
        let (status, headers, body) = send(client(FakeStatus::default()), "GET", path, &[]);
        assert_eq!((status, body.as_str()), (404, "404 page not found\n"), "{path}");
        assert_eq!(headers.get("x-content-type-options"), Some("nosniff"));
    }
    let (status, _, body) = send(client(FakeStatus::default()), "OPTIONS", "/anything", &[]);
    assert_eq!((status, body.as_str()), (200, ""));
}

#[test]
fn version_and_metrics_have_their_content_types() {
    let (status, headers, body) = send(client(FakeStatus::default()), "GET", "/version", &[]);
    assert_eq!((status, headers.get("content-type")), (200, Some("application/json")));
    assert_eq!(body, "{\"etcdserver\":\"3.7.1\",\"etcdcluster\":\"3.7.0\",\"storage\":\"unknown\"}");
    let (_, headers, body) = send(client(FakeStatus::default()), "GET", "/metrics", &[]);
    assert_eq!(headers.get("content-type"), Some("text/plain; version=0.0.4; charset=utf-8; escaping=underscores"));
    assert_eq!(body, "page\n");
}

#[test]
fn metrics_listeners_serve_only_health_and_metrics() {
    let metrics = Arc::new(Metrics::new(false));
    let status_of = |method: &str, path: &str| {
        let (status, headers, _) = send(
            metrics_router(Arc::new(FakeStatus::default()), metrics.clone(), &config(&["--cors=*"])),
            method,
            path,
            &[],
        );
        assert_eq!(headers.get("access-control-allow-origin"), None);
        status
    };
    for (path, on_metrics) in [("/health", 200), ("/livez", 200), ("/metrics", 200), ("/version", 404), ("/x", 404)] {
        assert_eq!(status_of("GET", path), on_metrics, "{path}");
    }
    assert_eq!(status_of("OPTIONS", "/health"), 405);
}

#[test]
fn unlisted_hosts_are_refused_and_listed_origins_get_cors_headers() {
    let router = || {
        let config = config(&["--cors=http://a.example:80", "--host-whitelist=localhost,10.0.0.1"]);
        client_router(Arc::new(FakeStatus::default()), Arc::new(Metrics::new(false)), &config, Apis::default())
    };
    let origin = |value: &str, host: &str| send(router(), "GET", "/version", &[("origin", value), ("host", host)]);
    let (status, headers, _) = origin("http://a.example:80", "localhost:2379");
    assert_eq!((status, headers.get("access-control-allow-origin")), (200, Some("http://a.example:80")));
    assert_eq!(headers.get("access-control-allow-methods"), Some("POST, GET, OPTIONS, PUT, DELETE"));
    let (status, headers, _) = origin("http://b.example:80", "10.0.0.1");
    assert_eq!((status, headers.get("access-control-allow-origin")), (403, None));
    let (status, _, body) = origin("http://a.example:80", "evil.example:2379");
    assert_eq!(status, 421);
    assert!(body.contains("--host-whitelist") && body.contains("evil.example"), "{body}");
    assert_eq!(send(router(), "OPTIONS", "/", &[("host", "evil.example")]).0, 421);
}

/// Browsers let any page submit forms and open WebSockets to any host; they only hide the response.
#[test]
fn pages_of_other_origins_are_refused() {
    let send = |args: &[&str], method: &str, headers: &[(&str, &str)]| {
        let metrics = Arc::new(Metrics::new(false));
        let router = client_router(Arc::new(FakeStatus::default()), metrics, &config(args), Apis::default());
        send(router, method, "/", headers).0
    };
    let listed = ["--cors=http://a.example:80"];
    let (evil, host) = (("origin", "http://evil.example"), ("host", "localhost:2379"));
    assert_eq!(send(&listed, "POST", &[evil, host]), 403);
    assert_eq!(send(&listed, "POST", &[("origin", "null"), host]), 403);
    assert_eq!(send(&listed, "GET", &[evil, host, ("upgrade", "websocket")]), 403);
    assert_eq!(send(&listed, "OPTIONS", &[evil, host]), 403);
    for passes in
        [&[host][..], &[("origin", "http://a.example:80"), host], &[("origin", "http://localhost:2379"), host]]
    {
        assert_eq!(send(&listed, "POST", passes), 404, "{passes:?}");
    }
    assert_eq!(send(&listed, "GET", &[evil, host]), 403);
    assert_eq!(send(&["--cors="], "POST", &[evil, host]), 403, "an empty list allows no origin");
    assert_eq!(send(&["--cors=*"], "POST", &[evil, host]), 404);
}

#[test]
fn paths_are_unescaped_and_cleaned() {
    assert_eq!(get(FakeStatus::default(), "/he%61lth").0, 200);
    assert_eq!(get(FakeStatus::default(), "/he%zzlth"), (400, "400 Bad Request".to_owned()));
    for unclean in ["//health?serializable=true", "/x/../health?serializable=true"] {
        let (status, headers, _) = send(client(FakeStatus::default()), "GET", unclean, &[]);
        assert_eq!((status, headers.get("location")), (301, Some("/health?serializable=true")), "{unclean}");
    }
    let (status, headers, _) = send(client(FakeStatus::default()), "GET", "//health?exclude=größe", &[]);
    assert_eq!((status, headers.0["location"].as_bytes()), (301, "/health?exclude=größe".as_bytes()));
}
