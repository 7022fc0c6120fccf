//! `member ready`

use cli::exit::Exit;
use cli::{Command, Invocation, print};
use ctl_common::archive::wants_json;
use serde_json::json;

use super::members::{ALLOW_UNCHECKED, Cluster, unchecked};
use super::settings::leader_status;
use crate::context;

pub const COMMAND: Command = Command {
    name: "ready",
    short: "Says whether all voters are ready",
    long: "Says whether all voters are ready.\n\n\
           The exit code is 0 only if each voter takes a write now, and they can be restarted in turn. Unlike `endpoint health`,\n\
           the command also passes during a NOSPACE alarm, and if the cluster has a learner.",
    example: "  @NAME@ member ready && ./restart-one-by-one",
    flags: &[ALLOW_UNCHECKED.flag],
    is_addition: true,
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("member ready accepts no arguments"));
    }
    context::run(invocation, async |ctx| {
        let is_json = wants_json(ctx.printer.format)?;
        let cluster = Cluster::new(ctx)?;
        let rows = cluster.readiness().await?;
        let verdict = autopilot::readiness::can_restart_one_by_one(&rows, unchecked(invocation));
        let mut failures = Vec::from_iter(verdict.clone().require_safe().err());
        let voters = rows.iter().filter_map(|row| row.member.as_ref()).filter(|member| !member.is_learner).count();
        let size = leader_status(&cluster.timed()).await.size as usize;
        // A voter that is missing altogether is in no row. It matters if the others can't do without one more.
        if voters < size.min(3) {
            failures.push(format!("the size is {size}, but the voters are only {voters}"));
        }
        let is_ready = failures.is_empty();
        let reason = if is_ready { verdict.reason().to_owned() } else { failures.join("; ") };
        if is_json {
            print(&format!("{}\n", json!({"ready": is_ready, "reason": reason})))?;
        } else if is_ready {
            print(&format!("{reason}\n"))?;
        }
        if is_ready { Ok(()) } else { Err(Exit::error(reason)) }
    })
}
