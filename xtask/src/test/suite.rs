//! What a row of the table consists of.
//!
//! A command is run by `bash -euo pipefail` in the root of the repository, with the variables of `tests/environment`.
//! It may contain these placeholders, each of which implies its need:
//!
//! | placeholder | stands for |
//! |---|---|
//! | `{debug}`, `{release}` and the like | the folder with the programs of that [`Build`] |
//! | `{3.4}`, `{3.5.1}`, `{3.5}`, `{3.6}`, `{3.7}` | `--reference VERSION=DIR` for that release of etcd |
//! | `{previous}` | `--previous DIR` for the last release of Quorate |
//! | `{cache}` | the folder that `tests/install` fills |
//! | `{xtask}` | this program |
//!
//! A long form takes its seeds from the function `seeds` of `tests/environment`, so that each night tries others.

use std::fmt;
use std::time::Duration;

pub struct Suite {
    pub name: &'static str,
    proves: &'static str,
    needs: &'static [Need],
    short: Option<Form>,
    /// If absent, a full run uses the short form.
    full: Option<Form>,
    is_only_by_name: bool,
}

/// A command and what it may cost.
pub struct Form {
    /// The usual duration on two slow cores. It decides the order and the timeout.
    pub secs: u64,
    pub load: Load,
    pub command: &'static str,
}

/// How a suite uses the processors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// This many percent of one core, on average.
    Percent(usize),
    /// It only computes and has no deadlines, so it runs at low priority in the gaps that the others leave.
    Background,
    /// It measures time, so nothing runs beside it.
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
    Debug,
    /// Linked like the programs that are shipped, so that the short forms can test packages without an optimised build.
    DebugStatic,
    /// Optimised, with the assertions and overflow checks of the debug build. Only long forms repay its time.
    Checked,
    Release,
    /// The programs as they are shipped.
    Static,
    /// Static too, but not optimised.
    Arm64,
}

impl Build {
    pub const ALL: [Build; 6] =
        [Build::Debug, Build::DebugStatic, Build::Checked, Build::Release, Build::Static, Build::Arm64];

    pub fn row(self) -> &'static str {
        match self {
            Build::Debug => "build-debug",
            Build::DebugStatic => "build-debug-static",
            Build::Checked => "build-checked",
            Build::Release => "build-release",
            Build::Static => "build-static",
            Build::Arm64 => "build-arm64",
        }
    }

    pub fn placeholder(self) -> &'static str {
        match self {
            Build::Debug => "{debug}",
            Build::DebugStatic => "{debug-static}",
            Build::Checked => "{checked}",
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
    Suite { name, proves, needs: &[], short: None, full: None, is_only_by_name: false }
}

impl Suite {
    pub fn needs(self, needs: &'static [Need]) -> Suite {
        Suite { needs, ..self }
    }

    pub fn short(self, secs: u64, load: Load, command: &'static str) -> Suite {
        Suite { short: Some(Form { secs, load, command }), ..self }
    }

    pub fn full(self, secs: u64, load: Load, command: &'static str) -> Suite {
        Suite { full: Some(Form { secs, load, command }), ..self }
    }

    /// Leaves it out of runs that don't name it.
    pub fn only_by_name(self) -> Suite {
        Suite { is_only_by_name: true, ..self }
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

    fn form(&self, full: bool) -> Option<&Form> {
        if full { self.full.as_ref().or(self.short.as_ref()) } else { self.short.as_ref() }
    }
}

impl Form {
    /// Only a suite that hangs should meet it, also on a busy machine.
    pub fn timeout(&self) -> Duration {
        Duration::from_secs(match self.load {
            Load::Percent(_) | Load::Alone => 300 + 4 * self.secs,
            Load::Background => 3600 + 4 * self.secs,
        })
    }
}

/// The named suites, or all that have this form. A named suite without a short form runs its full one.
pub fn select<'a>(table: &'a [Suite], names: &[&str], full: bool) -> Vec<(&'a Suite, &'a Form)> {
    let form = |suite: &'a Suite| match names {
        [] => suite.form(full).filter(|_| !suite.is_build() && !suite.is_only_by_name),
        _ => suite.form(full).or(suite.full.as_ref()).filter(|_| names.contains(&suite.name)),
    };
    table.iter().filter_map(|suite| Some((suite, form(suite)?))).collect()
}

/// One of several runs that share the suites.
#[derive(Clone, Copy)]
pub struct Part {
    /// From 1.
    number: usize,
    count: usize,
}

impl Part {
    /// Reads `2/4`.
    pub fn parse(text: &str) -> Option<Part> {
        let (number, count) = text.split_once('/')?;
        let part = Part { number: number.parse().ok()?, count: count.parse().ok()? };
        (1..=part.count).contains(&part.number).then_some(part)
    }

    /// The parts take turns in the order of duration, so that they are about equally long.
    pub fn of<'a>(self, mut suites: Vec<(&'a Suite, &'a Form)>) -> Vec<(&'a Suite, &'a Form)> {
        suites.sort_by_key(|(_, form)| form.secs);
        suites.into_iter().skip(self.number - 1).step_by(self.count).collect()
    }
}

/// Adds the builds that the suites need.
pub fn with_builds<'a>(
    table: &'a [Suite],
    mut suites: Vec<(&'a Suite, &'a Form)>,
    full: bool,
) -> Vec<(&'a Suite, &'a Form)> {
    // A build needs only those before it.
    for build in Build::ALL.into_iter().rev() {
        let is_needed = suites.iter().any(|(suite, form)| suite.needs_of(form).contains(&Need::Built(build)));
        if is_needed && suites.iter().all(|(suite, _)| suite.name != build.row()) {
            suites.extend(select(table, &[build.row()], full));
        }
    }
    suites
}

/// The entry of `--list`.
impl fmt::Display for Suite {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        write!(out, "{}: {}", self.name, self.proves)?;
        for (title, form) in [("short", &self.short), ("full", &self.full)] {
            let Some(form) = form else { continue };
            let load = match form.load {
                Load::Percent(percent) => format!("{percent} % of a core"),
                Load::Background => "in the background".to_owned(),
                Load::Alone => "alone".to_owned(),
            };
            let needs: Vec<String> = self.needs_of(form).iter().map(Need::to_string).collect();
            let needs = if needs.is_empty() { "nothing".to_owned() } else { needs.join(", ") };
            write!(out, "\n    {title}: {} s, {load}; needs {needs}", form.secs)?;
            form.command.lines().try_for_each(|line| write!(out, "\n        {}", line.trim()))?;
        }
        Ok(())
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

    fn table() -> Vec<Suite> {
        let load = Load::Background;
        vec![
            suite("build-debug", "").short(1, load, "fill {debug}"),
            suite("build-release", "").short(1, load, "fill {release}"),
            suite("build-static", "").needs(&[Need::Built(Build::Release)]).short(1, load, "fill {static}"),
            suite("both", "").short(1, load, "{debug} short").full(1, load, "{static} full"),
            suite("short", "").short(1, load, "only short"),
            suite("full", "").full(1, load, "only full"),
            suite("named", "").full(1, load, "only named").only_by_name(),
        ]
    }

    fn commands(names: &[&str], full: bool) -> Vec<&'static str> {
        let table = table();
        with_builds(&table, select(&table, names, full), full).iter().map(|(_, form)| form.command).collect()
    }

    #[test]
    fn a_run_has_its_forms_and_only_the_builds_that_they_need() {
        assert_eq!(commands(&[], false), ["{debug} short", "only short", "fill {debug}"]);
        assert_eq!(
            commands(&[], true),
            ["{static} full", "only short", "only full", "fill {static}", "fill {release}"]
        );
    }

    #[test]
    fn a_named_suite_runs_even_without_a_short_form() {
        assert_eq!(commands(&["full", "named"], false), ["only full", "only named"]);
        assert_eq!(commands(&["both", "build-debug"], false), ["fill {debug}", "{debug} short"]);
    }

    #[test]
    fn each_suite_is_in_one_part() {
        let table = table();
        let names = |text| -> Vec<&str> {
            Part::parse(text).unwrap().of(select(&table, &[], true)).iter().map(|(suite, _)| suite.name).collect()
        };
        assert_eq!(["1/2", "2/2"].map(names), [vec!["both", "full"], vec!["short"]]);
        assert!(["0/2", "3/2", "1/0", "1"].into_iter().all(|text| Part::parse(text).is_none()));
    }

    #[test]
    fn placeholders_imply_needs() {
        let suite = suite("a", "").needs(&[Need::Root]).short(1, Load::Alone, "{debug}/a {3.5.1} {3.6} {3.7}");
        let needs = [Need::Root, Need::Built(Build::Debug), Need::Installed("python"), Need::Installed("references")];
        assert_eq!(suite.needs_of(suite.form(false).unwrap()), needs);
    }
}
