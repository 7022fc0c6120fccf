//! Completion of the command lines of both programs.

use cli::Command;
use ctl_common::completion::candidates::{Completions, DIRECTORIES, FILES, NOTHING_ELSE, complete};
use etcdutl::ETCDUTL;

use crate::ETCDCTL;

fn ask(root: &'static Command, line: &str) -> Completions {
    let words: Vec<Vec<u8>> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
    complete(root, &words)
}

fn words(line: &str) -> Vec<String> {
    ask(ETCDCTL.root, line).words.into_iter().map(|(word, _)| word).collect()
}

#[test]
fn commands() {
    assert_eq!(words("en"), ["endpoint"]);
    assert_eq!(words("endpoint h"), ["hashkv", "health"][..].iter().map(|w| (*w).to_owned()).collect::<Vec<_>>());
    assert_eq!(words("--hex -w json endpoint --cluster st"), ["status"]);
    assert_eq!(words("help lease k"), ["keep-alive"]);
    assert_eq!(words("nonsense "), Vec::<String>::new());
    assert_eq!(words("get k"), Vec::<String>::new(), "keys are not known");
    assert!(words("").contains(&"completion".to_owned()) && !words("").contains(&"migrate".to_owned()));
    assert_eq!(words("snapshot s"), ["save"], "deprecated commands are not offered");
    let described = ask(ETCDUTL.root, "vers").to_text(true);
    assert_eq!(described, "version\tShows the version of this binary\n:4\n");
    assert_eq!(ask(ETCDUTL.root, "vers").to_text(false), "version\n:4\n");
}

#[test]
fn flags_and_their_values() {
    assert_eq!(words("get --co"), ["--command-timeout", "--consistency", "--context", "--count-only"]);
    assert_eq!(words("get --count-only --co"), ["--command-timeout", "--consistency", "--context"]);
    assert_eq!(words("get --write-out=j"), ["json"]);
    assert_eq!(words("get -w t"), ["table"]);
    assert_eq!(words("get --write-out f"), ["fields"]);
    assert_eq!(words("get --prefix --or"), ["--order"]);
    assert_eq!(words("get --order D"), ["DESCEND"]);
    assert_eq!(words("role grant-permission r re"), ["read", "readwrite"]);
    assert_eq!(words("role grant-permission --prefix r w"), ["write"]);
    assert_eq!(words("get -- --"), Vec::<String>::new());
    assert_eq!(words("defrag --d"), ["--debug", "--dial-timeout", "--discovery-srv", "--discovery-srv-name"]);
}

#[test]
fn files_and_directories() {
    let directive = |root, line| ask(root, line).directive;
    assert_eq!(directive(ETCDCTL.root, "get --cacert "), FILES);
    assert_eq!(directive(ETCDCTL.root, "get --cacert="), FILES);
    assert_eq!(directive(ETCDCTL.root, "snapshot save "), FILES);
    assert_eq!(directive(ETCDCTL.root, "snapshot save a "), NOTHING_ELSE);
    assert_eq!(directive(ETCDCTL.root, "lock m -- l"), FILES);
    assert_eq!(directive(ETCDUTL.root, "defrag --data-dir "), DIRECTORIES);
    assert_eq!(directive(ETCDCTL.root, "put k "), NOTHING_ELSE);
}
