//! The commands on keys and directories.

use std::io::Read;

use cli::exit::{ERROR, Exit};
use cli::{Command, Invocation, PositionalArgs, TypedFlag, print};
use http::Method;

use crate::client::cluster::{Cluster, RequestError};
use crate::client::node::{KeyResponse, Node};
use crate::client::request::Request;
use crate::exit::{SERVER_ERROR, fail, server_error, usage_error, with_cluster};
use crate::global_flags::OUTPUT;

pub const TTL: TypedFlag<i64> = TypedFlag::new("ttl", "0", "time to live in seconds (0 means no limit)");
const RECURSIVE: TypedFlag<bool> =
    TypedFlag::new("recursive", "false", "remove a directory and everything below it").short('r');
const SORT: TypedFlag<bool> = TypedFlag::new("sort", "false", "sort by key");
const QUORUM: TypedFlag<bool> = TypedFlag::new("quorum", "false", "require a quorum for the read").short('q');
const DASHES: &str = "Without a value argument, the value is read from standard input. Put '--' before keys and values \
                      that begin with dashes.";

cli::flags! {
    MK_FLAGS:
    IN_ORDER: bool = "in-order", "false", "create a key below <key>, with an increasing number as its name";
    TTL;
}

pub const MK: Command = Command {
    name: "mk",
    args_usage: "<key> <value>",
    short: "create a key that does not exist yet",
    long: DASHES,
    flags: MK_FLAGS,
    args: PositionalArgs::AtMost(2),
    run: Some(mk),
    ..Command::DEFAULT
};
pub const MKDIR: Command = Command {
    name: "mkdir",
    args_usage: "<key>",
    short: "create a directory that does not exist yet",
    flags: &[TTL.flag],
    args: PositionalArgs::AtMost(1),
    run: Some(|invocation| directory(invocation, &[("dir", b"true"), ("prevExist", b"false")])),
    ..Command::DEFAULT
};
cli::flags! {
    RM_FLAGS:
    DIR: bool = "dir", "false", "also remove an empty directory";
    RECURSIVE;
    WITH_VALUE: String = "with-value", "", "only if the key has this value";
    WITH_INDEX: i64 = "with-index", "0", "only if the key has this modified index";
}

pub const RM: Command = Command {
    name: "rm",
    args_usage: "<key>",
    short: "remove a key or a directory",
    flags: RM_FLAGS,
    args: PositionalArgs::AtMost(1),
    run: Some(rm),
    ..Command::DEFAULT
};
pub const RMDIR: Command = Command {
    name: "rmdir",
    args_usage: "<key>",
    short: "remove an empty directory or a key",
    args: PositionalArgs::AtMost(1),
    run: Some(|invocation| remove(invocation, &[("dir", b"true")])),
    ..Command::DEFAULT
};
pub const GET: Command = Command {
    name: "get",
    args_usage: "<key>",
    short: "show the value of a key",
    flags: &[SORT.flag, QUORUM.flag],
    args: PositionalArgs::AtMost(1),
    run: Some(get),
    ..Command::DEFAULT
};
cli::flags! {
    LS_FLAGS:
    SORT;
    RECURSIVE.with_help("also list everything below it");
    SLASH: bool = "p", "false", "append a slash to directories";
    QUORUM;
}

pub const LS: Command = Command {
    name: "ls",
    args_usage: "[key]",
    short: "list a directory",
    flags: LS_FLAGS,
    args: PositionalArgs::AtMost(1),
    run: Some(ls),
    ..Command::DEFAULT
};
cli::flags! {
    pub SET_FLAGS:
    TTL;
    SWAP_WITH_VALUE: String = "swap-with-value", "", "only if the key has this value";
    SWAP_WITH_INDEX: i64 = "swap-with-index", "0", "only if the key has this modified index";
}

pub const SET: Command = Command {
    name: "set",
    args_usage: "<key> <value>",
    short: "set the value of a key",
    long: DASHES,
    flags: SET_FLAGS,
    args: PositionalArgs::AtMost(2),
    run: Some(set),
    ..Command::DEFAULT
};
pub const SETDIR: Command = Command {
    name: "setdir",
    args_usage: "<key>",
    short: "create a directory",
    flags: &[TTL.flag],
    args: PositionalArgs::AtMost(1),
    run: Some(|invocation| directory(invocation, &[("dir", b"true")])),
    ..Command::DEFAULT
};
pub const UPDATE: Command = Command {
    name: "update",
    args_usage: "<key> <value>",
    short: "set the value of an existing key",
    long: DASHES,
    flags: &[TTL.flag],
    args: PositionalArgs::AtMost(2),
    run: Some(|invocation| put(invocation, &[("prevExist", b"true")])),
    ..Command::DEFAULT
};
pub const UPDATEDIR: Command = Command {
    name: "updatedir",
    args_usage: "<key>",
    short: "change the time to live of a directory",
    flags: &[TTL.flag],
    args: PositionalArgs::AtMost(1),
    run: Some(|invocation| directory(invocation, &[("dir", b"true"), ("prevExist", b"true")])),
    ..Command::DEFAULT
};

type Pairs<'a> = [(&'a str, &'a [u8])];

/// The first argument, which every command but `ls` requires.
pub fn key(invocation: &Invocation) -> Result<&str, Exit> {
    key_text(invocation.args.first().ok_or_else(|| usage_error("key required"))?)
}

pub fn key_text(key: &[u8]) -> Result<&str, Exit> {
    str::from_utf8(key).map_err(|_| usage_error("a key must be UTF-8"))
}

/// The value: the second argument, or all of standard input.
fn value(invocation: &Invocation) -> Result<Vec<u8>, Exit> {
    if let Some(value) = invocation.args.get(1) {
        return Ok(value.clone());
    }
    let mut value = Vec::new();
    let read = std::io::stdin().lock().read_to_end(&mut value);
    if read.is_err() || value.is_empty() { Err(usage_error("value required")) } else { Ok(value) }
}

/// Sends a request on a key.
async fn send(cluster: &mut Cluster, request: &Request) -> Result<KeyResponse, Exit> {
    let response = cluster.send(request).await.and_then(|response| KeyResponse::parse(&response));
    response.map_err(|error: RequestError| server_error(SERVER_ERROR, &error))
}

fn bool_text(value: bool) -> &'static [u8] {
    if value { b"true" } else { b"false" }
}

async fn read(invocation: &Invocation, cluster: &mut Cluster, key: &str, recursive: bool) -> Result<KeyResponse, Exit> {
    let (quorum, sorted) = (bool_text(invocation.flags.get(QUORUM)), bool_text(invocation.flags.get(SORT)));
    let parameters = [("quorum", quorum), ("recursive", bool_text(recursive)), ("sorted", sorted)];
    send(cluster, &Request::for_key(Method::GET, key, &parameters, &[])).await
}

fn get(invocation: &Invocation) -> Result<(), Exit> {
    let key = key(invocation)?;
    with_cluster(invocation, async |cluster| {
        let response = read(invocation, cluster, key, false).await?;
        if response.node.dir {
            return Err(fail(ERROR, format!("{}: is a directory", response.node.key)));
        }
        response.print(invocation.flags.get(OUTPUT))
    })
}

fn ls(invocation: &Invocation) -> Result<(), Exit> {
    let key = if invocation.args.is_empty() { "/" } else { key(invocation)? };
    with_cluster(invocation, async |cluster| {
        let response = read(invocation, cluster, key, invocation.flags.get(RECURSIVE)).await?;
        if invocation.flags.get(OUTPUT) != "simple" {
            return response.print(invocation.flags.get(OUTPUT));
        }
        let mut lines = String::new();
        match &response.node {
            node if node.dir => list(node, if invocation.flags.get(SLASH) { "/" } else { "" }, &mut lines),
            file => lines = format!("{}\n", file.key),
        }
        print(&lines)
    })
}

/// Lists everything below a directory, one line each. The names of directories end with `mark`.
fn list(directory: &Node, mark: &str, lines: &mut String) {
    for node in directory.nodes.iter().flatten() {
        lines.push_str(&format!("{}{}\n", node.key, if node.dir { mark } else { "" }));
        list(node, mark, lines);
    }
}

/// The form of a change: the time to live, if there is one, and the value.
fn form<'a>(ttl: &'a str, value: Option<&'a [u8]>) -> Vec<(&'a str, &'a [u8])> {
    let ttl = (!ttl.is_empty()).then_some(("ttl", ttl.as_bytes()));
    ttl.into_iter().chain(value.map(|value| ("value", value))).collect()
}

/// The time to live; empty if there is none.
fn ttl(invocation: &Invocation) -> String {
    let ttl = invocation.flags.get(TTL);
    if ttl > 0 { ttl.to_string() } else { String::new() }
}

fn set(invocation: &Invocation) -> Result<(), Exit> {
    let index = index_text(invocation.flags.get(SWAP_WITH_INDEX));
    put(invocation, &conditions(&index, expected_value(invocation, SWAP_WITH_VALUE)?))
}

/// The value that a key must have; empty for any. An empty flag must not turn a conditional change into a plain one.
fn expected_value(invocation: &Invocation, typed: TypedFlag<String>) -> Result<&str, Exit> {
    match invocation.flags.get(typed) {
        "" if invocation.flags.is_given(typed) => Err(usage_error(&format!("--{} cannot be empty", typed.flag.name))),
        value => Ok(value),
    }
}

/// An index as an unsigned number, like in etcd; empty if it is 0.
fn index_text(index: i64) -> String {
    if index == 0 { String::new() } else { index.cast_unsigned().to_string() }
}

fn conditions<'a>(index: &'a str, value: &'a str) -> Vec<(&'a str, &'a [u8])> {
    let both = [("prevIndex", index.as_bytes()), ("prevValue", value.as_bytes())];
    both.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

fn put(invocation: &Invocation, parameters: &Pairs<'_>) -> Result<(), Exit> {
    write(invocation, Method::PUT, parameters)
}

fn mk(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.flags.get(IN_ORDER) {
        write(invocation, Method::POST, &[])
    } else {
        put(invocation, &[("prevExist", b"false")])
    }
}

/// Whether the request fails if the key exists, so that it must not be repeated.
fn must_create(parameters: &Pairs<'_>) -> bool {
    parameters.contains(&("prevExist", b"false"))
}

fn write(invocation: &Invocation, method: Method, parameters: &Pairs<'_>) -> Result<(), Exit> {
    let key = key(invocation)?;
    with_cluster(invocation, async |cluster| {
        let (ttl, value) = (ttl(invocation), value(invocation)?);
        let request = Request::for_key(method.clone(), key, parameters, &form(&ttl, Some(&value)));
        send(cluster, &Request { send_once: must_create(parameters), ..request })
            .await?
            .print(invocation.flags.get(OUTPUT))
    })
}

fn directory(invocation: &Invocation, parameters: &Pairs<'_>) -> Result<(), Exit> {
    let key = key(invocation)?;
    with_cluster(invocation, async |cluster| {
        let ttl = ttl(invocation);
        let request = Request::for_key(Method::PUT, key, parameters, &form(&ttl, None));
        let response = send(cluster, &Request { send_once: must_create(parameters), ..request }).await?;
        print_unless_directory(invocation, &response, true)
    })
}

fn rm(invocation: &Invocation) -> Result<(), Exit> {
    let flags = &invocation.flags;
    let is_given = |typed: TypedFlag<bool>, name: &'static str| flags.get(typed).then_some((name, &b"true"[..]));
    let index = index_text(invocation.flags.get(WITH_INDEX));
    let mut parameters: Vec<(&str, &[u8])> = is_given(DIR, "dir").into_iter().collect();
    parameters.extend(conditions(&index, expected_value(invocation, WITH_VALUE)?));
    parameters.extend(is_given(RECURSIVE, "recursive"));
    remove(invocation, &parameters)
}

fn remove(invocation: &Invocation, parameters: &Pairs<'_>) -> Result<(), Exit> {
    let key = key(invocation)?;
    with_cluster(invocation, async |cluster| {
        let request = Request { send_once: true, ..Request::for_key(Method::DELETE, key, parameters, &[]) };
        let response = send(cluster, &request).await?;
        print_unless_directory(invocation, &response, response.node.dir)
    })
}

/// Prints the response, except for directories in the simple format.
fn print_unless_directory(invocation: &Invocation, response: &KeyResponse, is_directory: bool) -> Result<(), Exit> {
    let format = invocation.flags.get(OUTPUT);
    if is_directory && format == "simple" { Ok(()) } else { response.print(format) }
}
