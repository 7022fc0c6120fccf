//! What an export keeps of the files that exist, and what it leaves in a pipe when it fails.

use std::fs::{self, File, Permissions};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Stdio};

use super::{Setup, exported, outcome};

#[test]
fn a_prefix_without_keys_empties_nothing() {
    let setup = Setup::new(&[]);
    setup.ok("put p/a 1");
    for target in ["keys/", "keys.yaml"] {
        setup.ok(&format!("export p/ {target}"));
        setup.fails(&format!("export typo/ {target} --replace"), 1, "no key begins with \"typo/\"");
        assert!(setup.ok(&format!("import p/ {target} --prune")).starts_with("No differences: 1 key"));
    }
    let said = setup.ok("export typo/ keys/ --replace --force");
    assert_eq!(said, "Exported 0 keys at revision 2. Removed 1 file without a key.\n");
    assert_eq!(fs::read_dir(setup.path("keys")).unwrap().count(), 0);
}

#[test]
fn comments_and_nesting_are_lost_only_with_replace() {
    let setup = Setup::new(&[]);
    setup.ok("put p/db/host #1");
    for (name, content, reason) in [
        ("a.yaml", "# Ask first.\ndb/host: one\n", "a.yaml: its comments would be lost"),
        ("b.yaml", "db:\n  host: one\n", "b.yaml: line 2: the nesting would be lost"),
        ("c.yaml", &exported("db/host: one  # the primary\n"), "c.yaml: its comments would be lost"),
        ("d.json", "{\"db/host\": \"one\"} // the primary\n", "d.json: its comments would be lost"),
        ("e.json", "{\"db\": {\"host\": \"one\"}}\n", "e.json: line 1: the nesting would be lost"),
        ("notes", "Some notes.\n", "notes: line 1: it is not a map of keys and values"),
    ] {
        setup.write(name, content);
        setup.fails(&format!("export p/ {name}"), 1, reason);
        assert_eq!(fs::read_to_string(setup.path(name)).unwrap(), content);
        setup.ok(&format!("export p/ {name} --replace"));
        assert!(setup.ok(&format!("import p/ {name} --dry-run")).starts_with("No differences"));
        // An earlier export needs no flag.
        setup.ok(&format!("export p/ {name}"));
    }
}

#[test]
fn files_keep_their_permissions() {
    let setup = Setup::new(&[]);
    let exports = || ["keys/", "keys.yaml"].map(|target| setup.ok(&format!("export p/ {target} --replace")));
    let modes = [("keys/sub", 0o710), ("keys/sub/a", 0o700), ("keys.yaml", 0o660)];
    setup.ok("put p/sub/a 1");
    exports();
    for (name, mode) in modes {
        fs::set_permissions(setup.path(name), Permissions::from_mode(mode)).unwrap();
    }
    exports();
    for (name, mode) in modes {
        assert_eq!(setup.path(name).metadata().unwrap().permissions().mode() & 0o777, mode, "{name}");
    }
}

#[test]
fn the_file_behind_a_descriptor_is_not_replaced() {
    let setup = Setup::new(&[]);
    setup.ok("put p/a 1");
    for name in ["/dev/stdout", "/dev/fd/1"] {
        setup.write("log", "earlier\n");
        let log = File::options().append(true).open(setup.path("log")).unwrap();
        assert_eq!(outcome(setup.command(&format!("export p/ {name}")).stdout(log)).0, 0);
        assert_eq!(
            fs::read_to_string(setup.path("log")).unwrap(),
            format!("earlier\n{}", exported("a: 1\n")),
            "{name}"
        );
    }
}

/// The first page is more than a pipe holds, so the export waits before its second. Returns it with its first byte.
fn blocked_export(setup: &Setup, format: &str) -> (Child, Vec<u8>) {
    let mut command = setup.command(&format!("export p/ --format {format}"));
    let (mut export, mut first) = (command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap(), vec![0]);
    export.stdout.as_mut().unwrap().read_exact(&mut first).unwrap();
    (export, first)
}

#[test]
fn an_export_that_breaks_off_in_a_pipe_cannot_be_imported() {
    let setup = Setup::new(&[]);
    setup.write("in.env", (0..300).map(|number| format!("K{number:03}=v{number:02000}\n")).collect::<String>());
    setup.ok("import p/ in.env --diff none");
    for format in ["yaml", "jsonl", "json"] {
        let (export, first) = blocked_export(&setup, format);
        let put: serde_json::Value = serde_json::from_str(&setup.ok("put other 1 -w json")).unwrap();
        setup.ok(&format!("compaction {}", put["header"]["revision"]));
        let output = export.wait_with_output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        setup.write("half", [first, output.stdout].concat());
        setup.fails(&format!("import p/ half --format {format} --prune"), 3, "Error: half: line 20");
        let (mut export, first) = blocked_export(&setup, format);
        export.kill().unwrap();
        let mut half = [first, export.wait_with_output().unwrap().stdout].concat();
        half.truncate(half.iter().rposition(|byte| *byte == b'\n').unwrap() + 1);
        setup.write("half", half);
        let reason = if format == "json" { "end of file" } else { "the export is cut off" };
        setup.fails("import p/ half --prune --force", 3, reason);
    }
    // A signal ends it even if nobody reads.
    let (mut export, _) = blocked_export(&setup, "yaml");
    assert_eq!(outcome(testkit::process::command("sh").args(["-c", &format!("kill {}", export.id())])).0, 0);
    assert_eq!(export.wait().unwrap().code(), Some(1));
}

#[test]
fn a_file_that_is_a_mount_point_is_overwritten() {
    let setup = Setup::new(&[]);
    setup.ok("put p/a 1");
    setup.write("host.yaml", "old: longer than the new content\n".repeat(10));
    setup.write("inside.yaml", "");
    let (inner, mut unshare) = (setup.command("export p/ inside.yaml"), testkit::process::command("unshare"));
    unshare.args(["-rm", "sh", "-c", "mount --bind host.yaml inside.yaml && exec \"$@\"", "sh"]);
    let (code, said) = outcome(unshare.arg(inner.get_program()).args(inner.get_args()).current_dir(setup.path("")));
    if said.starts_with("unshare:") {
        return testkit::skip(&format!("an export to a mounted file, because of {said}"));
    }
    assert_eq!((code, fs::read_to_string(setup.path("host.yaml")).unwrap()), (0, exported("a: 1\n")), "{said}");
    assert_eq!(fs::read_dir(setup.path("")).unwrap().count(), 2);
}

#[test]
fn a_new_file_is_private_and_an_unchanged_one_stays() {
    use std::os::unix::fs::MetadataExt;
    let setup = Setup::new(&[]);
    setup.ok("put a/b secret");
    let export = || {
        setup.ok("export a/ a.yaml");
        setup.path("a.yaml").metadata().unwrap()
    };
    let first = export();
    assert_eq!((first.mode() & 0o777, export().ino()), (0o600, first.ino()));
}
