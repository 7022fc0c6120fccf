//! The autopilot settings that all members share. They are stored as ordinary keys, so members that run etcd replicate
//! them too.
//!
//! But ordinary keys also get mirrored, imported, restored and deleted. So the settings in effect are stored in a
//! *record*, whose key contains the cluster's ID. The module `resolve` finds the record in effect, and `rewrite`
//! restores the keys to match it.

mod resolve;
mod rewrite;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub use self::resolve::{Record, Resolved, SettingKeys};
pub use self::rewrite::{LeaderFlags, is_rewrite};

pub const PREFIX: &[u8] = b"/quorate/cluster/";
pub const PREFIX_END: &[u8] = b"/quorate/cluster0";
pub const SIZE: &[u8] = b"/quorate/cluster/size";
pub const TOKEN: &[u8] = b"/quorate/cluster/token";
/// The ID of the cluster that stored the token. A cluster that is restored from a backup gets a new token.
pub const ID: &[u8] = b"/quorate/cluster/id";
pub const PAUSED: &[u8] = b"/quorate/cluster/paused";
pub const KEYS: [&[u8]; 4] = [SIZE, TOKEN, ID, PAUSED];
/// The prefix of the records; a cluster's ID follows it. It sorts before [`KEYS`], so a copy in key order reveals its
/// origin before it changes a setting.
pub const RECORDS: &[u8] = b"/quorate/cluster/confirmed/";
pub const RECORDS_END: &[u8] = b"/quorate/cluster/confirmed0";
/// The largest allowed size. It is far above what works well, so it only catches mistakes.
pub const SIZE_MAX: usize = 99;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stored {
    /// The wanted number of voters.
    pub size: Option<usize>,
    /// The `--initial-cluster-token` that joining members must have.
    pub token: Option<String>,
    pub is_paused: bool,
    /// The voters at the moment when an operator asked for fewer. Healthy voters may be removed as long as no voter
    /// outside this list exists.
    pub shrinks_from: Vec<u64>,
    /// Whether settings have ever been copied into this cluster. Then the ID of another cluster is no sign of a restore.
    pub has_received_copy: bool,
}

impl Stored {
    /// What `autopilot set-size` asks for, with the present voters.
    pub fn resize(&mut self, size: usize, voters: Vec<u64>) {
        self.size = Some(size);
        self.shrinks_from = if voters.len() > size { voters } else { Vec::new() };
    }

    /// Takes the value of [`SIZE`] or [`PAUSED`]; `None` is a deletion.
    fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        if key == SIZE {
            self.size = value.map(|value| parse_size(&String::from_utf8_lossy(value))).transpose()?;
        } else if key == PAUSED {
            self.is_paused = value.map(parse_paused).transpose()?.unwrap_or(false);
        }
        Ok(())
    }
}

/// Whether the key belongs to the settings of a cluster. Tools that copy keys leave it out.
pub fn is_setting(key: &[u8]) -> bool {
    key.starts_with(PREFIX) && (KEYS.contains(&key) || key.starts_with(RECORDS))
}

pub fn record_key(cluster_id: u64) -> Vec<u8> {
    [RECORDS, format!("{cluster_id:x}").as_bytes()].concat()
}

/// Checks the value of a key for which [`is_setting`] holds.
pub fn validate(key: &[u8], value: &[u8]) -> Result<(), String> {
    match key {
        ID => parse_id(value).map(drop),
        SIZE | PAUSED | TOKEN => Stored::default().set(key, Some(value)),
        _ => Record::parse(value).map(drop),
    }
}

pub fn parse_size(text: &str) -> Result<usize, String> {
    // A plus sign is refused, because `+2` could be meant as two more.
    let size = text.trim().parse().ok().filter(|size| (1..=SIZE_MAX).contains(size) && !text.contains('+'));
    size.ok_or_else(|| format!("the size must be a number from 1 to {SIZE_MAX}"))
}

fn parse_paused(value: &[u8]) -> Result<bool, String> {
    String::from_utf8_lossy(value).trim().parse().map_err(|_| "it must be true or false".to_owned())
}

fn parse_id(value: &[u8]) -> Result<u64, String> {
    u64::from_str_radix(String::from_utf8_lossy(value).trim(), 16).map_err(|_| "it must be hexadecimal".to_owned())
}
