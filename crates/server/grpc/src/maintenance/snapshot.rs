//! The database as a stream: parts of 32 KiB, then the SHA-256 of all of them. A slow client holds one chunk in memory,
//! and the commit that the chunks are read from, whose pages are not reused meanwhile.

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use member::failure::Failure;
use member::handle::{MemberHandle, on_reader_thread};
use member::pins::Pinned;
use memory_budget::Charge;
use mvcc::{SnapshotChunks, SnapshotSource};
use proto::etcdserverpb::SnapshotResponse;
use std::time::Instant;
use telemetry::logging::{self, lines};
use tokio_stream::Stream;
use tonic::Status;

/// The bytes in one message.
const PART_BYTES: usize = 32 * 1024;
/// What a snapshot holds of the database at a time.
pub const MEMORY_BYTES: usize = 128 << 10;

struct Progress {
    handle: MemberHandle,
    chunks: Pinned<SnapshotChunks>,
    version: String,
    len: u64,
    /// The bytes that have not been sent yet.
    remaining: u64,
    /// Bytes that were read but not sent yet.
    unsent: Bytes,
    /// Of AWS-LC, which is fast also on processors without instructions for SHA.
    hash: Context,
    ended: bool,
    began: Instant,
    _memory: Charge,
}

/// The applied state needs a commit. A member that is left behind can't make one, and its state is outdated in any case.
async fn source(handle: &MemberHandle) -> Result<SnapshotSource, Failure> {
    tokio::select! {
        biased;
        source = handle.snapshot_source() => source,
        () = handle.status().left_behind() => {
            logging::warn("the disk hangs, so the snapshot has only what was committed to the database before", &[]);
            Ok(handle.view().kv().committed_file())
        }
    }
}

/// The messages of a snapshot of the current applied state.
pub async fn parts(
    handle: MemberHandle,
    memory: Charge,
) -> Result<impl Stream<Item = Result<SnapshotResponse, Status>> + Send + use<>, Failure> {
    let (began, source) = (Instant::now(), source(&handle).await?);
    let versions = handle.view().versions();
    let version = versions.storage.filter(|_| handle.version() >= state::Version::V3_6);
    let (len, version) = (source.len(), version.map(|version| version.to_string()).unwrap_or_default());
    lines::sending_snapshot(len, &version);
    let progress = Progress {
        chunks: handle.pins().hold_backup(source.stream()),
        handle,
        version,
        len,
        remaining: len,
        unsent: Bytes::new(),
        hash: Context::new(&SHA256),
        ended: false,
        began,
        _memory: memory,
    };
    Ok(futures_util::stream::unfold(progress, |mut progress| async move {
        if progress.ended {
            return None;
        }
        let part = progress.next().await.map_err(Status::from);
        progress.ended |= part.is_err();
        Some((part, progress))
    }))
}

impl Progress {
    async fn next(&mut self) -> Result<SnapshotResponse, Failure> {
        if self.remaining == 0 {
            self.ended = true;
            let sum = Bytes::copy_from_slice(self.hash.clone().finish().as_ref());
            lines::sending_checksum(self.len, sum.len());
            lines::sent_snapshot(self.len, self.began.elapsed(), &self.version);
            return Ok(self.message(sum));
        }
        if self.unsent.is_empty() {
            self.unsent = self.read().await?;
        }
        let part = self.unsent.split_to(self.unsent.len().min(PART_BYTES));
        self.remaining = self.remaining.saturating_sub(part.len() as u64);
        Ok(self.message(part))
    }

    async fn read(&mut self) -> Result<Bytes, Failure> {
        let ended = || Failure::Other("the database is shorter than expected".to_owned());
        let mut chunks = self.chunks.take().ok_or(Failure::Cut)?;
        let mut hash = self.hash.clone();
        // Hashed there too, so that the other clients of this thread don't wait for it.
        let (chunks, hash, chunk) = on_reader_thread(move || {
            let chunk = chunks.next_chunk();
            if let Ok(Some(bytes)) = &chunk {
                hash.update(bytes);
            }
            (chunks, hash, chunk)
        })
        .await?;
        self.chunks.put_back(chunks);
        self.hash = hash;
        let chunk = chunk?.ok_or_else(ended)?;
        let applied = self.handle.view().applied_entry().index;
        let pause = self.handle.overload().snapshot_pace.pause(chunk.len(), applied, Instant::now());
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        Ok(chunk)
    }

    fn message(&self, blob: Bytes) -> SnapshotResponse {
        SnapshotResponse { header: None, remaining_bytes: self.remaining, blob, version: self.version.clone() }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.handle.metrics().backend_snapshot.observe(self.began.elapsed());
    }
}
