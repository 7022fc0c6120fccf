//! Loads certificates, keys and revocation lists.

pub(crate) mod reload;
pub(crate) mod self_signed;

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use nonpoison::Mutex;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SigningKey};
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use crate::certificate::{Certificate, der, without_zeros};
use crate::error::SetupError;
use crate::pem::{self, Block};
use crate::signature::private_key;
use crate::verification::chain::Roots;

/// The largest accepted file. Bundles of authorities are much smaller.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// How many pairs [`check_pair`] remembers. That is more than a member has.
const VALID_PAIRS_MAX: usize = 16;

fn read_file(path: &Path) -> Result<Vec<u8>, SetupError> {
    let found = std::fs::metadata(path).map_err(|failure| SetupError::io("open", path, &failure))?;
    if found.len() > FILE_BYTES_MAX {
        return Err(SetupError(format!("read {}: the file is larger than {FILE_BYTES_MAX} bytes", path.display())));
    }
    std::fs::read(path).map_err(|failure| SetupError::io(if found.is_dir() { "read" } else { "open" }, path, &failure))
}

/// Loads a certificate with its intermediates and its key.
pub(crate) fn load_identity(cert: &Path, key: &Path) -> Result<CertifiedKey, SetupError> {
    parse_identity((cert, &read_file(cert)?), (key, &read_file(key)?))
}

/// Each file is given by its path and its content.
fn parse_identity(
    (cert, cert_text): (&Path, &[u8]),
    (key, key_text): (&Path, &[u8]),
) -> Result<CertifiedKey, SetupError> {
    let blocks = pem::blocks(cert_text);
    let certs = certificates(&blocks);
    let leaf = certs.first().ok_or_else(|| SetupError(no_certificate(cert, cert_text, &blocks)))?;
    let key_blocks = pem::blocks(key_text);
    let key_block =
        key_blocks.iter().find(|block| block.is_key()).ok_or_else(|| SetupError(no_key(key, key_text, &key_blocks)))?;
    let leaf = Certificate::parse(leaf).map_err(|error| SetupError(format!("{}: {error}", cert.display())))?;
    let key = signing_key(key, key_block)?;
    if !is_key_of(&leaf, key.as_ref()) {
        return Err(SetupError("tls: private key does not match public key".to_owned()));
    }
    Ok(CertifiedKey::new(certs, key))
}

/// Fails unless the files are a certificate and its key.
pub fn check_pair(cert: &Path, key: &Path) -> Result<(), SetupError> {
    // Each scrape of the metrics checks the same files, and the check of an RSA key takes milliseconds.
    static VALID_PAIRS: Mutex<Vec<[Vec<u8>; 2]>> = Mutex::new(Vec::new());
    let (cert_text, key_text) = (read_file(cert)?, read_file(key)?);
    let hashes = [&cert_text, &key_text].map(|text| digest(&SHA256, text).as_ref().to_vec());
    if !VALID_PAIRS.lock().contains(&hashes) {
        parse_identity((cert, &cert_text), (key, &key_text))?;
        let mut valid_pairs = VALID_PAIRS.lock();
        valid_pairs.insert(0, hashes);
        valid_pairs.truncate(VALID_PAIRS_MAX);
    }
    Ok(())
}

/// Whether both files contain the expected PEM blocks. A crash can leave them empty or truncated.
pub(crate) fn have_pem_blocks(cert: &Path, key: &Path) -> Result<bool, SetupError> {
    let (cert, key) = (pem::blocks(&read_file(cert)?), pem::blocks(&read_file(key)?));
    Ok(cert.iter().any(Block::is_certificate) && key.iter().any(Block::is_key))
}

/// The certificates among PEM blocks.
fn certificates(blocks: &[Block]) -> Vec<CertificateDer<'static>> {
    let certificates = blocks.iter().filter(|block| block.is_certificate());
    certificates
        .map(|block| {
            // Trust settings follow the certificate.
            let whole = der::element(&block.der).filter(|_| block.label == "TRUSTED CERTIFICATE");
            let len = whole.map_or(block.der.len(), |(.., rest)| block.der.len() - rest.len());
            CertificateDer::from(block.der[..len].to_vec())
        })
        .collect()
}

fn signing_key(path: &Path, block: &Block) -> Result<Arc<dyn SigningKey>, SetupError> {
    let path = path.display();
    if block.encrypted {
        return Err(SetupError(format!(
            "tls: failed to parse private key: {path} is locked with a passphrase; `openssl pkey -in {path} -out NEW` makes a \
             file without one"
        )));
    }
    let unusable =
        || SetupError(format!("tls: failed to parse private key: {path} is damaged, or of no supported kind"));
    private_key::signing_key(&block.der).ok_or_else(unusable)
}

/// The error for a file without a certificate: Go's text, with the reason.
fn no_certificate(path: &Path, text: &[u8], blocks: &[Block]) -> String {
    let path = path.display();
    match blocks {
        [] => format!("tls: failed to find any PEM data in certificate input: {path} {}", describe_non_pem(text)),
        [one] if one.is_key() => format!(
            "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs may have \
             been switched: {path}"
        ),
        _ => format!(
            "tls: failed to find \"CERTIFICATE\" PEM block in certificate input after skipping PEM blocks of the following \
             types: [{}]: {path}",
            labels(blocks)
        ),
    }
}

/// The error for a file without a key.
fn no_key(path: &Path, text: &[u8], blocks: &[Block]) -> String {
    let path = path.display();
    match blocks {
        [] => format!("tls: failed to find any PEM data in key input: {path} {}", describe_non_pem(text)),
        _ if blocks.iter().all(Block::is_certificate) => {
            format!("tls: found a certificate rather than a key in the PEM for the private key: {path}")
        }
        _ => format!(
            "tls: failed to find PEM block with type ending in \"PRIVATE KEY\" in key input after skipping PEM blocks of the \
             following types: [{}]: {path}",
            labels(blocks)
        ),
    }
}

fn labels(blocks: &[Block]) -> String {
    blocks.iter().map(|block| block.label.as_str()).collect::<Vec<_>>().join(" ")
}

/// Describes a file without PEM blocks.
fn describe_non_pem(text: &[u8]) -> &'static str {
    match text {
        [] => "is empty",
        _ if text.iter().all(|byte| *byte == 0) => "holds nothing but zeros",
        // DER and PKCS #12 files start this way.
        [0x30, 0x80..=0xff, ..] => {
            "is binary, not PEM; `openssl x509`, `openssl pkey` and `openssl pkcs12` convert such files"
        }
        _ => "has no whole PEM block",
    }
}

/// Whether the key belongs to the certificate.
fn is_key_of(leaf: &Certificate, key: &dyn SigningKey) -> bool {
    let Some(public) = key.public_key() else { return true };
    let own =
        der::sequence(&public).and_then(|(body, _)| der::sequence(body)).and_then(|(_, rest)| der::bit_string(rest));
    own == Some(&leaf.key)
}

/// Loads all certificates of a file.
pub fn read_certificates(path: &Path) -> Result<Vec<Certificate>, SetupError> {
    parse_certificates(path, &read_file(path)?).map(|(found, _)| found)
}

fn parse_certificates(path: &Path, text: &[u8]) -> Result<(Vec<Certificate>, Option<&'static str>), SetupError> {
    let blocks = pem::blocks(text);
    let parsed: Result<Vec<Certificate>, _> = certificates(&blocks).iter().map(Certificate::parse).collect();
    let parsed = parsed.map_err(|error| SetupError(format!("{}: {error}", path.display())))?;
    Ok((parsed, blocks.is_empty().then(|| describe_non_pem(text))))
}

/// Loads trusted certificates.
pub(crate) fn load_roots(path: &Path) -> Result<Roots, SetupError> {
    let text = read_file(path)?;
    match parse_certificates(path, &text)? {
        (found, None) if !found.is_empty() => {
            let mut roots = Roots::new(found);
            let name_in = |line: &str| Some(line.trim().strip_prefix(crate::REVOKED_CA)?.trim().to_owned());
            roots.revoked_names = usertext::decode_text_lossy(&text).lines().filter_map(name_in).collect();
            Ok(roots)
        }
        (_, None) => Err(SetupError(format!("{}: no certificate in the file", path.display()))),
        (_, Some(why)) => Err(SetupError(format!("{}: no certificate in the file, which {why}", path.display()))),
    }
}

/// The system's trusted certificates. Invalid ones are ignored.
pub(crate) fn system_roots() -> Roots {
    let found = rustls_native_certs::load_native_certs();
    Roots::new(found.certs.iter().filter_map(|der| Certificate::parse(der).ok()).collect())
}

/// Fails unless the file is a list of revoked certificates.
pub fn check_revocations(path: &Path) -> Result<(), SetupError> {
    RevokedSerials::load(path).map(drop)
}

/// The serial numbers of revoked certificates, without leading zeros.
#[derive(Clone, Debug, Default)]
pub struct RevokedSerials(HashSet<Vec<u8>>);

impl RevokedSerials {
    /// Loads one revocation list in DER format, or all those of a PEM file.
    pub(crate) fn load(path: &Path) -> Result<RevokedSerials, SetupError> {
        let bytes = read_file(path)?;
        let unreadable = || SetupError(format!("{}: not a list of revoked certificates", path.display()));
        let blocks = pem::blocks(&bytes).into_iter().filter(|block| block.label.ends_with("CRL"));
        let lists = Vec::from_iter(blocks.map(|block| block.der));
        let mut serials = HashSet::new();
        for der in if lists.is_empty() { vec![bytes] } else { lists } {
            let Ok(([], list)) = CertificateRevocationList::from_der(&der) else { return Err(unreadable()) };
            serials.extend(list.iter_revoked_certificates().map(|one| without_zeros(one.raw_serial()).to_vec()));
        }
        Ok(RevokedSerials(serials))
    }

    pub(crate) fn contains(&self, certificate: &Certificate) -> bool {
        self.0.contains(certificate.serial())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use aws_lc_rs::encoding::AsBigEndian;
    use aws_lc_rs::signature::{
        ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, ECDSA_P521_SHA512_ASN1_SIGNING, EcdsaKeyPair,
    };

    use super::*;
    use crate::verification::chain::Purpose;

    fn pem(label: &str, der: &[u8]) -> String {
        use base64::Engine;
        let data = base64::engine::general_purpose::STANDARD.encode(der);
        format!("-----BEGIN {label}-----\n{data}\n-----END {label}-----\n")
    }

    #[test]
    fn a_valid_pair_fails_its_next_check_if_either_file_is_replaced() {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [(cert, key), (other_cert, other_key)] = dirs
            .each_ref()
            .map(|dir| self_signed::self_signed(dir.path(), &["h".to_owned()], 1, &[Purpose::Server]).unwrap());
        check_pair(&other_cert, &other_key).unwrap();
        for (own, other) in [(&cert, &other_cert), (&key, &other_key)] {
            check_pair(&cert, &key).unwrap();
            let before = fs::read(own).unwrap();
            fs::copy(other, own).unwrap();
            for _ in 0..2 {
                assert_eq!(check_pair(&cert, &key).unwrap_err().0, "tls: private key does not match public key");
            }
            fs::write(own, before).unwrap();
        }
    }

    #[test]
    fn errors_describe_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let (cert, key) = self_signed::self_signed(dir.path(), &["h".to_owned()], 1, &[Purpose::Server]).unwrap();
        let file = |name: &str, content: &[u8]| {
            let path = dir.path().join(name);
            fs::write(&path, content).unwrap();
            path
        };
        let (empty, zeros) = (file("empty", b""), file("zeros", &[0; 9]));
        let der = file("der", &pem::blocks(&fs::read(&cert).unwrap())[0].der);
        let encrypted = file("locked", pem("ENCRYPTED PRIVATE KEY", &[1]).as_bytes());
        let parameters = file("parameters", pem("EC PARAMETERS", &[1]).as_bytes());
        let odd = file("odd", pem("PRIVATE KEY", &[1]).as_bytes());
        for (cert, key, expected) in [
            (&empty, &key, "tls: failed to find any PEM data in certificate input: … is empty"),
            (&zeros, &key, "tls: failed to find any PEM data in certificate input: … holds nothing but zeros"),
            (&der, &key, "tls: failed to find any PEM data in certificate input: … is binary, not PEM"),
            (&key, &key, "did find a private key; PEM inputs may have been switched: …"),
            (&parameters, &key, "after skipping PEM blocks of the following types: [EC PARAMETERS]: …"),
            (&cert, &empty, "tls: failed to find any PEM data in key input: … is empty"),
            (&cert, &cert, "tls: found a certificate rather than a key in the PEM for the private key: …"),
            (&cert, &encrypted, "tls: failed to parse private key: … is locked with a passphrase"),
            (&cert, &odd, "tls: failed to parse private key: … is damaged, or of no supported kind"),
        ] {
            let error = load_identity(cert, key).unwrap_err().to_string();
            let path = if error.contains("certificate input") { cert } else { key };
            assert!(error.contains(&expected.replace('…', &path.display().to_string())), "{error}");
        }
        assert!(load_roots(&empty).unwrap_err().0.ends_with("no certificate in the file, which is empty"));
        assert!(load_roots(&key).unwrap_err().0.ends_with("no certificate in the file"));
    }

    #[test]
    fn certificates_and_keys_are_read_in_all_formats() {
        let dir = tempfile::tempdir().unwrap();
        let (cert, key) = self_signed::self_signed(dir.path(), &["h".to_owned()], 1, &[Purpose::Server]).unwrap();
        let der = pem::blocks(&fs::read(&cert).unwrap()).remove(0).der;
        // `openssl x509 -trustout` appends trust settings.
        let trusted = pem("TRUSTED CERTIFICATE", &[&der[..], &[0x30, 0]].concat());
        fs::write(&cert, &trusted).unwrap();
        assert_eq!(load_roots(&cert).unwrap().subjects().count(), 1);
        fs::write(&cert, pem("CERTIFICATE", &[&der[..], &[0x30, 0]].concat())).unwrap();
        assert!(load_roots(&cert).is_err());

        let sequence = |parts: &[&[u8]]| [&[0x30, parts.concat().len() as u8], &parts.concat()[..]].concat();
        let curves: [(_, _, &[u8]); 3] = [
            (
                &rcgen::PKCS_ECDSA_P256_SHA256,
                &ECDSA_P256_SHA256_ASN1_SIGNING,
                &[6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7],
            ),
            (&rcgen::PKCS_ECDSA_P384_SHA384, &ECDSA_P384_SHA384_ASN1_SIGNING, &[6, 5, 0x2b, 0x81, 4, 0, 0x22]),
            (&rcgen::PKCS_ECDSA_P521_SHA512, &ECDSA_P521_SHA512_ASN1_SIGNING, &[6, 5, 0x2b, 0x81, 4, 0, 0x23]),
        ];
        for (algorithm, signing, curve) in curves {
            let pair = rcgen::KeyPair::generate_for(algorithm).unwrap();
            let certificate = rcgen::CertificateParams::new(["h".to_owned()]).unwrap().self_signed(&pair).unwrap();
            fs::write(&cert, pem("TRUSTED CERTIFICATE", &[certificate.der(), &[0x30, 0][..]].concat())).unwrap();
            let pkcs8 = pair.serialize_der();
            let secret = EcdsaKeyPair::from_pkcs8(signing, &pkcs8).unwrap().private_key().as_be_bytes().unwrap();
            let secret = secret.as_ref().to_vec();
            // SEC 1 without the public key, the same without the curve, and the latter in PKCS #8.
            let head = [2, 1, 1, 4, secret.len() as u8];
            let named = sequence(&[&head, &secret, &[0xa0, curve.len() as u8], curve]);
            let bare = sequence(&[&head, &secret]);
            let algorithm = sequence(&[&[6, 7, 0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1], curve]);
            let framed = sequence(&[&[2, 1, 0], &algorithm, &[4, bare.len() as u8], &bare]);
            for (label, der) in [
                ("EC PRIVATE KEY", &named),
                ("EC PRIVATE KEY", &bare),
                ("PRIVATE KEY", &framed),
                ("RSA PRIVATE KEY", &pkcs8),
            ] {
                fs::write(&key, [pem("EC PARAMETERS", curve), pem(label, der)].concat()).unwrap();
                assert!(load_identity(&cert, &key).is_ok(), "{label} {der:x?}");
            }
        }
    }
}
