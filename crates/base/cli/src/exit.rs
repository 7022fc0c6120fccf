//! The exit codes of etcd's tools, and the error type of commands.

/// The request failed, or the command line is invalid.
pub const ERROR: u8 = 1;
/// The client could not be created, or its login failed.
pub const BAD_CONNECTION: u8 = 2;
/// Invalid input on stdin.
pub const INVALID_INPUT: u8 = 3;
/// The value of a flag is not supported, or its combination with another flag.
pub const BAD_FEATURE: u8 = 4;
/// The command was interrupted.
pub const INTERRUPTED: u8 = 5;
/// What shells report for a program that was ended by SIGPIPE, as etcd's tools are if the reader closes the pipe.
pub const BROKEN_PIPE: u8 = 141;
/// Invalid arguments.
pub const BAD_ARGS: u8 = 128;

/// Why a command failed. Doesn't implement `Error`, because that would conflict with the conversion from all errors
/// below.
#[derive(Debug, PartialEq, Eq)]
pub struct Exit {
    pub code: u8,
    /// Printed to stderr after `Error: `.
    pub message: Option<String>,
}

impl Exit {
    pub fn new(code: u8, message: impl ToString) -> Exit {
        Exit { code, message: Some(message.to_string()) }
    }

    pub fn error(message: impl ToString) -> Exit {
        Exit::new(ERROR, message)
    }

    pub fn bad_args(message: impl ToString) -> Exit {
        Exit::new(BAD_ARGS, message)
    }

    pub fn bad_feature(message: impl ToString) -> Exit {
        Exit::new(BAD_FEATURE, message)
    }

    /// A failure whose message has already been printed.
    pub fn silent(code: u8) -> Exit {
        Exit { code, message: None }
    }

    pub(crate) fn report(&self) {
        if let Some(message) = &self.message {
            crate::errln!("Error: {message}");
        }
    }
}

/// Lets commands use `?`; the exit code is [`ERROR`].
impl<E: std::error::Error> From<E> for Exit {
    fn from(error: E) -> Exit {
        Exit::error(error)
    }
}
