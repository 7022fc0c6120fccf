//! `user`, `role` and `auth`: users, roles and their permissions in the v2 API.

use cli::exit::{ERROR, Exit};
use cli::{Command, Invocation, Repeated, TypedFlag, print};
use ctl_common::print::json_string;
use ctl_common::terminal;
use http::{Method, StatusCode};
use serde_json::Value;

use crate::client::cluster::{Cluster, RequestError};
use crate::client::request::{JSON, Request, canonical, escape_segment};
use crate::exit::{fail, plain_error, with_cluster};
use crate::global_flags::name_and_password;

const PATH: &str = "/v2/auth";
const NEW_PASSWORD: &str = "New password: ";

cli::flags! {
    pub GRANT_FLAGS:
    ROLE_NAMES: Repeated = "roles", "", "name of a role; can be repeated";
}

cli::flags! {
    /// `rw` is the same as `readwrite`.
    pub PERMISSION_FLAGS:
    KEY_PATH: String = "path", "", "key, or prefix followed by '*'";
    READ: bool = "read", "false", "read permission";
    WRITE: bool = "write", "false", "write permission";
    READWRITE: bool = "readwrite", "false", "read and write permission, also --rw";
    RW: bool = "rw", "false", "", hidden();
}

pub const USER: Command = Command {
    name: "user",
    short: "manage users",
    subcommands: &[
        Command {
            name: "add",
            args_usage: "<user>",
            short: "create a user, given as name or name:password",
            run: Some(user_add),
            ..Command::DEFAULT
        },
        Command {
            name: "get",
            args_usage: "<user>",
            short: "show the roles of a user",
            run: Some(user_get),
            ..Command::DEFAULT
        },
        Command {
            name: "list",
            short: "show all users",
            run: Some(|invocation| list(invocation, "users", "user")),
            ..Command::DEFAULT
        },
        Command {
            name: "remove",
            args_usage: "<user>",
            short: "remove a user",
            run: Some(|invocation| remove(invocation, &USERS)),
            ..Command::DEFAULT
        },
        Command {
            name: "grant",
            args_usage: "<user>",
            short: "grant roles to a user",
            flags: GRANT_FLAGS,
            run: Some(|invocation| user_change(invocation, "grant")),
            ..Command::DEFAULT
        },
        Command {
            name: "revoke",
            args_usage: "<user>",
            short: "revoke roles from a user",
            flags: GRANT_FLAGS,
            run: Some(|invocation| user_change(invocation, "revoke")),
            ..Command::DEFAULT
        },
        Command {
            name: "passwd",
            args_usage: "<user>",
            short: "change the password of a user",
            run: Some(passwd),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

pub const ROLE: Command = Command {
    name: "role",
    short: "manage roles",
    subcommands: &[
        Command { name: "add", args_usage: "<role>", short: "create a role", run: Some(role_add), ..Command::DEFAULT },
        Command {
            name: "get",
            args_usage: "<role>",
            short: "show the permissions of a role",
            run: Some(role_get),
            ..Command::DEFAULT
        },
        Command {
            name: "list",
            short: "show all roles",
            run: Some(|invocation| list(invocation, "roles", "role")),
            ..Command::DEFAULT
        },
        Command {
            name: "remove",
            args_usage: "<role>",
            short: "remove a role",
            run: Some(|invocation| remove(invocation, &ROLES)),
            ..Command::DEFAULT
        },
        Command {
            name: "grant",
            args_usage: "<role>",
            short: "grant a role permissions on a path",
            flags: PERMISSION_FLAGS,
            run: Some(|invocation| role_change(invocation, "grant")),
            ..Command::DEFAULT
        },
        Command {
            name: "revoke",
            args_usage: "<role>",
            short: "revoke permissions on a path from a role",
            flags: PERMISSION_FLAGS,
            run: Some(|invocation| role_change(invocation, "revoke")),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

pub const AUTH: Command = Command {
    name: "auth",
    short: "enable or disable authentication",
    subcommands: &[
        Command {
            name: "enable",
            short: "enable authentication",
            run: Some(|invocation| set_enabled(invocation, true)),
            ..Command::DEFAULT
        },
        Command {
            name: "disable",
            short: "disable authentication",
            run: Some(|invocation| set_enabled(invocation, false)),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

/// The differences between users and roles.
struct Resource {
    collection: &'static str,
    title: &'static str,
    missing: &'static str,
}

const USERS: Resource = Resource { collection: "users", title: "User", missing: "Please provide a username" };
const ROLES: Resource = Resource { collection: "roles", title: "Role", missing: "Please provide a role name" };

impl Resource {
    /// The only argument.
    fn name(&self, invocation: &Invocation) -> Result<String, Exit> {
        if invocation.args.len() == 1 { invocation.name(0) } else { Err(fail(ERROR, self.missing)) }
    }

    fn path(&self, name: &str) -> String {
        format!("{PATH}/{}/{}", self.collection, escape_segment(name)).trim_end_matches('/').to_owned()
    }
}

/// Sends a request. Returns the status (200 or 201) and the body, or the error message of the server.
async fn send(cluster: &mut Cluster, request: &Request) -> Result<(StatusCode, Value), RequestError> {
    let response = cluster.send(request).await?;
    if !matches!(response.status, StatusCode::OK | StatusCode::CREATED) {
        return Err(response.message());
    }
    let value = if response.body.is_empty() { Value::Null } else { response.json()? };
    Ok((response.status, value))
}

/// Like [`with_cluster`], but `--debug` prints the endpoints a second time.
fn with_auth_cluster(
    invocation: &Invocation,
    work: impl AsyncFnOnce(&mut Cluster) -> Result<(), Exit>,
) -> Result<(), Exit> {
    with_cluster(invocation, async |cluster| {
        cluster.debug_endpoints();
        work(cluster).await
    })
}

fn no_arguments(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.is_empty() { Ok(()) } else { Err(fail(ERROR, "No arguments accepted")) }
}

fn texts(value: &Value) -> Vec<&str> {
    value.as_array().map(|items| items.iter().filter_map(Value::as_str).collect()).unwrap_or_default()
}

fn json_list(items: &[String]) -> String {
    format!("[{}]", items.iter().map(|item| json_string(item)).collect::<Vec<_>>().join(","))
}

fn list(invocation: &Invocation, collection: &str, name: &str) -> Result<(), Exit> {
    no_arguments(invocation)?;
    with_auth_cluster(invocation, async |cluster| {
        let request = Request { content_type: Some(JSON), ..Request::get(format!("{PATH}/{collection}")) };
        let response = cluster.send(&request).await.map_err(plain_error)?;
        if response.status != StatusCode::OK {
            // For roles, etcd's tool only prints the status.
            let refusal = if collection == "roles" { response.expect(&[StatusCode::OK]).err() } else { None };
            return Err(plain_error(refusal.unwrap_or_else(|| response.message())));
        }
        let value = response.json().map_err(plain_error)?;
        let all = value[collection].as_array().map(Vec::as_slice).unwrap_or_default();
        print(&all.iter().filter_map(|one| one[name].as_str()).map(|name| format!("{name}\n")).collect::<String>())
    })
}

fn remove(invocation: &Invocation, resource: &'static Resource) -> Result<(), Exit> {
    let name = resource.name(invocation)?;
    with_auth_cluster(invocation, async |cluster| {
        send(cluster, &Request::new(Method::DELETE, resource.path(&name))).await.map_err(plain_error)?;
        print(&format!("{} {name} removed\n", resource.title))
    })
}

fn user_json(name: &str, more: &str) -> String {
    format!("{{\"user\":{}{more}}}", json_string(name))
}

fn user_add(invocation: &Invocation) -> Result<(), Exit> {
    let given = USERS.name(invocation)?;
    with_auth_cluster(invocation, async |cluster| {
        let (name, password) = name_and_password(&given, NEW_PASSWORD)?;
        let body = user_json(&name, &format!(",\"password\":{},\"roles\":null", json_string(&password)));
        let request = Request::new(Method::PUT, USERS.path(&name)).with_json(body);
        send(cluster, &request).await.map_err(plain_error)?;
        print(&format!("User {name} created\n"))
    })
}

fn passwd(invocation: &Invocation) -> Result<(), Exit> {
    let name = USERS.name(invocation)?;
    with_auth_cluster(invocation, async |cluster| {
        let password = terminal::read_password(NEW_PASSWORD)?;
        let body = user_json(&name, &format!(",\"password\":{},\"roles\":null", json_string(&password)));
        let request = Request::new(Method::PUT, USERS.path(&name)).with_json(body);
        if send(cluster, &request).await.map_err(plain_error)?.0 == StatusCode::CREATED {
            return Err(fail(ERROR, format!("User {name} did not exist and has been created")));
        }
        print("Password updated\n")
    })
}

fn user_get(invocation: &Invocation) -> Result<(), Exit> {
    let name = USERS.name(invocation)?;
    with_auth_cluster(invocation, async |cluster| {
        let (_, user) = send(cluster, &Request::get(USERS.path(&name))).await.map_err(plain_error)?;
        let roles = user["roles"].as_array().map(Vec::as_slice).unwrap_or_default();
        let names: Vec<&str> = roles.iter().filter_map(|role| role["role"].as_str().or(role.as_str())).collect();
        // As in etcd, a space for each role comes first, because scripts split the line at spaces.
        let blanks = " ".repeat(names.len());
        print(&format!("User: {name}\nRoles: {blanks}{}\n", names.join(" ")))
    })
}

fn user_change(invocation: &Invocation, change: &str) -> Result<(), Exit> {
    let roles = invocation.flags.get(ROLE_NAMES);
    if roles.is_empty() {
        return Err(fail(ERROR, "No roles specified; please use `--roles`"));
    }
    let name = USERS.name(invocation)?;
    with_auth_cluster(invocation, async |cluster| {
        let body = user_json(&name, &format!(",\"roles\":null,\"{change}\":{}", json_list(roles)));
        let request = Request::new(Method::PUT, USERS.path(&name)).with_json(body);
        send(cluster, &request).await.map_err(plain_error)?;
        print(&format!("User {name} updated\n"))
    })
}

/// The JSON of a role without permissions, followed by the fields in `more`.
fn role_json(name: &str, more: &str) -> String {
    format!("{{\"role\":{},\"permissions\":{{\"kv\":{{\"read\":null,\"write\":null}}}}{more}}}", json_string(name))
}

fn role_add(invocation: &Invocation) -> Result<(), Exit> {
    let name = ROLES.name(invocation)?;
    with_auth_cluster(invocation, async |cluster| {
        if send(cluster, &Request::get(ROLES.path(&name))).await.is_ok() {
            return Err(fail(ERROR, format!("Role {name} already exists")));
        }
        let request = Request::new(Method::PUT, ROLES.path(&name)).with_json(role_json(&name, ""));
        send(cluster, &request).await.map_err(plain_error)?;
        print(&format!("Role {name} created\n"))
    })
}

fn role_get(invocation: &Invocation) -> Result<(), Exit> {
    let name = ROLES.name(invocation)?;
    with_auth_cluster(invocation, async |cluster| {
        let (_, role) = send(cluster, &Request::get(ROLES.path(&name))).await.map_err(plain_error)?;
        let kv = &role["permissions"]["kv"];
        let lines = |right: &str| texts(&kv[right]).iter().map(|path| format!("\t{path}\n")).collect::<String>();
        print(&format!("Role: {name}\nKV Read:\n{}KV Write:\n{}", lines("read"), lines("write")))
    })
}

/// The paths to grant or revoke, as JSON: for reading and for writing.
fn permission_change(invocation: &Invocation) -> Result<[String; 2], Exit> {
    let path = invocation.flags.get(KEY_PATH);
    if path.is_empty() {
        return Err(fail(ERROR, "No path specified; please use `--path`"));
    }
    let canonical = canonical(path);
    if canonical != path {
        return Err(fail(ERROR, format!("Not canonical path; please use `--path={canonical}`")));
    }
    let given = |typed: TypedFlag<bool>| invocation.flags.get(typed);
    let list = json_list(&[path.to_owned()]);
    let none = "null".to_owned();
    match (given(READ), given(WRITE), given(READWRITE) || given(RW)) {
        (true, false, false) => Ok([list, none]),
        (false, true, false) => Ok([none, list]),
        (false, false, true) => Ok([list.clone(), list]),
        _ => Err(fail(ERROR, "Please specify exactly one of --read, --write or --readwrite")),
    }
}

fn role_change(invocation: &Invocation, change: &str) -> Result<(), Exit> {
    let [read, write] = permission_change(invocation)?;
    let name = ROLES.name(invocation)?;
    with_auth_cluster(invocation, async |cluster| {
        let (_, before) = send(cluster, &Request::get(ROLES.path(&name))).await.map_err(plain_error)?;
        let body = role_json(&name, &format!(",\"{change}\":{{\"kv\":{{\"read\":{read},\"write\":{write}}}}}"));
        let request = Request::new(Method::PUT, ROLES.path(&name)).with_json(body);
        let (_, after) = send(cluster, &request).await.map_err(plain_error)?;
        if before == after {
            print(&format!("Role unchanged; already {}", if change == "grant" { "granted" } else { "revoked" }))?;
        }
        print(&format!("Role {name} updated\n"))
    })
}

fn set_enabled(invocation: &Invocation, on: bool) -> Result<(), Exit> {
    no_arguments(invocation)?;
    let (method, text) = if on { (Method::PUT, "Enabled") } else { (Method::DELETE, "Disabled") };
    with_auth_cluster(invocation, async |cluster| {
        send(cluster, &Request::new(method, format!("{PATH}/enable"))).await.map_err(plain_error)?;
        print(&format!("Authentication {text}\n"))
    })
}
