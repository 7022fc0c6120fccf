//! `edit`

use std::fs::Permissions;
use std::io::IsTerminal;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cli::exit::Exit;
use cli::{Command, Invocation};
use client::methods;
use ctl_common::signals::{exit_error, ignore_keyboard};
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;

use super::apply::is_undecided;
use super::plan::Change;
use crate::context::{self, Context};

cli::flags! {
    FLAGS:
    EXACT: bool = "exact", "false", "keep a newline that the editor adds to the end of the value";
}

pub const COMMAND: Command = Command {
    name: "edit",
    args_usage: "[options] <key>",
    short: "Changes a value in an editor",
    long: "Opens the value of a key in $VISUAL, $EDITOR or vi, and writes it back.\n\n\
           If somebody else has changed the key in the meantime, the write fails. If the write fails, your text stays in a\n\
           file. The key keeps its lease. A key that does not exist is created.\n\n\
           Most editors add a newline at the end of a file. The command removes it if the value had none.",
    example: concat!("  @NAME@ edit /app/nginx.conf\n", "  EDITOR='code --wait' @NAME@ edit /app/settings.json"),
    flags: FLAGS,
    is_addition: true,
    run: Some(run),
    ..Command::DEFAULT
};

const NAME_BYTES_MAX: usize = 100;
/// If the editor returns within this time, the user can't have looked at the value.
const QUICK_RETURN: Duration = Duration::from_millis(1500);

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let [key] = &invocation.args[..] else { return Err(Exit::bad_args("edit command needs one key")) };
    let key = Bytes::from(key.clone());
    context::run_with_login(invocation, async |ctx| {
        let request = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let old = ctx.timed_client().call(&methods::RANGE, request).await?.kvs.pop();
        let before = old.as_ref().map(|old| old.value.clone()).unwrap_or_default();
        let mut folder =
            tempfile::Builder::new().prefix("etcdctl-edit-").permissions(Permissions::from_mode(0o700)).tempdir()?;
        let path = folder.path().join(file_name(&key));
        std::fs::write(&path, &before).map_err(|error| file_error(&path, &error))?;
        ignore_keyboard()?;
        let began = Instant::now();
        let edited = run_editor(&path).await;
        let mut value = std::fs::read(&path).map_err(|error| file_error(&path, &error))?;
        if !invocation.flags.get(EXACT) && !before.ends_with(b"\n") && value.pop_if(|last| *last == b'\n').is_some() {
            value.pop_if(|last| *last == b'\r' && !before.ends_with(b"\r"));
        }
        if value == before {
            edited.map_err(Exit::error)?;
            if began.elapsed() < QUICK_RETURN && std::io::stderr().is_terminal() {
                cli::errln!(
                    "The editor has returned at once. One with a window needs a flag, as in EDITOR='code --wait'."
                );
            }
            return cli::print("No changes.\n");
        }
        let written = if edited.is_ok() { write(ctx, key, old, value.into()).await } else { edited };
        folder.disable_cleanup(written.is_err());
        written.map_err(|reason| Exit::error(format!("{reason}\nYour text is in {}", path.display())))?;
        cli::print("OK\n")
    })
}

/// The end of the key, by which editors choose their highlighting.
fn file_name(key: &[u8]) -> String {
    let last = key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    let safe = |byte: &u8| if byte.is_ascii_alphanumeric() || b".-".contains(byte) { char::from(*byte) } else { '_' };
    let name: String = last[last.len().saturating_sub(NAME_BYTES_MAX)..].iter().map(safe).collect();
    if name.trim_matches('.').is_empty() { "value".to_owned() } else { name }
}

/// The variable is a command of the shell, as for git. The path is an argument, so the shell never interprets it.
async fn run_editor(path: &Path) -> Result<(), String> {
    let set = |name| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
    let editor = set("VISUAL").or_else(|| set("EDITOR")).unwrap_or_else(|| "vi".to_owned());
    let mut shell = tokio::process::Command::new("/bin/sh");
    let status = shell.arg("-c").arg(format!("trap : INT QUIT; {editor} \"$@\"")).arg("sh").arg(path).status().await;
    let failure = status.map_or_else(|error| Some(format!("/bin/sh: {}", cli::io_error_reason(&error))), exit_error);
    failure
        .map_or(Ok(()), |why| Err(format!("the editor {} failed ({why}); nothing was written", gotext::quote(&editor))))
}

async fn write(ctx: &Context, key: Bytes, old: Option<KeyValue>, value: Bytes) -> Result<(), String> {
    let change = match old {
        Some(old) => Change::Replace { old, value },
        None => Change::Add { key, value },
    };
    match ctx.timed_client().call(&methods::TXN, change.into_txn()).await {
        Ok(response) if response.succeeded => Ok(()),
        Ok(_) => Err("somebody else has changed the key meanwhile; nothing was written".to_owned()),
        Err(error) if is_undecided(&error) => Err(format!("{error}; the value may or may not have been written")),
        Err(error) => Err(format!("{error}; nothing was written")),
    }
}

fn file_error(path: &Path, error: &std::io::Error) -> Exit {
    Exit::error(format!("{}: {}", path.display(), cli::io_error_reason(error)))
}
