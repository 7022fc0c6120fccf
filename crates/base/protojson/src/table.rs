//! The types of the generated table, and look-ups in it.

use crate::generated::table::{ENUMS, MESSAGES, METHODS};

/// A gRPC method with paths in the gateway.
#[derive(Debug)]
pub struct Method {
    /// The path of the gRPC method, for example `/etcdserverpb.KV/Range`.
    pub rpc: &'static str,
    /// Its paths in the gateway.
    pub paths: &'static [&'static str],
    pub(crate) request: usize,
    pub(crate) response: usize,
    pub client_streams: bool,
    pub server_streams: bool,
}

impl Method {
    pub fn all() -> impl Iterator<Item = &'static Method> {
        METHODS.iter()
    }

    /// Finds the method for a path of the gateway.
    pub fn by_path(path: &str) -> Option<&'static Method> {
        METHODS.iter().find(|method| method.paths.contains(&path))
    }

    pub fn request(&self) -> &'static Message {
        &MESSAGES[self.request]
    }

    pub fn response(&self) -> &'static Message {
        &MESSAGES[self.response]
    }
}

#[derive(Debug)]
pub struct Message {
    pub name: &'static str,
    /// The fields, in the order of their numbers.
    pub fields: &'static [Field],
}

impl Message {
    pub fn all() -> impl Iterator<Item = &'static Message> {
        MESSAGES.iter()
    }

    /// Whether unknown fields are errors. They are in the messages of the service registry: with a mistyped `check`, an
    /// instance would be healthy for ever.
    pub fn refuses_unknown_fields(&self) -> bool {
        self.name.starts_with("quoratepb.Service")
    }

    /// The field of a write for which an unknown name is probably a typo. Ignoring it could drop a condition or a lease.
    /// Other unknown names are ignored, because clients send fields of their own and of later releases.
    pub(crate) fn field_index_by_typo(&self, name: &str) -> Option<usize> {
        const WRITES: [&str; 5] = ["PutRequest", "DeleteRangeRequest", "TxnRequest", "Compare", "RequestOp"];
        self.name.strip_prefix("etcdserverpb.").filter(|message| WRITES.contains(message))?;
        let name = name.to_ascii_lowercase().replace(['_', '-'], "");
        let is_near = |known: &str| name.len().abs_diff(known.len()) <= 1 && strsim::osa_distance(&name, known) <= 1;
        self.fields.iter().position(|field| is_near(&field.camel.to_ascii_lowercase()))
    }

    /// Finds a field by its Protobuf or JSON name.
    pub(crate) fn field_index_by_name(&self, name: &str) -> Option<usize> {
        self.fields.iter().position(|field| field.camel == name || field.name == name)
    }

    pub(crate) fn field_index_by_number(&self, number: u64) -> Option<usize> {
        self.fields.iter().position(|field| u64::from(field.number) == number)
    }
}

#[derive(Debug)]
pub struct Field {
    pub number: u32,
    /// The Protobuf name, which responses use.
    pub name: &'static str,
    /// The name in lower camel case, which requests may also use.
    pub camel: &'static str,
    pub kind: FieldType,
    pub repeated: bool,
    /// The name of the oneof to which the field belongs.
    pub oneof: Option<&'static str>,
}

/// The type of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldType {
    Bool,
    Int64,
    Uint64,
    Uint32,
    Bytes,
    String,
    /// The index of the enum in the table.
    Enum(usize),
    /// The index of the message in the table.
    Message(usize),
}

impl FieldType {
    /// The name in error texts.
    pub(crate) fn name(self) -> &'static str {
        match self {
            FieldType::Bool => "bool",
            FieldType::Int64 => "int64",
            FieldType::Uint64 => "uint64",
            FieldType::Uint32 => "uint32",
            FieldType::Bytes => "bytes",
            FieldType::String => "string",
            FieldType::Enum(_) => "enum",
            FieldType::Message(_) => "message",
        }
    }
}

#[derive(Debug)]
pub struct Enum {
    pub name: &'static str,
    pub values: &'static [(&'static str, i32)],
}

impl Enum {
    pub(crate) fn number(&self, name: &str) -> Option<i32> {
        self.values.iter().find(|(candidate, _)| *candidate == name).map(|(_, number)| *number)
    }

    pub(crate) fn name(&self, number: i32) -> Option<&'static str> {
        self.values.iter().find(|(_, candidate)| *candidate == number).map(|(name, _)| *name)
    }
}

pub(crate) fn message(index: usize) -> &'static Message {
    &MESSAGES[index]
}

pub(crate) fn enumeration(index: usize) -> &'static Enum {
    &ENUMS[index]
}
