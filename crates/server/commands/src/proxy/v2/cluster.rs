//! The cluster behind the proxy. Its members are stored in a file, so that a restart needs no other source.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use v2client::{HttpClient, ReverseProxy};

use config::{Config, Discovery, go_io_text};
use discovery::{DiscoveryError, StubResolver};
use disk::RealDisk;
use serve::ConfigError;
use telemetry::logging::{self, Value};

/// The timeout for asking one member for the others.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval of attempts while no member is known.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// The content of the file.
#[derive(Serialize, Deserialize)]
struct Content {
    #[serde(rename = "PeerURLs")]
    peer_urls: Option<Vec<String>>,
}

/// The members' peer URLs, stored in `proxy/cluster` below the data directory.
pub struct Cluster {
    file: PathBuf,
    /// `None` until the first start has found them.
    peer_urls: Option<Vec<String>>,
    /// The URLs in the file.
    saved: Option<Vec<String>>,
    has_logged_endpoints: bool,
}

impl Cluster {
    /// Creates the directory and reads the file, if there is one. If it lists members, flags and discovery are ignored.
    pub fn open(config: &Config) -> Result<Cluster, ConfigError> {
        let dir = config.data_dir.join("proxy");
        let io_error = |call, path: &Path, source| ConfigError::ProxyIo { call, path: path.to_owned(), source };
        DirBuilder::new().recursive(true).mode(0o700).create(&dir).map_err(|why| io_error("mkdir", &dir, why))?;
        let file = dir.join("cluster");
        let known = match fs::read(&file) {
            Ok(text) => Some(read(&text).map_err(|source| ConfigError::ProxyFile { path: file.clone(), source })?),
            Err(why) if why.kind() == io::ErrorKind::NotFound => None,
            Err(why) => return Err(io_error("open", &file, why)),
        };
        // etcd's proxy may have written an empty list, with which this proxy could not find any member.
        let known = known.filter(|urls| !urls.is_empty());
        let cluster = Cluster { file, peer_urls: known.clone(), saved: known, has_logged_endpoints: false };
        if let Some(urls) = &cluster.peer_urls {
            cluster.warn_ignored(config);
            let fields = [("peer-urls", urls.clone().into()), cluster.file_field()];
            logging::info("proxy using peer URLS from cluster file", &fields);
        }
        Ok(cluster)
    }

    pub fn is_known(&self) -> bool {
        self.peer_urls.is_some()
    }

    fn file_field(&self) -> (&'static str, Value<'static>) {
        ("cluster-file", self.file.to_string_lossy().into_owned().into())
    }

    fn warn_ignored(&self, config: &Config) {
        let what = match config.discovery {
            Discovery::Url(_) => "discovery token",
            Discovery::Srv(_) => "DNS SRV discovery",
            Discovery::Static | Discovery::Registry(_) => return,
        };
        let text = format!("{what} ignored since the proxy has already been initialized; valid cluster file found");
        logging::warn(&text, &[self.file_field()]);
    }

    /// Finds the members through flags, DNS or a discovery service.
    pub async fn find(&mut self, config: &Config, resolver: &StubResolver) -> Result<(), DiscoveryError> {
        let urls = discovery::peer_urls(config, resolver).await?;
        logging::info("proxy using peer URLS", &[("peer-urls", urls.clone().into())]);
        self.peer_urls = Some(urls);
        Ok(())
    }

    /// Asks the members for the current membership. Returns their client URLs and stores their peer URLs. Returns
    /// `None` if no member responds; the known URLs then stay in use.
    pub async fn refresh(&mut self, peers: &HttpClient) -> Option<Vec<String>> {
        let known = self.peer_urls.clone().unwrap_or_default();
        for url in &known {
            match v2client::fetch_members(peers, url, MEMBERS_TIMEOUT).await {
                // A member that has just started may not know any member yet.
                Ok(found) if found.peer_urls.is_empty() => {
                    logging::debug("the member knows no members yet", &[("address", url.into())]);
                }
                Ok(found) => {
                    self.store(found.peer_urls);
                    return Some(found.client_urls);
                }
                Err(why) => {
                    let fields = [("address", format!("{url}/members").into()), ("error", why.to_string().into())];
                    logging::warn("failed to get cluster response", &fields);
                }
            }
        }
        let why = "could not retrieve cluster information from the given URLs";
        logging::warn("failed to get cluster from remote peers", &[("peer-urls", known.into()), ("error", why.into())]);
        None
    }

    fn store(&mut self, urls: Vec<String>) {
        if self.saved.as_ref() == Some(&urls) {
            return;
        }
        match self.save(&urls) {
            Ok(()) => self.saved = Some(urls.clone()),
            Err(why) => {
                let fields = [self.file_field(), ("error", go_io_text(&why).into())];
                logging::warn("proxy failed to write cluster file", &fields);
            }
        }
        let before = self.peer_urls.replace(urls.clone()).unwrap_or_default();
        let same = before.iter().collect::<BTreeSet<_>>() == urls.iter().collect();
        if !same {
            logging::info("proxy updated peer URLs", &[("from", before.into()), ("to", urls.into())]);
        }
    }

    /// Replaces the file atomically.
    fn save(&self, urls: &[String]) -> io::Result<()> {
        let text = serde_json::to_vec(&Content { peer_urls: Some(urls.to_vec()) })?;
        disk::replace_file(&RealDisk, &self.file, &self.file.with_extension("bak"), 0o600, &text)
    }

    /// Logs the members that requests are forwarded to, once.
    pub fn log_endpoints(&mut self, urls: &[String]) {
        if !self.has_logged_endpoints && !urls.is_empty() {
            self.has_logged_endpoints = true;
            logging::info("endpoints found", &[("endpoints", urls.to_vec().into())]);
        }
    }

    /// Refreshes the members periodically; more often while there is no endpoint.
    pub async fn refresh_periodically(
        &mut self,
        peers: &HttpClient,
        proxy: &ReverseProxy,
        interval: Duration,
    ) -> Infallible {
        loop {
            let has_no_endpoint = proxy.endpoints().is_empty();
            // The lower bound prevents a busy loop if the interval is 0.
            let pause = if has_no_endpoint { interval.min(SEARCH_INTERVAL) } else { interval };
            tokio::time::sleep(pause.max(Duration::from_millis(10))).await;
            if let Some(urls) = self.refresh(peers).await {
                proxy.set_endpoints(&urls);
                self.log_endpoints(&urls);
            }
        }
    }
}

fn read(text: &[u8]) -> serde_json::Result<Vec<String>> {
    Ok(serde_json::from_slice::<Content>(text)?.peer_urls.unwrap_or_default())
}
