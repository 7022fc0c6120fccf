//! A member with failpoints, its acknowledged writes, and the checks after a crash.

use super::gofail::Failpoints;
use crate::BoxError;
use crate::cluster::client::MemberClient;
use crate::cluster::connected::ConnectedMember;
use crate::cluster::{RECOVERY, member};
use proto::etcdserverpb::HashKvResponse;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use testkit::cluster::Address;
use tokio::task::JoinSet;

/// The exit code after a panic, as for a Go program.
const PANICKED: i32 = 2;
const WRITERS: usize = 4;
const CALL: Duration = Duration::from_secs(5);

/// Acknowledged writes: key to revision.
pub type Acknowledged = BTreeMap<String, i64>;

impl ConnectedMember {
    /// The client port is `port`; the next two are those for peers and for failpoints.
    pub fn with_failpoints(name: &str, binary: &Path, folder: &Path, port: u16) -> Result<ConnectedMember, BoxError> {
        let member = member::new(name, binary, Address::loopback(port), folder)?;
        // Small numbers, so that snapshots are frequent.
        let member = member.with(["--snapshot-count", "50", "--snapshot-catchup-entries", "5"]);
        let mut member = ConnectedMember::new(member, CALL)?;
        member.process.env = vec![("GOFAIL_HTTP".to_owned(), member.points().address)];
        Ok(member)
    }

    pub fn points(&self) -> Failpoints {
        Failpoints::at(self.process.listen.client_port + 2)
    }

    /// Starts the member with failpoints set.
    pub fn start_with(&mut self, points: &str) -> Result<(), BoxError> {
        self.process.env.push(("GOFAIL_FAILPOINTS".to_owned(), points.to_owned()));
        let started = self.process.start();
        self.process.env.pop();
        Ok(started?)
    }

    /// Waits until the member exits because of a panic at this failpoint, and checks its log and database.
    pub async fn crashed(&mut self, name: &str) -> Result<(), BoxError> {
        let ended = member::wait_for_end(&mut self.process, RECOVERY).await?;
        let status = ended.ok_or_else(|| format!("{name} was not reached"))?;
        let text = self.process.tail();
        if status.code() != Some(PANICKED) || !text.contains(&format!("failpoint panic: {name}")) {
            return Err(format!("after a panic at {name} the process ended with {status}:\n{text}").into());
        }
        self.whole_file(name)
    }

    /// Checks that the database file is valid after the crash.
    fn whole_file(&self, name: &str) -> Result<(), BoxError> {
        let path = self.process.data.join("member/snap/db");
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
