//! Invalid command lines, with etcd's error texts.

use super::run;

/// The exit code, stdout, and the last line of stderr that is not a log line.
fn ended(words: &[&str]) -> (Option<i32>, String, String) {
    let output = run(words);
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("a text");
    let errors = text(output.stderr);
    let last = errors.lines().rfind(|line| !line.starts_with('{')).unwrap_or_default().to_owned();
    (output.status.code(), text(output.stdout), last)
}

#[test]
fn gateways_that_cannot_start() {
    for (words, expected) in [
        (["--listen-addr", "x"], "failed to validate listen address: x\n"),
        (["--endpoints", "zz"], "error parsing endpoint \"zz\""),
        (["--endpoints", ""], "no endpoints found\n"),
        (
            ["--endpoints", "127.0.0.1:23790"],
            "SRV or endpoint (127.0.0.1:23790->127.0.0.1:23790) should not resolve to the gateway listen addr (127.0.0.1:23790)\n",
        ),
    ] {
        let words = [&["gateway", "start"][..], &words].concat();
        assert_eq!(ended(&words), (Some(1), expected.to_owned(), String::new()), "{words:?}");
    }
}

#[test]
fn proxies_that_cannot_start() {
    for (words, expected) in [
        (&["--resolver-prefix", "x"][..], "invalid resolver-ttl 0"),
        (&["--resolver-ttl", "5"], "invalid resolver-prefix \"\""),
        (&["--advertise-client-url=", "--resolver-prefix=x", "--resolver-ttl=5"], "invalid advertise-client-url \"\""),
        (
            &["--auto-tls", "--self-signed-cert-validity", "0"],
            "selfSignedCertValidity is invalid,it should be greater than 0",
        ),
        (&["--listen-addr", "x"], "listen tcp: address x: missing port in address"),
        (&["--endpoints", "ftp://h:1"], "parse \"ftp://h:1\": the scheme must be http, https, unix or unixs"),
    ] {
        let words = [&["grpc-proxy", "start"][..], words].concat();
        assert_eq!(ended(&words), (Some(1), String::new(), expected.to_owned()), "{words:?}");
    }
    assert_eq!(run(&["grpc-proxy", "start", "--nope"]).status.code(), Some(1));
}

#[test]
fn programs_without_a_command_show_their_help() {
    for words in [&["gateway"][..], &["grpc-proxy"]] {
        let (status, expected, _) = ended(words);
        assert!(status == Some(0) && expected.contains("Available Commands:\n  start"), "{expected}");
    }
    let typo = run(&["gateway", "strat"]);
    assert!(typo.status.code() == Some(1) && typo.stderr.starts_with(b"Error: unknown command \"strat\""), "{typo:?}");
}
