//! Checks that are made only at the start.

use std::time::Duration;

use super::*;

#[test]
fn retention_is_hours_revisions_or_a_duration() {
    let read = |mode: &str, text: &str| bootstrap::auto_compaction(mode, text);
    let hours = |n: u64| Ok(AutoCompaction::Periodic(Duration::from_secs(n * 3600)));
    assert_eq!(read("periodic", "1"), hours(1));
    assert_eq!(read("periodic", "72h"), hours(72));
    assert_eq!(read("periodic", "30m"), Ok(AutoCompaction::Periodic(Duration::from_mins(30))));
    assert_eq!(read("revision", "1000"), Ok(AutoCompaction::Revision(1000)));
    assert_eq!(read("revision", "+5"), Ok(AutoCompaction::Revision(5)));
    assert_eq!(read("revision", "5us"), Ok(AutoCompaction::Revision(5000)), "nanoseconds");
    for off in ["0", "", "0s", "-1h"] {
        assert_eq!(read("periodic", off), Ok(AutoCompaction::Off), "{off:?}");
    }
    let error = |text| read("periodic", text).unwrap_err().to_string();
    assert_eq!(error("abc"), "error parsing CompactionRetention: time: invalid duration \"abc\"");
    assert_eq!(error("-1"), "error parsing CompactionRetention: time: missing unit in duration \"-1\"");
}

#[test]
fn checks_at_the_start_fail_with_etcds_errors() {
    let check = |args: &[&str]| check_start(&config(args)).map_err(|error| error.0);
    let client = ["--listen-client-urls=http://127.0.0.1:1", "--advertise-client-urls=http://127.0.0.1:1"];
    let client = |more| [&client[..], &[more]].concat();
    for (args, text) in [
        (&["--cipher-suites=bogus"][..], "unexpected TLS cipher suite \"bogus\""),
        (
            &["--cipher-suites=TLS_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA"],
            "TLS cipher suite \"TLS_RSA_WITH_AES_128_CBC_SHA\" is not available in this build",
        ),
        (
            &["--auto-tls", "--self-signed-cert-validity=0"],
            "selfSignedCertValidity is invalid,it should be greater than 0",
        ),
        (&["--auto-compaction-retention=abc"], "error parsing CompactionRetention: time: invalid duration \"abc\""),
        (
            &["--listen-peer-urls=https://127.0.0.1:1"],
            "cannot listen on TLS for 127.0.0.1:1: KeyFile and CertFile are not presented",
        ),
        (
            &["--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://127.0.0.1:1"],
            "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1 with HTTPS scheme",
        ),
        (
            &client("--listen-client-http-urls=http://127.0.0.1:1"),
            "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url http://127.0.0.1:1",
        ),
    ] {
        assert_eq!(check(args), Err(text.to_owned()));
    }
}
