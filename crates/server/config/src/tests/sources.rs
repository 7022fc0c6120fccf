//! Variables and files.

use std::assert_matches;
use std::time::Duration;

use super::*;

#[test]
fn variables_set_flags() {
    let (notices, loaded) =
        load_args(&["--name", "m1"], &[("ETCD_DATA_DIR", "/d"), ("ETCD_SNAPSHOT", "1"), ("PATH", "x")]);
    assert_eq!(config_of((Vec::new(), loaded)).data_dir.to_str(), Some("/d"));
    let used = Notice::new(Severity::Info, "recognized and used environment variable");
    assert_eq!(notices[0], used.with("variable-name", "ETCD_DATA_DIR").with("variable-value", "/d"));
}

#[test]
fn invalid_keys_that_etcd_no_longer_knows_are_ignored() {
    for key in ["proxy: http://127.0.0.1:3128", "proxy: {host: a}", "enable-v2: later"] {
        assert_matches!(from_file(key).1, Ok(Loaded::Run(..)), "{key}");
        assert!(from_file(&format!("compat-version: '3.5'\n{key}")).1.is_err(), "{key}");
    }
}

#[test]
fn invalid_variables_that_etcd_no_longer_knows_are_ignored() {
    for variable in [("ETCD_PROXY", "http://127.0.0.1:3128"), ("ETCD_ENABLE_V2", "no")] {
        let (notices, loaded) = load_args(&[], &[variable]);
        assert_matches!(loaded, Ok(Loaded::Run(..)), "{variable:?}");
        let unknown = Notice::new(Severity::Warn, "unrecognized environment variable");
        assert!(notices.contains(&unknown.with("environment-variable", &format!("{}=(not shown)", variable.0))));
        assert!(load_args(&["--compat-version=3.5"], &[variable]).1.is_err(), "{variable:?}");
    }
}

/// As in etcd 3.2 and 3.3.
#[test]
fn a_flag_takes_precedence_over_its_variable() {
    let args = ["--name=m1", "--listen-peer-urls=http://127.0.0.1:2,http://127.0.0.1:1", "--discovery-password=a"];
    let variables = [
        ("ETCD_NAME", "m1"),
        ("ETCD_LISTEN_PEER_URLS", "http://127.0.0.1:1,http://127.0.0.1:2"),
        ("ETCD_DISCOVERY_PASSWORD", "b"),
        ("ETCD_MAX_WALS", "7"),
    ];
    let shadowed =
        |name: &str| format!("recognized environment variable {name}, but unused: shadowed by corresponding flag");
    let (notices, loaded) = load_args(&args, &variables);
    let given = config_of((Vec::new(), loaded));
    assert_eq!((given.name.as_str(), given.max_wals), ("m1", 7));
    let agree = |name: &str| Notice::new(Severity::Info, shadowed(name));
    let differ = |name: &str, variable: &str, flag: &str| {
        let text = format!("{}, which has another value", shadowed(name));
        Notice::new(Severity::Warn, text).with("variable-value", variable).with("flag-value", flag)
    };
    let secret = differ("ETCD_DISCOVERY_PASSWORD", "(not shown)", "(not shown)");
    assert_eq!(notices[..2], [secret, agree("ETCD_LISTEN_PEER_URLS")]);
    assert!(notices.contains(&agree("ETCD_NAME")));
    for (value, flag) in [("m2", "m1"), ("x", "m1")] {
        let (notices, loaded) = load_args(&["--name", "m1"], &[("ETCD_NAME", value)]);
        assert!(notices.contains(&differ("ETCD_NAME", value, flag)));
        assert_eq!(config_of((Vec::new(), loaded)).name, "m1");
    }
    let (notices, loaded) = load_args(&["--max-wals=3"], &[("ETCD_MAX_WALS", "many")]);
    assert!(
        notices.contains(&differ("ETCD_MAX_WALS", "many", "3")),
        "what is no value does not matter beside the flag"
    );
    assert_eq!(config_of((Vec::new(), loaded)).max_wals, 3);
}

/// `docker --env-file` keeps the quotes.
#[test]
fn quotes_around_variables_are_removed() {
    let variables = [
        ("ETCD_NAME", "\"m1\""),
        ("ETCD_LISTEN_PEER_URLS", "'http://127.0.0.1:1'\r"),
        ("ETCD_MAX_WALS", "3\r"),
        ("ETCD_DATA_DIR", "/d"),
    ];
    let (notices, loaded) = load_args(&[], &variables);
    let given = config_of((Vec::new(), loaded));
    assert_eq!((given.name.as_str(), given.max_wals, given.listen_peer_urls[0].port()), ("m1", 3, Some("1")));
    let text = "environment variable has quotes or a carriage return around its value, which are left out";
    let warning = |name: &str| Notice::new(Severity::Warn, text).with("variable-name", name);
    for (name, _) in &variables[..3] {
        assert!(notices.contains(&warning(name)), "{name}");
    }
    assert!(!notices.contains(&warning("ETCD_DATA_DIR")));
}

/// Earlier releases kept the quotes as part of the value.
#[test]
fn data_in_a_directory_with_quotes_in_its_name_is_found() {
    let name = &[("ETCD_NAME", "\"m1\"")][..];
    let data = &[("ETCD_DATA_DIR", "\"data\""), ("ETCD_NAME", "'m1'")][..];
    let log = &[("ETCD_DATA_DIR", "d"), ("ETCD_WAL_DIR", "'log'\r")][..];
    for (args, variables, used, dirs, warns) in [
        (&[][..], name, &["\"m1\".etcd"][..], ("\"m1\".etcd", "\"m1\".etcd/member/wal"), true),
        (&[], name, &["\"m1\".etcd", "m1.etcd"], ("m1.etcd", "m1.etcd/member/wal"), false),
        (&[], name, &[], ("m1.etcd", "m1.etcd/member/wal"), false),
        (&["--name=m1"], name, &["\"m1\".etcd"], ("m1.etcd", "m1.etcd/member/wal"), false),
        (&["--data-dir=d"], name, &["\"m1\".etcd"], ("d", "d/member/wal"), false),
        (&[], data, &["\"data\"", "'m1'.etcd"], ("\"data\"", "\"data\"/member/wal"), true),
        (&["--data-dir=data"], data, &["\"data\""], ("data", "data/member/wal"), false),
        (&[], log, &["d", "'log'\r"], ("d", "'log'\r"), true),
        (&[], log, &["d", "'log'\r", "log"], ("d", "log"), false),
    ] {
        let mut files = MemoryFiles { used: used.to_vec(), ..MemoryFiles::default() };
        let Ok(Loaded::Run(config, later)) = load_in(&mut files, args, variables).1 else { panic!("{variables:?}") };
        let warning = later.iter().find(|notice| notice.message.starts_with("using the directory that has quotes"));
        let shown = (config.data_dir.to_str().unwrap(), config.wal_path());
        assert_eq!(shown, (dirs.0, dirs.1.into()), "{args:?} {variables:?} {used:?}");
        assert_eq!(warning.is_some(), warns, "{later:?}");
    }
    let mut files = MemoryFiles { used: vec!["\"m1\".etcd"], ..MemoryFiles::default() };
    let Ok(Loaded::Run(config, later)) = load_in(&mut files, &[], name).1 else { panic!("it runs") };
    assert_eq!(config.name, "m1");
    let fields = [("data-dir", "\"m1\".etcd".to_owned()), ("new-name", "m1.etcd".to_owned())];
    assert_eq!(later.last().unwrap().fields, fields);
}

#[test]
fn a_used_directory_has_a_member_or_log_files() {
    let dir = std::env::temp_dir().join(format!("quorate-used-{}", std::process::id()));
    let (data, log) = (dir.join("data"), dir.join("log"));
    std::fs::create_dir_all(data.join("member")).unwrap();
    std::fs::create_dir_all(&log).unwrap();
    let has_data = crate::sources::quoted::has_data;
    assert_eq!([&data, &log, &dir, &dir.join("none")].map(|dir| has_data(dir)), [true, false, false, false]);
    std::fs::write(log.join("0000000000000000-0000000000000000.wal"), "").unwrap();
    assert!(has_data(&log));
    std::fs::remove_dir_all(&dir).unwrap();
}

#[test]
fn passwords_are_not_shown() {
    let (notices, _) = load_args(&[], &[("ETCD_DISCOVERY_PASSWORD", "secret")]);
    assert!(!format!("{notices:?}").contains("secret"));
}

#[test]
fn unknown_variables_are_warned_about_and_invalid_ones_refused() {
    let (notices, loaded) = load_args(&[], &[("ETCD_NOPE", "1"), ("ETCD_WAL_DIR", ""), ("ETCD_VERSION", "true")]);
    assert!(loaded.is_ok());
    let warning = |value: &str| {
        Notice::new(Severity::Warn, "unrecognized environment variable").with("environment-variable", value)
    };
    assert!(notices.contains(&warning("ETCD_NOPE=(not shown)")) && notices.contains(&warning("ETCD_WAL_DIR=")));
    let special = Notice::new(Severity::Warn, "cannot set special environment variable");
    assert!(notices.contains(&special.with("key", "ETCD_VERSION").with("value", "true")));
    let wrong = [("ETCD_HEARTBEAT_INTERVAL", "abc"), ("ETCD_ELECTION_TIMEOUT", "x")];
    assert_eq!(
        verify_error(load_args(&[], &wrong)),
        "invalid value \"abc\" for ETCD_HEARTBEAT_INTERVAL: parse error",
        "the last one by name"
    );
    let wrong = verify_error(load_args(&[], &[("ETCD_ENABLE_PPROF", "maybe")]));
    assert_eq!(wrong, "invalid value \"maybe\" for ETCD_ENABLE_PPROF: parse error");
}

#[test]
fn a_file_is_the_only_source() {
    let text = "name: m1\nheartbeat-interval: 200\nelection-timeout: 2e3\nnosuchkey: 1\nwatch-progress-notify-interval: 5000000000\n\
                log-outputs: [stderr, stdout]\nsocket-options:\n  reuse-port: yes\nclient-transport-security:\n  cert-file:\n\
                feature-gates: LeaseCheckpoint=true\nName: m2\nauto-compaction-retention: \"1\"\nmax-wals: 3\nmax-wals: 4\n";
    let mut files = MemoryFiles { files: [("f.yml".to_owned(), text.to_owned())].into(), ..MemoryFiles::default() };
    let args = ["--config-file=f.yml", "--name", "other", "--heartbeat-interval", "0"];
    let (notices, loaded) = load_in(&mut files, &args, &[("ETCD_NAME", "x"), ("ETCD_NOPE", "1")]);
    assert!(!messages(&notices).contains(&"unrecognized environment variable"));
    assert!(messages(&notices)[0].starts_with("loaded server configuration, other configuration command line flags"));
    let unrecognized =
        |key: &str| Notice::new(Severity::Warn, "unrecognized key in the configuration file").with("key", key);
    assert_eq!(notices[1..2], [unrecognized("nosuchkey")]);
    let config = config_of((Vec::new(), loaded));
    assert_eq!((config.name.as_str(), config.max_wals, config.socket_reuse_port), ("m1", 4, true));
    assert_eq!((config.heartbeat_interval.as_millis(), config.election_timeout.as_millis()), (200, 2000));
    assert_eq!(config.watch_progress_notify_interval, Duration::from_secs(5));
    assert!(config.gates.enabled(Gate::LeaseCheckpoint));
    assert_eq!(config.auto_compaction(), Ok(AutoCompaction::Periodic(Duration::from_hours(1))));
    assert_eq!(config_of(from_file("")).name, "default");
    let advertised = config_of(from_file("listen-client-urls: http://127.0.0.1:1")).advertise_client_urls;
    assert_eq!(advertised[0].to_string(), "http://localhost:2379", "in a file the default stays");
    assert_eq!(config_of(from_file("{\"name\":\"j\"}")).name, "j");
    let by_variable = load_in(&mut files, &[], &[("ETCD_CONFIG_FILE", "f.yml"), ("ETCD_NOPE", "1")]);
    assert_eq!(config_of(by_variable).name, "m1");
}

#[test]
fn numbers_and_booleans_have_many_spellings() {
    for text in [
        "max-wals: 1_50",
        "max-wals: +150",
        "max-wals: 0x96",
        "max-wals: 0226",
        "max-wals: 1_50.0",
        "max-wals: \"150\"",
        "---\nmax-wals: 150\n---",
        "max-wals: 150\n...\n---\nmax-wals: [\n",
        "max-wals:\t150 \r\n \r\n",
        "<<: {max-wals: 150}",
        "max-wals: 7\n<<: {max-wals: 150}",
        "a: &a {max-wals: 150, name: a}\nb: &b {max-wals: 8}\n<<: [*a, *b]\n",
        "a: &a\n  max-wals: 8\n<<: *a\nmax-wals: 150",
        "a: &a 7\nb: &a 150\nc: &c 8\nmax-wals: *a\n---\n[",
        "a: &a 7\nb: &a 150\nmax-wals: *a\nc: &a 8",
    ] {
        assert_eq!(config_of(from_file(text)).max_wals, 150, "{text}");
    }
    for (arg, level) in [("Info", LogLevel::Info), ("WARNING", LogLevel::Warn), ("dEbug", LogLevel::Debug)] {
        assert_eq!(config_of(from_file(&format!("log-level: {arg}"))).log.level, level);
    }
    assert!(!config_of(from_file("pre-vote: \"false\"")).pre_vote);
    let merge = verify_error(from_file("<<: 5"));
    assert_eq!(merge, "error converting YAML to JSON: yaml: map merge requires map or sequence of maps as the value");
}

#[test]
fn a_file_takes_numbers_and_durations_as_people_write_them() {
    for (written, strict) in [
        ("auto-compaction-retention: 8", "auto-compaction-retention: '8'"),
        ("name: 1", "name: '1'"),
        ("watch-progress-notify-interval: 5s", "watch-progress-notify-interval: 5000000000"),
        ("grpc-keepalive-timeout: '7'", "grpc-keepalive-timeout: 7"),
        ("heartbeat-interval: 250ms\nelection-timeout: 2.5s", "heartbeat-interval: 250\nelection-timeout: 2500"),
        ("compat-version: 3.5\nexperimental-corrupt-check-time: 1s", "compat-version: '3.5'\ncorrupt-check-time: 1e9"),
        ("name: !unsafe a\nunknown: 99999999999999999999999", "name: a"),
        ("log-format: ''", "log-format: json"),
        ("auth-token-ttl: 10m", "auth-token-ttl: 600"),
        ("proxy: false", "proxy: 'off'"),
    ] {
        assert_eq!(config_of(from_file(written)), config_of(from_file(strict)), "{written}");
    }
}

const SIZE: (&str, &str) = ("ETCD_CLUSTER_SIZE", "3");
const AUTH: (&str, &str) = ("ETCD_ENABLE_AUTH", "true");
const PASSWORD: (&str, &str) = ("ETCD_ROOT_PASSWORD_FILE", "/password");

#[test]
fn variables_of_wrappers_only_warn() {
    for (variables, wants_auth) in [
        (&[SIZE][..], false),
        (&[(SIZE.0, "many"), PASSWORD], false),
        (&[(AUTH.0, "no"), PASSWORD], false),
        (&[AUTH, SIZE], true),
        (&[(AUTH.0, "yes")], true),
        (&[(AUTH.0, "yes"), PASSWORD], true),
    ] {
        let (notices, loaded) = load_args(&["--compat-version=3.5"], variables);
        let warnings = notices.iter().filter(|notice| notice.message.starts_with("ignored environment variable"));
        assert_eq!(warnings.count(), variables.len(), "{notices:?}");
        assert_eq!(config_of((notices, loaded)).automation, AutomationConfig { wants_auth, ..config(&[]).automation });
    }
}

#[test]
fn the_same_variables_count_in_a_configuration_for_quorate() {
    assert!(config_of(load_args(&[], &[AUTH, PASSWORD])).automation.enables_auth);
    assert!(config_of(load_args(&["--enable-auth"], &[PASSWORD])).automation.enables_auth);
    assert_eq!(config_of(load_args(&[], &[SIZE, ("ETCD_JOIN", "http://h:1")])).automation.size, Some(3));
    for (outcome, error) in [
        (load_args(&["--autopilot"], &[SIZE]), "--cluster-size needs --join"),
        (load_args(&[], &[SIZE, AUTH, PASSWORD]), "--cluster-size needs --join"),
        (load_args(&[], &[SIZE, ("ETCD_JOIN", "")]), "--cluster-size needs --join"),
        (load_args(&[], &[AUTH, ("ETCD_AUTOPILOT", "true")]), "--enable-auth needs --root-password-file"),
        (load_args(&[], &[AUTH, (PASSWORD.0, "")]), "--enable-auth needs --root-password-file"),
        (load_args(&["--enable-auth"], &[]), "--enable-auth needs --root-password-file"),
        (from_file("enable-auth: true"), "--enable-auth needs --root-password-file"),
        (
            load_args(&["--autopilot"], &[(AUTH.0, "yes"), PASSWORD]),
            "invalid value \"yes\" for ETCD_ENABLE_AUTH: parse error",
        ),
    ] {
        assert_eq!(verify_error(outcome), error);
    }
}

/// etcd 3.7 starts with all of them.
#[test]
fn keys_without_effect_may_have_any_value() {
    for text in ["log-output: default", "debug: [x]", "log-package-levels: 5", "experimental-corrupt-check-time: 60m"] {
        let (notices, loaded) = from_file(text);
        assert!(loaded.is_ok(), "{text}: {loaded:?}");
        let key = text.split(':').next().unwrap();
        let unrecognized = Notice::new(Severity::Warn, "unrecognized key in the configuration file").with("key", key);
        assert!(notices.contains(&unrecognized), "{text}");
    }
}

#[test]
fn our_own_lists_may_be_one_text() {
    let services = |text| config_of(from_file(text)).services;
    let listed = services("listen-dns-urls: [udp://127.0.0.1:1, tcp://127.0.0.1:2]\ndns-services: [a, b]");
    assert_eq!(services("listen-dns-urls: udp://127.0.0.1:1,tcp://127.0.0.1:2\ndns-services: a, b"), listed);
    assert!(listed.dns.is_some());
}

#[test]
fn invalid_files_are_refused_with_etcds_errors() {
    let decode = |what: &str| format!("error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {what}");
    for (text, error) in [
        ("heartbeat-interval: abc", decode("string into Go struct field configYAML.heartbeat-interval of type uint")),
        ("max-wals: -1", decode("number -1 into Go struct field configYAML.max-wals of type uint")),
        ("max-wals: 1.5", decode("number 1.5 into Go struct field configYAML.max-wals of type uint")),
        ("name: [a]\npre-vote: 1", decode("array into Go struct field configYAML.name of type string")),
        ("pre-vote: 1", decode("number into Go struct field configYAML.pre-vote of type bool")),
        (
            "initial-cluster-token: 5.5",
            decode("number into Go struct field configYAML.initial-cluster-token of type string"),
        ),
        ("log-outputs: stderr", decode("string into Go struct field configYAML.log-outputs of type []string")),
        ("cipher-suites: [1]", decode("number into Go struct field configYAML.cipher-suites of type string")),
        (
            "watch-progress-notify-interval: soon",
            "watch-progress-notify-interval: time: invalid duration \"soon\"".into(),
        ),
        (
            "heartbeat-interval: 1500us",
            decode("string into Go struct field configYAML.heartbeat-interval of type uint"),
        ),
        (
            "peer-transport-security: [1]",
            decode("array into Go struct field configYAML.peer-transport-security of type embed.securityConfig"),
        ),
        (
            "peer-transport-security:\n  cert-file: [1]",
            decode("array into Go struct field securityConfig.peer-transport-security.cert-file of type string"),
        ),
        ("just words", decode("string into Go value of type embed.configYAML")),
        ("initial-cluster-state: bogus", "unexpected clusterState \"bogus\"".into()),
        ("feature-gates: Nope=true", "unrecognized feature gate: Nope".into()),
        ("heartbeat-interval: 0", "--heartbeat-interval must be >0 (set to 0ms)".into()),
    ] {
        assert_eq!(verify_error(from_file(text)), error, "{text}");
    }
    assert!(verify_error(from_file("a: [\n  b: }\n")).starts_with("error converting YAML to JSON: yaml: "));
    let gone = verify_error(load_args(&["--config-file", "none.yml"], &[]));
    assert_eq!(gone, "open none.yml: no such file or directory");
    for (key, name) in [
        ("listen-client-urls", "listen-client-urls"),
        ("listen-peer-urls", "listen-peer-urls"),
        ("listen-metrics-urls", "listen-metrics-urls"),
        ("advertise-client-urls", "advertise-peer-urls"),
    ] {
        let text =
            format!("unexpected error setting up {name}: URL scheme must be http, https, unix, or unixs: nohost");
        assert_eq!(from_file(&format!("{key}: nohost")).1, Err(Failure::Plain(text)));
    }
}

#[test]
fn former_names_depend_on_the_compat_version() {
    let old = [
        "--compat-version=3.5",
        "--experimental-initial-corrupt-check",
        "--experimental-corrupt-check-time=3s",
        "--experimental-compact-hash-check-enabled=true",
        "--experimental-compact-hash-check-time=2m",
        "--experimental-snapshot-catchup-entries=7",
    ];
    let (notices, loaded) = load_args(&old, &[("ETCD_EXPERIMENTAL_DOWNGRADE_CHECK_TIME", "9s")]);
    let text = "--experimental-initial-corrupt-check is deprecated in v3.6 and will be decommissioned in v3.7. Use \
                '--feature-gates=InitialCorruptCheck=true' instead.";
    assert!(messages(&notices).contains(&text), "{notices:?}");
    let given = config_of((Vec::new(), loaded));
    assert!(given.gates.enabled(Gate::InitialCorruptCheck) && given.gates.enabled(Gate::CompactHashCheck));
    assert_eq!(given.corrupt_check_time, Some(Duration::from_secs(3)));
    assert_eq!(given.compact_hash_check_time, Duration::from_mins(2));
    assert_eq!((given.snapshot_catchup_entries, given.downgrade_check_time), (7, Some(Duration::from_secs(9))));
    for (arg, text) in [
        (
            "--corrupt-check-time=1s",
            "cannot set --experimental-corrupt-check-time and --corrupt-check-time at the same time, please use \
             --corrupt-check-time only",
        ),
        (
            "--feature-gates=InitialCorruptCheck=false",
            "cannot specify both flags: --experimental-initial-corrupt-check=true and \
             --feature-gates=InitialCorruptCheck=false at the same time, please just use \
             --feature-gates=InitialCorruptCheck=false",
        ),
    ] {
        assert_eq!(verify_error(load_args(&[&old[..], &[arg]].concat(), &[])), text);
    }
    let (notices, loaded) = load_args(&["--experimental-initial-corrupt-check", "--ca-file=x", "--debug"], &[]);
    let given = config_of((Vec::new(), loaded));
    assert!(given.gates.enabled(Gate::InitialCorruptCheck), "on the command line at every version");
    assert!(given.client_tls.trusted_ca.ends_with("x") && given.client_tls.client_cert_auth);
    assert_eq!(given.log.level, LogLevel::Debug);
    for (last, name, instead) in [
        ("3.6", "experimental-initial-corrupt-check", "feature-gates=InitialCorruptCheck=true"),
        ("3.3", "ca-file", "trusted-ca-file' and '--client-cert-auth"),
        ("3.4", "debug", "log-level=debug"),
    ] {
        let text = format!("--{name} was known to etcd up to {last}. Use '--{instead}' instead.");
        assert!(messages(&notices).contains(&text.as_str()), "{text}: {notices:?}");
    }
    let (notices, loaded) = load_args(&[], &[("ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK", "true")]);
    assert!(messages(&notices).contains(&"unrecognized environment variable"));
    assert!(!config_of((Vec::new(), loaded)).gates.enabled(Gate::InitialCorruptCheck));
    let file = "experimental-corrupt-check-time: 5000000000\n";
    let (notices, loaded) = from_file(file);
    assert!(messages(&notices).contains(&"unrecognized key in the configuration file"));
    assert_eq!(config_of((notices, loaded)).corrupt_check_time, None, "an unknown key");
    let file = format!("{file}compat-version: \"3.6\"\n");
    assert_eq!(config_of(from_file(&file)).corrupt_check_time, Some(Duration::from_secs(5)));
}

#[test]
fn cluster_flags_are_applied() {
    let given = config(&[
        "--initial-cluster=a=http://h:1,default=http://localhost:2380",
        "--listen-peer-urls=http://127.0.0.1:1,http://127.0.0.1:2",
        "--max-learners=3",
        "--downgrade-check-time=0",
        "--corrupt-check-time=1m",
        "--raft-read-timeout=7s",
        "--raft-write-timeout=1s",
        "--feature-gates=SetMemberLocalAddr=true,CompactHashCheck=true",
    ]);
    assert_eq!((given.max_learners, given.downgrade_check_time), (3, None));
    assert_eq!(given.corrupt_check_time, Some(Duration::from_mins(1)));
    assert_eq!((given.raft_read_timeout, given.raft_write_timeout), (Duration::from_secs(7), PEER_TIMEOUT_MIN));
    assert_eq!(given.listen_peer_urls.len(), 2);
    let (notices, _) = load_args(&["--raft-write-timeout=1s"], &[]);
    assert!(messages(&notices).contains(&"raft-write-timeout increased to minimum value: 5s"));
    let srv = config(&["--discovery-srv=example.com", "--discovery-srv-name=blue"]);
    let wanted = SrvDiscovery { domain: "example.com".into(), service: "blue".into() };
    assert_eq!(
        (srv.discovery, srv.initial_cluster.as_str()),
        (Discovery::Srv(wanted), ""),
        "no default beside discovery"
    );
    let text = "discovery-config:\n  token: tok\n  client:\n    endpoints: [\"http://h:1\", h:2]\n    dial-timeout: 3000000000\n";
    let Discovery::Registry(settings) = config_of(from_file(text)).discovery else { panic!("{text}") };
    assert_eq!((settings.token.as_str(), settings.endpoints.len()), ("tok", 2));
    assert_eq!(settings.dial_timeout, Duration::from_secs(3));
    assert_eq!(config_of(from_file("discovery-proxy: \ndiscovery-srv: hi-etcd.com\n")).initial_cluster, "");
}
