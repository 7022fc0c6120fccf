//! `search`

use std::io::IsTerminal;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cli::exit::Exit;
use cli::{Command, Invocation};
use client::methods;
use ctl_common::archive::progress::ProgressLine;
use ctl_common::key_range::{prefix_denied, prefix_range};
use ctl_common::print::{Format, cell};
use proto::errors::ClientError;
use proto::quoratepb::search_request::Target;
use proto::quoratepb::{SearchHit, SearchRequest};

use crate::context::{self, Context};

cli::flags! {
    FLAGS:
    REGEX: bool = "regex", "false", "the pattern is a regular expression", short('E');
    IGNORE_CASE: bool = "ignore-case", "false", "ignore the difference between upper and lower case", short('i');
    IN: String = "in", "both", "where to search: keys, values or both";
    LIMIT: u64 = "limit", "0", "maximum number of keys to show; 0 for all";
    REV: i64 = "rev", "0", "revision to search; 0 for the newest";
}

pub const COMMAND: Command = Command {
    name: "search",
    args_usage: "[options] <pattern> [prefix]",
    short: "Finds text in keys and values",
    long: "Finds text in keys and values. The server searches one revision, and sends only the matches.\n\n\
           Each line shows a key, and the first match in its value with the text around it.",
    example: concat!(
        "  @NAME@ search db.example.com\n",
        "  @NAME@ search -i timeout /app/ --in keys\n",
        "  @NAME@ search -E '^port: 80\\d\\d$' /app/ -w json"
    ),
    flags: FLAGS,
    is_addition: true,
    run: Some(run),
    ..Command::DEFAULT
};

const PAGE_HITS: u64 = 1000;

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let (flags, args) = (&invocation.flags, &invocation.args);
    if !(1..=2).contains(&args.len()) {
        return Err(Exit::bad_args("search command needs a pattern, and accepts a prefix"));
    }
    let target = match flags.get(IN) {
        "both" => Target::Both,
        "keys" => Target::Keys,
        "values" => Target::Values,
        _ => return Err(Exit::bad_args("--in must be keys, values or both")),
    };
    let not_text = |_| Exit::bad_args(r"the pattern must be UTF-8; with --regex, (?-u:\xff) stands for a byte");
    let (key, range_end) = prefix_range(args.get(1).cloned().unwrap_or_default().into());
    let request = SearchRequest {
        key,
        range_end,
        pattern: String::from_utf8(args[0].clone()).map_err(not_text)?,
        regex: flags.get(REGEX),
        ignore_case: flags.get(IGNORE_CASE),
        target: target.into(),
        revision: flags.get(REV),
        ..SearchRequest::default()
    };
    context::run_with_login(invocation, async |ctx| search(ctx, request, flags.get(LIMIT)).await)
}

async fn search(ctx: &Context, mut request: SearchRequest, limit: u64) -> Result<(), Exit> {
    let line: fn(&SearchHit) -> String = match ctx.printer.format {
        Format::Json => json_line,
        Format::Simple if is_colored() => |hit| text_line(hit, ["\x1b[1;31m", "\x1b[0m"]),
        Format::Simple => |hit| text_line(hit, ["", ""]),
        other => return Err(Exit::bad_feature(format!("{} not supported as output format", other.name()))),
    };
    let (mut left, mut scanned, mut progress) = (if limit == 0 { u64::MAX } else { limit }, 0, ProgressLine::default());
    while left > 0 && !request.key.is_empty() {
        request.limit = left.min(PAGE_HITS) as i64;
        let page = ctx.call_quorate(&methods::SEARCH, request.clone()).await?.map_err(explain)?;
        if !page.hits.is_empty() {
            progress.erase();
            cli::print(&page.hits.iter().map(line).collect::<String>())?;
        }
        left = left.saturating_sub(page.hits.len() as u64);
        scanned += page.scanned;
        progress.show_text(&format!("searching: {scanned} keys"), false);
        (request.key, request.revision) = (page.next_key, page.revision);
    }
    if !request.key.is_empty() && std::io::stderr().is_terminal() {
        progress.erase();
        cli::errln!("Stopped at --limit; further keys may match.");
    }
    Ok(())
}

fn is_colored() -> bool {
    let is_set = |name, value: fn(&str) -> bool| std::env::var(name).is_ok_and(|text| value(&text));
    std::io::stdout().is_terminal() && !is_set("NO_COLOR", |it| !it.is_empty()) && !is_set("TERM", |it| it == "dumb")
}

/// The key, and the part of the excerpt that is in the lines of the match.
fn text_line(hit: &SearchHit, [mark, unmark]: [&str; 2]) -> String {
    let (key, excerpt) = (cell::whole(&hit.key), &hit.excerpt[..]);
    let parts = excerpt.split_at_checked(hit.match_end as usize).filter(|_| !excerpt.is_empty());
    let parts = parts.and_then(|(head, after)| Some((head.split_at_checked(hit.match_start as usize)?, after)));
    let Some(((before, found), after)) = parts else { return key + "\n" };
    let is_line_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
    let before = cell::escaped(before.rsplit(is_line_end).next().unwrap_or_default().trim_ascii_start());
    let after = cell::escaped(after.split(is_line_end).next().unwrap_or_default());
    format!("{key}: {before}{mark}{}{unmark}{after}\n", cell::escaped(found))
}

/// Bytes are in base64, as in the output of `get`.
fn json_line(hit: &SearchHit) -> String {
    let SearchHit { mod_revision, value_size, in_key, match_start, match_end, .. } = hit;
    let (key, excerpt) = (STANDARD.encode(&hit.key), STANDARD.encode(&hit.excerpt));
    format!(
        "{{\"key\":\"{key}\",\"mod_revision\":{mod_revision},\"value_size\":{value_size},\"in_key\":{in_key},\
         \"excerpt\":\"{excerpt}\",\"match_start\":{match_start},\"match_end\":{match_end}}}\n"
    )
}

fn explain(error: client::Error) -> Exit {
    match error {
        client::Error::Status { code: client::Code::Unimplemented, .. } => {
            Exit::error("this endpoint cannot search; only members that run Quorate can")
        }
        client::Error::Status { code: client::Code::InvalidArgument, text } => Exit::error(text),
        denied if denied.known() == Some(ClientError::PermissionDenied) => prefix_denied(&denied),
        gone if gone.known() == Some(ClientError::Compacted) => {
            Exit::error("the revision of this search has been compacted; search again, without --rev")
        }
        other => other.into(),
    }
}
