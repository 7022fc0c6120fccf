//! Tells the cluster's own CAs from those that somebody has added to a file of trusted CAs.

use std::path::Path;

use cli::exit::Exit;
use pem::{EncodeConfig, LineEnding, Pem};

use super::files;

pub struct TrustedCa {
    pub name: String,
    pub pem: String,
    public_key: Vec<u8>,
}

/// The CAs of all generations. They are known by their keys, because two clusters of one name have CAs of the same names.
#[derive(Default)]
pub struct OwnCas {
    public_keys: Vec<Vec<u8>>,
    /// Those whose certificate the operator has deleted or replaced. They must not stay trusted as if somebody had added them.
    lost_names: Vec<String>,
}

impl OwnCas {
    /// Adds the CA that was created with this name in this file.
    pub fn insert(&mut self, name: String, file: &Path) {
        let stored = read(file).unwrap_or_default();
        if stored.iter().all(|ca| ca.name != name) {
            self.lost_names.push(name);
        }
        self.public_keys.extend(stored.into_iter().map(|ca| ca.public_key));
    }

    pub fn others_in(&self, file: &Path) -> Result<Vec<TrustedCa>, Exit> {
        let mut cas = read(file)?;
        cas.retain(|ca| !self.public_keys.contains(&ca.public_key) && !self.lost_names.contains(&ca.name));
        Ok(cas)
    }
}

fn read(file: &Path) -> Result<Vec<TrustedCa>, Exit> {
    if !file.try_exists()? {
        return Ok(Vec::new());
    }
    let blocks = pem::parse_many(files::read(file)?)
        .map_err(|error| Exit::error(format!("{}: {error}; correct or delete it", file.display())))?;
    Ok(blocks.iter().filter_map(parse).collect())
}

fn parse(block: &Pem) -> Option<TrustedCa> {
    let (_, certificate) = x509_parser::parse_x509_certificate(block.contents()).ok()?;
    let name = certificate.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
    Some(TrustedCa {
        name: name.unwrap_or_default().to_owned(),
        pem: pem::encode_config(block, EncodeConfig::new().set_line_ending(LineEnding::LF)),
        public_key: certificate.public_key().raw.to_vec(),
    })
}
