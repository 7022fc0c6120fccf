//! `import`. It reads the whole file, then compares it with one revision, and only then writes.

use std::io;

use autopilot::stored::is_setting;
use cli::exit::Exit;
use cli::{Command, Invocation, Values};
use ctl_common::archive::progress::ProgressLine;
use ctl_common::print;
use gotext::quote_bytes;
use keyfiles::{Concern, Entry, Error, Format, Gaps, Guard, Lists, Sorted, Sorter, Source, lacks_separator};

use super::diff::{Detail, Diff};
use super::pages::Pages;
use super::plan::{Change, Order, Plan};
use super::unwritten_keys::UnwrittenKeys;
use super::{Arguments, FORMAT, apply, counted};
use crate::context::{self, Context};

cli::flags! {
    FLAGS:
    FORMAT.with_help("yaml, json, jsonl, folder, toml, env, properties, etcd or consul (default: chosen by the file name and content)");
    DRY_RUN: bool = "dry-run", "false", "only show the differences; exit with 10 if there are any";
    PRUNE: bool = "prune", "false", "delete keys under the prefix that are not in the file";
    DELETE_FIRST: bool = "delete-first", "false", "with --prune, delete before the other changes, to stay within a quota";
    FROM_PREFIX: String = "from-prefix", "", "prefix of the keys in the file, which <prefix> replaces";
    TRIM: bool = "trim", "false", "remove newlines from the end of each value";
    DIFF: String = "diff", "", "how much of the differences to show: values, keys or none (default: values on a terminal, or else keys)";
    REV: i64 = "rev", "0", "revision to compare with, such as that of an export; 0 for the newest";
    MAX_TXN_OPS: u64 = "max-txn-ops", "128", "maximum number of keys in a transaction, as set on the members";
    FORCE: bool = "force", "false", "allow a likely mistake, such as a prefix without a separator, or --prune that keeps no key";
}

pub const COMMAND: Command = Command {
    name: "import",
    args_usage: "[options] <prefix> <file, directory, or - for standard input>",
    short: "Writes the keys of a file or directory under a prefix",
    long: "Writes the keys of a file or directory under a prefix.\n\n\
           The command shows the differences first, and writes only those. It uses one transaction if they fit. If a key\n\
           has changed since the comparison, the command fails and does not overwrite it.\n\n\
           It reads the files of 'export', nested YAML, JSON and TOML, and .env and .properties files. It also reads the\n\
           output of 'get -w json' and 'consul kv export'. Each value is stored as it is written in the file.",
    example: concat!(
        "  @NAME@ import /app/ app.yaml --dry-run\n\n",
        "  # deletes the keys that have no file\n",
        "  @NAME@ import /app/ config/ --prune\n\n",
        "  consul kv export app/ | @NAME@ import /app/ - --from-prefix app/"
    ),
    flags: FLAGS,
    is_addition: true,
    run: Some(run),
    ..Command::DEFAULT
};

/// The exit code of `--dry-run` if there are differences. No failure has it.
const DIFFERS: u8 = 10;
const HIDDEN_SHOWN_MAX: usize = 5;
const SURPLUS_SHOWN_MAX: u64 = 20;

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 2 {
        return Err(Exit::bad_args("import command needs a prefix ('' for none), and a file, a directory or -"));
    }
    let (flags, arguments) = (&invocation.flags, Arguments::parse(invocation, &Format::READ)?);
    let detail = Detail::parse(flags.get(DIFF))?;
    if flags.get(MAX_TXN_OPS) == 0 {
        return Err(Exit::bad_args("--max-txn-ops must be at least 1"));
    }
    check_prefix(&arguments.prefix, flags)?;
    let (entries, gaps) = read(&arguments, flags).map_err(|error| arguments.invalid(error))?;
    if !gaps.lists.is_complete() && !flags.get(PRUNE) && !flags.get(FORCE) {
        let why = "it has too many lists to check whether one has become shorter; add --prune, split the file, or add \
                   --force to leave the last items of such lists";
        return Err(arguments.invalid(Error::Whole(why.into())));
    }
    context::run_with_login(invocation, async |ctx| {
        if !matches!(ctx.printer.format, print::Format::Simple) {
            return Err(Exit::bad_feature(format!("{} not supported as output format", ctx.printer.format.name())));
        }
        let pages = Pages::open(ctx, &arguments.prefix, flags.get(REV)).await?;
        let newest = if flags.get(REV) > 0 { Some(Pages::open(ctx, &arguments.prefix, 0).await?) } else { None };
        let pruning = flags.get(PRUNE).then_some(&gaps);
        let mut plan = compare(entries, (pages, newest), &arguments, pruning, Diff::new(detail)).await?;
        // An error page that was saved in place of the file is often valid YAML or JSON.
        if plan.deleted > 0 && !plan.keeps_any_key && !flags.get(FORCE) {
            let why =
                "it has none of the existing keys, so --prune would delete them all; if that is meant, add --force";
            return Err(arguments.invalid(Error::Whole(why.into())));
        }
        if pruning.is_none() && gaps.lists.iter().next().is_some() {
            let pages = Pages::open(ctx, &arguments.prefix, plan.revision).await?;
            plan.surplus = warn_of_surplus(pages, &gaps.lists).await?;
        }
        let unchanged_keys = std::mem::take(&mut plan.unchanged_keys);
        // With --rev, the changes of others are to stay.
        let unwritten_keys = UnwrittenKeys::new(&arguments.prefix, plan.revision, pruning, unchanged_keys);
        conclude(ctx, plan, (flags.get(REV) <= 0).then_some(unwritten_keys), flags).await
    })
}

/// Refuses what is nearly always a mistake: a missing slash, or a shell variable that is not set.
fn check_prefix(prefix: &[u8], flags: &Values) -> Result<(), Exit> {
    let lacks_slash = prefix.ends_with(b"/") && lacks_separator(flags.get(FROM_PREFIX).as_bytes());
    let reason = match Guard::new(prefix, flags.get(PRUNE), false).prefix_concern() {
        _ if flags.get(FORCE) => return Ok(()),
        _ if lacks_slash => "the prefix ends with /, but --from-prefix does not; add the /, or --force".into(),
        Some(doubt) => format!("{doubt}; if that is meant, add --force"),
        None => return Ok(()),
    };
    Err(Exit::bad_args(reason))
}

/// The entries of the file, without the prefix. The paths of its lists have the prefix.
fn read(arguments: &Arguments, flags: &Values) -> keyfiles::Result<(Sorted, Gaps)> {
    let source = match &arguments.path {
        Some(path) => Source::open(path, arguments.format)?,
        None => Source::of_stream(Box::new(io::stdin()), arguments.format)?,
    };
    let is_stated = flags.is_given(FROM_PREFIX) || !source.format().has_whole_keys();
    let from = if is_stated { flags.get(FROM_PREFIX).as_bytes() } else { &arguments.prefix };
    let (mut sorter, mut keys, mut progress) = (Sorter::default(), 0u64, ProgressLine::default());
    let trims = flags.get(TRIM);
    let mut guard = Guard::new(&arguments.prefix, flags.get(PRUNE), !flags.is_given(FROM_PREFIX) && is_stated);
    let gaps = source.read(&mut |Entry { mut key, line, mut value }| {
        if !key.starts_with(from) {
            let (key, from) = (quote_bytes(&key), quote_bytes(from));
            return Err(Error::at(line, format!("the key {key} does not begin with {from}; see --from-prefix")));
        }
        key.drain(..from.len());
        if key.is_empty() && arguments.prefix.is_empty() {
            return Err(Error::at(line, "a key is empty, and so is the prefix"));
        }
        while trims && value.pop_if(|last| matches!(last, b'\n' | b'\r')).is_some() {}
        keys += 1;
        guard.note(&key);
        if keys % 100 == 0 {
            progress.show_text(&format!("reading: {keys} keys"), false);
        }
        sorter.push(Entry { key, line, value })
    })?;
    drop(progress);
    if let Some(Concern { text, is_fatal }) = guard.content_concern(&gaps) {
        if is_fatal && !flags.get(FORCE) {
            return Err(Error::Whole(format!("{text}; if that is meant, add --force")));
        }
        cli::errln!("Warning: check the input: {text}.");
    }
    warn_of_hidden(&gaps);
    Ok((sorter.finish()?, Gaps { lists: gaps.lists.with_prefix(from, &arguments.prefix), ..gaps }))
}

fn warn_of_hidden(Gaps { hidden, .. }: &Gaps) {
    if hidden.is_empty() {
        return;
    }
    let names = hidden.iter().take(HIDDEN_SHOWN_MAX).map(|key| quote_bytes(key)).collect::<Vec<_>>().join(", ");
    let others = hidden.len().saturating_sub(HIDDEN_SHOWN_MAX);
    let others = if others > 0 { format!(" and {others} more") } else { String::new() };
    cli::errln!(
        "Warning: hidden files are ignored, and their keys stay as they are: {names}{others}.\n\
         To import one, write %2E for the first dot of its name."
    );
}

/// Names the keys by which the cluster's lists are longer than the file's, and returns their number.
async fn warn_of_surplus(mut pages: Pages<'_>, lists: &Lists) -> Result<u64, Exit> {
    let mut surplus = 0;
    for (path, _) in lists.iter() {
        pages.skip_to(path);
        // The colon is the character after the digits.
        let end = [path, b":"].concat();
        while let Some(pair) = pages.next_up_to(&end).await? {
            if !lists.is_surplus(&pair.key) {
                continue;
            }
            surplus += 1;
            if surplus <= SURPLUS_SHOWN_MAX {
                cli::errln!("Warning: {} stays, although its list in the file is shorter.", quote_bytes(&pair.key));
            }
        }
    }
    Ok(surplus)
}

/// Walks file and cluster side by side, and shows each difference. `pruning` is set if other keys are to be deleted.
async fn compare(
    mut entries: Sorted,
    (mut pages, mut newest): (Pages<'_>, Option<Pages<'_>>),
    arguments: &Arguments,
    pruning: Option<&Gaps>,
    mut diff: Diff,
) -> Result<Plan, Exit> {
    let mut plan = Plan::new(pages.revision());
    let prunes = pruning.is_some();
    let mut keeps_any_key = false;
    let mut note = async |mut change: Change| {
        if let (Change::Delete(old), Some(gaps)) = (&change, pruning)
            && (is_setting(&old.key) || old.key.strip_prefix(&arguments.prefix[..]).is_some_and(|key| gaps.hides(key)))
        {
            return Ok(());
        }
        if let Some(newest) = &mut newest {
            change = unless_done(change, newest, plan.revision).await?;
        }
        diff.show(&change)?;
        plan.add(change).map_err(Exit::from)
    };
    while let Some(entry) = entries.next_entry().map_err(|error| arguments.invalid(error))? {
        let key = [&arguments.prefix[..], &entry.key].concat();
        if is_setting(&key) {
            cli::errln!(
                "Warning: {} is left out; `etcdctl autopilot` changes the settings of a cluster.",
                quote_bytes(&key)
            );
            continue;
        }
        if !prunes {
            pages.skip_to(&key);
        }
        let mut old = None;
        while let Some(pair) = pages.next_up_to(&key).await? {
            if pair.key == key {
                old = Some(pair);
                break;
            }
            note(Change::Delete(pair)).await?;
        }
        keeps_any_key |= old.is_some();
        note(match old {
            None => Change::Add { key: key.into(), value: entry.value.into() },
            Some(old) if old.value == entry.value => Change::None(old.key),
            Some(old) => Change::Replace { old, value: entry.value.into() },
        })
        .await?;
    }
    while prunes && let Some(pair) = pages.next().await? {
        note(Change::Delete(pair)).await?;
    }
    diff.flush()?;
    plan.keeps_any_key = keeps_any_key;
    Ok(plan)
}

/// Checks a change against the newest keys. What an earlier run has written counts as done; any other write is a conflict.
async fn unless_done(change: Change, newest: &mut Pages<'_>, revision: i64) -> Result<Change, Exit> {
    let (key, compared, wanted) = match &change {
        Change::None(_) => return Ok(change),
        Change::Add { key, value } => (key, 0, Some(value)),
        Change::Replace { old, value } => (&old.key, old.mod_revision, Some(value)),
        Change::Delete(old) => (&old.key, old.mod_revision, None),
    };
    newest.skip_to(key);
    let now = newest.next_up_to(key).await?;
    if now.as_ref().map(|pair| &pair.value) == wanted {
        return Ok(Change::None(key.clone()));
    }
    if now.map_or(0, |pair| pair.mod_revision) != compared {
        let key = quote_bytes(key);
        return Err(Exit::error(format!("the key {key} has changed since revision {revision}\nNothing was written.")));
    }
    Ok(change)
}

async fn conclude(
    ctx: &Context,
    plan: Plan,
    unwritten_keys: Option<UnwrittenKeys<'_>>,
    flags: &Values,
) -> Result<(), Exit> {
    let Plan { added, replaced, deleted, unchanged, surplus, revision, .. } = plan;
    if plan.changes() == 0 && surplus == 0 {
        return cli::print(&format!(
            "No differences: {} compared with revision {revision}.\n",
            counted(unchanged, "key")
        ));
    }
    cli::print(&format!(
        "{added} to add, {replaced} to change, {deleted} to delete, {unchanged} unchanged at revision {revision}.\n"
    ))?;
    if surplus > 0 {
        let keys = counted(surplus, "key");
        cli::print(&format!("Lists are longer in the cluster, by {keys}. To shorten them, use del or --prune.\n"))?;
    }
    let ops_max = flags.get(MAX_TXN_OPS) as usize;
    if !apply::fits_one_transaction(&plan, ops_max) {
        let advice = if flags.get(DRY_RUN) { "" } else { "If the import is interrupted, run it again.\n" };
        cli::print(&format!(
            "This is too much for one transaction, so clients can see a part of the changes.\n{advice}"
        ))?;
    }
    if flags.get(DRY_RUN) {
        return Err(Exit::silent(DIFFERS));
    }
    if plan.changes() == 0 {
        return Ok(());
    }
    let order = if flags.get(DELETE_FIRST) { Order::DeletionsFirst } else { Order::PutsFirst };
    let done = apply::apply(ctx, plan, ops_max, order).await?;
    let (changes, transactions) = (counted(done.changes, "change"), counted(done.transactions, "transaction"));
    cli::print(&format!("Wrote {changes} in {transactions}; the revision is {}.\n", done.revision))?;
    match unwritten_keys {
        Some(unwritten_keys) => unwritten_keys.check(ctx, &done).await,
        None => Ok(()),
    }
}
