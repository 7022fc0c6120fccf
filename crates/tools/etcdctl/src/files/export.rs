//! `export`

use std::fs::{File, Metadata, Permissions};
use std::io::{self, BufRead, BufReader, BufWriter, IsTerminal, Seek, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use autopilot::stored::is_setting;
use cli::exit::{BROKEN_PIPE, Exit};
use cli::{Command, Invocation};
use ctl_common::archive::progress::ProgressLine;
use ctl_common::print;
use ctl_common::signals::{Signals, exit_soon_after_signal};
use gotext::quote_bytes;
use keyfiles::{FileWriter, FolderWriter, Format};
use tempfile::TempPath;

use super::pages::Pages;
use super::{Arguments, FORMAT, counted, names};
use crate::context::{self, Context};

cli::flags! {
    FLAGS:
    FORMAT.with_help("yaml, json, jsonl or folder (default: chosen by the file name, or else yaml)");
    REV: i64 = "rev", "0", "revision to export; 0 for the newest";
    REPLACE: bool = "replace", "false", "replace a file with comments or nesting, or the files of a directory; hidden files stay";
    FORCE: bool = "force", "false", "replace a file or directory even if no key has the prefix";
}

pub const COMMAND: Command = Command {
    name: "export",
    args_usage: "[options] <prefix> [file or directory]",
    short: "Writes the keys with a prefix to a file or directory",
    long: "Writes the keys with a prefix to a file, a directory or standard output. All keys are read at one revision.\n\n\
           The exported keys don't contain the prefix. 'import' restores every key and value byte for byte, under any\n\
           prefix. Leases, history and the cluster's own settings under /quorate/cluster/ are not exported.",
    example: concat!(
        "  @NAME@ export /app/\n",
        "  @NAME@ export /app/ app.json\n",
        "  @NAME@ export '' --format jsonl | gzip > all.jsonl.gz\n\n",
        "  # writes a file for each key, and deletes the other files\n",
        "  @NAME@ export /app/ config/ --replace"
    ),
    flags: FLAGS,
    is_addition: true,
    run: Some(run),
    ..Command::DEFAULT
};

const BUFFER_BYTES: usize = 64 << 10;

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if !(1..=2).contains(&invocation.args.len()) {
        return Err(Exit::bad_args("export command needs a prefix ('' for all keys), and accepts a file or directory"));
    }
    let arguments = Arguments::parse(invocation, &Format::WRITTEN)?;
    context::run_with_login(invocation, async |ctx| {
        let format = format(ctx, &arguments)?;
        let path = arguments.path.as_deref();
        if let Some(path) = path.filter(|_| !invocation.flags.get(REPLACE)) {
            refuse_loss(path, format)?;
        }
        let pages = Pages::open(ctx, &arguments.prefix, invocation.flags.get(REV)).await?;
        if pages.total == 0 && !invocation.flags.get(FORCE) && path.is_some_and(has_content) {
            let prefix = quote_bytes(&arguments.prefix);
            return Err(Exit::error(format!(
                "no key begins with {prefix}; to empty the file or directory, add --force"
            )));
        }
        let mut output = Output::open(path, format).map_err(|error| failed(path, error))?;
        let mut signals = Signals::listen()?;
        if matches!(output, Output::File(_, None)) {
            exit_soon_after_signal()?;
        }
        let (is_empty, exporting) = (pages.total == 0, export(pages, &mut output, &arguments));
        let summary = signals.run_until_signal(exporting).await?;
        let removed = output.finish().map_err(|error| failed(path, error))?;
        let removal = (removed > 0).then(|| format!(" Removed {} without a key.", counted(removed, "file")));
        if is_empty && !invocation.flags.get(FORCE) {
            cli::errln!("Warning: no key begins with {}.", quote_bytes(&arguments.prefix));
        }
        cli::errln!("{summary}{}", removal.unwrap_or_default());
        Ok(())
    })
}

/// Fails if the export would destroy more than the keys and values of an earlier one.
fn refuse_loss(path: &Path, format: Format) -> Result<(), Exit> {
    if format == Format::Folder && FolderWriter::has_keys(path) {
        return Err(Exit::error("the directory is not empty; --replace removes all its files except the hidden ones"));
    }
    if format == Format::Folder || is_stream(path) || !path.is_file() {
        return Ok(());
    }
    let checked = File::open(path).map_err(Into::into).and_then(|file| keyfiles::check_flat(Box::new(file), format));
    checked.map_err(|why| {
        let path = path.display();
        Exit::error(format!(
            "{path}: {why}\nAn export writes only a flat list of keys. To overwrite the file, add --replace."
        ))
    })
}

fn has_content(path: &Path) -> bool {
    let is_filled = |file: Metadata| file.is_file() && file.len() > "{}\n".len() as u64;
    !is_stream(path) && (FolderWriter::has_keys(path) || path.metadata().is_ok_and(is_filled))
}

/// Whether a path is written as it is. The name of a descriptor may lead to a file that others write too.
fn is_stream(path: &Path) -> bool {
    os::file_system::names_descriptor(path) || path.exists() && !path.is_file() && !path.is_dir()
}

fn format(ctx: &Context, arguments: &Arguments) -> Result<Format, Exit> {
    let format = match (arguments.format.or(arguments.path.as_deref().and_then(Format::of_path)), ctx.printer.format) {
        (Some(format), _) => format,
        (None, print::Format::Simple) => Format::Yaml,
        (None, print::Format::Json) => Format::Json,
        (None, other) => return Err(Exit::bad_feature(format!("{} not supported as output format", other.name()))),
    };
    if !Format::WRITTEN.contains(&format) {
        let (name, others) = (format.name(), names(&Format::WRITTEN));
        return Err(Exit::bad_args(format!("the format {name} can't hold every key; export writes {others}")));
    }
    let extension = arguments.path.as_deref().and_then(Path::extension).unwrap_or_default();
    if format != Format::Folder && ["gz", "zst", "xz", "bz2", "zip"].iter().any(|packed| extension == *packed) {
        return Err(Exit::bad_args(
            "export does not compress; leave out the file, and pipe the output, such as to gzip",
        ));
    }
    if format == Format::Folder && arguments.path.is_none() {
        return Err(Exit::bad_args("--format folder needs the name of a directory"));
    }
    Ok(format)
}

/// Returns the sentence that says what is exported.
async fn export(mut pages: Pages<'_>, output: &mut Output, arguments: &Arguments) -> Result<String, Exit> {
    let path = arguments.path.as_deref();
    let is_shown = path.is_none() && io::stdout().is_terminal();
    let mut progress = if is_shown { ProgressLine::plain() } else { ProgressLine::default() };
    let (mut keys, mut leased) = (0, 0);
    while let Some(pair) = pages.next().await? {
        if is_setting(&pair.key) {
            continue;
        }
        let key = pair.key.strip_prefix(&arguments.prefix[..]);
        let key = key.ok_or_else(|| Exit::error("the endpoint has sent a key without the prefix"))?;
        output.write(key, &pair.value).map_err(|error| failed(path, error))?;
        keys += 1;
        leased += u64::from(pair.lease != 0);
        if keys % 100 == 0 {
            progress.show_text(&format!("exporting: {keys} of {} keys", pages.total), false);
        }
    }
    let leases = if leased == 0 { String::new() } else { format!(", {leased} of them without the lease") };
    Ok(format!("Exported {} at revision {}{leases}.", counted(keys, "key"), pages.revision()))
}

fn failed(path: Option<&Path>, error: keyfiles::Error) -> Exit {
    match error {
        keyfiles::Error::Io(error) if error.kind() == io::ErrorKind::BrokenPipe => Exit::silent(BROKEN_PIPE),
        error => Exit::error(format!("write {}: {error}", path.unwrap_or(Path::new("/dev/stdout")).display())),
    }
}

/// A file or folder keeps its old content until the new one is complete: half of an export would look like a whole one.
enum Output {
    File(FileWriter<BufWriter<Box<dyn Write>>>, Option<Replacement>),
    Folder(FolderWriter),
}

struct Replacement {
    file: File,
    temporary: TempPath,
    target: PathBuf,
}

impl Output {
    fn open(path: Option<&Path>, format: Format) -> keyfiles::Result<Output> {
        let (stream, replacement): (Box<dyn Write>, _) = match path {
            None => (Box::new(io::stdout()), None),
            Some(path) if format == Format::Folder => return Ok(Output::Folder(FolderWriter::create(path)?)),
            Some(path) if path == Path::new("/dev/stdout") => (Box::new(io::stdout()), None),
            Some(path) if path == Path::new("/dev/stderr") => (Box::new(io::stderr()), None),
            Some(path) if is_stream(path) || path.is_dir() => {
                (Box::new(File::options().append(true).open(path)?), None)
            }
            Some(path) => {
                let replacement = Replacement::of(path)?;
                (Box::new(replacement.file.try_clone()?), Some(replacement))
            }
        };
        Ok(Output::File(FileWriter::new(BufWriter::with_capacity(BUFFER_BYTES, stream), format), replacement))
    }

    fn write(&mut self, key: &[u8], value: &[u8]) -> keyfiles::Result<()> {
        match self {
            Output::File(writer, _) => Ok(writer.write(key, value)?),
            Output::Folder(writer) => writer.write(key, value),
        }
    }

    /// Returns the number of files that are gone.
    fn finish(self) -> keyfiles::Result<u64> {
        match self {
            Output::File(writer, replacement) => {
                writer.finish()?;
                replacement.map_or(Ok(()), Replacement::finish)?;
                Ok(0)
            }
            Output::Folder(writer) => {
                if let Some(path) = writer.case_conflict() {
                    let path = quote_bytes(path.as_os_str().as_encoded_bytes());
                    cli::errln!(
                        "Warning: {path} differs from another name only in case, so Windows and macOS may mix them up."
                    );
                }
                writer.finish()
            }
        }
    }
}

impl Replacement {
    /// The new file gets the permissions of the old one, and a link keeps leading to it. Values may be secrets.
    fn of(path: &Path) -> io::Result<Replacement> {
        let target = path.canonicalize().or_else(|_| std::path::absolute(path))?;
        let permissions = target.metadata().map_or(Permissions::from_mode(0o600), |old| old.permissions());
        let folder = target.parent().unwrap_or(Path::new("/")).canonicalize()?;
        let created = tempfile::Builder::new().prefix(".export-").permissions(permissions).tempfile_in(folder)?;
        let (file, temporary) = created.into_parts();
        Ok(Replacement { file, temporary, target })
    }

    fn finish(self) -> io::Result<()> {
        let Replacement { mut file, temporary, target } = self;
        // Programs that watch the file must not be woken for nothing.
        if has_same_content(&temporary, &target).unwrap_or(false) {
            return Ok(());
        }
        file.sync_all()?;
        if let Ok(old) = target.metadata() {
            keyfiles::inherit_access(&temporary, &old)?;
        }
        match temporary.persist(&target) {
            // A file that is mounted by itself, as into a container, can only be overwritten.
            Err(failure) if failure.error.kind() == io::ErrorKind::ResourceBusy => {
                let mut mounted = File::create(target)?;
                file.rewind()?;
                io::copy(&mut file, &mut mounted)?;
                mounted.sync_all()
            }
            outcome => outcome.map_err(|failure| failure.error),
        }
    }
}

fn has_same_content(one: &Path, other: &Path) -> io::Result<bool> {
    let mut files = [BufReader::new(File::open(one)?), BufReader::new(File::open(other)?)];
    loop {
        let [one, other] = &mut files;
        let (one_bytes, other_bytes) = (one.fill_buf()?, other.fill_buf()?);
        let length = one_bytes.len().min(other_bytes.len());
        if length == 0 || one_bytes[..length] != other_bytes[..length] {
            return Ok(one_bytes.is_empty() && other_bytes.is_empty());
        }
        files.iter_mut().for_each(|file| file.consume(length));
    }
}
