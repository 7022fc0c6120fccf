//! What an import shows, writes and refuses, and what a failed export leaves.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::symlink;
use std::process::Stdio;

use testkit::http::Exchange;
use testkit::ports::free_ports;

use super::{Setup, exported, outcome};

#[test]
fn values_are_shown_only_on_a_terminal() {
    let setup = Setup::new(&[]);
    setup.ok("put p/a present");
    setup.write("in.env", "a=new\nb=added\n");
    let keys = "~ p/a\n+ p/b\n1 to add, 1 to change, 0 to delete, 0 unchanged at revision 2.\n";
    assert_eq!(setup.run("import p/ in.env --dry-run"), (10, keys.to_owned()));
    let mut on_terminal = testkit::process::Process::start_on_terminal(&mut setup.command("import p/ in.env")).unwrap();
    on_terminal.finish(testkit::WAIT_TIMEOUT).unwrap();
    let shown = String::from_utf8(on_terminal.output().0).unwrap();
    assert!(shown.contains("~ p/a: \"present\" -> \"new\"") && shown.contains("+ p/b: \"added\""), "{shown}");
}

#[test]
fn only_differences_are_shown_and_written() {
    let setup = Setup::new(&[]);
    setup.write("old.yaml", "db: {host: a, port: 5432}\nmotd: |\n  one\n  two\nold: x\n");
    setup.write("new.yaml", "db: {host: a, port: 5433}\nmotd: |\n  one\n  2\nnew: \"\\e\"\n");
    setup.ok("put /app0 beside");
    setup.ok("import /app/ old.yaml");
    let lease = setup.ok("lease grant 600").split(' ').nth(1).unwrap().to_owned();
    setup.ok(&format!("put /app/db/port 5432 --lease {lease}"));
    let diff = "~ /app/db/port: \"5432\" -> \"5433\"\n~ /app/motd:\n    @@ line 1\n      one\n    - two\n    + 2\n\
                + /app/new: \"\\x1b\"\n- /app/old\n1 to add, 2 to change, 1 to delete, 1 unchanged at revision 4.\n";
    assert_eq!(setup.run("import /app/ new.yaml --prune --dry-run --diff values"), (10, diff.to_owned()));
    let keys =
        "~ /app/db/port\n~ /app/motd\n+ /app/new\n1 to add, 2 to change, 0 to delete, 1 unchanged at revision 4.\n";
    assert_eq!(setup.run("import /app/ new.yaml --dry-run --diff keys"), (10, keys.to_owned()));
    assert_eq!(
        setup.ok("import /app/ new.yaml --prune --diff values"),
        format!("{diff}Wrote 4 changes in 1 transaction; the revision is 5.\n")
    );
    let from_pipe =
        outcome(setup.command("import /app/ - --dry-run").stdin(std::fs::File::open(setup.path("new.yaml")).unwrap()));
    assert_eq!(from_pipe, (0, "No differences: 4 keys compared with revision 5.\n".to_owned()));
    assert!(setup.ok(&format!("lease timetolive {lease} --keys")).contains("/app/db/port"));
    assert!(setup.ok("get /app/db/host -w json").contains("\"mod_revision\":3,"));
    assert_eq!((setup.value("/app/old"), setup.value("/app0")), (None, Some("beside".into())));
    let old = exported("db/host: a\ndb/port: 5432\nmotd: |\n  one\n  two\nold: x\n");
    assert_eq!(
        setup.ok("export /app/ --rev 4"),
        format!("{old}Exported 4 keys at revision 4, 1 of them without the lease.\n")
    );
}

#[test]
fn a_change_since_the_comparison_is_kept_and_a_second_run_finishes() {
    let setup = Setup::new(&[]);
    setup.write("many.env", (0..2000).map(|number| format!("K{number:04}={number:090}\n")).collect::<String>());
    let mut import = setup
        .command("import a/ many.env --diff values")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The differences are more than a pipe holds, so the import waits between its comparison and its first write.
    let (mut out, mut said) = (BufReader::new(import.stdout.take().unwrap()), String::new());
    out.read_line(&mut said).unwrap();
    setup.ok("put a/K0300 theirs");
    out.read_to_string(&mut said).unwrap();
    let failed = import.wait_with_output().unwrap();
    assert!(said.contains("This is too much for one transaction"), "{said}");
    let error = "Error: the key \"a/K0300\" has changed since revision 1\n\
                 256 of 2000 changes were written. Another import compares again, and writes the rest.\n";
    assert_eq!((failed.status.code(), &*String::from_utf8_lossy(&failed.stderr)), (Some(1), error));
    assert_eq!((setup.value("a/K0300"), setup.pairs("a/").len()), (Some("theirs".into()), 257));
    assert!(
        setup.ok("import a/ many.env --diff none").starts_with("1743 to add, 1 to change, 0 to delete, 256 unchanged")
    );
    assert_eq!(setup.pairs("a/").len(), 2000);
}

#[test]
fn changes_since_an_export_are_kept() {
    let setup = Setup::new(&[]);
    setup.write("a.yaml", "a: 1\nb: 1\nc: 1\n");
    for words in ["import p/ a.yaml", "put p/b theirs", "put p/new theirs"] {
        setup.ok(words);
    }
    for (text, key) in [("a: 2\nb: 2\nc: 1", "b"), ("a: 2\nc: 1", "b"), ("a: 2\nb: 1\nc: 1\nnew: 1", "new")] {
        setup.write("a.yaml", text);
        setup.fails(
            "import p/ a.yaml --prune --rev 2",
            1,
            &format!("\"p/{key}\" has changed since revision 2\nNothing was written."),
        );
    }
    setup.write("a.yaml", "a: 2\nb: 1\n");
    setup.ok("import p/ a.yaml --prune --rev 2");
    assert!(setup.ok("export p/").starts_with(&exported("a: 2\nb: theirs\nnew: theirs\n")));
    // A second run does not take the writes of the first for those of somebody else.
    setup.write("a.yaml", "a: 2\nb: 1\nd: 1\n");
    assert!(setup.ok("import p/ a.yaml --prune --rev 2").starts_with("+ p/d\n1 to add, 0 to change, 0 to delete"));
    setup.write("a.yaml", "b: 3\n");
    setup.fails("import p/ a.yaml --rev 2 --dry-run", 1, "\"p/b\" has changed since revision 2");
}

#[test]
fn a_refused_import_writes_nothing() {
    let setup = Setup::new(&["--max-txn-ops=2"]);
    setup.write("twice.yaml", "a: 1\nb: 2\na: 3\n");
    setup.write("good.toml", "a = 1\nb = 2\nc = \"3\\r\\n\"\n");
    setup.write("empty.yaml", "");
    setup.write("consul.json", r#"[{"key": "app/a", "flags": 0, "value": "MQ=="}]"#);
    setup.write("keys-only.json", r#"{"header":{"cluster_id":1},"kvs":[{"key":"cC9h"}],"count":1}"#);
    setup.write("count.json", r#"{"header":{"cluster_id":1},"count":5}"#);
    setup.write("some.json", r#"{"header":{"cluster_id":1},"kvs":[{"key":"cC9h","value":"MQ=="}],"count":2}"#);
    setup.write("whole.yaml", "p/a: 1\n/b: 2\n");
    std::fs::create_dir(setup.path("large")).unwrap();
    setup.write("large/a", "1");
    setup.write("large/z", vec![0; 1_600_000]);
    for (words, code, reason) in [
        ("p/ twice.yaml", 3, "Error: twice.yaml: line 3: duplicate key \"a\"; line 1 has it too"),
        ("p/ missing.yaml", 3, "Error: missing.yaml: no such file or directory"),
        ("p/ missing/", 3, "Error: missing/: no such file or directory"),
        ("p/ consul.json", 3, "line 1: the key \"app/a\" does not begin with \"p/\"; see --from-prefix"),
        ("p/ consul.json --from-prefix app", 128, "the prefix ends with /, but --from-prefix does not"),
        ("p/ keys-only.json", 3, "all values are empty, as after get --keys-only"),
        ("p/ count.json", 3, "it lists fewer keys than its \"count\""),
        ("p/ some.json --prune", 3, "it lists fewer keys than its \"count\""),
        ("p/ whole.yaml --prune", 3, "all its keys begin with the prefix or with /"),
        ("p/ empty.yaml --prune", 3, "it has no keys"),
        ("'' good.toml --prune", 128, "--prune with an empty prefix"),
        ("p good.toml", 128, "unlike with \"p/\"; if that is meant, add --force"),
        ("p/ good.toml --format xml", 128, "--format must be one of"),
        ("p/ good.toml", 1, "too many operations in txn request; lower --max-txn-ops\nNothing was written."),
        ("p/ large", 1, "the key \"p/z\" needs a request of 1.6 MB: etcdserver: request is too large\nNothing was"),
    ] {
        setup.fails(&format!("import {words}"), code, reason);
    }
    assert_eq!(setup.ok("export ''"), "{}\nWarning: no key begins with \"\".\nExported 0 keys at revision 1.\n");
    assert!(
        setup.ok("import p good.toml --force --trim --max-txn-ops 2").contains("Wrote 3 changes in 2 transactions")
    );
    assert_eq!(setup.value("pc").as_deref(), Some("3"));
}

#[test]
fn error_pages_and_unfinished_merges_are_refused() {
    let setup = Setup::new(&[]);
    setup.ok("put p/a 1");
    setup.write("page.yaml", "404: Not Found");
    setup.fails("import p/ page.yaml --prune", 3, "--prune would delete them all; if that is meant, add --force");
    setup.ok("put p/b 1");
    setup.ok("del p/b");
    setup.fails("import p/ page.yaml --prune --rev 3", 3, "--prune would delete them all");
    std::fs::create_dir(setup.path("in")).unwrap();
    for name in ["a.properties", "a.env", "a.toml", "a.yaml", "a.json", "in/a"] {
        setup.write(name, "<<<<<<< HEAD\na=2\n=======\na=3\n>>>>>>> main\n");
        setup.fails(&format!("import p/ {}", name.trim_end_matches("/a")), 3, "a conflict mark of a merge");
    }
    assert_eq!(setup.pairs("p/"), [("a".into(), "1".into())].into());
    setup.ok("import p/ in --force");
    setup.ok("import p/ page.yaml --prune --force");
    assert_eq!(setup.value("p/a"), None);
}

#[test]
fn a_list_that_became_shorter_is_a_difference() {
    let setup = Setup::new(&[]);
    setup.write("old.yaml", "a: [x, y]\nb: [{c: [x, y]}, {c: x}]\nd: [x]\nports: {0: x, 1: y}");
    setup.ok("import p/ old.yaml");
    setup.ok("put p/a/owner theirs");
    assert!(setup.ok("import p/ old.yaml --dry-run").starts_with("No differences"));
    setup.write("new.yaml", "a: [x]\nb: [{c: [x]}]\nd: []\nports: {0: x}");
    setup.write("new.toml", "[q]\na = ['x']\nb = [{c = ['x']}]\nd = []\nports = {0 = 'x'}");
    let warnings = ["a/1", "b/0/c/1", "b/1/c", "d/0"]
        .map(|key| format!("Warning: \"p/{key}\" stays, although its list in the file is shorter.\n"));
    let summary = "0 to add, 0 to change, 0 to delete, 3 unchanged at revision 3.\n\
                   Lists are longer in the cluster, by 4 keys. To shorten them, use del or --prune.\n";
    for (words, code) in [("new.yaml", 0), ("new.toml --from-prefix q/ --dry-run", 10)] {
        assert_eq!(setup.run(&format!("import p/ {words}")), (code, format!("{summary}{}", warnings.concat())));
    }
}

#[test]
fn a_file_whose_lists_cannot_all_be_checked_is_not_called_equal() {
    let setup = Setup::new(&[]);
    setup.ok("put p/z/0 left");
    let lists = String::from_iter((0..9000).map(|number| format!("{number:a>900}: []\n")));
    setup.write("many.yaml", format!("k: v\n{lists}z: []"));
    setup.ok("put p/k v");
    setup.fails("import p/ many.yaml --dry-run", 3, "too many lists");
    assert_eq!(setup.run("import p/ many.yaml --dry-run --prune").0, 10);
}

#[test]
fn a_failed_export_leaves_the_old_files() {
    let setup = Setup::new(&[]);
    setup.ok("put p/a old");
    setup.ok("export p/ keys/");
    setup.ok("put p/a new");
    setup.fails("export p/ keys", 1, "the directory is not empty; --replace");
    setup.ok(&format!("put p/{} v", "x".repeat(5000)));
    setup.fails("export p/ keys --replace", 1, "the key is too long for a path; use another format");
    assert_eq!(std::fs::read_dir(setup.path("keys")).unwrap().count(), 1);
    setup.fails("export p/ keys/a --rev 9 --replace", 1, "required revision is a future revision");
    assert_eq!(std::fs::read(setup.path("keys/a")).unwrap(), b"old");
    std::fs::create_dir_all(setup.path("lib/m1/member/snap")).unwrap();
    std::fs::write(setup.path("lib/m1/member/snap/db"), "data").unwrap();
    for folder in ["lib", "lib/m1", "lib/m1/member/snap"] {
        setup.fails(&format!("export p/ {folder} --replace"), 1, "it would replace the data of a member");
    }
    setup.fails("export p/ /dev/full", 1, "Error: write /dev/full: no space left on device");
    setup.fails("export p/ keys.jsonl.gz", 128, "export does not compress");
    setup.fails("export p/ keys.toml", 128, "export writes yaml, json, jsonl, folder");
}

#[test]
fn hidden_files_are_named_and_their_keys_not_pruned() {
    let setup = Setup::new(&[]);
    for name in ["a", ".env", ".gitignore", ".a.swp", "sub/.ssh/key"] {
        std::fs::create_dir_all(setup.path("in").join(name).parent().unwrap()).unwrap();
        setup.write(&format!("in/{name}"), "new");
    }
    for name in [".env", ".env2", "sub/.ssh/key"] {
        setup.ok(&format!("put p/{name} old"));
    }
    // The keys that hidden files shield don't show that this is the right folder.
    setup.fails("import p/ in --prune", 3, "--prune would delete them all");
    let said = setup.ok("import p/ in --prune --diff keys --force");
    assert!(said.starts_with("- p/.env2\n+ p/a\n1 to add, 0 to change, 1 to delete"), "{said}");
    assert!(
        said.contains("hidden files are ignored, and their keys stay as they are: \".env\", \"sub/.ssh\"."),
        "{said}"
    );
    assert_eq!(setup.value("p/.env").as_deref(), Some("old"));
}

#[test]
fn the_hidden_files_of_a_mounted_secret_are_keys() {
    let setup = Setup::new(&[]);
    std::fs::create_dir_all(setup.path("in/..2026_01_01")).unwrap();
    symlink("..2026_01_01", setup.path("in/..data")).unwrap();
    for name in [".dockerconfigjson", "a"] {
        setup.write(&format!("in/..data/{name}"), "1");
        symlink(format!("..data/{name}"), setup.path("in").join(name)).unwrap();
    }
    assert!(!setup.ok("import p/ in --prune").contains("Warning"));
    assert_eq!(setup.pairs("p/"), [".dockerconfigjson", "a"].map(|key| (key.into(), "1".into())).into());
    setup.ok("export p/ in --replace");
    assert!(setup.path("in/a").is_symlink() && !setup.path("in/%2Edockerconfigjson").exists());
}

#[test]
fn an_import_gets_along_with_quotas_and_limits() {
    let setup = Setup::new(&[]);
    setup.write("old.yaml", "a: 1\nb: 1\nc: 1");
    setup.write("new.yaml", "x: 1\ny: 1\nz: 1");
    setup.ok("limit set quota p/ --keys=4");
    setup.ok("import p/ old.yaml");
    setup.fails(
        "import p/ new.yaml --prune --force --max-txn-ops 2",
        1,
        "Nothing was written. --delete-first makes room",
    );
    setup.ok("import p/ new.yaml --prune --force --max-txn-ops 2 --delete-first");
    assert_eq!(setup.pairs("p/").into_keys().collect::<Vec<_>>(), [b"x", b"y", b"z"]);
    setup.ok(r#"put /quorate/limits/prefixes/slow/ {"writes_per_second":2,"when_exceeded":"refuse"}"#);
    setup.write("six.yaml", "a: [1, 2, 3, 4, 5, 6]");
    assert!(setup.ok("import slow/ six.yaml --max-txn-ops 2").contains("Wrote 6 changes in 3 transactions"));
}

#[test]
fn a_denial_says_what_is_denied() {
    let setup = Setup::new(&["--bcrypt-cost=4"]);
    for words in [
        "user add root:pw",
        "user grant-role root root",
        "user add ann:pw",
        "role add web",
        "role grant-permission web read p/ --prefix",
        "role grant-permission web readwrite p/web/ --prefix",
        "user grant-role ann web",
        "auth enable",
    ] {
        setup.ok(words);
    }
    setup.write("a.yaml", "web/a: 1\nz: 1");
    let denied = "permission denied for one of the keys from \"p/web/a\" to \"p/z\"\nNothing was written.\n";
    setup.fails("import p/ a.yaml --user ann:pw", 1, denied);
    for words in ["search x", "export q/", "import q/ a.yaml"] {
        setup.fails(
            &format!("{words} --user ann:pw"),
            1,
            "permission denied; name a prefix whose keys you may all read",
        );
    }
}

#[test]
fn a_transaction_whose_answer_is_late_counts_once() {
    let (folder, address) = (testkit::TempDir::new("late"), format!("127.0.0.1:{}", free_ports(1)));
    let (script, program) = (folder.path().join("etcd"), crate::programs().join("etcd"));
    // Another process writes it, since a file that a thread of this one has open can't be run.
    let text = format!("#!/bin/sh\nGOFAIL_HTTP={address} exec '{}' \"$@\"\n", program.display());
    let mut shell = testkit::process::command("sh");
    assert_eq!(
        outcome(shell.args(["-c", "printf %s \"$1\" >\"$2\" && chmod +x \"$2\"", "sh", &text]).arg(&script)).0,
        0
    );
    let setup = Setup::of(&script, &[]);
    setup.ok("put p/old 1");
    setup.write("a.yaml", "a: 1\nb: ''");
    let mut failpoints = Exchange::connect(&address).unwrap();
    failpoints.request("127.0.0.1", "PUT", "/raftAfterSave", &[], Some(b"1*sleep(4500)")).unwrap();
    assert_eq!(failpoints.head().unwrap(), 204);
    let said = setup.ok("import p/ a.yaml --prune --force --command-timeout=4s");
    assert!(said.contains("Wrote 3 changes in 1 transaction; the revision is 3."), "{said}");
}

#[test]
fn of_two_imports_at_once_the_later_one_fails_if_it_relied_on_a_changed_key() {
    let setup = Setup::new(&[]);
    let lines = |word: &str| format!("{}\\n", word.repeat(60)).repeat(30);
    let texts = |word: &str| (0..100).map(|number| format!("text{number}=\"{}\"\n", lines(word))).collect::<String>();
    setup.write("old.env", format!("host=1\nuser=1\n{}", texts("a")));
    setup.write("new.env", format!("host=2\nuser=1\n{}", texts("b")));
    for (flags, change, fails) in [
        ("", "put a/user 2", true),
        ("", "del a/user", true),
        ("", "put a/other 1", false),
        (" --prune", "put a/other 1", true),
        (" --prune", "put elsewhere 1", false),
    ] {
        setup.ok("import a/ old.env --prune --diff none");
        let mut command = setup.command(&format!("import a/ new.env --diff values{flags}"));
        let mut import = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // The differences are more than a pipe holds, so the import waits between its comparison and its write.
        let mut out = BufReader::new(import.stdout.take().unwrap());
        out.read_line(&mut String::new()).unwrap();
        setup.ok(change);
        out.read_to_string(&mut String::new()).unwrap();
        let ended = import.wait_with_output().unwrap();
        let is_named = String::from_utf8_lossy(&ended.stderr).contains("somebody else has changed the key \"a/");
        assert_eq!((ended.status.code(), is_named), (Some(i32::from(fails)), fails), "{flags} {change}: {ended:?}");
    }
}
