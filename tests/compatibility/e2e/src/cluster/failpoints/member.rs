//! A member with failpoints, its acknowledged writes, and the checks after a crash.

use super::gofail::Failpoints;
use crate::BoxError;
use crate::cluster::RECOVERY;
use crate::cluster::client::MemberClient;
use crate::cluster::member::{Member, MemberAddress};
use proto::etcdserverpb::HashKvResponse;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use testkit::server::tail;
use tokio::task::JoinSet;

/// The exit code after a panic, as for a Go program.
const PANICKED: i32 = 2;
const WRITERS: usize = 4;
const CALL: Duration = Duration::from_secs(5);

/// Acknowledged writes: key to revision.
pub type Acknowledged = BTreeMap<String, i64>;

/// A member and its clients.
pub struct FailpointMember {
    pub member: Member,
    pub client: MemberClient,
    pub points: Failpoints,
}

impl FailpointMember {
    /// The client port is `port`; the next two are those for peers and for failpoints.
    pub fn new(name: &str, binary: &Path, folder: &Path, port: u16) -> Result<FailpointMember, BoxError> {
        let address = MemberAddress::loopback(port);
        let client = MemberClient::new(&address.client_url(), CALL)?;
        let folder = folder.join(name);
        std::fs::create_dir_all(&folder)?;
        let points = Failpoints::at(port + 2);
        let mut member = Member::new(name, binary, address, folder.join("data"));
        member.env = vec![("GOFAIL_HTTP".to_owned(), points.address.clone())];
        // Small numbers, so that snapshots are frequent.
        let flags = ["--snapshot-count", "50", "--snapshot-catchup-entries", "5"];
        member.extra = flags.map(str::to_owned).to_vec();
        Ok(FailpointMember { member, client, points })
    }

    /// Starts the member with failpoints set.
    pub fn start_with(&mut self, points: &str) -> Result<(), BoxError> {
        self.member.env.push(("GOFAIL_FAILPOINTS".to_owned(), points.to_owned()));
        let started = self.member.start();
        self.member.env.pop();
        started
    }

    /// Waits until the member responds to a linearizable read.
    pub async fn ready(&mut self) -> Result<(), BoxError> {
        let deadline = Instant::now() + RECOVERY;
        while let Err(status) = self.client.get("probe", false).await {
            let ended = self.member.ended()?;
            if ended.is_some() || Instant::now() > deadline {
                let text = tail(&self.member.log());
                return Err(format!("{} does not serve ({status}, {ended:?}):\n{text}", self.member.name).into());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Waits until the member exits because of a panic at this failpoint, and checks its log and database.
    pub async fn crashed(&mut self, name: &str) -> Result<(), BoxError> {
        let deadline = Instant::now() + RECOVERY;
        let status = loop {
            if let Some(status) = self.member.ended()? {
                break status;
            }
            if Instant::now() > deadline {
                return Err(format!("{name} was not reached").into());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        };
        let text = tail(&self.member.log());
        if status.code() != Some(PANICKED) || !text.contains(&format!("failpoint panic: {name}")) {
            return Err(format!("after a panic at {name} the process ended with {status}:\n{text}").into());
        }
        self.whole_file(name)
    }

    /// Checks that the database file is valid after the crash.
    fn whole_file(&self, name: &str) -> Result<(), BoxError> {
        let path = self.member.data.join("member/snap/db");
        if !path.exists() {
            return Ok(());
        }
        let options = bolt::Options { read_only: true, ..Default::default() };
        let report = bolt::Db::open(Arc::new(disk::RealDisk), &path, options)?.check()?;
        match report.problems.first() {
            None => Ok(()),
            Some(problem) => Err(format!("after {name} the database is damaged: {problem:?}").into()),
        }
    }

    /// The hash at `revision`, or at the latest revision if that is newer.
    pub async fn hash(&self, revision: i64) -> Result<(HashKvResponse, i64), BoxError> {
        let answer = self.client.hash_kv(revision).await?;
        let at = answer.header.as_ref().map_or(0, |header| header.revision);
        Ok((answer, at))
    }

    /// Returns an error unless all acknowledged writes exist at their revisions.
    pub async fn holds(&self, acknowledged: &Acknowledged) -> Result<(), BoxError> {
        let all = self.client.limited(Duration::from_secs(30)).all().await?;
        let found: BTreeMap<&[u8], (i64, i64)> =
            all.kvs.iter().map(|pair| (&pair.key[..], (pair.mod_revision, pair.version))).collect();
        for (key, revision) in acknowledged {
            match found.get(key.as_bytes()) {
                Some(at) if *at == (*revision, 1) => {}
                other => return Err(format!("{key} was acknowledged at {revision} and is at {other:?}").into()),
            }
        }
        Ok(())
    }
}

/// Clients that write their own keys until a write fails.
pub struct Writers(JoinSet<Acknowledged>);

impl Writers {
    pub fn start(client: &MemberClient, name: &str) -> Writers {
        let mut tasks = JoinSet::new();
        for writer in 0..WRITERS {
            tasks.spawn(write(client.clone(), format!("{name}/w{writer}")));
        }
        Writers(tasks)
    }

    /// Waits until all clients have ended, and returns the acknowledged writes.
    pub async fn finish(mut self) -> Result<Acknowledged, BoxError> {
        let mut all = Acknowledged::new();
        while let Some(written) = self.0.join_next().await {
            all.extend(written?);
        }
        Ok(all)
    }
}

async fn write(client: MemberClient, name: String) -> Acknowledged {
    let mut acknowledged = Acknowledged::new();
    for count in 0.. {
        let key = format!("{name}/{count:06}");
        let Ok(response) = client.put(&key, "x".repeat(100)).await else { break };
        let Some(header) = response.header else { break };
        acknowledged.insert(key, header.revision);
    }
    acknowledged
}
