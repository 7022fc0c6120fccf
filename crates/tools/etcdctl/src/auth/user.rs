//! `user`. A password is read before the deadline begins.

use cli::exit::Exit;
use cli::{Command, Invocation, TypedFlag, print};
use client::methods;
use ctl_common::print::AuthOutput;
use ctl_common::terminal;
use proto::authpb::UserAddOptions;
use proto::etcdserverpb::{
    AuthRoleGetRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
};

use super::{ROOT, show};
use crate::context;

const INTERACTIVE: TypedFlag<bool> =
    TypedFlag::new("interactive", "true", "prompt for the password instead of reading it from stdin");

cli::flags! {
    ADD_FLAGS:
    INTERACTIVE;
    NEW_USER_PASSWORD: String = "new-user-password", "", "password; the argument then contains only the username";
    NO_PASSWORD: bool = "no-password", "false",
        "create a user without a password, for authentication with a certificate; \"NAME:\" does the same";
}

cli::flags! {
    GET_FLAGS:
    DETAIL: bool = "detail", "false", "also show the permissions of the roles";
}

pub const COMMAND: Command = Command {
    name: "user",
    short: "Manages users",
    subcommands: &[
        Command {
            name: "add",
            args_usage: "<user name or user:password> [options]",
            short: "Creates a user",
            example: concat!(
                "  @NAME@ user add ann                            # prompts for the password\n",
                "  @NAME@ user add ann --new-user-password=\"$PASSWORD\"\n",
                "  @NAME@ user add ann --no-password              # authenticates only with a certificate",
            ),
            flags: ADD_FLAGS,
            run: Some(add),
            ..Command::DEFAULT
        },
        Command {
            name: "delete",
            args_usage: "<user name>",
            short: "Deletes a user",
            example: "  @NAME@ user delete alice",
            run: Some(delete),
            ..Command::DEFAULT
        },
        Command {
            name: "get",
            args_usage: "<user name> [options]",
            short: "Shows the roles of a user",
            example: "  @NAME@ user get alice --detail",
            flags: GET_FLAGS,
            run: Some(get),
            ..Command::DEFAULT
        },
        Command { name: "list", short: "Lists all users", run: Some(list), ..Command::DEFAULT },
        Command {
            name: "passwd",
            args_usage: "<user name> [options]",
            short: "Changes the password of a user",
            example: "  @NAME@ user passwd alice",
            flags: &[INTERACTIVE.flag],
            run: Some(passwd),
            ..Command::DEFAULT
        },
        Command {
            name: "grant-role",
            args_usage: "<user name> <role name>",
            short: "Grants a role to a user",
            example: "  @NAME@ user grant-role alice reader",
            run: Some(grant_role),
            ..Command::DEFAULT
        },
        Command {
            name: "revoke-role",
            args_usage: "<user name> <role name>",
            short: "Revokes a role from a user",
            example: "  @NAME@ user revoke-role alice reader",
            run: Some(revoke_role),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

/// The only argument of most of these commands.
fn user_name(invocation: &Invocation, command: &str) -> Result<String, Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args(format!("user {command} command requires user name as its argument")));
    }
    invocation.name(0)
}

fn add(invocation: &Invocation) -> Result<(), Exit> {
    let argument = user_name(invocation, "add")?;
    let (name, password) = match (invocation.flags.get(NEW_USER_PASSWORD), argument.split_once(':')) {
        _ if invocation.flags.get(NO_PASSWORD) => (argument, String::new()),
        ("", Some(("", _))) => return Err(Exit::bad_args("empty user name is not allowed")),
        ("", Some((ROOT, ""))) => {
            return Err(Exit::bad_args("empty password for root; give one, or use --no-password for a certificate"));
        }
        ("", Some((name, password))) => (name.to_owned(), password.to_owned()),
        ("", None) => {
            let password = new_password(invocation, &argument)?;
            (argument, password)
        }
        (password, _) => (argument, password.to_owned()),
    };
    context::run_with_login(invocation, async |ctx| {
        // `NAME:` means --no-password. etcd would let anybody log in as that user.
        let options = Some(UserAddOptions { no_password: password.is_empty() });
        let request = AuthUserAddRequest { name: name.clone(), password, options, ..AuthUserAddRequest::default() };
        let response = ctx.timed_client().call(&methods::USER_ADD, request).await?;
        show(ctx, &AuthOutput::changed(&response.header, &response, format!("User {name} created")))
    })
}

/// Reads a new password: from the terminal, with confirmation, or the first line of standard input.
fn new_password(invocation: &Invocation, user: &str) -> Result<String, Exit> {
    if !invocation.flags.get(INTERACTIVE) {
        let password = terminal::read_piped_password()?;
        if password.is_empty() {
            return Err(Exit::bad_args("empty password on standard input"));
        }
        return Ok(password);
    }
    let password = terminal::read_password(&format!("Password of {user}: "))?;
    if password.is_empty() {
        return Err(Exit::bad_args("empty password"));
    }
    if terminal::read_password(&format!("Type password of {user} again for confirmation: "))? != password {
        return Err(Exit::bad_args("given passwords are different"));
    }
    Ok(password)
}

fn delete(invocation: &Invocation) -> Result<(), Exit> {
    let name = user_name(invocation, "delete")?;
    context::run_with_login(invocation, async |ctx| {
        let response =
            ctx.timed_client().call(&methods::USER_DELETE, AuthUserDeleteRequest { name: name.clone() }).await?;
        show(ctx, &AuthOutput::changed(&response.header, &response, format!("User {name} deleted")))
    })
}

fn get(invocation: &Invocation) -> Result<(), Exit> {
    let name = user_name(invocation, "get")?;
    context::run_with_login(invocation, async |ctx| {
        let client = ctx.timed_client();
        let response = client.call(&methods::USER_GET, AuthUserGetRequest { name: name.clone() }).await?;
        if !invocation.flags.get(DETAIL) {
            return show(ctx, &AuthOutput::User(&name, &response));
        }
        print(&format!("User: {name}\n"))?;
        for role in &response.roles {
            print("\n")?;
            let response = client.call(&methods::ROLE_GET, AuthRoleGetRequest { role: role.clone() }).await?;
            show(ctx, &AuthOutput::Role(role, &response))?;
        }
        Ok(())
    })
}

fn list(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("user list command requires no arguments"));
    }
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.timed_client().call(&methods::USER_LIST, AuthUserListRequest {}).await?;
        show(ctx, &AuthOutput::Users(&response))
    })
}

fn passwd(invocation: &Invocation) -> Result<(), Exit> {
    let name = user_name(invocation, "passwd")?;
    let password = new_password(invocation, &name)?;
    context::run_with_login(invocation, async |ctx| {
        let request = AuthUserChangePasswordRequest { name, password, ..AuthUserChangePasswordRequest::default() };
        let response = ctx.timed_client().call(&methods::USER_CHANGE_PASSWORD, request).await?;
        show(ctx, &AuthOutput::changed(&response.header, &response, "Password updated".to_owned()))
    })
}

fn grant_role(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 2 {
        return Err(Exit::bad_args("user grant command requires user name and role name as its argument"));
    }
    let (user, role) = (invocation.name(0)?, invocation.name(1)?);
    context::run_with_login(invocation, async |ctx| {
        let request = AuthUserGrantRoleRequest { user: user.clone(), role: role.clone() };
        let response = ctx.timed_client().call(&methods::USER_GRANT_ROLE, request).await?;
        show(ctx, &AuthOutput::changed(&response.header, &response, format!("Role {role} is granted to user {user}")))
    })
}

fn revoke_role(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 2 {
        return Err(Exit::bad_args("user revoke-role requires user name and role name as its argument"));
    }
    let (name, role) = (invocation.name(0)?, invocation.name(1)?);
    context::run_with_login(invocation, async |ctx| {
        let request = AuthUserRevokeRoleRequest { name: name.clone(), role: role.clone() };
        let response = ctx.timed_client().call(&methods::USER_REVOKE_ROLE, request).await?;
        show(ctx, &AuthOutput::changed(&response.header, &response, format!("Role {role} is revoked from user {name}")))
    })
}
