//! Handshakes between an acceptor and a connector.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::kx_group::{
    SECP256R1, SECP256R1MLKEM768, SECP384R1, SECP384R1MLKEM1024, X25519, X25519MLKEM768,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{HandshakeKind, NamedGroup};
use tls::{
    Acceptor, Connector, HostLookup, LookupFuture, ProtocolOptions, Purpose, RejectedConnection, Settings, Version,
    self_signed,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::Notify;

/// Settings with a self-signed certificate that is also the only trusted one.
fn settings(dir: &Path, host: &str) -> Settings {
    let (cert, key) = self_signed(dir, &[host.to_owned()], 1, &[Purpose::Server, Purpose::Client]).unwrap();
    Settings { trusted_ca: cert.clone(), cert, key, ..Settings::default() }
}

/// Connects, and returns the results of both sides.
async fn connect(
    acceptor: &Acceptor,
    connector: &Connector,
    host: &str,
) -> (Result<String, RejectedConnection>, Result<(), String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let accepting = async {
        let (stream, remote) = listener.accept().await.unwrap();
        let mut secured = acceptor.accept(stream, Some(remote.ip())).await?;
        secured.stream.write_all(b"x").await.unwrap();
        secured.stream.flush().await.unwrap();
        Ok(secured.certificate.map_or_else(String::new, |certificate| format!("{:?}", certificate.dns_names())))
    };
    let connecting = async {
        let stream = TcpStream::connect(address).await.unwrap();
        let mut secured = connector.connect(host, stream).await.map_err(|error| error.to_string())?;
        // In TLS 1.3, the client learns of a rejected certificate only when it reads.
        secured.read_u8().await.map(drop).map_err(|error| tls::error_text(&error))
    };
    tokio::join!(accepting, connecting)
}

#[tokio::test]
async fn both_sides_verify_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let own = settings(&dir.path().join("a"), "localhost");
    let other = settings(&dir.path().join("b"), "localhost");
    let acceptor = Acceptor::new(&own, None).unwrap();
    let trusted = Connector::new(&own, &[]).unwrap();
    assert_eq!(connect(&acceptor, &trusted, "localhost:1").await, (Ok("[\"localhost\"]".to_owned()), Ok(())));

    let (accepted, connected) = connect(&acceptor, &trusted, "elsewhere").await;
    let expected = "tls: failed to verify certificate: x509: certificate is valid for localhost, not elsewhere";
    assert_eq!(connected, Err(expected.to_owned()));
    assert_eq!(accepted.unwrap_err().error, "remote error: tls: bad certificate");

    let untrusted = Connector::new(&Settings { trusted_ca: own.cert.clone(), ..other.clone() }, &[]).unwrap();
    let (accepted, connected) = connect(&acceptor, &untrusted, "localhost").await;
    let accepted = accepted.unwrap_err();
    // Both certificates have the same subject, so the trusted one is tried as the issuer, and the error names it.
    let expected =
        "tls: failed to verify certificate: x509: certificate signed by unknown authority (possibly because of";
    assert!(accepted.error.starts_with(expected), "{}", accepted.error);
    assert_eq!(
        (accepted.server_name.as_str(), accepted.certificate.unwrap().dns_names),
        ("localhost", vec!["localhost".to_owned()])
    );
    assert_eq!(connected, Err("remote error: tls: unknown certificate authority".to_owned()));

    let without_cert = Settings { trusted_ca: own.cert.clone(), ..Settings::default() };
    let (accepted, _) = connect(&acceptor, &Connector::new(&without_cert, &[]).unwrap(), "localhost").await;
    assert_eq!(accepted.unwrap_err().error, "tls: client didn't provide a certificate");
}

#[tokio::test]
async fn all_certificates_are_refused_while_the_revocation_list_is_missing() {
    let dir = tempfile::tempdir().unwrap();
    let own = settings(dir.path(), "localhost");
    let crl = dir.path().join("revoked.pem");
    let acceptor = Acceptor::new(&Settings { crl: crl.clone(), ..own.clone() }, None).unwrap();
    let connector = Connector::new(&own, &[]).unwrap();
    let refusal = connect(&acceptor, &connector, "localhost").await.0.unwrap_err().error;
    assert!(refusal.ends_with("the revocation list is missing or invalid"), "{refusal}");

    std::fs::write(&crl, include_bytes!("data/nothing-revoked.pem")).unwrap();
    let accepted = async { while connect(&acceptor, &connector, "localhost").await.0.is_err() {} };
    tokio::time::timeout(std::time::Duration::from_secs(30), accepted).await.unwrap();
}

#[tokio::test]
async fn unusual_host_names_are_accepted() {
    let dir = tempfile::tempdir().unwrap();
    // Docker names containers by a hexadecimal number, which may contain no letters.
    for host in ["204811937265", "db-", "my_host", "node.1"] {
        let own = settings(&dir.path().join(host), host);
        let (acceptor, connector) = (Acceptor::new(&own, None).unwrap(), Connector::new(&own, &[]).unwrap());
        let (_, connected) = connect(&acceptor, &connector, &format!("{host}:1")).await;
        assert_eq!(connected, Ok(()), "{host}");
        let (_, connected) = connect(&acceptor, &connector, "db--").await;
        let expected = format!("tls: failed to verify certificate: x509: certificate is valid for {host}, not db--");
        assert_eq!(connected, Err(expected));
    }
}

#[tokio::test]
async fn http2_is_negotiated() {
    let dir = tempfile::tempdir().unwrap();
    let own = settings(dir.path(), "localhost");
    let both = Acceptor::new(&own, None).unwrap();
    let connector = Connector::new(&own, &[b"h2", b"http/1.1"]).unwrap();
    for (acceptor, agreed) in [(both.clone(), Some(&b"h2"[..])), (both.for_http1(), None)] {
        let (near, far) = UnixStream::pair().unwrap();
        let (accepted, connected) = tokio::join!(acceptor.accept(near, None), connector.connect("localhost", far));
        assert_eq!(accepted.unwrap().stream.get_ref().1.alpn_protocol(), agreed);
        drop(connected.unwrap());
    }
}

/// Resolves a single name.
struct StaticNames(IpAddr);

impl HostLookup for StaticNames {
    fn addresses<'a>(&'a self, name: &'a str) -> LookupFuture<'a, IpAddr> {
        Box::pin(
            async move { if name == "member.example" { Ok(vec![self.0]) } else { Err("no such host".to_owned()) } },
        )
    }

    fn names(&self, _: IpAddr) -> LookupFuture<'_, String> {
        Box::pin(async { Ok(vec!["a.member.example.".to_owned()]) })
    }
}

#[tokio::test]
async fn client_certificates_must_match_the_address() {
    let dir = tempfile::tempdir().unwrap();
    for (host, at, valid) in [
        ("member.example", "127.0.0.1", true),
        ("member.example", "127.0.0.2", false),
        ("*.member.example", "127.0.0.9", true),
        ("*.example", "127.0.0.9", true),
        ("a.member.example", "127.0.0.9", true),
        ("*.other.example", "127.0.0.9", false),
        ("unknown.example", "127.0.0.1", false),
        ("127.0.0.1", "127.0.0.9", true),
        ("127.0.0.2", "127.0.0.9", false),
    ] {
        let own = settings(&dir.path().join(host).join(at), host);
        let service = || -> Option<Arc<dyn HostLookup>> { Some(Arc::new(StaticNames(at.parse().unwrap()))) };
        let connector = Connector::new(&Settings { skip_verify: true, ..own.clone() }, &[]).unwrap();
        let (accepted, _) = connect(&Acceptor::new(&own, service()).unwrap(), &connector, "x").await;
        assert_eq!(accepted.is_ok(), valid, "{host} at {at}: {accepted:?}");
        let lax = Settings { skip_client_san: true, ..own };
        let (accepted, _) = connect(&Acceptor::new(&lax, service()).unwrap(), &connector, "x").await;
        assert!(accepted.is_ok(), "{accepted:?}");
    }
}

#[tokio::test]
async fn with_a_limit_silent_connections_are_evicted() {
    let dir = tempfile::tempdir().unwrap();
    let own = settings(dir.path(), "localhost");
    let acceptor = Acceptor::new(&own, None).unwrap().with_handshakes_max(512);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut silent = Vec::new();
    let mut waiting = tokio::task::JoinSet::new();
    for _ in 0..600 {
        silent.push(TcpStream::connect(address).await.unwrap());
        let (stream, _) = listener.accept().await.unwrap();
        let acceptor = acceptor.clone();
        waiting.spawn(async move { acceptor.accept(stream, None).await.err().map(|rejected| rejected.error) });
        tokio::task::yield_now().await;
    }
    for _ in 0..600 - 512 {
        let expected = waiting.join_next().await.unwrap().unwrap();
        assert_eq!(expected.as_deref(), Some("tls: too many concurrent handshakes"));
    }
    assert!(waiting.try_join_next().is_none());
    let (accepted, connected) = connect(&acceptor, &Connector::new(&own, &[]).unwrap(), "localhost").await;
    assert!(accepted.is_ok() && connected.is_ok(), "{accepted:?} {connected:?}");
}

/// A name service without a response.
struct HangingNames(Arc<Notify>);

impl HostLookup for HangingNames {
    fn addresses<'a>(&'a self, _: &'a str) -> LookupFuture<'a, IpAddr> {
        self.0.notify_one();
        Box::pin(std::future::pending())
    }

    fn names(&self, _: IpAddr) -> LookupFuture<'_, String> {
        Box::pin(std::future::pending())
    }
}

#[tokio::test]
async fn name_lookups_do_not_count_as_handshakes() {
    let dir = tempfile::tempdir().unwrap();
    let (named, asked) = (settings(&dir.path().join("a"), "member.example"), Arc::new(Notify::new()));
    let known = settings(&dir.path().join("b"), "127.0.0.1");
    let trusted = dir.path().join("ca.pem");
    std::fs::write(&trusted, [&named, &known].map(|own| std::fs::read(&own.cert).unwrap()).concat()).unwrap();
    let own = Settings { trusted_ca: trusted, ..named.clone() };
    let acceptor = Acceptor::new(&own, Some(Arc::new(HangingNames(asked.clone())))).unwrap().with_handshakes_max(1);
    let connector = |own: Settings| Connector::new(&Settings { skip_verify: true, ..own }, &[]).unwrap();
    let (waiting, first) = (acceptor.clone(), connector(named));
    let waiting = tokio::spawn(async move { connect(&waiting, &first, "x").await });
    asked.notified().await;
    let (accepted, connected) = connect(&acceptor, &connector(known), "x").await;
    assert!(accepted.is_ok() && connected.is_ok(), "{accepted:?} {connected:?}");
    assert!(!waiting.is_finished());
}

/// Connects, and returns the key exchange and the kind of the handshake as the server sees them.
async fn key_exchange<F: Future>(
    acceptor: &Acceptor,
    connect: impl FnOnce(TcpStream) -> F,
) -> (NamedGroup, HandshakeKind) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let connecting = connect(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
    let (stream, _) = listener.accept().await.unwrap();
    let (accepted, _connected) = tokio::join!(acceptor.accept(stream, None), connecting);
    let accepted = accepted.unwrap();
    let connection = accepted.stream.get_ref().1;
    (connection.negotiated_key_exchange_group().unwrap().name(), connection.handshake_kind().unwrap())
}

#[tokio::test]
async fn the_key_exchange_is_the_clients_first_choice_and_takes_one_round_trip() {
    let dir = tempfile::tempdir().unwrap();
    let own = settings(dir.path(), "localhost");
    let acceptor = Acceptor::new(&Settings { trusted_ca: "".into(), ..own.clone() }, None).unwrap();
    let connector = Connector::new(&own, &[]).unwrap();
    let chosen = key_exchange(&acceptor, |stream| connector.connect("localhost", stream)).await;
    assert_eq!(chosen, (NamedGroup::X25519MLKEM768, HandshakeKind::Full));

    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&own.cert).unwrap()).unwrap();
    for kx_groups in [
        vec![X25519MLKEM768, X25519],
        vec![SECP256R1MLKEM768, SECP384R1],
        vec![SECP384R1MLKEM1024],
        vec![X25519, SECP384R1],
        vec![SECP256R1, SECP384R1, X25519],
        vec![SECP384R1, X25519],
        vec![SECP384R1],
    ] {
        let first = kx_groups[0].name();
        let provider = Arc::new(rustls::crypto::CryptoProvider { kx_groups, ..tls::provider() });
        let builder =
            rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let client = tokio_rustls::TlsConnector::from(Arc::new(
            builder.with_root_certificates(roots.clone()).with_no_client_auth(),
        ));
        let chosen = key_exchange(&acceptor, |stream| client.connect("localhost".try_into().unwrap(), stream)).await;
        assert_eq!(chosen, (first, HandshakeKind::Full));
    }
}

#[tokio::test]
async fn tls12_on_either_side_has_a_classical_key_exchange() {
    let dir = tempfile::tempdir().unwrap();
    let new = settings(dir.path(), "localhost");
    let protocol = ProtocolOptions { version_max: Some(Version::Tls12), ..ProtocolOptions::default() };
    let old = Settings { protocol, ..new.clone() };
    for (server, client) in [(&old, &new), (&new, &old)] {
        let (acceptor, connector) = (Acceptor::new(server, None).unwrap(), Connector::new(client, &[]).unwrap());
        let chosen = key_exchange(&acceptor, |stream| connector.connect("localhost", stream)).await;
        assert_eq!(chosen, (NamedGroup::secp384r1, HandshakeKind::Full));
    }
}

#[tokio::test]
async fn servers_with_only_one_key_exchange_are_reached() {
    let dir = tempfile::tempdir().unwrap();
    let own = settings(dir.path(), "localhost");
    let connector = Connector::new(&own, &[]).unwrap();
    for (group, kind) in [
        (X25519MLKEM768, HandshakeKind::Full),
        (SECP384R1, HandshakeKind::Full),
        (X25519, HandshakeKind::FullWithHelloRetryRequest),
        (SECP256R1, HandshakeKind::FullWithHelloRetryRequest),
        (SECP256R1MLKEM768, HandshakeKind::FullWithHelloRetryRequest),
        (SECP384R1MLKEM1024, HandshakeKind::FullWithHelloRetryRequest),
    ] {
        let provider = Arc::new(rustls::crypto::CryptoProvider { kx_groups: vec![group], ..tls::provider() });
        let builder =
            rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let chain = vec![CertificateDer::from_pem_file(&own.cert).unwrap()];
        let key = PrivateKeyDer::from_pem_file(&own.key).unwrap();
        let config = builder.with_no_client_auth().with_single_cert(chain, key).unwrap();
        let server = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        let (near, far) = UnixStream::pair().unwrap();
        let (accepted, _connected) = tokio::join!(server.accept(near), connector.connect("localhost", far));
        assert_eq!(accepted.unwrap().get_ref().1.handshake_kind(), Some(kind), "{group:?}");
    }
}

#[tokio::test]
async fn both_sides_can_have_certificates_with_ml_dsa() {
    let dir = tempfile::tempdir().unwrap();
    let (cert, key) = (dir.path().join("cert.pem"), dir.path().join("key.pem"));
    let own = Settings { trusted_ca: cert.clone(), cert, key, ..Settings::default() };
    for algorithm in [&rcgen::PKCS_ML_DSA_44, &rcgen::PKCS_ML_DSA_65, &rcgen::PKCS_ML_DSA_87] {
        let pair = rcgen::KeyPair::generate_for(algorithm).unwrap();
        let made = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap().self_signed(&pair).unwrap();
        std::fs::write(&own.cert, made.pem()).unwrap();
        std::fs::write(&own.key, pair.serialize_pem()).unwrap();
        let (acceptor, connector) = (Acceptor::new(&own, None).unwrap(), Connector::new(&own, &[]).unwrap());
        assert_eq!(connect(&acceptor, &connector, "localhost").await, (Ok("[\"localhost\"]".to_owned()), Ok(())));
        let protocol = ProtocolOptions { version_max: Some(Version::Tls12), ..ProtocolOptions::default() };
        let refusal = Acceptor::new(&Settings { protocol, ..own.clone() }, None).err().unwrap().to_string();
        assert!(refusal.ends_with("has an ML-DSA key, which needs TLS 1.3; remove --tls-max-version"), "{refusal}");
    }
}
