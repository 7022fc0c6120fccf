//! What counts beside a configuration file, and what must not be ignored in or beside it.

use state::Version;

use super::*;

const TLS: &str = "data-dir: d\nlisten-client-urls: https://127.0.0.1:2379\nadvertise-client-urls: https://a:2379\n\
                   listen-peer-urls: https://127.0.0.1:2380\n";

/// The directory `d` has data of this version, if one is given.
fn start(text: &str, words: &[&str], version: Option<Version>) -> (Vec<Notice>, Result<Config, String>) {
    let (flags, variables): (Vec<&str>, Vec<&str>) = words.iter().partition(|word| word.starts_with("--"));
    let variables = Vec::from_iter(variables.iter().map(|word| word.split_once('=').unwrap()));
    let (files, used) = ([("f.yml".to_owned(), text.to_owned())].into(), Vec::from_iter(version.map(|_| "d")));
    let mut source = MemoryFiles { files, used, version, ..MemoryFiles::default() };
    let (notices, loaded) = load_in(&mut source, &[&["--config-file=f.yml"], &flags[..]].concat(), &variables);
    match loaded {
        Ok(Loaded::Run(config, _)) => (notices, Ok(*config)),
        Err(Failure::Verify(failures)) => (notices, Err(failures[0].fields[0].1.clone())),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_key_comes_before_the_flag_and_the_flag_before_the_variable() {
    let (flag, variable) = ("--compat-version=3.5", "ETCD_COMPAT_VERSION=3.4");
    for (text, words, expected) in [
        ("", &[flag][..], Compat::V3_5),
        ("", &[variable], Compat::V3_4),
        ("", &["ETCD_COMPAT_VERSION="], Compat::V3_7),
        ("compat-version: ''", &[variable], Compat::V3_4),
        ("", &[flag, variable], Compat::V3_5),
        ("compat-version: 3.6", &[flag, variable], Compat::V3_6),
        ("compat-version: '3.7'", &[flag, "ETCD_COMPAT_VERSION=x"], Compat::V3_7),
    ] {
        assert_eq!(start(text, words, None).1.unwrap().compat_version, expected, "{text} {words:?}");
    }
    assert!(start("", &["ETCD_COMPAT_VERSION=x"], None).1.unwrap_err().contains("\"x\" for ETCD_COMPAT_VERSION"));
}

#[test]
fn only_a_variable_below_the_version_of_the_directory_is_ignored() {
    for (word, stored, expected, is_logged) in [
        ("ETCD_COMPAT_VERSION=3.5", Version::V3_5, Compat::V3_5, false),
        ("ETCD_COMPAT_VERSION=3.5", Version::V3_4, Compat::V3_5, false),
        ("ETCD_COMPAT_VERSION=3.5", Version::V3_6, Compat::V3_7, true),
        ("--compat-version=3.5", Version::V3_7, Compat::V3_5, false),
    ] {
        let (notices, config) = start("data-dir: d", &[word], Some(stored));
        let has_notice = notices.iter().any(|notice| notice.message.contains("ignored ETCD_COMPAT_VERSION"));
        assert_eq!((config.unwrap().compat_version, has_notice), (expected, is_logged), "{word} on {stored}");
    }
}

#[test]
fn a_misplaced_protection_stops_the_start_and_the_message_names_its_key() {
    let (client, peer) = ("client-transport-security", "peer-transport-security");
    let below = |group: &str, key: &str| format!("{key} in the file, indented below {group}");
    for (text, words, origin, key) in [
        ("client-cert-auth: true", &[][..], "key client-cert-auth", below(client, "client-cert-auth")),
        ("trusted_ca_file: ca.pem", &[], "key trusted_ca_file", below(client, "trusted-ca-file")),
        ("peer-client-cert-auth: yes", &[], "key peer-client-cert-auth", below(peer, "client-cert-auth")),
        (
            "peer-transport-security: {peer-trusted-ca-file: c}",
            &[],
            ".peer-trusted-ca-file",
            below(peer, "trusted-ca-file"),
        ),
        ("peer-transport-security: {ca-file: c}", &[], ".ca-file", below(peer, "trusted-ca-file")),
        ("peer-transport-securty: {allowed-cn: [a]}", &[], "securty.allowed-cn", below(peer, "allowed-cn")),
        ("client-transport-security: {client-cert-auht: true}", &[], "auht", below(client, "client-cert-auth")),
        ("client-transport-security: {crl-file: c}", &[], ".crl-file", "client-crl-file".to_owned()),
        ("client-transport-security: {tls-min-version: TLS1.3}", &[], ".tls-min", "tls-min-version".to_owned()),
        (
            "client-transport-security: {client-cert-auth: false}\nclient-cert-auth: true",
            &[],
            "key client",
            below(client, "client-cert-auth"),
        ),
        (
            "client-transport-security: {trusted-ca-file: c}\nclient-transport-security: {}",
            &[],
            "key",
            below(client, "trusted-ca-file"),
        ),
        (
            "client-transport-security: {trusted-ca-file: c}\npeer-transport-security:\n  cert-file: a\nkey-file: b\ntrusted-ca-file: c",
            &[],
            "key trusted-ca-file after",
            below(peer, "trusted-ca-file"),
        ),
        ("allowed-cn: [a]", &[], "key allowed-cn", below(peer, "allowed-cn")),
        ("client-transport-security.client-cert-auth: true", &[], "key client-t", below(client, "client-cert-auth")),
        ("peer-transport-security.trusted-ca-file: c", &[], "key peer-t", below(peer, "trusted-ca-file")),
        ("peer-transport-security: {enable-auth: true}", &[], "security.enable-auth", "enable-auth".to_owned()),
        ("peer-transport-security: {archive-to: /a}", &[], "security.archive-to", "archive-to".to_owned()),
        ("auth: {enable-auth: true}", &[], "key auth.enable-auth", "enable-auth".to_owned()),
        ("tls: {peer: {trusted-ca-file: c}}", &[], "key tls.peer.", below(peer, "trusted-ca-file")),
        (
            "peer-transport-security: {client-transport-security: {trusted-ca-file: c}}",
            &[],
            "security.client-transport-security.",
            below(client, "trusted-ca-file"),
        ),
        ("client-transport-security: {clientCertAuth: true}", &[], "CertAuth", below(client, "client-cert-auth")),
        ("client-transport-security: {auto-tls: true}\nallowed-cn: [a]", &[], "cn after", below(client, "allowed-cn")),
        (
            "tls: {trusted-ca-file: c}\npeer-transport-security: {trusted-ca-file: c}",
            &[],
            "key tls.",
            below(client, "trusted-ca-file"),
        ),
        ("---\nenable-auth: true", &[], "key enable-auth", "enable-auth".to_owned()),
        ("", &["--client-cert-auth"], "flag --client-cert-auth", below(client, "client-cert-auth")),
        ("", &["--peer-ca-file=c"], "flag --peer-ca-file", below(peer, "trusted-ca-file")),
        ("", &["ETCD_PEER_TRUSTED_CA_FILE=c"], "variable ETCD_PEER_TRUSTED_CA_FILE", below(peer, "trusted-ca-file")),
        ("", &["--archive-to=/a"], "flag --archive-to", "archive-to".to_owned()),
        ("archive-to: /a", &["ETCD_ARCHIVE_KEY_FILE=k"], "variable", "archive-key-file".to_owned()),
    ] {
        let error = start(&format!("{TLS}{text}"), words, Some(Version::V3_7)).1.err();
        assert!(
            error.as_ref().is_some_and(|it| it.contains(origin) && it.contains(&format!("set {key}"))),
            "{text} {words:?}: {error:?}"
        );
    }
}

#[test]
fn a_value_that_is_empty_false_repeated_or_useless_stops_no_start() {
    let protected = format!("{TLS}client-transport-security: {{trusted-ca-file: c}}\n");
    for (base, text, words) in [
        (TLS, "client-cert-auth: false\ntrusted-ca-file:\npeer-trusted-ca-file: ''\npeer-cert-allowed-cn: []", &[][..]),
        (TLS, "", &["--client-cert-auth=false", "ETCD_PEER_CLIENT_CERT_AUTH=no", "ETCD_TRUSTED_CA_FILE=\"\""]),
        (TLS, "", &["--host-whitelist=*", "--tls-min-version=TLS1.2", "ETCD_ENABLE_AUTH=true"]),
        (TLS, "", &["--archive-key-file=k"]),
        (&protected, "peer-transport-security: {auto-tls: true}\nname: a\nclient-cert-auth: true", &[]),
        (TLS, "shared: &ca {trusted-ca-file: c}\npeer-transport-security: *ca", &[]),
        (TLS, "x-template: {trusted-ca-file: c}", &[]),
        (&protected, "client-cert-auth: true\ntrusted-ca-file: other", &["--client-cert-auth", "--ca-file=c"]),
        ("data-dir: d\n", "client-cert-auth: true\npeer-trusted-ca-file: c", &[]),
    ] {
        assert_eq!(start(&format!("{base}{text}"), words, None).1.err(), None, "{text} {words:?}");
    }
}

#[test]
fn no_member_starts_empty_because_its_directory_or_its_cluster_is_ignored() {
    for (text, word, stored, is_refused) in [
        ("data_dir: d", "--name=a", None, true),
        ("", "--data-dir=d", Some(Version::V3_7), true),
        ("", "ETCD_DATA_DIR=d", None, false),
        ("data-dir: d", "--data-dir=e", None, false),
        ("data-dir: d", "ETCD_JOIN=http://a:2379", None, true),
        ("data-dir: d", "ETCD_JOIN=http://a:2379", Some(Version::V3_7), false),
    ] {
        assert_eq!(start(text, &[word], stored).1.is_err(), is_refused, "{text} {word}");
    }
}

#[test]
fn a_file_can_name_revocation_lists() {
    let config = start("client-crl-file: a\npeer-crl-file: b", &[], None).1.unwrap();
    assert_eq!((config.client_tls.crl, config.peer_tls.crl), ("a".into(), "b".into()));
}

#[test]
fn tls_that_is_asked_for_beside_a_file_is_not_left_out() {
    let refusal = |text: &str, word| start(text, &[word], None).1.err();
    let error = refusal("", "ETCD_LISTEN_CLIENT_URLS=https://0.0.0.0:2379").unwrap();
    assert!(error.contains("set listen-client-urls in the file"), "{error}");
    assert!(refusal("listen-peer-urls: http://0.0.0.0:2380", "--listen-peer-urls=https://0.0.0.0:2380").is_some());
    assert_eq!(refusal("", "ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379"), None);
    assert_eq!(refusal(TLS, "ETCD_LISTEN_CLIENT_URLS=https://0.0.0.0:2379"), None);
}

#[test]
fn a_lone_variable_that_asks_for_authentication_counts_beside_a_file() {
    assert!(start("", &["ETCD_ENABLE_AUTH=true"], None).1.unwrap().automation.wants_auth);
    assert!(!start("", &["ETCD_ENABLE_AUTH=false"], None).1.unwrap().automation.wants_auth);
}

#[test]
fn each_group_has_its_own_allowed_common_names() {
    let config = start(&format!("{TLS}client-transport-security: {{allowed-cn: [a]}}"), &[], None).1.unwrap();
    assert_eq!((config.client_tls.allowed_cns, config.peer_tls.allowed_cns), (vec!["a".to_owned()], Vec::new()));
}
