//! The v2 API while members are replaced: keys that must keep their values, clients, and a comparison of all members.

mod clients;
mod trees;

use crate::BoxError;
pub use clients::Clients;
use trees::same_trees;

use super::curl;

const KEYS: usize = 20;

fn url(client_url: &str, key: usize) -> String {
    format!("{client_url}/v2/keys/folder/{key}")
}

/// Writes the keys, every second one with a TTL.
pub fn put(client_url: &str) -> Result<(), BoxError> {
    for key in 0..KEYS {
        let url = url(client_url, key);
        let value = format!("value=kept-{key}");
        let mut put = vec!["-L", "-XPUT", &url, "-d", &value];
        if key % 2 == 0 {
            put.extend(["-d", "ttl=100000"]);
        }
        let text = curl(&put)?;
        if !text.contains("\"action\":\"set\"") {
            return Err(format!("cannot write a v2 key: {text}").into());
        }
    }
    check(client_url)
}

/// Checks that all keys exist, with their TTLs.
pub fn check(client_url: &str) -> Result<(), BoxError> {
    for key in 0..KEYS {
        let text = curl(&[&url(client_url, key)])?;
        let lives = text.contains("\"ttl\":") == (key % 2 == 0);
        if !text.contains(&format!("\"value\":\"kept-{key}\"")) || !lives {
            return Err(format!("the v2 key {key} is {text}").into());
        }
    }
    println!("    {KEYS} v2 keys exist");
    Ok(())
}
