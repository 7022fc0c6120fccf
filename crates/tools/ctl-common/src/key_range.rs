//! Parses keys, ranges and lease IDs of command lines.

use bytes::Bytes;
use cli::exit::Exit;
use cli::{TypedFlag, Values, parse_int};
use client::concurrency::prefix_end;

pub const PREFIX: TypedFlag<bool> = TypedFlag::new("prefix", "false", "get all keys with this prefix");
pub const FROM_KEY: TypedFlag<bool> =
    TypedFlag::new("from-key", "false", "get all keys greater than or equal to this one");

/// As a key, the smallest one; as a range end, no limit.
pub const ZERO_KEY: Bytes = Bytes::from_static(b"\0");

/// Parses a key and its range end from one or two arguments, `--prefix` and `--from-key`.
pub fn from_args(flags: &Values, args: &[Vec<u8>]) -> Result<(Bytes, Bytes), Exit> {
    let (prefix, from_key) = (flags.get(PREFIX), flags.get(FROM_KEY));
    let key = Bytes::from(args.first().cloned().unwrap_or_default());
    match args.get(1) {
        Some(_) if prefix || from_key => {
            Err(Exit::bad_args("too many arguments, only accept one argument when `--prefix` or `--from-key` is set"))
        }
        Some(end) => Ok((key, Bytes::from(end.clone()))),
        None if prefix => Ok(prefix_range(key)),
        None if from_key && key.is_empty() => Ok((ZERO_KEY, ZERO_KEY)),
        None if from_key => Ok((key, ZERO_KEY)),
        None => Ok((key, Bytes::new())),
    }
}

/// The range of all keys with this prefix. The empty prefix means all keys.
pub fn prefix_range(key: Bytes) -> (Bytes, Bytes) {
    if key.is_empty() { (ZERO_KEY, ZERO_KEY) } else { (key.clone(), prefix_end(&key)) }
}

/// Fails if both `--prefix` and `--from-key` are set.
pub fn check_exclusive_flags(flags: &Values) -> Result<(), Exit> {
    if flags.get(PREFIX) && flags.get(FROM_KEY) {
        return Err(Exit::bad_args("`--prefix` and `--from-key` cannot be set at the same time, choose one"));
    }
    Ok(())
}

/// Parses a lease ID in hexadecimal.
pub fn parse_lease_id(text: &str) -> Result<i64, Exit> {
    parse_int(text, 16).map_err(|why| Exit::bad_args(format!("bad lease ID arg ({why}), expecting ID in Hex")))
}

/// The failure of a command that reads all keys with a prefix.
pub fn prefix_denied(error: &client::Error) -> Exit {
    Exit::error(format!("{error}; name a prefix whose keys you may all read"))
}
