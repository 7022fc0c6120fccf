//! What only the file system knows: when certificates end, and how much room is left.

use proto::quoratepb::CertificateFacts;
use runtime::latest::Background;
use sockets::security::CertificateFile;
use std::path::PathBuf;
use std::sync::Arc;

pub struct Files {
    paths: Arc<(Vec<CertificateFile>, [PathBuf; 2])>,
    found: Background<Found>,
}

#[derive(Clone, Default)]
pub struct Found {
    pub certificates: Vec<CertificateFacts>,
    /// The free bytes of the folder that has the least.
    pub room: Option<(u64, String)>,
}

impl Files {
    pub fn new(certificates: Vec<CertificateFile>, folders: [PathBuf; 2]) -> Files {
        Files { paths: Arc::new((certificates, folders)), found: Background::default() }
    }

    pub async fn look(&self) -> Found {
        let paths = self.paths.clone();
        let room = |folder: &PathBuf| {
            // Some file systems report no sizes at all.
            let disk = rustix::fs::statvfs(folder).ok().filter(|disk| disk.f_blocks > 0)?;
            Some((disk.f_bavail.saturating_mul(disk.f_frsize), folder.display().to_string()))
        };
        let look = move || Found {
            certificates: paths.0.iter().filter_map(first_to_end).collect(),
            room: paths.1.iter().filter_map(room).min(),
        };
        self.found.refresh(look).await
    }
}

fn first_to_end(file: &CertificateFile) -> Option<CertificateFacts> {
    let named =
        CertificateFacts { flag: file.flag.to_owned(), path: file.path.display().to_string(), ..Default::default() };
    let certificates = match tls::read_certificates(&file.path) {
        Ok(certificates) => certificates,
        Err(error) => return Some(CertificateFacts { error: error.to_string(), ..named }),
    };
    let first = certificates.iter().min_by_key(|certificate| certificate.not_after().0)?;
    Some(CertificateFacts {
        subject: first.common_name().to_owned(),
        not_before_ms: first.not_before().0.saturating_mul(1000),
        not_after_ms: first.not_after().0.saturating_mul(1000),
        ..named
    })
}
