//! Whether members are plain or have the [production configuration](testkit::production), and clients that suit them.

use super::client::MemberClient;
use crate::BoxError;
use std::path::PathBuf;
use std::time::Duration;
use testkit::cluster::Cluster;
use testkit::production::{ClientFiles, Production};

/// Quorate's server, and how it is configured.
#[derive(Clone, Debug)]
pub struct Program {
    pub binary: PathBuf,
    /// Whether the members have the [production configuration](testkit::production), from the `etcdutl` beside the server.
    pub is_production: bool,
}

/// The default is the plain configuration. The other one has a connector that presents root's certificate.
#[derive(Debug, Default)]
pub struct Configuration(Option<(Production, tls::Connector)>);

impl Configuration {
    /// Configures the members before their first start.
    pub fn apply(program: &Program, members: &mut Cluster) -> Result<Configuration, BoxError> {
        if !program.is_production {
            return Ok(Configuration::default());
        }
        let hosts = Vec::from_iter(members.members().map(|member| member.advertised.host.as_str()));
        let production = Production::init(&program.binary.with_file_name("etcdutl"), &hosts)?;
        production.configure(members)?;
        let ClientFiles { ca, cert, key } = production.client_files();
        let settings = tls::Settings { trusted_ca: ca, cert, key, ..tls::Settings::default() };
        Ok(Configuration(Some((production, tls::Connector::new(&settings, &[b"h2".as_slice()])?))))
    }

    /// A client with a connection of its own. `limit` is the timeout of calls.
    pub fn connect(&self, url: &str, limit: Duration) -> Result<MemberClient, BoxError> {
        match &self.0 {
            Some((_, connector)) => MemberClient::with_tls(url, limit, connector),
            None => MemberClient::new(url, limit),
        }
    }
}
