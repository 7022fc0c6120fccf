//! `member can-stop`

use std::time::{Duration, Instant};

use autopilot::readiness::Verdict;
use cli::exit::Exit;
use cli::{Command, Invocation, TypedFlag, print};
use ctl_common::archive::wants_json;
use serde_json::json;

use super::members::{ALLOW_UNCHECKED, Cluster, Halt, find, retry, unchecked};
use crate::context;

const WAIT: TypedFlag<Duration> = TypedFlag::new("wait", "0s", "wait up to this long for the answer to be yes");

pub const COMMAND: Command = Command {
    name: "can-stop",
    args_usage: "<name or ID>",
    short: "Says whether the cluster keeps its majority if a member stops",
    long: "Says whether the cluster keeps its majority if a member stops.\n\n\
           The exit code is 0 only if it does, and the member can use the files for its next start. What could not be\n\
           checked counts against the stop, unless you give --allow-unchecked.\n\
           The command does not lock anything, so stop one member at a time.",
    example: "  @NAME@ member can-stop m2 --wait 5m && ssh m2 systemctl restart etcd",
    flags: &[WAIT.flag, ALLOW_UNCHECKED.flag],
    run: Some(run),
    is_addition: true,
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("member can-stop needs the name or ID of one member"));
    }
    let deadline = Instant::now() + invocation.flags.get(WAIT);
    context::run(invocation, async |ctx| {
        let (is_json, cluster) = (wants_json(ctx.printer.format)?, Cluster::new(ctx)?);
        let verdict = retry(deadline, async || {
            let rows = cluster.readiness().await?;
            let member = find(rows.iter().filter_map(|row| row.member.as_ref()), &invocation.text(0))?;
            match autopilot::readiness::can_stop(&rows, member.id, unchecked(invocation)) {
                Verdict::Unsafe(reason) | Verdict::Uncertain(reason) if Instant::now() < deadline => {
                    Err(Halt::Wait(reason))
                }
                verdict => Ok(verdict),
            }
        });
        let verdict = verdict.await?;
        let reason = verdict.reason();
        if is_json {
            print(&format!("{}\n", json!({"can_stop": verdict.is_safe(), "reason": reason})))?;
        } else if verdict.is_safe() {
            print(&format!("{reason}\n"))?;
        }
        verdict.require_safe().map_err(Exit::error)
    })
}
