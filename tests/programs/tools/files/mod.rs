//! `etcdctl export`, `import` and `edit`.

mod edit;
mod export;
mod import;
mod round_trip;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use testkit::TempDir;
use testkit::ports::free_ports;
use testkit::server::TempServer;

use crate::programs;

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

/// A server, and a folder in which `etcdctl` runs.
struct Setup {
    server: TempServer,
    folder: TempDir,
}

impl Setup {
    fn new(flags: &[&str]) -> Setup {
        Setup::of(&programs().join("etcd"), flags)
    }

    fn of(program: &Path, flags: &[&str]) -> Setup {
        let server = TempServer::start(program, free_ports(2), flags).expect("the server starts");
        Setup { server, folder: TempDir::new("files") }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.path(name), content).expect("written");
    }

    /// The words are separated by blanks; `''` is an empty one.
    fn command(&self, words: &str) -> Command {
        let mut command = testkit::process::command(programs().join("etcdctl"));
        command.args(["--endpoints", &self.server.address, "--command-timeout=60s"]);
        command.args(words.split(' ').map(|word| word.trim_matches('\'')));
        command.current_dir(self.folder.path()).env("TMPDIR", self.folder.path()).stdin(Stdio::null());
        command
    }

    /// The exit code, and standard output followed by standard error.
    fn run(&self, words: &str) -> (i32, String) {
        outcome(&mut self.command(words))
    }

    fn ok(&self, words: &str) -> String {
        let (code, said) = self.run(words);
        assert_eq!(code, 0, "{words}: {said}");
        said
    }

    fn fails(&self, words: &str, code: i32, reason: &str) {
        let found = self.run(words);
        assert!(found.0 == code && found.1.contains(reason), "{words}: {found:?}");
    }

    /// The keys with a prefix, without it, as `get` shows them.
    fn pairs(&self, prefix: &str) -> Pairs {
        let response: serde_json::Value =
            serde_json::from_str(&self.ok(&format!("get --prefix {prefix} -w json"))).unwrap();
        let bytes = |field: &serde_json::Value| STANDARD.decode(field.as_str().unwrap_or_default()).unwrap();
        let pairs = response["kvs"].as_array().into_iter().flatten();
        pairs.map(|pair| (bytes(&pair["key"]).split_off(prefix.len()), bytes(&pair["value"]))).collect()
    }

    fn value(&self, key: &str) -> Option<String> {
        self.pairs(key).remove(&b""[..]).map(|value| String::from_utf8(value).unwrap())
    }
}

/// A file of YAML as an export writes it.
fn exported(keys: &str) -> String {
    format!("# Exported keys; incomplete without the line \"# End of export\".\n{keys}# End of export\n")
}

fn outcome(command: &mut Command) -> (i32, String) {
    let output = command.output().expect("it starts");
    (output.status.code().expect("it exits"), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}
