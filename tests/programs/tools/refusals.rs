//! Runs the programs without a server: errors, exit codes, and the stream that each text is written to.

use std::io::{Read, Write};
use std::process::{Command, Output};

fn etcdctl(args: &[&str], env: &[(&str, &str)]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_etcdctl"));
    command.env_clear().args(args).envs(env.iter().copied()).output().unwrap()
}

fn etcdutl(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_etcdutl")).args(args).output().unwrap()
}

fn seen(output: &Output) -> (Option<i32>, String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

#[test]
fn help_goes_to_stdout_and_errors_to_stderr() {
    let (code, out, err) = seen(&etcdctl(&["get", "--help"], &[]));
    assert_eq!((code, err.as_str()), (Some(0), ""));
    assert!(
        out.starts_with("Gets a key or a range of keys\n\nUsage:\n  etcdctl get [options] <key> [range_end] [flags]\n")
    );
    assert!(
        out.ends_with("Use \"etcdctl options\" for a list of global command-line options (applies to all commands).\n")
    );
    let (code, out, err) = seen(&etcdctl(&["get", "k", "--nope"], &[]));
    assert_eq!((code, out.as_str()), (Some(1), ""));
    assert!(err.starts_with("Error: unknown flag: --nope\nUsage:\n"), "{err}");
    assert_eq!(
        seen(&etcdctl(&["gte"], &[])),
        (
            Some(1),
            String::new(),
            "Error: unknown command \"gte\" for \"etcdctl\"\n\nDid you mean this?\n\tget\n\nRun 'etcdctl --help' for \
             usage.\n"
                .into()
        )
    );
}

#[test]
fn tls_files_are_read_before_the_first_request() {
    let (code, _, err) = seen(&etcdctl(&["get", "k"], &[("ETCDCTL_CERT", "c")]));
    assert_eq!((code, err.as_str()), (Some(128), "Error: KeyFile and CertFile must both be present[key: , cert: c]\n"));
    let (code, _, err) = seen(&etcdctl(&["--cacert=/nope", "get", "k"], &[]));
    assert_eq!((code, err.as_str()), (Some(128), "Error: open /nope: no such file or directory\n"));
    let (code, _, err) = seen(&etcdctl(&["get", "k"], &[("ETCDCTL_CACERT", "\"/nope\"")]));
    assert!(code == Some(128) && err.ends_with("\nError: open /nope: no such file or directory\n"), "{err}");
    assert!(err.contains("quotes or a carriage return around its value"), "{err}");
}

#[test]
fn every_command_has_help() {
    let lines = |words: &[&str]| {
        let words = [&["__complete"][..], words, &[""]].concat();
        let (_, out, _) = seen(&etcdctl(&words, &[]));
        out.lines().filter_map(|line| line.split_once('\t')).map(|(word, _)| word.to_owned()).collect::<Vec<_>>()
    };
    let mut shown = 0;
    for command in lines(&[]) {
        let subs = lines(&[&command]);
        let words: Vec<Vec<&str>> = match subs.is_empty() {
            true => vec![vec![&command]],
            false => subs.iter().map(|sub| vec![command.as_str(), sub]).collect(),
        };
        for words in words.iter().filter(|words| words[0] != "help") {
            let (code, out, err) = seen(&etcdctl(&[&words[..], &["--help"]].concat(), &[]));
            assert_eq!((code, err.as_str()), (Some(0), ""), "{words:?}");
            let usage = format!("\n\nUsage:\n  etcdctl {}", words.join(" "));
            assert!(out.contains(&usage) && !out.starts_with('\n') && !out.contains("@NAME@"), "{out}");
            shown += usize::from(out.contains("\n\nExamples:\n  "));
        }
    }
    assert!(shown > 20, "{shown} with examples");
}

#[test]
fn a_flag_and_its_variable_together_are_fatal() {
    let (code, out, err) = seen(&etcdctl(&["-w", "json", "get", "k"], &[("ETCDCTL_WRITE_OUT", "simple")]));
    assert_eq!((code, out.as_str()), (Some(1), ""));
    assert!(err.starts_with("{\"level\":\"fatal\",") && err.contains("\"environment-variable\":\"ETCDCTL_WRITE_OUT\""));
}

#[test]
fn the_value_of_an_unknown_variable_is_not_logged() {
    let (_, _, err) = seen(&etcdctl(&["--command-timeout=1ms", "get", "k"], &[("ETCDCTL_PASWORD", "s3cret")]));
    assert!(err.contains("\"ETCDCTL_PASWORD=(not shown)\"") && !err.contains("s3cret"), "{err}");
}

#[test]
fn the_variable_or_the_command_selects_the_api() {
    let seen = |words: &[&str], api: &str| seen(&etcdctl(words, &[("ETCDCTL_API", api)]));
    assert_eq!(seen(&["version"], "4"), (Some(1), String::new(), "unsupported API version 4\n".into()));
    assert!(seen(&["version"], "3").1.contains("\nAPI version: 3.7\n"));
    assert_eq!(seen(&["version"], "2"), (Some(3), String::new(), "No help topic for 'version'\n".into()));
    assert!(seen(&["--version"], "2").1.contains("\nAPI version: 2\n"));
    let (code, out, err) = seen(&["mk"], "");
    assert_eq!((code, out.as_str()), (Some(1), ""));
    assert!(
        err.starts_with("note: mk is a command of the v2 API") && err.ends_with("\nError:  key required\n"),
        "{err}"
    );
    assert_eq!(seen(&["mk"], "2").2, "Error:  key required\n");
}

#[test]
fn an_unreachable_server() {
    let (code, out, err) = seen(&etcdctl(&["--endpoints=127.0.0.1:1", "--command-timeout=2s", "get", "k"], &[]));
    assert_eq!((code, out.as_str()), (Some(1), ""));
    let lines: Vec<&str> = err.lines().collect();
    assert!(
        lines[0].contains("\"msg\":\"retrying of unary invoker failed\"") && lines[0].contains("KV/Range"),
        "{err}"
    );
    assert_eq!(lines[1], "Error: context deadline exceeded");
}

#[test]
fn etcdutl_repeats_usage_errors_and_refuses_invalid_databases() {
    let (code, out, err) = seen(&etcdutl(&["defrag"]));
    assert_eq!((code, out.as_str()), (Some(1), ""));
    let text = "Error: required flag(s) \"data-dir\" not set\n";
    assert!(err.starts_with(text) && err.ends_with(text), "{err}");
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("garbage.db");
    std::fs::write(&file, b"not a database").unwrap();
    let (code, _, err) = seen(&etcdutl(&["snapshot", "status", file.to_str().unwrap()]));
    let advice = "use an intact snapshot, or replace the member if the rest of its cluster is healthy";
    let expected = format!("Error: invalid database: {}: no valid meta page; {advice}\n", file.display());
    assert_eq!((code, err), (Some(1), expected));
    let missing = dir.path().join("none.db");
    let (code, _, err) = seen(&etcdutl(&["snapshot", "status", missing.to_str().unwrap()]));
    assert_eq!((code, err), (Some(1), format!("Error: stat {}: no such file or directory\n", missing.display())));
    for (file, code, expected) in [
        (&missing, 1, format!("Error: stat {}: no such file or directory\n", missing.display())),
        (&file, 4, "Error: unsupported output format\n".to_owned()),
    ] {
        let words = ["snapshot", "status", file.to_str().unwrap(), "-w", "nope"];
        assert_eq!(
            seen(&etcdutl(&words)),
            (Some(code), String::new(), expected),
            "the file is checked before the format"
        );
    }
}

#[test]
fn a_closed_pipe_is_silent_and_a_full_disk_is_an_error() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_etcdctl"));
    let output = command.env_clear().arg("version").stdout(writer).stderr(std::process::Stdio::piped());
    let output = output.spawn().unwrap().wait_with_output().unwrap();
    assert_eq!(seen(&output), (Some(141), String::new(), String::new()));
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_etcdctl"));
    let output = command.env_clear().arg("version").stdout(full).stderr(std::process::Stdio::piped());
    let output = output.spawn().unwrap().wait_with_output().unwrap();
    let text = "Error: write /dev/stdout: no space left on device\n";
    assert_eq!(seen(&output), (Some(1), String::new(), text.into()));
}

#[test]
fn a_message_that_cannot_be_written_keeps_the_exit_code() {
    let (reader, closed) = std::io::pipe().unwrap();
    drop(reader);
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    for stderr in [std::process::Stdio::from(closed), full.into()] {
        let status = Command::new(env!("CARGO_BIN_EXE_etcdctl")).env_clear().arg("get").stderr(stderr).status();
        assert_eq!(status.unwrap().code(), Some(128));
    }
}

/// The prompt must come before the program reads input.
#[test]
fn an_interactive_transaction_prompts_first() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_etcdctl"));
    command.env_clear().args(["--endpoints=127.0.0.1:1", "txn", "-i"]);
    let piped = || std::process::Stdio::piped();
    let mut child = command.stdin(piped()).stdout(piped()).stderr(piped()).spawn().unwrap();
    let mut prompt = [0; 10];
    child.stdout.as_mut().unwrap().read_exact(&mut prompt).unwrap();
    assert_eq!(&prompt, b"compares:\n");
    child.stdin.take().unwrap().write_all(b"nonsense\n").unwrap();
    let refused = (Some(3), String::new(), "Error: malformed comparison: nonsense\n".to_owned());
    assert_eq!(seen(&child.wait_with_output().unwrap()), refused);
}

#[test]
fn a_login_without_a_server_times_out_and_shows_no_secret() {
    let flags = ["--endpoints=127.0.0.1:1", "--dial-timeout=100ms", "--debug"];
    for secret in [&["--user=u:s3cret"][..], &["--user=u", "--password=s3cret"]] {
        let args = [&flags[..], secret, &["user", "list"]].concat();
        let (code, out, err) = seen(&etcdctl(&args, &[]));
        assert_eq!((code, out.as_str()), (Some(2), ""), "{err}");
        assert!(err.ends_with("Error: context deadline exceeded\n"), "{err}");
        assert!(err.contains("ETCDCTL_USER=u") && !err.contains("s3cret"), "{err}");
    }
    let given = [&flags[..], &["--command-timeout=100ms", "--auth-jwt-token=s3cret", "get", "k"]].concat();
    let (code, _, err) = seen(&etcdctl(&given, &[]));
    assert!(code == Some(1) && !err.contains("s3cret"), "{err}");
}

#[test]
fn a_mistyped_subcommand_of_our_own_commands_fails() {
    let of_etcdctl = [&["limit", "lst"][..], &["limit", "set", "users", "ann"], &["archive", "staus"]];
    let of_etcdutl = [["archive", "verfy"], ["audit", "verfy"]];
    for output in of_etcdctl.map(|words| etcdctl(words, &[])).into_iter().chain(of_etcdutl.map(|words| etcdutl(&words)))
    {
        let (code, out, err) = seen(&output);
        assert!(code == Some(1) && out.is_empty() && err.starts_with("Error: unknown command"), "{code:?}: {err}");
    }
}
