//! `watch`

mod args;
mod follow;
mod interactive;

use cli::exit::Exit;
use cli::{Command, Invocation};

use crate::context;

cli::flags! {
    FLAGS:
    INTERACTIVE: bool = "interactive", "false", "read watches from standard input, one per line", short('i');
    PREFIX: bool = "prefix", "false", "watch all keys with this prefix";
    REV: i64 = "rev", "0", "start with the changes of this revision (0 means from now on)";
    PREV_KV: bool = "prev-kv", "false", "also show the previous key-value pair";
    PROGRESS_NOTIFY: bool = "progress-notify", "false", "receive periodic progress notifications from the server";
}

pub const COMMAND: Command = Command {
    name: "watch",
    args_usage: "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
    short: "Shows changes of a key or range as they happen",
    example: concat!(
        "  @NAME@ watch --prefix job/\n",
        "  @NAME@ watch --rev 7 greeting -- sh -c 'echo $ETCD_WATCH_KEY'",
    ),
    long: "Shows changes of a key or range as they happen.\n\nA command after '--' runs once for each event, with the \
           event in its environment: ETCD_WATCH_REVISION,\nETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY, \
           ETCD_WATCH_VALUE.\n\nETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END can replace the arguments for key and \
           range end.",
    flags: FLAGS,
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.flags.get(INTERACTIVE) {
        let mut flags_of_watch = FLAGS.iter().filter(|flag| flag.name != INTERACTIVE.flag.name);
        if !invocation.args.is_empty() || flags_of_watch.any(|flag| invocation.flags.given_text(flag).is_some()) {
            return Err(Exit::bad_args(
                "with --interactive, the keys and flags of a watch belong in its line of input",
            ));
        }
        return context::run_with_login(invocation, async |ctx| interactive::run(ctx).await);
    }
    let plan = args::parse(&invocation.flags, &invocation.args, invocation.before_dash, &args::FromEnv::read())?;
    context::run_with_login(invocation, async |ctx| follow::follow(&ctx.client, ctx.printer, plan, None).await)
}
