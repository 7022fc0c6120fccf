//! Fetches and verifies what is to be restored: a state of the archive, or a snapshot file.

use std::io::{self, Read};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use archive::{Archive, Replay, Target, Time, Workspace};
use cli::exit::Exit;
use cli::{TypedFlag, Values};
use ctl_common::archive::progress::ProgressLine;
use ctl_common::archive::{TargetFlags, counted, scratch};
use ctl_common::offline;
use digest_io::IoWrapper;
use disk::{File, Open};
use mvcc::{Bucket, Image};
use proto::etcdserverpb::Member;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::archive::restore::{TO_REVISION, TO_TIME};
use crate::setup::files::failed;

pub const SNAPSHOT_FILE: TypedFlag<String> =
    TypedFlag::new("snapshot-file", "", "take this file of 'etcdctl snapshot save' instead of the archive");
const CHECKSUM_BYTES: u64 = 32;

pub enum Wanted {
    Archived(Target),
    File(PathBuf),
}

/// What the operator has chosen. A relative time is stored as the moment that it meant.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Choice {
    /// The flag as it was typed; empty for the newest state.
    pub typed: String,
    revision: Option<i64>,
    time_us: Option<u64>,
    file: Option<PathBuf>,
}

impl Choice {
    pub fn read(flags: &Values) -> Result<Choice, Exit> {
        let target = TargetFlags { revision: TO_REVISION, time: TO_TIME }.read(flags)?;
        let given = [TO_REVISION.flag, TO_TIME.flag, SNAPSHOT_FILE.flag].into_iter();
        let typed = given.filter_map(|flag| Some(format!("--{}={}", flag.name, flags.given_text(&flag)?))).collect();
        let choice = Choice { typed, ..Choice::default() };
        match (flags.is_given(SNAPSHOT_FILE).then(|| flags.get(SNAPSHOT_FILE)), target) {
            (None, None | Some(Target::Newest)) => Ok(choice),
            (None, Some(Target::Revision(revision))) => Ok(Choice { revision: Some(revision), ..choice }),
            (None, Some(Target::Time(time))) => Ok(Choice { time_us: Some(time.0), ..choice }),
            (Some(""), _) => Err(Exit::bad_args("--snapshot-file needs a path")),
            (Some(path), None) => Ok(Choice { file: Some(std::path::absolute(path)?), ..choice }),
            (Some(_), Some(_)) => Err(Exit::bad_args("a snapshot file has one state, so it takes no time or revision")),
        }
    }

    /// Whether this command line only repeats the earlier one, or chooses nothing.
    pub fn continues(&self, earlier: &Choice) -> bool {
        self.typed.is_empty() || self.typed == earlier.typed
    }

    pub fn wanted(&self) -> Wanted {
        let target = self.revision.map(Target::Revision).or(self.time_us.map(|micros| Target::Time(Time(micros))));
        self.file.clone().map_or(Wanted::Archived(target.unwrap_or(Target::Newest)), Wanted::File)
    }
}

/// A verified state.
pub enum Source<'a> {
    Archived { replay: Box<Replay<'a>>, target: Target, workspace: Workspace },
    File { path: PathBuf, snapshot: Snapshot, contents: Contents },
}

#[derive(Clone)]
pub struct Contents {
    pub revision: i64,
    pub keys: i64,
    pub bytes: u64,
    /// As of the last full snapshot.
    pub members: Vec<Member>,
    /// The stored number of voters.
    pub size: Option<usize>,
}

/// A database, which is sent with its checksum behind it.
#[derive(Clone)]
pub struct Snapshot {
    file: Arc<dyn File>,
    database_bytes: u64,
    checksum: Vec<u8>,
}

impl<'a> Source<'a> {
    pub fn from_archive(archive: &'a Archive, target: Target, flags: &Values) -> Result<Source<'a>, Exit> {
        let (workspace, mut line) = (scratch::workspace(flags)?, ProgressLine::default());
        let mut replay = archive.replay(target, &workspace, &mut |progress| line.show(progress))?;
        line.show(archive::Progress::Checking);
        replay.check()?;
        Ok(Source::Archived { replay: Box::new(replay), target, workspace })
    }

    pub fn from_file(path: &Path) -> Result<Source<'a>, Exit> {
        datadir::restore::status(offline::disk(), path).map_err(offline::tool_error)?;
        let read = || -> io::Result<(Snapshot, Vec<u8>)> {
            let file = offline::disk().open(path, Open::Read)?;
            let (database_bytes, mut stored) =
                (file.len()?.saturating_sub(CHECKSUM_BYTES), vec![0; CHECKSUM_BYTES as usize]);
            file.read_exact_at(database_bytes, &mut stored)?;
            Ok((Snapshot::new(file, database_bytes)?, stored))
        };
        let (snapshot, stored) = read().map_err(|error| failed("read", path, &error))?;
        if snapshot.checksum != stored {
            let why =
                "it is damaged, or not from 'etcdctl snapshot save'. For a member's database, see 'etcdutl recover'";
            return Err(Exit::error(format!("{} has no valid checksum: {why}", path.display())));
        }
        let store = mvcc::Store::open(offline::disk(), path, mvcc::Options { read_only: true, ..Default::default() })?;
        Ok(Source::File { path: path.to_owned(), snapshot, contents: Contents::of(store.image())? })
    }

    pub fn contents(&self) -> Result<Contents, Exit> {
        match self {
            Source::Archived { replay, .. } => Contents::of(&replay.view()),
            Source::File { contents, .. } => Ok(contents.clone()),
        }
    }

    pub fn description(&self) -> Result<String, Exit> {
        let Contents { revision, keys, .. } = self.contents()?;
        let keys = counted(keys, "key");
        Ok(match self {
            Source::Archived { replay, .. } => {
                format!("revision {revision} of {}, with {keys}", replay.position().time())
            }
            Source::File { path, .. } => format!("revision {revision} with {keys}, from the file {}", path.display()),
        })
    }

    /// Applies the pieces that the archive has got since it was opened, up to the target.
    pub fn catch_up(&mut self, newer: &'a Archive) -> Result<(), Exit> {
        let Source::Archived { replay, target, .. } = self else { return Ok(()) };
        let mut line = ProgressLine::default();
        replay.follow(newer);
        Ok(replay.advance(*target, &mut |progress| line.show(progress), &mut |_, _| ControlFlow::Continue(()))?)
    }

    pub fn finish(self) -> Result<Snapshot, Exit> {
        match self {
            Source::Archived { replay, workspace, .. } => {
                let database_bytes = replay.finish()?;
                let file = workspace.disk.open(&workspace.file, Open::Read)?;
                file.set_len(database_bytes)?;
                Ok(Snapshot::new(file, database_bytes)?)
            }
            Source::File { snapshot, .. } => Ok(snapshot),
        }
    }
}

impl Contents {
    fn of(image: &Image) -> Result<Contents, Exit> {
        let mut members = Vec::new();
        for pair in image.scan(Bucket::Members, b"", None) {
            members.push(state::members::Member::from_json(&pair?.1)?.to_proto());
        }
        let size = image.get_kv(autopilot::stored::SIZE, image.revision())?;
        let size = size.and_then(|pair| str::from_utf8(&pair.value).ok()?.trim().parse().ok()).filter(|size| *size > 0);
        Ok(Contents { revision: image.revision(), keys: image.live_keys(), bytes: image.size(), members, size })
    }
}

impl Snapshot {
    fn new(file: Arc<dyn File>, database_bytes: u64) -> io::Result<Snapshot> {
        let mut hash = IoWrapper(Sha256::new());
        io::copy(&mut first_bytes(file.as_ref(), database_bytes), &mut hash)?;
        Ok(Snapshot { file, database_bytes, checksum: hash.0.finalize().to_vec() })
    }

    pub fn length(&self) -> u64 {
        self.database_bytes + CHECKSUM_BYTES
    }

    pub fn reader(&self) -> impl Read {
        first_bytes(self.file.as_ref(), self.database_bytes).chain(&self.checksum[..])
    }
}

struct Reader<'a> {
    file: &'a dyn File,
    offset: u64,
}

fn first_bytes(file: &dyn File, length: u64) -> impl Read {
    io::BufReader::with_capacity(1 << 20, Reader { file, offset: 0 }.take(length))
}

impl Read for Reader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(self.offset, buffer)?;
        self.offset += count as u64;
        Ok(count)
    }
}
