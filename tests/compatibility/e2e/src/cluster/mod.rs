//! Clusters of several processes, of Quorate or etcd: starts them, injects faults, and checks what their clients saw.
//! The suites `cluster-faults`, `mixed`, `mixed-random`, `transfer` and `hostile-peer` use these modules.

pub mod client;
pub mod configuration;
pub mod connected;
pub mod failpoints;
pub mod faults;
pub mod hashes;
pub mod hostile;
pub mod load;
pub mod member;
pub mod mixed;
pub mod random;
pub mod restore;
pub mod session;
pub mod transfer;

use crate::BoxError;
use std::path::Path;
use std::time::Duration;

/// How long the cluster may take until each member responds, after any fault.
pub const RECOVERY: Duration = Duration::from_mins(1);

/// Whether a process with this id exists.
pub fn alive(pid: &str) -> bool {
    Path::new("/proc").join(pid).exists()
}

/// Runs a future with a time limit, and ends it on SIGINT or SIGTERM. Everything that it started is removed when it is
/// dropped.
pub async fn bounded<T>(limit: Duration, run: impl Future<Output = Result<T, BoxError>>) -> Result<T, BoxError> {
    use tokio::signal::unix::{SignalKind, signal};
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        done = run => done,
        () = tokio::time::sleep(limit) => Err(format!("not finished within {} s", limit.as_secs()).into()),
        _ = interrupt.recv() => Err("interrupted".into()),
        _ = terminate.recv() => Err("terminated".into()),
    }
}

/// Copies the members' logs out of a directory that will be removed.
pub fn keep_logs(folder: &Path) {
    let name = folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let target = std::env::temp_dir().join(format!("{name}-logs"));
    let copied = std::fs::create_dir_all(&target).and_then(|()| {
        for entry in std::fs::read_dir(folder)? {
            let path = entry?.path();
            if let (Some(name), true) = (path.file_name(), path.extension().is_some_and(|e| e == "log")) {
                std::fs::copy(&path, target.join(name))?;
            }
        }
        Ok(())
    });
    match copied {
        Ok(()) => println!("    logs of the members: {}", target.display()),
        Err(failure) => println!("    cannot copy the logs: {failure}"),
    }
}
