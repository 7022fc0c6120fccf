//! The built server with its gRPC clients. Everything here panics on failure.

use client::rpc::etcdserverpb::kv_client::KvClient;
use client::rpc::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};
use testkit::WAIT_TIMEOUT;
use testkit::cluster::{Address, AsMember, Member};
use testkit::ports::free_ports;
use tonic::Status;
use tonic::transport::Channel;

pub const QUORATE: &str = env!("CARGO_BIN_EXE_etcd");

/// A server, alone or as a member of a [`testkit::cluster::Cluster`]; killed when dropped.
pub struct Server {
    pub port: u16,
    member: Member,
}

impl From<Member> for Server {
    fn from(member: Member) -> Server {
        Server { port: member.listen.client_port, member }
    }
}

impl AsMember for Server {
    fn member(&self) -> &Member {
        &self.member
    }

    fn member_mut(&mut self) -> &mut Member {
        &mut self.member
    }
}

/// The member `mNUMBER` of a cluster. Its data directory has the default name, which a restore in `folder` also uses.
pub fn cluster_member(number: usize, program: &str, folder: &Path, port: u16) -> Member {
    let name = format!("m{number}");
    let member = Member::new(&name, program, folder.join(format!("{name}.etcd")), Address::loopback(port));
    // Long enough for a busy machine, so that there are no unexpected elections.
    member.with(["--heartbeat-interval=200", "--election-timeout=2000"])
}

impl Server {
    /// Starts a cluster of one member without waiting for it.
    pub fn spawn(data: &Path, port: u16, flags: &[&str]) -> Server {
        Server::spawn_as(Member::new("m1", QUORATE, data, Address::loopback(port)).with(flags.iter().copied()))
    }

    /// Starts a member without waiting for it. The flags contain its name and the cluster.
    pub fn spawn_member(data: &Path, port: u16, flags: &[&str]) -> Server {
        Server::spawn_as(Member::new("default", QUORATE, data, Address::loopback(port)).with(flags.iter().copied()))
    }

    /// Starts any member without waiting for it.
    pub fn spawn_as(mut member: Member) -> Server {
        member.start().expect("the program starts");
        member.into()
    }

    /// Like [`Server::start`], with a limit of open files and two client threads.
    pub async fn start_with_files(data: &Path, files: usize) -> Server {
        let mut member = Member::new("default", QUORATE, data, Address::loopback(free_ports(2)));
        member.wrap(["sh", "-c", &format!("ulimit -n {files}; GOMAXPROCS=2 exec \"$@\""), "sh"]);
        let mut server = Server::spawn_as(member);
        server.ready().await;
        server
    }

    /// Starts the server and waits until it serves requests.
    pub async fn start(data: &Path, flags: &[&str]) -> Server {
        let mut server = Server::spawn(data, free_ports(2), flags);
        server.ready().await;
        server
    }

    /// Waits until a linearizable read succeeds.
    pub async fn ready(&mut self) {
        self.answers(async |channel| {
            let probe = RangeRequest { key: "probe".into(), ..Default::default() };
            KvClient::new(channel).range(probe).await.is_ok()
        })
        .await;
    }

    /// Waits until `ask` returns true.
    pub async fn answers(&mut self, ask: impl AsyncFn(Channel) -> bool) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            if let Some(status) = self.member.ended().expect("a child") {
                panic!("the server ended with {status}:\n{}", self.log());
            }
            let channel = Channel::from_shared(self.url()).expect("a URL").connect().await;
            if let Ok(channel) = channel
                && ask(channel).await
            {
                return;
            }
            assert!(Instant::now() < deadline, "not ready in time:\n{}", self.log());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Connects to the server. Calls have a timeout.
    pub async fn channel(&self) -> Channel {
        Channel::from_shared(self.url()).expect("a URL").timeout(WAIT_TIMEOUT).connect().await.expect("connected")
    }

    pub async fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel().await).max_decoding_message_size(usize::MAX)
    }

    pub async fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel().await)
    }

    /// The log so far.
    pub fn log(&self) -> String {
        self.member.log()
    }

    pub fn pid(&self) -> u32 {
        self.member.pid().expect("it is started")
    }

    pub fn signal(&self, name: &str) {
        let sent = Command::new("kill").args([name, &self.pid().to_string()]).status();
        assert!(sent.expect("kill runs").success(), "the server was gone:\n{}", self.log());
        // On a busy machine, the threads go on answering for a while after the signal.
        while name == "-STOP" && self.has_running_thread() {
            std::thread::yield_now();
        }
    }

    fn has_running_thread(&self) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.pid())).into_iter().flatten().flatten();
        let mut states = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("status")).ok());
        states.any(|status| ["R", "S", "D"].iter().any(|state| status.contains(&format!("\nState:\t{state}"))))
    }

    /// Waits until the log contains a text. Returns how many times it does.
    pub async fn writes(&self, text: &str) -> usize {
        until(text, async || Some(self.log().matches(text).count()).filter(|count| *count > 0)).await
    }

    /// Waits until the server exits, without blocking the thread.
    pub async fn ended(&mut self) -> ExitStatus {
        until("the end of the server", async || self.member.ended().expect("a child")).await
    }

    /// Waits until the server exits.
    pub fn wait(&mut self) -> ExitStatus {
        self.member.wait().expect("a child")
    }

    /// Stops the server with SIGTERM. Returns how long it took.
    pub fn stop(mut self) -> Duration {
        let began = Instant::now();
        self.signal("-TERM");
        let status = self.wait();
        assert_eq!(status.signal(), Some(15), "{status}:\n{}", self.log());
        began.elapsed()
    }

    /// Kills the server with SIGKILL.
    pub fn kill(mut self) {
        self.member.kill().expect("killed");
    }
}

/// Repeats `look` until it returns a value: [`testkit::eventually`] for tests whose tasks must run meanwhile.
pub async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(Instant::now() < deadline, "in vain waited for: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Runs `etcdctl` against a port. Returns its output, or its errors if it fails.
pub fn etcdctl(port: u16, words: &[&str]) -> Result<String, String> {
    let mut command = testkit::process::command(env!("CARGO_BIN_EXE_etcdctl"));
    let output = command.arg(format!("--endpoints=127.0.0.1:{port}")).args(words).output().expect("it starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Sends an HTTP/1.1 request. Returns the status and the body.
pub fn http(port: u16, method: &str, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("connected");
    let head = format!("{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).expect("sent");
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("answered");
    let (head, body) = text.split_once("\r\n\r\n").expect("a head");
    let status = head.split(' ').nth(1).and_then(|word| word.parse().ok()).expect("a status");
    let body = if head.contains("transfer-encoding: chunked") { unchunk(body) } else { body.to_owned() };
    (status, body)
}

fn unchunk(mut body: &str) -> String {
    let mut whole = String::new();
    while let Some((length, rest)) = body.split_once("\r\n") {
        let length = usize::from_str_radix(length, 16).expect("a length");
        whole.push_str(&rest[..length]);
        body = rest[length..].trim_start_matches("\r\n");
    }
    whole
}

pub async fn put(kv: &mut KvClient<Channel>, key: &str, value: Vec<u8>) -> Result<PutResponse, Status> {
    let request = PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() };
    kv.put(request).await.map(tonic::Response::into_inner)
}

pub async fn get(kv: &mut KvClient<Channel>, key: &str) -> RangeResponse {
    let request = RangeRequest { key: key.to_owned().into(), ..Default::default() };
    kv.range(request).await.expect("a range").into_inner()
}

/// A certificate for servers and clients that is its own authority, with the common name `root`.
pub fn certificate(dir: &Path) -> tls::Settings {
    let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
    params.distinguished_name.push(rcgen::DnType::CommonName, "root");
    params.not_after = rcgen::date_time_ymd(2100, 1, 1);
    let pair = rcgen::KeyPair::generate().expect("a key");
    let (cert, key) = (dir.join("cert.pem"), dir.join("key.pem"));
    std::fs::write(&cert, params.self_signed(&pair).expect("signed").pem()).expect("written");
    std::fs::write(&key, pair.serialize_pem()).expect("written");
    tls::Settings { trusted_ca: cert.clone(), cert, key, ..Default::default() }
}
