//! The names that an operator gives: of the cluster, of machines and of users.

use std::net::IpAddr;

use cli::exit::Exit;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

pub const ROOT: &str = "root";
/// X.509's limit for a common name.
const USER_CHARS_MAX: usize = 64;
/// Leaves room for the other words in the common name of a CA.
const CLUSTER_CHARS_MAX: usize = 40;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'@');
const PLAIN: &str = "must begin with a letter or digit, and may also contain '-', '_' and '.'";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    pub name: String,
    /// A host name in lower case, or an IP address without brackets.
    pub host: String,
}

impl Machine {
    /// Reads `NAME=HOST` or `HOST`.
    pub fn parse(text: &str) -> Result<Machine, Exit> {
        let (name, given) = text.split_once('=').map_or((None, text), |(name, host)| (Some(name), host));
        let host = host(given).ok_or_else(|| {
            Exit::bad_args(format!(
                "{given:?} is not the IP address or host name of a machine; give no scheme and no port"
            ))
        })?;
        let name = name.map_or_else(|| host.trim_start_matches(':').replace(':', "-"), str::to_owned);
        member_directory(&name)?;
        Ok(Machine { name, host })
    }
}

/// Reads distinct machines. Commas separate them too, as in `--initial-cluster`.
pub fn machines(words: &[String]) -> Result<Vec<Machine>, Exit> {
    let mut machines: Vec<Machine> = Vec::new();
    for word in words.iter().flat_map(|word| word.split(',')) {
        let machine = Machine::parse(word)?;
        if machines.iter().any(|other| other.name == machine.name || other.host == machine.host) {
            return Err(Exit::bad_args(format!(
                "{word} repeats a name or a host; to try a cluster on one machine, use 127.0.0.1, 127.0.0.2 and 127.0.0.3"
            )));
        }
        machines.push(machine);
    }
    Ok(machines)
}

pub fn member_directory(name: &str) -> Result<&str, Exit> {
    if is_plain(name) { Ok(name) } else { Err(Exit::bad_args(format!("the member's name {name:?} {PLAIN}"))) }
}

pub fn check_cluster(name: &str) -> Result<(), Exit> {
    if is_plain(name) && name.len() <= CLUSTER_CHARS_MAX && name.parse::<IpAddr>().is_err() {
        return Ok(());
    }
    Err(Exit::bad_args(format!(
        "the first argument is the cluster's name, and {name:?} is none: it has up to {CLUSTER_CHARS_MAX} characters, is no \
         address, {PLAIN}"
    )))
}

/// The name of the directory with a user's files.
pub fn user_directory(user: &str) -> Result<String, Exit> {
    if user == ROOT {
        return Err(Exit::bad_args(
            "root's certificate is the operator's; give the application its own user, and grant that the role root if need be",
        ));
    }
    let fits = (1..=USER_CHARS_MAX).contains(&user.chars().count());
    if !fits || user.starts_with(['.', '-']) || user.trim() != user || user.contains(char::is_control) {
        return Err(Exit::bad_args(format!(
            "the user's name {user:?} must have 1 to {USER_CHARS_MAX} printable characters, no space at either end, and no \
             '.' or '-' at the start"
        )));
    }
    Ok(utf8_percent_encode(user, ESCAPED).to_string())
}

/// The reverse of [`user_directory`]. `None` if that never returns this name.
pub fn user_of(directory: &str) -> Option<String> {
    let user = percent_decode_str(directory).decode_utf8_lossy().into_owned();
    user_directory(&user).is_ok_and(|name| name == directory).then_some(user)
}

fn host(text: &str) -> Option<String> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if let Ok(address) = bare.parse::<IpAddr>() {
        return (!address.is_unspecified() && !address.is_multicast()).then(|| address.to_canonical().to_string());
    }
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_mistyped_address = name.rsplit('.').next()?.bytes().all(|byte| byte.is_ascii_digit());
    (name.split('.').all(is_plain) && !is_mistyped_address).then(|| name.to_ascii_lowercase())
}

fn is_plain(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}
