//! `limit`: sets, lists and removes the keys under `/quorate/limits/`. The server validates their values.

use bytes::Bytes;
use cli::exit::Exit;
use cli::{Command, Flag, Invocation, Values};
use client::{Client, Code, methods};
use ctl_common::key_range;
use ctl_common::print::{Limit, Output};
use proto::etcdserverpb::compare::TargetUnion;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, PutResponse, RangeRequest, TxnRequest};
use proto::keys::{equals, operation};
use proto::mvccpb::KeyValue;
use proto::quoratepb::UsageRequest;
use serde_json::{Map, Number, Value};

use crate::context;

const FOLDER: &str = "/quorate/limits/";
/// The value of a flag that removes its field. An empty value doesn't, since that is what an unset variable gives.
const NONE: &str = "none";

/// What a limit applies to.
struct Kind {
    name: &'static str,
    /// Below [`FOLDER`].
    folder: &'static str,
    /// With `_` for `-`, their names are the fields of the value.
    flags: &'static [Flag],
}

const USER: Kind = Kind { name: "user", folder: "users/", flags: USER_FLAGS };
const PREFIX: Kind = Kind { name: "prefix", folder: "prefixes/", flags: RATE_FLAGS };
const QUOTA: Kind = Kind { name: "quota", folder: "quotas/", flags: QUOTA_FLAGS };
const KINDS: [&Kind; 3] = [&USER, &PREFIX, &QUOTA];

cli::flags! {
    RATE_FLAGS:
    READS_PER_SECOND: String = "reads-per-second", "", "reads per second on each member";
    WRITES_PER_SECOND: String = "writes-per-second", "", "writes per second on each member";
    READ_BYTES_PER_SECOND: String = "read-bytes-per-second", "", "bytes read per second on each member, such as 10MiB";
    WRITE_BYTES_PER_SECOND: String = "write-bytes-per-second", "",
        "bytes written per second on each member, such as 1MB";
    CONCURRENT_REQUESTS: String = "concurrent-requests", "", "requests in progress on each member";
    WHEN_EXCEEDED: String = "when-exceeded", "",
        "'wait' or 'refuse' (default: the members' --overload-action)";
}

cli::flags! {
    USER_FLAGS:
    READS_PER_SECOND;
    WRITES_PER_SECOND;
    READ_BYTES_PER_SECOND;
    WRITE_BYTES_PER_SECOND;
    CONCURRENT_REQUESTS;
    WHEN_EXCEEDED;
    CONNECTIONS: String = "connections", "", "connections to each member";
    WATCHERS: String = "watchers", "", "watchers on each member";
    LEASES: String = "leases", "", "leases granted through each member";
}

cli::flags! {
    QUOTA_FLAGS:
    KEYS: String = "keys", "", "maximum number of keys";
    BYTES: String = "bytes", "", "maximum size of the keys and their values, such as 500MB or 1GiB";
}

pub const COMMAND: Command = Command {
    name: "limit",
    short: "Manages quotas, and the limits of users and prefixes",
    subcommands: &[
        SET,
        Command {
            name: "list",
            short: "Lists all limits, and how full each quota is",
            run: Some(list),
            ..Command::DEFAULT
        },
        Command {
            name: "remove",
            args_usage: "<user|prefix|quota> <name>",
            short: "Removes a limit",
            example: "  @NAME@ limit remove quota /team/a/",
            run: Some(remove),
            ..Command::DEFAULT
        },
    ],
    is_addition: true,
    ..Command::DEFAULT
};

const SET: Command = Command {
    name: "set",
    short: "Sets values of a limit, and keeps its other values",
    long: "Sets values of a limit, and keeps its other values. To remove one, give it as 'none'.",
    subcommands: &[
        Command {
            name: USER.name,
            args_usage: "[options] <name>",
            short: "Limits a user, a name in a certificate, or an address; '*' sets the default for each caller",
            example: concat!(
                "  @NAME@ limit set user backup --read-bytes-per-second=10MiB --concurrent-requests=2\n",
                "  @NAME@ limit set user backup --concurrent-requests=none    # keeps the other value",
            ),
            flags: USER.flags,
            run: Some(|invocation| set(invocation, &USER)),
            ..Command::DEFAULT
        },
        Command {
            name: PREFIX.name,
            args_usage: "[options] <prefix>",
            short: "Limits the requests for the keys with a prefix",
            example: "  @NAME@ limit set prefix /registry/events/ --writes-per-second=200",
            flags: PREFIX.flags,
            run: Some(|invocation| set(invocation, &PREFIX)),
            ..Command::DEFAULT
        },
        Command {
            name: QUOTA.name,
            args_usage: "[options] <prefix>",
            short: "Limits the number and the size of the keys with a prefix",
            example: "  @NAME@ limit set quota /team/a/ --keys=10000 --bytes=100MB",
            flags: QUOTA.flags,
            run: Some(|invocation| set(invocation, &QUOTA)),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

impl Kind {
    fn key(&self, name: &[u8]) -> Bytes {
        [FOLDER.as_bytes(), self.folder.as_bytes(), name].concat().into()
    }

    /// The fields of the flags that were given.
    fn fields(&self, flags: &Values) -> Result<Map<String, Value>, Exit> {
        let field = |flag: &Flag| {
            let given = flags.given_text(flag)?;
            let text = given.trim();
            // The server must see what was typed: as a number, `10.000` would arrive as `10.0`.
            let number = text.parse().ok().filter(|number: &Number| number.to_string() == text);
            Some((flag.name.replace('-', "_"), number.map_or_else(|| Value::from(text), Value::Number)))
        };
        let fields: Map<_, _> = self.flags.iter().filter_map(field).collect();
        if fields.is_empty() {
            let names: Vec<_> = self.flags.iter().map(|flag| format!("--{}", flag.name)).collect();
            return Err(Exit::bad_args(format!("limit set {} needs at least one of {}", self.name, names.join(", "))));
        }
        Ok(fields)
    }
}

fn set(invocation: &Invocation, kind: &Kind) -> Result<(), Exit> {
    let [name] = &invocation.args[..] else {
        return Err(Exit::bad_args(format!("limit set {} needs 1 argument", kind.name)));
    };
    if kind.name != USER.name && name.ends_with(b"*") {
        return Err(Exit::bad_args("a prefix is no pattern; leave out the *"));
    }
    let (key, fields) = (kind.key(name), kind.fields(&invocation.flags)?);
    context::run_with_login(invocation, async |ctx| {
        ctx.refuse_namespace(FOLDER.as_bytes()).await?;
        let client = ctx.timed_client();
        // The deadline ends this loop if others keep changing the limit.
        loop {
            let request = RangeRequest { key: key.clone(), ..RangeRequest::default() };
            let old = client.call(&methods::RANGE, request).await?.kvs.pop();
            let value = merge(old.as_ref(), &fields)?;
            let put = PutRequest { key: key.clone(), value, ..PutRequest::default() };
            let is_unchanged = equals(key.clone(), TargetUnion::ModRevision(old.map_or(0, |old| old.mod_revision)));
            let success = vec![operation(Request::RequestPut(put))];
            let request = TxnRequest { compare: vec![is_unchanged], success, failure: Vec::new() };
            let response = client.call(&methods::TXN, request).await?;
            if response.succeeded {
                return ctx.printer.print(&Output::Put(&PutResponse { header: response.header, prev_kv: None }));
            }
        }
    })
}

/// The value of a limit with the given fields changed.
fn merge(old: Option<&KeyValue>, given: &Map<String, Value>) -> Result<Bytes, Exit> {
    let parse = |old: &KeyValue| serde_json::from_str(&usertext::decode_text(&old.value).ok()?).ok();
    let invalid = || Exit::error("the stored limit is not a JSON object; delete it with 'limit remove' first");
    let mut fields: Map<String, Value> = old.map_or_else(|| Some(Map::new()), parse).ok_or_else(invalid)?;
    fields.extend(given.clone());
    fields.retain(|_, value| *value != NONE);
    // A user with an empty limit is exempt from the limit of '*', which nobody must become by accident.
    if fields.is_empty() {
        return Err(Exit::error("the limit would have no value left; to delete it, use 'limit remove'"));
    }
    Ok(Value::Object(fields).to_string().into())
}

fn remove(invocation: &Invocation) -> Result<(), Exit> {
    let wrong = || Exit::bad_args("limit remove needs 2 arguments: user, prefix or quota, and the name");
    let [kind, name] = &invocation.args[..] else { return Err(wrong()) };
    let kind = KINDS.into_iter().find(|known| known.name.as_bytes() == kind).ok_or_else(wrong)?;
    let request = DeleteRangeRequest { key: kind.key(name), ..DeleteRangeRequest::default() };
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.timed_client().call(&methods::DELETE_RANGE, request).await?;
        if response.deleted == 0 {
            return Err(Exit::error(format!("there is no such limit: {} {}", kind.name, gotext::quote_bytes(name))));
        }
        ctx.printer.print(&Output::Delete(&response))
    })
}

fn list(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("limit list command accepts no arguments"));
    }
    let (key, range_end) = key_range::prefix_range(FOLDER.into());
    let request = RangeRequest { key, range_end, ..RangeRequest::default() };
    context::run_with_login(invocation, async |ctx| {
        ctx.refuse_namespace(FOLDER.as_bytes()).await?;
        let mut limits = Vec::new();
        for pair in ctx.timed_client().call(&methods::RANGE, request).await?.kvs {
            limits.push(describe(&ctx.timed_client(), pair).await?);
        }
        ctx.printer.print_limits(&limits)
    })
}

async fn describe(client: &Client, pair: KeyValue) -> Result<Limit, Exit> {
    let Some(kind) = KINDS.into_iter().find(|kind| pair.key.starts_with(&kind.key(b""))) else {
        return Ok(Limit { kind: "unknown", name: pair.key, value: pair.value, usage: None });
    };
    let (name, mut usage) = (pair.key.slice(kind.key(b"").len()..), None);
    if kind.name == QUOTA.name {
        usage = match client.call(&methods::USAGE, UsageRequest { prefix: name.clone(), depth: 0, limit: 0 }).await {
            Ok(response) => response.total,
            // The member runs etcd, or the caller may read the limits but not these keys.
            Err(error) if matches!(error.code(), Code::Unimplemented | Code::PermissionDenied) => None,
            Err(error) => return Err(error.into()),
        };
    }
    Ok(Limit { kind: kind.name, name, value: pair.value, usage })
}
