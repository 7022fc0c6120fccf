//! Answers other members: with the facts, or with the parts of this member's database.

use std::sync::Arc;
use std::time::{Duration, Instant};

use admission::snapshot_pace::SnapshotPace;
use bytes::Bytes;
use member::failure::Failure;
use member::handle::{MemberHandle, on_reader_thread};
use member::pins::Pinned;
use prost::Message;
use proto::quoratepb::{DatabaseRequest, IntegrityRequest, IntegrityResponse};
use tokio::sync::Mutex;

use crate::IntegrityDriver;

/// A part ends with the chunk that reaches this size.
const PART_BYTES: usize = 1 << 20;
/// A transfer keeps pages from being reused, so it ends if its receiver falls silent.
const IDLE_MAX: Duration = Duration::from_secs(15);

/// Sends to one member at a time.
pub(crate) struct Donor {
    transfer: Mutex<Option<Transfer>>,
    pace: SnapshotPace,
}

struct Transfer {
    id: u64,
    receiver_id: u64,
    chunks: mvcc::SnapshotChunks,
    offset: u64,
    /// The CRC-32C of all before `offset`.
    checksum: u32,
    used_at: Instant,
    /// Counts as a held view in the metrics.
    _pin: Pinned<()>,
}

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("the URL leads to another member")]
    OtherMember,
    #[error("it does not list this member, which may have been removed")]
    NoMember,
    #[error("its data is unverified, damaged or disputed")]
    Unfit,
    #[error("it has not applied entry {0} yet")]
    Behind(u64),
    #[error("it is sending its database to another member")]
    Busy,
    #[error("it has given up the transfer")]
    UnknownTransfer,
    #[error(transparent)]
    Failed(#[from] Failure),
}

impl Donor {
    pub fn new(bytes_per_second: u64) -> Donor {
        Donor { transfer: Mutex::default(), pace: SnapshotPace::new(bytes_per_second) }
    }

    pub fn end_idle_transfer(&self) {
        if let Ok(mut transfer) = self.transfer.try_lock() {
            transfer.take_if(|transfer| transfer.used_at.elapsed() > IDLE_MAX);
        }
    }
}

impl IntegrityDriver {
    /// Responds to an encoded `IntegrityRequest`. `None` if it is invalid.
    pub async fn respond(self: Arc<Self>, handle: MemberHandle, request: Bytes) -> Option<Bytes> {
        let response = self.answer(&handle, IntegrityRequest::decode(request).ok()?).await;
        let refused = |why: Refusal| IntegrityResponse { refusal: why.to_string(), ..IntegrityResponse::default() };
        Some(response.unwrap_or_else(refused).encode_to_vec().into())
    }

    async fn answer(&self, handle: &MemberHandle, request: IntegrityRequest) -> Result<IntegrityResponse, Refusal> {
        let identity = self.member.identity();
        if (request.cluster_id, request.member_id) != (identity.cluster_id, identity.member_id) {
            return Err(Refusal::OtherMember);
        }
        // A cluster keeps its ID after `--force-new-cluster`, but its history differs from that of the members that it
        // has dropped.
        let is_from_member = self.member.view().members().get(request.sender_id).is_some();
        if is_from_member && request.sender_unopened {
            self.unopened.lock().insert(request.sender_id, Instant::now());
        }
        if !is_from_member && request.database.is_some() {
            return Err(Refusal::NoMember);
        }
        let sender_id = request.sender_id;
        let Some(request) = request.database else {
            return Ok(IntegrityResponse { facts: Some(self.current_facts().await), ..IntegrityResponse::default() });
        };
        let mut slot = self.donor.transfer.try_lock().map_err(|_| Refusal::Busy)?;
        // A member that starts a new transfer has abandoned its earlier one.
        slot.take_if(|known| request.transfer == 0 && known.receiver_id == sender_id);
        let (transfer, response) = match request {
            DatabaseRequest { transfer: 0, .. } if slot.is_some() => return Err(Refusal::Busy),
            DatabaseRequest { transfer: 0, index_min, .. } => self.begin_transfer(handle, sender_id, index_min).await?,
            DatabaseRequest { transfer: id, offset, .. } => {
                let known = slot.take_if(|known| known.id == id).filter(|known| known.offset == offset);
                (known.ok_or(Refusal::UnknownTransfer)?, IntegrityResponse::default())
            }
        };
        let (transfer, part) = on_reader_thread(move || transfer.read_part()).await?.map_err(Failure::from)?;
        // A difference may show while the database is on its way.
        if !integrity::repair::can_donate(&self.facts()) {
            return Err(Refusal::Unfit);
        }
        let applied = self.member.view().applied_entry().index;
        tokio::time::sleep(self.donor.pace.pause(part.len(), applied, Instant::now())).await;
        let response = IntegrityResponse { transfer: transfer.id, part, checksum: transfer.checksum, ..response };
        *slot = (transfer.chunks.remaining() > 0).then(|| Transfer { used_at: Instant::now(), ..transfer });
        Ok(response)
    }

    async fn begin_transfer(
        &self,
        handle: &MemberHandle,
        receiver_id: u64,
        index_min: u64,
    ) -> Result<(Transfer, IntegrityResponse), Refusal> {
        let (snapshot, source) = handle.donation().await?;
        if source.last().index < index_min {
            return Err(Refusal::Behind(index_min));
        }
        // Check after taking the snapshot, so that the facts don't describe an earlier database.
        if !integrity::repair::can_donate(&self.current_facts().await) {
            return Err(Refusal::Unfit);
        }
        let transfer = Transfer {
            id: handle.next_ticket(),
            receiver_id,
            chunks: source.stream(),
            offset: 0,
            checksum: 0,
            used_at: Instant::now(),
            _pin: self.member.pins().mark(),
        };
        let snapshot = snapshot.encode_to_vec().into();
        Ok((transfer, IntegrityResponse { snapshot, database_bytes: source.len(), ..IntegrityResponse::default() }))
    }
}

impl Transfer {
    fn read_part(mut self) -> mvcc::Result<(Transfer, Bytes)> {
        let mut part = Vec::new();
        while part.len() < PART_BYTES
            && let Some(chunk) = self.chunks.next_chunk()?
        {
            part.extend_from_slice(&chunk);
        }
        self.offset += part.len() as u64;
        self.checksum = crc32c::crc32c_append(self.checksum, &part);
        Ok((self, part.into()))
    }
}
