//! Parses and formats text like Go's libraries: quoted strings, numbers, sizes, durations, times, flags and URLs. etcd's
//! users and their scripts know these formats and error messages.
//!
//! The server's flags and the command-line tools share these functions. The crate knows no flag and no command. Rules
//! that are not Go's belong in `usertext`.

mod duration;
mod flag;
mod io;
mod json;
mod number;
mod path;
mod quote;
mod size;
mod time;
mod url;

pub use duration::{format_duration, parse_duration};
pub use flag::FlagArgument;
pub use io::io_error_text;
pub use json::{is_unsafe_in_html, is_unsafe_in_script, push_json_string};
pub use number::{NumberError, parse_bool, parse_int, parse_uint};
pub use path::clean_path;
pub use quote::{is_printable, quote, quote_bytes, unquote_prefix};
pub use size::human_bytes;
pub use time::{ParseTimeError, UnixNanos, ZERO_TIME, format_date_time, format_time, format_unix_seconds, parse_time};
pub use url::{Url, split_host_port, split_url, strip_port};
