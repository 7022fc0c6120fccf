//! Verifies each certificate of a table with our TLS library; `tests/compatibility/tls/table` compares the results with Go's.

use super::arguments::Arguments;
use clap::{Arg, Command};
use e2e::BoxError;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use tls::{Purpose, Roots, UnixTime, check_host, read_certificates, self_signed, verify};

const ACTIONS: &str = "\
make adds certificates that our library creates. verify prints a result for each line of DIR/cases, which contains a
name, the purpose, the host or `-`, the file of root certificates, and the file of presented certificates.";

pub fn command() -> Command {
    Command::new("tls-table")
        .about(
            "Our side of tests/compatibility/tls/table/run, which compares the verification of certificates with Go's",
        )
        .arg(Arg::new("action").required(true).value_parser(["make", "verify"]))
        .arg(Arg::new("dir").value_name("DIR").required(true))
        .after_help(ACTIONS)
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let dir: PathBuf = arguments.value("dir")?;
    if arguments.text("action") == Some("make") { make(&dir) } else { verify_all(&dir) }.map(|()| 0)
}

fn verify_all(dir: &Path) -> Result<(), BoxError> {
    for line in std::fs::read_to_string(dir.join("cases"))?.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [name, purpose, host, roots, shown] = words[..] else { return Err(line.into()) };
        let purpose = if purpose == "client" { Purpose::Client } else { Purpose::Server };
        match verdict(purpose, host, &dir.join(roots), &dir.join(shown)) {
            Ok(()) => println!("{name} accepted"),
            Err(failure) => println!("{name} refused: {failure}"),
        }
    }
    Ok(())
}

fn verdict(purpose: Purpose, host: &str, roots: &Path, shown: &Path) -> Result<(), BoxError> {
    let roots = Roots::new(read_certificates(roots)?);
    let shown = read_certificates(shown)?;
    let (leaf, others) = shown.split_first().ok_or("no certificate")?;
    verify(leaf, others, &roots, purpose, UnixTime::now())?;
    if host != "-" {
        check_host(leaf, host)?;
    }
    Ok(())
}

fn make(dir: &Path) -> Result<(), BoxError> {
    let hosts = ["host.example".to_owned(), "127.0.0.1".to_owned()];
    let (cert, _) = self_signed(&dir.join("own"), &hosts, 1, &[Purpose::Server, Purpose::Client])?;
    for name in ["own-making.roots", "own-making.shown"] {
        std::fs::copy(&cert, dir.join(name))?;
    }
    let mut cases = OpenOptions::new().append(true).open(dir.join("cases"))?;
    writeln!(cases, "own-making server host.example own-making.roots own-making.shown")?;
    writeln!(cases, "own-making-client client - own-making.roots own-making.shown")?;
    Ok(())
}
