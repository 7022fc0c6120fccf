//! Large reads: all objects of a kind, and a backup. Both are checked as they arrive, and not kept. Each has a thread of its own,
//! so that the load waits for the server and not for this program.

use super::keys::{END_MARKER, Kind, Values, number_of};
use super::ledger::Stored;
use super::requests::prefix_end;
use crate::BoxError;
use crate::grpc::{Connection, Stream};
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{RangeRequest, RangeStreamResponse, SnapshotRequest, SnapshotResponse};
use proto::mvccpb::KeyValue;
use sha2::{Digest, Sha256};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// A read fails if the server sends nothing for this time.
const SILENCE_MAX: Duration = Duration::from_mins(5);
/// The magic number of a bbolt file, and its offset.
const MAGIC: [u8; 4] = 0xED0C_DAED_u32.to_le_bytes();
const MAGIC_OFFSET: usize = 16;

/// The objects of one kind, as a member has listed them.
pub struct Listing {
    kind: Kind,
    values: Values,
    last_key: Bytes,
    pub count: usize,
    /// By number. Empty for [`Kind::Other`], whose objects must all have their first version.
    pub stored: Vec<Stored>,
    total_count: usize,
    /// The first object that is out of order, or whose key or value nobody has written.
    pub fault: Option<String>,
}

impl Listing {
    /// For a kind of which this many objects ever exist.
    pub fn new(kind: Kind, total_count: usize, values: Values) -> Listing {
        let stored = vec![Stored::default(); if kind == Kind::Other { 0 } else { total_count }];
        Listing { kind, values, last_key: Bytes::new(), count: 0, stored, total_count, fault: None }
    }

    /// Reads the objects with `RangeStream`, as an API server does when it fills its cache. Revision 0 is the latest.
    pub async fn read(mut self, url: String, revision: i64) -> Result<Listing, BoxError> {
        let prefix = self.kind.prefix();
        let request =
            RangeRequest { key: prefix.into(), range_end: prefix_end(prefix), revision, ..Default::default() };
        on_own_thread(async move {
            let mut stream = open(&url, "/etcdserverpb.KV/RangeStream", &request).await?;
            while let Some(message) = timeout(SILENCE_MAX, stream.next()).await?? {
                let kvs = RangeStreamResponse::decode(message)?.range_response.unwrap_or_default().kvs;
                kvs.into_iter().for_each(|kv| self.take(kv));
            }
            Ok(self)
        })
        .await
    }

    fn take(&mut self, kv: KeyValue) {
        if kv.key.ends_with(END_MARKER.as_bytes()) {
            return;
        }
        if let Err(why) = self.check(&kv) {
            self.fault.get_or_insert_with(|| format!("{:?} {why}", kv.key));
        }
        self.count += 1;
        self.last_key = kv.key;
    }

    fn check(&mut self, kv: &KeyValue) -> Result<(), &'static str> {
        let is_known = |number: &usize| *number < self.total_count && self.kind.key(*number) == kv.key;
        let number = number_of(&kv.key).filter(is_known).ok_or("was never written")?;
        let version = kv.version as u32;
        match self.stored.get_mut(number) {
            Some(stored) => *stored = Stored { revision: kv.mod_revision, version },
            None if version != 1 => return Err("has changed"),
            None => {}
        }
        if kv.key <= self.last_key {
            return Err("is out of order");
        }
        if (kv.lease != 0) != (self.kind == Kind::Event) {
            return Err("has a wrong lease");
        }
        if self.values.is_right(self.kind, number, version, &kv.value) { Ok(()) } else { Err("has a wrong value") }
    }
}

/// Reads a backup and checks it. Returns its size.
pub async fn backup(url: String) -> Result<u64, BoxError> {
    on_own_thread(async move {
        let mut stream = open(&url, "/etcdserverpb.Maintenance/Snapshot", &SnapshotRequest::default()).await?;
        let mut check = BackupCheck::default();
        while let Some(message) = timeout(SILENCE_MAX, stream.next()).await?? {
            check.take(SnapshotResponse::decode(message)?.blob);
        }
        Ok(check.finish()?)
    })
    .await
}

/// A backup is a database file, and then its SHA-256 in a message of its own.
#[derive(Default)]
struct BackupCheck {
    hash: Sha256,
    hashed_bytes: u64,
    has_magic: bool,
    /// Not hashed yet, since it may be the checksum.
    last_blob: Bytes,
}

impl BackupCheck {
    fn take(&mut self, blob: Bytes) {
        let previous = std::mem::replace(&mut self.last_blob, blob);
        if self.hashed_bytes == 0 {
            self.has_magic = previous.get(MAGIC_OFFSET..).is_some_and(|rest| rest.starts_with(&MAGIC));
        }
        self.hash.update(&previous);
        self.hashed_bytes += previous.len() as u64;
    }

    fn finish(self) -> Result<u64, &'static str> {
        if !self.has_magic {
            return Err("the backup is not a database");
        }
        if self.hash.finalize()[..] == self.last_blob { Ok(self.hashed_bytes) } else { Err("the checksum is wrong") }
    }
}

async fn open(url: &str, path: &str, request: &impl Message) -> Result<Stream, BoxError> {
    let connection = Connection::open(url).await?;
    let mut stream = connection.stream(&connection.route(path)?).await?;
    stream.send_last(request)?;
    Ok(stream)
}

/// The work ends if the returned future is dropped.
async fn on_own_thread<T: Send + 'static>(
    work: impl Future<Output = Result<T, BoxError>> + Send + 'static,
) -> Result<T, BoxError> {
    let (_keeps_running, dropped) = oneshot::channel::<()>();
    let block = move || {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            tokio::select! {
                outcome = work => outcome,
                _ = dropped => Err("canceled".into()),
            }
        })
    };
    tokio::task::spawn_blocking(block).await?
}

#[cfg(test)]
mod tests {
    use super::super::keys::Stamp;
    use super::*;

    #[test]
    fn a_damaged_or_cut_backup_fails() {
        let file = [&[0; MAGIC_OFFSET][..], &MAGIC, &[7; 44]].concat();
        let (first, second, checksum) = (&file[..32], &file[32..], Sha256::digest(&file));
        let judge = |blobs: &[&[u8]]| {
            let mut check = BackupCheck::default();
            blobs.iter().for_each(|blob| check.take(Bytes::copy_from_slice(blob)));
            check.finish()
        };
        assert_eq!(judge(&[first, second, &checksum]), Ok(64));
        assert!(judge(&[first, &[8; 32], &checksum]).is_err());
        assert!(judge(&[first, second]).is_err());
        assert!(judge(&[&Sha256::digest([])]).is_err());
    }

    #[test]
    fn a_listing_notices_repeated_foreign_and_wrong_objects() {
        let values = Values::new(1 << 16);
        let pod = |number| {
            let value = values.make(Kind::Pod, number, Stamp { due: None, version: 1 });
            KeyValue { key: Kind::Pod.key(number), value, version: 1, ..Default::default() }
        };
        let fault = |second: KeyValue| {
            let mut listing = Listing::new(Kind::Pod, 2, values.clone());
            [pod(0), second].into_iter().for_each(|kv| listing.take(kv));
            listing.fault.unwrap_or_default()
        };
        assert_eq!(fault(pod(1)), "");
        assert!(fault(pod(0)).ends_with("is out of order"));
        assert!(fault(pod(2)).ends_with("was never written"));
        assert!(fault(KeyValue { value: pod(0).value, ..pod(1) }).ends_with("has a wrong value"));
    }
}
