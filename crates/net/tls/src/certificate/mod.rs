//! Certificates, parsed as far as the verification requires. Those that Go's library can't parse are refused.

pub(crate) mod der;
pub(crate) mod time;

use std::collections::HashSet;
use std::net::IpAddr;

use rustls::pki_types::CertificateDer;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::oid_registry;
use x509_parser::prelude::{FromDer, X509Certificate, X509Extension};

use crate::error::CertError;

/// A parsed certificate.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub(crate) der: CertificateDer<'static>,
    /// 1 to 3.
    pub(crate) version: u32,
    /// Without leading zeros.
    serial: Vec<u8>,
    /// The encoded names.
    pub(crate) issuer: Vec<u8>,
    pub(crate) subject: Vec<u8>,
    common_name: String,
    /// The first and last second of the validity, in Unix time.
    pub(crate) valid: (i64, i64),
    /// The algorithm and the public key. The algorithm is the content of its DER sequence.
    pub(crate) key_algorithm: Vec<u8>,
    pub(crate) key: Vec<u8>,
    /// The signed part, the signature algorithm (the content of its DER sequence) and the signature.
    pub(crate) signed: Vec<u8>,
    pub(crate) signature_algorithm: Vec<u8>,
    pub(crate) signature: Vec<u8>,
    pub(crate) basic: Option<BasicConstraints>,
    /// Whether the key may sign certificates. `None` if the certificate doesn't specify it.
    pub(crate) can_sign_certs: Option<bool>,
    pub(crate) usages: ExtendedKeyUsage,
    pub(crate) names: SubjectAltNames,
    pub(crate) constraints: NameConstraints,
    /// Whether there is an unknown critical extension.
    pub(crate) unknown_critical: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct BasicConstraints {
    pub ca: bool,
    pub path_len: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ExtendedKeyUsage {
    /// Whether the certificate has this extension.
    pub present: bool,
    pub any: bool,
    pub server: bool,
    pub client: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct SubjectAltNames {
    pub present: bool,
    pub dns: Vec<String>,
    pub ips: Vec<IpAddr>,
    pub emails: Vec<String>,
    pub uris: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct NameConstraints {
    pub permitted: Subtrees,
    pub excluded: Subtrees,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Subtrees {
    pub dns: Vec<String>,
    /// Address and mask.
    pub ips: Vec<Vec<u8>>,
    pub emails: Vec<String>,
    pub uris: Vec<String>,
}

impl Certificate {
    /// Parses a certificate.
    pub fn parse(der: &CertificateDer<'_>) -> Result<Certificate, CertError> {
        let malformed = || CertError::Malformed("malformed certificate".to_owned());
        let (rest, read) = X509Certificate::from_der(der).map_err(|_| malformed())?;
        if !rest.is_empty() {
            return Err(CertError::Malformed("trailing data".to_owned()));
        }
        if read.signature_algorithm != read.tbs_certificate.signature {
            return Err(CertError::Malformed("inner and outer signature algorithm identifiers don't match".to_owned()));
        }
        let version = read.version().0.saturating_add(1);
        let serial = read.raw_serial();
        if !(1..=3).contains(&version) || serial.is_empty() {
            return Err(malformed());
        }
        if serial[0] & 0x80 != 0 {
            return Err(CertError::Malformed("negative serial number".to_owned()));
        }
        let (key_algorithm, key) = key_parts(read.public_key().raw).ok_or_else(malformed)?;
        let (signature_algorithm, signature) = signature_parts(der).ok_or_else(malformed)?;
        let validity = read.validity();
        let mut certificate = Certificate {
            der: der.clone().into_owned(),
            version,
            serial: without_zeros(serial).to_vec(),
            issuer: read.issuer().as_raw().to_vec(),
            subject: read.subject().as_raw().to_vec(),
            common_name: read.subject().iter_common_name().last().and_then(|cn| cn.as_str().ok()).unwrap_or("").into(),
            valid: (validity.not_before.timestamp(), validity.not_after.timestamp()),
            key_algorithm: key_algorithm.to_vec(),
            key: key.to_vec(),
            signed: read.tbs_certificate.as_ref().to_vec(),
            signature_algorithm: signature_algorithm.to_vec(),
            signature: signature.to_vec(),
            basic: None,
            can_sign_certs: None,
            usages: ExtendedKeyUsage::default(),
            names: SubjectAltNames::default(),
            constraints: NameConstraints::default(),
            unknown_critical: false,
        };
        let mut seen = HashSet::new();
        for extension in read.extensions() {
            if !seen.insert(&extension.oid) {
                return Err(CertError::Malformed("certificate contains duplicate extensions".to_owned()));
            }
            certificate.parse_extension(extension)?;
        }
        Ok(certificate)
    }

    /// The common name of the subject. Empty if there is none.
    pub fn common_name(&self) -> &str {
        &self.common_name
    }

    /// The first second of the validity.
    pub fn not_before(&self) -> time::UnixTime {
        time::UnixTime(self.valid.0)
    }

    /// The last second of the validity.
    pub fn not_after(&self) -> time::UnixTime {
        time::UnixTime(self.valid.1)
    }

    /// The DNS names among the subject alternative names.
    pub fn dns_names(&self) -> &[String] {
        &self.names.dns
    }

    /// The addresses among the subject alternative names.
    pub fn ip_addresses(&self) -> &[IpAddr] {
        &self.names.ips
    }

    /// The serial number without leading zeros.
    pub fn serial(&self) -> &[u8] {
        &self.serial
    }

    fn parse_extension(&mut self, extension: &X509Extension<'_>) -> Result<(), CertError> {
        let malformed = |what: &str| CertError::Malformed(format!("invalid {what}"));
        let mut known = true;
        match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(basic) => {
                self.basic = Some(BasicConstraints { ca: basic.ca, path_len: basic.path_len_constraint });
            }
            ParsedExtension::KeyUsage(usage) => {
                // An empty key usage has no effect.
                self.can_sign_certs = (usage.flags != 0).then(|| usage.key_cert_sign());
            }
            ParsedExtension::ExtendedKeyUsage(usage) => {
                let (any, server, client) = (usage.any, usage.server_auth, usage.client_auth);
                self.usages = ExtendedKeyUsage { present: true, any, server, client };
            }
            ParsedExtension::SubjectAlternativeName(names) => {
                known = self.names.add(&names.general_names).ok_or_else(|| malformed("subject alternative names"))?;
            }
            ParsedExtension::NameConstraints(constraints) => {
                for (subtrees, bases) in [
                    (&mut self.constraints.permitted, &constraints.permitted_subtrees),
                    (&mut self.constraints.excluded, &constraints.excluded_subtrees),
                ] {
                    for subtree in bases.iter().flatten() {
                        known &= subtrees.add(&subtree.base).ok_or_else(|| malformed("name constraints"))?;
                    }
                }
            }
            ParsedExtension::ParseError { .. } if is_parsed_by_go(extension) => return Err(malformed("extension")),
            _ => known = is_parsed_by_go(extension),
        }
        self.unknown_critical |= extension.critical && !known;
        Ok(())
    }
}

/// Whether Go's library parses this extension.
fn is_parsed_by_go(extension: &X509Extension<'_>) -> bool {
    let oids = [
        oid_registry::OID_X509_EXT_SUBJECT_KEY_IDENTIFIER,
        oid_registry::OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER,
        oid_registry::OID_X509_EXT_CRL_DISTRIBUTION_POINTS,
        oid_registry::OID_X509_EXT_CERTIFICATE_POLICIES,
        oid_registry::OID_PKIX_AUTHORITY_INFO_ACCESS,
        oid_registry::OID_X509_EXT_BASIC_CONSTRAINTS,
        oid_registry::OID_X509_EXT_KEY_USAGE,
        oid_registry::OID_X509_EXT_EXTENDED_KEY_USAGE,
        oid_registry::OID_X509_EXT_SUBJECT_ALT_NAME,
        oid_registry::OID_X509_EXT_NAME_CONSTRAINTS,
    ];
    oids.contains(&extension.oid)
}

impl SubjectAltNames {
    /// Adds names. Returns whether any of them has a supported type, or `None` if one is malformed.
    fn add(&mut self, names: &[GeneralName<'_>]) -> Option<bool> {
        self.present = true;
        for name in names {
            match name {
                GeneralName::DNSName(name) if name.is_ascii() => self.dns.push((*name).to_owned()),
                GeneralName::RFC822Name(name) if name.is_ascii() => self.emails.push((*name).to_owned()),
                GeneralName::URI(uri) if uri.is_ascii() => self.uris.push((*uri).to_owned()),
                GeneralName::IPAddress(bytes) => self.ips.push(ip_address(bytes)?),
                GeneralName::DNSName(_) | GeneralName::RFC822Name(_) | GeneralName::URI(_) => return None,
                // The tags of the supported types.
                GeneralName::Invalid(tag, _) if [1, 2, 6, 7].contains(&tag.0) => return None,
                _ => {}
            }
        }
        Some(!(self.dns.is_empty() && self.emails.is_empty() && self.uris.is_empty() && self.ips.is_empty()))
    }
}

impl Subtrees {
    /// Adds a constraint. Returns whether its type is supported, or `None` if it is malformed.
    fn add(&mut self, base: &GeneralName<'_>) -> Option<bool> {
        match base {
            GeneralName::DNSName(name) if name.is_ascii() => self.dns.push((*name).to_owned()),
            GeneralName::RFC822Name(name) if name.is_ascii() => self.emails.push((*name).to_owned()),
            GeneralName::URI(name) if name.is_ascii() => self.uris.push((*name).to_owned()),
            GeneralName::IPAddress(bytes) if [8, 32].contains(&bytes.len()) => {
                // The ones of a mask must be contiguous.
                let mask = &bytes[bytes.len() / 2..];
                let ones: u32 = mask.iter().map(|byte| byte.leading_ones()).take_while(|ones| *ones == 8).sum();
                let at = (ones / 8) as usize;
                let tail = mask.get(at).map_or(0, |byte| byte << byte.leading_ones());
                if tail != 0 || mask.iter().skip(at + 1).any(|byte| *byte != 0) {
                    return None;
                }
                self.ips.push(bytes.to_vec());
            }
            GeneralName::DirectoryName(_) | GeneralName::OtherName(..) | GeneralName::RegisteredID(_) => {
                return Some(false);
            }
            GeneralName::X400Address(_) | GeneralName::EDIPartyName(_) => return Some(false),
            _ => return None,
        }
        Some(true)
    }
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    let four = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    four.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Removes leading zeros.
pub(crate) fn without_zeros(number: &[u8]) -> &[u8] {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    &number[zeros..]
}

/// The algorithm and key of a `SubjectPublicKeyInfo`.
fn key_parts(spki: &[u8]) -> Option<(&[u8], &[u8])> {
    let (body, _) = der::sequence(spki)?;
    let (algorithm, rest) = der::sequence(body)?;
    Some((algorithm, der::bit_string(rest)?))
}

/// The algorithm and signature of a certificate.
fn signature_parts(certificate: &[u8]) -> Option<(&[u8], &[u8])> {
    let (body, _) = der::sequence(certificate)?;
    let (_, rest) = der::sequence(body)?;
    let (algorithm, rest) = der::sequence(rest)?;
    Some((algorithm, der::bit_string(rest)?))
}
