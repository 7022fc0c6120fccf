//! Responses about users, roles and authentication, in all formats.

use gotext::{quote, quote_bytes};
use prost::Message;
use proto::authpb::Permission;
use proto::authpb::permission::Type;
use proto::etcdserverpb::{
    AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse, AuthUserGetResponse, AuthUserListResponse,
    ResponseHeader,
};

use super::fields::TextBuffer as Fields;
use super::json::{Object, string};

/// A response of the Auth service.
pub enum AuthOutput<'a> {
    /// The response to a change, which only contains a header. `line` describes the change.
    Changed {
        header: &'a Option<ResponseHeader>,
        message: Vec<u8>,
        line: String,
    },
    Status(&'a AuthStatusResponse),
    /// These two responses do not contain the name of the user or role.
    User(&'a str, &'a AuthUserGetResponse),
    Role(&'a str, &'a AuthRoleGetResponse),
    Users(&'a AuthUserListResponse),
    Roles(&'a AuthRoleListResponse),
}

impl<'a> AuthOutput<'a> {
    pub fn changed(header: &'a Option<ResponseHeader>, response: &impl Message, line: String) -> AuthOutput<'a> {
        AuthOutput::Changed { header, message: response.encode_to_vec(), line }
    }
}

/// The role with all permissions, which are not stored.
const ROOT: &str = "root";
/// The end of a range without a limit.
const OPEN: &[u8] = b"\0";

fn reads(permission: &Permission) -> bool {
    permission.perm_type == Type::Read as i32 || permission.perm_type == Type::Readwrite as i32
}

fn writes(permission: &Permission) -> bool {
    permission.perm_type == Type::Write as i32 || permission.perm_type == Type::Readwrite as i32
}

/// The simple format. Keys need not be UTF-8.
pub fn simple(output: &AuthOutput<'_>) -> Vec<u8> {
    match output {
        AuthOutput::Changed { line, .. } => format!("{line}\n").into_bytes(),
        AuthOutput::Status(response) => {
            let (enabled, revision) = (response.enabled, response.auth_revision);
            format!("Authentication Status: {enabled}\nAuthRevision: {revision}\n").into_bytes()
        }
        AuthOutput::User(name, response) => {
            let roles: String = response.roles.iter().map(|role| format!(" {role}")).collect();
            format!("User: {name}\nRoles:{roles}\n").into_bytes()
        }
        AuthOutput::Users(response) => {
            response.users.iter().map(|user| format!("{user}\n")).collect::<String>().into_bytes()
        }
        AuthOutput::Roles(response) => {
            response.roles.iter().map(|role| format!("{role}\n")).collect::<String>().into_bytes()
        }
        AuthOutput::Role(name, response) => role(name, &response.perm),
    }
}

fn role(name: &str, permissions: &[Permission]) -> Vec<u8> {
    let mut out = format!("Role {name}\n").into_bytes();
    let everything = Permission { range_end: OPEN.into(), perm_type: Type::Readwrite.into(), ..Permission::default() };
    let everything = [everything];
    let permissions = if name == ROOT && permissions.is_empty() { &everything } else { permissions };
    for (title, allows) in [("KV Read:\n", reads as fn(&Permission) -> bool), ("KV Write:\n", writes)] {
        out.extend_from_slice(title.as_bytes());
        permissions.iter().filter(|one| allows(one)).for_each(|one| permission_line(&mut out, one));
    }
    out
}

fn permission_line(out: &mut Vec<u8>, permission: &Permission) {
    let (key, end) = (permission.key.as_ref(), permission.range_end.as_ref());
    let parts: &[&[u8]] = match end {
        b"" => &[key],
        OPEN => &[b"[", key, b", <open ended>"],
        end => &[b"[", key, b", ", end, b")"],
    };
    out.push(b'\t');
    out.extend(parts.iter().flat_map(|part| part.iter()));
    if !end.is_empty() && !key.is_empty() && client::concurrency::prefix_end(key) == end {
        out.extend_from_slice(b" (prefix ");
        out.extend_from_slice(key);
        out.push(b')');
    }
    out.push(b'\n');
}

pub fn json(output: &AuthOutput<'_>) -> String {
    let names = |names: &[String]| names.iter().map(|name| string(name)).collect();
    let object = match output {
        AuthOutput::Changed { header, .. } => Object::new().header(header),
        AuthOutput::Status(response) => Object::new()
            .header(&response.header)
            .flag("enabled", response.enabled)
            .some("authRevision", response.auth_revision),
        AuthOutput::User(_, response) => Object::new().header(&response.header).list("roles", names(&response.roles)),
        AuthOutput::Users(response) => Object::new().header(&response.header).list("users", names(&response.users)),
        AuthOutput::Roles(response) => Object::new().header(&response.header).list("roles", names(&response.roles)),
        AuthOutput::Role(_, response) => {
            let permission = |one: &Permission| {
                let object = Object::new().some("permType", one.perm_type);
                object.bytes("key", &one.key).bytes("range_end", &one.range_end).end()
            };
            Object::new().header(&response.header).list("perm", response.perm.iter().map(permission).collect())
        }
    };
    object.end()
}

/// `None` for a user, the list of users and the status, which do not support this format.
pub fn fields(page: &mut Fields, output: &AuthOutput<'_>) -> Option<()> {
    match output {
        AuthOutput::Changed { header, .. } => page.header(header),
        AuthOutput::Role(_, response) => {
            page.header(&response.header);
            for one in &response.perm {
                let name = Type::try_from(one.perm_type).map_or("UNKNOWN", |kind| kind.as_str_name());
                page.field("PermType", format!(" {name}"));
                page.field("Key", quote_bytes(&one.key));
                page.field("RangeEnd", quote_bytes(&one.range_end));
            }
        }
        AuthOutput::Roles(response) => {
            page.header(&response.header);
            let names: Vec<String> = response.roles.iter().map(|role| quote(role)).collect();
            page.field("Roles", names.join(" "));
        }
        AuthOutput::Status(_) | AuthOutput::User(..) | AuthOutput::Users(_) => return None,
    }
    Some(())
}

pub fn protobuf(output: &AuthOutput<'_>) -> Vec<u8> {
    match output {
        AuthOutput::Changed { message, .. } => message.clone(),
        AuthOutput::Status(response) => response.encode_to_vec(),
        AuthOutput::User(_, response) => response.encode_to_vec(),
        AuthOutput::Role(_, response) => response.encode_to_vec(),
        AuthOutput::Users(response) => response.encode_to_vec(),
        AuthOutput::Roles(response) => response.encode_to_vec(),
    }
}
