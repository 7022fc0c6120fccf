//! Runs `etcdctl` and `etcdutl`, and checks their output.

use super::expectation::Tally;
use super::rows::split_off;
use crate::BoxError;
use rustix::process::{Pid, Signal, kill_process};
use std::os::unix::process::ExitStatusExt;
use std::process::{Output, Stdio};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

/// Runs a command, which must succeed. Returns it if its arguments end with `&`, so that it still runs.
pub async fn run(mut command: Command, arguments: &str, tally: &mut Tally<'_>) -> Result<Option<Child>, BoxError> {
    let (arguments, input) = split_off(arguments, " < ");
    let in_background = arguments.strip_suffix(" &");
    command.args(in_background.unwrap_or(arguments).split_whitespace());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child =
        command.spawn().map_err(|error| format!("{}: {error}", command.as_std().get_program().display()))?;
    let mut stdin = child.stdin.take().ok_or("the command has no input")?;
    stdin.write_all(input.unwrap_or_default().as_bytes()).await?;
    drop(stdin);
    if in_background.is_some() {
        return Ok(Some(child));
    }
    if tally.is_endless {
        read_until_enough(&mut child, tally).await?;
        interrupt(child).await?;
    } else {
        let output = child.wait_with_output().await?;
        if !output.status.success() {
            return Err(failure(&output));
        }
        tally.add_text(&output.stdout)?;
    }
    Ok(None)
}

/// Ends a command that runs until it gets a signal.
pub async fn interrupt(child: Child) -> Result<(), BoxError> {
    let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed())).ok_or("the command has ended")?;
    kill_process(pid, Signal::TERM)?;
    let output = child.wait_with_output().await?;
    let has_obeyed = output.status.success() || output.status.signal() == Some(Signal::TERM.as_raw());
    if has_obeyed { Ok(()) } else { Err(failure(&output)) }
}

async fn read_until_enough(child: &mut Child, tally: &mut Tally<'_>) -> Result<(), BoxError> {
    let mut stdout = BufReader::new(child.stdout.as_mut().ok_or("the command has no output")?);
    let mut line = Vec::new();
    while tally.wants_more() && stdout.read_until(b'\n', &mut line).await? > 0 {
        tally.add_text(&line)?;
        line.clear();
    }
    Ok(())
}

fn failure(output: &Output) -> BoxError {
    format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim_end()).into()
}
