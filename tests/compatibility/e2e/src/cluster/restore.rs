//! Restores one snapshot as a new cluster, each member with the tool of its own program. The members must find each
//! other, since all tools create the same ids if they keep the revision.

use super::client::MemberClient;
use super::member::{Member, MemberAddress};
use crate::BoxError;
use crate::cluster::{RECOVERY, hashes};
use crate::workload::{Contents, contents};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use testkit::server::tail;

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
        let folder = folder.join(format!("p{index}"));
        std::fs::create_dir_all(&folder)?;
        let address = MemberAddress::loopback(port + 2 * index as u16);
        let mut member = Member::new(&format!("m{index}"), &tools.server, address, folder.join("data"));
        member.extra.clone_from(&tools.flags);
        members.push(member);
    }
    let initial: Vec<String> = members.iter().map(|m| format!("{}={}", m.name, m.address.peer_url())).collect();
    let initial = initial.join(",");
    for (member, tools) in members.iter_mut().zip(releases) {
        member.initial.0.clone_from(&initial);
        restore(tools, file, member)?;
    }
    members.iter_mut().try_for_each(Member::start)?;
    let done = judge(&members, saved).await;
    done.map_err(|failure| {
        let logs: Vec<String> = members.iter().map(|member| tail(&member.log())).collect();
        format!("{failure}\n{}", logs.join("\n")).into()
    })
}

fn restore(tools: &ReleaseTools, file: &Path, member: &Member) -> Result<(), BoxError> {
    let output = testkit::process::command(&tools.tool)
        .env("ETCDCTL_API", "3")
        .args(["snapshot", "restore"])
        .arg(file)
        .args(tools.restore_flags)
        .arg("--data-dir")
        .arg(&member.data)
        .args(["--name", &member.name, "--initial-cluster", &member.initial.0])
        .args(["--initial-cluster-token", "restored", "--initial-advertise-peer-urls", &member.address.peer_url()])
        .output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{} failed to restore: {}", tools.tool.display(), String::from_utf8_lossy(&output.stderr)).into())
}

async fn judge(members: &[Member], saved: &Contents) -> Result<(), BoxError> {
    let clients = members.iter().map(|member| MemberClient::new(&member.address.client_url(), CALL));
    let clients = clients.collect::<Result<Vec<_>, _>>()?;
    let deadline = Instant::now() + RECOVERY;
    for client in &clients {
        while let Err(status) = client.get("probe", false).await {
            if Instant::now() > deadline {
                return Err(format!("a restored member does not respond: {status}").into());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let found = contents(&client.channel()).await?;
        if found != *saved {
            return Err(format!("a restored member has {found:?} instead of {saved:?}").into());
        }
        let known = client.members().await?.members;
        if known.len() != members.len() {
            return Err(format!("the members according to a restored one: {known:?}").into());
        }
    }
    for (index, client) in clients.iter().enumerate() {
        client.put(&format!("restored/{index}"), "x").await?;
    }
    hashes::compare(&clients.iter().collect::<Vec<_>>()).await?;
    Ok(())
}
