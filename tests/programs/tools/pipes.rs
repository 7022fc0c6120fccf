//! `snapshot save` into pipes and the standard output.

use testkit::TempDir;
use testkit::ports::free_ports;
use testkit::server::TempServer;

use crate::programs;

#[test]
fn a_pipe_gets_the_snapshot_and_stays() {
    let server = TempServer::start(&programs().join("etcd"), free_ports(2), &[]).unwrap();
    for script in [
        "save - | cat > got",
        "save link 2>&1 | cat > got",
        "save link > got",
        "save >(cat > got); wait $!",
        "timeout 60 cat pipe > got & save pipe; test -p pipe; wait $!",
        "echo old > got; save got",
        "if save - > /dev/full; then exit 1; fi; save got",
    ] {
        let dir = TempDir::new("pipes");
        // The restore checks the hash of the snapshot.
        let script = format!(
            r#"save() {{ "$0/etcdctl" --endpoints={} snapshot save "$1"; }}
            ln -s /proc/self/fd/1 link; mkfifo pipe
            {script}
            test -L link; "$0/etcdutl" snapshot restore got"#,
            server.address
        );
        let mut bash = testkit::process::command("bash");
        let output =
            bash.current_dir(dir.path()).args(["-eo", "pipefail", "-c", &script]).arg(programs()).output().unwrap();
        assert!(output.status.success(), "{script}\n{}", String::from_utf8_lossy(&output.stderr));
    }
}
