//! `txn`: reads comparisons, success requests and failure requests from standard input. Each of the three lists ends
//! with an empty line.

mod compare;
mod request;

use std::io::{BufRead, BufReader, IsTerminal};
use std::time::Duration;

use cli::exit::{Exit, INVALID_INPUT};
use cli::{Command, Invocation, print};
use client::methods;
use ctl_common::print::Output;
use proto::etcdserverpb::TxnRequest;

use crate::context;

cli::flags! {
    FLAGS:
    INTERACTIVE: bool = "interactive", "false", "prompt for the input", short('i');
}

pub const COMMAND: Command = Command {
    name: "txn",
    args_usage: "[options]",
    short: "Runs requests in one transaction, depending on comparisons",
    example: concat!(
        "  # if greeting is hello, write two keys, else read it\n",
        "  printf 'value(\"greeting\") = \"hello\"\\n\\nput a 1\\nput b 2\\n\\nget greeting\\n\\n' | @NAME@ txn",
    ),
    flags: FLAGS,
    run: Some(run),
    ..Command::DEFAULT
};

/// How long to wait for the end of the input. A program may keep its pipe open until it has the response.
const END_OF_INPUT_WAIT: Duration = Duration::from_millis(100);

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("txn command does not accept argument"));
    }
    let interactive = invocation.flags.get(INTERACTIVE);
    context::run_with_login(invocation, async |ctx| {
        let prompt = |text: &str| if interactive { print(&format!("{text}\n")) } else { Ok(()) };
        prompt("compares:")?;
        // This waits for the first byte, so it comes after the prompt.
        let mut input = text(BufReader::new(std::io::stdin()))?;
        let compare = read(&mut input, |line| compare::parse(line).map_err(invalid))?;
        prompt("success requests (get, put, del):")?;
        let success = read(&mut input, request::parse)?;
        prompt("failure requests (get, put, del):")?;
        let failure = read(&mut input, request::parse)?;
        if !std::io::stdin().is_terminal() && has_more_text(input) {
            return Err(invalid("text follows the third empty line, which ends the transaction".to_owned()));
        }
        let response = ctx.timed_client().call(&methods::TXN, TxnRequest { compare, success, failure }).await?;
        ctx.printer.print(&Output::Txn(&response))
    })
}

/// Detects the encoding of the input. UTF-16 can only come from a file, so it is read to the end.
fn text(mut input: impl BufRead + Send + 'static) -> Result<Box<dyn BufRead + Send>, Exit> {
    let unreadable = |error: std::io::Error| invalid(error.to_string());
    if !usertext::is_utf16(input.fill_buf().map_err(unreadable)?) {
        return Ok(Box::new(input));
    }
    let mut bytes = Vec::new();
    input.read_to_end(&mut bytes).map_err(unreadable)?;
    Ok(Box::new(std::io::Cursor::new(usertext::decode_text(bytes).map_err(invalid)?)))
}

/// Whether anything but whitespace is left. One empty line too many would otherwise drop requests, or move them to the
/// other branch.
fn has_more_text(input: Box<dyn BufRead + Send>) -> bool {
    let (began, has_begun) = std::sync::mpsc::channel();
    let (found, has_found) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let _nobody_waits = began.send(());
        let mut bytes = std::io::Read::bytes(input).map_while(Result::ok);
        let _nobody_waits = found.send(bytes.any(|byte| !byte.is_ascii_whitespace()));
    });
    // On a busy machine, the start of the thread alone may take longer than the wait.
    has_begun.recv().is_ok() && has_found.recv_timeout(END_OF_INPUT_WAIT) == Ok(true)
}

fn invalid(text: String) -> Exit {
    Exit::new(INVALID_INPUT, text)
}

/// Reads lines up to an empty one, which is required. Ignores whitespace around each line.
fn read<T>(input: &mut impl BufRead, parse: impl Fn(&str) -> Result<T, Exit>) -> Result<Vec<T>, Exit> {
    let mut items = Vec::new();
    loop {
        let mut line = Vec::new();
        input.read_until(b'\n', &mut line).map_err(|error| invalid(error.to_string()))?;
        if line.pop() != Some(b'\n') {
            return Err(invalid("EOF".to_owned()));
        }
        let line = String::from_utf8(line)
            .map_err(|_| invalid("input is not UTF-8; write other bytes as \\xNN in double quotes".to_owned()))?;
        let line = usertext::strip_byte_order_mark(&line).trim();
        if line.is_empty() {
            return Ok(items);
        }
        items.push(parse(line)?);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> Result<Vec<String>, Exit> {
        read(&mut text.as_bytes(), |line| Ok(line.to_owned()))
    }

    #[test]
    fn input_encodings() {
        let little: Vec<u8> = "\u{feff}a\r\n\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [b"a\n\n".to_vec(), b"\xef\xbb\xbfa\n\n".to_vec(), little] {
            let mut input = text(std::io::Cursor::new(bytes)).unwrap();
            assert_eq!(read(&mut input, |line| Ok(line.to_owned())).unwrap(), ["a"]);
        }
    }

    #[test]
    fn a_list_must_end_with_an_empty_line() {
        assert_eq!(list("a\nb\n\nc").unwrap(), ["a", "b"]);
        for blank in ["", "\r", "    ", "\t", " \t\r"] {
            assert_eq!(list(&format!("  a {blank}\n\tb c{blank}\n{blank}\nd")).unwrap(), ["a", "b c"], "{blank:?}");
        }
        assert_eq!(list("\n").unwrap(), Vec::<String>::new());
        assert_eq!(read(&mut &b"a\xff\n\n"[..], |_| Ok(())).unwrap_err().code, INVALID_INPUT);
        for cut in ["", "a\n", "a"] {
            assert_eq!(list(cut).unwrap_err(), Exit::new(INVALID_INPUT, "EOF"));
        }
    }
}
