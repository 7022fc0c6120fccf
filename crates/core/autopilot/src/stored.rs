//! The settings that all members share. They are ordinary keys, so members of etcd replicate them too.

pub const PREFIX: &[u8] = b"/quorate/cluster/";
pub const PREFIX_END: &[u8] = b"/quorate/cluster0";
pub const SIZE: &[u8] = b"/quorate/cluster/size";
pub const TOKEN: &[u8] = b"/quorate/cluster/token";
/// The cluster that has stored the token. One that is restored from its backup gets another token.
pub const ID: &[u8] = b"/quorate/cluster/id";
pub const PAUSED: &[u8] = b"/quorate/cluster/paused";
pub const KEYS: [&[u8]; 4] = [SIZE, TOKEN, ID, PAUSED];
/// Far above what works well, so it only catches mistakes.
pub const SIZE_MAX: usize = 99;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// The wanted number of voters.
    pub size: Option<usize>,
    /// The `--initial-cluster-token` that joining members must have.
    pub token: Option<String>,
    pub cluster_id: Option<u64>,
    pub is_paused: bool,
}

impl Stored {
    /// Reads the keys under [`PREFIX`]. It passes over those that only a later release knows.
    pub fn read(pairs: &[proto::mvccpb::KeyValue], cluster_id: u64) -> Result<Stored, String> {
        let mut stored = Stored::default();
        for pair in pairs.iter().filter(|pair| KEYS.contains(&&pair.key[..])) {
            let invalid = |why| format!("the key {} is invalid: {why}", gotext::quote_bytes(&pair.key));
            stored.set(&pair.key, &pair.value).map_err(invalid)?;
        }
        stored.token.take_if(|_| stored.cluster_id.is_some_and(|id| id != cluster_id));
        Ok(stored)
    }

    pub fn set(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        let text = String::from_utf8_lossy(value);
        match key {
            SIZE => self.size = Some(parse_size(&text)?),
            TOKEN => self.token = Some(text.trim().to_owned()),
            ID => self.cluster_id = Some(u64::from_str_radix(text.trim(), 16).map_err(|_| "it must be hexadecimal")?),
            PAUSED => self.is_paused = text.trim().parse().map_err(|_| "it must be true or false")?,
            _ => return Err("the settings are size, token, id and paused".to_owned()),
        }
        Ok(())
    }
}

pub fn parse_size(text: &str) -> Result<usize, String> {
    // `+2` could mean two more.
    let size = text.trim().parse().ok().filter(|size| (1..=SIZE_MAX).contains(size) && !text.contains('+'));
    size.ok_or_else(|| format!("the size must be a number from 1 to {SIZE_MAX}"))
}
