//! What a row of the table consists of.
//!
//! A command is run by `bash -euo pipefail` in the root of the repository, with the variables of `tests/environment`.
//! It may contain these placeholders, each of which implies its need:
//!
//! | placeholder | stands for |
//! |---|---|
//! | `{checked}`, `{release}` and the like | the folder with the programs of that [`Build`] |
//! | `{3.4}`, `{3.5.1}`, `{3.5}`, `{3.6}`, `{3.7}` | `--reference VERSION=DIR` for that release of etcd |
//! | `{previous}` | `--previous DIR` for the last release of Quorate |
//! | `{cache}` | the folder that `tests/install` fills |
//! | `{xtask}` | this program |
//!
//! A long form takes its seeds from the function `seeds` of `tests/environment`, so that each night tries others.

use super::cost::Costs;
use std::fmt;

pub struct Suite {
    pub name: &'static str,
    proves: &'static str,
    needs: &'static [Need],
    short: Option<Form>,
    /// If absent, a full run uses the short form.
    full: Option<Form>,
    pub tier: Tier,
    /// Its log is a summary, which is printed also if it passes.
    pub shows_log: bool,
}

/// When a suite runs without being named.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tier {
    Always,
    /// For a commit, it runs only if [`super::outer`] chooses it. These files and directories are its sources.
    Outer(&'static [&'static str]),
    ByName,
}

pub struct Form {
    /// `short` or `full`.
    pub kind: &'static str,
    pub load: Load,
    pub command: &'static str,
}

/// What may run beside a suite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// Its servers have timeouts, so it starts only when there is room for its measured use of the CPU.
    Shared,
    /// It only computes and has no deadlines, so it runs at low priority in the gaps that the others leave.
    Background,
    /// It measures time, so no suite runs beside it, and it has priority over other programs.
    Alone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Built(Build),
    /// A part of `tests/install`.
    Installed(&'static str),
    /// A program in `PATH`.
    Program(&'static str),
    /// A file or a folder; a relative path begins at the root of the repository.
    File(&'static str),
    /// Root, with the right to make namespaces.
    Root,
    /// Temporary files on a real disk. Other suites keep them in memory, because a compiler can stall the disk for
    /// seconds, which costs a cluster its leader.
    Disk,
    /// Cargo may download crates, so the suite gets no network namespace.
    Registry,
    /// Cargo's lock on `target/debug`. Such suites run one after the other.
    CargoLock,
}

/// Each build is a row of the table too, which runs if another one needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Build {
    /// The build of `cargo test`.
    Debug,
    /// Optimised, with the assertions, overflow checks and failpoints of the debug build.
    Checked,
    /// Linked like the programs that are shipped, so that the short forms can test packages without a release build.
    CheckedStatic,
    Release,
    /// The programs as they are shipped.
    Static,
    /// Static too, but not optimised.
    Arm64,
}

impl Build {
    pub const ALL: [Build; 6] =
        [Build::Debug, Build::Checked, Build::CheckedStatic, Build::Release, Build::Static, Build::Arm64];

    pub fn row(self) -> &'static str {
        match self {
            Build::Debug => "build-debug",
            Build::Checked => "build-checked",
            Build::CheckedStatic => "build-checked-static",
            Build::Release => "build-release",
            Build::Static => "build-static",
            Build::Arm64 => "build-arm64",
        }
    }

    pub fn placeholder(self) -> &'static str {
        match self {
            Build::Debug => "{debug}",
            Build::Checked => "{checked}",
            Build::CheckedStatic => "{checked-static}",
            Build::Release => "{release}",
            Build::Static => "{static}",
            Build::Arm64 => "{arm64}",
        }
    }
}

/// A release of etcd that `tests/install` provides.
pub struct Reference {
    pub placeholder: &'static str,
    /// The folder in the cache.
    pub folder: &'static str,
    part: &'static str,
}

/// The newest release of each minor version defines the correct behaviour. 3.4.23 and 3.5.1 stand for members that
/// nobody has updated.
pub const REFERENCES: [Reference; 5] = [
    Reference { placeholder: "{3.4}", folder: "etcd-3.4", part: "etcd-3.4" },
    Reference { placeholder: "{3.5.1}", folder: "etcd-3.5.1", part: "python" },
    Reference { placeholder: "{3.5}", folder: "references/3.5", part: "references" },
    Reference { placeholder: "{3.6}", folder: "references/3.6", part: "references" },
    Reference { placeholder: "{3.7}", folder: "references/3.7", part: "references" },
];

pub fn suite(name: &'static str, proves: &'static str) -> Suite {
    Suite { name, proves, needs: &[], short: None, full: None, tier: Tier::Always, shows_log: false }
}

impl Suite {
    pub fn needs(self, needs: &'static [Need]) -> Suite {
        Suite { needs, ..self }
    }

    pub fn short(self, load: Load, command: &'static str) -> Suite {
        Suite { short: Some(Form { kind: "short", load, command }), ..self }
    }

    pub fn full(self, load: Load, command: &'static str) -> Suite {
        Suite { full: Some(Form { kind: "full", load, command }), ..self }
    }

    pub fn outer(self, sources: &'static [&'static str]) -> Suite {
        Suite { tier: Tier::Outer(sources), ..self }
    }

    pub fn shows_log(self) -> Suite {
        Suite { shows_log: true, ..self }
    }

    /// Leaves it out of runs that don't name it.
    pub fn only_by_name(self) -> Suite {
        Suite { tier: Tier::ByName, ..self }
    }

    /// The needs that the row names, and those that the placeholders of this form imply.
    pub fn needs_of(&self, form: &Form) -> Vec<Need> {
        let builds = Build::ALL.map(|build| (build.placeholder(), Need::Built(build)));
        let references = REFERENCES.map(|reference| (reference.placeholder, Need::Installed(reference.part)));
        let mut needs = self.needs.to_vec();
        let previous = ("{previous}", Need::Installed("previous"));
        for (placeholder, need) in builds.into_iter().chain(references).chain([previous]) {
            // A build may name the folder that it fills.
            let is_own = matches!(need, Need::Built(build) if build.row() == self.name);
            if form.command.contains(placeholder) && !is_own && !needs.contains(&need) {
                needs.push(need);
            }
        }
        needs
    }

    pub fn is_build(&self) -> bool {
        Build::ALL.iter().any(|build| build.row() == self.name)
    }

    /// Whether most of its time goes to a compiler with a cache.
    pub fn compiles(&self) -> bool {
        self.needs.contains(&Need::Registry) && self.forms().all(|form| form.load == Load::Background)
    }

    /// The parts of `tests/install` that this form needs.
    pub fn parts_of(&self, form: &Form) -> Vec<&'static str> {
        let part = |need| if let Need::Installed(part) = need { Some(part) } else { None };
        self.needs_of(form).into_iter().filter_map(part).collect()
    }

    pub fn form(&self, full: bool) -> Option<&Form> {
        if full { self.full.as_ref().or(self.short.as_ref()) } else { self.short.as_ref() }
    }

    pub fn forms(&self) -> impl Iterator<Item = &Form> {
        self.short.iter().chain(&self.full)
    }

    /// The entry of `--list`.
    pub fn describe(&self, costs: &Costs) -> String {
        let mut lines = vec![format!("{}: {}", self.name, self.proves)];
        match self.tier {
            Tier::Always => {}
            Tier::Outer(sources) => lines.push(format!("    an outer suite, with the sources {}", sources.join(" "))),
            Tier::ByName => lines.push("    runs only by name".to_owned()),
        }
        for form in self.forms() {
            let cost = costs.of(form.kind, self.name);
            let cost = match form.load {
                Load::Shared => format!("{} s, {} % of a core", cost.secs, cost.percent()),
                Load::Background => format!("{} s of CPU, in the background", cost.cpu_secs),
                Load::Alone => format!("{} s, alone", cost.secs),
            };
            let needs: Vec<String> = self.needs_of(form).iter().map(Need::to_string).collect();
            let needs = if needs.is_empty() { "nothing".to_owned() } else { needs.join(", ") };
            lines.push(format!("    {}: {cost}; needs {needs}", form.kind));
            lines.extend(form.command.lines().map(|line| format!("        {}", line.trim())));
        }
        lines.join("\n")
    }
}

impl fmt::Display for Need {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Need::Built(build) => out.write_str(build.row()),
            Need::Installed(part) => write!(out, "`tests/install {part}`"),
            Need::Program(name) | Need::File(name) => out.write_str(name),
            Need::Root => out.write_str("root with namespaces"),
            Need::Disk => out.write_str("a disk"),
            Need::Registry => out.write_str("the network"),
            Need::CargoLock => out.write_str("Cargo's lock"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_imply_needs() {
        let suite = suite("a", "").needs(&[Need::Root]).short(Load::Alone, "{debug}/a {3.5.1} {3.6} {3.7}");
        let needs = [Need::Root, Need::Built(Build::Debug), Need::Installed("python"), Need::Installed("references")];
        assert_eq!(suite.needs_of(suite.form(false).unwrap()), needs);
    }
}
