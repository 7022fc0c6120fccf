//! Reads pages from the file through the cache.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use disk::File;

use crate::cache::Cache;
use crate::error::{During, Error, Result};
use crate::page::{HEADER, Header, Page};

pub(crate) struct PageStore {
    pub(crate) file: Arc<dyn File>,
    pub(crate) page_size: usize,
    pub(crate) cache: Cache,
}

impl PageStore {
    /// The page `id` of a tree whose pages are all below `high_water`.
    pub(crate) fn page(&self, id: u64, high_water: u64) -> Result<Page> {
        match self.cache.get(id) {
            Some(page) => Ok(page),
            None => self.load_page(id, high_water),
        }
    }

    /// Like [`PageStore::page`] if the page is known not to be cached.
    pub(crate) fn load_page(&self, id: u64, high_water: u64) -> Result<Page> {
        let page = self.read_page(id, high_water)?;
        self.cache.insert(page.clone());
        Ok(page)
    }

    /// Like [`PageStore::page`], but bypasses the cache, for walks over the whole file.
    pub(crate) fn read_page(&self, id: u64, high_water: u64) -> Result<Page> {
        Page::decode(id, self.read_raw(id, high_water)?)
    }

    /// The bytes of up to `pages` pages from `id` on.
    pub(crate) fn read_pages(&self, id: u64, pages: u64, high_water: u64) -> Result<Bytes> {
        check_id(id, high_water)?;
        let mut bytes = BytesMut::zeroed(pages.min(high_water - id) as usize * self.page_size);
        let got = self.read(id, &mut bytes)?;
        bytes.truncate(got);
        Ok(bytes.freeze())
    }

    /// The bytes of page `id` with its overflow pages.
    pub(crate) fn read_raw(&self, id: u64, high_water: u64) -> Result<Bytes> {
        self.read_with_gaps(id, high_water, |_, _| Vec::new())
    }

    /// Like [`PageStore::read_raw`]. If there are overflow pages, `gaps` gets the first page and the total length, and
    /// returns ascending ranges that need not be read.
    pub(crate) fn read_with_gaps(
        &self,
        id: u64,
        high_water: u64,
        gaps: impl FnOnce(&[u8], usize) -> Vec<Range<usize>>,
    ) -> Result<Bytes> {
        check_id(id, high_water)?;
        let mut bytes = BytesMut::zeroed(self.page_size);
        self.read_exact(id, &mut bytes)?;
        let header = Header::decode(&bytes);
        if header.overflow == 0 || header.id != id {
            return Ok(bytes.freeze());
        }
        if header.pages() > high_water - id {
            return Err(Error::corrupt(id, format!("{} overflow pages reach beyond {high_water}", header.overflow)));
        }
        let mut whole = BytesMut::zeroed(header.pages() as usize * self.page_size);
        whole[..self.page_size].copy_from_slice(&bytes);
        let (mut from, len) = (self.page_size, whole.len());
        for gap in gaps(&bytes, len).into_iter().chain(std::iter::once(len..len)) {
            if from < gap.start {
                let (offset, part) = (id * self.page_size as u64 + from as u64, &mut whole[from..gap.start]);
                if self.file.read_at(offset, part).during("read a page")? < part.len() {
                    return Err(Error::corrupt(id, "cut off by the end of the file"));
                }
            }
            from = from.max(gap.end);
        }
        Ok(whole.freeze())
    }

    /// The first bytes of page `id`, decoded as a header.
    pub(crate) fn read_header(&self, id: u64) -> Result<Header> {
        let mut bytes = [0; HEADER];
        self.read_exact(id, &mut bytes)?;
        Ok(Header::decode(&bytes))
    }

    fn read_exact(&self, id: u64, buf: &mut [u8]) -> Result<()> {
        let got = self.read(id, buf)?;
        if got == buf.len() { Ok(()) } else { Err(Error::corrupt(id, "beyond the end of the file")) }
    }

    /// Reads from page `id` on. Returns fewer bytes than requested at the end of the file.
    fn read(&self, id: u64, buf: &mut [u8]) -> Result<usize> {
        self.file.read_at(id * self.page_size as u64, buf).during("read a page")
    }
}

fn check_id(id: u64, high_water: u64) -> Result<()> {
    if (2..high_water).contains(&id) {
        return Ok(());
    }
    Err(Error::corrupt(id, format!("outside of the pages 2 to {high_water}")))
}
