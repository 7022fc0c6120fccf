//! Database files that are laid out by hand, and the layout of those that the crate has written. Both follow
//! docs/formats/bolt.md, and share no code with the crate.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bolt::{Bucket, Db, FreePages, LockedFile, Options};
use bytes::{BufMut, Bytes};
use disk::{Disk, MemDisk, Open};

use super::scenario::dump;
use super::{PATH, open, options};

pub const PAGE: usize = 1024;
pub const BUCKET: &[u8] = b"key";
pub const CHECKSUMS: &str = "checksums";
/// The page of the tree of buckets in an [`Image`], and the root of [`BUCKET`].
pub const TOP: u64 = 2;
pub const ROOT: u64 = 3;
/// A page header, and what a pair takes in a leaf besides its value.
pub const HEADER_BYTES: usize = 16;
pub const PAIR_BYTES: usize = 20;

pub type Pair = (Bytes, Bytes);
/// The flags, the key and the value of a leaf element.
pub type Element = (u32, Bytes, Bytes);

pub fn key(n: u64) -> Bytes {
    Bytes::from(format!("{n:04}"))
}

/// The value has no zeros, and differs from those of other keys.
pub fn pair(n: u64, len: usize) -> Pair {
    (key(n), Bytes::from(format!("<{n:05}>").repeat(len / 7 + 1)).slice(..len))
}

pub fn pairs(keys: Range<u64>, len: usize) -> Vec<Pair> {
    keys.map(|n| pair(n, len)).collect()
}

pub fn plain((key, value): Pair) -> Element {
    (0, key, value)
}

pub fn bucket_at(name: &[u8], root: u64) -> Element {
    (1, Bytes::copy_from_slice(name), [root.to_le_bytes(), [0; 8]].concat().into())
}

pub fn inline_bucket(name: &[u8], elements: &[Element]) -> Element {
    (1, Bytes::copy_from_slice(name), [vec![0; 16], leaf_page(elements)].concat().into())
}

/// With the id 0 and no overflow.
pub fn header(kind: u16, count: usize) -> Vec<u8> {
    [&[0; 8][..], &kind.to_le_bytes(), &(count as u16).to_le_bytes(), &[0; 4]].concat()
}

pub fn leaf_page(elements: &[Element]) -> Vec<u8> {
    let (mut page, mut data) = (header(0x02, elements.len()), Vec::new());
    for (i, (flags, key, value)) in elements.iter().enumerate() {
        page.put_u32_le(*flags);
        page.put_u32_le((16 * (elements.len() - i) + data.len()) as u32);
        page.put_u32_le(key.len() as u32);
        page.put_u32_le(value.len() as u32);
        data.put_slice(key);
        data.put_slice(value);
    }
    [page, data].concat()
}

/// A file whose last page is the last one that was set. Pages that were not set have zeros.
#[derive(Clone)]
pub struct Image {
    pub bytes: Vec<u8>,
    pub free_list: u64,
}

impl Image {
    /// Has one bucket, whose root page is still missing.
    pub fn new() -> Image {
        Image { bytes: Vec::new(), free_list: u64::MAX }.elements(TOP, &[bucket_at(BUCKET, ROOT)])
    }

    /// One branch above these leaves.
    pub fn of_leaves(leaves: impl IntoIterator<Item = (u64, Vec<Pair>)>) -> Image {
        Image::new().subtree(ROOT, leaves)
    }

    /// Three levels. The root has the branches 4 and 5, with this many leaves from page 100 on. Leaf `100 + n` has the
    /// keys `10 * n` and `10 * n + 1`.
    pub fn of_two_branches(first: u64, second: u64) -> Image {
        let leaves = |range: Range<u64>| range.map(|n| (100 + n, pairs(10 * n..10 * n + 2, 50)));
        let image = Image::new().branch(ROOT, &[(0, 4), (10 * first, 5)]);
        image.subtree(4, leaves(0..first)).subtree(5, leaves(first..first + second))
    }

    /// A bucket with the key 0, whose tree has this many levels of one page each.
    pub fn of_depth(levels: u64) -> Image {
        let leaf = ROOT + levels - 1;
        (ROOT..leaf).fold(Image::new(), |image, id| image.branch(id, &[(0, id + 1)])).leaf(leaf, &pairs(0..1, 5))
    }

    /// Fills in the id and the overflow.
    pub fn page(mut self, id: u64, mut page: Vec<u8>) -> Image {
        let pages = page.len().div_ceil(PAGE);
        page[..8].copy_from_slice(&id.to_le_bytes());
        page[12..16].copy_from_slice(&(pages as u32 - 1).to_le_bytes());
        page.extend_from_slice(&vec![0; pages * PAGE - page.len()]);
        self = self.up_to(id + pages as u64);
        self.patch(id, 0, &page)
    }

    /// Raises the high-water mark.
    pub fn up_to(mut self, high_water: u64) -> Image {
        self.bytes.extend_from_slice(&vec![0; (high_water as usize * PAGE).saturating_sub(self.bytes.len())]);
        self
    }

    pub fn patch(mut self, id: u64, offset: usize, bytes: &[u8]) -> Image {
        self.bytes[id as usize * PAGE + offset..][..bytes.len()].copy_from_slice(bytes);
        self
    }

    pub fn elements(self, id: u64, elements: &[Element]) -> Image {
        self.page(id, leaf_page(elements))
    }

    pub fn leaf(self, id: u64, pairs: &[Pair]) -> Image {
        self.elements(id, &pairs.iter().cloned().map(plain).collect::<Vec<_>>())
    }

    /// Takes the number of a key and a page for each child.
    pub fn branch(self, id: u64, children: &[(u64, u64)]) -> Image {
        let (mut page, mut keys) = (header(0x01, children.len()), Vec::new());
        for (i, (n, child)) in children.iter().enumerate() {
            page.put_u32_le((16 * (children.len() - i) + keys.len()) as u32);
            page.put_u32_le(key(*n).len() as u32);
            page.put_u64_le(*child);
            keys.put_slice(&key(*n));
        }
        self.page(id, [page, keys].concat())
    }

    pub fn subtree(mut self, branch: u64, leaves: impl IntoIterator<Item = (u64, Vec<Pair>)>) -> Image {
        let mut children = Vec::new();
        for (id, pairs) in leaves {
            children.push((str::from_utf8(&pairs[0].0).unwrap().parse().unwrap(), id));
            self = self.leaf(id, &pairs);
        }
        self.branch(branch, &children)
    }

    pub fn stored_free_list(self, id: u64, ids: &[u64]) -> Image {
        let mut page = header(0x10, ids.len());
        ids.iter().for_each(|id| page.put_u64_le(*id));
        Image { free_list: id, ..self }.page(id, page)
    }

    /// The meta pages have the transactions 0 and 1.
    pub fn disk(&self) -> MemDisk {
        let mut image = self.clone();
        for txid in [0, 1] {
            let mut page = header(0x04, 0);
            [0xED0C_DAED, 2, PAGE as u32, 0].into_iter().for_each(|field| page.put_u32_le(field));
            let high_water = (self.bytes.len() / PAGE) as u64;
            [TOP, 0, self.free_list, high_water, txid].into_iter().for_each(|field| page.put_u64_le(field));
            let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(1_099_511_628_211);
            page.put_u64_le(page[16..].iter().fold(14_695_981_039_346_656_037, fnv));
            image = image.page(txid, page);
        }
        let disk = MemDisk::new(0);
        write_file(&disk, PATH, &image.bytes);
        disk
    }

    /// With the checksums of its pages.
    pub fn sealed_disk(&self) -> MemDisk {
        let disk = self.disk();
        open(&disk, &checked()).unwrap().save_checksums(Bytes::new()).unwrap();
        disk
    }

    pub fn open_read_only(&self) -> Db {
        open(&self.disk(), &read_only(uncached())).unwrap()
    }

    /// Opens it for writing without free pages, even if it is damaged.
    pub fn open_unvisited(&self) -> Db {
        let file = lock(&self.disk(), uncached()).unwrap();
        let free = FreePages { fingerprint: file.fingerprint().unwrap(), ids: Vec::new() };
        file.resume(&free).unwrap()
    }
}

pub fn cached() -> Options {
    options(PAGE as u32)
}

pub fn uncached() -> Options {
    Options { page_cache_bytes: 0, ..cached() }
}

/// With checksums and no cache.
pub fn checked() -> Options {
    Options { checksums: Some(CHECKSUMS.into()), ..uncached() }
}

pub fn read_only(options: Options) -> Options {
    Options { read_only: true, ..options }
}

pub fn lock(disk: &(impl Disk + Clone), options: Options) -> bolt::Result<LockedFile> {
    LockedFile::open(&(Arc::new(disk.clone()) as Arc<dyn Disk>), Path::new(PATH), options)
}

pub fn bucket(db: &Db) -> Bucket {
    db.read().bucket(BUCKET).unwrap().unwrap()
}

pub fn walk(mut cursor: bolt::Cursor) -> bolt::Result<Vec<Pair>> {
    let mut all = Vec::from_iter(cursor.first()?);
    while let Some(pair) = cursor.next()? {
        all.push(pair);
    }
    Ok(all)
}

/// Commits these puts and deletions to [`BUCKET`].
pub fn change(db: &Db, puts: &[Pair], deletions: &[u64]) -> bolt::Result<bolt::Commit> {
    let mut tx = db.write()?;
    tx.create_bucket_if_missing(BUCKET)?;
    puts.iter().cloned().try_for_each(|(key, value)| tx.put(BUCKET, key, value))?;
    deletions.iter().try_for_each(|n| tx.delete(BUCKET, key(*n)))?;
    tx.commit()
}

pub fn error_of<T>(outcome: bolt::Result<T>) -> String {
    outcome.err().expect("it must fail").to_string()
}

pub fn read_file(disk: &MemDisk, path: &str) -> Vec<u8> {
    let file = disk.open(Path::new(path), Open::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(0, &mut bytes).unwrap();
    bytes
}

pub fn write_file(disk: &MemDisk, path: &str, bytes: &[u8]) {
    let file = disk.open(Path::new(path), Open::Create { mode: 0o600 }).unwrap();
    file.set_len(0).unwrap();
    file.write_all_at(0, bytes).unwrap();
}

/// Inverts this many bytes, from this offset in a page on. Checksums can correct one.
pub fn flip(disk: &MemDisk, id: u64, offset: usize, bytes: usize) {
    for at in offset..offset + bytes {
        disk.corrupt(Path::new(PATH), id * PAGE as u64 + at as u64, 0xff).unwrap();
    }
}

/// The little-endian number of `len` bytes at this offset.
pub fn number(bytes: &[u8], at: usize, len: usize) -> u64 {
    bytes[at..at + len].iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

pub fn newest_meta(file: &[u8]) -> &[u8] {
    file.chunks(PAGE).take(2).max_by_key(|meta| number(meta, 64, 8)).unwrap()
}

/// The id and the number of elements of each leaf of the first bucket, in key order. Empty if the bucket is inline.
pub fn leaves(disk: &MemDisk) -> Vec<(u64, u64)> {
    let file = dump(disk);
    let page = |id: u64| &file[id as usize * PAGE..];
    let top = page(number(newest_meta(&file), 32, 8));
    let root = number(top, 16 + (number(top, 20, 4) + number(top, 24, 4)) as usize, 8);
    let is_branch = |id: &u64| number(page(*id), 8, 2) == 0x01;
    let count = |id: u64| number(page(id), 10, 2);
    let children = |id: u64| (0..count(id) as usize).map(move |i| number(page(id), 24 + 16 * i, 8));
    let mut level = Vec::from_iter((root != 0).then_some(root));
    while level.iter().any(is_branch) {
        assert!(level.iter().all(is_branch), "the leaves have different depths: {level:?}");
        level = level.into_iter().flat_map(children).collect();
    }
    level.into_iter().map(|id| (id, count(id))).collect()
}

pub fn leaf_lengths(disk: &MemDisk) -> Vec<u64> {
    leaves(disk).into_iter().map(|(_, count)| count).collect()
}
