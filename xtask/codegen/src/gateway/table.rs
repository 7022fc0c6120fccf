//! The tables as Rust source.

use super::schema::{Field, FieldType, Method, Schema};
use std::fmt::Write;

const HEAD: &str = "\
// Made by `cargo xtask codegen`; not to be edited.

use crate::table::{Enum, Field, FieldType, Message, Method};

";

/// Returns the whole file.
pub fn render(schema: &Schema) -> String {
    let mut text = HEAD.to_owned();
    list(&mut text, "METHODS", "Method", schema.methods.iter().map(|method| method_row(method, schema)));
    list(
        &mut text,
        "MESSAGES",
        "Message",
        schema.messages.iter().map(|(name, fields)| message_row(name, fields, schema)),
    );
    let enums = schema.enums.iter().map(|(name, values)| format!("Enum {{ name: {name:?}, values: &{values:?} }}"));
    list(&mut text, "ENUMS", "Enum", enums);
    text
}

fn list(text: &mut String, name: &str, kind: &str, rows: impl Iterator<Item = String>) {
    // Writing to a string does not fail.
    let _written = write!(text, "pub static {name}: &[{kind}] = &[");
    for row in rows {
        let _written = write!(text, "{row},");
    }
    text.push_str("];\n\n");
}

fn index_of<'a>(mut names: impl Iterator<Item = &'a String>, name: &str) -> usize {
    names.position(|other| other == name).expect("invariant: a schema is closed")
}

fn method_row(method: &Method, schema: &Schema) -> String {
    let Method { service, name, paths, client_streams, server_streams, .. } = method;
    let request = index_of(schema.messages.keys(), &method.request);
    let response = index_of(schema.messages.keys(), &method.response);
    format!(
        "Method {{ rpc: \"/{service}/{name}\", paths: &{paths:?}, request: {request}, response: {response}, \
         client_streams: {client_streams}, server_streams: {server_streams} }}"
    )
}

fn message_row(name: &str, fields: &[Field], schema: &Schema) -> String {
    let fields: Vec<String> = fields.iter().map(|field| field_row(field, schema)).collect();
    format!("Message {{ name: {name:?}, fields: &[{}] }}", fields.join(","))
}

fn field_row(field: &Field, schema: &Schema) -> String {
    let Field { number, name, repeated, .. } = field;
    let kind = match &field.kind {
        FieldType::Bool => "Bool".to_owned(),
        FieldType::Int64 => "Int64".to_owned(),
        FieldType::Uint64 => "Uint64".to_owned(),
        FieldType::Uint32 => "Uint32".to_owned(),
        FieldType::Bytes => "Bytes".to_owned(),
        FieldType::String => "String".to_owned(),
        FieldType::Enum(name) => format!("Enum({})", index_of(schema.enums.keys(), name)),
        FieldType::Message(name) => format!("Message({})", index_of(schema.messages.keys(), name)),
    };
    let (camel, oneof) = (camel(name), &field.oneof);
    format!(
        "Field {{ number: {number}, name: {name:?}, camel: {camel:?}, kind: FieldType::{kind}, repeated: {repeated}, \
         oneof: {oneof:?} }}"
    )
}

/// The name in camel case.
fn camel(name: &str) -> String {
    let mut camel = String::new();
    let mut capital = false;
    for letter in name.chars() {
        match letter {
            '_' => capital = true,
            _ if std::mem::take(&mut capital) => camel.push(letter.to_ascii_uppercase()),
            _ => camel.push(letter),
        }
    }
    camel
}
