//! `get`

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, TypedFlag, Values};
use client::{Client, methods, streams};
use ctl_common::key_range::{self, FROM_KEY, PREFIX};
use ctl_common::print::{Format, Output, Printer};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{RangeRequest, RangeResponse, RangeStreamResponse};

use crate::context::{self, Context};

cli::flags! {
    pub FLAGS:
    CONSISTENCY: String = "consistency", "l", "l for linearizable, s for serializable";
    ORDER: String = "order", "", "ASCEND (the default) or DESCEND";
    SORT_BY: String = "sort-by", "", "what to sort by: CREATE, KEY, MODIFY, VALUE or VERSION";
    LIMIT: i64 = "limit", "0", "maximum number of keys (0 means no limit)";
    PREFIX;
    FROM_KEY;
    REV: i64 = "rev", "0", "read at this revision (0 means the latest)";
    KEYS_ONLY: bool = "keys-only", "false", "get only the keys, without the values";
    COUNT_ONLY: bool = "count-only", "false", "get only the number of keys";
    PRINT_VALUE_ONLY: bool = "print-value-only", "false", "print only values, in the \"simple\" format";
    MIN_CREATE_REV: i64 = "min-create-rev", "0", "omit keys created before this revision";
    MAX_CREATE_REV: i64 = "max-create-rev", "0", "omit keys created after this revision";
    MIN_MOD_REV: i64 = "min-mod-rev", "0", "omit keys last changed before this revision";
    MAX_MOD_REV: i64 = "max-mod-rev", "0", "omit keys last changed after this revision";
    STREAM: bool = "stream", "false", "receive the response in parts, for large ranges";
}

pub const COMMAND: Command = Command {
    name: "get",
    args_usage: "[options] <key> [range_end]",
    short: "Gets a key or a range of keys",
    example: concat!(
        "  @NAME@ get greeting\n",
        "  @NAME@ get --prefix job/ --keys-only\n",
        "  @NAME@ get a m -w json                       # from a up to, but not including, m\n",
        "  @NAME@ get --prefix '' --stream > everything  # in parts, for any amount of data\n",
        "  @NAME@ get k --rev 7 --consistency s",
    ),
    flags: FLAGS,
    args: PositionalArgs::AtMost(2),
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let request = request(&invocation.flags, &invocation.args)?;
    let stream = invocation.flags.get(STREAM);
    context::run_with_login(invocation, async |ctx| {
        let client = ctx.timed_client();
        let values_only = invocation.flags.get(PRINT_VALUE_ONLY);
        if stream && ctx.printer.format == Format::Simple && !invocation.flags.get(COUNT_ONLY) {
            return print_stream(ctx, request, Printer { values_only, ..ctx.printer }).await;
        }
        let response = if stream {
            collect_stream(&client, request).await?
        } else {
            client.call(&methods::RANGE, request).await?
        };
        if invocation.flags.get(COUNT_ONLY) && ctx.printer.format != Format::Fields {
            return Err(Exit::bad_args("--count-only is only for `--write-out=fields`"));
        }
        if values_only && ctx.printer.format != Format::Simple {
            return Err(Exit::bad_args("print-value-only is only for `--write-out=simple`"));
        }
        Printer { values_only, ..ctx.printer }.print(&Output::Get(&response))
    })
}

/// Builds the request of a command line.
pub fn request(flags: &Values, args: &[Vec<u8>]) -> Result<RangeRequest, Exit> {
    if args.is_empty() {
        return Err(Exit::bad_args("get command needs one argument as key and an optional argument as range_end"));
    }
    key_range::check_exclusive_flags(flags)?;
    let (keys_only, count_only) = (flags.get(KEYS_ONLY), flags.get(COUNT_ONLY));
    if keys_only && count_only {
        return Err(Exit::bad_args("`--keys-only` and `--count-only` cannot be set at the same time, choose one"));
    }
    let serializable = match flags.get(CONSISTENCY) {
        "s" => true,
        "l" => false,
        other => return Err(Exit::bad_feature(format!("unknown consistency flag \"{other}\""))),
    };
    let (key, range_end) = key_range::from_args(flags, args)?;
    let (sort_order, sort_target) = sorting(flags)?;
    let (min_mod_revision, max_mod_revision) = revision_limits(flags, MIN_MOD_REV, MAX_MOD_REV, "Mod")?;
    let (min_create_revision, max_create_revision) = revision_limits(flags, MIN_CREATE_REV, MAX_CREATE_REV, "Create")?;
    Ok(RangeRequest {
        key,
        range_end,
        limit: flags.get(LIMIT).max(0),
        revision: flags.get(REV).max(0),
        sort_order,
        sort_target,
        serializable,
        keys_only,
        count_only,
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    })
}

fn sorting(flags: &Values) -> Result<(i32, i32), Exit> {
    let (order, target) = (flags.get(ORDER), flags.get(SORT_BY));
    let sort_order = match order.to_uppercase().as_str() {
        // A stream refuses an order, unless it is by key.
        "" if flags.get(STREAM) => SortOrder::None,
        // Without an order, etcd's members would sort only the first keys by name.
        "" | "ASCEND" => SortOrder::Ascend,
        "DESCEND" => SortOrder::Descend,
        _ => return Err(Exit::bad_feature(format!("bad sort order {order}"))),
    };
    let sort_target = match target.to_uppercase().as_str() {
        "" | "KEY" => SortTarget::Key,
        "CREATE" => SortTarget::Create,
        "MODIFY" => SortTarget::Mod,
        "VALUE" => SortTarget::Value,
        "VERSION" => SortTarget::Version,
        _ => return Err(Exit::bad_feature(format!("bad sort target {target}"))),
    };
    // Responses are sorted by key anyway.
    let plain = sort_order == SortOrder::Ascend && sort_target == SortTarget::Key;
    let sort_order = if plain { SortOrder::None } else { sort_order };
    Ok((sort_order as i32, sort_target as i32))
}

fn revision_limits(flags: &Values, min: TypedFlag<i64>, max: TypedFlag<i64>, name: &str) -> Result<(i64, i64), Exit> {
    let (min, max) = (flags.get(min), flags.get(max));
    if max > 0 && min > max {
        return Err(Exit::bad_feature(format!("getMin{name}Rev(={min}) > getMax{name}Rev(={max})")));
    }
    Ok((min.max(0), max.max(0)))
}

/// Prints each part of the response immediately, so that a range may be larger than the memory. The timeout applies to
/// each part.
async fn print_stream(ctx: &Context, request: RangeRequest, printer: Printer) -> Result<(), Exit> {
    let opened = ctx.client.open_answers::<_, RangeStreamResponse>(streams::RANGE_STREAM, request);
    let opened = tokio::time::timeout_at(ctx.deadline(), opened).await;
    let mut parts = opened.map_err(|_| client::Error::DeadlineExceeded { cause: None })??;
    while let Some(part) = ctx.timed_client().within(parts.message()).await? {
        if let Some(part) = part.range_response {
            printer.print(&Output::Get(&part))?;
        }
    }
    Ok(())
}

/// Receives a response in parts and combines them.
async fn collect_stream(client: &Client, request: RangeRequest) -> Result<RangeResponse, client::Error> {
    let mut parts = client.open_answers::<_, RangeStreamResponse>(streams::RANGE_STREAM, request).await?;
    let mut whole = RangeResponse::default();
    while let Some(part) = client.within(parts.message()).await? {
        let Some(part) = part.range_response else { continue };
        whole.header = part.header.or(whole.header);
        whole.kvs.extend(part.kvs);
        whole.more = part.more;
        whole.count = whole.count.max(part.count);
    }
    Ok(whole)
}
