//! `role`: manages roles and their permissions.

use bytes::Bytes;
use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs};
use client::concurrency::prefix_end;
use client::methods;
use ctl_common::print::AuthOutput;
use proto::authpb::Permission;
use proto::authpb::permission::Type;
use proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthRoleRevokePermissionRequest,
};

use super::show;
use crate::context;

/// As a key, the smallest one; as a range end, no limit.
const ZERO: &[u8] = b"\0";

cli::flags! {
    RANGES:
    PREFIX: bool = "prefix", "false", "permission for all keys with this prefix";
    FROM_KEY: bool = "from-key", "false", "permission for all keys greater than or equal to this one";
}

pub const COMMAND: Command = Command {
    name: "role",
    short: "Manages roles",
    subcommands: &[
        Command {
            name: "add",
            args_usage: "<role name>",
            short: "Creates a role",
            example: "  @NAME@ role add reader",
            run: Some(add),
            ..Command::DEFAULT
        },
        Command {
            name: "delete",
            args_usage: "<role name>",
            short: "Deletes a role",
            example: "  @NAME@ role delete reader",
            run: Some(delete),
            ..Command::DEFAULT
        },
        Command {
            name: "get",
            args_usage: "<role name>",
            short: "Shows the permissions of a role",
            example: "  @NAME@ role get reader",
            run: Some(get),
            ..Command::DEFAULT
        },
        Command { name: "list", short: "Lists all roles", run: Some(list), ..Command::DEFAULT },
        Command {
            name: "grant-permission",
            args_usage: "[options] <role name> <permission type> <key> [endkey]",
            short: "Grants a role the permission to read or write keys",
            example: concat!(
                "  @NAME@ role grant-permission reader read --prefix app/\n",
                "  @NAME@ role grant-permission writer readwrite app/a app/m",
            ),
            flags: RANGES,
            args: PositionalArgs::AtMost(4),
            run: Some(grant_permission),
            ..Command::DEFAULT
        },
        Command {
            name: "revoke-permission",
            args_usage: "<role name> <key> [endkey]",
            short: "Revokes a permission from a role",
            example: "  @NAME@ role revoke-permission reader app/ --prefix",
            flags: RANGES,
            args: PositionalArgs::AtMost(3),
            run: Some(revoke_permission),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

/// The only argument of most of these commands.
fn role_name(invocation: &Invocation, command: &str) -> Result<String, Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args(format!("role {command} command requires role name as its argument")));
    }
    invocation.name(0)
}

fn add(invocation: &Invocation) -> Result<(), Exit> {
    let name = role_name(invocation, "add")?;
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.timed_client().call(&methods::ROLE_ADD, AuthRoleAddRequest { name: name.clone() }).await?;
        show(ctx, &AuthOutput::changed(&response.header, &response, format!("Role {name} created")))
    })
}

fn delete(invocation: &Invocation) -> Result<(), Exit> {
    let role = role_name(invocation, "delete")?;
    context::run_with_login(invocation, async |ctx| {
        let response =
            ctx.timed_client().call(&methods::ROLE_DELETE, AuthRoleDeleteRequest { role: role.clone() }).await?;
        show(ctx, &AuthOutput::changed(&response.header, &response, format!("Role {role} deleted")))
    })
}

fn get(invocation: &Invocation) -> Result<(), Exit> {
    let role = role_name(invocation, "get")?;
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.timed_client().call(&methods::ROLE_GET, AuthRoleGetRequest { role: role.clone() }).await?;
        show(ctx, &AuthOutput::Role(&role, &response))
    })
}

fn list(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("role list command requires no arguments"));
    }
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.timed_client().call(&methods::ROLE_LIST, AuthRoleListRequest {}).await?;
        show(ctx, &AuthOutput::Roles(&response))
    })
}

fn grant_permission(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() < 3 {
        let text = "role grant command requires role name, permission type, and key [endkey] as its argument";
        return Err(Exit::bad_args(text));
    }
    let (name, perm_type) = (invocation.name(0)?, permission_type(&invocation.text(1))?);
    let (key, range_end) = keys(invocation, &invocation.args[2..])?;
    context::run_with_login(invocation, async |ctx| {
        let perm = Some(Permission { perm_type: perm_type.into(), key, range_end });
        let request = AuthRoleGrantPermissionRequest { name: name.clone(), perm };
        let response = ctx.timed_client().call(&methods::ROLE_GRANT_PERMISSION, request).await?;
        show(ctx, &AuthOutput::changed(&response.header, &response, format!("Role {name} updated")))
    })
}

fn permission_type(name: &str) -> Result<Type, Exit> {
    Type::from_str_name(&name.to_uppercase()).ok_or_else(|| Exit::bad_args(format!("invalid permission type: {name}")))
}

fn revoke_permission(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() < 2 {
        let text = "role revoke-permission command requires role name and key [endkey] as its argument";
        return Err(Exit::bad_args(text));
    }
    let role = invocation.name(0)?;
    let (key, range_end) = keys(invocation, &invocation.args[1..])?;
    context::run_with_login(invocation, async |ctx| {
        let given = String::from_utf8_lossy(&invocation.args[1]).into_owned();
        let what = match range_end.as_ref() {
            b"" => format!("key {given}"),
            ZERO => format!("range [{given}, <open ended>"),
            end => format!("range [{given}, {})", String::from_utf8_lossy(end)),
        };
        let request = AuthRoleRevokePermissionRequest { role: role.clone(), key, range_end };
        let response = ctx.timed_client().call(&methods::ROLE_REVOKE_PERMISSION, request).await?;
        let line = format!("Permission of {what} is revoked from role {role}");
        show(ctx, &AuthOutput::changed(&response.header, &response, line))
    })
}

/// The key and the range end of a permission. An empty key means the smallest one.
fn keys(invocation: &Invocation, args: &[Vec<u8>]) -> Result<(Bytes, Bytes), Exit> {
    let (prefix, from_key) = (invocation.flags.get(PREFIX), invocation.flags.get(FROM_KEY));
    let key = args[0].clone();
    let end = match args.get(1) {
        Some(_) if prefix => {
            return Err(Exit::bad_args("unexpected endkey argument with --prefix flag"));
        }
        Some(_) if from_key => {
            return Err(Exit::bad_args("unexpected endkey argument with --from-key flag"));
        }
        _ if prefix && from_key => {
            return Err(Exit::bad_args("--from-key and --prefix flags are mutually exclusive"));
        }
        _ if from_key || prefix && key.is_empty() => ZERO.to_vec(),
        _ if prefix => prefix_end(&key).to_vec(),
        Some(end) => end.clone(),
        None => Vec::new(),
    };
    let key = if key.is_empty() { ZERO.to_vec() } else { key };
    Ok((key.into(), end.into()))
}
