//! Tests of the parser and the help with a small program. The expected texts are those of cobra and pflag.

use std::time::Duration;

use crate::command::{Command, Program};
use crate::parse::{ParseError, parse};
use crate::{find, help, suggestions};

crate::flags! {
    GLOBAL_FLAGS:
    WRITE_OUT: String = "write-out", "simple", "output format", short('w');
    ENDPOINTS: Vec<String> = "endpoints", "a:1", "where";
    TIMEOUT: Duration = "timeout", "5s", "how long";
}

crate::flags! {
    GET_FLAGS:
    PREFIX: bool = "prefix", "false", "";
    LIMIT: i64 = "limit", "0", "at most";
}

crate::flags! {
    ENDPOINT_FLAGS:
    CLUSTER: bool = "cluster", "false", "all of them";
}

static ROOT: Command = Command {
    name: "tool",
    persistent_flags: GLOBAL_FLAGS,
    subcommands: &[
        Command { name: "get", flags: GET_FLAGS, run: RUN, ..Command::DEFAULT },
        Command { name: "put", run: RUN, ..Command::DEFAULT },
        Command { name: "del", run: RUN, ..Command::DEFAULT },
        Command { name: "defrag", short: "defragments", run: RUN, ..Command::DEFAULT },
        Command {
            name: "endpoint",
            persistent_flags: ENDPOINT_FLAGS,
            subcommands: &[
                Command { name: "health", run: RUN, ..Command::DEFAULT },
                Command { name: "hashkv", run: RUN, ..Command::DEFAULT },
            ],
            ..Command::DEFAULT
        },
        Command { name: "auth", deprecated: true, run: RUN, ..Command::DEFAULT },
    ],
    ..Command::DEFAULT
};

const RUN: Option<crate::Run> = Some(|_| Ok(()));
static PROGRAM: Program =
    Program { root: &ROOT, options_command: true, repeats_errors: false, shows_description: false, completion: None };

fn bytes(line: &str) -> Vec<Vec<u8>> {
    line.split(' ').filter(|word| !word.is_empty()).map(|word| word.trim_matches('\'').as_bytes().to_vec()).collect()
}

fn found(line: &str) -> Result<String, String> {
    find::find_command(&ROOT, bytes(line)).map(|(path, _)| help::path_text(&path))
}

fn parsed(line: &str) -> Result<crate::parse::Parsed, ParseError> {
    let (path, rest) = find::find_command(&ROOT, bytes(line)).unwrap();
    parse(&path, rest)
}

fn wrong(line: &str) -> String {
    match parsed(line) {
        Err(ParseError::Invalid(text)) => text,
        Err(ParseError::HelpRequested) => "help".into(),
        Ok(_) => "fine".into(),
    }
}

#[test]
fn commands_are_found_by_unique_prefixes_and_between_flags() {
    assert_eq!(found("end hea").unwrap(), "tool endpoint health");
    assert_eq!(found("endpoint --cluster health").unwrap(), "tool endpoint health");
    assert_eq!(found("-w json get k").unwrap(), "tool get");
    assert_eq!(found("-w=json get k").unwrap(), "tool get");
    assert_eq!(found("endpoint h").unwrap(), "tool endpoint", "the prefix is ambiguous");
    assert_eq!(found("-h get").unwrap(), "tool", "the word counts as the value of an unknown flag");
    assert_eq!(found("-- get").unwrap(), "tool");
}

#[test]
fn unknown_commands_come_with_suggestions() {
    assert_eq!(found("--nope get k").unwrap_err(), "unknown command \"k\" for \"tool\"");
    assert_eq!(
        found("de x").unwrap_err(),
        "unknown command \"de\" for \"tool\"\n\nDid you mean this?\n\tget\n\tdel\n\tdefrag\n"
    );
    assert_eq!(suggestions(&ROOT, "atuh"), Vec::<&str>::new(), "deprecated commands are not suggested");
}

#[test]
fn flags_in_every_form() {
    let line = parsed("get k --limit 5 -wjson --prefix --endpoints b:1,c:1 --endpoints=d:1 --timeout=-1s").unwrap();
    assert_eq!((line.values.get(LIMIT), line.values.get(WRITE_OUT)), (5, "json"));
    assert!(line.values.get(PREFIX));
    assert_eq!(line.values.get(ENDPOINTS), ["b:1", "c:1", "d:1"]);
    assert_eq!(line.values.get(TIMEOUT), Duration::ZERO);
    assert_eq!(line.args, [b"k"]);
    let line = parsed("get -- -k --limit").unwrap();
    assert_eq!((line.args.len(), line.before_dash), (2, Some(0)));
    assert_eq!(parsed("get - ''").unwrap().args, [&b"-"[..], b""]);
    assert!(!parsed("get --prefix=false").unwrap().values.get(PREFIX));
}

#[test]
fn a_shared_flag_has_the_default_of_its_command() {
    crate::flags! {
        FLAGS:
        LIMIT.with_default("7");
        PREFIX;
    }
    let values = crate::parse_flags(FLAGS.iter(), bytes("--prefix=false")).unwrap().values;
    assert_eq!((values.get(LIMIT), values.is_given(LIMIT), values.is_given(PREFIX)), (7, false, true));
    assert_eq!((values.given_text(&LIMIT.flag), values.given_text(&PREFIX.flag)), (None, Some("false".to_owned())));
}

#[test]
fn errors_of_the_flag_parser() {
    assert_eq!(wrong("get --nope"), "unknown flag: --nope");
    assert_eq!(wrong("get -x"), "unknown shorthand flag: 'x' in -x");
    assert_eq!(wrong("get -limit=1"), "unknown shorthand flag: 'l' in -limit=1");
    assert_eq!(wrong("get --limit"), "flag needs an argument: --limit");
    assert_eq!(wrong("get -w"), "flag needs an argument: 'w' in -w");
    assert_eq!(
        wrong("get --limit=x"),
        "invalid argument \"x\" for \"--limit\" flag: strconv.ParseInt: parsing \"x\": invalid syntax"
    );
    assert_eq!(
        wrong("get --timeout 5"),
        "invalid argument \"5\" for \"--timeout\" flag: time: missing unit in duration \"5\""
    );
    assert_eq!(
        wrong("get --prefix=maybe"),
        "invalid argument \"maybe\" for \"--prefix\" flag: strconv.ParseBool: parsing \"maybe\": invalid syntax"
    );
    assert_eq!(wrong("get ---x"), "bad flag syntax: ---x");
    assert_eq!(wrong("get k -h"), "help");
    assert_eq!(wrong("get --help=false k"), "fine");
}

#[test]
fn the_usage_of_a_command_and_of_a_program() {
    let path = [&ROOT, &ROOT.subcommands[0]];
    assert_eq!(
        crate::usage(&PROGRAM, &path),
        "Usage:\n  tool get [flags]\n\nFlags:\n  -h, --help        show this help\n      --limit int   at most\n      \
         --prefix      \n\nUse \"tool options\" for a list of global command-line options (applies to all commands)."
    );
    let usage = crate::usage(&PROGRAM, &[&ROOT]);
    assert!(usage.contains("\n  defrag      defragments\n"), "{usage}");
    assert!(!usage.contains("auth"), "{usage}");
    assert!(
        crate::flag_list(ROOT.persistent_flags)
            .contains("-w, --write-out string    output format (default \"simple\")")
    );
}

#[test]
fn the_manual_has_a_section_for_each_command() {
    let page = crate::manual::page(&PROGRAM);
    for heading in ["defrag", "del", "\"endpoint hashkv\"", "\"endpoint health\"", "get", "put"] {
        assert!(page.contains(&format!(".SS {heading}\n")), "{heading}");
    }
    assert!(!page.contains(".SS endpoint\n") && !page.contains("auth"), "groups and deprecated commands have none");
    assert!(page.contains("\\fB\\-\\-write\\-out\\fR, \\fB\\-w\\fR") && page.contains("all of them"));
}
