//! Restores one snapshot as a new cluster, each member with the tool of its own program. The members must find each
//! other, since all tools create the same ids if they keep the revision.

use super::connected::{self, ConnectedMember};
use super::member;
use crate::BoxError;
use crate::workload::{Contents, contents};
use std::path::{Path, PathBuf};
use std::time::Duration;
use testkit::cluster::{Cluster, Member, initial_cluster};

const CALL: Duration = Duration::from_secs(8);

/// The programs of one release.
#[derive(Clone, Debug)]
pub struct ReleaseTools {
    pub server: PathBuf,
    /// `etcdutl`, or an `etcdctl` that can restore snapshots.
    pub tool: PathBuf,
    pub restore_flags: &'static [&'static str],
    /// Of the server.
    pub flags: Vec<String>,
}

/// Restores `file` for one member of each release, with directories in `folder` and ports from `port` on. Each member
/// must have the saved contents, and writes must reach all.
pub async fn run(
    releases: &[&ReleaseTools],
    file: &Path,
    saved: &Contents,
    folder: &Path,
    port: u16,
) -> Result<(), BoxError> {
    let mut members = Vec::new();
    for (index, tools) in releases.iter().enumerate() {
        let member = member::new(&format!("m{index}"), &tools.server, member::address(port, index), folder)?;
        members.push(ConnectedMember::new(member.with(&tools.flags), CALL)?);
    }
    let mut cluster = Cluster::new(members);
    for (member, tools) in cluster.members().zip(releases) {
        restore(tools, file, member, &initial_cluster(cluster.members()))?;
    }
    let done = judge(&mut cluster, saved).await;
    done.map_err(|failure| format!("{failure}\n{}", cluster.tails()).into())
}

fn restore(tools: &ReleaseTools, file: &Path, member: &Member, initial_cluster: &str) -> Result<(), BoxError> {
    let output = testkit::process::command(&tools.tool)
        .env("ETCDCTL_API", "3")
        .args(["snapshot", "restore"])
        .arg(file)
        .args(tools.restore_flags)
        .arg("--data-dir")
        .arg(&member.data)
        .args(["--name", &member.name, "--initial-cluster", initial_cluster])
        .args(["--initial-cluster-token", "restored", "--initial-advertise-peer-urls", &member.peer_url()])
        .output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{} failed to restore: {}", tools.tool.display(), String::from_utf8_lossy(&output.stderr)).into())
}

async fn judge(cluster: &mut Cluster<ConnectedMember>, saved: &Contents) -> Result<(), BoxError> {
    connected::start(cluster).await?;
    for ConnectedMember { client, .. } in cluster.values() {
        let found = contents(&client.channel()).await?;
        if found != *saved {
            return Err(format!("a restored member has {found:?} instead of {saved:?}").into());
        }
        let known = client.members().await?.members;
        if known.len() != cluster.len() {
            return Err(format!("the members according to a restored one: {known:?}").into());
        }
    }
    for (index, member) in cluster.iter() {
        member.client.put(&format!("restored/{index}"), "x").await?;
    }
    connected::same_hashes(cluster).await?;
    Ok(())
}
