//! `watch -i`: each line of standard input starts a watch, or requests the progress of all watches.

use std::io::BufRead;

use cli::exit::{Exit, INVALID_INPUT};
use cli::{ParseError, parse_flags};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::FLAGS;
use super::args::{FromEnv, WatchSpec, parse};
use super::follow::follow;
use crate::context::Context;
use crate::words::words;

/// Reads lines until the input or a watch ends.
pub async fn run(ctx: &Context) -> Result<(), Exit> {
    let mut lines = lines();
    let mut watches: JoinSet<Result<(), Exit>> = JoinSet::new();
    let mut progress_senders: Vec<mpsc::Sender<()>> = Vec::new();
    loop {
        let line = tokio::select! {
            line = lines.recv() => line,
            Some(ended) = watches.join_next() => {
                return ended.unwrap_or_else(|error| Err(Exit::error(format!("watch ended: {error}"))));
            }
        };
        let Some(line) = line else {
            return Err(Exit::new(INVALID_INPUT, "error reading watch request line: EOF"));
        };
        let Ok(line) = String::from_utf8(line) else {
            cli::errln!("Invalid command (not UTF-8; write other bytes as \\xNN in double quotes)");
            continue;
        };
        match read(&line, &FromEnv::read())? {
            Line::Watch(plan) => {
                let (sender, receiver) = mpsc::channel(16);
                let (client, printer) = (ctx.client.clone(), ctx.printer);
                watches.spawn(async move { follow(&client, printer, plan, Some(receiver)).await });
                progress_senders.push(sender);
            }
            Line::Progress => {
                for sender in &progress_senders {
                    // This only fails if the watch has ended, which `join_next` reports.
                    let _ended = sender.send(()).await;
                }
            }
            Line::Invalid(text) => cli::errln!("{text}"),
        }
    }
}

/// Reads lines from standard input on a separate thread, because reads from a terminal block.
fn lines() -> mpsc::Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel(16);
    std::thread::spawn(move || {
        let mut input = std::io::stdin().lock();
        loop {
            let mut line = Vec::new();
            if input.read_until(b'\n', &mut line).is_err() || line.pop() != Some(b'\n') {
                return;
            }
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}

#[derive(Debug, PartialEq)]
enum Line {
    Watch(WatchSpec),
    Progress,
    /// The error message for the user, who may try again.
    Invalid(String),
}

fn read(line: &str, env: &FromEnv) -> Result<Line, Exit> {
    let invalid = |why: &str| Ok(Line::Invalid(format!("Invalid command {line} ({why})")));
    let mut words = match words(line) {
        Ok(words) => words,
        Err(why) => return invalid(why),
    };
    match words.first().map(Vec::as_slice) {
        None => Ok(Line::Invalid(format!("Invalid command: {line} (watch and progress supported)"))),
        Some(b"progress") if words.len() > 1 => invalid("progress accepts no arguments"),
        Some(b"progress") => Ok(Line::Progress),
        Some(b"watch") if words.len() < 2 && env.key.is_empty() => invalid("command type or key is not provided"),
        Some(b"watch") => {
            words.remove(0);
            let parsed = parse_flags(FLAGS.iter(), words).map_err(|refused| match refused {
                ParseError::Invalid(text) => Exit::bad_args(text),
                ParseError::HelpRequested => Exit::bad_args("pflag: help requested"),
            })?;
            Ok(Line::Watch(parse(&parsed.values, &parsed.args, parsed.before_dash, env)?))
        }
        Some(_) => invalid("only support watch"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn lines_are_watches_or_progress_requests_or_invalid() {
        let none = FromEnv::default();
        assert_eq!(read("progress", &none).unwrap(), Line::Progress);
        let invalid = |text: &str| Line::Invalid(text.to_owned());
        assert_eq!(read("", &none).unwrap(), invalid("Invalid command:  (watch and progress supported)"));
        let surplus = invalid("Invalid command progress k (progress accepts no arguments)");
        assert_eq!(read("progress k", &none).unwrap(), surplus);
        assert_eq!(read("watch 'k", &none).unwrap(), invalid("Invalid command watch 'k (a quote is not closed)"));
        assert_eq!(read("get k", &none).unwrap(), invalid("Invalid command get k (only support watch)"));
        assert_eq!(
            read("watch", &none).unwrap(),
            invalid("Invalid command watch (command type or key is not provided)")
        );
        assert_eq!(read("watch --nope k", &none).unwrap_err(), Exit::bad_args("unknown flag: --nope"));
        let Line::Watch(plan) = read("watch --prev-kv --rev=2 k -- ./show.sh inner", &none).unwrap() else {
            panic!("not a watch")
        };
        assert!(plan.create.prev_kv && plan.create.start_revision == 2 && plan.command.len() == 2);
        assert_matches!(read("watch", &FromEnv { key: b"k".to_vec(), range_end: Vec::new() }).unwrap(), Line::Watch(_));
    }
}
