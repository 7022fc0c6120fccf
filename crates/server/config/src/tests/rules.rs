//! Checks and warnings.

use super::*;

#[test]
fn invalid_addresses_are_refused() {
    let error = |args: &[&str]| verify_error(load_args(args, &[]));
    assert_eq!(
        error(&["--listen-peer-urls", "http://example.com:1"]),
        "expected IP in URL for binding (http://example.com:1)"
    );
    assert_eq!(
        error(&["--initial-advertise-peer-urls", "http://:1"]),
        "--initial-advertise-peer-urls \"http://:1\" must be \"host:port\" (unexpected empty host (http://:1))"
    );
    assert_eq!(
        error(&["--advertise-client-urls", "http://:1"]),
        "--advertise-client-urls \"http://:1\" must be in the format \"host:port\", \"unix:/path/to/socket\" or \
         \"unixs:/path/to/socket\" (unexpected empty host (http://:1))"
    );
    let Err(Failure::Verify(lines)) = load_args(&["--listen-client-urls", "http://127.0.0.1:1"], &[]).1 else {
        panic!()
    };
    assert_eq!(messages(&lines), ["failed to verify flags", "advertise client URLs are not set"]);
    assert_eq!(lines[0].fields[0].1, "--advertise-client-urls is required when --listen-client-urls is set explicitly");
    let empty = config(&["--listen-client-urls=", "--advertise-client-urls="]);
    assert_eq!(empty.listen_client_urls[0].to_string(), "http://localhost:2379", "an empty word leaves the default");
}

#[test]
fn the_default_host_is_advertised_if_a_member_listens_on_all_addresses() {
    let args = ["--name=m1", "--listen-peer-urls=http://0.0.0.0:5", "--listen-client-urls=http://0.0.0.0:6"];
    let args = [&args[..], &["--advertise-client-urls=http://localhost:2379"]].concat();
    let mut files = MemoryFiles { host: Some([10, 1, 2, 3].into()), ..MemoryFiles::default() };
    let Ok(Loaded::Run(found, later)) = load_in(&mut files, &args, &[]).1 else { panic!() };
    assert_eq!(usertext::join_urls(&found.initial_advertise_peer_urls), "http://10.1.2.3:5");
    assert_eq!(usertext::join_urls(&found.advertise_client_urls), "http://10.1.2.3:6");
    assert_eq!(found.initial_cluster, "m1=http://10.1.2.3:5");
    assert!(messages(&later).contains(&"detected default host for advertise"));
    assert_eq!(
        usertext::join_urls(&config(&args).advertise_client_urls),
        "http://localhost:2379",
        "without a default route"
    );
}

#[test]
fn inconsistent_values_are_refused() {
    let error = |args: &[&str]| verify_error(load_args(args, &[]));
    for (args, text) in [
        (
            &["--election-timeout=100"][..],
            "--election-timeout[100ms] should be at least as 5 times as --heartbeat-interval[100ms]",
        ),
        (&["--election-timeout=60000"], "--election-timeout[60000ms] is too long, and should be set less than 50000ms"),
        (&["--heartbeat-interval=0"], "--heartbeat-interval must be >0 (set to 0ms)"),
        (&["--election-timeout=0"], "--election-timeout must be >0 (set to 0ms)"),
        (&["--auto-compaction-mode=bogus"], "unknown auto-compaction-mode \"bogus\""),
        (&["--auto-compaction-mode="], "undefined auto-compaction-mode"),
        (&["--logger=bogus"], "unknown logger option \"bogus\""),
        (&["--log-format=xml"], "unknown log format: xml, supported values json, console"),
        (&["--log-outputs=default,stdout"], "multi logoutput for \"default\" is not supported yet"),
        (
            &["--enable-log-rotation"],
            "--log-outputs requires a single file path when --log-rotate-config-json is defined",
        ),
        (
            &["--enable-log-rotation", "--log-outputs=a,b"],
            "--log-outputs requires a single file path when --log-rotate-config-json is defined",
        ),
        (&["--tls-min-version=TLS1.1"], "unexpected TLS version \"TLS1.1\" (must be one of: TLS1.2, TLS1.3)"),
        (
            &["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
            "min version (TLS1.3) is greater than max version (TLS1.2)",
        ),
        (
            &["--tls-min-version=TLS1.3", "--cipher-suites=x"],
            "cipher suites cannot be configured when only TLS1.3 is enabled",
        ),
        (
            &["--enable-distributed-tracing", "--distributed-tracing-sampling-rate=-1"],
            "distributed tracing configurition is not valid: (tracing sampling rate must be positive)",
        ),
        (&["--compact-hash-check-time=0"], "--compact-hash-check-time must be >0 (set to 0s)"),
        (
            &["--feature-gates=LeaseCheckpointPersist=true"],
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint",
        ),
        (&["--discovery-endpoints=a,"], "--discovery-endpoints must not contain empty endpoints"),
        (&["--discovery-token=x"], "both --discovery-token and --discovery-endpoints must be set"),
        (
            &["--initial-cluster=a=http://b:1", "--discovery-endpoints=x"],
            "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery-endpoints\" or \
             \"discovery-srv\"",
        ),
        (
            &["--initial-cluster=a=http://b:1", "--discovery=x"],
            "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery\" or \"discovery-srv\"",
        ),
        (
            &["--proxy=on", "--discovery-endpoints=x", "--discovery-token=y"],
            "a v2 proxy finds no cluster in a v3 discovery service; use --initial-cluster, --discovery or --discovery-srv",
        ),
    ] {
        assert_eq!(error(args), text);
    }
    let level = load_args(&["--log-level=nope"], &[]).1;
    assert_eq!(level, Err(Failure::Panic("panic: unrecognized level: \"nope\"".into())));
    let mut files = MemoryFiles { log_error: Some("no sink".into()), ..MemoryFiles::default() };
    assert_eq!(verify_error(load_in(&mut files, &["--heartbeat-interval=0"], &[])), "no sink", "the log comes first");
}

#[test]
fn values_without_effect_are_accepted() {
    config(&["--cert-file=", "--bcrypt-cost=10", "--auto-tls=false"]);
    config(&["--backend-bbolt-freelist-type=array", "--v2-deprecation=gone"]);
    assert!(config(&[]).grpc_gateway && !config(&["--enable-grpc-gateway=false"]).grpc_gateway);
}

#[test]
fn deprecated_flags_and_large_limits_are_warned_about() {
    let (notices, _) =
        load_args(&["--max-snapshots=3", "--max-request-bytes=20000000", "--quota-backend-bytes=35000000000"], &[]);
    for text in [
        "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
        "exceeded recommended request limit",
        "quota exceeds the maximum value",
        "Running http and grpc server on single port. This is not recommended for production.",
    ] {
        assert!(messages(&notices).contains(&text), "{text}");
    }
    assert!(messages(&notices).iter().any(|text| text.starts_with("it isn't recommended to use default name")));
    let (notices, _) = load_args(&["--name=m1"], &[]);
    assert!(!messages(&notices).iter().any(|text| text.contains("default name") || text.contains("deprecated")));
}

#[test]
fn a_proxy_need_not_advertise_client_urls() {
    let listens = "--listen-client-urls=http://127.0.0.1:1";
    for args in [
        &[listens, "--proxy=on"][..],
        &[listens, "--proxy=readonly"],
        &[listens, "--discovery=http://h/t", "--discovery-fallback=proxy"],
        &[listens, "--discovery=http://h/t", "--compat-version=3.4"],
    ] {
        let found = config(args);
        assert!(found.proxy.is_fallback || found.proxy.mode != ProxyMode::Off, "{args:?}");
    }
    for args in [
        &[listens, "--discovery-fallback=proxy"][..],
        &[listens, "--discovery=http://h/t"],
        &[listens, "--discovery=http://h/t", "--compat-version=3.4", "--discovery-fallback=exit"],
    ] {
        let text = "--advertise-client-urls is required when --listen-client-urls is set explicitly";
        assert_eq!(verify_error(load_args(args, &[])), text, "{args:?}");
    }
    let found = config(&["--name=p", "--proxy=on", "--proxy-failure-wait=7", "--proxy-dial-timeout=0"]);
    assert_eq!((found.proxy.failure_wait, found.proxy.dial_timeout), (Duration::from_millis(7), None));
    assert_eq!(found.initial_cluster, "p=http://localhost:2380");
    let found =
        config_of(from_file("discovery: http://h/t\ndiscovery-proxy: p:1\nproxy: readonly\nproxy-read-timeout: 5\n"));
    let service = UrlDiscovery { url: "http://h/t".into(), proxy: "p:1".into() };
    assert_eq!((&found.discovery, found.initial_cluster.as_str()), (&Discovery::Url(service), ""));
    assert_eq!((found.proxy.mode, found.proxy.read_timeout), (ProxyMode::ReadOnly, Some(Duration::from_millis(5))));
}

#[test]
fn the_log_outputs_and_rotation_are_configured() {
    let old = config(&["--logger=capnslog", "--log-format=json"]).log;
    assert_eq!((old.format, old.rotation), (LogFormat::Capnslog, None));
    assert_eq!(config(&["--log-outputs="]).log.outputs, ["default"]);
    assert_eq!(config(&["--log-outputs=stderr,a,stderr"]).log.outputs, ["stderr", "a"], "each once");
    // The settings of a disabled rotation are not parsed.
    assert_eq!(config(&["--log-rotation-config-json=x"]).log.rotation, None);
    let rotated =
        config(&["--enable-log-rotation", "--log-outputs=a,stderr", "--log-rotation-config-json={\"maxsize\": 2}"]);
    assert_eq!(rotated.log.rotation.map(|rotation| rotation.file_bytes_max), Some(2 << 20));
}

#[test]
fn discovery_credentials_need_a_user_and_a_password() {
    let service = ["--discovery-token=t", "--discovery-endpoints=h:1"];
    let credentials = |args: &[&str]| match config(&[&service[..], args].concat()).discovery {
        Discovery::Registry(settings) => settings.credentials.map(|given| (given.user, given.password)),
        other => panic!("{other:?}"),
    };
    let both = |user: &str, password: &str| Some((user.to_owned(), password.to_owned()));
    assert_eq!(credentials(&["--discovery-user=u", "--discovery-password=p"]), both("u", "p"));
    assert_eq!(credentials(&["--discovery-user=u:p:q"]), both("u", "p:q"));
    assert_eq!(credentials(&["--discovery-user=u:v", "--discovery-password=p"]), both("u:v", "p"));
    assert_eq!(credentials(&["--discovery-user=u"]), None);
    let (notices, _) = load_args(&[&service[..], &["--discovery-user=u"]].concat(), &[]);
    assert!(
        messages(&notices)
            .contains(&"the discovery service is used without a login: it needs both a user and a password")
    );
}

#[test]
fn flags_of_joining_that_contradict_each_other_are_refused() {
    for (args, error) in [
        ("--join=", "--join is empty"),
        ("--cluster-size=3 --autopilot", "--cluster-size needs --join"),
        ("--join=http://a:1 --initial-cluster=default=http://a:2", "--join and --initial-cluster cannot be combined"),
        ("--join=http://a:1 --force-new-cluster", "--join and --force-new-cluster cannot be combined"),
        ("--autopilot --autopilot-dead-after=4s", "--autopilot-dead-after must be at least 5 election timeouts"),
        ("--leader-priority=0 --pre-vote=false", "--leader-priority=0 needs --pre-vote"),
    ] {
        assert_eq!(verify_error(load_args(&args.split(' ').collect::<Vec<_>>(), &[])), error);
    }
}
