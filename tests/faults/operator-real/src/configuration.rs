//! Whether the members of a run are plain or have the [production configuration](testkit::production), and what follows
//! from that for URLs, commands and the test's own calls. Each mode decides by itself how its members find their cluster.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use operator::{Machine, Machines, Program};
use testkit::cluster::Member;
use testkit::production::{ClientFiles, Production};

use crate::BoxError;
use crate::connection::{Connection, Connectors};
use crate::network::{CLUSTER_NAME, PEER_PORT, STAGING, addresses, host_name};
use crate::options::{Options, Programs};

/// `None` stands for the plain configuration.
pub struct Configuration(Option<(Production, Connectors)>);

impl Configuration {
    /// The one that the options ask for. Its files and archives are in `folder`.
    pub fn new(options: &Options, folder: &Path) -> Result<Configuration, BoxError> {
        if options.is_production {
            Configuration::production(&options.programs, folder)
        } else {
            Ok(Configuration(None))
        }
    }

    pub fn production(programs: &Programs, folder: &Path) -> Result<Configuration, BoxError> {
        let etcdutl = programs.path(Program::Current, "etcdutl");
        let hosts = Vec::from_iter((1..=STAGING).map(host_name));
        let production = Production::init_in(folder, &etcdutl, &Vec::from_iter(hosts.iter().map(String::as_str)))?;
        // Clients come by the name in `--join`, or by an address. A twin has the files of its original at another address.
        let addresses = (1..=STAGING).flat_map(addresses).map(|address| address.to_string());
        production.add_client_hosts(&etcdutl, &Vec::from_iter(addresses.chain([CLUSTER_NAME.to_owned()])))?;
        let connectors = Connectors::new(&production)?;
        Ok(Configuration(Some((production, connectors))))
    }

    pub fn as_production(&self) -> Option<&Production> {
        self.0.as_ref().map(|(production, _)| production)
    }

    /// Gives a member all settings that its own flags leave open, apart from `--join` and `--cluster-size`.
    pub fn apply(&self, member: &mut Member) -> Result<(), BoxError> {
        Ok(self.as_production().map_or(Ok(()), |production| production.add_settings(member))?)
    }

    /// The flag for an archive other than the usual one. Plain members have none.
    pub fn archive_flag(&self, name: &str) -> Result<Option<String>, BoxError> {
        Ok(self.as_production().map(|production| production.other_archive(name)).transpose()?)
    }

    /// Plain clusters have no users.
    pub fn root_password(&self) -> Result<Option<String>, BoxError> {
        Ok(self.as_production().map(Production::root_password).transpose()?)
    }

    pub fn url(&self, host: &str, port: u16) -> String {
        format!("{}://{host}:{port}", if self.0.is_some() { "https" } else { "http" })
    }

    pub fn peer_url(&self, machine: Machine) -> String {
        self.url(&host_name(machine), PEER_PORT)
    }

    /// The value of `--initial-cluster` that lists these machines, whether they have a server or not.
    pub fn initial_cluster(&self, machines: &Machines) -> String {
        Vec::from_iter(machines.iter().map(|machine| format!("m{machine}={}", self.peer_url(*machine)))).join(",")
    }

    /// The variables with which the `etcdctl` of Quorate or of etcd acts as root.
    pub fn variables(&self) -> Vec<(&'static str, PathBuf)> {
        self.named_client_files(["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"])
    }

    /// The flags with which `make-mirror` acts as root at its destination.
    pub fn mirror_flags(&self) -> Vec<String> {
        let files = self.named_client_files(["--dest-cacert", "--dest-cert", "--dest-key"]);
        let flags = files.into_iter().map(|(flag, path)| format!("{flag}={}", path.display()));
        flags.chain(self.0.is_some().then(|| "--dest-insecure-transport=false".to_owned())).collect()
    }

    pub fn connectors(&self) -> Option<Connectors> {
        self.0.as_ref().map(|(_, connectors)| connectors.clone())
    }

    pub fn connect(&self, address: SocketAddr, timeout: Duration) -> Connection {
        Connection::new(address, timeout, self.connectors())
    }

    /// `names` are those for the CA, the certificate and the key.
    fn named_client_files(&self, names: [&'static str; 3]) -> Vec<(&'static str, PathBuf)> {
        let Some(ClientFiles { ca, cert, key }) = self.as_production().map(Production::client_files) else {
            return Vec::new();
        };
        names.into_iter().zip([ca, cert, key]).collect()
    }
}
