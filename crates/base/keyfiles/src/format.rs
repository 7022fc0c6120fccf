//! The formats, and their names in flags and files.

use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Yaml,
    Json,
    JsonLines,
    Folder,
    Toml,
    Env,
    /// Java's `.properties` format.
    Properties,
    /// The output of `etcdctl get -w json`.
    Etcd,
    /// The output of `consul kv export`.
    Consul,
}

impl Format {
    pub const WRITTEN: [Format; 4] = [Format::Yaml, Format::Json, Format::JsonLines, Format::Folder];
    pub const READ: [Format; 9] = {
        use Format::*;
        [Yaml, Json, JsonLines, Folder, Toml, Env, Properties, Etcd, Consul]
    };

    pub fn name(self) -> &'static str {
        match self {
            Format::Yaml => "yaml",
            Format::Json => "json",
            Format::JsonLines => "jsonl",
            Format::Folder => "folder",
            Format::Toml => "toml",
            Format::Env => "env",
            Format::Properties => "properties",
            Format::Etcd => "etcd",
            Format::Consul => "consul",
        }
    }

    /// The format that a path stands for, if any.
    pub fn of_path(path: &Path) -> Option<Format> {
        if path.is_dir() || path.as_os_str().as_encoded_bytes().ends_with(b"/") {
            return Some(Format::Folder);
        }
        Format::of_name(path)
    }

    /// The format of a file with this name. Does not access the disk.
    pub(crate) fn of_name(path: &Path) -> Option<Format> {
        let name = path.file_name()?.to_string_lossy().to_lowercase();
        // The last known extension counts: `app.yaml.tmpl`, `.env.production`.
        name.split('.').skip(1).filter_map(Format::of_extension).last()
    }

    /// Whether the name ends with what seems to be the extension of some format. That of `mktemp` does not.
    pub(crate) fn has_extension(path: &Path) -> bool {
        let extension = path.extension().unwrap_or_default().as_encoded_bytes();
        let has_one_case = extension.to_ascii_lowercase() == extension || extension.to_ascii_uppercase() == extension;
        has_one_case && extension.first().is_some_and(u8::is_ascii_alphabetic)
    }

    fn of_extension(extension: &str) -> Option<Format> {
        match extension {
            "yaml" | "yml" => Some(Format::Yaml),
            "json" => Some(Format::Json),
            "jsonl" | "ndjson" => Some(Format::JsonLines),
            "toml" => Some(Format::Toml),
            "env" => Some(Format::Env),
            "properties" => Some(Format::Properties),
            _ => None,
        }
    }

    /// Whether the keys include the prefix under which they were stored.
    pub fn has_whole_keys(self) -> bool {
        matches!(self, Format::Etcd | Format::Consul)
    }
}
