//! The files, listeners and peers of a member without a log, until it has founded a cluster or was added to one.

use super::calls::PeerCalls;
use super::waiting::{self, Waiting};
use super::{Join, password, record};
use crate::{OpenListener, ServeError};
use archive_driver::Destination;
use datadir::joining::procedure::{self, EmptyMember, PeerVersion};
use datadir::joining::{FirstStart, Offer, Record, Survey};
use futures_util::future::join_all;
use member::startup::options;
use peer::{Dialing, PeerClient};
use runtime::service_manager;
use state::Version;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::watch;

struct Entry<'a> {
    join: &'a Join,
    waiting: Arc<Waiting>,
    calls: Arc<PeerCalls>,
    peers: PeerClient,
    archive: Option<Destination>,
}

impl Join {
    /// Blocks for as long as it takes. The listeners are closed afterwards.
    pub(crate) fn enter(
        &self,
        listeners: Vec<OpenListener>,
        peer_listeners: Vec<OpenListener>,
        dialing: &Dialing,
        archive: Option<Destination>,
    ) -> Result<FirstStart, ServeError> {
        let config = &self.config;
        let disk: Arc<dyn disk::Disk> = Arc::new(disk::RealDisk);
        datadir::boot::refuse_lost_log(&disk, &config.data_dir, config.wal_dir.as_deref())?;
        let mut record = record::read(config)?.unwrap_or_default();
        if record.nonce.is_empty() {
            record.nonce = format!("{:032x}", u128::from_be_bytes(auth::random::Random::new()?.bytes()));
        }
        let offer = watch::Sender::new(self.joiner.offer(&record));
        let waiting = Arc::new(Waiting {
            offer,
            reason: watch::Sender::new("it asks the addresses of --join for the first time".to_owned()),
            pages: web::page_policy(config),
        });
        runtime::block_on(async {
            let _answering = waiting::answer(listeners, &waiting)?;
            let calls = PeerCalls::listen(peer_listeners)?;
            let entry = Entry { join: self, waiting, calls, peers: PeerClient::new(dialing.clone()), archive };
            procedure::enter(self, &entry, record).await.inspect(|_| service_manager::status(""))
        })?
    }
}

impl EmptyMember for Entry<'_> {
    type Error = ServeError;

    fn version(&self) -> Version {
        options::version(self.join.config.compat_version)
    }

    async fn refresh_offer(&self) {
        let own_addresses = self.join.own_addresses().await;
        self.waiting.offer.send_modify(|offer| offer.own_addresses = own_addresses);
    }

    fn show_wait(&self, reason: String) {
        if *self.waiting.reason.borrow() != reason {
            service_manager::status(&format!("Waiting to join: {reason}"));
        }
        self.waiting.reason.send_replace(reason);
    }

    fn save(&self, record: &Record) -> Result<(), ServeError> {
        record::write(&self.join.config, record)?;
        let own_addresses = self.waiting.offer.borrow().own_addresses.clone();
        self.waiting.offer.send_replace(Offer { own_addresses, ..self.join.joiner.offer(record) });
        Ok(())
    }

    fn complete(&self, survey: &mut Survey) {
        survey.calls = self.calls.recent();
        survey.has_listened = self.calls.has_listened();
        survey.set_aside_ages = record::set_aside_ages(&self.join.config);
    }

    fn check_log_directory(&self) -> Result<(), ServeError> {
        record::check_wal_dir(&self.join.config)
    }

    fn check_password(&self) -> Result<(), ServeError> {
        Ok(password::check(&self.join.config)?)
    }

    async fn archive_has_data(&self) -> Result<bool, String> {
        let Some(archive) = self.archive.clone() else { return Ok(false) };
        self.waiting.reason.send_replace("it reads the archive".to_owned());
        let has_data = tokio::task::spawn_blocking(move || archive.has_data()).await;
        has_data.map_err(|panic| panic.to_string())?.map_err(|error| error.to_string())
    }

    async fn clusters_at(&self, peer_urls: BTreeSet<&str>) -> Vec<u64> {
        let lists =
            join_all(peer_urls.into_iter().map(|url| self.peers.members(url, self.join.answer_timeout()))).await;
        lists.into_iter().flatten().map(|list| list.cluster).collect()
    }

    async fn versions_at(&self, peer_urls: &[&str]) -> Vec<Result<PeerVersion, String>> {
        let timeout = self.join.answer_timeout();
        let ask = async |url: &&str| {
            let cluster = self.peers.version(url, timeout).await?.cluster;
            Ok::<_, peer::RequestError>(PeerVersion {
                cluster,
                downgrade_enabled: self.peers.downgrade_enabled(url, timeout).await?,
            })
        };
        let answers = join_all(peer_urls.iter().map(&ask)).await;
        answers.into_iter().map(|answer| answer.map_err(|failure| failure.to_string())).collect()
    }
}
