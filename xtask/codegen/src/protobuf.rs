//! Runs prost for the messages, and tonic for the clients. No system protoc is used.

use crate::{BoxError, Files, HEADER, formatted};
use prost_types::FileDescriptorProto;
use std::fs;
use std::path::{Path, PathBuf};

/// Messages with passwords, password hashes or tokens. Their `Debug` implementations are written by hand
/// (`proto/src/secrets.rs`).
const SECRET: [&str; 6] = [
    "authpb.User",
    "etcdserverpb.AuthUserAddRequest",
    "etcdserverpb.AuthUserChangePasswordRequest",
    "etcdserverpb.AuthenticateRequest",
    "etcdserverpb.AuthenticateResponse",
    "etcdserverpb.InternalAuthenticateRequest",
];

/// `parsed` has the contents of `sources`, in the same order.
pub fn generate(folder: &Path, sources: &[PathBuf], parsed: &[FileDescriptorProto]) -> Result<Files, BoxError> {
    let compile = |is_wanted: fn(&FileDescriptorProto) -> bool| {
        let wanted = sources.iter().zip(parsed).filter(|(_, file)| is_wanted(file));
        protox::compile(wanted.map(|(path, _)| path), [folder])
    };
    let (messages, clients) = (tempfile::tempdir()?, tempfile::tempdir()?);

    let mut config = prost_build::Config::new();
    config.bytes(["."]).out_dir(messages.path()).format(false).skip_debug(SECRET);
    // This rare field would be half of each message, and messages are moved many times.
    config.boxed(".raftpb.Message.snapshot");
    config.compile_fds(compile(|file| !file.message_type.is_empty())?)?;

    let mut builder = tonic_prost_build::configure().build_server(false).out_dir(clients.path());
    for package in ["authpb", "etcdserverpb", "membershippb", "mvccpb", "quoratepb", "v3electionpb", "v3lockpb"] {
        builder = builder.extern_path(format!(".{package}"), format!("::proto::{package}"));
    }
    builder.extern_path(".grpc.health.v1", "::proto::health").compile_fds(compile(|file| !file.service.is_empty())?)?;

    let mut files = collect(messages.path(), "crates/base/proto/src/generated")?;
    files.extend(collect(clients.path(), "crates/net/client/src/generated")?);
    Ok(files)
}

/// The files in `scratch` that hold code, as files of `folder`.
fn collect(scratch: &Path, folder: &str) -> Result<Files, BoxError> {
    let mut files = Files::new();
    for entry in fs::read_dir(scratch)? {
        let entry = entry?;
        let code = formatted(&fs::read_to_string(entry.path())?)?;
        if code.lines().any(|line| !line.trim_start().starts_with("//") && !line.trim().is_empty()) {
            files.push((format!("{folder}/{}", entry.file_name().display()), format!("{HEADER}{code}")));
        }
    }
    files.sort();
    Ok(files)
}
