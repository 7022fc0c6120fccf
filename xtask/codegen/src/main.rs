//! Generates Rust code from our `.proto` files: messages for `proto`, clients for `client`, services for `server`, and
//! tables for the JSON gateway.
//!
//! The output is committed, so that a build needs neither this program nor its dependencies.

mod gateway;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Any error that ends the program.
type BoxError = Box<dyn std::error::Error>;

/// The directory of a kind of output.
struct Output {
    kind: Kind,
    folder: &'static str,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Messages,
    Clients,
    Servers,
}

const OUTPUTS: [Output; 3] = [
    Output { kind: Kind::Messages, folder: "crates/base/proto/src/generated" },
    Output { kind: Kind::Clients, folder: "crates/net/client/src/generated" },
    Output { kind: Kind::Servers, folder: "crates/server/grpc/src/generated" },
];

const HEADER: &str = "// Made by `cargo xtask codegen`; not to be edited.\n";

fn main() -> ExitCode {
    let outcome = if std::env::args().any(|word| word == "--check") { check() } else { write() };
    outcome.inspect_err(|failure| eprintln!("codegen: {failure}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// The root of the repository.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Writes all outputs.
fn write() -> Result<(), BoxError> {
    for (folder, files) in all()? {
        let folder = root().join(folder);
        fs::create_dir_all(&folder)?;
        for (name, text) in files {
            fs::write(folder.join(name), text)?;
        }
    }
    Ok(())
}

/// Returns an error with the name of the first file that `write` would change.
fn check() -> Result<(), BoxError> {
    for (folder, files) in all()? {
        for (name, text) in files {
            let path = root().join(folder).join(name);
            if fs::read_to_string(&path).unwrap_or_default() != text {
                return Err(format!("{} is not fresh: run `cargo xtask codegen`", path.display()).into());
            }
        }
    }
    Ok(())
}

/// Names and contents of files.
type Files = Vec<(String, String)>;

/// All generated files by directory.
fn all() -> Result<Vec<(&'static str, Files)>, BoxError> {
    let mut all = vec![(gateway::FOLDER, gateway::generate()?)];
    for output in OUTPUTS {
        all.push((output.folder, generate(output.kind)?));
    }
    Ok(all)
}

fn generate(kind: Kind) -> Result<Vec<(String, String)>, BoxError> {
    let folder = root().join("proto");
    let wanted = |path: &Path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        name.ends_with("_service.proto") == (kind != Kind::Messages) && name.ends_with(".proto")
    };
    let mut sources: Vec<PathBuf> = fs::read_dir(&folder)?.map(|e| Ok(e?.path())).collect::<Result<_, BoxError>>()?;
    sources.retain(|path| wanted(path));
    sources.sort();
    let descriptors = protox::compile(&sources, [&folder])?;
    let scratch = std::env::temp_dir().join(format!("quorate-codegen-{}", std::process::id()));
    fs::create_dir_all(&scratch)?;
    let made = emit(kind, descriptors, &scratch).and_then(|()| collect(&scratch));
    fs::remove_dir_all(&scratch)?;
    made
}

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

/// Services that the server implements without the gRPC library.
const SERVED_BY_HAND: [&str; 3] = ["KV", "Watch", "Lease"];

fn emit(kind: Kind, mut descriptors: prost_types::FileDescriptorSet, scratch: &Path) -> Result<(), BoxError> {
    if kind == Kind::Messages {
        let mut config = prost_build::Config::new();
        config.bytes(["."]).out_dir(scratch).format(false).skip_debug(SECRET);
        config.compile_fds(descriptors)?;
        return Ok(());
    }
    if kind == Kind::Servers {
        for file in descriptors.file.iter_mut().filter(|file| file.package() == "etcdserverpb") {
            // Comments are found by the path of the element that they describe.
            file.source_code_info = None;
            file.service.retain(|service| !SERVED_BY_HAND.contains(&service.name()));
        }
    }
    let mut builder = tonic_prost_build::configure()
        .build_client(kind == Kind::Clients)
        .build_server(kind == Kind::Servers)
        .out_dir(scratch);
    for package in ["authpb", "etcdserverpb", "membershippb", "mvccpb", "quoratepb", "v3electionpb", "v3lockpb"] {
        builder = builder.extern_path(format!(".{package}"), format!("::proto::{package}"));
    }
    builder = builder.extern_path(".grpc.health.v1", "::proto::health");
    builder.compile_fds(descriptors)?;
    Ok(())
}

/// Reads, formats and sorts the generated files, and adds their header.
fn collect(scratch: &Path) -> Result<Vec<(String, String)>, BoxError> {
    let mut files = Vec::new();
    for entry in fs::read_dir(scratch)? {
        let path = entry?.path();
        let status = std::process::Command::new("rustfmt").args(["--edition", "2024"]).arg(&path).status()?;
        if !status.success() {
            return Err(format!("rustfmt failed on {}", path.display()).into());
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let text = fs::read_to_string(&path)?;
        if text.lines().any(|line| !line.trim_start().starts_with("//") && !line.trim().is_empty()) {
            files.push((name, format!("{HEADER}{text}")));
        }
    }
    files.sort();
    Ok(files)
}
