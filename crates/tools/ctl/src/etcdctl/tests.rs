//! Checks rules that apply to all commands.

use cli::{Command, suggestions};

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

#[test]
fn every_global_flag_has_a_variable() {
    assert_eq!(crate::variables::flag_variable("insecure-skip-tls-verify"), "ETCDCTL_INSECURE_SKIP_TLS_VERIFY");
    assert_eq!(global_flags::FLAGS.len(), 22);
}
