//! The command lines of the servers. The real parser reads them, so a new flag reaches the members without being named
//! here.

use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use config::table::{FLAGS, Row, SettingType, Status};
use config::{Config, Loaded, LogConfig, Source};
use operator::{Abilities, DEAD_AFTER, FlagType, Flags, Program, STABLE_AFTER, Setup, StartMode, flag_values};

use super::world::{DATA_DIR, STAGING, client_url, name_of, peer_url};

/// Offers each value of the flag table that the server accepts on its own.
pub fn abilities() -> Abilities {
    let usual = arguments(&joining_setup(1, 3));
    let offer = |row: &Row| {
        let mut values = flag_values(row.name, flag_type(row)).unwrap_or_else(|missing| panic!("{missing}"));
        values.retain(|value| load(&[&usual[..], &[flag(row.name, value)]].concat()).is_some());
        (!values.is_empty()).then(|| (row.name.to_owned(), values))
    };
    let flags = FLAGS.iter().filter(|row| row.status != Status::Hidden).filter_map(offer).collect();
    Abilities { flags, ..Abilities::default() }
}

pub fn joining_setup(host: operator::Machine, cluster_size: usize) -> Setup {
    Setup { program: Program::Current, host, mode: StartMode::Join { cluster_size }, flags: Flags::new() }
}

/// Leaves out the flags that contradict earlier ones.
pub fn config_of(setup: &Setup) -> Config {
    let further: Vec<String> = setup.flags.iter().map(|(name, value)| flag(name, value)).collect();
    let mut accepted = arguments(setup);
    add_accepted(&mut accepted, &further);
    load(&accepted).expect("the usual flags are valid")
}

/// Tries halves, since parsing is slow and few flags contradict others.
fn add_accepted(accepted: &mut Vec<String>, further: &[String]) {
    if load(&[accepted, further].concat()).is_some() {
        accepted.extend_from_slice(further);
    } else if further.len() > 1 {
        let (first, second) = further.split_at(further.len() / 2);
        add_accepted(accepted, first);
        add_accepted(accepted, second);
    }
}

fn flag_type(row: &Row) -> FlagType<'static> {
    use SettingType::{Int, Int64, Uint, Uint32, Uint64};
    match row.kind {
        SettingType::Bool => FlagType::Bool(row.default == "true"),
        Uint | Uint32 | Uint64 | Int | Int64 => FlagType::Number(row.default.parse().expect("a number")),
        SettingType::Duration => {
            let nanos = config::parse_duration(row.default).expect("a duration");
            FlagType::Duration(Duration::from_nanos(nanos as u64))
        }
        SettingType::Choice(choices) => FlagType::Choice(choices),
        _ => FlagType::Text,
    }
}

fn flag(name: &str, value: impl std::fmt::Display) -> String {
    format!("--{name}={value}")
}

fn arguments(setup: &Setup) -> Vec<String> {
    assert_eq!(setup.program, Program::Current, "the simulation has no other program");
    let mut arguments = vec![
        flag("name", name_of(setup.host)),
        flag("data-dir", DATA_DIR),
        flag("advertise-client-urls", client_url(setup.host)),
        flag("initial-advertise-peer-urls", peer_url(setup.host)),
        flag("initial-cluster-token", if setup.host == STAGING { "staging" } else { "production" }),
        flag("autopilot", true),
        flag("autopilot-dead-after", format_args!("{DEAD_AFTER:?}")),
        flag("autopilot-stable-after", format_args!("{STABLE_AFTER:?}")),
    ];
    match setup.mode {
        StartMode::Join { cluster_size } => {
            arguments.extend([flag("join", "http://cluster:2379"), flag("cluster-size", cluster_size)]);
        }
        StartMode::ForceNewCluster => arguments.push(flag("force-new-cluster", true)),
        StartMode::Bootstrap(_) => unreachable!("only etcd starts with --initial-cluster"),
    }
    arguments
}

fn load(arguments: &[String]) -> Option<Config> {
    let (_, Ok(Loaded::Run(config, _))) = config::load(arguments, &[], &mut EmptyMachine) else { return None };
    config::check_start(&config).ok().map(|()| *config)
}

/// Keeps the parser away from the machine that runs the simulation.
struct EmptyMachine;

impl Source for EmptyMachine {
    fn read(&mut self, _: &str) -> io::Result<String> {
        Err(io::ErrorKind::NotFound.into())
    }

    fn open_log(&mut self, _: &LogConfig) -> Result<(), config::ConfigError> {
        Ok(())
    }

    fn default_host(&mut self) -> Option<IpAddr> {
        None
    }

    fn has_data(&mut self, _: &Path) -> bool {
        false
    }
}
