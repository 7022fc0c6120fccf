//! The policy: which calls are logged, in how much detail, and what happens if the log can't be written.

use crate::event::{KeyAccess, Kind, Outcome, Request};
use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use std::time::Duration;

const WAIT_DEFAULT: Duration = Duration::from_millis(100);

/// How much of a call is logged. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub enum Level {
    #[serde(alias = "none")]
    None,
    /// Caller, method, keys and result.
    #[serde(alias = "metadata")]
    Metadata,
    /// Also the values in the request.
    #[serde(alias = "request")]
    Request,
    /// Also the response.
    #[serde(alias = "requestResponse")]
    RequestResponse,
}

impl Level {
    pub fn name(self) -> &'static str {
        match self {
            Level::None => "None",
            Level::Metadata => "Metadata",
            Level::Request => "Request",
            Level::RequestResponse => "RequestResponse",
        }
    }
}

/// What happens while the log can't be written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum OnFailure {
    #[default]
    #[serde(alias = "continue")]
    Continue,
    #[serde(alias = "stopWrites")]
    StopWrites,
}

#[derive(Clone, Debug)]
pub struct Policy {
    pub on_failure: OnFailure,
    /// How long a response waits for its line to be written.
    pub wait_max: Duration,
    rules: Vec<Rule>,
}

/// What a policy does with a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    pub level: Level,
    /// The rules that apply to the call or to some of its keys, counted from 1.
    pub rules: Vec<usize>,
}

/// A rule of the policy. A list that the file omits is empty here, and matches everything.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    level: Level,
    #[serde(default, deserialize_with = "users")]
    users: Vec<String>,
    #[serde(default, deserialize_with = "prefixes")]
    prefixes: Vec<String>,
    #[serde(default, deserialize_with = "filled")]
    kinds: Vec<Kind>,
    #[serde(default, deserialize_with = "filled")]
    outcomes: Vec<Outcome>,
}

/// Refuses an empty list, because Kubernetes reads it as "all", but most people read it as "none".
fn filled<'de, D: Deserializer<'de>, T: Deserialize<'de>>(input: D) -> Result<Vec<T>, D::Error> {
    let list = Option::<Vec<T>>::deserialize(input)?.filter(|list| !list.is_empty());
    list.ok_or_else(|| D::Error::custom("a list is empty; fill it, or remove its key or its rule"))
}

/// The name in a certificate may begin with `*.`.
fn users<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    let advice = "users are compared as they are written; for all users, remove the list";
    literal(filled(input)?, |name| name.trim_start_matches("*.").contains('*'), advice)
}

fn prefixes<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    let advice = "a prefix covers all keys that begin with exactly this text; for all keys, remove the list";
    literal(filled(input)?, |prefix| prefix.is_empty() || prefix.contains('*'), advice)
}

/// Refuses patterns, and values that a template has left blank or has not replaced.
fn literal<E: serde::de::Error>(
    list: Vec<Option<String>>,
    is_pattern: fn(&str) -> bool,
    advice: &str,
) -> Result<Vec<String>, E> {
    let is_special = |text: &str| text.starts_with('^') || ["${", "$(", "{{"].iter().any(|mark| text.contains(mark));
    let check = |text: Option<String>| match text {
        None => Err(E::custom("an item of a list is blank")),
        Some(text) if is_pattern(&text) || is_special(&text) => {
            Err(E::custom(format!("{} looks like a pattern or a variable, but {advice}", gotext::quote(&text))))
        }
        Some(text) => Ok(text),
    };
    list.into_iter().map(check).collect()
}

/// Unknown keys are errors: a misspelt condition would make a rule match more than its author meant.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "a mapping with `rules`")]
struct File {
    #[serde(default)]
    on_failure: OnFailure,
    max_wait: Option<String>,
    #[serde(default, deserialize_with = "present")]
    rules: Option<Vec<Rule>>,
}

/// A key without a value is an empty list.
fn present<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Vec<Rule>>, D::Error> {
    Ok(Some(Option::deserialize(input)?.unwrap_or_default()))
}

impl Default for Policy {
    /// Logs everything at [`Level::Metadata`], except successful lease renewals and status requests.
    fn default() -> Policy {
        let all =
            |level| Rule { level, users: Vec::new(), prefixes: Vec::new(), kinds: Vec::new(), outcomes: Vec::new() };
        let routine =
            Rule { kinds: vec![Kind::KeepAlive, Kind::Status], outcomes: vec![Outcome::Ok], ..all(Level::None) };
        Policy { on_failure: OnFailure::Continue, wait_max: WAIT_DEFAULT, rules: vec![routine, all(Level::Metadata)] }
    }
}

impl Policy {
    /// Parses YAML or JSON. Without `rules`, the default ones apply.
    pub fn parse(file: Vec<u8>) -> Result<Policy, String> {
        let text = usertext::decode_text(file)?;
        let file: Option<File> = yamltext::from_str(&text).map_err(|error| error.to_string())?;
        let File { on_failure, max_wait, rules } = file.ok_or("the file is empty")?;
        let wait_max = max_wait.map_or(Ok(WAIT_DEFAULT), |text| {
            let nanos = gotext::parse_duration(text.trim()).map_err(|why| format!("maxWait: {why}"))?;
            u64::try_from(nanos).map(Duration::from_nanos).map_err(|_| "maxWait: must not be negative".to_owned())
        })?;
        if rules.as_ref().is_some_and(Vec::is_empty) {
            return Err("rules: the list is empty, so nothing would be logged".to_owned());
        }
        let policy = Policy { on_failure, wait_max, rules: rules.unwrap_or_else(|| Policy::default().rules) };
        if !policy.rules.iter().any(|rule| rule.level > Level::None && policy.logs_some_of(rule)) {
            return Err(
                "rules: each one that a call can reach has the level None, so nothing would be logged".to_owned()
            );
        }
        Ok(policy)
    }

    /// Whether any call that the rule matches is logged. No other rule names the user `\0`.
    fn logs_some_of(&self, rule: &Rule) -> bool {
        fn or<T: Clone>(list: &[T], all: &[T]) -> Vec<T> {
            if list.is_empty() { all } else { list }.to_vec()
        }
        let key = |prefix: &String| vec![KeyAccess::new("", prefix.clone().into(), Bytes::new())];
        let keys = or(&rule.prefixes.iter().map(key).collect::<Vec<_>>(), &[Vec::new()]);
        let requests = or(&rule.kinds, &Kind::ALL)
            .into_iter()
            .flat_map(|kind| keys.iter().map(move |keys| Request { kind, keys: keys.clone(), login: None }));
        let (users, outcomes) = (or(&rule.users, &["\0".to_owned()]), or(&rule.outcomes, &Outcome::ALL));
        let is_logged = |request: Request| {
            users.iter().any(|user| outcomes.iter().any(|outcome| self.level(user, &request, *outcome) > Level::None))
        };
        requests.into_iter().any(is_logged)
    }

    /// The level of a call. `user` is empty for a caller without a name.
    ///
    /// For each key, the first matching rule decides. A call is logged if any of its keys is logged, so a caller can't
    /// hide it by adding an unlogged key. Values are logged only if the policy allows that for all keys of the call, so
    /// that no value leaks.
    pub fn level(&self, user: &str, request: &Request, outcome: Outcome) -> Level {
        self.apply(user, request, outcome, |_| ())
    }

    /// Like [`Policy::level`], with the reasons.
    pub fn decide(&self, user: &str, request: &Request, outcome: Outcome) -> Decision {
        let mut rules = Vec::new();
        Decision { level: self.apply(user, request, outcome, |index| rules.push(index + 1)), rules }
    }

    fn apply(&self, user: &str, request: &Request, outcome: Outcome, mut note: impl FnMut(usize)) -> Level {
        let rules = || self.rules.iter().enumerate().filter(|(_, rule)| rule.matches(user, request.kind, outcome));
        if request.keys.is_empty() {
            let first = rules().find(|(_, rule)| rule.prefixes.is_empty()).inspect(|(index, _)| note(*index));
            return first.map_or(Level::None, |(_, rule)| rule.level);
        }
        let (mut lowest, mut highest) = (Level::RequestResponse, Level::None);
        'keys: for access in &request.keys {
            for (index, rule) in rules() {
                let overlap = rule.overlap(access);
                if overlap != Overlap::Nothing {
                    note(index);
                    (lowest, highest) = (lowest.min(rule.level), highest.max(rule.level));
                }
                if overlap == Overlap::Whole {
                    continue 'keys;
                }
            }
            lowest = Level::None;
        }
        lowest.max(highest.min(Level::Metadata))
    }
}

/// How much of a range lies under a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Overlap {
    Nothing,
    Part,
    Whole,
}

impl Rule {
    fn matches(&self, user: &str, kind: Kind, outcome: Outcome) -> bool {
        (self.users.is_empty() || self.users.iter().any(|name| name == user))
            && (self.kinds.is_empty() || self.kinds.contains(&kind))
            && (self.outcomes.is_empty() || self.outcomes.contains(&outcome))
    }

    fn overlap(&self, access: &KeyAccess) -> Overlap {
        self.prefixes.iter().map(|prefix| overlap(prefix.as_bytes(), access)).max().unwrap_or(Overlap::Whole)
    }
}

fn overlap(prefix: &[u8], KeyAccess { key, range_end, .. }: &KeyAccess) -> Overlap {
    let has_no_end = range_end[..] == *b"\0";
    if !key.starts_with(prefix) {
        let reaches = key[..] < *prefix && (has_no_end || range_end[..] > *prefix);
        return if reaches { Overlap::Part } else { Overlap::Nothing };
    }
    let Some((last, before)) = prefix.split_last() else { return Overlap::Whole };
    // The last byte of UTF-8 is never 0xff.
    let ends_within = !has_no_end && range_end.iter().le(before.iter().chain(&[last + 1]));
    if ends_within { Overlap::Whole } else { Overlap::Part }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: &str = "
rules:
  - {level: Metadata, outcomes: [denied]}
  - {level: None, users: [probe, '']}
  - {level: None, prefixes: [/events/]}
  - {level: Metadata, prefixes: [/config/secrets/]}
  - {level: Request, prefixes: [/config/], kinds: [write]}
  - {level: Metadata, kinds: [write, auth]}
";

    fn parse(text: &str) -> Result<Policy, String> {
        Policy::parse(text.into())
    }

    fn request(kind: Kind, ranges: &[(&'static str, &'static str)]) -> Request {
        let keys = ranges.iter().map(|(key, end)| KeyAccess::new("", (*key).into(), (*end).into())).collect();
        Request { kind, keys, login: None }
    }

    #[test]
    fn the_first_matching_rule_decides() {
        let policy = parse(POLICY).expect("valid");
        let write = request(Kind::Write, &[("/config/a", "")]);
        assert_eq!(policy.level("ann", &write, Outcome::Ok), Level::Request);
        assert_eq!(policy.level("probe", &write, Outcome::Ok), Level::None);
        assert_eq!(policy.level("", &write, Outcome::Ok), Level::None);
        assert_eq!(policy.level("probe", &write, Outcome::Denied), Level::Metadata);
        assert_eq!(policy.level("ann", &request(Kind::Read, &[("/config/a", "")]), Outcome::Ok), Level::None);
        assert_eq!(policy.level("ann", &request(Kind::Auth, &[]), Outcome::Ok), Level::Metadata);
        assert_eq!(policy.level("ann", &request(Kind::Lease, &[]), Outcome::Ok), Level::None);
    }

    #[test]
    fn an_anchor_may_be_defined_again() {
        let rules =
            ["&u [a]", "&u [b]", "&v [c]", "*u"].map(|users| format!("- {{level: Metadata, users: {users}}}\n"));
        let policy = parse(&format!("rules:\n{}", rules.concat())).expect("valid");
        assert_eq!(policy.rules[3].users, ["b"]);
    }

    #[test]
    fn a_call_neither_hides_behind_one_key_nor_reveals_values_of_another() {
        let policy = parse(POLICY).expect("valid");
        for (ranges, level) in [
            (&[("/events/a", "")][..], Level::None),
            (&[("/events/", "/events0")], Level::None),
            (&[("/events/", "/events00")], Level::Metadata),
            (&[("/events/", "\0")], Level::Metadata),
            (&[("\0", "\0")], Level::Metadata),
            (&[("/events/a", ""), ("/config/a", "")], Level::Metadata),
            (&[("/config/a", ""), ("/config/b", "")], Level::Request),
            (&[("/config/a", ""), ("/config/secrets/a", "")], Level::Metadata),
            (&[("/config/", "/config/secrets/")], Level::Request),
            (&[("/config/", "/config0")], Level::Metadata),
        ] {
            assert_eq!(policy.level("ann", &request(Kind::Write, ranges), Outcome::Ok), level, "{ranges:?}");
        }
    }

    #[test]
    fn files_of_other_editors_and_json_are_read() {
        for text in ["\u{feff}onFailure: StopWrites \r\nmaxWait: 0\r\n", r#"{"onFailure":"StopWrites","maxWait":"0s"}"#]
        {
            let policy = parse(text).expect(text);
            assert_eq!((policy.on_failure, policy.wait_max), (OnFailure::StopWrites, Duration::ZERO));
            assert_eq!(policy.level("", &request(Kind::Read, &[]), Outcome::Ok), Level::Metadata);
            assert_eq!(policy.level("", &request(Kind::Status, &[]), Outcome::Ok), Level::None);
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (text, error) in [
            ("", "the file is empty"),
            ("rules: []", "rules: the list is empty"),
            ("rules:\n- level: Metadata\n  user: [a]", "rules[0]: unknown field `user`"),
            ("rules:\n- level: All", "rules[0].level: unknown variant `All`"),
            ("rules:\n- kinds: [write]", "rules[0]: missing field `level`"),
            ("rules:\n#- level: Metadata", "rules: the list is empty"),
            ("rules:\n- level: None\n  users:\n  # - a\n- level: Metadata", "rules[0]: a list is empty"),
            ("rules:\n- {level: Request, prefixes: []}", "rules[0]: a list is empty"),
            ("rules:\n- {level: Request, kinds: }", "rules[0]: a list is empty"),
            ("rules:\n- {level: Request, users: ['*.a.test', '*']}", "rules[0]: \"*\" looks like a pattern"),
            ("rules:\n- {level: Request, prefixes: [/a/*]}", "rules[0]: \"/a/*\" looks like a pattern"),
            ("rules:\n- level: None\n- level: Metadata", "rules: each one that a call can reach"),
            ("rules: [{level: None, outcomes: [ok, denied, failed]}, {level: Metadata}]", "rules: each one"),
            ("rules: [{level: None, prefixes: [/a]}, {level: Request, prefixes: [/a/b]}]", "rules: each one"),
            ("rules:\n- level: None\n  users:\n  - \n- level: Metadata", "rules[0]: an item of a list is blank"),
            ("rules: [{level: None, prefixes: ['']}, {level: Metadata}]", "rules[0]: \"\" looks like"),
            ("rules: [{level: Metadata, users: ['${USER}']}]", "rules[0]: \"${USER}\" looks like"),
            ("maxWait: soon", "maxWait: "),
            ("maxWait: -1s", "maxWait: must not be negative"),
        ] {
            let found = parse(text).expect_err(text);
            assert!(found.starts_with(error), "{found}");
        }
    }
}
