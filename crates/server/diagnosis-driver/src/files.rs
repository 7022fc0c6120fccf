//! Facts from the file system: when certificates expire, how much space is free, and whether the next start would find
//! the files that it needs.

use crate::next_start::{Start, unusable};
use crate::peer_port;
use archive_driver::SharedArchiveState;
use config::{Config, Url};
use disk::{Disk, RealDisk};
use integrity_driver::{IntegrityDriver, StartFault};
use member::context::MemberContext;
use os::file_system::{check_writable, free_inodes, is_in_memory};
use proto::quoratepb::{CertificateFacts, UnusableFile};
use runtime::latest::Background;
use sockets::security::{CertificateFile, Listeners};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tls::{Acceptor, Certificate};
use wal::WalError;

/// A member needs a few for its next log segment, snapshot and received database.
const FREE_INODES_MIN: u64 = 16;
/// How long a thorough look waits for the disk. Reading goes on afterwards, so that a later look finds its result.
const THOROUGH_WAIT: Duration = Duration::from_secs(3);
/// The log may be large, and everybody may ask for `/can-stop`. So a reading counts for this many times as long as it took.
const READING_REUSE_FACTOR: u32 = 10;

/// The certificates of a member, and the listeners that present them.
pub struct Certificates {
    pub files: Vec<CertificateFile>,
    pub of_clients: Option<Acceptor>,
    pub of_peers: Option<Acceptor>,
}

pub struct Files {
    inventory: Arc<Inventory>,
    found: Background<Found>,
    reading: Arc<Background<Option<Reading>>>,
}

/// The outcome of reading the log and the snapshot file as a start would.
#[derive(Clone)]
struct Reading {
    fault: Option<StartFault>,
    stale_at: Instant,
}

struct Inventory {
    certificates: Certificates,
    /// The directories of the database and of the log, each with the setting that names it.
    folders: [(&'static str, PathBuf); 2],
    start: Start,
    integrity: Arc<IntegrityDriver>,
    listen_peer_urls: Vec<Url>,
}

#[derive(Clone, Default)]
pub struct Found {
    /// When the look began. A disk that hangs leaves the result of an earlier one.
    began: Option<Instant>,
    /// Whether every file of the next start was parsed for this caller.
    pub is_complete: bool,
    has_untried_command: bool,
    pub certificates: Vec<CertificateFacts>,
    /// The free bytes and the path of the directory with the least free space.
    pub room: Option<(u64, String)>,
    pub path_without_inodes: Option<String>,
    pub unusable: Vec<UnusableFile>,
    /// A segment that a start needs is gone, or has lost its beginning.
    pub log_damage: Option<String>,
    pub is_in_memory: bool,
    /// What the configuration file says now, if there is one.
    pub forces_new_cluster: Option<bool>,
    pub peer_port_opening: Option<String>,
    /// See [`crate::next_start::NextStart::changed_peer_tls`].
    pub changed_peer_tls: Option<(PathBuf, tls::Settings)>,
}

impl Files {
    pub fn new(
        config: &Config,
        member: &MemberContext,
        archive: Option<Arc<SharedArchiveState>>,
        certificates: Certificates,
        integrity: Arc<IntegrityDriver>,
    ) -> Files {
        let log_flag = if config.wal_dir.is_some() { "--wal-dir" } else { "--data-dir" };
        let folders =
            [("--data-dir", member::startup::options::member_dir(config).snap()), (log_flag, config.wal_path())];
        let listen_peer_urls = config.listen_peer_urls.clone();
        let start = Start::new(config, member.reader().clone(), archive);
        let inventory = Inventory { certificates, folders, start, integrity, listen_peer_urls };
        Files { inventory: Arc::new(inventory), found: Background::default(), reading: Arc::default() }
    }

    pub async fn look(&self) -> Found {
        let inventory = self.inventory.clone();
        self.found.refresh(move || inventory.look()).await
    }

    /// Like [`Files::look`], but it also reads the log and the snapshot file, and waits longer for a slow disk.
    pub async fn look_thoroughly(&self) -> Found {
        let asked = Instant::now();
        let look = async { while self.look().await.began < Some(asked) {} };
        let both = async { tokio::join!(look, self.reading_for(asked)).1 };
        let Ok(reading) = tokio::time::timeout(THOROUGH_WAIT, both).await else { return self.found.last() };
        let mut found = self.found.last();
        found.is_complete = !found.has_untried_command;
        match reading.fault {
            Some(StartFault::Log(damage)) => found.log_damage = Some(damage),
            Some(StartFault::File { path, error }) => {
                found.unusable.extend(unusable("the data directory", &path, Err(io::Error::other(error))));
            }
            None => {}
        }
        found
    }

    async fn reading_for(&self, asked: Instant) -> Reading {
        let is_valid = move |reading: &Reading| asked <= reading.stale_at;
        loop {
            let (integrity, shared) = (self.inventory.integrity.clone(), self.reading.clone());
            let read = move || {
                let began = Instant::now();
                let fault = integrity.read_start_files().err();
                Reading { fault, stale_at: began + began.elapsed() * READING_REUSE_FACTOR }
            };
            let reading = self.reading.refresh(move || Some(shared.last().filter(is_valid).unwrap_or_else(read))).await;
            if let Some(reading) = reading.filter(is_valid) {
                return reading;
            }
        }
    }
}

impl Inventory {
    fn look(&self) -> Found {
        let began = Some(Instant::now());
        let paths = || self.folders.iter().map(|(_, path)| path);
        let folders = self.folders.iter().filter_map(|(setting, path)| unusable(setting, path, check_writable(path)));
        let next = self.start.next();
        let segments = self.integrity.needed_segments();
        // A certificate is presented until the next start, although that start may not need its file.
        let facts_of = |file: &CertificateFile| {
            let is_needed = !next.dropped_tls_files.contains(&file.path);
            self.certificates.facts_of(file).into_iter().filter(move |facts| is_needed || facts.error.is_empty())
        };
        Found {
            began,
            is_complete: false,
            has_untried_command: next.has_untried_command,
            changed_peer_tls: next.changed_peer_tls,
            certificates: self.certificates.files.iter().flat_map(facts_of).collect(),
            room: paths().filter_map(|path| Some((RealDisk.free_bytes(path)?, text_of(path)))).min(),
            path_without_inodes: paths().find(|path| lacks_inodes(path)).map(|path| text_of(path)),
            log_damage: segments.as_ref().err().filter(|error| error.is_damage()).map(ToString::to_string),
            unusable: folders.chain(unusable_segment(segments)).chain(next.unusable).collect(),
            is_in_memory: self.folders.iter().any(|(_, path)| is_in_memory(path)),
            forces_new_cluster: next.forces_new_cluster,
            peer_port_opening: peer_port::opening(&self.certificates, &self.listen_peer_urls),
        }
    }
}

fn lacks_inodes(folder: &Path) -> bool {
    free_inodes(folder).is_some_and(|free| free < FREE_INODES_MIN)
}

/// A start opens them for writing, to lock them. The loss of a file or of the directory has a finding of its own.
fn unusable_segment(segments: Result<Vec<PathBuf>, WalError>) -> Option<UnusableFile> {
    let (path, error) = match segments {
        Ok(paths) => paths.into_iter().find_map(|path| check_writable(&path).err().map(|error| (path, error)))?,
        Err(WalError::Io { path, source, .. }) => (path, source),
        Err(_) => return None,
    };
    if error.kind() == io::ErrorKind::NotFound { None } else { unusable("the log", &path, Err(error)) }
}

impl Certificates {
    /// If the file can't be used: why not, and the certificate that is still presented in its place.
    fn facts_of(&self, file: &CertificateFile) -> Vec<CertificateFacts> {
        let named = CertificateFacts { flag: file.flag.to_owned(), path: text_of(&file.path), ..Default::default() };
        let paired = file.key.as_ref().map_or(Ok(()), |key| tls::check_pair(&file.path, key));
        let error = match paired.and_then(|()| tls::read_certificates(&file.path)) {
            Ok(certificates) if certificates.is_empty() => "the file has no certificate".to_owned(),
            Ok(certificates) => return Vec::from_iter(first_to_expire(named, &certificates)),
            Err(error) => error.to_string(),
        };
        let acceptor = file.listeners.and_then(|listeners| match listeners {
            Listeners::Clients => self.of_clients.as_ref(),
            Listeners::Peers => self.of_peers.as_ref(),
        });
        let in_use = acceptor.and_then(|acceptor| first_to_expire(named.clone(), &acceptor.certificates_in_use()));
        [CertificateFacts { error, ..named }].into_iter().chain(in_use).collect()
    }
}

fn first_to_expire(named: CertificateFacts, certificates: &[Certificate]) -> Option<CertificateFacts> {
    let first = certificates.iter().min_by_key(|certificate| certificate.not_after().0)?;
    Some(CertificateFacts {
        subject: first.common_name().to_owned(),
        not_before_ms: first.not_before().0.saturating_mul(1000),
        not_after_ms: first.not_after().0.saturating_mul(1000),
        ..named
    })
}

fn text_of(path: &Path) -> String {
    path.display().to_string()
}
