//! Callers that have no user, but a name in their certificate.

use super::{PATIENT, Setup, parse};
use crate::common::certificate;
use client::{Client, Config, methods};
use proto::etcdserverpb::PutRequest;
use serde_json::json;
use testkit::ports::free_ports;

#[tokio::test]
async fn the_name_in_a_certificate_has_its_limit_and_is_audited() {
    let (mut setup, port) = (Setup::new(PATIENT, &[]), free_ports(3));
    let (tls, secured) = (certificate(setup.dir.path()), format!("https://127.0.0.1:{}", port + 2));
    setup.flags.extend([
        format!("--listen-client-urls=http://127.0.0.1:{port},{secured}"),
        format!("--cert-file={}", tls.cert.display()),
        format!("--key-file={}", tls.key.display()),
        format!("--trusted-ca-file={}", tls.cert.display()),
        "--client-cert-auth".to_owned(),
    ]);
    let mut server = setup.spawn("m1.etcd", port);
    server.ready().await;
    let put = |key: &'static str, value: &'static str| PutRequest {
        key: key.into(),
        value: value.into(),
        ..Default::default()
    };
    let mut nameless = server.kv().await;
    let one_write = r#"{"writes_per_second": 0.0001, "when_exceeded": "refuse"}"#;
    nameless.put(put("/quorate/limits/users/root", one_write)).await.expect("a limit");
    let config =
        Config { endpoints: vec![secured], tls: Some(client::connector(&tls).expect("TLS")), ..Config::default() };
    let named = Client::new(config).expect("a client");

    named.call(&methods::PUT, put("k", "1")).await.expect("the first write");
    named.call(&methods::PUT, put("k", "2")).await.expect_err("the limit");
    nameless.put(put("k", "3")).await.expect("the same address is another caller");

    let lines = parse(&setup.text());
    let puts = lines.iter().filter(|line| line["keys"][0]["key"] == "k");
    let seen: Vec<_> = puts.map(|line| json!([line["certificate"], line["error"]])).collect();
    assert_eq!(seen, [json!(["root", null]), json!(["root", "etcdserver: too many requests"]), json!([null, null])]);
    server.stop();
}
