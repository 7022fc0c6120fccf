//! `elect`

use cli::exit::Exit;
use cli::{Command, Invocation};
use client::concurrency::{Election, Observer, Session};
use client::methods;
use ctl_common::print::Output;
use ctl_common::signals::{Signals, clean_up};
use proto::etcdserverpb::RangeRequest;

use crate::context::{self, Context};

/// In seconds; the default of etcd's client library.
const SESSION_TTL: i64 = 60;

cli::flags! {
    FLAGS:
    LISTEN: bool = "listen", "false", "only observe the election", short('l');
}

pub const COMMAND: Command = Command {
    name: "elect",
    args_usage: "<election-name> [proposal]",
    short: "Campaigns in a leader election, or observes it",
    example: concat!("  @NAME@ elect leaders $(hostname)\n", "  @NAME@ elect -l leaders",),
    flags: FLAGS,
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.is_empty() || invocation.args.len() > 2 {
        return Err(Exit::bad_args("elect takes one election name argument and an optional proposal argument"));
    }
    let (name, listen) = (invocation.name(0)?, invocation.flags.get(LISTEN));
    match invocation.args.get(1).cloned() {
        None if !listen => Err(Exit::bad_args("no proposal argument but -l not set")),
        Some(_) if listen => Err(Exit::bad_args("proposal given but -l is set")),
        None => context::run_with_login(invocation, async |ctx| {
            let mut signals = Signals::listen()?;
            tokio::select! {
                observed = observe(ctx, &name) => observed,
                () = signals.wait() => Ok(()),
            }
        }),
        Some(proposal) => context::run_with_login(invocation, async |ctx| {
            let session = Session::open(&ctx.client, SESSION_TTL).await?;
            let mut signals = Signals::listen()?;
            let mut election = Election::new(&session, &name);
            let outcome = lead(ctx, &session, &mut election, proposal, &mut signals).await;
            clean_up(election.resign()).await?;
            clean_up(session.close()).await?;
            outcome
        }),
    }
}

async fn observe(ctx: &Context, name: &str) -> Result<(), Exit> {
    let mut observer = Observer::new(&ctx.client, name);
    loop {
        let leader = observer.next().await.map_err(|cause| Exit::error(format!("elect: observer lost: {cause}")))?;
        ctx.printer.print(&Output::Get(&leader))?;
    }
}

async fn lead(
    ctx: &Context,
    session: &Session,
    election: &mut Election<'_>,
    proposal: Vec<u8>,
    signals: &mut Signals,
) -> Result<(), Exit> {
    signals.run_until_signal(election.campaign(proposal.into())).await?;
    let request = RangeRequest { key: election.key().clone(), ..RangeRequest::default() };
    let response = signals.run_until_signal(ctx.client.call(&methods::RANGE, request)).await?;
    ctx.printer.print(&Output::Get(&response))?;
    tokio::select! {
        () = signals.wait() => Ok(()),
        () = session.lost() => Err(Exit::error("elect: session expired")),
    }
}
