//! The envelope of every object: a header, a compressed body, encryption and a checksum. Both checksum and encryption
//! cover the object's name, so that one object cannot take the place of another.

use std::sync::Arc;

use aws_lc_rs::aead::Aad;
use bytes::{Buf, Bytes};
use prost::Message;

use crate::error::{Error, Result};
use crate::format::{self, Descriptor, Manifest, PieceHeader};
use crate::key::{ID_BYTES, Key, SALT_BYTES};
use crate::store::{Listed, Store, StoreError};

const MAGIC: &[u8; 4] = b"QARC";
const VERSION: u8 = 1;
const PLAIN: u8 = 0;
const ENCRYPTED: u8 = 1;
const CHECKSUM_BYTES: usize = 4;
/// The fastest regular level: compression is most of what the archive costs a put.
const COMPRESSION_LEVEL: i32 = 1;
/// A piece ends with a whole entry, and `--max-request-bytes` may allow large ones.
const BODY_BYTES_MAX: u64 = 4 << 30;

/// A store, and the key of the archive in it.
#[derive(Clone)]
pub(crate) struct Objects {
    pub store: Arc<dyn Store>,
    pub key: Option<Key>,
}

/// An object whose checksum was right.
pub(crate) struct Object<H> {
    name: String,
    pub header: H,
    compressed: Bytes,
}

impl<H> Object<H> {
    pub fn body(&self) -> Result<Bytes> {
        let damaged = |reason: &dyn ToString| Error::damaged(&self.name, reason.to_string());
        let size = zstd::zstd_safe::get_frame_content_size(&self.compressed).ok().flatten();
        let size = size.filter(|size| *size <= BODY_BYTES_MAX).ok_or_else(|| damaged(&"its body has no valid size"))?;
        zstd::bulk::decompress(&self.compressed, size as usize).map(Bytes::from).map_err(|error| damaged(&error))
    }
}

/// Fails if the store has an archive that needs another key than this one.
pub fn check_key(store: Arc<dyn Store>, key: Option<Key>) -> Result<()> {
    Objects { store, key }.descriptor().map(drop)
}

/// Whether the store has a snapshot or a piece, even a damaged one.
pub fn has_data(store: &dyn Store) -> Result<bool> {
    Ok(!store.list(format::MANIFESTS, None)?.is_empty() || !store.list(format::PIECES, None)?.is_empty())
}

impl Objects {
    /// Encodes an object. `salt` must be random.
    pub fn seal(&self, name: &str, header: &impl Message, body: &[u8], salt: [u8; SALT_BYTES]) -> Bytes {
        let mut out = MAGIC.to_vec();
        out.push(VERSION);
        match &self.key {
            None => out.push(PLAIN),
            Some(key) => out.extend([ENCRYPTED].iter().chain(&key.id()).chain(&salt)),
        }
        let payload_at = out.len();
        out.extend(header.encode_length_delimited_to_vec());
        out.extend(zstd::bulk::compress(body, COMPRESSION_LEVEL).expect("compression fails only without memory"));
        if let Some(key) = &self.key {
            let (cipher, nonce) = key.for_object(&salt);
            let tag = cipher.seal_in_place_separate_tag(nonce, Aad::from(name), &mut out[payload_at..]);
            out.extend(tag.expect("objects are far below the limit of AES-GCM").as_ref());
        }
        out.extend(checksum(name, &out));
        out.into()
    }

    pub fn read<H: Message + Default>(&self, name: &str) -> Result<Object<H>> {
        let content = self.store.get(name)?;
        let mut payload = self.payload(name, content)?;
        let header = H::decode_length_delimited(&mut payload).map_err(|error| Error::damaged(name, error))?;
        Ok(Object { name: name.to_owned(), header, compressed: payload })
    }

    fn payload(&self, name: &str, mut content: Bytes) -> Result<Bytes> {
        let damaged = |reason| Error::damaged(name, reason);
        if !content.starts_with(MAGIC) || content.len() < MAGIC.len() + 2 + CHECKSUM_BYTES {
            return Err(damaged("it is not an object of an archive"));
        }
        let sum = content.split_off(content.len() - CHECKSUM_BYTES);
        if sum[..] != checksum(name, &content) {
            return Err(damaged("its checksum is wrong"));
        }
        content.advance(MAGIC.len());
        match (content.get_u8(), content.get_u8(), &self.key) {
            (VERSION, PLAIN, None) => Ok(content),
            (VERSION, PLAIN, Some(_)) => Err(Error::NotEncrypted),
            (VERSION, ENCRYPTED, key) if content.len() >= ID_BYTES + SALT_BYTES => {
                let (id, salt) = (content.split_to(ID_BYTES), content.split_to(SALT_BYTES));
                let needed = data_encoding::HEXLOWER.encode(&id);
                let Some(key) = key else { return Err(Error::KeyMissing { needed }) };
                if key.id()[..] != id {
                    return Err(Error::WrongKey { needed, given: key.name() });
                }
                let (mut buffer, (cipher, nonce)) = (Vec::from(content), key.for_object(&salt));
                let opened = cipher.open_in_place(nonce, Aad::from(name), &mut buffer);
                let length = opened.map_err(|_| damaged("it was altered after it had been encrypted"))?.len();
                buffer.truncate(length);
                Ok(buffer.into())
            }
            (VERSION, ..) => Err(damaged("its envelope is invalid")),
            (version, ..) => Err(Error::TooNew { name: name.to_owned(), version }),
        }
    }

    /// Creates an object. Returns false if another one has its name. The same content counts as success, because an
    /// earlier attempt may have succeeded without an answer.
    pub fn create(&self, name: &str, content: &Bytes) -> Result<bool> {
        match self.store.create(name, content.clone()) {
            Ok(()) => Ok(true),
            Err(StoreError::Exists(_)) => Ok(self.store.get(name)? == content),
            Err(error) => Err(error.into()),
        }
    }

    pub fn descriptor(&self) -> Result<Option<Descriptor>> {
        match self.read(format::DESCRIPTOR) {
            Err(Error::Store(StoreError::Missing(_))) => Ok(None),
            Err(Error::Damaged { name, reason }) => {
                Err(Error::Damaged { name, reason: format!("{reason}; delete it, and the writer creates it anew") })
            }
            read => Ok(Some(read?.header)),
        }
    }

    pub fn piece(&self, number: u64) -> Result<Object<PieceHeader>> {
        self.read(&format::piece_name(number))
    }

    pub fn manifest(&self, number: u64) -> Result<Manifest> {
        Ok(self.read(&format::manifest_name(number))?.header)
    }

    /// The objects in a folder with their numbers, in order. Foreign files are ignored.
    pub fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<(u64, Listed)>> {
        let listed = self.store.list(folder, after)?;
        Ok(listed.into_iter().filter_map(|object| Some((format::number_of(&object.name)?, object))).collect())
    }

    /// The numbers and sizes of the pieces after the one with this number.
    pub fn pieces_after(&self, number: u64) -> Result<Vec<(u64, u64)>> {
        let listed = self.list(format::PIECES, Some(&format::piece_name(number)))?;
        Ok(listed.into_iter().map(|(number, piece)| (number, piece.size_bytes)).collect())
    }

    /// The numbers of the complete snapshots. An empty manifest marks an abandoned one.
    pub fn snapshots(&self) -> Result<Vec<u64>> {
        let listed = self.list(format::MANIFESTS, None)?;
        Ok(listed.into_iter().filter(|(_, manifest)| manifest.size_bytes > 0).map(|(number, _)| number).collect())
    }
}

fn checksum(name: &str, content: &[u8]) -> [u8; CHECKSUM_BYTES] {
    crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), content).to_le_bytes()
}

/// Turns an error about a missing or damaged object into `None`.
pub(crate) fn intact<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error) if error.is_damage() => Ok(None),
        read => read.map(Some),
    }
}
