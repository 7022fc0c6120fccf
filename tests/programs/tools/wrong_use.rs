//! Wrong use of the command line: invalid arguments, endpoints that do not respond, closed pipes, and Ctrl-C. Each
//! command exits with etcd's code and prints the reason to stderr, and stdout contains nothing that a script could
//! mistake for a result.
//!
//! The tables are in `wrong_use/`. If `QUORATE_ETCD_3_4` and `QUORATE_ETCD_3_5` are paths of etcd servers, the tools in
//! the same directories must exit with the same codes.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use testkit::TempDir;

use crate::programs;
use testkit::http::Exchange;
use testkit::ports::free_ports;
use testkit::server::TempServer;

const SIGINT: i32 = 2;
/// The exit code that shells report for a program that wrote to a closed pipe.
const BROKEN_PIPE: i32 = 141;

/// `CODE ARGUMENTS => TEXT`. A star after the code means that etcd's tool exits with another one.
struct Line {
    /// `None` for a dash.
    code: Option<i32>,
    is_ours: bool,
    words: Vec<String>,
    text: String,
}

/// Reads a table. `/nodir` is replaced by a directory that does not exist.
fn table(text: &str, nowhere: &Path) -> Vec<Line> {
    let text = text.replace("/nodir", &nowhere.display().to_string());
    let lines = text.lines().filter(|line| !line.starts_with('#')).map(|line| {
        let (head, text) = line.split_once("=>").unwrap_or((line, ""));
        let mut words = head.split_whitespace().map(str::to_owned);
        let code = words.next().expect("a code");
        let is_ours = code.ends_with('*');
        Line {
            code: code.trim_end_matches('*').parse().ok(),
            is_ours,
            words: words.collect(),
            text: text.trim().to_owned(),
        }
    });
    lines.collect()
}

/// A program, and the arguments before those of each line.
struct Tool {
    program: PathBuf,
    api: &'static str,
    before: Vec<String>,
}

impl Tool {
    fn new(program: PathBuf, api: &'static str, before: &[&str]) -> Tool {
        Tool { program, api, before: before.iter().map(|word| (*word).to_owned()).collect() }
    }

    fn command(&self, words: &[impl AsRef<OsStr>]) -> Command {
        let mut command = testkit::process::command(&self.program);
        command.env_clear().env("ETCDCTL_API", self.api).args(&self.before).args(words);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn run(&self, words: &[impl AsRef<OsStr>]) -> Output {
        self.command(words).output().expect("it runs")
    }
}

fn server() -> TempServer {
    TempServer::start(&programs().join("etcd"), free_ports(2), &["--enable-v2"]).expect("the server starts")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The difference between the result of a command and its line in the table, if any.
fn verdict(line: &Line, output: &Output) -> Option<String> {
    let (out, err) = (text(&output.stdout), text(&output.stderr));
    let says_why = err.lines().any(|found| found.starts_with(&line.text));
    let is_fine = output.status.code() == line.code && says_why && out.is_empty();
    (!is_fine).then(|| format!("{:?}: {} {out:?} {err:?}", line.words, output.status))
}

/// The tool in the directory of the etcd server that a variable names.
fn beside(variable: &str, name: &str) -> Option<PathBuf> {
    let tool = std::env::var_os(variable).map(|server| PathBuf::from(server).with_file_name(name));
    let tool = tool.filter(|tool| tool.exists());
    if tool.is_none() {
        testkit::skip(&format!("a comparison with {name}, which is not beside a server that {variable} names"));
    }
    tool
}

/// Runs the commands of a table with our tool and with etcd's. Returns the differences from the table.
fn walk(name: &str, api: &'static str, before: &[&str], lines: &str, variable: &str, scratch: &Path) -> Vec<String> {
    let ours = Tool::new(programs().join(name), api, before);
    let mut wrong: Vec<String> =
        table(lines, &scratch.join("ours")).iter().filter_map(|line| verdict(line, &ours.run(&line.words))).collect();
    let Some(program) = beside(variable, name) else { return wrong };
    let theirs = Tool::new(program, api, before);
    // etcd's tools create directories before they detect the error.
    for line in table(lines, &scratch.join("theirs")).iter().filter(|line| !line.is_ours) {
        let status = theirs.run(&line.words).status;
        if status.code() != line.code {
            wrong.push(format!("etcd's {name} {:?}: {status}", line.words));
        }
    }
    wrong
}

#[test]
fn invalid_arguments_exit_with_etcds_codes() {
    let server = server();
    let url = format!("http://{}", server.address);
    let scratch = TempDir::new("words");
    let (v3, v2) = (["--endpoints", &server.address], ["--endpoints", &url]);
    let wrong = [
        walk("etcdctl", "3", &v3, include_str!("wrong_use/etcdctl"), "QUORATE_ETCD_3_5", scratch.path()),
        walk("etcdctl", "2", &v2, include_str!("wrong_use/v2"), "QUORATE_ETCD_3_4", scratch.path()),
        walk("etcdutl", "", &[], include_str!("wrong_use/etcdutl"), "QUORATE_ETCD_3_5", scratch.path()),
    ]
    .concat();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The commands in a help text: the lines up to the next empty one.
fn commands_in(help: &str) -> Vec<String> {
    let list = help.split("ommands:\n").nth(1).or_else(|| help.split("COMMANDS:\n").nth(1)).unwrap_or_default();
    let lines = list.lines().take_while(|line| !line.is_empty());
    let names =
        lines.filter_map(|line| line.split_whitespace().next()).map(|name| name.trim_end_matches(',').to_owned());
    names.filter(|name| !matches!(name.as_str(), "help" | "options")).collect()
}

/// All commands below a path that are not groups.
fn commands_below(tool: &Tool, path: &[String]) -> Vec<Vec<String>> {
    let names = commands_in(&text(&tool.run(&[path, &["--help".to_owned()]].concat()).stdout));
    if names.is_empty() {
        return vec![path.to_vec()];
    }
    names.into_iter().flat_map(|name| commands_below(tool, &[path, &[name]].concat())).collect()
}

#[test]
fn every_command_refuses_surplus_arguments() {
    const TAKE_ANY_NUMBER: [&str; 6] = ["lock", "exec-watch", "audit verify", "recover", "init", "cluster rebuild"];
    let (scratch, nobody) = (TempDir::new("surplus"), format!("--endpoints=http://127.0.0.1:{}", free_ports(1)));
    let mut wrong = Vec::new();
    for (name, api, before) in [("etcdctl", "3", &[&*nobody][..]), ("etcdctl", "2", &[&*nobody]), ("etcdutl", "", &[])]
    {
        let tool = Tool::new(programs().join(name), api, before);
        let all = commands_below(&tool, &[]);
        assert!(all.len() > 20, "{name} lists its commands");
        for path in all.iter().map(|path| path.join(" ")).filter(|path| !TAKE_ANY_NUMBER.contains(&path.as_str())) {
            let flags = match (api, path.as_str()) {
                ("", "defrag" | "verify") => "--data-dir=d",
                ("", "migrate") => "--data-dir=d --target-version=3.6",
                (_, "backup") => "--data-dir=d --backup-dir=b",
                ("2", "user grant" | "user revoke") => "--roles=r",
                ("2", "role grant" | "role revoke") => "--path=/p --read",
                _ => "",
            };
            let line = format!("{path} {flags} a b c d e f");
            let mut command = tool.command(&line.split_whitespace().collect::<Vec<_>>());
            let output = command.current_dir(scratch.path()).output().expect("it runs");
            let err = text(&output.stderr);
            let is_about_arguments = match api {
                "2" => ["accept", "rovide"].iter().any(|word| err.contains(word)),
                _ => output.status.code() == Some(128) || err.starts_with("Error: accepts"),
            };
            if output.status.success() || !is_about_arguments {
                wrong.push(format!("{name} {line}: {} {err}", output.status));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_transaction_runs_whole_or_not_at_all() {
    let server = server();
    let tool = Tool::new(programs().join("etcdctl"), "3", &["--endpoints", &server.address]);
    let started = |input: &str| {
        let (reader, mut writer) = std::io::pipe().expect("a pipe");
        writer.write_all(input.as_bytes()).expect("written");
        (tool.command(&["txn"]).stdin(reader).spawn().expect("it starts"), writer)
    };
    assert!(tool.run(&["put", "k", "old"]).status.success());
    for (input, code, reason) in [
        ("\nput k hello world\n\n\n", 128, "put accepts at most 2 arguments"),
        ("\nget a b c\nput k new\n\n\n", 128, "get accepts at most 2 arguments"),
        ("\nput k \"hello\n\n\n", 3, "a quote is not closed"),
        ("\ndel \"a\"z\n\n\n", 3, "a space must follow a closing quote"),
        ("\ndel k --help\n\n\n", 3, "invalid txn request"),
        ("value(\"k\") = \"old\" && mod(\"k\") = \"9\"\n\nput k new\n\n\n", 3, "text follows the value"),
        ("\nput k new\n\nput k else\n\nput other 1\n", 3, "text follows the third empty line"),
    ] {
        let child = started(input).0;
        let output = child.wait_with_output().expect("it ends");
        assert!(output.status.code() == Some(code) && text(&output.stderr).contains(reason), "{input}: {output:?}");
        assert_eq!(text(&tool.run(&["get", "--prefix", ""]).stdout), "k\nold\n", "{input}");
    }
    let (child, _open_pipe) = started("\nput k 'hello world'\n\n\n \n");
    assert!(child.wait_with_output().expect("it ends").status.success());
    assert_eq!(text(&tool.run(&["get", "k"]).stdout), "k\nhello world\n");
}

#[test]
fn bytes_that_are_not_utf_8_are_refused_where_they_would_be_replaced() {
    let server = server();
    let run = |api, line: &[u8]| {
        let tool = Tool::new(programs().join("etcdctl"), api, &["--endpoints", &format!("http://{}", server.address)]);
        let output = tool.run(&line.split(|byte| *byte == b' ').map(OsStr::from_bytes).collect::<Vec<_>>());
        (output.status.code(), text(&[output.stdout, output.stderr].concat()))
    };
    assert_eq!(run("2", "set k\u{fffd} kept".as_bytes()).0, Some(0));
    for (api, line, code, reason) in [
        ("2", &b"set k\xff v"[..], 1, "a key must be UTF-8"),
        ("2", b"get k\xfe", 1, "a key must be UTF-8"),
        ("2", b"rm k\xfe", 1, "a key must be UTF-8"),
        ("2", b"set other \xff", 4, "\"value\" is not UTF-8"),
        ("2", b"set other v --swap-with-value \xff", 1, "must be UTF-8"),
        ("2", b"role add \xff", 128, "must be UTF-8"),
        ("3", b"import p/ nofile --from-prefix=\xff", 1, "must be UTF-8"),
        ("3", b"import p/ nofile --from-prefix \xff", 1, "must be UTF-8"),
    ] {
        let found = run(api, line);
        assert!(found.0 == Some(code) && found.1.contains(reason), "{}: {found:?}", text(line));
    }
    for (method, path) in [("PUT", "k%ff?value=v"), ("GET", "k%fe"), ("DELETE", "k%fe"), ("POST", "%ff?value=v")] {
        let mut exchange =
            Exchange::begin(&server.address, method, &format!("/v2/keys/{path}"), &[], Some(b"")).expect("sent");
        assert_eq!(exchange.head().expect("a status"), 400, "{method} {path}");
        assert!(text(&exchange.rest().expect("a body")).contains("the path is not UTF-8"), "{method} {path}");
    }
    assert_eq!(run("2", b"ls").1, "/k\u{fffd}\n");
    assert_eq!(run("2", "get k\u{fffd}".as_bytes()).1, "kept\n");
}

#[test]
fn a_lease_is_not_called_expired_because_no_server_answers() {
    let mut server = server();
    let tool = Tool::new(programs().join("etcdctl"), "3", &["--endpoints", &server.address]);
    let unknown = tool.run(&["lease", "keep-alive", "1", "--dial-timeout=60s"]);
    assert_eq!(text(&unknown.stdout), "lease 0000000000000001 expired or revoked.\n");
    server.stop();
    let unanswered = tool.run(&["lease", "keep-alive", "1", "--dial-timeout=1ms"]);
    let line = &table("2 => Error: no server has answered in time", Path::new(""))[0];
    assert_eq!(verdict(line, &unanswered), None);
}

#[test]
fn commands_without_a_server_time_out_or_wait_for_ctrl_c() {
    let scratch = TempDir::new("unanswered");
    let started = |words: &[String]| {
        let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = silent.local_addr().expect("it is bound").to_string();
        let tool = Tool::new(programs().join("etcdctl"), "3", &["--endpoints", &address, "--command-timeout=300ms"]);
        (tool.command(words).spawn().expect("it starts"), silent)
    };
    let mut wrong = Vec::new();
    for line in table(include_str!("wrong_use/unanswered"), scratch.path()) {
        let (mut child, silent) = started(&line.words);
        if line.code.is_some() {
            wrong.extend(verdict(&line, &child.wait_with_output().expect("it ends")));
            continue;
        }
        // The process has started once it tries to connect.
        let _connection = silent.accept().expect("it connects");
        // A command with a timeout ends meanwhile, but this one must not.
        let (bounded, _silent) = started(&["get".to_owned(), "k".to_owned()]);
        bounded.wait_with_output().expect("it ends");
        if let Some(status) = child.try_wait().expect("it is ours") {
            wrong.push(format!("{:?} does not wait for Ctrl-C: {status:?}", line.words));
            continue;
        }
        let status = interrupted(child).status;
        if status.signal() != Some(SIGINT) && status.code() != Some(0) {
            wrong.push(format!("{:?}: {status:?}", line.words));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Sends SIGINT and waits for the end.
fn interrupted(child: Child) -> Output {
    let sent = Command::new("kill").args(["-INT", &child.id().to_string()]).status().expect("kill runs");
    assert!(sent.success(), "the command waits");
    child.wait_with_output().expect("it ends")
}

/// Commands that work with both APIs, in this order, and print something.
const GOOD: [(&str, &[&[&str]]); 2] = [
    (
        "3",
        &[
            &["put", "k", "v"],
            &["get", "k"],
            &["lease", "grant", "60"],
            &["lease", "list"],
            &["member", "list"],
            &["del", "k"],
        ],
    ),
    (
        "2",
        &[
            &["set", "k", "v"],
            &["get", "k"],
            &["ls"],
            &["update", "k", "w"],
            &["member", "list"],
            &["cluster-health"],
            &["rm", "k"],
        ],
    ),
];

#[test]
fn one_reachable_endpoint_suffices_and_a_closed_pipe_is_no_crash() {
    let server = server();
    let endpoints = format!("http://127.0.0.1:1,http://{}", server.address);
    for (api, lines) in GOOD {
        let tool = Tool::new(programs().join("etcdctl"), api, &["--endpoints", &endpoints]);
        for words in lines {
            let output = tool.run(words);
            assert!(output.status.success() && !output.stdout.is_empty(), "{words:?}: {}", text(&output.stderr));
        }
        for words in lines {
            let (reader, writer) = std::io::pipe().expect("a pipe");
            drop(reader);
            let child = tool.command(words).stdout(writer).spawn().expect("it starts");
            let output = child.wait_with_output().expect("it ends");
            let (code, err) = (output.status.code(), text(&output.stderr));
            assert!(code == Some(BROKEN_PIPE) && !err.contains("Error"), "{words:?}: {code:?} {err}");
        }
    }
}

#[test]
fn ctrl_c_ends_long_running_commands() {
    let server = server();
    let url = format!("http://{}", server.address);
    let tool = |api| Tool::new(programs().join("etcdctl"), api, &["--endpoints", &url]);
    assert!(tool("3").run(&["put", "k", "v"]).status.success());
    assert!(tool("2").run(&["set", "k", "v"]).status.success());
    let by_signal = |output: &Output| output.status.signal() == Some(SIGINT);
    let well = |output: &Output| output.status.code() == Some(0);
    for (api, words, is_fine) in [
        ("3", &["watch", "k", "--rev=1"][..], &by_signal as &dyn Fn(&Output) -> bool),
        ("3", &["lock", "name"], &well),
        ("3", &["elect", "name", "me"], &well),
        ("2", &["watch", "--forever", "--after-index", "1", "k"], &well),
        ("2", &["exec-watch", "--after-index", "1", "k", "--", "echo", "changed"], &well),
        ("2", &["cluster-health", "--forever"], &well),
    ] {
        let mut child = tool(api).command(words).spawn().expect("it starts");
        let mut first = String::new();
        let mut out = BufReader::new(child.stdout.take().expect("piped"));
        out.read_line(&mut first).expect("it can be read");
        assert!(!first.is_empty(), "{words:?} says something");
        let output = interrupted(child);
        assert!(is_fine(&output), "{words:?}: {} {}", output.status, text(&output.stderr));
    }
}
