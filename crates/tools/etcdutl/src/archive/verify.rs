//! `archive verify`

use archive::Verified;
use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, print};
use ctl_common::archive::progress::ProgressLine;
use ctl_common::archive::scratch::{self, SCRATCH_DIR};
use ctl_common::archive::{KEY_COMMAND, KEY_FILE, counted, position_json};
use serde_json::{Value, json};

pub const COMMAND: Command = Command {
    name: "verify",
    args_usage: "<url>",
    short: "Reads a whole archive and proves that it restores",
    long: "Reads a whole archive and proves that it restores.\n\nRestores each full snapshot to a temporary file, \
           replays the changes after it, and compares the result with the next\nsnapshot. The exit code is 1 if there \
           is a problem.",
    example: "  @NAME@ archive verify s3://backups/etcd --key-file archive.key",
    flags: &[KEY_FILE.flag, KEY_COMMAND.flag, SCRATCH_DIR.flag],
    args: PositionalArgs::Exactly(1),
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let is_json = ctl_common::archive::prints_json(invocation)?;
    let archive = ctl_common::archive::open(&invocation.text(0), &invocation.flags)?;
    let (workspace, mut progress) = (scratch::workspace(&invocation.flags)?, ProgressLine::default());
    let results = archive.verify(&workspace, &mut |step| progress.show(step));
    drop(progress);
    let results = results.map_err(Exit::error)?;
    let problems = results.iter().filter(|result| result.problem.is_some()).count();
    match is_json {
        true => print(&format!("{}\n", Value::from_iter(results.iter().map(as_json))))?,
        false => print(&results.iter().map(line).collect::<String>())?,
    }
    match problems {
        0 if is_json => Ok(()),
        0 => print("The archive restores.\n"),
        _ => Err(Exit::error(format!("{} found", counted(problems, "problem")))),
    }
}

fn line(result: &Verified) -> String {
    let text = match (&result.problem, result.restored) {
        (Some(problem), _) => format!("problem  {problem}"),
        (None, Some((first, last))) => {
            let gap = if result.ends_in_gap { ", then a gap" } else { "" };
            format!("good     revisions {} to {}, {}{gap}", first.revision, last.revision, counted(result.keys, "key"))
        }
        (None, None) => "good".to_owned(),
    };
    let subject = if result.number == 0 { "descriptor".to_owned() } else { format!("snapshot {}", result.number) };
    format!("{subject:<16} {text}\n")
}

fn as_json(result: &Verified) -> Value {
    json!({
        "snapshot": result.number,
        "from": result.restored.map(|(first, _)| position_json(first)),
        "to": result.restored.map(|(_, last)| position_json(last)),
        "keys": result.keys,
        "ends_in_gap": result.ends_in_gap,
        "problem": result.problem.as_ref().map(ToString::to_string),
    })
}
