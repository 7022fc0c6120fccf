//! Loads configurations from arguments, variables and files.

use std::collections::BTreeMap;
use std::time::Duration;

mod beside_file;
mod every_flag;
mod flags_page;
mod rules;
mod sources;
mod start;

use super::*;
use crate::table::{FLAGS, Key, Section, Status};

/// A source with files in memory.
#[derive(Default)]
struct MemoryFiles {
    files: BTreeMap<String, String>,
    log_error: Option<String>,
    opened: Vec<LogConfig>,
    host: Option<std::net::IpAddr>,
    /// Directories with the data of a member.
    used: Vec<&'static str>,
    /// The cluster version in each of them.
    version: Option<state::Version>,
}

impl Source for MemoryFiles {
    fn read(&mut self, path: &str) -> std::io::Result<String> {
        self.files.get(path).cloned().ok_or_else(|| std::io::Error::from_raw_os_error(2))
    }

    fn open_log(&mut self, log: &LogConfig) -> Result<(), crate::ConfigError> {
        self.opened.push(log.clone());
        self.log_error.clone().map(crate::ConfigError::LogOutput).map_or(Ok(()), Err)
    }

    fn default_host(&mut self) -> Option<std::net::IpAddr> {
        self.host
    }

    fn has_data(&mut self, dir: &std::path::Path) -> bool {
        self.used.iter().any(|used| dir == std::path::Path::new(used))
    }

    fn stored_version(&mut self, dir: &wal::MemberDir) -> Option<state::Version> {
        self.version.filter(|_| self.used.iter().any(|used| dir.member().starts_with(used)))
    }
}

type Outcome = (Vec<Notice>, Result<Loaded, Failure>);

fn load_in(files: &mut MemoryFiles, args: &[&str], variables: &[(&str, &str)]) -> Outcome {
    let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
    let variables: Vec<_> = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    load(&args, &variables, files)
}

fn load_args(args: &[&str], variables: &[(&str, &str)]) -> Outcome {
    load_in(&mut MemoryFiles::default(), args, variables)
}

fn from_file(text: &str) -> Outcome {
    let mut files = MemoryFiles { files: [("f.yml".to_owned(), text.to_owned())].into(), ..MemoryFiles::default() };
    load_in(&mut files, &["--config-file", "f.yml"], &[])
}

fn config_of(outcome: Outcome) -> Config {
    match outcome.1 {
        Ok(Loaded::Run(config, _)) => *config,
        other => panic!("{other:?}"),
    }
}

fn config(args: &[&str]) -> Config {
    config_of(load_args(args, &[]))
}

/// The error of the log message `failed to verify flags`.
fn verify_error(outcome: Outcome) -> String {
    match outcome.1 {
        Err(Failure::Verify(lines)) => {
            assert_eq!(lines[0].message, "failed to verify flags");
            lines[0].fields[0].1.clone()
        }
        other => panic!("{other:?}"),
    }
}

fn usage_error(args: &[&str]) -> String {
    match load_args(args, &[]).1 {
        Err(Failure::Usage(line)) => line,
        other => panic!("{args:?}: {other:?}"),
    }
}

fn messages(notices: &[Notice]) -> Vec<&str> {
    notices.iter().map(|notice| notice.message.as_str()).collect()
}

#[test]
fn names_are_unique_and_defaults_are_valid() {
    let mut names: Vec<_> = FLAGS.iter().map(|flag| flag.name).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), FLAGS.len(), "every name once");
    for flag in FLAGS {
        let read = flags::settings::read(flag.kind, flag.default);
        assert!(read.is_ok(), "{}: the default {:?} is a value: {read:?}", flag.name, flag.default);
        let shown = flag.status != Status::Hidden;
        assert_eq!(shown, flag.section != Section::None, "{}", flag.name);
        assert_eq!(shown, !flag.help.is_empty(), "{}", flag.name);
        assert!(matches!(flag.key, Key::None) || flag.file_path().is_some());
    }
}

#[test]
fn defaults_equal_etcds() {
    let config = config(&[]);
    assert_eq!((config.name.as_str(), config.data_dir.to_str().unwrap()), ("default", "default.etcd"));
    assert_eq!((config.snapshot_count, config.snapshot_catchup_entries), (10_000, 5000));
    assert_eq!(
        (config.heartbeat_interval, config.election_timeout),
        (Duration::from_millis(100), Duration::from_secs(1))
    );
    assert_eq!(
        (config.max_txn_ops, config.max_request_bytes, config.max_concurrent_streams),
        (128, 1_572_864, u32::MAX)
    );
    assert_eq!(config.max_request_bytes, 1_572_864);
    assert_eq!(config.initial_cluster, "default=http://localhost:2380");
    assert_eq!(config.grpc_keepalive_interval, Some(Duration::from_hours(2)));
    assert_eq!(config.watch_progress_notify_interval, Duration::from_mins(10));
    assert_eq!(config.request_timeout(), Duration::from_secs(7));
    assert_eq!(config.auto_compaction(), Ok(AutoCompaction::Off));
    assert_eq!((config.log.level, config.log.format), (LogLevel::Info, LogFormat::Json));
    assert!(config.pre_vote && config.strict_reconfig_check && !config.metrics_extensive);
    assert_eq!(config.compat_version, Compat::V3_7);
    assert_eq!(check_start(&config), Ok(()));
    assert_eq!(config.discovery, Discovery::Static);
    assert_eq!((config.max_learners, config.downgrade_check_time), (1, Some(Duration::from_secs(5))));
    assert_eq!((config.corrupt_check_time, config.compact_hash_check_time), (None, Duration::from_mins(1)));
    assert_eq!((config.raft_read_timeout, config.raft_write_timeout), (PEER_TIMEOUT_MIN, PEER_TIMEOUT_MIN));
}

#[test]
fn the_command_line_parses_as_in_go() {
    let given =
        config(&["-name=a", "--name", "m1", "--pre-vote=F", "-snapshot-count=0x10", "--force-new-cluster", "--vv"]);
    assert_eq!((given.name.as_str(), given.pre_vote, given.snapshot_count), ("m1", false, 16));
    assert!(given.force_new_cluster);
    assert_eq!(given.data_dir.to_str(), Some("m1.etcd"));
    assert_eq!(config(&["--grpc-keepalive-interval", "0"]).grpc_keepalive_interval, None);
    assert_eq!(config(&["--log-level", "WARN", "--log-outputs", "stderr,stdout"]).log.outputs, ["stderr", "stdout"]);
    assert_eq!(verify_error(load_args(&["--pre-vote", "false"], &[])), "\"false\" is not a valid flag");
    assert_eq!(verify_error(load_args(&["--", "--name"], &[])), "\"--name\" is not a valid flag");
    assert_eq!(verify_error(load_args(&["-"], &[])), "\"-\" is not a valid flag");
    assert_eq!(load_args(&["-h"], &[]).1, Ok(Loaded::Help));
    assert_eq!(load_args(&["--name", "x", "--help"], &[]).1, Ok(Loaded::Help));
    assert_eq!(load_args(&["--version"], &[]).1, Ok(Loaded::Version));
}

#[test]
fn invalid_flags_print_the_usage() {
    for (args, line) in [
        (&["--nosuchflag"][..], "flag provided but not defined: -nosuchflag"),
        (&["--nosuchflag=1"], "flag provided but not defined: -nosuchflag"),
        (&["---x"], "bad flag syntax: ---x"),
        (&["--=x"], "bad flag syntax: --=x"),
        (&["--name"], "flag needs an argument: -name"),
        (&["--heartbeat-interval", "abc"], "invalid value \"abc\" for flag -heartbeat-interval: parse error"),
        (&["--v2-deprecation=nope"], "invalid value \"nope\" for flag -v2-deprecation: invalid value"),
        (&["--snapshot-count=-1"], "invalid value \"-1\" for flag -snapshot-count: parse error"),
        (&["--backend-batch-interval", "10"], "invalid value \"10\" for flag -backend-batch-interval: parse error"),
        (&["--quota-backend-bytes", "abc"], "invalid value \"abc\" for flag -quota-backend-bytes: parse error"),
        (
            &["--max-txn-ops=99999999999999999999"],
            "invalid value \"99999999999999999999\" for flag -max-txn-ops: value out of range",
        ),
        (
            &["--max-concurrent-streams", "4294967296"],
            "invalid value \"4294967296\" for flag -max-concurrent-streams: strconv.ParseUint: parsing \"4294967296\": value \
             out of range",
        ),
        (&["--pre-vote=maybe"], "invalid boolean value \"maybe\" for -pre-vote: parse error"),
        (
            &["--initial-cluster-state", "bogus"],
            "invalid value \"bogus\" for flag -initial-cluster-state: invalid value",
        ),
        (
            &["--feature-gates", "Nope=true"],
            "invalid value \"Nope=true\" for flag -feature-gates: unrecognized feature gate: Nope",
        ),
        (
            &["--listen-client-urls", "http://127.0.0.1"],
            "invalid value \"http://127.0.0.1\" for flag -listen-client-urls: URL address does not have the form \
             \"host:port\": http://127.0.0.1",
        ),
        (&["--enable-v3"], "flag provided but not defined: -enable-v3"),
        (&["--compat-version=3.3"], "invalid value \"3.3\" for flag -compat-version: invalid value"),
    ] {
        assert_eq!(usage_error(args), line);
    }
}

#[test]
fn the_help_text_matches_the_golden_file() {
    testkit::golden("crates/server/config/src/tests/help.txt", &format!("{}\n{}", usage_text(), flags_text()));
}

#[test]
fn the_page_of_flags_is_up_to_date() {
    testkit::golden("docs/flags.md", &flags_page::flags_page());
}

#[test]
fn the_version_text_has_four_lines() {
    let text = version_text("3.7.1", "abc");
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(lines[..2], ["etcd Version: 3.7.1", "Git SHA: abc"]);
    assert!(lines[2].starts_with("Go Version: ") && lines[3].starts_with("Go OS/Arch: linux/"));
    assert_eq!(lines.len(), 4);
}

/// Arbitrary input results in a configuration or an error, never in a panic.
#[test]
fn arbitrary_input_never_panics() {
    let seeds: u64 = std::env::var("QUORATE_SEEDS").ok().and_then(|n| n.parse().ok()).unwrap_or(300);
    for seed in 0..seeds {
        let mut rng = testkit::Rng(seed);
        const PARTS: [&str; 20] = [
            ":",
            "- ",
            "[",
            "]",
            "{",
            "}",
            "\n",
            "  ",
            "name",
            "pre-vote",
            "1e400",
            "-9",
            "http://",
            "é",
            "\"",
            "%",
            "&a",
            "*a",
            "listen-peer-urls: ",
            "log-outputs",
        ];
        let text: String = (0..rng.below_usize(12)).map(|_| PARTS[rng.below_usize(PARTS.len())]).collect();
        drop(from_file(&text));
        let args: Vec<String> =
            (0..rng.below_usize(4)).map(|_| format!("--{}={text}", FLAGS[rng.below_usize(FLAGS.len())].name)).collect();
        drop(load_args(&args.iter().map(String::as_str).collect::<Vec<_>>(), &[]));
    }
}
