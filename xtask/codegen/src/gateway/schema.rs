//! The messages, enums and methods that the gateway can reach.

use crate::BoxError;
use crate::calls::Call;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use std::collections::BTreeMap;

/// All types that the methods use, by full name without the leading dot.
pub struct Schema {
    pub methods: Vec<Method>,
    pub messages: BTreeMap<String, Vec<Field>>,
    pub enums: BTreeMap<String, Vec<(String, i32)>>,
}

pub struct Method {
    pub service: String,
    pub name: String,
    pub paths: Vec<String>,
    pub request: String,
    pub response: String,
    pub client_streams: bool,
    pub server_streams: bool,
}

pub struct Field {
    pub number: i32,
    /// The JSON name, which is the field's name in etcd's `.proto` file.
    pub name: String,
    pub kind: FieldType,
    pub repeated: bool,
    /// The name of its oneof.
    pub oneof: Option<String>,
}

pub enum FieldType {
    Bool,
    Int64,
    Uint64,
    Uint32,
    Bytes,
    String,
    Enum(String),
    Message(String),
}

impl Schema {
    pub fn of(files: &[FileDescriptorProto], calls: &[Call]) -> Result<Schema, BoxError> {
        let all = Declared::of(files);
        let methods = calls.iter().filter(|call| !call.json.is_empty()).map(|call| method(call, &all));
        let methods = methods.collect::<Result<_, _>>()?;
        let mut schema = Schema { methods, messages: BTreeMap::new(), enums: BTreeMap::new() };
        let roots: Vec<String> =
            schema.methods.iter().flat_map(|method| [method.request.clone(), method.response.clone()]).collect();
        roots.iter().try_for_each(|name| schema.add(name, &all))?;
        Ok(schema)
    }

    fn add(&mut self, name: &str, all: &Declared) -> Result<(), BoxError> {
        if self.messages.contains_key(name) {
            return Ok(());
        }
        let message = all.messages.get(name).ok_or_else(|| format!("no message {name}"))?;
        self.messages.insert(name.to_owned(), Vec::new());
        let mut fields: Vec<Field> =
            message.field.iter().map(|field| read_field(field, message, name, all)).collect::<Result<_, BoxError>>()?;
        fields.sort_by_key(|field| field.number);
        for field in &fields {
            match &field.kind {
                FieldType::Message(other) => self.add(other, all)?,
                FieldType::Enum(other) => {
                    let values = &all.enums[other].value;
                    let values = values.iter().map(|value| (value.name().to_owned(), value.number())).collect();
                    self.enums.insert(other.clone(), values);
                }
                _ => {}
            }
        }
        self.messages.insert(name.to_owned(), fields);
        Ok(())
    }
}

/// All declarations in the files, by full name.
struct Declared<'a> {
    messages: BTreeMap<String, &'a DescriptorProto>,
    enums: BTreeMap<String, &'a EnumDescriptorProto>,
}

impl<'a> Declared<'a> {
    fn of(files: &'a [FileDescriptorProto]) -> Declared<'a> {
        let mut all = Declared { messages: BTreeMap::new(), enums: BTreeMap::new() };
        for file in files {
            for message in &file.message_type {
                let name = format!("{}.{}", file.package(), message.name());
                for inner in &message.enum_type {
                    all.enums.insert(format!("{name}.{}", inner.name()), inner);
                }
                all.messages.insert(name, message);
            }
            for declared in &file.enum_type {
                all.enums.insert(format!("{}.{}", file.package(), declared.name()), declared);
            }
        }
        all
    }

    /// The full name of `name` in `scope`: the innermost match.
    fn resolve(&self, name: &str, scope: &str) -> Result<String, BoxError> {
        if let Some(full) = name.strip_prefix('.') {
            return Ok(full.to_owned());
        }
        let mut scope = scope;
        loop {
            let full = if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") };
            if self.messages.contains_key(&full) || self.enums.contains_key(&full) {
                return Ok(full);
            }
            if scope.is_empty() {
                return Err(format!("nothing is called {name}").into());
            }
            scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
        }
    }
}

fn method(call: &Call, all: &Declared) -> Result<Method, BoxError> {
    let ((service, name), rpc) = (call.service_and_method(), &call.rpc);
    Ok(Method {
        service: service.to_owned(),
        name: name.to_owned(),
        paths: call.json.clone(),
        request: all.resolve(&rpc.request, &rpc.package)?,
        response: all.resolve(&rpc.response, &rpc.package)?,
        client_streams: rpc.client_streams,
        server_streams: rpc.server_streams,
    })
}

fn read_field(
    field: &FieldDescriptorProto,
    message: &DescriptorProto,
    scope: &str,
    all: &Declared,
) -> Result<Field, BoxError> {
    let kind = match field.r#type.and_then(|kind| Type::try_from(kind).ok()) {
        Some(Type::Bool) => FieldType::Bool,
        Some(Type::Int64) => FieldType::Int64,
        Some(Type::Uint64) => FieldType::Uint64,
        Some(Type::Uint32) => FieldType::Uint32,
        Some(Type::Bytes) => FieldType::Bytes,
        Some(Type::String) => FieldType::String,
        None | Some(Type::Message | Type::Enum) => {
            let name = all.resolve(field.type_name(), scope)?;
            if all.enums.contains_key(&name) { FieldType::Enum(name) } else { FieldType::Message(name) }
        }
        Some(other) => return Err(format!("{scope}.{}: the gateway has no {other:?}", field.name()).into()),
    };
    if field.proto3_optional() {
        return Err(format!("{scope}.{}: the gateway has no optional fields", field.name()).into());
    }
    let oneof = field.oneof_index.and_then(|at| message.oneof_decl.get(at as usize)).map(|o| o.name().to_owned());
    Ok(Field {
        number: field.number(),
        name: field.json_name.clone().unwrap_or_else(|| field.name().to_owned()),
        kind,
        repeated: field.label() == Label::Repeated,
        oneof,
    })
}
