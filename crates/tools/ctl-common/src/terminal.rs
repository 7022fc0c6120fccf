//! Reads passwords from a terminal without echo, or from any other standard input.
//!
//! During the input, the terminal passes on each byte immediately and sends no signals. So Ctrl-C can restore the
//! terminal before it ends the program.

use std::io::{self, BufRead, IsTerminal, Read};

use cli::exit::{Exit, INTERRUPTED};
use cli::print;
use os::signal::{self, Signal};
use os::terminal::RawMode;

pub const INTERRUPT: u8 = 0x03;
pub const END_OF_INPUT: u8 = 0x04;
const BACKSPACE: u8 = 0x08;
const CLEAR_LINE: u8 = 0x15;
const DELETE: u8 = 0x7f;

/// Prompts for a password. The end of the input counts as an empty password.
pub fn read_password(prompt: &str) -> Result<String, Exit> {
    let unreadable = |error: io::Error| Exit::error(format!("the password cannot be read: {error}"));
    // Disable the echo before the prompt, because the user may type as soon as it appears.
    let raw_mode = if io::stdin().is_terminal() { Some(RawMode::new().map_err(unreadable)?) } else { None };
    print(prompt)?;
    let secret = if raw_mode.is_some() { read_typed() } else { read_line().map(Some) };
    drop(raw_mode);
    print("\n")?;
    if let Some(secret) = secret.map_err(unreadable)? {
        return Ok(secret);
    }
    signal::send(std::process::id(), Signal::INT).map_err(unreadable)?;
    Err(Exit::silent(INTERRUPTED))
}

/// Reads a whole line from standard input, without a prompt.
pub fn read_piped_password() -> Result<String, Exit> {
    read_line().map_err(|error| Exit::error(format!("the password cannot be read: {error}")))
}

fn read_line() -> io::Result<String> {
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line)?;
    let end = line.trim_end_matches(['\r', '\n']).len();
    line.truncate(end);
    Ok(line)
}

fn read_typed() -> io::Result<Option<String>> {
    let typed = edited_line(io::stdin().lock().bytes())?;
    typed.map(|secret| String::from_utf8(secret).map_err(|_| io::Error::other("it is not UTF-8"))).transpose()
}

/// Applies the editing keys up to the end of the line. `None` after Ctrl-C.
fn edited_line(bytes: impl Iterator<Item = io::Result<u8>>) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    for byte in bytes {
        match byte? {
            b'\n' | b'\r' | END_OF_INPUT => break,
            INTERRUPT => return Ok(None),
            CLEAR_LINE => line.clear(),
            BACKSPACE | DELETE => {
                // A character has up to four bytes.
                while line.pop().is_some_and(|byte: u8| byte & 0xc0 == 0x80) {}
            }
            byte => line.push(byte),
        }
    }
    Ok(Some(line))
}

#[cfg(test)]
mod tests {
    use super::edited_line;

    fn typed(keys: &str) -> Option<String> {
        let line = edited_line(keys.bytes().map(Ok)).expect("bytes can be read");
        line.map(|line| String::from_utf8(line).expect("whole characters are removed"))
    }

    #[test]
    fn a_password_can_be_edited_while_it_is_typed() {
        assert_eq!(typed("secret\nmore").as_deref(), Some("secret"));
        assert_eq!(typed("seé\x7f\x08cret\r").as_deref(), Some("scret"));
        assert_eq!(typed("\x7f\x7fa").as_deref(), Some("a"));
        assert_eq!(typed("wrong\x15right\x04").as_deref(), Some("right"));
        assert_eq!(typed("half\x03"), None);
    }
}
