//! The cluster of one program in one scene, and how clients, proxies and commands reach it.

use super::rows::{Interface, Scene, Tool};
use crate::BoxError;
use crate::cluster::{self, Cluster, Setup, Target, Transport};
use std::path::{Path, PathBuf};
use testkit::TempDir;
use testkit::server::Server;

/// The number of ports that the members and the proxy of one program may use.
pub const PORTS: u16 = 20;
const CERTIFICATE: &str = "cert.pem";
const KEY: &str = "key.pem";

pub struct Servers {
    cluster: Cluster,
    binary: PathBuf,
    transport: Transport,
    port: u16,
    /// For the certificate, and the files of proxies and commands.
    scratch: TempDir,
}

impl Servers {
    pub async fn start(target: &Target, scene: &Scene, port: u16) -> Result<Servers, BoxError> {
        let setup = if scene.has_tls { Setup::tls(scene.members) } else { Setup::plain(scene.members) };
        let mut servers = Servers {
            cluster: Cluster::start_with(target, setup, port).await?,
            binary: std::path::absolute(&target.binary)?,
            transport: setup.transport,
            port,
            scratch: TempDir::new("bench-interfaces"),
        };
        write_certificate(servers.scratch())?;
        let mut flags = servers.tls_flags(&[("cert-file", CERTIFICATE), ("key-file", KEY)]);
        flags.extend(scene.is_v2.then(|| "--enable-v2".to_owned()));
        flags.extend((!scene.has_usual_bcrypt).then(|| "--bcrypt-cost=4".to_owned()));
        // A cluster takes flags only when it restarts.
        servers.cluster.restart(&Vec::from_iter(flags.iter().map(String::as_str))).await?;
        Ok(servers)
    }

    pub fn stop(&mut self) -> Result<(), BoxError> {
        self.cluster.stop().map(drop)
    }

    pub fn pids(&self) -> Vec<u32> {
        self.cluster.pids()
    }

    pub fn scratch(&self) -> &Path {
        self.scratch.path()
    }

    /// The data directory of the first member.
    pub fn data_dir(&self) -> Result<PathBuf, BoxError> {
        let database = self.cluster.database_file()?;
        let data_dir = database.ancestors().find(|folder| folder.ends_with("member")).and_then(Path::parent);
        Ok(data_dir.ok_or("the database is in no data directory")?.to_owned())
    }

    /// The ID of each member. That of the leader, which gets the calls, comes first.
    pub async fn member_ids(&self) -> Result<Vec<u64>, BoxError> {
        let mut urls = self.cluster.urls();
        urls.sort_by_key(|url| url != self.cluster.url());
        let mut ids = Vec::new();
        for url in urls {
            ids.push(cluster::status(&url).await?.header.ok_or("a response has no header")?.member_id);
        }
        Ok(ids)
    }

    pub fn grpc_url(&self, interface: Interface) -> String {
        match interface {
            Interface::Gateway | Interface::GrpcProxy => self.transport.url(self.proxy_port()),
            _ => self.cluster.url().to_owned(),
        }
    }

    pub fn http_url(&self, interface: Interface) -> String {
        match interface {
            Interface::V2Proxy => self.transport.url(self.proxy_port()),
            _ => self.transport.http_url(self.port),
        }
    }

    /// Starts the proxy of an interface that has one, without waiting for it.
    pub fn start_proxy(&self, interface: Interface) -> Result<Option<Server>, BoxError> {
        let listen = format!("127.0.0.1:{}", self.proxy_port());
        let endpoint = self.cluster.url();
        let mut command = testkit::process::command(&self.binary);
        match interface {
            Interface::Gateway => command.args(["gateway", "start", "--listen-addr", &listen, "--endpoints", endpoint]),
            Interface::GrpcProxy => command
                .args(["grpc-proxy", "start", "--listen-addr", &listen, "--endpoints", endpoint])
                .args(["--advertise-client-url", &listen])
                .args(self.tls_flags(&[("cacert", CERTIFICATE), ("cert", CERTIFICATE), ("key", KEY)]))
                .args(self.tls_flags(&[("cert-file", CERTIFICATE), ("key-file", KEY)])),
            Interface::V2Proxy => {
                let peers = self.cluster.peer_ports().into_iter().map(|port| format!("m={}", self.transport.url(port)));
                command
                    .args(["--proxy", "on", "--listen-client-urls", &self.http_url(interface)])
                    .args(["--initial-cluster", &Vec::from_iter(peers).join(",")])
            }
            _ => return Ok(None),
        };
        Ok(Some(Server::spawn(command.env_clear().current_dir(self.scratch()), &self.scratch().join("proxy.log"))?))
    }

    /// Sets each flag to its file, if there is TLS.
    fn tls_flags(&self, files: &[(&str, &str)]) -> Vec<String> {
        let files = files.iter().filter(|_| self.transport == Transport::Tls);
        files.map(|(flag, file)| format!("--{flag}={}", self.scratch().join(file).display())).collect()
    }

    fn proxy_port(&self) -> u16 {
        self.port + PORTS - 1
    }

    /// A tool of this program, with the settings for its cluster. `user` is `NAME:PASSWORD`.
    pub fn command(&self, tool: Tool, user: Option<&str>) -> tokio::process::Command {
        let name = if tool == Tool::Etcdutl { "etcdutl" } else { "etcdctl" };
        // `testkit::process::command` would fork, and the child would be charged for releasing its copy of this process.
        let mut command = tokio::process::Command::new(self.binary.with_file_name(name));
        command.env_clear().env("HOME", self.scratch()).current_dir(self.scratch());
        let certificate = self.certificate();
        match tool {
            Tool::Etcdctl => command
                .env("ETCDCTL_ENDPOINTS", self.cluster.urls().join(","))
                .envs(certificate.map(|file| ("ETCDCTL_CACERT", file)))
                .envs(user.map(|user| ("ETCDCTL_USER", user))),
            // With TLS, the members advertise a port that serves only gRPC.
            Tool::EtcdctlV2 => command
                .env("ETCDCTL_API", "2")
                .envs(certificate.map(|file| ("ETCDCTL_CA_FILE", file)))
                .args(["--no-sync", "--endpoints", &self.http_url(Interface::V2)]),
            Tool::Etcdutl => &mut command,
        };
        command
    }

    /// The certificate that clients trust, if there is TLS.
    pub fn certificate(&self) -> Option<PathBuf> {
        (self.transport == Transport::Tls).then(|| self.scratch().join(CERTIFICATE))
    }
}

/// Those of `--auto-tls` use P-521, whose handshake would be more than half of the cost of etcd's commands. This one uses P-256. It
/// has no common name, so that the gRPC proxy can use it too.
fn write_certificate(folder: &Path) -> Result<(), BoxError> {
    let key = rcgen::KeyPair::generate()?;
    let mut parameters = rcgen::CertificateParams::new(["127.0.0.1".to_owned()])?;
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    parameters.distinguished_name.push(rcgen::DnType::OrganizationName, "bench");
    std::fs::write(folder.join(CERTIFICATE), parameters.self_signed(&key)?.pem())?;
    Ok(std::fs::write(folder.join(KEY), key.serialize_pem())?)
}
