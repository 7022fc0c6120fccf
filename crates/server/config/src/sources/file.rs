//! Reads settings from a configuration file in YAML or JSON. Like etcd, it converts YAML to JSON and JSON to typed
//! values, with the types and error texts of etcd's decoder. It also accepts unambiguous input that etcd refuses, such
//! as a duration with its unit, or a whole number where etcd wants it in quotes.

use super::yaml::{self, Number, Tree};
use crate::flags;
use crate::flags::renamed_flags;
use crate::flags::settings::{self, Settings, Value};
use crate::flags::table::{FLAGS, Row, SettingType, Status};
use crate::gates::Gates;
use crate::load::Failure;
use crate::number;

/// The durations that etcd takes as numbers of milliseconds.
const IN_MILLISECONDS: [usize; 7] = [
    flags::HEARTBEAT_INTERVAL.index,
    flags::ELECTION_TIMEOUT.index,
    flags::PROXY_FAILURE_WAIT.index,
    flags::PROXY_REFRESH_INTERVAL.index,
    flags::PROXY_DIAL_TIMEOUT.index,
    flags::PROXY_WRITE_TIMEOUT.index,
    flags::PROXY_READ_TIMEOUT.index,
];

/// Applies the values of a file. Returns the unknown keys, which have no effect, with their full paths.
pub fn apply(text: &str, settings: &mut Settings) -> Result<Vec<String>, Failure> {
    let tree = yaml::parse(text)?;
    let keys = match tree {
        Tree::Null => return Ok(Vec::new()),
        Tree::Map(keys) => keys,
        other => return Err(decode_error(other.json_name(), "Go value of type embed.configYAML")),
    };
    let keys = sorted(keys);
    let compat = match keys.iter().find(|(key, _)| key.eq_ignore_ascii_case("compat-version")) {
        Some((_, Tree::Text(compat))) => compat.clone(),
        Some((_, Tree::Number(compat))) => compat.to_string(),
        _ => settings.get(flags::COMPAT_VERSION).to_owned(),
    };
    let mut decoder = Decoder { settings, compat: &compat, texts: Vec::new(), unknown: Vec::new() };
    walk(&keys, &mut Vec::new(), &mut decoder)?;
    let Decoder { mut texts, unknown, .. } = decoder;
    // etcd parses these strings after it has decoded the whole file, so their errors come last.
    texts.sort_by_key(|(index, _)| ParseOrder::of(&FLAGS[*index]) as usize);
    for (index, text) in texts {
        parse_text(index, &text, settings)?;
    }
    Ok(unknown)
}

/// The state of the decoder.
struct Decoder<'a> {
    settings: &'a mut Settings,
    /// The release that decides which names are known.
    compat: &'a str,
    /// Strings to parse after decoding, each with the index of its flag.
    texts: Vec<(usize, String)>,
    unknown: Vec<String>,
}

fn decode_error(found: &str, wanted: &str) -> Failure {
    Failure::verify(format!(
        "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {found} into {wanted}"
    ))
}

/// etcd's JSON has sorted keys, so it reports the error of the first key in this order.
fn sorted(mut keys: Vec<(String, Tree)>) -> Vec<(String, Tree)> {
    let mut unique: Vec<(String, Tree)> = Vec::with_capacity(keys.len());
    for (key, value) in keys.drain(..) {
        match unique.iter_mut().find(|(known, _)| *known == key) {
            Some(known) => known.1 = value,
            None => unique.push((key, value)),
        }
    }
    unique.sort_by(|a, b| a.0.cmp(&b.0));
    unique
}

fn walk(keys: &[(String, Tree)], path: &mut Vec<String>, decoder: &mut Decoder<'_>) -> Result<(), Failure> {
    for (key, tree) in keys.iter().filter(|(_, tree)| !matches!(tree, Tree::Null)) {
        path.push(match key.to_ascii_lowercase() {
            // The spelling in etcd 3.5.
            key if key == "experimental-snapshot-catch-up-entries" => {
                "experimental-snapshot-catchup-entries".to_owned()
            }
            key => key,
        });
        match (find(path), tree) {
            (Found::Flag(index), _) if renamed_flags::is_unknown(FLAGS[index].name, decoder.compat) => {
                decoder.unknown.push(path.join("."));
            }
            (Found::Flag(index), tree)
                if renamed_flags::is_removed(index, decoder.compat) && !is_valid(index, tree) =>
            {
                decoder.unknown.push(path.join("."));
            }
            (Found::Flag(index), tree) => decode(index, tree, path, decoder)?,
            (Found::Group, Tree::Map(inner)) => walk(&sorted(inner.clone()), path, decoder)?,
            (Found::Group, other) => return Err(decode_error(other.json_name(), &field(path, group_type(path)))),
            (Found::Nothing, _) => decoder.unknown.push(path.join(".")),
        }
        path.pop();
    }
    Ok(())
}

/// Whether a flag accepts this value.
fn is_valid(index: usize, tree: &Tree) -> bool {
    let mut settings = Settings::defaults();
    let mut decoder = Decoder { settings: &mut settings, compat: "", texts: Vec::new(), unknown: Vec::new() };
    let is_decoded = decode(index, tree, &[], &mut decoder).is_ok();
    is_decoded && decoder.texts.iter().all(|(index, text)| parse_text(*index, text, decoder.settings).is_ok())
}

enum Found {
    Flag(usize),
    Group,
    Nothing,
}

fn find(path: &[String]) -> Found {
    for (index, flag) in FLAGS.iter().enumerate() {
        let Some(flag_path) = flag.file_path() else { continue };
        if flag_path.len() >= path.len() && flag_path.iter().zip(path).all(|(a, b)| a == b) {
            return if flag_path.len() == path.len() { Found::Flag(index) } else { Found::Group };
        }
    }
    Found::Nothing
}

/// The name of etcd's Go type for a group of keys, as in its error texts.
fn group_type(path: &[String]) -> &'static str {
    match path.last().map(String::as_str) {
        Some("socket-options") => "transport.SocketOpts",
        Some("discovery-config") => "v3discovery.DiscoveryConfig",
        Some("client") => "clientv3.ConfigSpec",
        Some("secure") => "clientv3.SecureConfig",
        Some("auth") => "clientv3.AuthConfig",
        _ => "embed.securityConfig",
    }
}

fn field(path: &[String], kind: &str) -> String {
    let owner = match path.len() {
        0 | 1 => "configYAML",
        n => group_type(&path[..n - 1]).rsplit('.').next().unwrap_or_default(),
    };
    format!("Go struct field {owner}.{} of type {kind}", path.join("."))
}

/// Decodes the value of one key.
fn decode(index: usize, tree: &Tree, path: &[String], decoder: &mut Decoder<'_>) -> Result<(), Failure> {
    let flag = &FLAGS[index];
    let kind = settings::go_type(flag);
    let wrong = |found: &str| decode_error(found, &field(path, kind));
    let number = || tree.as_number().ok_or_else(|| wrong(tree.json_name()));
    let signed = || number().and_then(|n| n.as_i64().ok_or_else(|| wrong(&format!("number {n}"))));
    let value = match (flag.kind, tree) {
        (SettingType::Bool, tree) => Value::Bool(tree.as_bool().ok_or_else(|| wrong(tree.json_name()))?),
        (SettingType::Uint, Tree::Text(text)) if tree.as_number().is_none() => {
            Value::Uint(whole_units(index, text).ok_or_else(|| wrong(tree.json_name()))?)
        }
        (SettingType::Uint | SettingType::Uint64 | SettingType::Uint32, _) => {
            let max = if flag.kind == SettingType::Uint32 { u64::from(u32::MAX) } else { u64::MAX };
            let n = number()?;
            Value::Uint(n.as_u64().filter(|v| *v <= max).ok_or_else(|| wrong(&format!("number {n}")))?)
        }
        (SettingType::Int | SettingType::Int64, _) => Value::Int(signed()?),
        // In etcd's own durations, a number without a unit means nanoseconds.
        (SettingType::Duration, Tree::Text(text)) if flag.since == "own" || tree.as_number().is_none() => {
            let invalid = |reason| Failure::verify(format!("{}: {reason}", flag.name));
            Value::Duration(gotext::parse_duration(text.trim()).map_err(invalid)?)
        }
        (SettingType::Duration, _) => Value::Duration(signed()?),
        (SettingType::Words, Tree::List(items)) => {
            let texts = items.iter().map(|item| match item {
                Tree::Text(text) => Ok(text.clone()),
                Tree::Null => Ok(String::new()),
                other => Err(decode_error(other.json_name(), &field(path, "string"))),
            });
            Value::Words(texts.collect::<Result<_, _>>()?)
        }
        // As on the command line, and as etcd's lists of URLs are written.
        (SettingType::Words, Tree::Text(text)) if flag.since == "own" => {
            Value::Words(text.split(',').map(str::trim).filter(|word| !word.is_empty()).map(str::to_owned).collect())
        }
        (SettingType::Text, Tree::Text(text)) => Value::Text(text.clone()),
        (SettingType::Text, Tree::Number(whole @ (Number::Unsigned(_) | Number::Signed(_)))) => {
            Value::Text(whole.to_string())
        }
        // A size without a unit.
        (SettingType::Text, Tree::Number(_)) if flag.since == "own" => Value::Text(signed()?.to_string()),
        (SettingType::Choice(words), Tree::Number(number)) if words.contains(&number.to_string().as_str()) => {
            Value::Text(number.to_string())
        }
        // Tools that rewrite YAML turn `off` into `false`.
        (SettingType::Choice(words), tree) if words.contains(&"off") && tree.as_bool() == Some(false) => {
            Value::Text("off".to_owned())
        }
        (_, Tree::Text(text)) if kind == "string" => {
            decoder.texts.push((index, text.clone()));
            return Ok(());
        }
        (_, tree) => return Err(wrong(tree.json_name())),
    };
    decoder.settings.put(index, value);
    Ok(())
}

/// A duration in the unit of its flag. `None` also if the flag is no duration.
fn whole_units(index: usize, duration: &str) -> Option<u64> {
    let unit_nanos = if index == flags::AUTH_TOKEN_TTL.index {
        1_000_000_000
    } else {
        IN_MILLISECONDS.contains(&index).then_some(1_000_000)?
    };
    let nanos = u64::try_from(gotext::parse_duration(duration.trim()).ok()?).ok()?;
    nanos.is_multiple_of(unit_nanos).then_some(nanos / unit_nanos)
}

/// The order in which strings are parsed after decoding.
#[derive(Clone, Copy)]
enum ParseOrder {
    Urls,
    Origins,
    State,
    Rest,
}

impl ParseOrder {
    fn of(flag: &Row) -> ParseOrder {
        match flag.kind {
            SettingType::Urls => ParseOrder::Urls,
            SettingType::Origins => ParseOrder::Origins,
            SettingType::Choice(_) => ParseOrder::State,
            _ => ParseOrder::Rest,
        }
    }
}

fn parse_text(index: usize, text: &str, settings: &mut Settings) -> Result<(), Failure> {
    let flag = &FLAGS[index];
    if text.is_empty() {
        return Ok(());
    }
    let error_prefix = match (flag.kind, flag.name) {
        (SettingType::Gates, _) => {
            let gates = Gates::parse(text).map_err(Failure::verify)?;
            settings.put(index, Value::Gates(gates));
            return Ok(());
        }
        // etcd reports this flag under another name.
        _ if index == flags::ADVERTISE_CLIENT_URLS.index => {
            "unexpected error setting up advertise-peer-urls: ".to_owned()
        }
        (SettingType::Urls | SettingType::Origins, name) => format!("unexpected error setting up {name}: "),
        _ if index == flags::INITIAL_CLUSTER_STATE.index => {
            let wrong = format!("unexpected clusterState {}", number::quote(text));
            return settings.set(index, text).map_err(|_| Failure::verify(wrong));
        }
        // An invalid value of a flag without effect does not prevent the start.
        (SettingType::Choice(_), _) if matches!(flag.status, Status::Accepted(_)) => {
            settings.set(index, text).unwrap_or(());
            return Ok(());
        }
        (_, name) => {
            let quoted = number::quote(text);
            let wrong = |why| Failure::verify(format!("invalid value {quoted} for {name}: {why}"));
            return settings.set(index, text).map_err(wrong);
        }
    };
    settings.set(index, text).map_err(|why| Failure::Plain(format!("{error_prefix}{why}")))
}
