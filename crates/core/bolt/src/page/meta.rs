//! Meta pages (docs/formats/bolt.md, "Meta page"), and selection of the valid one.

use bytes::{BufMut, Bytes, BytesMut};

use super::{HEADER, Header, META, u32_at, u64_at};
use crate::error::{During, Error, Result};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// The header and the fields up to the checksum.
pub(crate) const META_LEN: usize = 80;
const CHECKSUM_AT: usize = 72;
/// The length including the stamp.
pub(crate) const STAMPED_LEN: usize = META_LEN + 4;
/// With the seal, which follows the stamp.
pub(crate) const SEALED_LEN: usize = STAMPED_LEN + 4;
/// Marks that the free list is not stored.
pub(crate) const NO_FREE_LIST: u64 = u64::MAX;

/// The highest transaction id accepted. Normal operation never reaches it, and new ids cannot overflow from here.
const TXID_MAX: u64 = u64::MAX / 2;

pub(crate) const PAGE_SIZE_MIN: u32 = 1024;
pub(crate) const PAGE_SIZE_MAX: u32 = 1 << 24;

const _: () = assert!(HEADER + 4 * 4 + 5 * 8 + 2 * 8 <= META_LEN + 8 && CHECKSUM_AT + 8 == META_LEN);

/// The state published by one commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) page_size: u32,
    /// The root page of the tree of buckets.
    pub(crate) root: u64,
    pub(crate) sequence: u64,
    pub(crate) free_list: u64,
    /// The first page id that was never allocated.
    pub(crate) high_water: u64,
    pub(crate) txid: u64,
    /// What the [`crate::Journal`] has returned for this commit, or 0. It lies in the padding, which bbolt ignores, and
    /// clears with its own commits.
    pub(crate) stamp: u32,
    /// Names the record of this commit in the file of checksums, or is 0. It lies in the padding too.
    pub(crate) seal: u32,
}

fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

impl Meta {
    /// `None` unless magic, version, checksum and fields are valid.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Meta> {
        let valid = bytes.len() >= SEALED_LEN
            && u32_at(bytes, 16) == MAGIC
            && u32_at(bytes, 20) == VERSION
            && u64_at(bytes, CHECKSUM_AT) == fnv1a(&bytes[HEADER..CHECKSUM_AT]);
        if !valid {
            return None;
        }
        let meta = Meta {
            page_size: u32_at(bytes, 24),
            root: u64_at(bytes, 32),
            sequence: u64_at(bytes, 40),
            free_list: u64_at(bytes, 48),
            high_water: u64_at(bytes, 56),
            txid: u64_at(bytes, 64),
            stamp: u32_at(bytes, META_LEN),
            seal: u32_at(bytes, STAMPED_LEN),
        };
        meta.is_possible().then_some(meta)
    }

    /// Restores a page in which one byte is wrong. The other meta page is no substitute, because the log may not reach back
    /// to its commit.
    pub(crate) fn correct(bytes: &mut [u8]) -> Option<Meta> {
        let positions = HEADER..META_LEN.min(bytes.len());
        positions.flat_map(|position| (1..=u8::MAX).map(move |bits| (position, bits))).find_map(|(position, bits)| {
            bytes[position] ^= bits;
            let meta = Meta::decode(bytes);
            if meta.is_none() {
                bytes[position] ^= bits;
            }
            meta
        })
    }

    fn is_possible(&self) -> bool {
        let allocated = |id: u64| id >= 2 && id < self.high_water;
        self.page_size.is_power_of_two()
            && self.txid <= TXID_MAX
            && (PAGE_SIZE_MIN..=PAGE_SIZE_MAX).contains(&self.page_size)
            && self.high_water <= u64::MAX / u64::from(self.page_size) / 2
            && allocated(self.root)
            && (self.free_list == NO_FREE_LIST || allocated(self.free_list))
    }

    /// The encoded meta page for page `id`.
    pub(crate) fn encode(&self, id: u64) -> Bytes {
        let mut page = BytesMut::with_capacity(self.page_size as usize);
        Header { id, flags: META, count: 0, overflow: 0 }.encode(&mut page);
        page.put_u32_le(MAGIC);
        page.put_u32_le(VERSION);
        page.put_u32_le(self.page_size);
        page.put_u32_le(0);
        page.put_u64_le(self.root);
        page.put_u64_le(self.sequence);
        page.put_u64_le(self.free_list);
        page.put_u64_le(self.high_water);
        page.put_u64_le(self.txid);
        let checksum = fnv1a(&page[HEADER..CHECKSUM_AT]);
        page.put_u64_le(checksum);
        page.put_u32_le(self.stamp);
        page.put_u32_le(self.seal);
        page.resize(self.page_size as usize, 0);
        page.freeze()
    }

    /// The meta page to which this state is written: the two alternate.
    pub(crate) fn slot(&self) -> u64 {
        self.txid % 2
    }

    /// The minimum length of the file.
    pub(crate) fn size(&self) -> u64 {
        self.high_water * u64::from(self.page_size)
    }
}

/// Both meta pages of a file; `None` if invalid.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Metas {
    pub(crate) slots: [Option<Meta>; 2],
}

impl Metas {
    /// Reads both pages. The page size comes from the first one; if that is damaged, the second is searched at all
    /// possible offsets. With `corrects`, a page with one wrong byte counts as valid.
    pub(crate) fn read(file: &dyn disk::File, corrects: bool) -> Result<Metas> {
        let read_at = |file, offset| read_at(file, offset, corrects);
        let first = read_at(file, 0)?;
        if let Some(meta) = first {
            let second = read_at(file, u64::from(meta.page_size))?;
            return Ok(Metas { slots: [first, second.filter(|other| other.page_size == meta.page_size)] });
        }
        for shift in 0..15 {
            let page_size = PAGE_SIZE_MIN << shift;
            let second = read_at(file, u64::from(page_size))?;
            if let Some(meta) = second.filter(|meta| meta.page_size == page_size) {
                return Ok(Metas { slots: [None, Some(meta)] });
            }
        }
        Err(Error::Invalid { reason: "no valid meta page" })
    }

    /// The valid meta page with the higher transaction id.
    pub(crate) fn newest(&self) -> Result<Meta> {
        let newest = self.slots.iter().flatten().max_by_key(|meta| meta.txid);
        newest.copied().ok_or(Error::Invalid { reason: "no valid meta page" })
    }

    /// The valid meta page before the newest one.
    pub(crate) fn previous(&self) -> Result<Meta> {
        let newest = self.newest()?;
        let previous = self.slots.iter().flatten().find(|meta| meta.txid < newest.txid);
        previous.copied().ok_or(Error::Invalid { reason: "no meta page of an earlier commit" })
    }

    /// The page that has this content. In a snapshot, that is not the page of [`Meta::slot`].
    pub(crate) fn slot_of(&self, meta: &Meta) -> usize {
        self.slots.iter().position(|found| found.as_ref() == Some(meta)).unwrap_or_default()
    }

    /// The higher of both high-water marks; `None` if one page is damaged.
    pub(crate) fn high_water_max(&self) -> Option<u64> {
        match self.slots {
            [Some(a), Some(b)] => Some(a.high_water.max(b.high_water)),
            _ => None,
        }
    }
}

fn read_at(file: &dyn disk::File, offset: u64, corrects: bool) -> Result<Option<Meta>> {
    let mut bytes = [0; SEALED_LEN];
    let got = file.read_at(offset, &mut bytes).during("read a meta page")?;
    // A short read is only accepted at the end of the file. Otherwise an older meta page could be taken for the
    // newest.
    if got < SEALED_LEN && file.len().during("measure the database")? >= offset + SEALED_LEN as u64 {
        return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof)).during("read a meta page");
    }
    Ok(Meta::decode(&bytes[..got]).or_else(|| corrects.then(|| Meta::correct(&mut bytes[..got]))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksum_of_a_real_meta_page() {
        let meta = Meta {
            page_size: 4096,
            root: 2,
            sequence: 0,
            free_list: NO_FREE_LIST,
            high_water: 7,
            txid: 32,
            stamp: 0,
            seal: 0,
        };
        let page = meta.encode(0);
        assert_eq!(page.len(), 4096);
        assert_eq!(page[72..80], [0xa6, 0xa0, 0xcb, 0xc4, 0xf3, 0x77, 0xaf, 0x3c]);
        assert_eq!(Meta::decode(&page), Some(meta));
    }

    #[test]
    fn transaction_ids_close_to_overflow_are_refused() {
        let meta = Meta {
            page_size: 4096,
            root: 3,
            sequence: 0,
            free_list: 2,
            high_water: 4,
            txid: u64::MAX,
            stamp: 0,
            seal: 0,
        };
        assert_eq!(Meta::decode(&meta.encode(1)), None);
        let last = Meta { txid: TXID_MAX, ..meta };
        assert_eq!(Meta::decode(&last.encode(1)), Some(last));
    }

    #[test]
    fn any_flipped_bit_in_the_fields_is_detected() {
        let meta =
            Meta { page_size: 4096, root: 3, sequence: 0, free_list: 2, high_water: 4, txid: 1, stamp: 0, seal: 0 };
        let page = meta.encode(1);
        for bit in HEADER * 8..META_LEN * 8 {
            let mut damaged = page.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Meta::decode(&damaged), None, "bit {bit}");
        }
    }

    const SOUND: Meta =
        Meta { page_size: 1024, root: 3, sequence: 9, free_list: 2, high_water: 10, txid: 5, stamp: 6, seal: 7 };

    #[test]
    fn fields_must_be_within_their_limits() {
        let is_valid = |meta: Meta| Meta::decode(&meta.encode(0)) == Some(meta);
        for (id, expected) in [(0, false), (1, false), (2, true), (9, true), (10, false), (11, false)] {
            assert_eq!(is_valid(Meta { root: id, ..SOUND }), expected, "root {id}");
            assert_eq!(is_valid(Meta { free_list: id, ..SOUND }), expected, "free list {id}");
        }
        for (page_size, expected) in [(512, false), (1024, true), (3072, false)] {
            assert_eq!(is_valid(Meta { page_size, ..SOUND }), expected, "page size {page_size}");
        }
        assert!(Meta { page_size: 16 << 20, ..SOUND }.is_possible());
        assert!(!Meta { page_size: 32 << 20, ..SOUND }.is_possible());
        // Offsets in files are signed.
        let pages_max = i64::MAX as u64 / 1024;
        assert!(is_valid(Meta { high_water: pages_max, ..SOUND }));
        assert!(!is_valid(Meta { high_water: pages_max + 1, ..SOUND }));
        assert!(is_valid(Meta { txid: i64::MAX as u64, ..SOUND }) && !is_valid(Meta { txid: 1 << 63, ..SOUND }));
    }

    #[test]
    fn another_magic_or_version_is_refused_even_with_the_right_checksum() {
        for at in [16, 20] {
            let mut page = SOUND.encode(0).to_vec();
            page[at] ^= 1;
            let checksum = fnv1a(&page[16..72]);
            page[72..80].copy_from_slice(&checksum.to_le_bytes());
            assert_eq!(Meta::decode(&page), None, "offset {at}");
        }
    }

    #[test]
    fn one_wrong_byte_is_corrected_and_two_are_left_alone() {
        let sound = SOUND.encode(0).to_vec();
        for (at, bits) in [(16, 0x01), (30, 0xff), (79, 0x81)] {
            let mut page = sound.clone();
            page[at] ^= bits;
            assert!(Meta::correct(&mut page) == Some(SOUND) && page == sound, "offset {at}");
        }
        let mut page = sound;
        page[33..35].fill(1);
        let before = page.clone();
        assert!(Meta::correct(&mut page).is_none() && page == before);
    }

    /// Reads a file that has these bytes at these offsets.
    fn slots_of(parts: &[(u64, &[u8])]) -> Option<[Option<Meta>; 2]> {
        use disk::Disk;
        let file = disk::MemDisk::new(0).open("db".as_ref(), disk::Open::Create { mode: 0o600 }).unwrap();
        parts.iter().for_each(|(offset, bytes)| file.write_all_at(*offset, bytes).unwrap());
        Metas::read(&*file, false)
            .inspect_err(|error| assert!(error.is_corruption(), "{error}"))
            .ok()
            .map(|it| it.slots)
    }

    #[test]
    fn the_second_page_must_lie_at_its_own_page_size() {
        let large = Meta { page_size: 8192, ..SOUND };
        assert_eq!(slots_of(&[(8192, &large.encode(1))]), Some([None, Some(large)]));
        assert_eq!(slots_of(&[(1024, &SOUND.encode(1))]), Some([None, Some(SOUND)]));
        assert_eq!(slots_of(&[(4096, &large.encode(1))]), None);
        assert_eq!(slots_of(&[(0, &SOUND.encode(0)), (1024, &large.encode(1))]), Some([Some(SOUND), None]));
    }

    #[test]
    fn a_page_counts_if_the_file_has_it_up_to_the_seal() {
        let page = SOUND.encode(0);
        assert_eq!(slots_of(&[(0, &page), (1024, &page[..88])]), Some([Some(SOUND); 2]));
        assert_eq!(slots_of(&[(0, &page), (1024, &page[..87])]), Some([Some(SOUND), None]));
        assert_eq!(slots_of(&[(0, &page[..87])]), None);
    }

    #[test]
    fn the_higher_mark_is_only_known_with_both_pages() {
        let higher = Some(Meta { high_water: 20, ..SOUND });
        let marks = [[Some(SOUND), higher], [higher, Some(SOUND)], [higher, None], [None, higher]];
        assert_eq!(marks.map(|slots| Metas { slots }.high_water_max()), [Some(20), Some(20), None, None]);
    }
}
