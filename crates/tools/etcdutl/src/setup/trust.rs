//! Tells the cluster's own CAs and certificates from those that somebody has put among them.

use std::path::Path;

use cli::exit::Exit;
use pem::{EncodeConfig, LineEnding, Pem};
use tls::pem::{Block, blocks};
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{X509Certificate, X509Name};

use super::files;

pub struct TrustedCa {
    pub name: String,
    pub pem: String,
    public_key: Vec<u8>,
    key_id: Option<Vec<u8>>,
}

/// The CAs of all generations. They are known by their keys, because two clusters of one name have CAs of the same names.
#[derive(Default)]
pub struct OwnCas {
    stored: Vec<TrustedCa>,
    /// Those whose certificate the operator has deleted or replaced. They must not stay trusted as if somebody had added them.
    lost_names: Vec<String>,
}

impl OwnCas {
    /// Adds the CA that was created with this name in this file.
    pub fn insert(&mut self, name: String, file: &Path) {
        let mut stored = read(file).unwrap_or_default();
        if stored.iter().all(|ca| ca.name != name) {
            // The operator has put another CA there. What `etcdutl` issues with that has a key ID of its own making.
            stored.iter_mut().for_each(|ca| ca.key_id = None);
            self.lost_names.push(name);
        }
        self.stored.extend(stored);
    }

    pub fn others_in(&self, file: &Path) -> Result<Vec<TrustedCa>, Exit> {
        let mut cas = read(file)?;
        let is_stored = |ca: &TrustedCa| self.stored.iter().any(|own| own.public_key == ca.public_key);
        cas.retain(|ca| !is_stored(ca) && !self.lost_names.contains(&ca.name));
        Ok(cas)
    }

    /// Whether the file has a certificate, and none of these CAs has issued it.
    pub fn is_foreign(&self, file: &Path) -> bool {
        let issuer = |certificate: &X509Certificate<'_>| {
            let key_id = certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
                ParsedExtension::AuthorityKeyIdentifier(authority) => {
                    Some(authority.key_identifier.as_ref()?.0.to_vec())
                }
                _ => None,
            });
            (common_name(certificate.issuer()), key_id)
        };
        let Some((name, key_id)) = with_first(&std::fs::read(file).unwrap_or_default(), issuer) else { return false };
        let has_issued =
            |ca: &TrustedCa| ca.name == name && (key_id.is_none() || ca.key_id.is_none() || ca.key_id == key_id);
        !self.lost_names.contains(&name) && !self.stored.iter().any(has_issued)
    }
}

fn read(file: &Path) -> Result<Vec<TrustedCa>, Exit> {
    if !file.try_exists()? {
        return Ok(Vec::new());
    }
    let blocks: Result<Vec<Block>, _> = tls::pem::parse(files::read(file)?.as_bytes()).into_iter().collect();
    let blocks = blocks.map_err(|error| Exit::error(format!("{}: {error}; correct or delete it", file.display())))?;
    Ok(blocks.iter().filter_map(parse).collect())
}

/// The certificates in the content of a file. What can't be read is left out.
pub fn parse_all(content: &[u8]) -> Vec<TrustedCa> {
    blocks(content).iter().filter_map(parse).collect()
}

/// When the first certificate in the content of a file expires, in seconds since 1970.
pub fn end_of(content: &[u8]) -> Option<i64> {
    with_first(content, |certificate| certificate.validity().not_after.timestamp())
}

fn with_first<T>(content: &[u8], read: impl Fn(&X509Certificate<'_>) -> T) -> Option<T> {
    blocks(content).iter().find_map(|block| Some(read(&x509_parser::parse_x509_certificate(&block.der).ok()?.1)))
}

fn common_name(name: &X509Name<'_>) -> String {
    name.iter_common_name().last().and_then(|name| name.as_str().ok()).unwrap_or_default().to_owned()
}

fn parse(block: &Block) -> Option<TrustedCa> {
    let (_, certificate) = x509_parser::parse_x509_certificate(&block.der).ok()?;
    let key_id = certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
        _ => None,
    });
    Some(TrustedCa {
        name: common_name(certificate.subject()),
        pem: pem::encode_config(
            &Pem::new(&block.label, block.der.as_slice()),
            EncodeConfig::new().set_line_ending(LineEnding::LF),
        ),
        public_key: certificate.public_key().raw.to_vec(),
        key_id,
    })
}
