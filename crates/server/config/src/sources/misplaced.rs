//! Settings that have no effect where they stand: flags and variables beside a configuration file, and keys that are in
//! the wrong group or slightly misspelled. etcd ignores them all. Quorate refuses to start if that would leave the member
//! more open, or would separate it from its data, its cluster or its backup.

use std::collections::BTreeSet;

use super::yaml::{self, Tree};
use crate::flags;
use crate::flags::settings::Settings;
use crate::flags::table::FLAGS;

/// When the loss of a setting does harm.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Matters {
    Always,
    WithClientTls,
    WithPeerTls,
    WithAnyTls,
    WithArchive,
    /// At the first start. Later, the directory decides.
    WithoutData,
}

/// The settings that must not get lost, with the other names that people give them.
const GUARDED: [(usize, Matters, &[&str]); 24] = [
    (flags::LISTEN_CLIENT_URLS.index, Matters::Always, &[]),
    (flags::LISTEN_PEER_URLS.index, Matters::Always, &[]),
    (flags::CLIENT_CERT_AUTH.index, Matters::WithClientTls, &[]),
    (flags::TRUSTED_CA_FILE.index, Matters::WithClientTls, &["ca-file"]),
    (flags::CA_FILE.index, Matters::WithClientTls, &[]),
    (flags::CLIENT_CRL_FILE.index, Matters::WithClientTls, &["crl-file"]),
    (flags::CLIENT_CERT_ALLOWED_CN.index, Matters::WithClientTls, &["client-allowed-cn"]),
    (flags::CLIENT_CERT_ALLOWED_HOSTNAME.index, Matters::WithClientTls, &["allowed-hostname"]),
    (flags::PEER_CLIENT_CERT_AUTH.index, Matters::WithPeerTls, &[]),
    (flags::PEER_TRUSTED_CA_FILE.index, Matters::WithPeerTls, &["peer-ca-file"]),
    (flags::PEER_CA_FILE.index, Matters::WithPeerTls, &[]),
    (flags::PEER_CRL_FILE.index, Matters::WithPeerTls, &[]),
    (flags::PEER_CERT_ALLOWED_CN.index, Matters::WithPeerTls, &["peer-allowed-cn", "allowed-cn"]),
    (flags::PEER_CERT_ALLOWED_HOSTNAME.index, Matters::WithPeerTls, &["peer-allowed-hostname"]),
    (flags::CIPHER_SUITES.index, Matters::WithAnyTls, &["peer-cipher-suites"]),
    (flags::TLS_MIN_VERSION.index, Matters::WithAnyTls, &["peer-tls-min-version"]),
    (flags::HOST_WHITELIST.index, Matters::Always, &[]),
    (flags::ENABLE_AUTH.index, Matters::Always, &[]),
    (flags::ARCHIVE_TO.index, Matters::Always, &[]),
    (flags::ARCHIVE_KEY_FILE.index, Matters::WithArchive, &[]),
    (flags::ARCHIVE_KEY_COMMAND.index, Matters::WithArchive, &[]),
    (flags::JOIN.index, Matters::WithoutData, &[]),
    (flags::DATA_DIR.index, Matters::WithoutData, &[]),
    (flags::WAL_DIR.index, Matters::WithoutData, &[]),
];

/// A setting in the first column is not missed if the one in the second is in effect.
const IMPLIED: [(usize, usize); 6] = [
    (flags::CLIENT_CERT_AUTH.index, flags::TRUSTED_CA_FILE.index),
    (flags::CA_FILE.index, flags::TRUSTED_CA_FILE.index),
    (flags::PEER_CLIENT_CERT_AUTH.index, flags::PEER_TRUSTED_CA_FILE.index),
    (flags::PEER_CA_FILE.index, flags::PEER_TRUSTED_CA_FILE.index),
    (flags::ARCHIVE_KEY_FILE.index, flags::ARCHIVE_KEY_COMMAND.index),
    (flags::ARCHIVE_KEY_COMMAND.index, flags::ARCHIVE_KEY_FILE.index),
];

/// A value that somebody has given to a guarded setting, whether or not it has taken effect.
pub struct Given {
    index: usize,
    value: String,
    /// Such as "the flag --join".
    origin: String,
}

pub fn in_flags(command_line: &Settings) -> impl Iterator<Item = Given> {
    GUARDED.into_iter().filter_map(|(index, ..)| {
        Some(Given { index, value: command_line.text_at(index)?, origin: format!("the flag --{}", FLAGS[index].name) })
    })
}

/// `has_effect` says whether the variable of a flag would count without a file.
pub fn in_variables(variables: &[(String, String)], has_effect: impl Fn(usize) -> bool) -> impl Iterator<Item = Given> {
    // Units and images set the directories as defaults, which a file is meant to replace.
    let is_default = |index: usize| [flags::DATA_DIR.index, flags::WAL_DIR.index].contains(&index);
    let indexes = GUARDED.into_iter().map(|(index, ..)| index);
    indexes.filter(move |index| has_effect(*index) && !is_default(*index)).filter_map(|index| {
        let name = FLAGS[index].variable();
        let (_, value) = variables.iter().find(|(given, _)| *given == name)?;
        Some(Given { index, value: usertext::trim_env_value(value).to_owned(), origin: format!("the variable {name}") })
    })
}

/// Looks at all documents and all depths, and also at keys that a later one overrides.
pub fn in_file(text: &str) -> Vec<Given> {
    let documents = yaml::documents(text);
    let mut found = Vec::new();
    // The group whose keys may have lost their indentation. Both groups have keys of the same names.
    let mut group_above = "";
    for Leaf { groups, key, value } in documents.iter().flat_map(|document| leaves(document, &[])) {
        let group = groups.iter().rev().find(|group| !side_of(group).is_empty()).copied().unwrap_or_default();
        let is_template = |outer: &&str| outer.starts_with("x-") || text.contains(&format!("{outer}: &"));
        // Discovery has keys of the same names for another purpose.
        if groups.iter().any(|outer| outer.contains("discovery") || (side_of(outer).is_empty() && is_template(outer))) {
            continue;
        }
        let origin = format!("the key {}", [groups.as_slice(), &[key]].concat().join("."));
        if !groups.is_empty() || FLAGS.iter().any(|flag| flag.file_path().is_some_and(|path| path == [key])) {
            group_above = group;
        } else if !group_above.is_empty() {
            found.extend(given(key, &value, group_above, format!("{origin} after {group_above}")));
        }
        // A key after the peers' group may as well be meant for clients.
        if group_above == group || side_of(group_above) == "peer" {
            found.extend(given(key, &value, group, origin));
        }
    }
    found
}

/// A key that holds no further keys.
struct Leaf<'a> {
    /// The groups around it, the outermost first.
    groups: Vec<&'a str>,
    key: &'a str,
    value: String,
}

/// A key with dots counts as groups, because people write it so.
fn leaves<'a>(tree: &'a Tree, groups: &[&'a str]) -> Vec<Leaf<'a>> {
    let Tree::Map(entries) = tree else { return Vec::new() };
    let of_entry = |(key, tree): &'a (String, Tree)| {
        let mut path = Vec::from_iter(groups.iter().copied().chain(key.split('.')));
        if matches!(tree, Tree::Map(_)) {
            return leaves(tree, &path);
        }
        let key = path.pop().unwrap_or_default();
        vec![Leaf { groups: path, key, value: text_of(tree) }]
    };
    entries.iter().flat_map(of_entry).collect()
}

/// One sentence for each value whose loss forbids the start. `in_effect` are the settings of the file.
pub fn refusals(given: impl IntoIterator<Item = Given>, in_effect: &Settings, has_data: bool) -> Vec<String> {
    let is_on = |index: usize| in_effect.text_at(index).is_some_and(|value| asks_for_something(index, &value));
    let has_tls = |urls: &[gotext::Url]| urls.iter().any(gotext::Url::is_tls);
    let client_tls = has_tls(in_effect.get(flags::LISTEN_CLIENT_URLS))
        || has_tls(in_effect.get(flags::LISTEN_CLIENT_HTTP_URLS))
        || has_tls(in_effect.get(flags::LISTEN_METRICS_URLS));
    let peer_tls = has_tls(in_effect.get(flags::LISTEN_PEER_URLS));
    let matters = |(_, matters, _): &(usize, Matters, &[&str])| match matters {
        Matters::Always => true,
        Matters::WithClientTls => client_tls,
        Matters::WithPeerTls => peer_tls,
        Matters::WithAnyTls => client_tls || peer_tls,
        Matters::WithArchive => is_on(flags::ARCHIVE_TO.index),
        Matters::WithoutData => !has_data,
    };
    let is_missed = |given: &Given| {
        asks_for_something(given.index, &given.value)
            && !is_on(given.index)
            && !IMPLIED.iter().any(|(implied, by)| *implied == given.index && is_on(*by))
            && GUARDED.iter().any(|guarded| guarded.0 == given.index && matters(guarded))
    };
    let sentence = |given: Given| {
        format!("{} has no effect where it stands; set {}, or remove it", given.origin, place_of(given.index))
    };
    let mut named = BTreeSet::new();
    given.into_iter().filter(is_missed).filter(|given| named.insert(given.index)).map(sentence).collect()
}

/// Whether a value is neither empty, false, a wildcard nor the default. URLs to listen on count if they ask for TLS.
fn asks_for_something(index: usize, value: &str) -> bool {
    if [flags::LISTEN_CLIENT_URLS.index, flags::LISTEN_PEER_URLS.index].contains(&index) {
        return usertext::parse_url_list(value).is_ok_and(|urls| urls.iter().any(gotext::Url::is_tls));
    }
    let is_lax = ["", "*", "0", "f", "false", "n", "no", "off"].contains(&value.trim().to_ascii_lowercase().as_str());
    !is_lax && !Settings::defaults().agrees(index, value)
}

/// The key that has the effect of this flag, and where it belongs.
fn place_of(index: usize) -> String {
    let replacement = || IMPLIED.iter().find(|(old, _)| *old == index).and_then(|(_, new)| FLAGS[*new].file_path());
    match FLAGS[index].file_path().or_else(replacement).expect("invariant: each guarded setting has a key")[..] {
        [group, key] => format!("{key} in the file, indented below {group}"),
        ref key => format!("{} in the file, without indentation", key.concat()),
    }
}

/// The guarded setting that a key in this group is meant as. Case, separators and one typo make no difference.
fn given(key: &str, value: &str, group: &str, origin: String) -> Option<Given> {
    let letters = |name: &str| name.to_ascii_lowercase().replace(['-', '_'], "");
    let meant_by = |name: &str| {
        let is_meant = |known: &&str| strsim::osa_distance(&letters(known), name) <= 1;
        GUARDED.iter().find(|(index, _, others)| is_meant(&FLAGS[*index].name) || others.iter().any(is_meant))
    };
    let name = letters(key);
    let name = name.trim_start_matches("etcd");
    let (index, ..) = meant_by(&format!("{}{name}", side_of(group))).or_else(|| meant_by(name))?;
    Some(Given { index: *index, value: value.to_owned(), origin })
}

/// `peer`, `client`, or nothing.
fn side_of(group: &str) -> &'static str {
    ["peer", "client"].into_iter().find(|side| group.to_ascii_lowercase().contains(side)).unwrap_or_default()
}

fn text_of(tree: &Tree) -> String {
    match tree {
        Tree::Null | Tree::Map(_) => String::new(),
        Tree::Bool(value) => value.to_string(),
        Tree::Number(number) => number.to_string(),
        Tree::Text(text) => text.clone(),
        Tree::List(items) => items.iter().map(text_of).filter(|text| !text.is_empty()).collect::<Vec<_>>().join(","),
    }
}
