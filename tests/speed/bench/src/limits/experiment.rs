//! One cluster under load, with one fault at one step.
//!
//! Each experiment is a process with its own namespaces. So experiments use the same ports side by side, and their processes, mounts and
//! packet filters end with them.

use super::clients::Clients;
use super::curves::{self, Curve, FaultKind};
use super::faults::{self, Fault, Load, Site};
use super::results::Figures;
use crate::BoxError;
use crate::failover::members::{Members, client_url, insist};
use crate::system::{check_own_network, output};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use testkit::TempDir;
use tokio::time::timeout;

/// The subcommand of `bench` for [`run`].
pub const SUBCOMMAND: &str = "limits-experiment";

/// No experiment takes this long unless its set-up hangs.
const TIMEOUT: Duration = Duration::from_mins(5);

/// Runs an experiment in new namespaces, and waits for its end. It leaves the members' logs and the clients' errors in the
/// directory `logs`.
pub(super) fn run_isolated(
    curve: &Curve,
    step: u64,
    server: &Path,
    clients: &Path,
    logs: &Path,
) -> Result<Figures, BoxError> {
    let scratch = TempDir::new("bench-limits");
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount", "--pid", "--mount-proc", "--fork", "--kill-child"]);
    command
        .arg(std::env::current_exe()?)
        .args([SUBCOMMAND, &curve.name, &step.to_string()])
        .args([server, clients, logs]);
    output(command.env("TMPDIR", scratch.path()).stdin(Stdio::null()))?.trim_end().parse()
}

/// Runs an experiment in this process, and prints its figures.
pub async fn run(curve: &str, step: u64, server: &Path, clients: &Path, logs: &Path) -> Result<(), BoxError> {
    check_own_network()?;
    output(Command::new("ip").args(["link", "set", "lo", "up"]))?;
    let site = &Site { server, clients, logs, scratch: &std::env::temp_dir() };
    let kind = curves::select(&[curve])?[0].fault;
    let experiment = async {
        match kind {
            FaultKind::SlowDisks(disks) => measure(site, faults::SlowDisks::new(site, disks, step)?).await,
            FaultKind::RoundTrip => measure(site, faults::RoundTrip::new(step)?).await,
            FaultKind::LostPackets => measure(site, faults::LostPackets::new(step)).await,
            FaultKind::Flapping(followers) => measure(site, faults::Flapping::new(followers, step)).await,
            FaultKind::CpuQuota => measure(site, faults::CpuQuota::new(step)?).await,
            FaultKind::BusyNeighbour => measure(site, faults::BusyNeighbour::new(site, step)?).await,
            FaultKind::MemoryLimit => measure(site, faults::MemoryLimit::new(step)?).await,
            FaultKind::FreeSpace => measure(site, faults::FreeSpace::new(site, step)).await,
            FaultKind::Crowd(kind) => measure(site, faults::Crowd::new(site, kind, step)).await,
            FaultKind::StarvedStart => measure(site, faults::StarvedStart::new(step)?).await,
            FaultKind::DistantRestart => measure(site, faults::DistantRestart::new(step)?).await,
            FaultKind::SlowNewcomer => measure(site, faults::SlowNewcomer::new(site, step)?).await,
        }
    };
    println!("{}", timeout(TIMEOUT, experiment).await.map_err(|_| "the experiment has not ended in time")??);
    Ok(())
}

async fn measure(site: &Site<'_>, mut fault: impl Fault) -> Result<Figures, BoxError> {
    let load = fault.load();
    let members = prepare_members(site, &fault)?;
    let (mut members, mut clients) = match set_up(site, members, &load, &mut fault).await {
        Ok(prepared) => prepared,
        Err(why) if fault.can_have_prevented_start()? => return Ok(failed_start(&load, &why)),
        Err(why) => return Err(why),
    };
    let first_term = members.highest_term()?;
    let run_load = async {
        clients.start().await?;
        clients.report().await
    };
    // The fault begins before the first request. It lasts until the last one has ended, so that none is saved by its end.
    let mut report = tokio::select! {
        biased;
        Err(why) = fault.cause(&mut members) => return Err(why),
        report = run_load => report?,
    };
    let finished = fault.finish(&mut members, &mut report).await;
    members.save_logs(site.logs)?;
    finished?;
    let error_lines = report.errors.iter().map(|(error, count)| format!("{count}\t{error}\n"));
    std::fs::write(site.logs.join("errors.txt"), String::from_iter(error_lines))?;
    let commonest_error = report.errors.iter().max_by_key(|(_, count)| **count).map(|(error, _)| error.clone());
    Ok(Figures {
        requests: report.requests,
        failed: report.errors.values().sum(),
        longest_gap_ms: report.longest_gap_ms,
        elections: members.highest_term()? - first_term,
        lost_leases: report.lost_leases,
        ended_members: (members.cluster.len() - members.running()?.len() - fault.killed_members()) as u64,
        commonest_error: commonest_error.unwrap_or_default(),
    })
}

/// Makes a disk for each member, and returns the members before their start.
fn prepare_members<F: Fault>(site: &Site<'_>, fault: &F) -> Result<Members, BoxError> {
    let mut members = Members::new(&vec![site.server; F::MEMBERS])?;
    for (&number, member) in members.cluster.iter_mut() {
        member.data = site.make_disk(number, F::DISK_IN_MEMORY_MIB)?;
        fault.adapt(number, member)?;
    }
    Ok(members)
}

/// Returns a cluster that member 0 leads, and clients that wait for their start.
async fn set_up(
    site: &Site<'_>,
    mut members: Members,
    load: &Load,
    fault: &mut impl Fault,
) -> Result<(Members, Clients), BoxError> {
    members.start().await?;
    fault.prepare(&mut members).await?;
    let mut arguments = vec![
        "load".to_owned(),
        format!("--endpoints={}", Vec::from_iter((0..members.ids.len()).map(client_url)).join(",")),
        format!("--duration={}ms", load.duration.as_millis()),
        format!("--timeout={}ms", load.timeout.as_millis()),
    ];
    arguments.extend(load.flags.iter().map(|flag| flag.to_string()));
    let clients = Clients::prepare(site.clients, &arguments, members.production.client_files()).await?;
    if fault.aims_at_roles() && insist(async || members.leader().await).await? != 0 {
        return Err("the leader has changed before the fault".into());
    }
    Ok((members, clients))
}

/// A cluster that never serves counts as one request, which has failed.
fn failed_start(load: &Load, why: &BoxError) -> Figures {
    Figures {
        requests: 1,
        failed: 1,
        longest_gap_ms: load.duration.as_millis() as u64,
        commonest_error: format!("start: {}", why.to_string().lines().next().unwrap_or_default()),
        ..Figures::default()
    }
}
