//! Loads the [`Config`] from arguments, variables and files. On failure, says how the program must exit.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use gotext::io_error_text as go_io_text;
use state::Version;
use wal::MemberDir;

use super::flags;
use super::flags::renamed_flags;
use super::flags::settings::Settings;
use super::sources::quoted::{self, Quoted};
use super::sources::wrappers::WrapperVariables;
use super::sources::{env, file, goflag, host, misplaced};
use super::{Config, ConfigError, LogConfig, build, number, validate};

/// The level of a log message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    Info,
    Warn,
}

/// A log message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    pub severity: Severity,
    pub message: String,
    pub fields: Vec<(&'static str, String)>,
}

impl Notice {
    pub fn new(severity: Severity, message: impl Into<String>) -> Notice {
        Notice { severity, message: message.into(), fields: Vec::new() }
    }

    pub fn with(mut self, name: &'static str, value: &str) -> Notice {
        self.fields.push((name, value.to_owned()));
        self
    }
}

/// How the program must exit if the start fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Prints a line and the usage to stderr; exit code 2.
    Usage(String),
    /// Prints a line to stderr; exit code 1.
    Plain(String),
    /// Prints a line to stderr; exit code 2, as for a panic in etcd.
    Panic(String),
    /// Logs warnings; exit code 1.
    Verify(Vec<Notice>),
}

impl Failure {
    /// An error in flags, variables or the file.
    pub fn verify(error: impl ToString) -> Failure {
        Failure::Verify(vec![Notice::new(Severity::Warn, "failed to verify flags").with("error", &error.to_string())])
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Failure {
        Failure::verify(error)
    }
}

/// What the command line requests.
#[derive(Clone, Debug, PartialEq)]
pub enum Loaded {
    /// Print the usage to stderr and the flags to stdout.
    Help,
    Version,
    /// Start the server. Log the notices after its first message.
    Run(Box<Config>, Vec<Notice>),
}

/// The outside world, replaced in tests: files, log outputs, the routing table.
pub trait Source {
    fn read(&mut self, path: &str) -> io::Result<String>;
    /// Opens the log outputs. Later messages go there.
    fn open_log(&mut self, log: &LogConfig) -> Result<(), ConfigError>;
    /// Fails if a value must not be used or logged. `origin` names its variable or key. Arguments were checked before.
    fn check_value(&mut self, _origin: &str, _flag: &str, _value: &str) -> Result<(), ConfigError> {
        Ok(())
    }
    /// See [`host::default_host`].
    fn default_host(&mut self) -> Option<std::net::IpAddr> {
        host::default_host()
    }
    /// Reports whether the directory has the data or the log of a member.
    fn has_data(&mut self, dir: &Path) -> bool {
        quoted::has_data(dir)
    }
    /// See [`datadir::boot::stored_version`].
    fn stored_version(&mut self, dir: &MemberDir) -> Option<Version> {
        let disk: Arc<dyn disk::Disk> = Arc::new(disk::RealDisk);
        datadir::boot::stored_version(&disk, dir)
    }
}

/// A source for tests that finds no configuration file and opens no log.
pub struct NoFiles;

impl Source for NoFiles {
    fn read(&mut self, _: &str) -> io::Result<String> {
        Err(io::ErrorKind::NotFound.into())
    }

    fn open_log(&mut self, _: &LogConfig) -> Result<(), ConfigError> {
        Ok(())
    }
}

/// Loads the configuration from the arguments, without the program's name, and the environment variables. The notices
/// must be logged before the result is handled, even if it is an error.
pub fn load(
    args: &[String],
    variables: &[(String, String)],
    source: &mut dyn Source,
) -> (Vec<Notice>, Result<Loaded, Failure>) {
    let mut notices = Vec::new();
    let loaded = read(args, variables, source, &mut notices);
    (notices, loaded)
}

/// What a start with a configuration file of this text would use, or why it would fail.
pub fn from_text(text: &str) -> Result<Box<Config>, String> {
    dry_run(text, &["--config-file=etcd.yml".to_owned()], &[], None)
}

/// Like [`from_text`], for a start with these arguments and variables, on a directory with this cluster version.
pub fn dry_run(
    text: &str,
    args: &[String],
    variables: &[(String, String)],
    version: Option<Version>,
) -> Result<Box<Config>, String> {
    struct DryRun<'a>(&'a str, Option<Version>);

    impl Source for DryRun<'_> {
        fn read(&mut self, _: &str) -> io::Result<String> {
            Ok(self.0.to_owned())
        }

        fn open_log(&mut self, _: &LogConfig) -> Result<(), ConfigError> {
            Ok(())
        }

        fn stored_version(&mut self, _: &MemberDir) -> Option<Version> {
            self.1
        }
    }

    match load(args, variables, &mut DryRun(text, version)).1 {
        Ok(Loaded::Run(config, _)) => Ok(config),
        Ok(Loaded::Help | Loaded::Version) => unreachable!("only flags ask for these"),
        Err(Failure::Usage(line) | Failure::Plain(line) | Failure::Panic(line)) => Err(line),
        Err(Failure::Verify(notices)) => {
            let values = notices.into_iter().flat_map(|notice| notice.fields).map(|(_, value)| value);
            Err(values.collect::<Vec<_>>().join("; "))
        }
    }
}

/// The keys in a configuration file of this text that a start would ignore.
pub fn unknown_keys(text: &str) -> Vec<String> {
    file::apply(text, &mut Settings::defaults()).unwrap_or_default()
}

fn read(
    args: &[String],
    variables: &[(String, String)],
    source: &mut dyn Source,
    notices: &mut Vec<Notice>,
) -> Result<Loaded, Failure> {
    let mut settings = Settings::defaults();
    let rest = match goflag::parse(args, &mut settings) {
        Ok(rest) => rest,
        Err(goflag::Stop::Help) => return Ok(Loaded::Help),
        Err(goflag::Stop::Usage(line)) => return Err(Failure::Usage(line)),
    };
    if let Some(arg) = rest.first() {
        return Err(Failure::verify(format!("{} is not a valid flag", number::quote(arg))));
    }
    if settings.get(flags::VERSION) {
        return Ok(Loaded::Version);
    }
    let wrappers = WrapperVariables::new(variables, &settings);
    check_variables(variables, wrappers, source)?;
    let path = match settings.get(flags::CONFIG_FILE) {
        "" => {
            let variable = variables.iter().find(|(name, _)| name == "ETCD_CONFIG_FILE");
            variable.map_or("", |(_, value)| usertext::trim_env_value(value)).to_owned()
        }
        path => path.to_owned(),
    };
    let mut quoted = Quoted::default();
    if path.is_empty() {
        quoted = Quoted::new(variables, &settings);
        env::apply(variables, wrappers, &mut settings, notices)?;
    } else {
        settings = from_file(&path, &Beside { command_line: &settings, variables, wrappers }, source, notices)?;
    }
    renamed_flags::apply(&mut settings, notices)?;
    let mut config =
        Config { file: (!path.is_empty()).then(|| path.clone().into()), ..build::config(&settings, path.is_empty())? };
    config.automation.wants_auth |= wrappers.ask_for_auth;
    source.open_log(&config.log)?;
    validate::check(&settings, &config, notices)?;
    Ok(run(config, &quoted, source))
}

/// What is given beside a configuration file.
struct Beside<'a> {
    command_line: &'a Settings,
    variables: &'a [(String, String)],
    wrappers: WrapperVariables,
}

/// With a file, no flag or variable has an effect, except `--compat-version`.
fn from_file(
    path: &str,
    beside: &Beside<'_>,
    source: &mut dyn Source,
    notices: &mut Vec<Notice>,
) -> Result<Settings, Failure> {
    let text = source.read(path).map_err(|e| {
        let is_open = matches!(e.kind(), io::ErrorKind::IsADirectory | io::ErrorKind::InvalidData);
        let verb = if is_open { "read" } else { "open" };
        Failure::verify(format!("{verb} {path}: {}", go_io_text(&e)))
    })?;
    let mut settings = Settings::defaults();
    if let Some(version) = compat_beside_file(&text, beside, source, notices)? {
        let invalid =
            |why| Failure::verify(format!("invalid value {} for ETCD_COMPAT_VERSION: {why}", number::quote(&version)));
        settings.set(flags::COMPAT_VERSION.index, &version).map_err(invalid)?;
    }
    let unknown = file::apply(&text, &mut settings)?;
    for (index, row) in flags::table::FLAGS.iter().enumerate() {
        let value = settings.text_at(index).unwrap_or_default();
        let origin = format!("{} in the configuration file", row.name);
        source.check_value(&origin, row.name, &value).map_err(|error| Failure::Plain(error.to_string()))?;
    }
    let message = "loaded server configuration, other configuration command line flags and environment variables will be \
                   ignored if provided";
    notices.push(Notice::new(Severity::Info, message).with("path", path));
    notices.extend(unknown.iter().map(|key| unrecognized_key(key)));

    let has_effect = |index: usize| beside.wrappers.unmet_need(index).is_none();
    let given = misplaced::in_file(&text).into_iter().chain(misplaced::in_flags(beside.command_line));
    let given = given.chain(misplaced::in_variables(beside.variables, has_effect));
    let refusals = misplaced::refusals(given, &settings, source.has_data(&data_dir(&settings)));
    if !refusals.is_empty() {
        return Err(Failure::verify(format!(
            "the member would run without a setting that {path} lacks: {}",
            refusals.join("; ")
        )));
    }
    Ok(settings)
}

/// The value of `--compat-version` or its variable, unless the file has its own.
fn compat_beside_file(
    text: &str,
    beside: &Beside<'_>,
    source: &mut dyn Source,
    notices: &mut Vec<Notice>,
) -> Result<Option<String>, Failure> {
    let mut in_file = Settings::defaults();
    file::apply(text, &mut in_file)?;
    if in_file.is_given(flags::COMPAT_VERSION) {
        return Ok(None);
    }
    if beside.command_line.is_given(flags::COMPAT_VERSION) {
        return Ok(Some(beside.command_line.get(flags::COMPAT_VERSION).to_owned()));
    }
    let Some(value) = env::compat_variable(beside.variables) else { return Ok(None) };
    // The packages write the variable when they replace etcd, and a directory may have been upgraded in spite of it.
    let wal_dir = Some(Path::new(in_file.get(flags::WAL_DIR))).filter(|dir| !dir.as_os_str().is_empty());
    let stored = source.stored_version(&MemberDir::new(&data_dir(&in_file), wal_dir));
    if let Some(stored) =
        stored.filter(|stored| value.parse().is_ok_and(|wanted: Version| wanted < stored.minor_line()))
    {
        let message = "ignored ETCD_COMPAT_VERSION, because the data directory already has a later version";
        notices.push(
            Notice::new(Severity::Warn, message).with("value", value).with("cluster-version", &stored.to_string()),
        );
        return Ok(None);
    }
    Ok(Some(value.to_owned()))
}

fn data_dir(settings: &Settings) -> PathBuf {
    match settings.get(flags::DATA_DIR) {
        "" => default_data_dir(settings.get(flags::NAME)),
        given => given.into(),
    }
}

fn default_data_dir(name: &str) -> PathBuf {
    format!("{name}.etcd").into()
}

/// etcd ignores these keys silently.
pub(super) fn unrecognized_key(key: &str) -> Notice {
    Notice::new(Severity::Warn, "unrecognized key in the configuration file").with("key", key)
}

/// Applies the defaults that depend on other values, and collects the notices about them.
fn run(mut config: Config, quoted: &Quoted, source: &mut dyn Source) -> Loaded {
    let mut later = Vec::new();
    build::advertise_default_host(&mut config, source, &mut later);
    build::name_initial_cluster(&mut config);
    let follows_name = config.data_dir.as_os_str().is_empty();
    if follows_name {
        config.data_dir = default_data_dir(&config.name);
        let message = "'data-dir' was empty; using default";
        later.push(Notice::new(Severity::Warn, message).with("data-dir", &config.data_dir.to_string_lossy()));
    }
    quoted.keep(&mut config, follows_name, source, &mut later);
    Loaded::Run(Box::new(config), later)
}

/// Variables without effect are not checked: the script of an image may take a key from `ETCD_KEY`.
fn check_variables(
    variables: &[(String, String)],
    wrappers: WrapperVariables,
    source: &mut dyn Source,
) -> Result<(), Failure> {
    for (_, flag) in flags::table::FLAGS.iter().enumerate().filter(|(index, _)| wrappers.unmet_need(*index).is_none()) {
        let name = flag.variable();
        if let Some((_, value)) = variables.iter().find(|(given, _)| *given == name) {
            let checked = source.check_value(&name, flag.name, usertext::trim_env_value(value));
            checked.map_err(|error| Failure::Plain(error.to_string()))?;
        }
    }
    Ok(())
}
