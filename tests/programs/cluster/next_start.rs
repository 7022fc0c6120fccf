//! A member isn't called restartable if its next start would refuse one of its files.

use crate::common::{Server, etcdctl, until};
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::FileExt;
use testkit::TempDir;
use testkit::ports::free_ports;

/// Whether `member ready` agrees, once it has checked everything.
async fn verdict(server: &Server) -> Result<String, String> {
    let is_final = |verdict: &Result<String, String>| !verdict.as_ref().is_err_and(|why| !why.contains("cannot stop"));
    until("a verdict", async || Some(etcdctl(server.port, &["member", "ready"])).filter(is_final)).await
}

#[tokio::test]
async fn the_contents_of_key_files_are_parsed() {
    let scratch = TempDir::new("next-start-keys");
    let path = |name: &str| scratch.path().join(name);
    fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/crates/server/auth/tests/keys/rsa.pem"), path("jwt"))
        .expect("copied");
    fs::write(path("key"), "11".repeat(32)).expect("written");
    let flags = [
        format!("--auth-token=jwt,sign-method=RS256,priv-key={}", path("jwt").display()),
        format!("--archive-to={}", path("archive").display()),
        format!("--archive-key-file={}", path("key").display()),
    ];
    let server = Server::start(&path("data"), &flags.each_ref().map(String::as_str)).await;
    for (name, content) in [("jwt", "no key"), ("key", "no key"), ("key", &"22".repeat(32))] {
        assert_eq!(verdict(&server).await, Ok("All voters are ready\n".to_owned()));
        let sound = fs::read(path(name)).expect("read");
        fs::write(path(name), content).expect("written");
        let refusal = verdict(&server).await.expect_err(name);
        assert!(refusal.contains(&format!("cannot use {}", path(name).display())), "{refusal}");
        fs::write(path(name), sound).expect("written");
    }
}

#[tokio::test]
async fn damage_in_the_middle_of_the_log_is_found_before_the_scrub_comes() {
    let scratch = TempDir::new("next-start-log");
    let data = scratch.path().join("data");
    let server = Server::start(&data, &[]).await;
    server.writes("scrubbed the data directory").await;
    for value in ["needle", "later"] {
        etcdctl(server.port, &["put", "k", value]).expect("a write");
    }
    let segment = data.join("member/wal/0000000000000000-0000000000000000.wal");
    let file = fs::File::options().read(true).write(true).open(segment).expect("a segment");
    let mut beginning = vec![0; 1 << 16];
    file.read_exact_at(&mut beginning, 0).expect("read");
    let offset = beginning.windows(6).position(|bytes| bytes == b"needle").expect("the entry");
    file.write_all_at(b"broken", offset as u64).expect("written");
    let refusal = until("a refusal", async || verdict(&server).await.err()).await;
    assert!(refusal.contains("its log is damaged"), "{refusal}");
    until("the member has fixed its log", async || verdict(&server).await.ok()).await;
    server.stop();
    let server = Server::start(&data, &[]).await;
    assert_eq!(etcdctl(server.port, &["get", "k"]), Ok("k\nlater\n".to_owned()));
}

#[tokio::test]
async fn a_changed_file_is_judged_with_the_flags_beside_it_and_the_version_of_the_data() {
    let scratch = TempDir::new("next-start-file");
    let (data, file, port) = (scratch.path().join("data"), scratch.path().join("etcd.yml"), free_ports(3));
    let (client, peer) = (format!("http://127.0.0.1:{port}"), format!("http://127.0.0.1:{}", port + 1));
    let urls = format!("listen-client-urls: {client}\nadvertise-client-urls: {client}\nlisten-peer-urls: {peer}");
    let write =
        |more: &str| fs::write(&file, format!("data-dir: {}\n{urls}\n{more}", data.display())).expect("written");
    let sound = "host-whitelist: 127.0.0.1\nauto-repair: false";
    write(sound);
    let flags = ["--config-file", file.to_str().expect("text"), "--host-whitelist=127.0.0.1"];
    let mut server = Server::spawn(&data, port, &flags);
    server.ready().await;
    server.writes("set initial cluster version").await;
    for changed in ["", &format!("{sound}\ncompat-version: '3.5'")] {
        assert_eq!(verdict(&server).await, Ok("All voters are ready\n".to_owned()));
        write(changed);
        assert!(verdict(&server).await.expect_err(changed).contains("a start would refuse its content"));
        write(sound);
    }
    let (empty, taken) = (scratch.path().join("empty"), TcpListener::bind(("127.0.0.1", port + 2)).expect("bound"));
    fs::create_dir(&empty).expect("created");
    let neighbour = TcpListener::bind(("127.0.0.2", port + 1)).expect("bound");
    let widened = format!("listen-peer-urls: http://0.0.0.0:{}", port + 1);
    for (line, reason) in [
        (format!("listen-metrics-urls: http://{}", taken.local_addr().expect("bound")), "address already in use"),
        (format!("listen-metrics-urls: {peer}"), "address already in use"),
        (format!("listen-metrics-urls: unix://{}/missing/socket", empty.display()), "no such file"),
        (widened.clone(), "address already in use"),
        ("listen-metrics-urls: http://127.0.0.1:99999".to_owned(), "invalid port"),
        (format!("wal-dir: {}", empty.display()), "which is not in use"),
        (format!("audit-log: {}", empty.display()), "is a directory"),
        (format!("archive-to: {}", file.display()), "would refuse this location"),
        (format!("peer-transport-security: {{cert-file: {}}}", file.display()), "would refuse its content"),
    ] {
        assert_eq!(verdict(&server).await, Ok("All voters are ready\n".to_owned()));
        write(&format!("{sound}\n{line}"));
        let refusal = verdict(&server).await.expect_err(&line);
        assert!(refusal.contains(reason), "{line}: {refusal}");
        write(sound);
    }
    drop((taken, neighbour));
    for line in [
        widened,
        format!("listen-metrics-urls: http://127.0.0.1:{}", port + 2),
        format!("audit-log: {}/new/audit.log", empty.display()),
        format!("client-transport-security: {{key-file: {}}}", file.display()),
    ] {
        write(&format!("{sound}\n{line}"));
        assert_eq!(etcdctl(server.port, &["member", "ready"]), Ok("All voters are ready\n".to_owned()), "{line}");
    }
    fs::remove_file(data.join("member/snap/db")).expect("removed");
    // The member also notices the loss by itself, and is then not even ready.
    let refusal = etcdctl(server.port, &["member", "ready"]).expect_err("no repair brings the database back");
    assert!(refusal.contains("member/snap/db") || refusal.contains("its data is damaged"), "{refusal}");
}
