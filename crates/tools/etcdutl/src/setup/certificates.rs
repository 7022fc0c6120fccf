//! CAs, and the certificates that they issue. New keys are ECDSA P-384 in PKCS #8, which Go, Java and OpenSSL read.

use std::path::{Path, PathBuf};
use std::time::Duration;

use cli::exit::Exit;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair};
use tls::{CertError, Certificate, Purpose, Roots, UnixTime};

use super::files::{self, Files, PUBLIC, SECRET};

pub const DAY_SECS: i64 = 86_400;
pub const CA_DAYS: u16 = 3650;
/// Certificates begin in the past, because the clock of another machine may be behind.
const BACKDATE_SECS: i64 = 3600;

/// The paths of a certificate and its key.
pub struct Pair {
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl Pair {
    pub fn new(directory: &Path, stem: &str) -> Pair {
        Pair { cert: directory.join(format!("{stem}.pem")), key: directory.join(format!("{stem}-key.pem")) }
    }

    /// Fails unless the certificate belongs to the key.
    pub fn load(&self) -> Result<(Certificate, KeyPair), Exit> {
        let unusable = |why: String| Exit::error(format!("cannot use {}: {why}", self.cert.display()));
        tls::check_pair(&self.cert, &self.key).map_err(|error| unusable(error.to_string()))?;
        let key = KeyPair::from_pem(&files::read(&self.key)?).map_err(|error| unusable(error.to_string()))?;
        let first = tls::read_certificates(&self.cert)?.into_iter().next();
        Ok((first.ok_or_else(|| unusable("it is empty".to_owned()))?, key))
    }

    /// The host names and addresses in the certificate. One that can't be read has none.
    pub fn hosts(&self) -> Vec<String> {
        let Some(certificate) = tls::read_certificates(&self.cert).unwrap_or_default().into_iter().next() else {
            return Vec::new();
        };
        certificate
            .dns_names()
            .iter()
            .cloned()
            .chain(certificate.ip_addresses().iter().map(ToString::to_string))
            .collect()
    }

    fn store(&self, files: &Files, certificate: &rcgen::Certificate, key: &KeyPair) -> Result<(), Exit> {
        files.write(&self.key, key.serialize_pem(), SECRET)?;
        files.write(&self.cert, certificate.pem(), PUBLIC)
    }
}

/// For whom a certificate is issued. Only a user's has a common name, because a member takes that as a login.
pub enum Subject<'a> {
    Member {
        name: &'a str,
        hosts: Vec<String>,
    },
    User(&'a str),
    /// Tries whether a port trusts a CA. It has the members' hosts, because a port may allow only those.
    Probe {
        hosts: Vec<String>,
    },
}

impl Subject<'_> {
    pub fn is_named_in(&self, certificate: &Certificate) -> bool {
        match self {
            Subject::Member { hosts, .. } => hosts
                .iter()
                .all(|host| certificate.dns_names().contains(host) || tls::check_host(certificate, host).is_ok()),
            Subject::User(user) => certificate.common_name() == *user,
            Subject::Probe { .. } => certificate.common_name().is_empty(),
        }
    }
}

#[derive(Clone, Copy)]
pub struct Validity {
    pub now: UnixTime,
    pub days: u16,
}

impl Validity {
    pub fn end(self) -> UnixTime {
        UnixTime(self.now.0 + i64::from(self.days) * DAY_SECS)
    }
}

pub struct Ca {
    roots: Roots,
    issuer: Issuer<'static, KeyPair>,
}

/// A new private key. The curve is named, so that it doesn't change with the library's default.
pub fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384)
}

impl Ca {
    pub fn create(files: &Files, pair: &Pair, name: &str, now: UnixTime) -> Result<(), Exit> {
        let key = new_key()?;
        pair.store(files, &ca_params(name, now)?.self_signed(&key)?, &key)
    }

    /// Extends a CA that would end before a certificate with this validity. It keeps its name and key, so its old and
    /// its new certificate verify the same certificates, and no rounds are needed.
    pub fn extend(files: &Files, pair: &Pair, name: &str, validity: Validity) -> Result<(), Exit> {
        let advice = "take this CA's files from your backup, or replace all certificates by hand (docs/tls.md)";
        let with_advice = |exit: Exit| Exit { message: exit.message.map(|why| format!("{why}; {advice}")), ..exit };
        let (certificate, key) = pair.load().map_err(with_advice)?;
        if certificate.not_before().0 <= validity.now.0 && validity.end().0 <= certificate.not_after().0 {
            return Ok(());
        }
        if certificate.common_name() != name {
            return Err(Exit::error(format!(
                "cannot extend {}, because etcdutl has not made that CA",
                pair.cert.display()
            )));
        }
        pair.store(files, &ca_params(name, validity.now)?.self_signed(&key)?, &key)
    }

    pub fn load(pair: &Pair, now: UnixTime) -> Result<Ca, Exit> {
        let (certificate, key) = pair.load()?;
        let issuer = Issuer::new(ca_params(certificate.common_name(), now)?, key);
        Ok(Ca { roots: Roots::new(vec![certificate]), issuer })
    }

    /// Stands in for CAs whose keys are lost, so what those have issued counts as its own.
    pub fn load_in_place_of(lost: &Path, pair: &Pair, now: UnixTime) -> Result<Ca, Exit> {
        let roots = [lost, &pair.cert].map(tls::read_certificates).into_iter().collect::<Result<Vec<_>, _>>()?;
        Ok(Ca { roots: Roots::new(roots.into_iter().flatten().collect()), ..Ca::load(pair, now)? })
    }

    /// All certificates that are issued here are valid for clients.
    pub fn verify(&self, certificate: &Certificate, now: UnixTime) -> Result<(), CertError> {
        tls::verify(certificate, &[], &self.roots, Purpose::Client, now)
    }

    pub fn issue(
        &self,
        files: &Files,
        pair: &Pair,
        subject: &Subject,
        key: &KeyPair,
        validity: Validity,
    ) -> Result<(), Exit> {
        let (attribute, name, hosts, usages) = match subject {
            Subject::Member { name, hosts } => {
                (DnType::OrganizationalUnitName, *name, hosts.clone(), vec![ServerAuth, ClientAuth])
            }
            Subject::User(user) => (DnType::CommonName, *user, Vec::new(), vec![ClientAuth]),
            Subject::Probe { hosts } => (DnType::OrganizationalUnitName, "etcdutl", hosts.clone(), vec![ClientAuth]),
        };
        let mut params = params(attribute, name, hosts, validity)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![DigitalSignature];
        params.extended_key_usages = usages;
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(key, &self.issuer)?;
        self.verify(&Certificate::parse(certificate.der())?, validity.now).map_err(|error| {
            Exit::error(format!("cannot issue {}, because etcdutl has not made its CA: {error}", pair.cert.display()))
        })?;
        pair.store(files, &certificate, key)
    }
}

fn ca_params(name: &str, now: UnixTime) -> Result<CertificateParams, Exit> {
    let mut params = params(DnType::CommonName, name, Vec::new(), Validity { now, days: CA_DAYS })?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyCertSign, CrlSign];
    Ok(params)
}

fn params(attribute: DnType, name: &str, hosts: Vec<String>, validity: Validity) -> Result<CertificateParams, Exit> {
    let time = |secs: i64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(secs.max(0).unsigned_abs());
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(attribute, name);
    params.not_before = time(validity.now.0 - BACKDATE_SECS);
    params.not_after = time(validity.end().0);
    // By default it follows from the key, which a renewal keeps.
    params.serial_number = Some(files::random::<16>()?.to_vec().into());
    Ok(params)
}
