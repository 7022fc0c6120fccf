//! Measures how long a cluster of three accepts no writes after its leader is killed or stopped. Clients begin a write
//! every few milliseconds, without waiting for earlier ones. The result is the longest time without a successful write.

use super::client::MemberClient;
use super::loopback::{LoopbackCluster, SIZE};
use crate::BoxError;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use testkit::TempDir;

/// The interval between the starts of two writes.
const BEAT: Duration = Duration::from_millis(4);
/// The timeout of a write.
const TIMEOUT: Duration = Duration::from_secs(8);
/// How long the cluster runs before the leader stops, and after.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// The longest outage to wait for.
const LIMIT: Duration = Duration::from_secs(30);

/// How the leader stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopKind {
    Killed,
    Stopped,
}

/// The lengths of outages in milliseconds.
#[derive(Clone, Debug, Default)]
pub struct Outages(pub Vec<u64>);

impl Outages {
    pub fn mean(&self) -> f64 {
        self.0.iter().sum::<u64>() as f64 / self.0.len().max(1) as f64
    }

    pub fn longest(&self) -> u64 {
        self.0.iter().copied().max().unwrap_or_default()
    }
}

/// A cluster whose leader is stopped repeatedly.
pub struct FailoverCluster {
    cluster: LoopbackCluster,
    is_reference: bool,
    _scratch: TempDir,
}

impl FailoverCluster {
    pub async fn form(name: &str, binary: &Path, port: u16) -> Result<FailoverCluster, BoxError> {
        let scratch = TempDir::new(&format!("failover-{name}"));
        let cluster = LoopbackCluster::form(binary, scratch.path(), port, TIMEOUT).await?;
        Ok(FailoverCluster { cluster, is_reference: name != "ours", _scratch: scratch })
    }

    /// Stops the leader. Returns the longest time without a successful write, in milliseconds.
    pub async fn outage(&mut self, kind: StopKind) -> Result<u64, BoxError> {
        let leader = self.cluster.leader().await?;
        let writing = WriteLoad::start(self.cluster.clients.clone());
        tokio::time::sleep(SETTLE_TIME).await;
        let gone = Instant::now();
        match kind {
            StopKind::Killed => self.cluster.members[leader].kill()?,
            StopKind::Stopped => self.cluster.members[leader].stop().await?,
        }
        while !writing.answered_after(gone + SETTLE_TIME) {
            if gone.elapsed() > LIMIT {
                return Err(format!("no write for {} s after the leader was {kind:?}", LIMIT.as_secs()).into());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let longest = writing.longest();
        writing.stop();
        self.cluster.members[leader].start()?;
        self.cluster.ready().await?;
        match self.cluster.same_hashes().await {
            // etcd 3.5.0 to 3.5.2 may apply an entry twice after a kill, so the hashes of the reference are not
            // compared.
            Err(why) if self.is_reference => println!("    the reference: {why}"),
            outcome => drop(outcome?),
        }
        Ok(longest)
    }
}

/// Concurrent writes, and the times of their responses.
struct WriteLoad {
    answers: Arc<Mutex<Vec<Instant>>>,
    stopped: Arc<AtomicBool>,
}

impl WriteLoad {
    fn start(clients: Vec<MemberClient>) -> WriteLoad {
        let writing = WriteLoad { answers: Arc::default(), stopped: Arc::default() };
        let (answers, stopped) = (Arc::clone(&writing.answers), Arc::clone(&writing.stopped));
        tokio::spawn(async move {
            let mut beat = tokio::time::interval(BEAT);
            for number in 0usize.. {
                beat.tick().await;
                if stopped.load(Ordering::Relaxed) {
                    break;
                }
                let (client, answers) = (clients[number % SIZE].clone(), Arc::clone(&answers));
                tokio::spawn(async move {
                    if client.put(&format!("beat/{}", number % 100), "x").await.is_ok() {
                        answers.lock().unwrap_or_else(PoisonError::into_inner).push(Instant::now());
                    }
                });
            }
        });
        writing
    }

    fn answered_after(&self, moment: Instant) -> bool {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner).last().is_some_and(|last| *last > moment)
    }

    fn longest(&self) -> u64 {
        let answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        let longest = answers.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
        u64::try_from(longest.as_millis()).unwrap_or(u64::MAX)
    }

    fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }
}
