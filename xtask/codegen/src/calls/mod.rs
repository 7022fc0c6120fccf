//! Reads the table of calls, `proto/calls.txt`, and joins each row with its `rpc` in the `.proto` files.

pub mod render;

use crate::BoxError;
use prost_types::FileDescriptorProto;
use std::collections::BTreeMap;

/// One gRPC call. The table's header describes the columns.
pub struct Call {
    pub name: String,
    pub path: String,
    pub rpc: Rpc,
    pub privilege: String,
    pub audit: String,
    pub changes: String,
    pub repeat: bool,
    pub keys: bool,
    pub delay: bool,
    pub blocks: bool,
    pub learner: bool,
    pub proxy: String,
    pub handler: String,
    pub json: Vec<String>,
}

/// What the `.proto` files say about a call.
pub struct Rpc {
    pub package: String,
    pub request: String,
    pub response: String,
    pub client_streams: bool,
    pub server_streams: bool,
}

/// The calls in the order of the table. Fails unless rows and `rpc`s match one to one.
pub fn read(table: &str, files: &[FileDescriptorProto]) -> Result<Vec<Call>, BoxError> {
    let mut rpcs = rpcs(files);
    let rows = table.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty() && !line.starts_with('#'));
    let mut calls: Vec<Call> = Vec::new();
    for (line, number) in rows {
        let call = row(line, &mut rpcs).map_err(|why| format!("proto/calls.txt:{number}: {why}"))?;
        if calls.iter().any(|other| other.name == call.name) {
            return Err(format!("proto/calls.txt:{number}: another call is named {} too", call.name).into());
        }
        calls.push(call);
    }
    match rpcs.keys().next() {
        Some(path) => Err(format!("proto/calls.txt has no row for {path}").into()),
        None => Ok(calls),
    }
}

fn row(line: &str, rpcs: &mut BTreeMap<String, Rpc>) -> Result<Call, String> {
    let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    let [name, path, privilege, audit, changes, repeat, keys, delay, blocks, learner, proxy, handler, json] =
        <[String; 13]>::try_from(words).map_err(|words| format!("a row has 13 columns, not {}", words.len()))?;
    let is_yes = |word: String| match word.as_str() {
        "yes" => Ok(true),
        "no" => Ok(false),
        _ => Err(format!("{word} is neither yes nor no")),
    };
    Ok(Call {
        rpc: rpcs.remove(&path).ok_or_else(|| format!("no .proto file declares {path}, or it has a row already"))?,
        name,
        path,
        privilege,
        audit,
        changes,
        repeat: is_yes(repeat)?,
        keys: is_yes(keys)?,
        delay: is_yes(delay)?,
        blocks: is_yes(blocks)?,
        learner: is_yes(learner)?,
        proxy,
        handler,
        json: json.split(',').filter(|path| *path != "-").map(str::to_owned).collect(),
    })
}

/// All `rpc`s by their paths.
fn rpcs(files: &[FileDescriptorProto]) -> BTreeMap<String, Rpc> {
    let mut rpcs = BTreeMap::new();
    for (file, service) in files.iter().flat_map(|file| file.service.iter().map(move |service| (file, service))) {
        for method in &service.method {
            let rpc = Rpc {
                package: file.package().to_owned(),
                request: method.input_type().to_owned(),
                response: method.output_type().to_owned(),
                client_streams: method.client_streaming(),
                server_streams: method.server_streaming(),
            };
            rpcs.insert(format!("/{}.{}/{}", file.package(), service.name(), method.name()), rpc);
        }
    }
    rpcs
}

impl Call {
    /// The full name of the service, and the name of the method within it.
    pub fn service_and_method(&self) -> (&str, &str) {
        self.path[1..].split_once('/').expect("the path is that of an rpc")
    }
}
