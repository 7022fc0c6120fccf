//! Verifies each certificate of a table with our TLS library; `tests/tls/table` compares the results with Go's.
//!
//! `tls-table verify DIR` prints a result for each line of `DIR/cases`, which contains a name, the purpose, the host or
//! `-`, the file of root certificates, and the file of presented certificates. `tls-table make DIR` adds certificates
//! that our library creates.

use e2e::BoxError;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::Path;
use std::process::exit;

use tls::{Purpose, Roots, UnixTime, check_host, read_certificates, self_signed, verify};

fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let done = match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["make", dir] => make(Path::new(dir)),
        ["verify", dir] => verify_all(Path::new(dir)),
        _ => Err("tls-table make|verify DIR".into()),
    };
    if let Err(failure) = done {
        eprintln!("{failure}");
        exit(1);
    }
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
