//! Whether the next start could use its configuration file and the files that its settings name.

use config::Config;
use member::startup::options::member_dir;
use proto::quoratepb::UnusableFile;
use rustix::fs::{Access, AtFlags, CWD};
use std::io;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// It does not quote the file, which may hold secrets.
const REFUSED: &str = "a start would refuse its content";
/// The log outputs that are no files.
const STREAMS: [&str; 4] = ["default", "stderr", "stdout", "systemd/journal"];

/// The start of this process.
pub struct Start {
    config: Config,
    /// Files that were unusable at this start. It succeeded without them, so they are not checked.
    unusable_at_start: Vec<PathBuf>,
}

pub struct NextStart {
    pub unusable: Vec<UnusableFile>,
    /// The TLS files that the configuration file no longer names.
    pub dropped_tls_files: Vec<PathBuf>,
    /// What the configuration file says now, if there is one.
    pub forces_new_cluster: Option<bool>,
}

/// The setting that names a file, the file, and whether a start could use it.
type Input = (&'static str, PathBuf, fn(&Path) -> io::Result<()>);

impl Start {
    pub fn new(config: &Config) -> Start {
        // A pipe, such as that of a process substitution, can be read only once.
        let config = Config { file: config.file.clone().filter(|path| path.is_file()), ..config.clone() };
        let is_excused = |(_, path, check): &Input| !path.is_file() || check(path).is_err();
        let unusable_at_start = inputs(&config).into_iter().filter(is_excused).map(|(_, path, _)| path).collect();
        Start { config, unusable_at_start }
    }

    pub fn next(&self) -> NextStart {
        let (mut found, mut reread) = (Vec::new(), None);
        if let Some(file) = &self.config.file {
            let outcome = read_configuration(file).and_then(|config| self.check_directories(reread.insert(config)));
            found.extend(unusable("--config-file", file, outcome));
        }
        let config = reread.as_deref().unwrap_or(&self.config);
        // `files.rs` checks the TLS files that are in use.
        let (in_use, named) = (tls_files(&self.config), tls_files(config));
        let new = named.iter().filter(|path| !in_use.contains(path)).map(|path| input("TLS", path, check_readable));
        let pairs = [&config.client_tls, &config.peer_tls]
            .into_iter()
            .flat_map(|tls| [(&tls.cert, &tls.key), (&tls.client_cert, &tls.client_key)])
            .filter(|(cert, key)| cert.is_file() && key.is_file() && !(in_use.contains(cert) && in_use.contains(key)));
        found.extend(pairs.filter_map(|(cert, key)| unusable("TLS", cert, check_certificate(cert, key))));
        for (setting, path, check) in inputs(config).into_iter().chain(new) {
            let is_special = path.exists() && !path.is_file();
            if !is_special && !self.unusable_at_start.contains(&path) {
                found.extend(unusable(setting, &path, check(&path)));
            }
        }
        NextStart {
            unusable: found,
            dropped_tls_files: in_use.into_iter().filter(|path| !named.contains(path)).collect(),
            forces_new_cluster: reread.map(|config| config.force_new_cluster),
        }
    }

    fn check_directories(&self, next: &Config) -> io::Result<()> {
        let places = |config: &Config| [member_dir(config).db(), config.wal_path()];
        match places(next).into_iter().zip(places(&self.config)).find(|(next, now)| next != now && !next.exists()) {
            Some((next, _)) => Err(io::Error::other(format!("it leads to {}, which does not exist", next.display()))),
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
    let mut all = vec![
        input("--client-crl-file", &config.client_tls.crl, check_revocations),
        input("--peer-crl-file", &config.peer_tls.crl, check_revocations),
        input("the database", member_dir(config).db(), check_creatable),
    ];
    let password = config.automation.root_password_file.iter();
    all.extend(password.map(|path| input("--root-password-file", path, check_password)));
    let policy = config.audit.iter().filter_map(|audit| audit.policy.as_ref());
    all.extend(policy.map(|path| input("--audit-policy", path, check_policy)));
    let checks = config.services.checks.iter();
    all.extend(checks.map(|checks| input("--service-check-trusted-ca-file", &checks.trusted_ca, check_readable)));
    all.extend(config.token_key_files().map(|path| input("--auth-token", path, check_readable)));
    let credentials = config.archive.iter().flat_map(|archive| archivestore::credential_files(&archive.url));
    all.extend(credentials.map(|(setting, path)| input(setting, path, check_readable)));
    let logs = config.log.outputs.iter().filter(|output| !STREAMS.contains(&output.as_str()));
    all.extend(logs.map(|path| input("--log-outputs", path, check_creatable)));
    all.retain(|(_, path, _)| !path.as_os_str().is_empty());
    all
}

fn input(setting: &'static str, path: impl Into<PathBuf>, check: fn(&Path) -> io::Result<()>) -> Input {
    (setting, path.into(), check)
}

fn tls_files(config: &Config) -> Vec<PathBuf> {
    let paths = [&config.client_tls, &config.peer_tls]
        .into_iter()
        .flat_map(|tls| [&tls.cert, &tls.key, &tls.client_cert, &tls.client_key, &tls.trusted_ca]);
    paths.filter(|path| !path.as_os_str().is_empty()).cloned().collect()
}

fn read_configuration(file: &Path) -> io::Result<Box<Config>> {
    // The reason may quote a secret from the file.
    config::from_text(&std::fs::read_to_string(file)?).map_err(|_reason| io::Error::other(REFUSED))
}

fn check_content(file: &Path, is_valid: impl FnOnce() -> bool) -> io::Result<()> {
    check_readable(file)?;
    if is_valid() { Ok(()) } else { Err(io::Error::other(REFUSED)) }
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

fn check_creatable(file: &Path) -> io::Result<()> {
    check_writable(&if file.exists() { file.to_owned() } else { Path::new(".").join(file).with_file_name("") })
}

pub fn check_writable(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS)?)
}

fn check_readable(file: &Path) -> io::Result<()> {
    match io::Read::read(&mut std::fs::File::open(file)?, &mut [0])? {
        0 => Err(io::Error::other("the file is empty")),
        _ => Ok(()),
    }
}
