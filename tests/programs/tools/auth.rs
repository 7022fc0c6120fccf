//! The chapter of the tutorial on users, roles and permissions, line by line, in a terminal if a password is
//! requested.

use crate::programs;
use std::time::Duration;
use testkit::TempDir;
use testkit::ports::free_ports;
use testkit::process::{End, Process};
use testkit::server::ServerConfig;

const TIMEOUT: Duration = Duration::from_secs(30);
const DENIED: &str = "Error: etcdserver: permission denied\n";
const FAILED: &str = "Error: etcdserver: authentication failed, invalid user ID or password\n";

/// A shell command and its result.
#[derive(Default)]
struct Line {
    line: &'static str,
    /// The input for password prompts. If there is any, stdin is a terminal.
    typed: &'static [&'static str],
    stdin: &'static str,
    out: &'static str,
    err: &'static str,
    exit: i32,
}

fn shows(line: &'static str, out: &'static str) -> Line {
    Line { line, out, ..Line::default() }
}

fn fails(line: &'static str, err: &'static str, exit: i32) -> Line {
    Line { line, err, exit, ..Line::default() }
}

/// Rows 53 to 56 of the tutorial.
fn chapter() -> Vec<Line> {
    vec![
        shows("etcdctl user list", ""),
        shows("etcdctl user add myusername    --new-user-password='123456'", "User myusername created\n"),
        shows("etcdctl user get myusername", "User: myusername\nRoles:\n"),
        Line { stdin: "654321\n", ..shows("etcdctl user passwd myusername --interactive=false", "Password updated\n") },
        shows("etcdctl user delete myusername", "User myusername deleted\n"),
        Line {
            typed: &["rootpw\n", "rootpw\n"],
            ..shows(
                "etcdctl user add root",
                "Password of root: \nType password of root again for confirmation: \nUser root created\n",
            )
        },
        shows("etcdctl auth enable", "Authentication Enabled\n"),
        shows("etcdctl --user root:rootpw auth disable", "Authentication Disabled\n"),
        // The rest of the chapter uses a user and a key that it does not create.
        shows("etcdctl put foo bar", "OK\n"),
        shows("etcdctl user add user:password", "User user created\n"),
        shows("etcdctl role add reader", "Role reader created\n"),
        shows("etcdctl role grant-permission reader read foo", "Role reader updated\n"),
        shows("etcdctl user grant-role user reader", "Role reader is granted to user user\n"),
        shows("etcdctl auth enable", "Authentication Enabled\n"),
        shows("etcdctl --user user:password get foo", "foo\nbar\n"),
        Line { typed: &["password\n"], ..shows("etcdctl --user user get foo", "Password: \nfoo\nbar\n") },
        shows("etcdctl --user user --password password get foo", "foo\nbar\n"),
    ]
}

/// The permissions of each user for each key.
fn rights() -> Vec<Line> {
    let by_root = |line, out| shows(line, out);
    vec![
        fails("etcdctl get foo", "Error: etcdserver: user name is empty\n", 1),
        fails("etcdctl --user user:password put foo other", DENIED, 1),
        fails("etcdctl --user user:password get fo --prefix", DENIED, 1),
        fails("etcdctl --user user:password get other", DENIED, 1),
        by_root("etcdctl --user root:rootpw role add team", "Role team created\n"),
        by_root(
            "etcdctl --user root:rootpw role grant-permission team readwrite team/ --prefix",
            "Role team updated\n",
        ),
        by_root("etcdctl --user root:rootpw role grant-permission team write log", "Role team updated\n"),
        Line {
            typed: &["annpw\n", "annpw\n"],
            ..shows(
                "etcdctl --user root:rootpw user add ann",
                "Password of ann: \nType password of ann again for confirmation: \nUser ann created\n",
            )
        },
        Line {
            stdin: "bert pw\r\n",
            ..shows("etcdctl --user root:rootpw user add bert --interactive=false", "User bert created\n")
        },
        by_root("etcdctl --user root:rootpw user grant-role ann team", "Role team is granted to user ann\n"),
        by_root(
            "etcdctl --user root:rootpw user get ann --detail",
            "User: ann\n\nRole team\nKV Read:\n\t[team/, team0) (prefix team/)\nKV Write:\n\tlog\n\t[team/, team0) (prefix team/)\n",
        ),
        shows("etcdctl --user ann:annpw put team/config draft", "OK\n"),
        shows("etcdctl --user ann:annpw get team/ --prefix", "team/config\ndraft\n"),
        shows("etcdctl --user ann:annpw put log entry", "OK\n"),
        fails("etcdctl --user ann:annpw get log", DENIED, 1),
        fails("etcdctl --user ann:annpw put team0 x", DENIED, 1),
        fails("etcdctl --user ann:annpw get team/ --from-key", DENIED, 1),
        fails("etcdctl --user 'bert:bert pw' get team/config", DENIED, 1),
        fails("etcdctl --user ann:annpw user list", DENIED, 1),
        by_root(
            "etcdctl --user root:rootpw role revoke-permission team team/ --prefix",
            "Permission of range [team/, team0) is revoked from role team\n",
        ),
        fails("etcdctl --user ann:annpw get team/config", DENIED, 1),
        by_root("etcdctl --user root:rootpw get team/config", "team/config\ndraft\n"),
        Line {
            stdin: "new\n",
            ..shows("etcdctl --user root:rootpw user passwd ann --interactive=false", "Password updated\n")
        },
        fails("etcdctl --user ann:annpw put log more", FAILED, 2),
        shows("etcdctl --user ann:new put log more", "OK\n"),
        by_root("etcdctl --user root:rootpw user revoke-role ann team", "Role team is revoked from user ann\n"),
        fails("etcdctl --user ann:new put log more", DENIED, 1),
        by_root("etcdctl --user root:rootpw user delete ann", "User ann deleted\n"),
        fails("etcdctl --user ann:new get log", FAILED, 2),
        by_root("etcdctl --user root:rootpw auth disable", "Authentication Disabled\n"),
        shows("etcdctl get log", "log\nmore\n"),
    ]
}

/// Runs a command. Returns its output without the log lines on stderr.
fn run(line: &Line, endpoint: &str) -> (serde_json::Value, String, String) {
    let path = format!("{}:{}", programs().display(), std::env::var("PATH").unwrap_or_default());
    let mut command = testkit::process::command("sh");
    command.args(["-c", line.line]).env_clear().env("PATH", path).env("ETCDCTL_ENDPOINTS", endpoint);
    // A login can be slow on a busy machine.
    command.env("ETCDCTL_DIAL_TIMEOUT", "30s");
    let mut process = match line.typed {
        [] => Process::start(&mut command, Some(line.stdin), false),
        _ => Process::start_on_terminal(&mut command),
    }
    .expect("a shell starts");
    let typed: Vec<String> = line.typed.iter().map(ToString::to_string).collect();
    process.answer(&typed, TIMEOUT).expect("the prompts can be awaited");
    let end: End = process.finish(TIMEOUT).expect("it ends");
    let (out, err) = process.output();
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).replace("\r\n", "\n");
    let errors: Vec<String> =
        text(err).lines().filter(|line| !line.starts_with('{')).map(|line| format!("{line}\n")).collect();
    (end.name(), text(out), errors.concat())
}

/// The indented lines after this sentence in the documentation.
fn printed(after: &str) -> Vec<String> {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/authentication.md");
    let page = std::fs::read_to_string(page).expect("the page is there");
    let (_, rest) = page.split_once(after).expect("the page has this sentence");
    let block = rest.lines().skip_while(|line| !line.starts_with("    "));
    block.take_while(|line| line.starts_with("    ")).map(|line| line.trim().to_owned()).collect()
}

#[test]
fn a_lost_root_password_is_replaced_as_documented() {
    let scratch = TempDir::new("lost");
    let shell = |script: &str, typed: &[&str], endpoint: &str| {
        let path = format!("{}:{}", programs().display(), std::env::var("PATH").unwrap_or_default());
        let mut command = testkit::process::command("sh");
        command.args(["-e", "-c", script]).env("PATH", path).env("ETCDCTL_ENDPOINTS", endpoint);
        command.env("ETCDCTL_DIAL_TIMEOUT", "30s").current_dir(scratch.path());
        let mut process = Process::start_on_terminal(&mut command).expect("a shell starts");
        process.answer(&typed.iter().map(ToString::to_string).collect::<Vec<_>>(), TIMEOUT).expect("prompts");
        let end = process.finish(TIMEOUT).expect("it ends");
        let (out, err) = process.output();
        let (out, err) = (String::from_utf8_lossy(&out).into_owned(), String::from_utf8_lossy(&err).into_owned());
        assert_eq!(end.name(), 0, "{script}\n{out}{err}");
        out
    };
    let mut lines = printed("Restart one member with these");
    let start = lines.pop().expect("the last line starts the member");
    let flags: Vec<&str> = start.strip_prefix("etcd ... ").expect("its flags").split(' ').collect();
    shell(&lines.join("\n"), &[], "");
    let flag = flags[1].replace("key=", &format!("key={}/", scratch.path().display()));
    let config = ServerConfig::new(programs().join("etcd"), scratch.path().join("data"), free_ports(2));
    // Before 3.7, even `auth status` needs a login.
    let server = config.clone().with([flags[0], flag.as_str(), "--compat-version=3.6"]).start().expect("a server");
    shell("etcdctl user add root:lost && etcdctl auth enable", &[], &config.url());
    let replaced = shell(&printed("give root a new").join("\n"), &["found\n", "found\n"], &config.url());
    assert!(replaced.ends_with("Password updated\r\n"), "{replaced}");
    assert!(shell("etcdctl --user root:found user list", &[], &config.url()).contains("root"));
    server.stop().expect("the server ends");
}

#[test]
fn a_variable_that_is_not_set_opens_no_user() {
    const EMPTY: &str = "Error: empty password on standard input\n";
    let scratch = TempDir::new("unset");
    let config = ServerConfig::new(programs().join("etcd"), scratch.path().join("data"), free_ports(2))
        .with(["--bcrypt-cost", "4"]);
    let server = config.start().expect("a server");
    let for_root = "Error: empty password for root; give one, or use --no-password for a certificate\n";
    for line in [
        fails("echo $UNSET | etcdctl user add root --interactive=false", EMPTY, 128),
        fails("etcdctl user add root:$UNSET", for_root, 128),
        shows("etcdctl user add ann:$UNSET", "User ann created\n"),
        shows("etcdctl user add root:pw", "User root created\n"),
        fails("echo $UNSET | etcdctl user passwd root --interactive=false", EMPTY, 128),
        shows("etcdctl auth enable", "Authentication Enabled\n"),
        fails("etcdctl --user ann:guess get k 2>&1 | grep -o -m1 'no password user' >&2", "no password user\n", 0),
        // The time until the password arrives is not part of the timeout.
        shows(
            "(sleep 6; echo late) | etcdctl --user root:pw user passwd root --interactive=false",
            "Password updated\n",
        ),
    ] {
        let seen = run(&line, &config.url());
        assert_eq!(seen, (line.exit.into(), line.out.to_owned(), line.err.to_owned()), "{}", line.line);
    }
    server.stop().expect("the server ends");
}

#[test]
fn the_tutorial_works_as_printed() {
    let scratch = TempDir::new("rbac");
    let config = ServerConfig::new(programs().join("etcd"), scratch.path().join("data"), free_ports(2))
        .with(["--bcrypt-cost", "4"]);
    let server = config.start().expect("a server");
    for line in chapter().iter().chain(&rights()) {
        let seen = run(line, &config.url());
        assert_eq!(seen, (line.exit.into(), line.out.to_owned(), line.err.to_owned()), "{}", line.line);
    }
    server.stop().expect("the server ends");
}
