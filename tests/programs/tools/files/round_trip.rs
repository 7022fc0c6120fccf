//! What is exported is imported byte for byte, in bounded memory. `QUORATE_ETCD_3_5` and `QUORATE_ETCD_3_7` are the paths
//! of etcd servers that are tested too.

use std::path::Path;

use client::{Client, Config, methods};
use proto::etcdserverpb::PutRequest;
use testkit::awkward_pairs;

use super::{Pairs, Setup, outcome};

const TARGETS: [&str; 4] = ["keys.yaml", "keys.json", "keys.jsonl", "keys/"];

/// Writes keys without the code under test.
fn put_all(setup: &Setup, prefix: &str, pairs: &Pairs) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let client =
            Client::new(Config { endpoints: vec![setup.server.address.clone()], ..Config::default() }).unwrap();
        let puts = pairs.iter().map(|(key, value)| {
            let (key, value) = ([prefix.as_bytes(), key].concat().into(), value.clone().into());
            client.call(&methods::PUT, PutRequest { key, value, ..Default::default() })
        });
        futures_util::future::try_join_all(puts).await.expect("written");
    });
}

fn round_trips(setup: &Setup) {
    // The second seed finds the files and keys of the first, and must replace them.
    for (seed, count) in [(1, 250), (2, 40)] {
        let pairs = awkward_pairs(seed, count);
        put_all(setup, &format!("from{seed}/"), &pairs);
        for (number, target) in TARGETS.iter().enumerate() {
            setup.ok(&format!("export from{seed}/ {target} --replace"));
            setup.ok(&format!("import to{number}/ {target} --prune"));
            assert!(setup.pairs(&format!("to{number}/")) == pairs, "seed {seed}, {target}");
        }
        setup.write("dump.json", setup.ok(&format!("get --prefix from{seed}/ -w json")));
        setup.ok(&format!("import dump/ dump.json --from-prefix from{seed}/ --prune"));
        assert!(setup.pairs("dump/") == pairs, "seed {seed}, get -w json");
        assert!(setup.ok(&format!("import from{seed}/ dump.json --dry-run")).starts_with("No differences"));
    }
}

#[test]
fn random_keys_come_back() {
    round_trips(&Setup::new(&[]));
}

#[test]
fn random_keys_come_back_with_etcd() {
    for variable in ["QUORATE_ETCD_3_5", "QUORATE_ETCD_3_7"] {
        let Some(program) = std::env::var_os(variable) else {
            testkit::skip(&format!("export and import with etcd, because {variable} is not set"));
            continue;
        };
        let setup = Setup::of(Path::new(&program), &[]);
        round_trips(&setup);
        setup.fails("search x", 1, "Error: this endpoint cannot search; only members that run Quorate can");
    }
}

/// Runs a command with a limit on its heap and other private memory.
fn within_100_mib(setup: &Setup, words: &str) -> String {
    let inner = setup.command(words);
    let mut shell = testkit::process::command("sh");
    shell.args(["-c", "ulimit -d 102400; exec \"$@\"", "sh"]).arg(inner.get_program()).args(inner.get_args());
    let (code, said) = outcome(shell.current_dir(setup.folder.path()).env("TMPDIR", setup.folder.path()));
    assert_eq!(code, 0, "{words}: {said}");
    said
}

/// Small values come first, so a page of the usual number of keys would have all the large ones.
#[test]
fn memory_does_not_follow_the_size_of_the_values() {
    let setup = Setup::new(&[]);
    std::fs::create_dir(setup.path("in")).unwrap();
    (0..200).for_each(|number| setup.write(&format!("in/a{number}"), "small"));
    (0..120).for_each(|number| setup.write(&format!("in/b{number}"), vec![number; 1 << 20]));
    assert!(within_100_mib(&setup, "import big/ in --diff none").contains("Wrote 320 changes"));
    within_100_mib(&setup, "export big/ out/");
    assert!(within_100_mib(&setup, "import big/ out --prune").starts_with("No differences: 320 keys"));
}
