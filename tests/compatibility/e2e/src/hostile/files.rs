//! Truncated files and files with flipped bits in a data directory.

use super::{Report, count_keys, no_panic, put_keys};
use crate::BoxError;
use crate::workload;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::path::{Path, PathBuf};
use testkit::server::ServerConfig;

const KEYS: usize = 400;
/// The part of a log to damage. Its end is preallocated and empty.
const LOG_BYTES: u64 = 120_000;

/// The number of rounds that may be added until the server has noticed damage to its log.
const EXTRA_ROUNDS_MAX: usize = 100;

/// The damage to a file.
#[derive(Clone, Copy, Debug)]
enum Damage {
    Flip(u64),
    Truncate(u64),
}

/// Runs the tests, `rounds` for each file.
pub async fn all(config: &ServerConfig, report: &mut Report, rounds: usize) -> Result<(), BoxError> {
    let whole = config.clone().with(["--snapshot-count", "100"]);
    let server = whole.start()?;
    put_keys(&workload::connect(whole.url()).await?, KEYS).await?;
    server.stop()?;
    let mut random = StdRng::seed_from_u64(11);
    for kind in ["wal", "snap", "db"] {
        let (mut served, mut refused) = (0, 0);
        for round in 0..rounds + EXTRA_ROUNDS_MAX {
            // Only the log has checksums and no substitute, so only there must some damage prevent a start.
            if round >= rounds && (kind != "wal" || refused > 0) {
                break;
            }
            let copy = config.data.with_extension(format!("{kind}-{round}"));
            copy_dir(&config.data, &copy)?;
            let file = newest(&copy, kind)?;
            let length = std::fs::metadata(&file)?.len().min(LOG_BYTES);
            let offset = random.random_range(0..length);
            let damage = if random.random_ratio(1, 3) { Damage::Truncate(offset) } else { Damage::Flip(offset) };
            damage.inflict(&file)?;
            let case = ServerConfig { data: copy.clone(), ..whole.clone() };
            match start_damaged(&case, kind, damage, &file).await? {
                true => served += 1,
                false => refused += 1,
            }
            std::fs::remove_dir_all(&copy)?;
        }
        if kind == "wal" && refused == 0 {
            return Err(format!("none of {served} damages to the log was noticed").into());
        }
        report.pass(&format!("damaged {kind}: {served} starts succeeded, {refused} were refused"));
    }
    Ok(())
}

/// Starts a server with a damaged file. Returns whether it serves requests, and an error if it panics, loses data that
/// is still on the disk, or exits without a reason.
async fn start_damaged(config: &ServerConfig, kind: &str, damage: Damage, file: &Path) -> Result<bool, BoxError> {
    let what = format!("{damage:?} in {}", file.display());
    match config.start() {
        Ok(server) => {
            let found = count_keys(&workload::connect(config.url()).await?).await?;
            server.kill()?;
            no_panic(&config.log(), &what)?;
            // Data in the truncated part is lost. A flipped bit in the log is detected or harmless. The database format
            // has no checksum for pages, so a changed key or value is not detected.
            if kind != "db" && matches!(damage, Damage::Flip(_)) && found != KEYS as i64 {
                return Err(format!("{what}: {found} of {KEYS} keys, without an error").into());
            }
            Ok(true)
        }
        Err(text) => {
            no_panic(&config.log(), &what)?;
            if text.contains("\"level\":\"fatal\"") || text.contains("\"level\":\"error\"") {
                return Ok(false);
            }
            Err(format!("{what}: exited without a clear error:\n{text}").into())
        }
    }
}

impl Damage {
    fn inflict(self, file: &Path) -> Result<(), BoxError> {
        match self {
            Damage::Truncate(length) => std::fs::File::options().write(true).open(file)?.set_len(length)?,
            Damage::Flip(offset) => {
                let mut bytes = std::fs::read(file)?;
                let offset = usize::try_from(offset)?;
                bytes[offset] ^= 1 << (offset % 8);
                std::fs::write(file, bytes)?;
            }
        }
        Ok(())
    }
}

/// The file of this kind that the server reads when it starts.
fn newest(data: &Path, kind: &str) -> Result<PathBuf, BoxError> {
    let folder = data.join("member").join(if kind == "wal" { "wal" } else { "snap" });
    let mut files: Vec<PathBuf> = std::fs::read_dir(folder)?.map(|e| Ok(e?.path())).collect::<Result<_, BoxError>>()?;
    let fits = |path: &PathBuf| match kind {
        "db" => path.ends_with("db"),
        other => path.extension().is_some_and(|extension| extension == other),
    };
    files.retain(fits);
    files.sort();
    files.pop().ok_or_else(|| format!("no {kind} file").into())
}

/// Copies files and keeps them sparse.
fn copy_dir(from: &Path, to: &Path) -> Result<(), BoxError> {
    let status = std::process::Command::new("cp").args(["-r", "--sparse=always"]).arg(from).arg(to).status()?;
    if status.success() { Ok(()) } else { Err("cp failed".into()) }
}
