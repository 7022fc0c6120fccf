//! When the certificates of this member end.

use member::failure::Failure;
use member::handle::on_reader_thread;
use net::security::CertificateFile;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The files are read again after this time, since they may be replaced while the member runs.
const AGE_MAX: Duration = Duration::from_secs(10);

pub struct Certificates {
    files: Arc<[CertificateFile]>,
    read: Mutex<Option<(Instant, Value)>>,
}

impl Certificates {
    pub fn new(files: Vec<CertificateFile>) -> Certificates {
        Certificates { files: files.into(), read: Mutex::default() }
    }

    /// For each file, the certificate that ends first.
    pub async fn ends(&self) -> Result<Value, Failure> {
        let read = || self.read.lock().unwrap_or_else(PoisonError::into_inner);
        let known = read().clone().filter(|(at, _)| at.elapsed() < AGE_MAX);
        if let Some((_, ends)) = known {
            return Ok(ends);
        }
        let files = self.files.clone();
        let ends: Value = on_reader_thread(move || files.iter().filter_map(first_to_end).collect()).await?;
        *read() = Some((Instant::now(), ends.clone()));
        Ok(ends)
    }
}

fn first_to_end(file: &CertificateFile) -> Option<Value> {
    // The listeners report a file that has become unreadable.
    let certificates = tls::read_certificates(&file.path).ok()?;
    let first = certificates.iter().min_by_key(|certificate| certificate.not_after().0)?;
    Some(json!({
        "flag": file.flag,
        "path": file.path.to_string_lossy(),
        "subject": first.common_name(),
        "not_after_ms": first.not_after().0.saturating_mul(1000),
    }))
}
