//! Which changes of files close a connection that is open.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};
use tls::{Acceptor, ClientStream, Connector, REVOKED_CA, ServerStream, Settings};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

const TIMEOUT: Duration = Duration::from_mins(1);
/// Long enough for a handshake on a busy machine.
const SHORT_LIFE: Duration = Duration::from_secs(5);

type Authority = CertifiedIssuer<'static, KeyPair>;

fn authority(name: &str) -> Authority {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn replace(path: &Path, text: &str) {
    std::fs::write(path.with_extension("new"), text).unwrap();
    std::fs::rename(path.with_extension("new"), path).unwrap();
}

fn issue(dir: &Path, issuer: &Authority, serial: u64, life: Duration) -> Settings {
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.serial_number = Some(serial.into());
    params.not_after = (SystemTime::now() + life).into();
    let key_pair = KeyPair::generate().unwrap();
    let (cert, key) = (dir.join(format!("{serial}.pem")), dir.join(format!("{serial}.key")));
    replace(&cert, &params.signed_by(&key_pair, issuer).unwrap().pem());
    replace(&key, &key_pair.serialize_pem());
    Settings { cert, key, skip_verify: true, ..Settings::default() }
}

fn revocation_list(issuer: &Authority, serials: &[u64]) -> String {
    let time = date_time_ymd(2020, 1, 1);
    let entry = |serial: &u64| rcgen::RevokedCertParams {
        serial_number: (*serial).into(),
        revocation_time: time,
        reason_code: None,
        invalidity_date: None,
    };
    let params = rcgen::CertificateRevocationListParams {
        this_update: time,
        next_update: date_time_ymd(2100, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: serials.iter().map(entry).collect(),
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    params.signed_by(issuer).unwrap().pem().unwrap()
}

struct Connection(ServerStream<UnixStream>, ClientStream<UnixStream>);

impl Connection {
    /// `None` if the acceptor refuses the client.
    async fn open(acceptor: &Acceptor, client: &Settings) -> Option<Connection> {
        let ((one, other), connector) = (UnixStream::pair().unwrap(), Connector::new(client, &[]).unwrap());
        let (accepted, connected) = tokio::join!(acceptor.accept(one, None), connector.connect("localhost", other));
        Some(Connection(accepted.ok()?.stream, connected.unwrap()))
    }

    async fn assert_open(&mut self) {
        self.0.write_all(b"x").await.unwrap();
        self.0.flush().await.unwrap();
        assert_eq!(self.1.read_u8().await.unwrap(), b'x');
    }

    /// Nothing is sent meanwhile, so only the revocation can end the read.
    async fn assert_closes(mut self) {
        let error = tokio::time::timeout(TIMEOUT, self.0.read_u8()).await.unwrap().unwrap_err();
        assert_eq!(error.to_string(), "the certificate is revoked");
        assert!(self.0.write_all(b"x").await.and(self.0.flush().await).is_err());
    }
}

async fn until_refused(acceptor: &Acceptor, client: &Settings) {
    let refused = async {
        while Connection::open(acceptor, client).await.is_some() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, refused).await.unwrap();
}

#[tokio::test]
async fn only_revocations_close_connections() {
    let scratch = tempfile::tempdir().unwrap();
    let (dir, old, new) = (scratch.path(), authority("old"), authority("new"));
    let [trusted_ca, crl]: [PathBuf; 2] = ["ca.pem", "crl.pem"].map(|name| dir.join(name));
    replace(&trusted_ca, &(old.pem() + &new.pem()));
    replace(&crl, &revocation_list(&new, &[]));
    let day = Duration::from_hours(24);
    let server = Settings { trusted_ca: trusted_ca.clone(), crl: crl.clone(), ..issue(dir, &new, 1, day) };
    let acceptor = Acceptor::new(&server, None).unwrap();
    let open = async |issuer, serial, life| {
        let client = issue(dir, issuer, serial, life);
        (Connection::open(&acceptor, &client).await.unwrap(), client)
    };
    let (mut of_old, old_client) = open(&old, 2, day).await;
    let (mut expired_of_old, _) = open(&old, 3, SHORT_LIFE).await;
    let (mut expired, expired_client) = open(&new, 4, SHORT_LIFE).await;
    let (revoked, _) = open(&new, 5, day).await;
    let (mut valid, _) = open(&new, 6, day).await;

    until_refused(&acceptor, &expired_client).await;
    replace(&trusted_ca, &new.pem());
    until_refused(&acceptor, &old_client).await;
    replace(&crl, &revocation_list(&new, &[5]));
    revoked.assert_closes().await;
    for connection in [&mut of_old, &mut expired_of_old, &mut expired, &mut valid] {
        connection.assert_open().await;
    }

    replace(&trusted_ca, &format!("{}{REVOKED_CA} old\n", new.pem()));
    of_old.assert_closes().await;
    expired_of_old.assert_closes().await;
    expired.assert_open().await;
    valid.assert_open().await;
}
