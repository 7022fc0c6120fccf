//! `autopilot pause`, `resume` and `set-size`, which write the keys under `/quorate/cluster/`.

use std::collections::BTreeSet;
use std::time::Instant;

use autopilot::{name_of, rank, stored};
use cli::exit::Exit;
use cli::{Command, Invocation, print};
use client::{Client, methods};
use proto::etcdserverpb::{DeleteRangeRequest, Member, PutRequest, RangeRequest};

use super::members::{Cluster, Halt, WAIT, persist};
use crate::etcdctl::context::{self, Context};

cli::flags! {
    SIZE_FLAGS:
    KEEP: String = "keep", "", "names of the members that stay, separated by commas; all others are removed now";
    WAIT.with_help("with --keep, give up after this time");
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
    short: "Sets how many voters the cluster is to have",
    long: "Sets how many voters the cluster is to have.\n\nSpares and members that wait with --join take new places. The \
           autopilot removes surplus voters after\n--autopilot-dead-after; --keep does it at once, and can be repeated after \
           an interruption.",
    example: "  @NAME@ autopilot set-size 5\n  @NAME@ autopilot set-size 3 --keep m1,m2,m3",
    flags: SIZE_FLAGS,
    run: Some(set_size),
    ..Command::DEFAULT
};

fn put(key: &'static [u8], value: impl ToString) -> PutRequest {
    PutRequest { key: key.into(), value: value.to_string().into(), ..PutRequest::default() }
}

fn pause(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("autopilot pause accepts no arguments"));
    }
    context::run_with_login(invocation, async |ctx| {
        ctx.refuse_namespace(stored::PREFIX).await?;
        ctx.timed_client().call(&methods::PUT, put(stored::PAUSED, true)).await?;
        print("Paused\n")
    })
}

/// A deletion, because that works on a full database too.
fn resume(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("autopilot resume accepts no arguments"));
    }
    context::run_with_login(invocation, async |ctx| {
        ctx.refuse_namespace(stored::PREFIX).await?;
        let request = DeleteRangeRequest { key: stored::PAUSED.into(), ..DeleteRangeRequest::default() };
        ctx.timed_client().call(&methods::DELETE_RANGE, request).await?;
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
            store_size(&ctx.timed_client(), size).await?;
            let members = Cluster::new(ctx)?.members().await.unwrap_or_default();
            if members.iter().filter(|member| !member.is_learner).count() > size {
                cli::errln!("There are more voters. Only --keep, or a leader with --autopilot, removes them.");
            }
        } else {
            keep_only(ctx, size, &names, Instant::now() + invocation.flags.get(WAIT)).await?;
        }
        print(&format!("The size is {size}\n"))
    })
}

/// Writes only a change, so that a repetition works on a full database too.
async fn store_size(client: &Client, size: usize) -> Result<(), client::Error> {
    let wanted = put(stored::SIZE, size);
    let found =
        client.call(&methods::RANGE, RangeRequest { key: wanted.key.clone(), ..RangeRequest::default() }).await?;
    if found.kvs.iter().all(|pair| pair.value != wanted.value) {
        client.call(&methods::PUT, wanted).await?;
    }
    Ok(())
}

async fn keep_only(ctx: &Context, size: usize, names: &BTreeSet<&str>, deadline: Instant) -> Result<(), Exit> {
    let (mut cluster, stays) = (Cluster::new(ctx)?, |member: &Member| names.contains(member.name.as_str()));
    let mut leaving = persist(deadline, async || {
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
        // First, or a removed member would find its place free.
        store_size(&cluster.timed(), size).await?;
        // A learner without a name may be one of those that are still to come.
        Ok(leaving.into_iter().filter(|member| !member.name.is_empty() || voters.len() >= size).collect::<Vec<_>>())
    })
    .await?;
    leaving.sort_by(|one, other| rank(&other.name).cmp(&rank(&one.name)));
    while !leaving.is_empty() {
        let removed = persist(deadline, async || {
            // Those that are down go first, or the rest might never have a ready majority.
            let rows = cluster.readiness().await?;
            let is_down =
                |member: &Member| rows.iter().any(|row| row.member.as_ref() == Some(member) && !row.error.is_empty());
            let next = leaving.iter().position(is_down).unwrap_or(0);
            cluster.remove(&leaving[next], stays).await.map(|()| next)
        })
        .await?;
        leaving.remove(removed);
    }
    Ok(())
}
