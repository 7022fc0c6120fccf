//! Whether the next start could use its configuration file, and the files and addresses that its settings name.

use crate::next_listeners::{has_client_tls, unusable_listener};
use archive_driver::SharedArchiveState;
use archivestore::KeySource;
use config::{ArchiveConfig, AuditOutput, Config};
use member::startup::options::{member_dir, version};
use nonpoison::Mutex;
use os::file_system::check_writable;
use proto::quoratepb::UnusableFile;
use state::{StateReader, Version};
use std::ffi::OsString;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

/// It does not quote the file, which may hold secrets.
const REFUSED: &str = "a start would refuse its content";
/// Stands in place of a path. Only root may see the archive's URL.
const ARCHIVE: &str = "its archive";
/// The log outputs that are no files.
const STREAMS: [&str; 4] = ["default", "stderr", "stdout", "systemd/journal"];

/// The start of this process.
pub struct Start {
    config: Config,
    state: StateReader,
    /// Files that were unusable at this start. It succeeded without them, so they are not checked.
    unusable_at_start: Vec<PathBuf>,
    archive: Option<Arc<SharedArchiveState>>,
    /// What [`credentials`] returned when a store was last opened with them.
    accepted_credentials: Mutex<Vec<Option<Vec<u8>>>>,
}

pub struct NextStart {
    pub unusable: Vec<UnusableFile>,
    /// Whether the start would run a command that nobody has tried.
    pub has_untried_command: bool,
    /// The TLS files that the configuration file no longer names.
    pub dropped_tls_files: Vec<PathBuf>,
    /// What the configuration file says now, if there is one.
    pub forces_new_cluster: Option<bool>,
    /// The configuration file and its TLS settings for peers, if they name other files than those in use. Only the other
    /// members can tell whether they accept them.
    pub changed_peer_tls: Option<(PathBuf, tls::Settings)>,
}

/// The setting that names a file, the file, and whether a start could use it.
type Input = (&'static str, PathBuf, Check);
type Check = fn(&Path) -> io::Result<()>;

impl Start {
    pub fn new(config: &Config, state: StateReader, archive: Option<Arc<SharedArchiveState>>) -> Start {
        // A pipe, such as that of a process substitution, can be read only once.
        let config = Config { file: config.file.clone().filter(|path| path.is_file()), ..config.clone() };
        let is_excused = |(_, path, check): &Input| !path.is_file() || check(path).is_err();
        let unusable_at_start = inputs(&config).into_iter().filter(is_excused).map(|(_, path, _)| path).collect();
        Start { accepted_credentials: Mutex::new(credentials(&config)), config, state, unusable_at_start, archive }
    }

    pub fn next(&self) -> NextStart {
        let (mut found, mut reread) = (Vec::new(), None);
        if let Some(file) = &self.config.file {
            let outcome = read_configuration(file, self.state.view().versions().cluster)
                .and_then(|config| self.check_directories(reread.insert(config)));
            found.extend(unusable("--config-file", file, outcome));
        }
        let config = reread.as_deref().unwrap_or(&self.config);
        // `files.rs` checks the TLS files that are in use.
        let (in_use, named) = (tls_files(&self.config), tls_files(config));
        let new = named.iter().filter(|path| !in_use.contains(path));
        let pairs = tls_pairs(config);
        let check_of = |path: &PathBuf| -> Check {
            if pairs.iter().any(|(_, key)| *key == path) { check_readable } else { check_certificates }
        };
        let new: Vec<Input> = new.map(|path| input("TLS", path, check_of(path))).collect();
        let pairs = pairs
            .into_iter()
            .filter(|(cert, key)| cert.is_file() && key.is_file() && !(in_use.contains(cert) && in_use.contains(key)));
        found.extend(pairs.filter_map(|(cert, key)| unusable("TLS", cert, check_certificate(cert, key))));
        for (setting, path, check) in inputs(config).into_iter().chain(new) {
            if !is_special(&path) && !self.unusable_at_start.contains(&path) {
                found.extend(unusable(setting, &path, check(&path)));
            }
        }
        // These fail too if one of their files is missing, which is the more exact reason.
        if found.is_empty() {
            found.extend(unusable_token_keys(config));
            found.extend(config.archive.iter().filter_map(|next| self.unusable_archive_key(next)));
            found.extend(config.archive.iter().filter_map(|next| self.unusable_store(next)));
        }
        found.extend(unusable_listener(config, &self.config));
        let peer_files = |config: &Config| files_of(&config.peer_tls).map(Clone::clone);
        let has_other_peer_files = peer_files(config) != peer_files(&self.config) && !config.peer_auto_tls;
        NextStart {
            changed_peer_tls: self
                .config
                .file
                .clone()
                .filter(|_| has_other_peer_files)
                .map(|file| (file, config.peer_tls.clone())),
            unusable: found,
            has_untried_command: config.archive.as_ref().is_some_and(|next| self.has_new_key_command(next)),
            dropped_tls_files: in_use.into_iter().filter(|path| !named.contains(path)).collect(),
            forces_new_cluster: reread.map(|config| config.force_new_cluster),
        }
    }

    /// The archiver of this process, if the next start uses the same location.
    fn same_archive(&self, next: &ArchiveConfig) -> Option<&SharedArchiveState> {
        self.config.archive.as_ref().filter(|running| running.url == next.url).and(self.archive.as_deref())
    }

    fn unusable_archive_key(&self, next: &ArchiveConfig) -> Option<UnusableFile> {
        let check_key = |name: Option<String>| match self.same_archive(next) {
            Some(running) if running.key_name != name => {
                Err(io::Error::other("the archive needs another key, or none"))
            }
            _ => Ok(()),
        };
        match &next.key {
            None => unusable("--archive-key-file", Path::new(ARCHIVE), check_key(None)),
            Some(KeySource::File(path)) if is_special(path) => None,
            Some(source @ KeySource::File(path)) => {
                let key = check_readable(path).and_then(|()| source.load().map_err(|_| io::Error::other(REFUSED)));
                unusable("--archive-key-file", path, key.and_then(|key| check_key(Some(key.name()))))
            }
            Some(KeySource::Command(_)) if self.has_new_key_command(next) => None,
            // Everybody may ask for these facts, so they must not run a command. The archiver does that at intervals.
            Some(KeySource::Command(_)) => {
                self.archive.as_ref()?.key_failure()?;
                unusable(
                    "--archive-key-command",
                    Path::new(ARCHIVE),
                    Err(io::Error::other("the command fails, or prints another key")),
                )
            }
        }
    }

    fn has_new_key_command(&self, next: &ArchiveConfig) -> bool {
        let running = self.config.archive.as_ref().and_then(|running| running.key.as_ref());
        matches!(next.key, Some(KeySource::Command(_))) && next.key.as_ref() != running
    }

    fn unusable_store(&self, next: &ArchiveConfig) -> Option<UnusableFile> {
        let contents = credentials(&self.config);
        let outcome = if self.same_archive(next).is_none() {
            // A new location may come with new variables, which this process can't see.
            archivestore::directory_of(&next.url)
                .and_then(|directory| directory.map_or(Ok(()), |_| archivestore::open(&next.url).map(drop)))
        } else if *self.accepted_credentials.lock() == contents {
            // Opening a store takes too long to repeat it with the same inputs.
            Ok(())
        } else {
            archivestore::open(&next.url).map(|_| *self.accepted_credentials.lock() = contents)
        };
        let refused = |_| io::Error::other("a start would refuse this location, or a file with its credentials");
        unusable("--archive-to", Path::new(ARCHIVE), outcome.map_err(refused))
    }

    /// Any other directory lacks the latest writes, even if it is a copy.
    fn check_directories(&self, next: &Config) -> io::Result<()> {
        let places = |config: &Config| [member_dir(config).db(), config.wal_path()];
        let identity = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
        let mut pairs = places(next).into_iter().zip(places(&self.config));
        match pairs.find(|(next, now)| next != now && identity(next).is_none_or(|it| Some(it) != identity(now))) {
            Some((next, _)) => Err(io::Error::other(format!("it leads to {}, which is not in use", next.display()))),
            None => Ok(()),
        }
    }
}

pub fn unusable(setting: &str, path: &Path, outcome: io::Result<()>) -> Option<UnusableFile> {
    let error = gotext::io_error_text(&outcome.err()?);
    Some(UnusableFile { setting: setting.to_owned(), path: path.display().to_string(), error })
}

/// The files that a start opens, without certificates and their keys.
fn inputs(config: &Config) -> Vec<Input> {
    // A start replaces a missing database only by a repair.
    let check_database: Check = if config.automation.repairs_itself { check_creatable } else { check_writable };
    let mut all = vec![
        input("--client-crl-file", &config.client_tls.crl, check_revocations),
        input("--peer-crl-file", &config.peer_tls.crl, check_revocations),
        input("the database", member_dir(config).db(), check_database),
    ];
    let password = config.automation.root_password_file.iter();
    all.extend(password.map(|path| input("--root-password-file", path, check_password)));
    let policy = config.audit.iter().filter_map(|audit| audit.policy.as_ref());
    all.extend(policy.map(|path| input("--audit-policy", path, check_policy)));
    let checks = config.services.checks.iter();
    all.extend(checks.map(|checks| input("--service-check-trusted-ca-file", &checks.trusted_ca, check_certificates)));
    all.extend(config.token_key_files().map(|path| input("--auth-token", path, check_readable)));
    let credentials = config.archive.iter().flat_map(|archive| archivestore::credential_files(&archive.url));
    all.extend(credentials.map(|(setting, path)| input(setting, path, check_readable)));
    let logs = config.log.outputs.iter().filter(|output| !STREAMS.contains(&output.as_str()));
    let check_log: Check = if config.log.rotation.is_some() { check_creatable_with_parents } else { check_creatable };
    all.extend(logs.map(|path| input("--log-outputs", path, check_log)));
    if let Some(AuditOutput::File(path)) = config.audit.as_ref().map(|audit| &audit.output) {
        all.push(input("--audit-log", path, check_creatable_with_parents));
    }
    all.retain(|(_, path, _)| !path.as_os_str().is_empty());
    all
}

fn input(setting: &'static str, path: impl Into<PathBuf>, check: Check) -> Input {
    (setting, path.into(), check)
}

/// Such as a pipe or a device, from which a check could take what the start needs.
fn is_special(path: &Path) -> bool {
    path.exists() && !path.is_file() && !path.is_dir()
}

fn files_of(tls: &tls::Settings) -> [&PathBuf; 5] {
    [&tls.cert, &tls.key, &tls.client_cert, &tls.client_key, &tls.trusted_ca]
}

fn tls_files(config: &Config) -> Vec<PathBuf> {
    let own = &config.automation;
    let for_joining = [&own.join_cert, &own.join_key, &own.join_trusted_ca].into_iter().flatten();
    let paths = [&config.client_tls, &config.peer_tls].into_iter().flat_map(files_of).chain(for_joining);
    paths.filter(|path| !path.as_os_str().is_empty()).cloned().collect()
}

/// The certificates with their keys.
fn tls_pairs(config: &Config) -> Vec<(&PathBuf, &PathBuf)> {
    let for_joining = config.automation.join_cert.as_ref().zip(config.automation.join_key.as_ref());
    let listeners = [&config.client_tls, &config.peer_tls].into_iter();
    listeners.flat_map(|tls| [(&tls.cert, &tls.key), (&tls.client_cert, &tls.client_key)]).chain(for_joining).collect()
}

/// The contents of the files with the archive's credentials.
fn credentials(config: &Config) -> Vec<Option<Vec<u8>>> {
    let files = config.archive.iter().flat_map(|archive| archivestore::credential_files(&archive.url));
    files.filter(|(_, path)| !is_special(path)).map(|(_, path)| std::fs::read(path).ok()).collect()
}

fn unusable_token_keys(config: &Config) -> Option<UnusableFile> {
    let files: Vec<&str> = config.token_key_files().collect();
    if files.iter().any(|file| is_special(Path::new(file))) {
        return None;
    }
    let named = if files.is_empty() { "--auth-token".to_owned() } else { files.join(" and ") };
    unusable("--auth-token", Path::new(&named), auth::TokenKind::check(&config.auth_token).map_err(io::Error::other))
}

/// Flags and variables beside the file can stop a start too, so those of this process count.
fn read_configuration(file: &Path, cluster_version: Option<Version>) -> io::Result<Box<Config>> {
    let text_of = |word: OsString| word.to_string_lossy().into_owned();
    let args = Vec::from_iter(std::env::args_os().skip(1).map(text_of));
    let variables = Vec::from_iter(std::env::vars_os().map(|(name, value)| (text_of(name), text_of(value))));
    let text = usertext::decode_text(std::fs::read(file)?).ok();
    let config = text.and_then(|text| config::dry_run(&text, &args, &variables, cluster_version).ok());
    let fits_data = |config: &Config| cluster_version <= Some(version(config.compat_version));
    let fits_tls = |config: &Config| {
        // Without a listener for TLS, a start leaves the clients' settings alone.
        let is_sound = |tls: &tls::Settings| tls.has_no_cert() || tls.check().is_ok();
        let has_whole_pair = config.automation.join_cert.is_some() == config.automation.join_key.is_some();
        (!has_client_tls(config) || is_sound(&config.client_tls))
            && is_sound(&config.peer_tls)
            && (has_whole_pair || config.automation.join_urls.is_empty())
    };
    let config = config.filter(|config| config::check_start(config).is_ok() && fits_data(config) && fits_tls(config));
    // The reason may quote a secret from the file.
    config.ok_or_else(|| io::Error::other(REFUSED))
}

fn check_content(file: &Path, is_valid: impl FnOnce() -> bool) -> io::Result<()> {
    check_readable(file)?;
    if is_valid() { Ok(()) } else { Err(io::Error::other(REFUSED)) }
}

fn check_certificates(file: &Path) -> io::Result<()> {
    check_content(file, || tls::read_certificates(file).is_ok_and(|found| !found.is_empty()))
}

fn check_revocations(file: &Path) -> io::Result<()> {
    check_content(file, || tls::check_revocations(file).is_ok())
}

fn check_password(file: &Path) -> io::Result<()> {
    check_content(file, || cli::read_password_file("root-password-file", file).is_ok())
}

fn check_policy(file: &Path) -> io::Result<()> {
    check_content(file, || activity::audit_log::read_policy(file).is_ok())
}

fn check_certificate(cert: &Path, key: &Path) -> io::Result<()> {
    tls::check_pair(cert, key).map_err(io::Error::other)?;
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() as i64;
    let certificates = tls::read_certificates(cert).map_err(io::Error::other)?;
    let has_expired = certificates.first().is_some_and(|own| own.not_after().0 < now);
    if has_expired { Err(io::Error::other("the certificate has expired")) } else { Ok(()) }
}

pub fn check_creatable(file: &Path) -> io::Result<()> {
    if file.is_dir() {
        return Err(io::Error::from_raw_os_error(os::errno::EISDIR));
    }
    check_writable(&if file.exists() { file.to_owned() } else { Path::new(".").join(file).with_file_name("") })
}

fn check_creatable_with_parents(file: &Path) -> io::Result<()> {
    let missing = file.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.exists());
    check_creatable(missing.last().unwrap_or(file))
}

fn check_readable(file: &Path) -> io::Result<()> {
    match io::Read::read(&mut std::fs::File::open(file)?, &mut [0])? {
        0 => Err(io::Error::other("the file is empty")),
        _ => Ok(()),
    }
}
