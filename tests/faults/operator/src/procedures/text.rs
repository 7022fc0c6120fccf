//! Lists of steps as one line of text, such as `write 5; stop 1; delete 1 snap,log refill; start 1; write 1`.

use std::fmt;

use super::step::{Disk, Identity, Launch, Layout, Manner, Part, Placement, Restore, Source, Step, Tools};
use crate::text::{list, machine, machines, number, value, word};

pub const LAYOUTS: [(Layout, &str); 8] = [
    (Layout::Plain, "plain"),
    (Layout::MemberMount, "member-mount"),
    (Layout::MemberLink, "member-link"),
    (Layout::SnapMount, "snap-mount"),
    (Layout::SnapLink, "snap-link"),
    (Layout::LogMount, "log-mount"),
    (Layout::LogLink, "log-link"),
    (Layout::WalDirFlag, "wal-dir"),
];
const LAUNCHES: [(Launch, &str); 3] =
    [(Launch::Usual, "start"), (Launch::Etcd, "start-etcd"), (Launch::Forced, "force")];
const PARTS: [(Part, &str); 7] = [
    (Part::All, "all"),
    (Part::Member, "member"),
    (Part::Snap, "snap"),
    (Part::Log, "log"),
    (Part::Rest, "rest"),
    (Part::Db, "db"),
    (Part::Pages, "pages"),
];
const MANNERS: [(Manner, &str); 3] =
    [(Manner::Replace, "replace"), (Manner::Refill, "refill"), (Manner::Overwrite, "overwrite")];
const TOOLS: [(Tools, &str); 2] = [(Tools::Ours, "our-tools"), (Tools::Etcd, "etcd-tools")];
const SOURCES: [(Source, &str); 3] =
    [(Source::Saved, "saved"), (Source::Copied, "copied"), (Source::InPlace, "in-place")];
const IDENTITIES: [(Identity, &str); 3] =
    [(Identity::SameToken, "same-token"), (Identity::NewToken, "new-token"), (Identity::Bumped, "bumped")];
const DISKS: [(Disk, &str); 4] =
    [(Disk::Full, "full"), (Disk::Tight, "tight"), (Disk::ReadOnly, "read-only"), (Disk::Sound, "sound")];

pub fn format_steps(steps: &[Step]) -> String {
    steps.iter().map(Step::to_string).collect::<Vec<_>>().join("; ")
}

pub fn parse_steps(text: &str) -> Result<Vec<Step>, String> {
    let parse = |text: &str| parse_step(text).map_err(|why| format!("the step {:?} {why}", text.trim()));
    text.split(';').filter(|text| !text.trim().is_empty()).map(parse).collect()
}

impl Step {
    /// The name under which a report counts this step.
    pub fn kind(&self) -> String {
        let text = self.to_string();
        let words: Vec<&str> = text.split(' ').collect();
        match self {
            Step::Layout(_) => text,
            Step::Disk(..) | Step::Restore(..) => format!("{} {}", words[0], words[2]),
            Step::PutBack(..) | Step::Delete(..) => format!("{} {}", words[0], words[3]),
            _ => words[0].to_owned(),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        let join = |parts: &[Part]| parts.iter().map(|part| word(&PARTS, part)).collect::<Vec<_>>().join(",");
        match self {
            Step::ThreeMembers => write!(out, "three-members"),
            Step::Layout(layout) => write!(out, "layout {}", word(&LAYOUTS, layout)),
            Step::FrequentSnapshots => write!(out, "frequent-snapshots"),
            Step::Write(count) => write!(out, "write {count}"),
            Step::TryWrite => write!(out, "try-write"),
            Step::Flush => write!(out, "flush"),
            Step::Wait(millis) => write!(out, "wait {millis}"),
            Step::Start(all, launch) => write!(out, "{} {}", word(&LAUNCHES, launch), list(all)),
            Step::Stop(all) => write!(out, "stop {}", list(all)),
            Step::Kill(all) => write!(out, "kill {}", list(all)),
            Step::Rejoin(one) => write!(out, "rejoin {one}"),
            Step::Copy(all, parts) => write!(out, "copy {} {}", list(all), join(parts)),
            Step::PutBack(all, parts, manner) => {
                write!(out, "put-back {} {} {}", list(all), join(parts), word(&MANNERS, manner))
            }
            Step::Delete(all, parts, manner) => {
                write!(out, "delete {} {} {}", list(all), join(parts), word(&MANNERS, manner))
            }
            Step::Borrow(from, to, manner) => write!(out, "borrow {from} {to} {}", word(&MANNERS, manner)),
            Step::Zero(one) => write!(out, "zero {one}"),
            Step::Flip(one) => write!(out, "flip {one}"),
            Step::Save(one, tools) => write!(out, "save {one} {}", word(&TOOLS, tools)),
            Step::Restore(all, Restore { source, identity, placement, tools }) => {
                let placement = match placement {
                    Placement::Direct => "direct",
                    Placement::Copied(manner) => word(&MANNERS, manner),
                };
                let (source, identity) = (word(&SOURCES, source), word(&IDENTITIES, identity));
                write!(out, "restore {} {source} {identity} {placement} {}", list(all), word(&TOOLS, tools))
            }
            Step::Defragment(all, tools) => write!(out, "defragment {} {}", list(all), word(&TOOLS, tools)),
            Step::Inspect(tools) => write!(out, "inspect {}", word(&TOOLS, tools)),
            Step::MoveAway(all) => write!(out, "move-away {}", list(all)),
            Step::MoveBack(all) => write!(out, "move-back {}", list(all)),
            Step::Relocate(all) => write!(out, "relocate {}", list(all)),
            Step::Disk(all, disk) => write!(out, "disk {} {}", list(all), word(&DISKS, disk)),
        }
    }
}

fn parse_step(text: &str) -> Result<Step, String> {
    let split = |parts: &str| parts.split(',').map(|part| value(&PARTS, part)).collect::<Result<Vec<_>, _>>();
    let words: Vec<&str> = text.split_whitespace().collect();
    Ok(match words[..] {
        ["three-members"] => Step::ThreeMembers,
        ["layout", layout] => Step::Layout(value(&LAYOUTS, layout)?),
        ["frequent-snapshots"] => Step::FrequentSnapshots,
        ["write", count] => Step::Write(number(count)?),
        ["try-write"] => Step::TryWrite,
        ["flush"] => Step::Flush,
        ["wait", millis] => Step::Wait(number(millis)?),
        [launch @ ("start" | "start-etcd" | "force"), all] => Step::Start(machines(all)?, value(&LAUNCHES, launch)?),
        ["stop", all] => Step::Stop(machines(all)?),
        ["kill", all] => Step::Kill(machines(all)?),
        ["rejoin", one] => Step::Rejoin(machine(one)?),
        ["copy", all, parts] => Step::Copy(machines(all)?, split(parts)?),
        ["put-back", all, parts, manner] => Step::PutBack(machines(all)?, split(parts)?, value(&MANNERS, manner)?),
        ["delete", all, parts, manner] => Step::Delete(machines(all)?, split(parts)?, value(&MANNERS, manner)?),
        ["borrow", from, to, manner] => Step::Borrow(machine(from)?, machine(to)?, value(&MANNERS, manner)?),
        ["zero", one] => Step::Zero(machine(one)?),
        ["flip", one] => Step::Flip(machine(one)?),
        ["save", one, tools] => Step::Save(machine(one)?, value(&TOOLS, tools)?),
        ["restore", all, source, identity, placement, tools] => {
            let placement = match placement {
                "direct" => Placement::Direct,
                manner => Placement::Copied(value(&MANNERS, manner)?),
            };
            let (source, identity) = (value(&SOURCES, source)?, value(&IDENTITIES, identity)?);
            Step::Restore(machines(all)?, Restore { source, identity, placement, tools: value(&TOOLS, tools)? })
        }
        ["defragment", all, tools] => Step::Defragment(machines(all)?, value(&TOOLS, tools)?),
        ["inspect", tools] => Step::Inspect(value(&TOOLS, tools)?),
        ["move-away", all] => Step::MoveAway(machines(all)?),
        ["move-back", all] => Step::MoveBack(machines(all)?),
        ["relocate", all] => Step::Relocate(machines(all)?),
        ["disk", all, disk] => Step::Disk(machines(all)?, value(&DISKS, disk)?),
        _ => return Err("is unknown".to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::procedures::generate;

    #[test]
    fn generated_steps_survive_their_text() {
        for seed in 0..500 {
            let steps = generate(seed);
            assert_eq!(parse_steps(&format_steps(&steps)), Ok(steps));
        }
    }
}
