//! The options that suites share, and their values.

use clap::{Arg, ArgAction, ArgMatches, Command};
use e2e::BoxError;
use std::fmt::Display;
use std::path::PathBuf;
use std::str::FromStr;

/// A suite with the option `--ours`.
pub fn suite(name: &'static str, about: &'static str) -> Command {
    let ours = option("ours", "DIR", "The folder with Quorate's etcd, etcdctl and etcdutl");
    Command::new(name).about(about).arg(ours.required(true))
}

/// `--reference VERSION=DIR`. `releases` says which ones the suite uses.
pub fn reference(releases: &str) -> Arg {
    let help = format!("The folder with the programs of a release of etcd, such as 3.7=/opt/etcd. {releases}");
    Arg::new("reference").long("reference").value_name("VERSION=DIR").help(help).action(ArgAction::Append)
}

/// `--port N`.
pub fn port(default: &'static str) -> Arg {
    option("port", "N", "The first of the ports to use").default_value(default)
}

/// An option with a value.
pub fn option(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value).help(help)
}

/// An option with a number of repetitions. Zero is refused, because such a run would test nothing.
pub fn count(name: &'static str, default: &'static str, help: &'static str) -> Arg {
    let positive = |text: &str| text.parse::<std::num::NonZeroU32>().map(|_| text.to_owned());
    option(name, "N", help).default_value(default).value_parser(positive)
}

/// An option with values that are separated by commas.
pub fn list(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    option(name, value, help).value_delimiter(',')
}

/// An option without a value.
pub fn switch(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).help(help).action(ArgAction::SetTrue)
}

/// `--production`.
pub fn production() -> Arg {
    switch("production", "The members have the settings of `etcdutl init`: TLS, users, autopilot and archive")
}

/// `--seed N`.
pub fn seed() -> Arg {
    option("seed", "N", "Decides the random choices").default_value("1")
}

/// `--seeds N,...`.
pub fn seeds() -> Arg {
    list("seeds", "N,...", "One run with new servers for each seed").default_value("1")
}

/// A release of etcd.
#[derive(Clone, Debug)]
pub struct Reference {
    /// As it was given: `3.7` or `3.5.1`.
    pub version: String,
    pub folder: PathBuf,
}

impl Reference {
    pub fn etcd(&self) -> PathBuf {
        self.folder.join("etcd")
    }

    /// The version for `--compat-version`, such as `3.5`.
    pub fn minor(&self) -> String {
        self.version.split('.').take(2).collect::<Vec<_>>().join(".")
    }

    /// For the names of members, such as `v35`.
    pub fn label(&self) -> String {
        format!("v{}", self.minor().replace('.', ""))
    }
}

/// The values of a suite's options.
pub struct Arguments(ArgMatches);

impl Arguments {
    pub fn new(matches: ArgMatches) -> Arguments {
        Arguments(matches)
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.get_one::<String>(name).map(String::as_str)
    }

    pub fn is_set(&self, switch: &str) -> bool {
        self.0.get_flag(switch)
    }

    /// The value of an option that is required or has a default.
    pub fn value<T: FromStr<Err: Display>>(&self, name: &str) -> Result<T, BoxError> {
        parse(name, self.text(name).ok_or_else(|| format!("--{name} is missing"))?)
    }

    /// The values of a list, or of a repeated option.
    pub fn values<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Vec<T>, BoxError> {
        self.0.get_many::<String>(name).into_iter().flatten().map(|text| parse(name, text)).collect()
    }

    /// The folder with our programs. It is absolute, because some suites run them in other directories.
    pub fn our_folder(&self) -> Result<PathBuf, BoxError> {
        Ok(std::path::absolute(self.value::<PathBuf>("ours")?)?)
    }

    /// Our server.
    pub fn ours(&self) -> Result<PathBuf, BoxError> {
        Ok(self.our_folder()?.join("etcd"))
    }

    pub fn references(&self) -> Result<Vec<Reference>, BoxError> {
        let reference = |text: &String| -> Result<Reference, BoxError> {
            let (version, folder) = text.split_once('=').ok_or("--reference must be VERSION=DIR")?;
            let reference = Reference { version: version.to_owned(), folder: std::path::absolute(folder)? };
            if !reference.etcd().is_file() {
                return Err(format!("--reference {text}: the folder has no etcd").into());
            }
            Ok(reference)
        };
        self.values("reference")?.iter().map(reference).collect()
    }

    /// The reference that was given as this version.
    pub fn reference(&self, version: &str) -> Result<Reference, BoxError> {
        let found = self.references()?.into_iter().find(|reference| reference.version == version);
        found.ok_or_else(|| format!("--reference {version}=DIR is missing").into())
    }
}

fn parse<T: FromStr<Err: Display>>(name: &str, text: &str) -> Result<T, BoxError> {
    text.parse().map_err(|error| format!("--{name} {text}: {error}").into())
}
