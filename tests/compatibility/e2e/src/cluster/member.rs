//! What these tests add to the members of [`testkit::cluster`]: they end with the test, and waiting for them doesn't
//! block the thread, on which the clients run too.

use crate::BoxError;
use proto::etcdserverpb::MemberAddResponse;
use std::path::Path;
use std::process::ExitStatus;
use std::time::{Duration, Instant};
use testkit::cluster::{Address, Member};
use testkit::server::Signal;

/// The command that runs the rest of its arguments, and kills them when the test ends.
pub const ENDS_WITH_TEST: [&str; 3] = ["setpriv", "--pdeathsig", "KILL"];
/// How long a member may take to exit after SIGTERM. It may transfer its leadership first.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A member with its data in `FOLDER/NAME/data`. Its log is `FOLDER/NAME.log`, so it is not on the member's disk, which
/// may fail.
pub fn new(name: &str, binary: &Path, address: Address, folder: &Path) -> Result<Member, BoxError> {
    std::fs::create_dir_all(folder.join(name))?;
    let mut member = Member::new(name, binary, folder.join(name).join("data"), address);
    member.log_file = folder.join(format!("{name}.log"));
    member.wrap(ENDS_WITH_TEST);
    Ok(member)
}

/// The address of the member with this index, in a cluster on loopback whose ports begin at `port`.
pub fn address(port: u16, index: usize) -> Address {
    Address::loopback(port + 2 * index as u16)
}

/// Lets a member join the cluster that has just added it. Returns its ID.
pub fn join(member: &mut Member, added: &MemberAddResponse) -> u64 {
    let mut initial = Vec::new();
    for listed in &added.members {
        let name = if listed.name.is_empty() { &member.name } else { &listed.name };
        initial.extend(listed.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    member.join(initial.join(","));
    added.member.as_ref().map_or(0, |member| member.id)
}

/// Repeats `probe` until it succeeds. Returns an error if the process ends, or after the timeout.
pub async fn wait_until_ready<T, E: std::fmt::Display>(
    member: &mut Member,
    timeout: Duration,
    probe: impl AsyncFn() -> Result<T, E>,
) -> Result<(), BoxError> {
    let deadline = Instant::now() + timeout;
    loop {
        member.check_not_ended()?;
        match probe().await {
            Ok(_) => return Ok(()),
            Err(error) if Instant::now() > deadline => {
                return Err(format!("{} does not respond ({error}):\n{}", member.name, member.tail()).into());
            }
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Waits until the process ends. Returns `None` after the timeout.
pub async fn wait_for_end(member: &mut Member, timeout: Duration) -> Result<Option<ExitStatus>, BoxError> {
    let deadline = Instant::now() + timeout;
    while member.is_running()? && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(member.ended()?)
}

/// Sends SIGTERM and waits. Returns an error unless the process exits in time, because of the signal or with status 0.
pub async fn stop(member: &mut Member) -> Result<(), BoxError> {
    member.resume()?;
    member.signal(Signal::TERM)?;
    match wait_for_end(member, STOP_TIMEOUT).await? {
        Some(_) => Ok(member.stop()?),
        None => Err(format!("{} did not exit after SIGTERM:\n{}", member.name, member.tail()).into()),
    }
}

/// A value of `/proc/PID/status`, in KiB. `VmHWM:` is the peak of the resident memory.
pub fn memory_kib(member: &Member, name: &str) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", member.pid().ok()?)).ok()?;
    let line = status.lines().find(|line| line.starts_with(name))?;
    line.split_whitespace().nth(1)?.parse().ok()
}
