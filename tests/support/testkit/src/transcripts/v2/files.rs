//! Steps that look at data directories.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::json::{Json, object};
use super::lossy;
use super::normalise::JsonOptions;
use super::runner::Runner;
use super::scenario::Step;
use crate::transcripts::normalise::pattern;
use crate::transcripts::text;
use crate::transcripts::wire::varint;

pattern!(NUMBERED_FILE, r"[0-9a-f]{16}-[0-9a-f]{16}");

/// Lists the files and the empty directories below `root`.
pub fn list(root: &Path) -> Result<Json, String> {
    let mut names = BTreeSet::new();
    let mut pending = Vec::from_iter(root.is_dir().then(|| root.to_owned()));
    while let Some(path) = pending.pop() {
        let name = path.strip_prefix(root).map_err(text)?.to_string_lossy();
        if !path.is_dir() {
            names.insert(NUMBERED_FILE.replace_all(&name, "<SEQ-INDEX>").into_owned());
            continue;
        }
        let children = entries(&path)?;
        if children.is_empty() {
            names.insert(format!("{}/", if name.is_empty() { "." } else { &name }));
        }
        pending.extend(children);
    }
    Ok(object! {"files": Json::from_iter(names), "readable": root.is_dir()})
}

impl Runner<'_> {
    pub fn read_file(&mut self, path: &str, step: &Step) -> Result<Json, String> {
        match std::fs::read(self.expand(path)?) {
            Ok(bytes) => self.normaliser.body(&lossy(&bytes), "", step),
            Err(_) => Ok(object! {"missing": true}),
        }
    }

    /// An outline of the newest snapshot file and of the v2 store in it.
    pub fn snapshot(&mut self, data_dir: &str, step: &Step) -> Result<Json, String> {
        let files = entries(&Path::new(&self.expand(data_dir)?).join("member/snap"))?;
        let Some(newest) = files.iter().filter(|path| path.extension().is_some_and(|end| end == "snap")).max() else {
            return Ok(object! {"snapshots": false});
        };
        let outline =
            self.snapshot_outline(&std::fs::read(newest).map_err(text)?, step.node.as_deref().unwrap_or("/1"));
        outline.ok_or_else(|| format!("cannot decode {}", newest.display()))
    }

    fn snapshot_outline(&mut self, file: &[u8], node_path: &str) -> Option<Json> {
        let outer = protobuf_fields(file)?;
        let inner = protobuf_fields(outer.get(&2)?)?;
        let metadata = protobuf_fields(inner.get(&2)?)?;
        let store: Json = serde_json::from_slice(inner.get(&1)?).ok()?;
        let (index, history) = (&store["CurrentIndex"], &store["WatcherHub"]["EventHistory"]);
        // The snapshot's index depends on the sweeps for expired keys, and therefore on the startup time.
        let index = if *index == history["LastIndex"] { "<LastIndex>".into() } else { self.normaliser.index(index) };
        let parts = node_path.split('/').filter(|part| !part.is_empty());
        let node = self.node_outline(parts.fold(&store["Root"], |node, part| &node["Children"][part]));
        let keys = |json: &Json| Json::from_iter(json.sorted_fields().into_iter().map(|(name, _)| name));
        Some(object! {
            "outer_fields": Json::from_iter(outer.into_keys()),
            "inner_fields": Json::from_iter(inner.into_keys()),
            "metadata_fields": Json::from_iter(metadata.into_keys()),
            "store_keys": keys(&store),
            "root_children": keys(&store["Root"]["Children"]),
            "CurrentVersion": store["CurrentVersion"].clone(),
            "CurrentIndex": index,
            "watcher_hub_keys": keys(&store["WatcherHub"]),
            "history_keys": keys(history),
            "queue_capacity": history["Queue"]["Capacity"].clone(),
            "stats_keys": keys(&store["Stats"]),
            "node": self.normaliser.json(&node, JsonOptions::default()),
        })
    }

    fn node_outline(&self, node: &Json) -> Json {
        let child = |(name, child)| (name, self.node_outline(&child));
        let children = match &node["Children"] {
            children @ Json::Object(_) => Json::object(children.sorted_fields().into_iter().map(child)),
            other => other.clone(),
        };
        object! {
            "Path": node["Path"].clone(),
            "Value": node["Value"].clone(),
            "CreatedIndex": self.normaliser.index(&node["CreatedIndex"]),
            "ModifiedIndex": self.normaliser.index(&node["ModifiedIndex"]),
            "ExpireTime": if node["ExpireTime"].text().starts_with("0001-01-01") { "zero" } else { "set" },
            "Children": children,
        }
    }
}

fn entries(dir: &Path) -> Result<Vec<PathBuf>, String> {
    let paths = std::fs::read_dir(dir).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    paths.map_err(|error| format!("{}: {error}", dir.display()))
}

/// The bytes of each field by its number. They are empty for an integer.
fn protobuf_fields(mut rest: &[u8]) -> Option<BTreeMap<i64, &[u8]>> {
    let mut fields = BTreeMap::new();
    while !rest.is_empty() {
        let (tag, value) = (varint(&mut rest)?, varint(&mut rest)?);
        let length = match tag & 7 {
            0 => 0,
            2 => usize::try_from(value).ok()?,
            _ => return None,
        };
        fields.entry((tag >> 3) as i64).or_insert(rest.split_off(..length)?);
    }
    Some(fields)
}
