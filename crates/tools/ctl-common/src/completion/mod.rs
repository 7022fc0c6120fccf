//! Shell completion. There is a script for each shell, which asks the program itself for the candidates.
//!
//! A script runs the program with `__complete WORD...` (or `__completeNoDesc`, without descriptions); the last word is
//! the one to complete. The output has a line for each candidate, with its description after a tab, and a last line
//! `:N` with a directive for other completions. This is the protocol of etcd's tools, so scripts that they generated
//! still work.

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, Program, write_stdout};

pub mod candidates;
mod hints;

/// The supported shells.
pub const SHELLS: &[&str] = &["bash", "zsh", "fish", "powershell"];
/// The placeholder for the name of the program in the scripts.
const NAME: &str = "@NAME@";

const BASH: &str = include_str!("scripts/bash");
const ZSH: &str = include_str!("scripts/zsh");
const FISH: &str = include_str!("scripts/fish");
const POWERSHELL: &str = include_str!("scripts/powershell");

/// `completion SHELL`
pub const COMPLETION: Command = Command {
    name: "completion",
    args_usage: "[bash|zsh|fish|powershell]",
    short: "Prints the completion script of a shell",
    long: "Prints the completion script of a shell, for commands, flags and their values.",
    example: "  # bash: in this shell, and in all new ones\n  source <(@NAME@ completion bash)\n  @NAME@ completion \
              bash > /etc/bash_completion.d/@NAME@\n  # zsh, with compinit\n  @NAME@ completion zsh > \
              \"${fpath[1]}/_@NAME@\"\n  # fish\n  @NAME@ completion fish > ~/.config/fish/completions/@NAME@.fish\n  \
              # PowerShell\n  @NAME@ completion powershell | Out-String | Invoke-Expression",
    args: PositionalArgs::OneOf(SHELLS),
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let script = match invocation.text(0).as_str() {
        "bash" => BASH,
        "zsh" => ZSH,
        "fish" => FISH,
        _ => POWERSHELL,
    };
    write_stdout(script.replace(NAME, invocation.path[0].name).as_bytes())
}

/// Responds to a completion script. `None` if the arguments are not those of such a script.
pub fn response(program: &'static Program, args: &[Vec<u8>]) -> Option<Result<(), Exit>> {
    let (question, words) = args.split_first()?;
    let described = match question.as_slice() {
        b"__complete" => true,
        b"__completeNoDesc" => false,
        _ => return None,
    };
    Some(write_stdout(candidates::complete(program.root, words).to_text(described).as_bytes()))
}
