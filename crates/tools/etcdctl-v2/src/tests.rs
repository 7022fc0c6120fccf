//! Command lines of the v2 tool, by the rules of Go's flag package.

use cli::{Command, Invocation};

use super::commands::auth::{READWRITE, ROLE_NAMES, RW};
use super::commands::keys::{SWAP_WITH_VALUE, TTL};
use super::global_flags::{ENDPOINTS, OUTPUT};
use super::parse::{CommandLine, ParseError, parse};
use super::{PROGRAM, ROOT, help};

fn args(line: &str) -> Vec<Vec<u8>> {
    line.split(' ').filter(|word| !word.is_empty()).map(|word| word.as_bytes().to_vec()).collect()
}

fn parse_line(line: &str) -> Invocation {
    match parse(&PROGRAM, args(line)) {
        Ok(CommandLine::Run(invocation)) => invocation,
        Ok(_) => panic!("{line} asks for help"),
        Err(usage_error) => panic!("{line}: {usage_error:?}"),
    }
}

fn usage_error(line: &str) -> ParseError {
    parse(&PROGRAM, args(line)).err().unwrap_or_else(|| panic!("{line} is valid"))
}

fn words(invocation: &Invocation) -> Vec<String> {
    (0..invocation.args.len()).map(|index| invocation.text(index)).collect()
}

#[test]
fn global_flags_precede_the_command_and_its_own_flags_follow() {
    let line = parse_line("-o json --endpoints=http://h:1 set t v --ttl 50 -swap-with-value w");
    assert_eq!((line.flags.get(OUTPUT), line.flags.get(ENDPOINTS)), ("json", "http://h:1"));
    assert_eq!((line.flags.get(TTL), line.flags.get(SWAP_WITH_VALUE)), (50, "w"));
    assert_eq!(words(&line), ["t", "v"]);
    let line = parse_line("role grant --path /x --rw r");
    assert!(line.flags.get(RW) && !line.flags.get(READWRITE));
    assert_eq!(parse_line("user grant --roles a,b --roles c u").flags.get(ROLE_NAMES), ["a,b", "c"]);
    assert_eq!(parse_line("exec-watch -r d -- sh -c x").before_dash, Some(1));
}

#[test]
fn a_value_may_begin_with_dashes() {
    assert_eq!(words(&parse_line("set k --5")), ["k", "--5"]);
    assert_eq!(words(&parse_line("set k -----BEGIN= --ttl 5")), ["k", "-----BEGIN="]);
    assert_eq!(words(&parse_line("set k -5")), ["k", "-5"]);
    assert_eq!(words(&parse_line("set -- k --v")), ["k", "--v"]);
    assert_eq!(parse_line("set --ttl -5 k v").flags.get(TTL), -5);
    let unknown = |name: &str| ParseError::Flag(format!("flag provided but not defined: -{name}"));
    for line in ["set k --tll 5", "set k --tll=5", "set k -tll 5", "set k -tll=5", "set k -tll", "set k --tll"] {
        assert_eq!(usage_error(line), unknown("tll"), "{line}");
    }
    assert_eq!(words(&parse_line("exec-watch sh -c x k")), ["sh", "-c", "x", "k"]);
    assert_eq!(usage_error("rm k -x"), unknown("x"));
    assert_eq!(usage_error("get -o json k"), unknown("o"));
}

#[test]
fn errors_equal_those_of_go() {
    let text = |line| match usage_error(line) {
        ParseError::Flag(text) => text,
        ParseError::Command(name) => format!("no command {name}"),
    };
    assert_eq!(text("--nope get k"), "flag provided but not defined: -nope");
    assert_eq!(text("set --ttl abc k v"), "invalid value \"abc\" for flag -ttl: parse error");
    assert_eq!(
        text("set --ttl 99999999999999999999 k v"),
        "invalid value \"99999999999999999999\" for flag -ttl: value out of range"
    );
    assert_eq!(text("ls -r=maybe"), "invalid boolean value \"maybe\" for -r: parse error");
    assert_eq!(text("get k --timeout"), "flag provided but not defined: -timeout");
    assert_eq!(text("--timeout"), "flag needs an argument: -timeout");
    assert_eq!(text("set ---x"), "bad flag syntax: ---x");
    assert_eq!(text("bogus"), "no command bogus");
    assert_eq!(text("member bogus"), "no command bogus");
    assert_eq!(text("help bogus"), "no command bogus");
}

#[test]
fn ways_to_request_help() {
    for (line, name) in [
        ("", "etcdctl"),
        ("-h", "etcdctl"),
        ("help", "etcdctl"),
        ("help set", "set"),
        ("set k --help", "set"),
        ("member", "member"),
        ("member help", "member"),
        ("member add -h", "add"),
        ("--help get k", "etcdctl"),
    ] {
        let Ok(CommandLine::Help(path)) = parse(&PROGRAM, args(line)) else { panic!("{line}") };
        assert_eq!(path[path.len() - 1].name, name, "{line}");
    }
    assert!(matches!(parse(&PROGRAM, args("-v")), Ok(CommandLine::Version)));
    let text = help::help(&[&ROOT, ROOT.subcommands.iter().find(|sub| sub.name == "ls").unwrap()]);
    assert!(
        text.starts_with("NAME:\n   etcdctl ls - list a directory\n\nUSAGE:\n   etcdctl ls [command options] [key]\n")
    );
    assert!(text.ends_with(
        "   -p               append a slash to directories\n   --quorum, -q     require a quorum for the read\n"
    ));
}

#[test]
fn every_command_runs_and_has_a_description() {
    fn visit(command: &Command, count: &mut usize) {
        assert!(
            command.run.is_some() == command.subcommands.is_empty() && !command.short.is_empty(),
            "{}",
            command.name
        );
        *count += 1;
        command.subcommands.iter().for_each(|sub| visit(sub, count));
    }
    let mut count = 0;
    visit(&ROOT, &mut count);
    assert_eq!(count, 19 + 4 + 7 + 6 + 2);
}
