//! The progress of a mirror, stored in a key at the destination.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use cli::exit::Exit;
use serde_json::{Value, json};

/// The destination equals the source at `revision`, during the initial copy only up to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The cluster id of the source.
    pub cluster: u64,
    pub prefix: Bytes,
    pub revision: i64,
    /// The first key that is not copied yet; `None` after the initial copy.
    pub after: Option<Bytes>,
}

impl Checkpoint {
    pub fn to_value(&self) -> Bytes {
        let mut value = json!({
            "cluster_id": format!("{:x}", self.cluster),
            "prefix": STANDARD.encode(&self.prefix),
            "revision": self.revision,
        });
        if let (Some(after), Some(object)) = (&self.after, value.as_object_mut()) {
            object.insert("copy_from".into(), STANDARD.encode(after).into());
        }
        value.to_string().into()
    }

    /// `None` if the value is not a checkpoint.
    pub fn of_value(value: &[u8]) -> Option<Checkpoint> {
        let value: Value = serde_json::from_slice(value).ok()?;
        let bytes = |name: &str| value[name].as_str().and_then(|text| STANDARD.decode(text).ok()).map(Bytes::from);
        let after = match value.get("copy_from") {
            Some(_) => Some(bytes("copy_from")?),
            None => None,
        };
        Some(Checkpoint {
            cluster: u64::from_str_radix(value["cluster_id"].as_str()?, 16).ok()?,
            prefix: bytes("prefix")?,
            revision: value["revision"].as_i64().filter(|revision| *revision > 0)?,
            after,
        })
    }

    /// Fails if the checkpoint belongs to another mirror.
    pub fn check(&self, cluster: u64, prefix: &[u8]) -> Result<(), Exit> {
        if self.cluster != cluster {
            let text = format!("the checkpoint belongs to cluster {:x}, the source is {cluster:x}", self.cluster);
            return Err(Exit::error(text));
        }
        if self.prefix != prefix {
            let shown = |prefix: &[u8]| String::from_utf8_lossy(prefix).into_owned();
            let text = format!("the checkpoint is for --prefix={:?}, not {:?}", shown(&self.prefix), shown(prefix));
            return Err(Exit::error(text));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_round_trip_and_others_are_refused() {
        let done = Checkpoint { cluster: 0xcdf8, prefix: "app/".into(), revision: 7, after: None };
        assert_eq!(done.to_value(), r#"{"cluster_id":"cdf8","prefix":"YXBwLw==","revision":7}"#);
        let copying = Checkpoint { after: Some(Bytes::from_static(b"\0\xff")), ..done.clone() };
        for checkpoint in [&done, &copying] {
            assert_eq!(Checkpoint::of_value(&checkpoint.to_value()).as_ref(), Some(checkpoint));
        }
        for bad in [
            "",
            "7",
            "{}",
            r#"{"cluster_id":"1","prefix":"","revision":0}"#,
            r#"{"cluster_id":"x","prefix":"","revision":1}"#,
        ] {
            assert_eq!(Checkpoint::of_value(bad.as_bytes()), None, "{bad}");
        }
        assert!(done.check(0xcdf8, b"app/").is_ok());
        assert!(done.check(1, b"app/").is_err() && done.check(0xcdf8, b"").is_err());
    }
}
