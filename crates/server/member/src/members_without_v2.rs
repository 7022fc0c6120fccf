//! The file that remembers which members were last seen to run a release of etcd without the v2 API. Such a member may
//! be down when this one starts, and would exit when it returns and finds a v2 request in the log.

use ::peer::Transport;
use node::{Event, MemberWithoutV2, Node, Now};
use proto::peer::Program;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::watch;
use wal::MemberDir;

/// The pause after a failed write, as on a full disk.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Tells a starting node what the file remembers. The file follows the lists that are sent to the result.
pub fn start(dir: &MemberDir, node: &mut Node, now: Now, transport: &Transport) -> watch::Sender<Vec<MemberWithoutV2>> {
    let path = dir.path(wal::layout::MEMBERS_WITHOUT_V2);
    recall(&path).into_iter().for_each(|event| node.handle(event, now));
    let (sender, members) = watch::channel(Vec::new());
    transport.spawn(Box::pin(keep_saved(path, members)));
    sender
}

/// A line has a member's ID and version.
fn recall(path: &Path) -> Vec<Event> {
    // Without the file, the member learns the same from its first contact with each peer.
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let event = |line: &str| {
        let (id, version) = line.split_once(' ')?;
        let (peer, version) = (u64::from_str_radix(id, 16).ok()?, version.parse().ok()?);
        Some(Event::PeerSeen { peer, program: Program::Etcd, version })
    };
    text.lines().filter_map(event).collect()
}

async fn keep_saved(path: PathBuf, mut members: watch::Receiver<Vec<MemberWithoutV2>>) {
    while members.changed().await.is_ok() {
        let lines = |members: &[MemberWithoutV2]| -> String {
            members.iter().map(|member| format!("{:x} {}\n", member.id, member.version)).collect()
        };
        let (file, text) = (path.clone(), lines(&members.borrow_and_update()));
        let saved = tokio::task::spawn_blocking(move || save(&file, &text)).await;
        if let Err(error) = saved.unwrap_or_else(|failure| Err(io::Error::other(failure))) {
            tracing::warn!(path = %path.display(), %error, "failed to save which members lack the v2 API");
            tokio::time::sleep(RETRY_INTERVAL).await;
            members.mark_changed();
        }
    }
}

fn save(path: &Path, text: &str) -> io::Result<()> {
    disk::replace_file(&disk::RealDisk, path, &path.with_extension("tmp"), 0o600, text.as_bytes())
}
