//! The commands that move keys between a cluster and files: `export`, `import` and `edit`. The crate `keyfiles` has the
//! formats.

mod apply;
mod diff;
pub mod edit;
pub mod export;
pub mod import;
mod pages;
mod plan;
mod unwritten_keys;

use std::path::PathBuf;

use cli::exit::{Exit, INVALID_INPUT};
use cli::{Invocation, TypedFlag};
use keyfiles::Format;

const FORMAT: TypedFlag<String> = TypedFlag::new("format", "", "");

/// The arguments of `export` and `import`.
struct Arguments {
    prefix: Vec<u8>,
    /// `None` for standard input or output.
    path: Option<PathBuf>,
    format: Option<Format>,
}

impl Arguments {
    fn parse(invocation: &Invocation, formats: &[Format]) -> Result<Arguments, Exit> {
        let path = Some(invocation.file(1)).filter(|path| invocation.args.len() > 1 && path.as_os_str() != "-");
        if path.as_ref().is_some_and(|path| path.as_os_str().is_empty()) {
            return Err(Exit::bad_args("the name of the file is empty"));
        }
        let name = invocation.flags.get(FORMAT);
        let format = formats.iter().copied().find(|format| format.name() == name);
        if format.is_none() && !name.is_empty() {
            return Err(Exit::bad_args(format!("--format must be one of: {}", names(formats))));
        }
        Ok(Arguments { prefix: invocation.args[0].clone(), path, format })
    }

    /// An error of the input, which names the file.
    fn invalid(&self, error: keyfiles::Error) -> Exit {
        match (&error, &self.path) {
            (keyfiles::Error::Scratch(_), _) => error.into(),
            (_, Some(path)) => Exit::new(INVALID_INPUT, format!("{}: {error}", path.display())),
            (_, None) => Exit::new(INVALID_INPUT, format!("standard input: {error}")),
        }
    }
}

fn names(formats: &[Format]) -> String {
    formats.iter().map(|format| format.name()).collect::<Vec<_>>().join(", ")
}

/// A number with its noun: `1 key`, `2 keys`.
fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
