//! The OpenAPI document: methods as paths, and messages as schemas.

use super::schema::{Field, FieldType, Method, Schema};
use crate::BoxError;
use serde_json::{Map, Value, json};

/// Returns the indented document.
pub fn render(schema: &Schema) -> Result<String, BoxError> {
    let mut paths = Map::new();
    for method in &schema.methods {
        for (at, path) in method.paths.iter().enumerate() {
            paths.insert(path.clone(), json!({ "post": operation(method, at) }));
        }
    }
    let mut schemas = Map::new();
    for (name, fields) in &schema.messages {
        schemas.insert(name.clone(), message(fields));
    }
    for (name, values) in &schema.enums {
        let names: Vec<&str> = values.iter().map(|(name, _)| name.as_str()).collect();
        schemas.insert(name.clone(), json!({ "type": "string", "enum": names, "default": names.first() }));
    }
    schemas.insert("Error".to_owned(), error());
    let document = json!({
        "openapi": "3.0.3",
        "info": {
            "title": "Quorate: the etcd v3 API as JSON over HTTP",
            "description": "Fields with their zero value are left out of answers. 64-bit integers are strings, bytes are base64. \
                            Streams are lines, one JSON object each, of requests as of answers; they can be spoken over WebSocket, too.",
            "version": env!("CARGO_PKG_VERSION"),
        },
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {
                "token": { "type": "apiKey", "in": "header", "name": "Authorization", "description": "The token of /v3/auth/authenticate." },
            },
        },
        "security": [{}, { "token": [] }],
    });
    Ok(serde_json::to_string_pretty(&document)? + "\n")
}

fn operation(method: &Method, at: usize) -> Value {
    let service = method.service.rsplit('.').next().unwrap_or_default();
    let suffix = if at == 0 { String::new() } else { format!("_{}", at + 1) };
    let answer = reference(&method.response);
    let answer = if method.server_streams {
        json!({ "type": "object", "properties": { "result": answer, "error": reference("Error") } })
    } else {
        answer
    };
    let (requests, answers) = match (method.client_streams, method.server_streams) {
        (true, _) => ("A sequence of such objects.", "Lines, one such object each."),
        (false, true) => ("The request.", "Lines, one such object each."),
        (false, false) => ("The request.", "The answer."),
    };
    json!({
        "tags": [service],
        "operationId": format!("{service}_{}{suffix}", method.name),
        "requestBody": { "description": requests, "content": { "application/json": { "schema": reference(&method.request) } } },
        "responses": {
            "200": { "description": answers, "content": { "application/json": { "schema": answer } } },
            "default": { "description": "An error.", "content": { "application/json": { "schema": reference("Error") } } },
        },
    })
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

fn message(fields: &[Field]) -> Value {
    let mut properties = Map::new();
    for field in fields {
        let mut one = kind(&field.kind);
        if let (Some(oneof), Value::Object(members)) = (&field.oneof, &mut one)
            && !members.contains_key("$ref")
        {
            members.insert("description".to_owned(), format!("One of `{oneof}`.").into());
        }
        let property = if field.repeated { json!({ "type": "array", "items": one }) } else { one };
        properties.insert(field.name.clone(), property);
    }
    json!({ "type": "object", "properties": properties })
}

fn kind(kind: &FieldType) -> Value {
    match kind {
        FieldType::Bool => json!({ "type": "boolean" }),
        FieldType::Int64 => json!({ "type": "string", "format": "int64" }),
        FieldType::Uint64 => json!({ "type": "string", "format": "uint64" }),
        FieldType::Uint32 => json!({ "type": "integer", "format": "int64", "minimum": 0, "maximum": u32::MAX }),
        FieldType::Bytes => json!({ "type": "string", "format": "byte" }),
        FieldType::String => json!({ "type": "string" }),
        FieldType::Enum(name) | FieldType::Message(name) => reference(name),
    }
}

fn error() -> Value {
    json!({
        "type": "object",
        "properties": {
            "code": { "type": "integer", "description": "The gRPC code." },
            "message": { "type": "string" },
        },
    })
}
