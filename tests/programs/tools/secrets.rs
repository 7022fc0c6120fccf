//! A secret that stands where its path belongs is never printed.

use std::process::Command;

const KEY: &str = "czNjcmV0IHMzY3JldCBzM2NyZXQgczNjcmV0IHMzY3I=";

/// Runs a program in a directory of its own, which it must not be able to serve from. Returns all that it has printed.
fn refusal(program: &str, args: &[&str], variables: &[(&str, &str)], config: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("config.yml"), config).unwrap();
    let mut command = Command::new(crate::programs().join(program));
    let output = command.args(args).envs(variables.iter().copied()).current_dir(dir.path()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!output.status.success() && text.contains("may be the secret itself"), "{program} {args:?}: {text}");
    text
}

#[test]
fn no_flag_variable_or_setting_shows_it() {
    let flags = config::table::FLAGS.iter().map(|row| row.name);
    let of_files: Vec<&str> = flags.filter(|name| name.ends_with("-file") || *name == "discovery-key").collect();
    assert!(of_files.len() > 15, "{of_files:?}");
    let mut texts = Vec::new();
    for flag in of_files {
        texts.push(refusal("etcd", &[&format!("--{flag}"), KEY], &[], ""));
        // Without a flag of Quorate's own, the variable of the root password would be ignored.
        texts.push(refusal(
            "etcd",
            &["--autopilot"],
            &[(&format!("ETCD_{}", flag.to_uppercase().replace('-', "_")), KEY)],
            "",
        ));
    }
    for config in [format!("client-transport-security:\n  key-file: {KEY}\n"), format!("archive-key-file: {KEY}\n")] {
        texts.push(refusal("etcd", &["--config-file=config.yml"], &[], &config));
    }
    texts.push(refusal("etcd", &["grpc-proxy", "start", "--key-file", KEY], &[], ""));
    texts.push(refusal("etcdctl", &["--key", KEY, "get", "a"], &[], ""));
    texts.push(refusal("etcdctl", &["get", "a"], &[("ETCDCTL_PASSWORD_FILE", KEY)], ""));
    texts.push(refusal("etcdutl", &["archive", "list", ".", "--key-file", KEY], &[], ""));
    let endpoint = "s3://bucket/path?endpoint=http://127.0.0.1:1";
    texts.push(refusal("etcdutl", &["archive", "list", endpoint], &[("AWS_SHARED_CREDENTIALS_FILE", KEY)], ""));
    assert!(texts.iter().all(|text| !text.contains(&KEY[..20])), "{texts:?}");
}
