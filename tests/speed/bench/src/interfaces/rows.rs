//! Reads the table of rows. The header of `rows.txt` explains its notation.

use crate::BoxError;
use proto::calls::Method;

pub const BUILT_IN: &str = include_str!("rows.txt");

/// How much larger the second input of a scene is than the first.
const GROWTH: u64 = 100;

#[derive(Default)]
pub struct Table {
    /// The steps that add the users and log them in.
    pub users: Vec<Step>,
    pub scenes: Vec<Scene>,
}

/// A kind of cluster with its data, and the rows that are measured on it.
pub struct Scene {
    pub name: String,
    /// The values of `$n`, each for new clusters. A scene whose input can't grow has only `None`.
    pub sizes: Vec<Option<u64>>,
    pub members: u16,
    pub has_tls: bool,
    pub has_users: bool,
    pub has_usual_bcrypt: bool,
    pub is_v2: bool,
    pub first: Vec<Step>,
    pub rows: Vec<Row>,
}

pub struct Row {
    pub name: String,
    pub interfaces: Vec<Interface>,
    /// Whether the steps can't be repeated on the same cluster, or take too long for that.
    pub is_once: bool,
    pub first: Vec<Step>,
    pub repeated: Vec<Step>,
    pub last: Vec<Step>,
}

/// The way of a row's requests. It also decides whose CPU time counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interface {
    Grpc,
    Json,
    Http,
    V2,
    Gateway,
    GrpcProxy,
    V2Proxy,
    Etcdctl,
    Etcdutl,
}

pub struct Step {
    pub line: usize,
    pub is_timed: bool,
    pub action: Action,
    /// This and the next two fields may contain variables.
    pub count: String,
    pub arguments: String,
    pub expectation: Option<String>,
    /// The name of a variable, and the JSON pointer to its new value in the output.
    pub capture: Option<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Call(Method),
    Receive,
    Request(&'static str),
    Command(Tool),
    Interrupt,
    Fill,
    Reconnect,
    Settle,
    StopMembers,
    RemoveOutput,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    Etcdctl,
    EtcdctlV2,
    Etcdutl,
}

impl Table {
    pub fn parse(text: &str) -> Result<Table, BoxError> {
        let mut table = Table::default();
        for (number, line) in (1..).zip(text.lines()) {
            if !line.is_empty() && !line.starts_with('#') {
                table.add_line(number, line).map_err(|error| format!("line {number} of the table: {error}"))?;
            }
        }
        let mut rows = table.scenes.iter().flat_map(|scene| &scene.rows);
        if let Some(row) = rows.find(|row| !row.repeated.iter().any(|step| step.is_timed)) {
            return Err(format!("the row {} times nothing", row.name).into());
        }
        Ok(table)
    }

    fn add_line(&mut self, number: usize, line: &str) -> Result<(), BoxError> {
        if let Some(heading) = line.strip_prefix('[') {
            self.scenes.push(Scene::parse(heading)?);
        } else if line.starts_with(' ') {
            let (role, text) = first_word(line);
            self.steps_with_role(role)?.push(Step::parse(number, text, role == "time")?);
        } else {
            self.scenes.last_mut().ok_or("a row needs a scene")?.rows.push(Row::parse(number, line)?);
        }
        Ok(())
    }

    /// The list that an indented line continues.
    fn steps_with_role(&mut self, role: &str) -> Result<&mut Vec<Step>, BoxError> {
        let misplaced = || format!("no step can begin with `{role}` here").into();
        let Some(scene) = self.scenes.last_mut() else {
            return if role == "first" { Ok(&mut self.users) } else { Err(misplaced()) };
        };
        match (scene.rows.last_mut(), role) {
            (None, "first") => Ok(&mut scene.first),
            (Some(row), "first") => Ok(&mut row.first),
            (Some(row), "do" | "time") => Ok(&mut row.repeated),
            (Some(row), "last") => Ok(&mut row.last),
            _ => Err(misplaced()),
        }
    }
}

impl Scene {
    fn parse(heading: &str) -> Result<Scene, BoxError> {
        let (name, options) = heading.split_once(']').ok_or("the name of a scene must end with ]")?;
        let mut scene = Scene {
            name: name.to_owned(),
            sizes: vec![None],
            members: 1,
            has_tls: true,
            has_users: true,
            has_usual_bcrypt: false,
            is_v2: false,
            first: Vec::new(),
            rows: Vec::new(),
        };
        for option in options.split_whitespace() {
            match option {
                "three-members" => scene.members = 3,
                "no-tls" => scene.has_tls = false,
                "no-users" => scene.has_users = false,
                "usual-bcrypt" => scene.has_usual_bcrypt = true,
                "v2" => scene.is_v2 = true,
                _ => scene.sizes = parse_sizes(option)?,
            }
        }
        Ok(scene)
    }
}

fn parse_sizes(option: &str) -> Result<Vec<Option<u64>>, BoxError> {
    let sizes = option.strip_prefix("n=").and_then(|sizes| sizes.split_once(','));
    let (small, large) = sizes.ok_or_else(|| format!("unknown option {option}"))?;
    let (small, large): (u64, u64) = (small.parse()?, large.parse()?);
    if small.checked_mul(GROWTH) != Some(large) {
        return Err(format!("{large} is not {GROWTH} times {small}").into());
    }
    Ok(vec![Some(small), Some(large)])
}

impl Row {
    fn parse(number: usize, line: &str) -> Result<Row, BoxError> {
        let (heading, step) = line.split_once(':').ok_or("the name of a row must end with a colon")?;
        let (interfaces, name) = first_word(heading);
        let repeated = Some(step).filter(|step| !step.is_empty()).map(|step| Step::parse(number, step, true));
        Ok(Row {
            name: name.trim_end_matches(" once").to_owned(),
            interfaces: interfaces.split(',').map(Interface::parse).collect::<Result<_, _>>()?,
            is_once: name.ends_with(" once"),
            first: Vec::new(),
            repeated: Vec::from_iter(repeated.transpose()?),
            last: Vec::new(),
        })
    }

    /// Whether the row times nothing but writes and reads, so that the commit after its last write is part of its cost.
    pub fn ends_with_own_commit(&self) -> bool {
        let is_write = |step: &Step| matches!(step.action, Action::Call(method) if method.row().changes.is_write());
        self.repeated.iter().all(|step| step.is_timed) && self.repeated.iter().any(is_write)
    }
}

impl Interface {
    const NAMES: [(&'static str, Interface); 9] = [
        ("grpc", Interface::Grpc),
        ("json", Interface::Json),
        ("http", Interface::Http),
        ("v2", Interface::V2),
        ("gateway", Interface::Gateway),
        ("proxy", Interface::GrpcProxy),
        ("v2-proxy", Interface::V2Proxy),
        ("etcdctl", Interface::Etcdctl),
        ("etcdutl", Interface::Etcdutl),
    ];

    fn parse(name: &str) -> Result<Interface, String> {
        let found = Interface::NAMES.iter().find(|(known, _)| *known == name);
        found.map(|(_, interface)| *interface).ok_or_else(|| format!("unknown interface {name}"))
    }

    pub fn name(self) -> &'static str {
        Interface::NAMES.iter().find(|(_, interface)| *interface == self).map_or("", |(name, _)| name)
    }
}

impl Step {
    fn parse(line: usize, text: &str, is_timed: bool) -> Result<Step, BoxError> {
        let (text, capture) = split_off(text, " -> ");
        let (text, expectation) = split_off(text, " => ");
        let (count, text) = match first_word(text) {
            ("repeat", rest) => first_word(rest),
            _ => ("1", text),
        };
        let (action, arguments) = first_word(text);
        let capture = capture.map(|capture| capture.split_once('=').ok_or("`->` needs NAME=POINTER")).transpose()?;
        Ok(Step {
            line,
            is_timed,
            action: Action::parse(action)?,
            count: count.to_owned(),
            arguments: arguments.to_owned(),
            expectation: expectation.map(str::to_owned),
            capture: capture.map(|(name, pointer)| (name.to_owned(), pointer.to_owned())),
        })
    }
}

impl Action {
    fn parse(word: &str) -> Result<Action, BoxError> {
        if let Some(verb) = ["GET", "PUT", "POST", "DELETE"].into_iter().find(|verb| *verb == word) {
            return Ok(Action::Request(verb));
        }
        Ok(match word {
            "receive" => Action::Receive,
            "etcdctl" => Action::Command(Tool::Etcdctl),
            "etcdctl-v2" => Action::Command(Tool::EtcdctlV2),
            "etcdutl" => Action::Command(Tool::Etcdutl),
            "interrupt" => Action::Interrupt,
            "fill" => Action::Fill,
            "reconnect" => Action::Reconnect,
            "settle" => Action::Settle,
            "stop-members" => Action::StopMembers,
            "remove-output" => Action::RemoveOutput,
            _ => {
                let call = Method::all().find(|call| call.name == word);
                Action::Call(call.ok_or_else(|| format!("unknown step {word}"))?.method)
            }
        })
    }
}

/// The first word, and the text after it.
pub fn first_word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    text.split_once(' ').map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

/// The text before the separator, and the text after it if there is one.
pub fn split_off<'a>(text: &'a str, separator: &str) -> (&'a str, Option<&'a str>) {
    text.split_once(separator).map_or((text, None), |(before, after)| (before, Some(after)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn reason_to_omit(call: &proto::calls::Row) -> Option<&'static str> {
        match call.method {
            _ if call.service.starts_with("quoratepb.") => Some("etcd doesn't have it"),
            Method::MemberPromote => Some("each call needs a new learner that runs, whose catching up would count too"),
            _ => None,
        }
    }

    #[test]
    fn each_call_has_either_a_row_or_a_reason() {
        let table = Table::parse(BUILT_IN).unwrap();
        let rows = table.scenes.iter().flat_map(|scene| &scene.rows);
        let steps = rows.filter(|row| row.interfaces.contains(&Interface::Grpc)).flat_map(|row| &row.repeated);
        let timed = Vec::from_iter(steps.filter(|step| step.is_timed).map(|step| step.action));
        for call in Method::all() {
            match (timed.contains(&Action::Call(call.method)), reason_to_omit(call)) {
                (false, None) => panic!("give {} a row in rows.txt, or a reason in this test", call.name),
                (true, Some(reason)) => panic!("{} has a row, and is also omitted because {reason}", call.name),
                (true, None) | (false, Some(_)) => {}
            }
        }
    }

    #[test]
    fn each_row_has_its_own_name() {
        let table = Table::parse(BUILT_IN).unwrap();
        let mut names = BTreeSet::new();
        for row in table.scenes.iter().flat_map(|scene| &scene.rows) {
            for interface in &row.interfaces {
                assert!(names.insert((interface.name(), &row.name)), "{}/{}", interface.name(), row.name);
            }
        }
    }

    #[test]
    fn mistakes_in_a_table_are_refused() {
        for (text, error) in [
            ("[a] n=1,10", "line 1 of the table: 10 is not 100 times 1"),
            ("[a]\ngrpc b: Ranges {}", "line 2 of the table: unknown step Ranges"),
            ("[a]\nrest b: Range {}", "line 2 of the table: unknown interface rest"),
            ("[a]\n  time Range {}", "line 2 of the table: no step can begin with `time` here"),
            ("[a]\ngrpc b:\n  do Range {}", "the row b times nothing"),
        ] {
            assert_eq!(Table::parse(text).err().map(|error| error.to_string()).as_deref(), Some(error));
        }
    }
}
