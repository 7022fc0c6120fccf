//! The program `etcd`: reads the settings, reports errors in them, serves, and ends with etcd's exit codes.

mod packages;
mod proxy;
mod remedy;

use std::io::{self, Write};
use std::process::ExitCode;

use auth::TokenOptions;
use config::{Config, ConfigError, Failure, Loaded, LogConfig, Notice, ProxyMode, Source};
use discovery::DiscoveryError;
use member::startup::data_dir::{self, DataDir};
use runtime::exit;
use serve::{Ended, ServeError};
use sockets::SecurityError;
use telemetry::logging::{self, Sinks, lines};

/// Runs the program with the arguments and variables of this process.
pub fn main() -> ExitCode {
    os::signal::terminate_as_pid_1();
    os::memory::limit_retained_memory(os::memory::limit_bytes());
    exit::ignore_user_signal();
    if let Err(line) = failpoint::start() {
        to_stdout(&format!("{line}\n"));
        std::process::exit(exit::FAILURE);
    }
    let args: Vec<String> = std::env::args_os().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let args = args.get(1..).unwrap_or_default();
    let variables: Vec<(String, String)> = std::env::vars_os()
        .map(|(name, value)| (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned()))
        .collect();
    if let Err(refusal) = cli::secrets::check_arguments(args) {
        fail(Failure::Plain(refusal), &[]);
    }
    if args.first().is_some_and(|arg| proxy::names().any(|name| name == arg)) {
        return proxy::main();
    }
    if let Some(text) = packages::output(args) {
        to_stdout(&text);
        return ExitCode::SUCCESS;
    }
    let mut environment = Environment::default();
    let (notices, loaded) = config::load(args, &variables, &mut environment);
    match loaded {
        Ok(Loaded::Help) => help(),
        Ok(Loaded::Version) => {
            to_stdout(&(config::version_text(env!("CARGO_PKG_VERSION"), buildinfo::commit()) + &buildinfo::line()));
        }
        Ok(Loaded::Run(config, later_notices)) => {
            environment.init(&config);
            log(&notices);
            lines::running(&logging::arguments());
            log(&later_notices);
            warn_of_failpoints(&variables);
            run(&config);
        }
        Err(failure) => fail(failure, &notices),
    }
    ExitCode::SUCCESS
}

/// The file system and the log outputs, as `config` uses them.
#[derive(Default)]
struct Environment {
    sinks: Option<Sinks>,
}

impl Source for Environment {
    fn read(&mut self, path: &str) -> io::Result<String> {
        usertext::decode_text(std::fs::read(path)?).map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))
    }

    fn check_value(&mut self, origin: &str, flag: &str, value: &str) -> Result<(), ConfigError> {
        cli::secrets::check_setting(origin, flag, value).map_err(ConfigError::SecretAsPath)
    }

    fn open_log(&mut self, log: &LogConfig) -> Result<(), ConfigError> {
        self.sinks =
            Some(Sinks::open(&log.outputs, log.rotation).map_err(|error| ConfigError::LogOutput(error.to_string()))?);
        Ok(())
    }
}

impl Environment {
    fn init(&mut self, config: &Config) {
        if let Some(sinks) = self.sinks.take() {
            logging::init(sinks, config.log.level, config.log.format);
        }
    }
}

/// Logs whether this build has failpoints, because failpoints that silently have no effect would be a surprise.
fn warn_of_failpoints(variables: &[(String, String)]) {
    let is_set = |name: &str| variables.iter().any(|(known, value)| known == name && !value.is_empty());
    for name in [failpoint::POINTS_VARIABLE, failpoint::HTTP_VARIABLE].into_iter().filter(|name| is_set(name)) {
        lines::failpoints(name, failpoint::ENABLED);
    }
}

fn run(config: &Config) {
    // The contents of the data directory decide; the flag counts only if the directory is empty.
    let is_proxy = match data_dir::identify_data_dir(&config.data_dir) {
        DataDir::Proxy => true,
        DataDir::Empty => config.proxy.mode != ProxyMode::Off,
        DataDir::Member | DataDir::Both => false,
    };
    if is_proxy {
        return end(config, proxy::v2::serve(config));
    }
    if let Err(error) = config::check_start(config) {
        refuse_flags(error.0);
    }
    if let Err(error) = TokenOptions::of(config) {
        refuse_flags(error.to_string());
    }
    match serve::serve(config) {
        Err(ServeError::Discovery(full)) if full.is_full() && config.proxy.is_fallback => {
            let fields = [("fallback-proxy", "proxy".into()), ("error", full.to_string().into())];
            logging::warn("discovery cluster is full, falling back to proxy", &fields);
            end(config, proxy::v2::serve(config));
        }
        ended => end(config, ended),
    }
}

fn refuse_flags(error: String) -> ! {
    logging::fatal("discovery failed", remedy::FLAGS, &[("error", error.into())])
}

fn end(config: &Config, ended: Result<Ended, ServeError>) {
    match ended {
        Ok(Ended::By(signal)) => exit::exit_by_signal(signal),
        Ok(Ended::Removed) => {}
        Err(ServeError::Discovery(error @ (DiscoveryError::Join(_) | DiscoveryError::ByUrl(_)))) => {
            discovery::log_refusal(config, &error);
            std::process::exit(exit::FAILURE);
        }
        Err(error) => {
            let fields = [("error", error.to_string().into())];
            let message = match error {
                ServeError::Join(_) => "failed to join",
                ServeError::Audit(_) => "failed to start the audit log",
                ServeError::Security(SecurityError::Clients(_)) => "listener failed",
                _ => "discovery failed",
            };
            if matches!(
                error,
                ServeError::Boot(_)
                    | ServeError::Discovery(_)
                    | ServeError::Config(_)
                    | ServeError::Hash(_)
                    | ServeError::Inconsistent(_)
            ) {
                logging::error("bootstrap failed", &fields);
            }
            logging::fatal(message, remedy::of(&error), &fields);
        }
    }
}

fn help() {
    to_stderr(config::usage_text());
    to_stdout(&config::flags_text());
}

/// Reports the failure and ends the process.
fn fail(failure: Failure, notices: &[Notice]) {
    match failure {
        Failure::Usage(line) => {
            to_stderr(&format!("{line}\n{}", config::usage_text()));
            std::process::exit(exit::MISUSE);
        }
        Failure::Plain(line) => {
            to_stderr(&format!("{line}\n"));
            std::process::exit(exit::FAILURE);
        }
        Failure::Panic(line) => {
            to_stderr(&format!("{line}\n"));
            std::process::exit(exit::MISUSE);
        }
        Failure::Verify(lines_of_failure) => {
            log(notices);
            lines::running(&logging::arguments());
            log(&lines_of_failure);
        }
    }
    std::process::exit(exit::FAILURE);
}

fn log(notices: &[Notice]) {
    for notice in notices {
        logging::notice(notice);
    }
}

/// Ignores a failure to write: there is no other place to report it.
fn to_stdout(text: &str) {
    io::stdout().write_all(text.as_bytes()).unwrap_or_default();
}

fn to_stderr(text: &str) {
    io::stderr().write_all(text.as_bytes()).unwrap_or_default();
}
