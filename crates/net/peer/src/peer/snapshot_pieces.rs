//! Sends a snapshot in the steps of [`crate::wire::pieces`].

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use http::{Method, Response, StatusCode};
use tokio::sync::mpsc;

use super::Peer;
use super::snapshot::{RESPONSE_BYTES_MAX, WRITE_TIMEOUT, refusal, with_sources};
use crate::config::DIAL_BACKOFF_MIN;
use crate::host::SnapshotSource;
use crate::wire::pieces::{self, PATH_PREFIX, PIECE_BYTES, RESUME_TIME, Step};
use crate::wire::{HttpRequest, headers};

pub(super) struct Transfer<'a> {
    peer: &'a Peer,
    name: String,
    end_timeout: Duration,
}

impl<'a> Transfer<'a> {
    /// `None` if the peer takes no pieces.
    pub async fn begin(peer: &'a Peer, end_timeout: Duration) -> Result<Option<Transfer<'a>>, String> {
        let nanos = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        let transfer = Transfer { peer, name: format!("{}-{nanos:x}", peer.local_id()), end_timeout };
        let response = transfer.post(Step::Begin, Bytes::new()).await?;
        Ok((response.status() == StatusCode::ACCEPTED).then_some(transfer))
    }

    pub async fn send(self, message: Bytes, database: Box<dyn SnapshotSource>) -> Result<(), String> {
        let (sender, mut frames) = mpsc::channel::<Bytes>(1);
        let limit = Arc::new(FrameLimit::default());
        let readers_limit = limit.clone();
        let reader = tokio::task::spawn_blocking(move || read_frames(message, database, &readers_limit, &sender));
        let mut number = 0;
        while let Some(frame) = frames.recv().await {
            let (bytes, began) = (frame.len(), Instant::now());
            self.deliver(Step::Piece(number), frame, StatusCode::ACCEPTED).await?;
            limit.delivered(bytes, began.elapsed());
            number += 1;
        }
        if let Err(error) = reader.await.map_err(io::Error::other).flatten() {
            // If this is lost, the receiver gives up by itself.
            drop(self.post(Step::Cancel, Bytes::new()).await);
            return Err(error.to_string());
        }
        self.deliver(Step::End, Bytes::new(), StatusCode::NO_CONTENT).await
    }

    /// Repeats a step until the receiver has responded to it.
    async fn deliver(&self, step: Step, body: Bytes, expected: StatusCode) -> Result<(), String> {
        let mut broken_at = None;
        loop {
            let error = match self.post(step, body.clone()).await {
                Ok(response) if response.status() == expected => return Ok(()),
                Ok(response) if indicates_truncation(response.status()) => refusal(response.status(), response.body()),
                Ok(response) => return Err(refusal(response.status(), response.body())),
                Err(error) => error,
            };
            if broken_at.is_none() {
                let remote_peer_id = self.peer.ids().1;
                tracing::warn!("remote-peer-id" = remote_peer_id, %step, error, "resuming an interrupted snapshot");
            }
            let broken_for = broken_at.get_or_insert_with(Instant::now).elapsed();
            if broken_for > RESUME_TIME {
                return Err(format!("step {step} has failed for {} s: {error}", RESUME_TIME.as_secs()));
            }
            tokio::time::sleep(broken_for.clamp(DIAL_BACKOFF_MIN, Duration::from_secs(1))).await;
        }
    }

    async fn post(&self, step: Step, body: Bytes) -> Result<Response<Bytes>, String> {
        let shared = &self.peer.shared;
        let url = self.peer.urls().current().ok_or("the peer has no usable URL")?;
        let (path, headers) =
            (format!("{PATH_PREFIX}{}/{step}", self.name), headers::sender_headers(&shared.config.identity));
        let timeout = match step {
            Step::Begin | Step::Cancel => shared.config.dialing.timeout + shared.config.dialing.read_timeout,
            Step::Piece(_) => WRITE_TIMEOUT,
            Step::End => self.end_timeout,
        };
        let request = HttpRequest { method: Method::POST, path, headers, body };
        let response = shared.http_client.request(&url, request, RESPONSE_BYTES_MAX, timeout).await;
        response.map_err(|error| with_sources(&error)).inspect_err(|_| self.peer.urls().mark_failed(&url))
    }
}

/// Whether the status says that the piece has not arrived whole, at the receiver or at a proxy before it.
fn indicates_truncation(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 502..=504)
}

/// A frame should take about this long: well within the timeouts of a request, and well above a round trip.
const FRAME_TIME: Duration = Duration::from_secs(2);
const FRAME_BYTES_MIN: usize = 128 << 10;

/// The compressed bytes that the link carries in [`FRAME_TIME`].
#[derive(Default)]
struct FrameLimit(AtomicUsize);

impl FrameLimit {
    fn delivered(&self, bytes: usize, took: Duration) {
        let carried = (bytes as f64 * FRAME_TIME.div_duration_f64(took)) as usize;
        if took > FRAME_TIME {
            self.0.store(carried, Ordering::Relaxed);
        } else {
            // a small frame shows only the round trip
            self.0.fetch_max(carried, Ordering::Relaxed);
        }
    }

    /// Halves the piece until its frames are within the limit.
    fn compress(&self, piece: &[u8], send: &mut dyn FnMut(Bytes) -> io::Result<()>) -> io::Result<()> {
        let frame = pieces::compress(piece)?;
        if frame.len() <= self.0.load(Ordering::Relaxed).max(FRAME_BYTES_MIN) {
            return send(frame);
        }
        drop(frame);
        piece.chunks(piece.len().div_ceil(2)).try_for_each(|half| self.compress(half, send))
    }
}

/// Ends early if nobody takes the frames.
fn read_frames(
    message: Bytes,
    mut database: Box<dyn SnapshotSource>,
    limit: &FrameLimit,
    frames: &mpsc::Sender<Bytes>,
) -> io::Result<()> {
    let send = |piece: &[u8]| limit.compress(piece, &mut |frame| frames.blocking_send(frame).map_err(io::Error::other));
    // The message goes first and alone: the receiver may refuse it.
    message.chunks(PIECE_BYTES).try_for_each(send)?;
    let mut piece = Vec::new();
    while let Some(mut part) = database.next_part()? {
        while !part.is_empty() {
            piece.extend_from_slice(&part.split_to(part.len().min(PIECE_BYTES - piece.len())));
            if piece.len() == PIECE_BYTES {
                send(&piece)?;
                piece.clear();
            }
        }
    }
    send(&piece)?;
    super::snapshot::log_read(database.size());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_follow_the_speed_of_the_link() {
        let (limit, mut random) = (FrameLimit::default(), testkit::Rng(1));
        let piece: Vec<u8> = (0..100_000).flat_map(|_| random.next_u64().to_le_bytes()).collect();
        let frames = || {
            let mut parts = Vec::new();
            limit
                .compress(&piece, &mut |frame| pieces::decompress(&frame).map(|part| parts.push(part)))
                .expect("valid");
            assert!(parts.concat() == piece);
            parts.len()
        };
        assert_eq!(frames(), 8, "an unknown link may be slow");
        limit.delivered(100_000, Duration::from_millis(100));
        limit.delivered(10, Duration::from_millis(100));
        assert_eq!(frames(), 1);
        limit.delivered(800_000, Duration::from_secs(6));
        assert_eq!(frames(), 4);
    }
}
