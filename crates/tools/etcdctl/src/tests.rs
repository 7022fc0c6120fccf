//! Checks rules that apply to all commands.

use cli::{Command, find_command, suggestions};

use super::{ETCDCTL, global_flags};

fn each(command: &'static Command, path: &mut Vec<&'static Command>, visit: &mut impl FnMut(&[&'static Command])) {
    path.push(command);
    visit(path);
    for sub in command.subcommands {
        each(sub, path, visit);
    }
    path.pop();
}

#[test]
fn flag_names_are_unique_for_each_command() {
    each(ETCDCTL.root, &mut Vec::new(), &mut |path| {
        let command = path[path.len() - 1];
        let flags = path.iter().flat_map(|command| command.persistent_flags).chain(command.flags);
        let mut names: Vec<&str> = flags.map(|flag| flag.name).collect();
        names.sort_unstable();
        let count = names.len();
        names.dedup();
        assert_eq!(names.len(), count, "{}", command.name);
    });
}

#[test]
fn every_command_runs_or_has_subcommands() {
    each(ETCDCTL.root, &mut Vec::new(), &mut |path| {
        let command = path[path.len() - 1];
        let handled_by_parser = command.name == "help";
        assert!(command.run.is_some() || !command.subcommands.is_empty() || handled_by_parser, "{}", command.name);
    });
}

#[test]
fn suggestions_have_the_order_of_the_table() {
    assert_eq!(suggestions(ETCDCTL.root, "e"), ["get", "del", "endpoint", "elect", "export", "edit"]);
    assert_eq!(suggestions(ETCDCTL.root, "gte"), ["get"]);
    assert_eq!(suggestions(ETCDCTL.root, "ls"), Vec::<&str>::new());
}

/// The groups of etcd that have got more commands, with those of etcd.
const OF_ETCD: [(&str, &str); 3] = [
    (
        "",
        "alarm auth check compaction completion defrag del downgrade elect endpoint get help lease lock make-mirror member \
         move-leader options put role snapshot txn user version watch",
    ),
    ("member", "add list promote remove update"),
    ("snapshot", "save"),
];

/// The name of the command that the words lead to, if none of them is left.
fn found(words: &str) -> Option<&'static str> {
    let (path, rest) = find_command(ETCDCTL.root, words.split_whitespace().map(Vec::from).collect()).ok()?;
    rest.is_empty().then(|| path[path.len() - 1].name)
}

#[test]
fn new_commands_take_no_abbreviation_from_those_of_etcd() {
    for (group, names) in OF_ETCD {
        for name in names.split(' ') {
            let is_unique = |prefix: &&str| names.split(' ').filter(|other| other.starts_with(prefix)).count() == 1;
            for prefix in (1..name.len()).map(|length| &name[..length]).filter(is_unique) {
                let words = format!("{group} {prefix}");
                assert_eq!(found(&words), Some(name), "{words}: a new command needs `is_addition`");
            }
        }
    }
    assert_eq!(["a", "de", "lease", "member r"].map(found), [None, None, Some("lease"), Some("remove")]);
    assert_eq!(["ex", "ed", "i", "sea"].map(found), ["export", "edit", "import", "search"].map(Some));
}

#[test]
fn every_global_flag_has_a_variable() {
    assert_eq!(ctl_common::variables::flag_variable("insecure-skip-tls-verify"), "ETCDCTL_INSECURE_SKIP_TLS_VERIFY");
    assert_eq!(global_flags::FLAGS.len(), 23);
}
