//! The disks and directories of one machine, and the shell commands with which people change them.
//!
//! A command may fail in part, as `rm -rf` does at a mount point. People go on then, and so does the test.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use operator::procedures::{Disk, Layout, Manner, Part};

use crate::BoxError;
use crate::tools::wait_for;

const SCRIPT_MAX: Duration = Duration::from_mins(1);
/// The file is longer, but the few keys of a run are at its beginning.
const DB_USED_BYTES_MAX: u64 = 512 << 10;
/// `others DIR ACTION...` runs an action of `find` on the entries that are not etcd's. Most of a log segment is zeros.
const FUNCTIONS: &str = r#"
others() { dir=$1; shift; [ ! -d $dir ] || find $dir/ -mindepth 1 -maxdepth 1 ! -name member ! -name snap ! -name wal "$@"; }
copy() { mkdir -p $2 && cp -a --sparse=always $1/. $2/; }
"#;

/// Runs scripts in the directory of a run, and keeps their output.
pub struct Shell {
    pub directory: PathBuf,
    pub log: PathBuf,
    pub variables: Vec<(&'static str, PathBuf)>,
}

impl Shell {
    /// `tools` is the directory of `etcdctl` and `etcdutl`.
    pub fn prepare(&self, script: &str, tools: &Path) -> Result<Command, BoxError> {
        let mut log = File::options().create(true).append(true).open(&self.log)?;
        writeln!(log, "==== {script}")?;
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("{FUNCTIONS}{script}")]).env_clear().current_dir(&self.directory);
        shell.envs(self.variables.iter().cloned());
        shell.env("PATH", format!("{}:{}", tools.display(), std::env::var("PATH")?));
        shell.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Ok(shell)
    }

    /// Returns the output of a script that has failed.
    pub fn run(&self, script: &str, tools: &Path) -> Result<Option<String>, BoxError> {
        let mut shell = self.prepare(script, tools)?;
        let begin = usize::try_from(fs::metadata(&self.log)?.len())?;
        if wait_for(&mut shell.spawn()?, SCRIPT_MAX)?.success() {
            return Ok(None);
        }
        Ok(Some(String::from_utf8_lossy(&fs::read(&self.log)?[begin..]).into_owned()))
    }
}

/// A data directory and its log, as absolute paths.
#[derive(Clone)]
pub struct Tree {
    pub data: String,
    /// The value of `--wal-dir`.
    pub wal_dir: Option<String>,
}

impl Tree {
    pub fn plain(data: &Path) -> Tree {
        Tree { data: data.display().to_string(), wal_dir: None }
    }

    pub fn snap(&self) -> String {
        format!("{}/member/snap", self.data)
    }

    pub fn db(&self) -> String {
        format!("{}/db", self.snap())
    }

    pub fn log(&self) -> String {
        self.wal_dir.clone().unwrap_or_else(|| format!("{}/member/wal", self.data))
    }

    pub fn flags(&self) -> Vec<String> {
        let wal_dir = self.wal_dir.iter().map(|directory| format!("--wal-dir={directory}"));
        wal_dir.chain([format!("--data-dir={}", self.data)]).collect()
    }

    pub fn with_suffix(&self, suffix: &str) -> Tree {
        let append = |path: &String| format!("{path}{suffix}");
        Tree { data: append(&self.data), wal_dir: self.wal_dir.as_ref().map(append) }
    }

    pub fn rename_script(&self, to: &Tree) -> String {
        let pairs = [(&self.data, &to.data)].into_iter().chain(self.wal_dir.iter().zip(&to.wal_dir));
        pairs.map(|(from, to)| format!("mv -T {from} {to}")).collect::<Vec<_>>().join(" && ")
    }

    pub fn delete_script(&self, part: Part, manner: Manner) -> String {
        let Tree { data, wal_dir } = self;
        let directories = match part {
            _ if manner == Manner::Overwrite => return "true".to_owned(),
            Part::Pages => return "true".to_owned(),
            Part::Db => return format!("rm -f {}", self.db()),
            Part::Rest => return format!("for it in {data} {data}/member; do others $it -exec rm -rf {{}} +; done"),
            Part::Snap => vec![self.snap()],
            Part::Log => vec![self.log()],
            Part::Member => wal_dir.iter().cloned().chain([format!("{data}/member")]).collect(),
            Part::All => wal_dir.iter().chain([data]).cloned().collect(),
        };
        let suffix = if manner == Manner::Refill { "/*" } else { "" };
        directories.iter().fold("rm -rf".to_owned(), |script, directory| format!("{script} {directory}{suffix}"))
    }

    pub fn copy_script(&self, to: &Tree, part: Part, manner: Manner) -> String {
        let snap = format!("copy {} {}", self.snap(), to.snap());
        let log = format!("copy {} {}", self.log(), to.log());
        let others = |inner: &str| {
            let (from, to) = (format!("{}{inner}", self.data), format!("{}{inner}", to.data));
            format!("mkdir -p {to} && others {from} -exec cp -a -t {to}/ {{}} +")
        };
        let copy = match part {
            Part::All => format!("{snap}; {log}; {}; {}", others("/member"), others("")),
            Part::Member => format!("{snap}; {log}; {}", others("/member")),
            Part::Rest => format!("{}; {}", others("/member"), others("")),
            Part::Snap => snap,
            Part::Log => log,
            Part::Db => format!("mkdir -p {} && cp -a {} {}", to.snap(), self.db(), to.db()),
            Part::Pages => format!("dd if={} of={} bs=8192 skip=1 seek=1 conv=notrunc,sparse", self.db(), to.db()),
        };
        format!("{}; {copy}", to.delete_script(part, manner))
    }

    /// Returns whether the database has the text.
    pub fn flip_bit_in(&self, text: &str) -> Result<bool, BoxError> {
        let positions = self.positions_of(text);
        for position in &positions {
            File::options().write(true).open(self.db())?.write_all_at(&[text.as_bytes()[0] ^ 1], *position)?;
        }
        Ok(!positions.is_empty())
    }

    /// A database that is missing has no text.
    fn positions_of(&self, text: &str) -> Vec<u64> {
        let mut content = Vec::new();
        if File::open(self.db()).and_then(|file| file.take(DB_USED_BYTES_MAX).read_to_end(&mut content)).is_err() {
            return Vec::new();
        }
        let is_text = |window: &[u8]| window[0] == text.as_bytes()[0] && window == text.as_bytes();
        (0..).zip(content.windows(text.len())).filter(|(_, window)| is_text(window)).map(|(at, _)| at).collect()
    }
}

/// The two file systems of a machine.
pub struct Disks {
    first: String,
    second: String,
}

impl Disks {
    pub fn new(prefix: &Path) -> Disks {
        Disks { first: format!("{}-first", prefix.display()), second: format!("{}-second", prefix.display()) }
    }

    pub fn tree(&self, layout: Layout) -> Tree {
        let wal_dir = (layout == Layout::WalDirFlag).then(|| format!("{}/log", self.second));
        Tree { data: format!("{}/etcd", self.first), wal_dir }
    }

    /// The first disk is `directory`, if there is one. Otherwise it is in memory, like the second.
    pub fn mount_script(&self, directory: Option<&Path>) -> String {
        let Disks { first, second } = self;
        let in_memory = "mount -t tmpfs -o size=2g,mode=700 tmpfs";
        let mount_first = match directory.map(Path::display) {
            Some(directory) => format!("mount --bind $(mktemp -d -p {directory})"),
            None => in_memory.to_owned(),
        };
        format!("mkdir {first} {second} && {mount_first} {first} && {in_memory} {second}")
    }

    /// Moves a directory to the second disk, with the files that it has.
    pub fn layout_script(&self, layout: Layout) -> Option<String> {
        let (directory, is_mount) = attached(&self.tree(layout), layout)?;
        let target = format!("{}/attached", self.second);
        let attach = match is_mount {
            true => format!("mkdir {directory} && mount --bind {target} {directory}"),
            false => format!("ln -s {target} {directory}"),
        };
        Some(format!("umask 077; mkdir -p {directory} && copy {directory} {target} && rm -r {directory} && {attach}"))
    }

    /// Whether a directory of the member is on the second disk now.
    pub fn is_second_in_use(&self, tree: &Tree) -> bool {
        let device = |path: &String| fs::metadata(path).ok().map(|metadata| metadata.dev());
        [tree.snap(), tree.log()].iter().any(|path| device(path) == device(&self.second))
    }

    /// The script fails unless the disks then behave as wanted.
    pub fn change_script(&self, disk: Disk) -> String {
        let leave = |kib: u32| format!("mount -o remount,size=$(($(df -k --output=used $it | tail -1) + {kib}))k $it");
        let refuses = |kib: u32| format!("! fallocate -l {kib}KiB $it/probe && rm -f $it/probe");
        let change = match disk {
            // A size of zero would mean that there is no limit.
            Disk::Full => format!("echo > $it/filler; {} && {}", leave(0), refuses(64)),
            Disk::Tight => format!("{} && {}", leave(32 << 10), refuses(64 << 10)),
            Disk::ReadOnly => "mount -o remount,ro $it && ! touch $it/probe".to_owned(),
            Disk::Sound => "mount -o remount,rw,size=2g $it".to_owned(),
        };
        format!("for it in {} {}; do {change} || exit; done", self.first, self.second)
    }
}

/// The directory that is attached, and whether it is a mount.
fn attached(tree: &Tree, layout: Layout) -> Option<(String, bool)> {
    let directory = match layout {
        Layout::Plain | Layout::WalDirFlag => return None,
        Layout::MemberMount | Layout::MemberLink => format!("{}/member", tree.data),
        Layout::SnapMount | Layout::SnapLink => tree.snap(),
        Layout::LogMount | Layout::LogLink => tree.log(),
    };
    Some((directory, matches!(layout, Layout::MemberMount | Layout::SnapMount | Layout::LogMount)))
}
