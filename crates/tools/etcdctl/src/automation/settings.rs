//! `autopilot pause`, `resume` and `set-size`, which write the keys under `/quorate/cluster/`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use autopilot::stored::{self, Resolved, SettingKeys, Stored};
use autopilot::{name_of, rank};
use cli::exit::Exit;
use cli::{Command, Invocation, print};
use client::{Client, methods};
use proto::errors::ClientError;
use proto::etcdserverpb::{Member, RangeRequest};
use proto::quoratepb::{AutopilotStatusRequest, AutopilotStatusResponse};

use super::members::{Cluster, Halt, WAIT, retry};
use crate::context::{self, Context};

const REWRITE_WAIT: Duration = Duration::from_millis(100);

cli::flags! {
    SIZE_FLAGS:
    KEEP: String = "keep", "", "names of the members that stay, separated by commas; all others are removed now";
    WAIT.with_help("timeout for --keep");
}

pub const PAUSE: Command = Command {
    name: "pause",
    short: "Stops all automatic changes of members and of the leader",
    run: Some(pause),
    ..Command::DEFAULT
};

pub const RESUME: Command =
    Command { name: "resume", short: "Allows automatic changes again", run: Some(resume), ..Command::DEFAULT };

pub const SET_SIZE: Command = Command {
    name: "set-size",
    args_usage: "<voters>",
    short: "Sets the number of voters that the cluster should have",
    long: "Sets the number of voters that the cluster should have.\n\n\
           If the number grows, spare members and members that wait with --join become voters. If it shrinks, the autopilot\n\
           removes voters after --autopilot-dead-after. With --keep, the command removes them now. You can repeat it after\n\
           an interruption.",
    example: "  @NAME@ autopilot set-size 5\n\n  # removes all other members\n  @NAME@ autopilot set-size 3 --keep m1,m2,m3",
    flags: SIZE_FLAGS,
    run: Some(set_size),
    ..Command::DEFAULT
};

fn pause(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("autopilot pause accepts no arguments"));
    }
    context::run_with_login(invocation, async |ctx| {
        ctx.refuse_namespace(stored::PREFIX).await?;
        change_settings(&Cluster::new(ctx)?.timed(), |stored| stored.is_paused = true).await?;
        print("Paused\n")
    })
}

fn resume(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("autopilot resume accepts no arguments"));
    }
    context::run_with_login(invocation, async |ctx| {
        ctx.refuse_namespace(stored::PREFIX).await?;
        change_settings(&Cluster::new(ctx)?.timed(), |stored| stored.is_paused = false).await?;
        print("Resumed\n")
    })
}

fn set_size(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("autopilot set-size needs one number"));
    }
    let size = stored::parse_size(&invocation.text(0)).map_err(Exit::bad_args)?;
    let list = invocation.flags.get(KEEP);
    let names: BTreeSet<&str> = list.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    if invocation.flags.is_given(KEEP) && names.len() < size {
        return Err(Exit::bad_args(format!("--keep must have at least {size} different names")));
    }
    context::run(invocation, async |ctx| {
        if names.is_empty() {
            ctx.refuse_namespace(stored::PREFIX).await?;
            let members = match Cluster::new(ctx)?.members().await {
                // A proxy hides them. The size is stored all the same, but allows no removal.
                Err(client::Error::BadEndpoint(_)) => Vec::new(),
                members => members?,
            };
            let voters: Vec<u64> = members.iter().filter(|member| !member.is_learner).map(|member| member.id).collect();
            change_settings(&Cluster::new(ctx)?.timed(), |stored| stored.resize(size, voters.clone())).await?;
            if voters.len() > size {
                cli::errln!("There are more voters. Only --keep, or a leader with --autopilot, removes them.");
            }
        } else {
            keep_only(ctx, size, &names, Instant::now() + invocation.flags.get(WAIT)).await?;
        }
        print(&format!("The size is {size}\n"))
    })
}

/// Members of etcd, and those under a leader that runs etcd, have none. Then nobody rewrites the keys.
pub(super) async fn leader_status(client: &Client) -> AutopilotStatusResponse {
    client.call(&methods::AUTOPILOT_STATUS, AutopilotStatusRequest {}).await.unwrap_or_default()
}

/// The keys, and the settings that they show. It waits while the leader has to undo a copy or a deletion.
async fn read_settings(client: &Client) -> Result<(SettingKeys, Result<Resolved, String>), client::Error> {
    loop {
        let range =
            RangeRequest { key: stored::PREFIX.into(), range_end: stored::PREFIX_END.into(), ..Default::default() };
        let found = client.call(&methods::RANGE, range).await?;
        // If it has rewritten them since the range, the transaction fails.
        let status = leader_status(client).await;
        if !status.rewrites_settings {
            let header = found.header.unwrap_or_default();
            let keys = SettingKeys::of_range(header.cluster_id, header.revision, &found.kvs);
            let resolved = keys.resolve(None).map(|mut resolved| {
                // A leader can't restore deleted keys in a full database.
                if resolved.record.is_none() {
                    resolved.stored.is_paused |= status.paused;
                    resolved.stored.size = resolved.stored.size.or((status.size > 0).then_some(status.size as usize));
                }
                resolved
            });
            return Ok((keys, resolved));
        }
        tokio::time::sleep(REWRITE_WAIT).await;
    }
}

/// Writes the keys together with the record that binds them to this cluster. It writes only a change, so that a
/// repetition works on a full database too. The client's deadline ends the attempts.
async fn change_settings(client: &Client, change: impl Fn(&mut Stored)) -> Result<(), client::Error> {
    let mut has_met_quota = false;
    loop {
        let (keys, resolved) = read_settings(client).await?;
        // An invalid value is overwritten.
        let is_valid = resolved.is_ok();
        let resolved = resolved.unwrap_or_default();
        let mut stored = resolved.stored.clone();
        change(&mut stored);
        let is_in_effect = is_valid && stored == resolved.stored;
        let Some(txn) = keys.rewrite(&resolved, &stored).filter(|_| !is_in_effect) else { return Ok(()) };
        match client.call(&methods::TXN, txn).await {
            Ok(response) if response.succeeded => {
                // This makes the leader remember the record now. A script may delete and compact all keys next.
                leader_status(client).await;
                return Ok(());
            }
            Ok(_) => {}
            // Above its quota, etcd or Quorate 0.4.0 says so even if it has applied the transaction. The next turn shows that.
            Err(error) if error.known() == Some(ClientError::NoSpace) && !has_met_quota => has_met_quota = true,
            Err(error) => return Err(error),
        }
    }
}

async fn keep_only(ctx: &Context, size: usize, names: &BTreeSet<&str>, deadline: Instant) -> Result<(), Exit> {
    let (mut cluster, stays) = (Cluster::new(ctx)?, |member: &Member| names.contains(member.name.as_str()));
    let mut leaving = retry(deadline, async || {
        cluster.widen().await?;
        let (staying, leaving): (Vec<Member>, Vec<Member>) = cluster.members().await?.into_iter().partition(stays);
        let voters: Vec<String> = staying.iter().filter(|member| !member.is_learner).map(name_of).collect();
        // A mistyped name must not cost a voter.
        let costs_voter = leaving.iter().any(|member| !member.is_learner);
        if let Some(name) = names.iter().find(|name| costs_voter && staying.iter().all(|member| member.name != **name))
        {
            return Err(Halt::Wait(format!("--keep names {}, which is not a member", gotext::quote(name))));
        }
        if voters.len() < size && costs_voter {
            return Err(Halt::Wait(format!(
                "{size} voters must stay, but those in --keep are only [{}]",
                voters.join(", ")
            )));
        }
        if costs_voter {
            autopilot::readiness::can_stay(&cluster.readiness().await?, stays).map_err(Halt::Wait)?;
        }
        // Resize first, or a removed member would find its place free. This does not allow the autopilot to remove
        // members, because it would not know which ones should stay.
        let resize = |stored: &mut Stored| stored.resize(size, Vec::new());
        change_settings(&cluster.timed(), resize).await?;
        // A learner without a name may be one of those that are still to come.
        Ok(leaving.into_iter().filter(|member| !member.name.is_empty() || voters.len() >= size).collect::<Vec<_>>())
    })
    .await?;
    leaving.sort_by(|one, other| rank(&other.name).cmp(&rank(&one.name)));
    while !leaving.is_empty() {
        let removed = retry(deadline, async || {
            // Remove the members that are down first, or the rest might never have a ready majority.
            let rows = cluster.readiness().await?;
            let is_down =
                |member: &Member| rows.iter().any(|row| row.member.as_ref() == Some(member) && !row.is_ready());
            let next = leaving.iter().position(is_down).unwrap_or(0);
            cluster.remove(&leaving[next], stays).await.map(|()| next)
        })
        .await?;
        leaving.remove(removed);
    }
    Ok(())
}
