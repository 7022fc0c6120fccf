//! Lists of actions as one line of text, such as `dns 1,2,3; start 1; wait 500`, so that a failure can be replayed.

use std::fmt;
use std::str::FromStr;

use crate::action::{
    Action, Command, DiskChange, Flags, Loss, MACHINES_MAX, Machine, Machines, Program, Signal, Source, Tool,
};

const PROGRAMS: [(Program, &str); 4] = [
    (Program::Current, "current"),
    (Program::Previous, "previous"),
    (Program::Etcd35, "etcd-3.5"),
    (Program::Etcd37, "etcd-3.7"),
];
const SIGNALS: [(Signal, &str); 4] =
    [(Signal::Stop, "stop"), (Signal::Kill, "kill"), (Signal::Freeze, "freeze"), (Signal::Thaw, "thaw")];
const SOURCES: [(Source, &str); 2] = [(Source::Saved, "saved"), (Source::Staging, "staging")];
const TOOLS: [(Tool, &str); 3] =
    [(Tool::Mirror, "mirror"), (Tool::EtcdMirror, "etcd-mirror"), (Tool::Import, "import")];
const LOSSES: [(Loss, &str); 4] =
    [(Loss::All, "all"), (Loss::Inbound, "inbound"), (Loss::Outbound, "outbound"), (Loss::Large, "large")];
const PAUSES: [(bool, &str); 2] = [(true, "paused"), (false, "unpaused")];

pub fn format_actions(actions: &[Action]) -> String {
    actions.iter().map(Action::to_string).collect::<Vec<_>>().join("; ")
}

pub fn parse_actions(text: &str) -> Result<Vec<Action>, String> {
    let parse = |text: &str| parse_action(text).map_err(|why| format!("the action {:?} {why}", text.trim()));
    text.split(';').filter(|text| !text.trim().is_empty()).map(parse).collect()
}

impl fmt::Display for Action {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Action::Start(machine) => write!(out, "start {machine}"),
            Action::Bootstrap(program, machines) => {
                write!(out, "bootstrap {} {}", word(&PROGRAMS, program), list(machines))
            }
            Action::Force(machine) => write!(out, "force {machine}"),
            Action::Signal(signal, machine) => write!(out, "{} {machine}", word(&SIGNALS, signal)),
            Action::Flags(machine, flags) => {
                write!(out, "flags {machine}")?;
                flags.iter().try_for_each(|(name, value)| write!(out, " {name}={value}"))
            }
            Action::ClusterSize(size) => write!(out, "cluster-size {size}"),
            Action::MoveArchive => out.write_str("move-archive"),
            Action::Upgrade(machine) => write!(out, "upgrade {machine}"),
            Action::Downgrade(machine) => write!(out, "downgrade {machine}"),
            Action::Rename(machine, host) => write!(out, "rename {machine} {host}"),
            Action::Disk(DiskChange::Wipe(machine)) => write!(out, "wipe {machine}"),
            Action::Disk(DiskChange::Damage(machine, seed)) => write!(out, "damage {machine} {seed}"),
            Action::Disk(DiskChange::Clone { from, to }) => write!(out, "clone {from} {to}"),
            Action::Disk(DiskChange::Swap(first, second)) => write!(out, "swap {first} {second}"),
            Action::Disk(DiskChange::Backup(machine)) => write!(out, "backup {machine}"),
            Action::Disk(DiskChange::RollBack(machine)) => write!(out, "roll-back {machine}"),
            Action::Disk(DiskChange::Restore(source, machines)) => {
                write!(out, "restore {} {}", word(&SOURCES, source), list(machines))
            }
            Action::Dns(machines) => write!(out, "dns {}", list(machines)),
            Action::Ipv6(machines) => write!(out, "ipv6 {}", list(machines)),
            Action::Partition(machines) => write!(out, "partition {}", list(machines)),
            Action::Impair(loss, machines) => write!(out, "impair {} {}", word(&LOSSES, loss), list(machines)),
            Action::FollowDoctor => out.write_str("follow-doctor"),
            Action::Command(Command::SetSize(size)) => write!(out, "set-size {size}"),
            Action::Command(Command::Pause) => out.write_str("pause"),
            Action::Command(Command::Resume) => out.write_str("resume"),
            Action::Command(Command::Remove(machine)) => write!(out, "remove {machine}"),
            Action::Command(Command::SaveSnapshot) => out.write_str("save"),
            Action::Command(Command::DeleteAll) => out.write_str("delete-all"),
            Action::Command(Command::CopyKeys { tool, is_paused }) => {
                write!(out, "copy {} {}", word(&TOOLS, tool), word(&PAUSES, is_paused))
            }
            Action::Wait(millis) => write!(out, "wait {millis}"),
            Action::Settle => out.write_str("settle"),
        }
    }
}

fn parse_action(text: &str) -> Result<Action, String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    Ok(match words[..] {
        ["start", one] => Action::Start(machine(one)?),
        ["bootstrap", program, all] => Action::Bootstrap(value(&PROGRAMS, program)?, machines(all)?),
        ["force", one] => Action::Force(machine(one)?),
        [signal @ ("stop" | "kill" | "freeze" | "thaw"), one] => {
            Action::Signal(value(&SIGNALS, signal)?, machine(one)?)
        }
        ["flags", one, ref pairs @ ..] => Action::Flags(machine(one)?, flags(pairs)?),
        ["cluster-size", size] => Action::ClusterSize(number(size)?),
        ["move-archive"] => Action::MoveArchive,
        ["upgrade", one] => Action::Upgrade(machine(one)?),
        ["downgrade", one] => Action::Downgrade(machine(one)?),
        ["rename", one, host] => Action::Rename(machine(one)?, machine(host)?),
        ["wipe", one] => Action::Disk(DiskChange::Wipe(machine(one)?)),
        ["damage", one, seed] => Action::Disk(DiskChange::Damage(machine(one)?, number(seed)?)),
        ["clone", from, to] => Action::Disk(DiskChange::Clone { from: machine(from)?, to: machine(to)? }),
        ["swap", first, second] => Action::Disk(DiskChange::Swap(machine(first)?, machine(second)?)),
        ["backup", one] => Action::Disk(DiskChange::Backup(machine(one)?)),
        ["roll-back", one] => Action::Disk(DiskChange::RollBack(machine(one)?)),
        ["restore", source, all] => Action::Disk(DiskChange::Restore(value(&SOURCES, source)?, machines(all)?)),
        ["dns", all] => Action::Dns(machines(all)?),
        ["ipv6", all] => Action::Ipv6(machines(all)?),
        ["partition", all] => Action::Partition(machines(all)?),
        ["impair", loss, all] => Action::Impair(value(&LOSSES, loss)?, machines(all)?),
        ["follow-doctor"] => Action::FollowDoctor,
        ["set-size", size] => Action::Command(Command::SetSize(number(size)?)),
        ["pause"] => Action::Command(Command::Pause),
        ["resume"] => Action::Command(Command::Resume),
        ["remove", one] => Action::Command(Command::Remove(machine(one)?)),
        ["save"] => Action::Command(Command::SaveSnapshot),
        ["delete-all"] => Action::Command(Command::DeleteAll),
        ["copy", tool, pause] => {
            Action::Command(Command::CopyKeys { tool: value(&TOOLS, tool)?, is_paused: value(&PAUSES, pause)? })
        }
        ["wait", millis] => Action::Wait(number(millis)?),
        ["settle"] => Action::Settle,
        _ => return Err("is unknown, or has a wrong number of arguments".to_owned()),
    })
}

pub(crate) fn word<T: PartialEq>(table: &[(T, &'static str)], wanted: &T) -> &'static str {
    table.iter().find(|(value, _)| value == wanted).map(|(_, word)| *word).expect("the table has every value")
}

pub(crate) fn value<T: Copy>(table: &[(T, &str)], wanted: &str) -> Result<T, String> {
    let found = table.iter().find(|(_, word)| *word == wanted);
    found.map(|(value, _)| *value).ok_or_else(|| format!("has the unknown word {wanted:?}"))
}

pub(crate) fn list(machines: &Machines) -> String {
    if machines.is_empty() {
        return "none".to_owned();
    }
    machines.iter().map(Machine::to_string).collect::<Vec<_>>().join(",")
}

pub(crate) fn number<T: FromStr>(text: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("has {text:?} in place of a number"))
}

pub(crate) fn machine(text: &str) -> Result<Machine, String> {
    let machine = number(text)?;
    let exists = (1..=MACHINES_MAX).contains(&machine);
    if exists { Ok(machine) } else { Err(format!("names a machine outside 1 to {MACHINES_MAX}")) }
}

pub(crate) fn machines(text: &str) -> Result<Machines, String> {
    if text == "none" { Ok(Machines::new()) } else { text.split(',').map(machine).collect() }
}

fn flags(pairs: &[&str]) -> Result<Flags, String> {
    let flag = |pair: &&str| {
        let (name, value) = pair.split_once('=').ok_or_else(|| format!("has {pair:?} in place of NAME=VALUE"))?;
        Ok((name.to_owned(), value.to_owned()))
    };
    pairs.iter().map(flag).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::{Abilities, generate};

    #[test]
    fn generated_actions_survive_their_text() {
        for seed in 0..500 {
            let actions = generate(seed, &Abilities::sample());
            assert_eq!(parse_actions(&format_actions(&actions)), Ok(actions));
        }
    }

    #[test]
    fn wrong_actions_are_refused() {
        for text in ["start", "start 0", "start 9", "dns 1,,2", "flags 1 pre-vote", "copy rsync paused", "reboot 1"] {
            assert!(parse_actions(text).is_err(), "{text}");
        }
    }
}
