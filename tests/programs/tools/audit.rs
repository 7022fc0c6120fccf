//! `etcdutl audit verify` on files.

use audit::Chain;
use std::io::Write;
use std::path::Path;
use std::process::Command;

fn verify(dir: &Path, words: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_etcdutl"));
    let output = command.args(["audit", "verify"]).args(words).current_dir(dir).output().expect("it runs");
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).expect("text"))
}

#[test]
fn rotated_files_are_checked_with_the_current_one() {
    let (dir, mut chain) = (tempfile::tempdir().expect("a directory"), Chain::default());
    let [oldest, middle, current] = [(); 3].map(|()| {
        let mut text = Vec::new();
        (0..2).for_each(|_| chain.append("\"user\":\"ann\"", &mut text));
        String::from_utf8(text).expect("text")
    });
    let write = |name: &str, text: &[u8]| std::fs::write(dir.path().join(name), text).expect("written");
    let mut compressed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    compressed.write_all(oldest.as_bytes()).expect("compressed");
    write("audit-2026-01-01T00-00-00.000.log.gz", &compressed.finish().expect("compressed"));
    write("audit-2026-01-02T00-00-00.000.log", middle.as_bytes());
    write("audit-2026-01-02T00-00-00.000.log.gz", b"not complete yet");
    write("audit-notes.log", b"other");
    write("audit.log", current.as_bytes());
    let summary = format!("6 intact lines in 3 files, numbers 1 to 6\nlast hash: {}\n", chain.hash());
    assert_eq!(verify(dir.path(), &["audit.log", "--expect", &chain.hash()]), (Some(0), summary));

    let first_line = |words: &[&str]| {
        let (code, text) = verify(dir.path(), words);
        (code, text.lines().next().unwrap_or_default().to_owned())
    };
    let gap = "audit.log:1: problem: 2 lines missing between numbers 2 and 5".to_owned();
    assert_eq!(first_line(&["audit-2026-01-01T00-00-00.000.log.gz", "audit.log"]), (Some(1), gap));
    write("audit.log", current.replacen("ann", "bnn", 1).as_bytes());
    let altered = "audit.log:1: problem: the line was altered: its hash is wrong".to_owned();
    assert_eq!(first_line(&["audit.log"]), (Some(1), altered));
    let report: serde_json::Value = serde_json::from_str(&first_line(&["audit.log", "-w", "json"]).1).expect("JSON");
    assert_eq!((report["problems"].as_u64(), report["findings"][0]["line"].as_u64()), (Some(1), Some(1)));
}

#[test]
fn explain_names_the_rules_that_decide() {
    let dir = tempfile::tempdir().expect("a directory");
    let policy = "rules: [{level: None, users: [probe]}, {level: Request, prefixes: [/config/]}, {level: Metadata, kinds: [write]}]";
    std::fs::write(dir.path().join("p.yml"), policy).expect("written");
    for (call, level, rules) in [
        ("Put /config/a", "Request", &[2][..]),
        ("--user=probe Put /config/a", "None", &[1]),
        ("DeleteRange / --prefix", "Metadata", &[2, 3]),
        ("read /other", "None", &[]),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_etcdutl"));
        let output = command
            .args(["audit", "explain", "--policy=p.yml", "-w=json"])
            .args(call.split(' '))
            .current_dir(&dir)
            .output();
        let answer: serde_json::Value = serde_json::from_slice(&output.expect("it runs").stdout).expect(call);
        assert_eq!((&answer["level"], &answer["rules"]), (&level.into(), &rules.into()), "{call}");
    }
}
