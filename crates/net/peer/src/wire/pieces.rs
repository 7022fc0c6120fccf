//! Snapshots between members of Quorate. The body of `POST /raft/snapshot` is cut into pieces, and each is compressed
//! and posted by itself, so that a broken connection costs one piece.
//!
//! The path is `/quorate/snapshot/TRANSFER/STEP`. A step may be repeated. Status 202 asks for the next one; any other
//! is the response to the whole snapshot. Other programs refuse the first step, and get the snapshot in one request.

use std::fmt;
use std::io;
use std::time::Duration;

use bytes::Bytes;

pub(crate) const PATH_PREFIX: &str = "/quorate/snapshot/";
/// The most bytes in a piece before compression. Only one piece is in flight at a time, so it must be large for links
/// with a high latency.
pub(crate) const PIECE_BYTES: usize = 4 << 20;
/// How long a sender repeats a step. The receiver waits twice as long.
pub(crate) const RESUME_TIME: Duration = Duration::from_secs(30);
const COMPRESSION_LEVEL: i32 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Also cancels the transfer that the receiver had before.
    Begin,
    /// Counted from 0.
    Piece(u64),
    End,
    Cancel,
}

impl Step {
    pub fn parse(text: &str) -> Option<Step> {
        match text {
            "begin" => Some(Step::Begin),
            "end" => Some(Step::End),
            "cancel" => Some(Step::Cancel),
            number => number.parse().ok().map(Step::Piece),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Begin => out.write_str("begin"),
            Step::Piece(number) => number.fmt(out),
            Step::End => out.write_str("end"),
            Step::Cancel => out.write_str("cancel"),
        }
    }
}

/// Makes a frame of Zstandard with a checksum.
pub(crate) fn compress(piece: &[u8]) -> io::Result<Bytes> {
    let mut compressor = zstd::bulk::Compressor::new(COMPRESSION_LEVEL)?;
    compressor.include_checksum(true)?;
    compressor.compress(piece).map(Bytes::from)
}

pub(crate) fn decompress(frame: &[u8]) -> io::Result<Bytes> {
    zstd::bulk::decompress(frame, PIECE_BYTES).map(Bytes::from)
}
