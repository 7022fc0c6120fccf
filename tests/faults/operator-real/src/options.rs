//! The command line.

use std::collections::BTreeMap;
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use operator::Program;

use crate::BoxError;

pub struct Options {
    pub mode: Mode,
    pub generator: Generator,
    pub programs: Programs,
    pub is_production: bool,
    pub first_seed: u64,
    pub extent: Extent,
    pub jobs: usize,
    pub shrink_for: Duration,
}

/// What the seeds generate, and what a replay reads.
#[derive(Clone, Copy)]
pub enum Generator {
    Actions,
    Procedures,
    CanStop,
}

pub enum Mode {
    Seeds,
    Replay(String),
    Upgrade,
    /// One run in this folder. The namespaces exist already.
    Inside(PathBuf),
}

#[derive(Clone, Copy)]
pub enum Extent {
    Seeds(u64),
    Time(Duration),
}

/// The folders with `etcd` and `etcdctl`. Those of the current release and of etcd 3.7 are always present.
#[derive(Clone)]
pub struct Programs(BTreeMap<Program, PathBuf>);

impl Programs {
    pub fn has(&self, program: Program) -> bool {
        self.0.contains_key(&program)
    }

    pub fn path(&self, program: Program, name: &str) -> PathBuf {
        self.0[&program].join(name)
    }

    pub fn others(&self) -> Vec<Program> {
        self.0.keys().copied().filter(|program| *program != Program::Current).collect()
    }

    /// The options that name these folders.
    pub fn arguments(&self) -> Vec<String> {
        let argument = |(program, folder): (&Program, &PathBuf)| {
            let option = match program {
                Program::Current => "--ours",
                Program::Previous => "--previous",
                Program::Etcd35 => "--reference=3.5",
                Program::Etcd37 => "--reference=3.7",
            };
            format!("{option}={}", folder.display())
        };
        self.0.iter().map(argument).collect()
    }
}

fn command() -> Command {
    let option = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let number = |name, help| option(name, "N", help).value_parser(value_parser!(u64));
    let count = |name, help| option(name, "N", help).value_parser(value_parser!(NonZeroU64));
    Command::new("operator-real")
        .about("Lets a careless operator work on clusters of real processes, and checks what they promise")
        .after_help(
            "Needs root, ip, nft and setpriv. A failed run leaves its logs in TMPDIR; with QUORATE_KEEP=1 all do.",
        )
        .args([
            option("ours", "DIR", "The folder with Quorate's etcd, etcdctl and etcdutl").required(true),
            option("reference", "VERSION=DIR", "The folder with etcd 3.7, which is required, or 3.5")
                .action(ArgAction::Append),
            option("previous", "DIR", "The folder with the last release of Quorate"),
            number("from", "The first seed").default_value("1"),
            count("seeds", "The number of seeds").default_value("1"),
            count("minutes", "Begins new seeds for this long, and then expects every kind of event")
                .conflicts_with("seeds"),
            option("jobs", "N", "The number of runs at a time")
                .value_parser(value_parser!(NonZeroUsize))
                .default_value("3"),
            number("shrink-minutes", "The time for shortening the actions of a failure").default_value("4"),
            option("replay", "ACTIONS", "Runs these actions, as a failure has printed them"),
            Arg::new("upgrade")
                .long("upgrade")
                .help("Runs rolling upgrades from the last release, and the way back")
                .action(ArgAction::SetTrue)
                .requires("previous")
                .conflicts_with("replay"),
            Arg::new("procedures")
                .long("procedures")
                .help("Runs what people do to the files, on etcd 3.7 and on Quorate, and compares the results")
                .action(ArgAction::SetTrue)
                .conflicts_with("upgrade"),
            Arg::new("can-stop")
                .long("can-stop")
                .help("Stops and kills members where can-stop and doctor allow it, beside other faults; needs cc")
                .action(ArgAction::SetTrue)
                .conflicts_with_all(["upgrade", "procedures"]),
            Arg::new("production")
                .long("production")
                .help("The members have the settings of `etcdutl init`: TLS, users, autopilot and archive")
                .action(ArgAction::SetTrue),
            option("inside", "DIR", "").hide(true),
        ])
}

impl Options {
    pub fn parse() -> Result<Options, BoxError> {
        let matches = command().get_matches();
        let number = |name: &str| matches.get_one::<u64>(name).copied().ok_or("a default is missing");
        let count = |name: &str| matches.get_one::<NonZeroU64>(name).map(|count| count.get());
        let mode = match (matches.get_one::<String>("inside"), matches.get_one::<String>("replay")) {
            (Some(folder), _) => Mode::Inside(folder.into()),
            (None, Some(text)) => Mode::Replay(text.clone()),
            (None, None) if matches.get_flag("upgrade") => Mode::Upgrade,
            (None, None) => Mode::Seeds,
        };
        let extent = match count("minutes") {
            Some(minutes) => Extent::Time(Duration::from_secs(60 * minutes)),
            None => Extent::Seeds(count("seeds").ok_or("a default is missing")?),
        };
        let generator = match (matches.get_flag("procedures"), matches.get_flag("can-stop")) {
            (true, _) => Generator::Procedures,
            (_, true) => Generator::CanStop,
            _ => Generator::Actions,
        };
        Ok(Options {
            mode,
            generator,
            programs: programs(&matches)?,
            is_production: matches.get_flag("production"),
            first_seed: number("from")?,
            extent,
            jobs: matches.get_one::<NonZeroUsize>("jobs").ok_or("a default is missing")?.get(),
            shrink_for: Duration::from_secs(60 * number("shrink-minutes")?),
        })
    }

    /// The options that a list of actions needs to run in the same way again. `own` are those of its generator.
    pub fn for_replay(&self, own: &[&'static str]) -> Vec<&'static str> {
        own.iter().copied().chain(self.is_production.then_some("--production")).collect()
    }
}

fn programs(matches: &ArgMatches) -> Result<Programs, BoxError> {
    let mut given = Vec::new();
    for (name, program) in [("ours", Program::Current), ("previous", Program::Previous)] {
        given.extend(matches.get_one::<String>(name).map(|folder| (program, folder.as_str())));
    }
    for text in matches.get_many::<String>("reference").into_iter().flatten() {
        given.push(match text.split_once('=') {
            Some(("3.5", folder)) => (Program::Etcd35, folder),
            Some(("3.7", folder)) => (Program::Etcd37, folder),
            _ => return Err(format!("--reference {text} must be 3.5=DIR or 3.7=DIR").into()),
        });
    }
    let mut folders = BTreeMap::new();
    for (program, folder) in given {
        let folder = std::path::absolute(folder)?;
        if !folder.join("etcd").is_file() {
            return Err(format!("{} has no etcd", folder.display()).into());
        }
        folders.insert(program, folder);
    }
    if !folders.contains_key(&Program::Etcd37) {
        return Err("--reference 3.7=DIR is missing; its etcdctl mirrors keys".into());
    }
    Ok(Programs(folders))
}
