//! Whether the next start could use its configuration file and the files that its settings name.

use config::{Config, ConfigError, Loaded, LogConfig};
use member::startup::options::member_dir;
use proto::quoratepb::UnusableFile;
use rustix::fs::{Access, AtFlags, CWD};
use std::io;
use std::path::{Path, PathBuf};

/// The log outputs that are no files.
const STREAMS: [&str; 4] = ["default", "stderr", "stdout", "systemd/journal"];

/// The start of this process.
pub struct Start {
    config: Config,
    /// Files that were unusable at this start. It succeeded without them, so they are not checked.
    excused: Vec<PathBuf>,
}

pub struct NextStart {
    pub unusable: Vec<UnusableFile>,
    /// Those that the configuration file no longer names.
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
        let excused = inputs(&config).into_iter().filter(is_excused).map(|(_, path, _)| path).collect();
        Start { config, excused }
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
        let new = named
            .iter()
            .filter(|path| !in_use.contains(path))
            .map(|path| -> Input { ("TLS", path.clone(), check_readable) });
        for (setting, path, check) in inputs(config).into_iter().chain(new) {
            let is_special = path.exists() && !path.is_file();
            if !is_special && !self.excused.contains(&path) {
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
    let mut read =
        vec![("--client-crl-file", config.client_tls.crl.clone()), ("--peer-crl-file", config.peer_tls.crl.clone())];
    read.extend(config.automation.root_password_file.clone().map(|path| ("--root-password-file", path)));
    read.extend(config.audit.iter().filter_map(|audit| Some(("--audit-policy", audit.policy.clone()?))));
    read.extend(config.services.checks.iter().map(|it| ("--service-check-trusted-ca-file", it.trusted_ca.clone())));
    read.extend(config.token_key_files().map(|path| ("--auth-token", path.into())));
    read.extend(config.archive.iter().flat_map(|archive| archivestore::credential_files(&archive.url)));
    read.retain(|(_, path)| !path.as_os_str().is_empty());
    let logs = config.log.outputs.iter().filter(|output| !STREAMS.contains(&output.as_str()));
    let written = logs.map(|path| ("--log-outputs", path.into())).chain([("the database", member_dir(config).db())]);
    let read = read.into_iter().map(|(setting, path)| -> Input { (setting, path, check_readable) });
    read.chain(written.map(|(setting, path)| -> Input { (setting, path, check_creatable) })).collect()
}

fn tls_files(config: &Config) -> Vec<PathBuf> {
    let paths = [&config.client_tls, &config.peer_tls]
        .into_iter()
        .flat_map(|tls| [&tls.cert, &tls.key, &tls.client_cert, &tls.client_key, &tls.trusted_ca]);
    paths.filter(|path| !path.as_os_str().is_empty()).cloned().collect()
}

/// The error does not quote the file, which may hold secrets.
fn read_configuration(file: &Path) -> io::Result<Box<Config>> {
    struct DryRun(String);

    impl config::Source for DryRun {
        fn read(&mut self, _: &str) -> io::Result<String> {
            Ok(self.0.clone())
        }

        fn open_log(&mut self, _: &LogConfig) -> Result<(), ConfigError> {
            Ok(())
        }
    }

    let arguments = [format!("--config-file={}", file.display())];
    let (_notices, loaded) = config::load(&arguments, &[], &mut DryRun(std::fs::read_to_string(file)?));
    match loaded {
        Ok(Loaded::Run(config, _)) => Ok(config),
        Ok(Loaded::Help | Loaded::Version) | Err(_) => Err(io::Error::other("a start would refuse its content")),
    }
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
