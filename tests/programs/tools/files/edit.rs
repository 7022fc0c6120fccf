//! `edit`, with scripts as editors.

use std::os::unix::process::CommandExt;

use super::{Setup, outcome};
use crate::programs;

/// The script finds the file in `$1`, and the cluster with `ctl`.
fn edit(setup: &Setup, words: &str, script: &str) -> (i32, String) {
    let (program, address) = (programs().join("etcdctl"), &setup.server.address);
    setup.write(
        "editor",
        format!("ctl() {{ '{}' --endpoints {address} \"$@\" >/dev/null; }}\n{script}", program.display()),
    );
    outcome(setup.command(&format!("edit {words}")).env_remove("VISUAL").env("EDITOR", "sh editor"))
}

#[test]
fn an_edit_is_written_as_it_was_meant() {
    let setup = Setup::new(&[]);
    let key = "a/$(false);.yaml";
    for (flag, script, said, value) in [
        ("", "true", "No changes.\n", None),
        ("", "basename \"$1\" > \"$1\"", "OK\n", Some("__false__.yaml")),
        ("", "echo >> \"$1\"", "No changes.\n", Some("__false__.yaml")),
        (" --exact", "printf 'a\\r\\n' > \"$1\"", "OK\n", Some("a\r\n")),
        ("", "echo b >> \"$1\"", "OK\n", Some("a\r\nb\n")),
    ] {
        assert_eq!(edit(&setup, &format!("{key}{flag}"), script), (0, said.to_owned()), "{script}");
        assert_eq!(setup.value(key).as_deref(), value, "{script}");
    }
    assert_eq!(std::fs::read_dir(setup.folder.path()).unwrap().count(), 1, "only the editor is left");
}

#[test]
fn the_keyboard_interrupts_only_the_editor() {
    let setup = Setup::new(&[]);
    setup.write("editor", "trap : INT QUIT; kill -INT 0; kill -QUIT 0; printf mine > \"$1\"");
    let mut edit = setup.command("edit k");
    // A terminal sends its signals to a process group.
    edit.env_remove("VISUAL").env("EDITOR", "sh editor").process_group(0);
    assert_eq!(outcome(&mut edit), (0, "OK\n".to_owned()));
    assert_eq!(setup.value("k").as_deref(), Some("mine"));
}

#[test]
fn an_edit_that_is_not_written_stays_in_a_file() {
    let setup = Setup::new(&[]);
    for (script, reason, value) in [
        ("ctl put k created", "somebody else has changed the key", Some("created")),
        ("ctl put k changed", "somebody else has changed the key", Some("changed")),
        ("exit 7", "the editor \"sh editor\" failed (exit status 7)", Some("changed")),
        ("ctl del k", "somebody else has changed the key", None),
    ] {
        let (code, said) = edit(&setup, "k", &format!("echo mine > \"$1\"; {script}"));
        assert!(code == 1 && said.contains(reason), "{script}: {said}");
        let path = said.split_once("Your text is in ").expect("it names the file").1.trim_end();
        assert_eq!((std::fs::read(path).unwrap(), setup.value("k").as_deref()), (b"mine\n".to_vec(), value));
    }
}
