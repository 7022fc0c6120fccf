//! Generated certificates for `--auto-tls` and `--peer-auto-tls`. Connections are encrypted, but nobody can verify
//! these certificates.

use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use disk::RealDisk;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose};
use x509_parser::time::ASN1Time;

use crate::certificate::time::UnixTime;
use crate::error::SetupError;
use crate::files;
use crate::verification::chain::Purpose;

const DAY_SECS: i64 = 86_400;
const CERT: &str = "cert.pem";
const KEY: &str = "key.pem";

/// Returns the paths of the certificate and key in a directory. Generates them if they don't exist.
pub fn self_signed(
    dir: &Path,
    hosts: &[String],
    years: u64,
    uses: &[Purpose],
) -> Result<(PathBuf, PathBuf), SetupError> {
    if years == 0 {
        return Err(SetupError("selfSignedCertValidity is invalid,it should be greater than 0".to_owned()));
    }
    let (cert, key) = (dir.join(CERT), dir.join(KEY));
    if !exist(&cert, &key)? {
        let (cert_text, key_text) = generate(hosts, years, uses)?;
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
        created.map_err(|failure| SetupError::io("mkdir", dir, &failure))?;
        // The certificate comes last, because only both files together are used.
        write_atomically(&key, &key_text, 0o600)?;
        write_atomically(&cert, &cert_text, 0o644)?;
        let synced = File::open(dir).and_then(|dir| dir.sync_all());
        synced.map_err(|failure| SetupError::io("fsync", dir, &failure))?;
    }
    let absolute = |path: PathBuf| std::path::absolute(&path).map_err(|failure| SetupError::io("abs", &path, &failure));
    Ok((absolute(cert)?, absolute(key)?))
}

/// Whether both files exist and are complete. etcd can leave them empty after a crash.
fn exist(cert: &Path, key: &Path) -> Result<bool, SetupError> {
    if !(cert.exists() && key.exists()) {
        return Ok(false);
    }
    let whole = files::have_pem_blocks(cert, key)?;
    if !whole {
        let (cert, key) = (cert.display(), key.display());
        tracing::warn!(%cert, %key, "a generated certificate or key is incomplete, possibly after a crash; generating new ones");
    }
    Ok(whole)
}

fn generate(hosts: &[String], years: u64, uses: &[Purpose]) -> Result<(String, String), SetupError> {
    let failed = |failure: rcgen::Error| SetupError(format!("cannot make a certificate: {failure}"));
    let mut params = CertificateParams::new(hosts.to_vec()).map_err(failed)?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "etcd");
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    params.extended_key_usages = uses
        .iter()
        .map(|purpose| match purpose {
            Purpose::Server => ExtendedKeyUsagePurpose::ServerAuth,
            Purpose::Client => ExtendedKeyUsagePurpose::ClientAuth,
        })
        .collect();
    let UnixTime(now) = UnixTime::now();
    let life = i64::try_from(years).ok().and_then(|years| years.checked_mul(365 * DAY_SECS));
    let end = life.and_then(|life| now.checked_add(life)).and_then(|end| ASN1Time::from_timestamp(end).ok());
    let (start, end) = ASN1Time::from_timestamp(now).ok().zip(end).ok_or_else(|| {
        SetupError(format!("selfSignedCertValidity is invalid: {years} years exceed the range of certificates"))
    })?;
    (params.not_before, params.not_after) = (start.to_datetime(), end.to_datetime());
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).map_err(failed)?;
    let certificate = params.self_signed(&key).map_err(failed)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

/// Writes a file atomically.
fn write_atomically(path: &Path, text: &str, mode: u32) -> Result<(), SetupError> {
    let new = path.with_extension("new");
    let written = disk::write_and_rename(&RealDisk, path, &new, mode, |file| {
        file.write_all_at(0, text.as_bytes())?;
        file.sync_all()
    });
    written.map_err(|failure| SetupError::io("open", path, &failure))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_generated_once() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("fixtures").join("client");
        let hosts = ["127.0.0.1".to_owned(), "localhost".to_owned()];
        let (cert, key) = self_signed(&dir, &hosts, 2, &[Purpose::Server]).unwrap();
        let generated = files::load_identity(&cert, &key).unwrap();
        let read = crate::Certificate::parse(&generated.cert[0]).unwrap();
        assert_eq!(
            (read.dns_names(), read.ip_addresses()),
            (&["localhost".to_owned()][..], &["127.0.0.1".parse().unwrap()][..])
        );
        assert_eq!((read.valid.1 - read.valid.0) / DAY_SECS, 730);
        let before = fs::read(&cert).unwrap();
        self_signed(&dir, &[], 1, &[Purpose::Server]).unwrap();
        assert_eq!(fs::read(&cert).unwrap(), before);
        // A crash has emptied one file, or cut it short.
        for (broken, len) in [(&cert, 0), (&key, 0), (&cert, 100)] {
            File::options().write(true).open(broken).unwrap().set_len(len).unwrap();
            self_signed(&dir, &hosts, 1, &[Purpose::Server]).unwrap();
            assert!(files::load_identity(&cert, &key).is_ok());
        }
        assert_ne!(fs::read(&cert).unwrap(), before);
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 2);
        for years in [0, u64::MAX, 99_999] {
            let error = self_signed(&dir.join("x"), &hosts, years, &[]).unwrap_err();
            assert!(error.0.starts_with("selfSignedCertValidity is invalid"), "{error}");
        }
    }
}
