//! Generates Rust code from the `.proto` files and the table of calls: messages, clients, the server's dispatch, and
//! the tables of the JSON gateway. With `--check` it only compares.
//!
//! The output is committed, so that a build needs neither this program nor its dependencies.

mod calls;
mod gateway;
mod protobuf;

use prost_types::FileDescriptorProto;
use std::fs;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};

/// Any error that ends the program.
type BoxError = Box<dyn std::error::Error>;

/// The paths of files, relative to the root, and their contents.
type Files = Vec<(String, String)>;

fn main() -> ExitCode {
    let only_checks = std::env::args().any(|word| word == "--check");
    match generate().and_then(|files| update(&files, only_checks)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("codegen: {failure}");
            ExitCode::FAILURE
        }
    }
}

/// Writes only the files that differ, so that Cargo compiles no other again.
fn update(files: &Files, only_checks: bool) -> Result<(), BoxError> {
    for (path, text) in files {
        if fs::read_to_string(root().join(path)).is_ok_and(|present| present == *text) {
            continue;
        }
        if only_checks {
            return Err(format!("{path} is not fresh: run `cargo xtask codegen`").into());
        }
        fs::write(root().join(path), text)?;
        println!("wrote {path}");
    }
    println!("codegen: {} files are fresh", files.len());
    Ok(())
}

fn generate() -> Result<Files, BoxError> {
    let folder = root().join("proto");
    let mut sources: Vec<PathBuf> = fs::read_dir(&folder)?.map(|e| Ok(e?.path())).collect::<Result<_, BoxError>>()?;
    sources.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    sources.sort();
    // Parsed but not compiled: only this form shows whether a `json_name` was given or derived.
    let parse = |path: &PathBuf| Ok(protox_parse::parse(&path.to_string_lossy(), &fs::read_to_string(path)?)?);
    let parsed: Vec<FileDescriptorProto> = sources.iter().map(parse).collect::<Result<_, BoxError>>()?;
    let calls = calls::read(&fs::read_to_string(folder.join("calls.txt"))?, &parsed)?;

    let mut files = gateway::generate(&parsed, &calls)?;
    files.extend(protobuf::generate(&folder, &sources, &parsed)?);
    for (path, code) in [
        ("crates/base/proto/src/generated/calls.rs", calls::render::table(&calls)),
        ("crates/net/client/src/generated/calls.rs", calls::render::client(&calls)),
        ("crates/server/grpc/src/generated/dispatch.rs", calls::render::dispatch(&calls)),
    ] {
        files.push((path.to_owned(), format!("{HEADER}{}", formatted(&code)?)));
    }
    Ok(files)
}

const HEADER: &str = "// Made by `cargo xtask codegen`; not to be edited.\n";

/// Formats code as the rest of the repository is formatted.
fn formatted(code: &str) -> Result<String, BoxError> {
    let mut rustfmt = Command::new("rustfmt");
    rustfmt.args(["--edition", "2024"]).current_dir(root());
    let mut child = rustfmt.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    // rustfmt reads all of its input before it writes.
    child.stdin.take().ok_or("rustfmt has no input")?.write_all(code.as_bytes())?;
    let output = child.wait_with_output()?;
    if output.status.success() { Ok(String::from_utf8(output.stdout)?) } else { Err("rustfmt has failed".into()) }
}

/// The root of the repository.
fn root() -> PathBuf {
    let here = std::env::current_dir().expect("the working directory exists");
    let root = here.ancestors().find(|folder| folder.join("proto/calls.txt").is_file());
    root.expect("the generator runs within the repository").to_path_buf()
}
