//! Reads pages from the file through the cache, and checks them against their checksums.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use disk::File;

use crate::cache::Cache;
use crate::checksums::{Checksums, PageSum};
use crate::error::{During, Error, Result};
use crate::page::{HEADER, Header, Page};

pub(crate) struct PageStore {
    pub(crate) file: Arc<dyn File>,
    pub(crate) page_size: usize,
    pub(crate) cache: Cache,
    pub(crate) checksums: Option<Checksums>,
}

/// Where a read gets its bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// The cache of the operating system, if that has them.
    System,
    /// The same, but the system reads no more from the device than was asked for.
    Scattered,
    Device,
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
        let page = Page::decode(id, self.read_with_gaps(Source::Scattered, id, high_water, |_, _| Vec::new())?)?;
        self.cache.insert(page.clone());
        Ok(page)
    }

    /// Like [`PageStore::page`], but bypasses the cache, for walks over the whole file.
    pub(crate) fn read_page(&self, id: u64, high_water: u64) -> Result<Page> {
        Page::decode(id, self.read_raw(id, high_water)?)
    }

    /// The bytes of up to `pages` pages from `id` on. They are not checked; see [`PageStore::is_intact`].
    pub(crate) fn read_pages(&self, mut bytes: BytesMut, id: u64, pages: u64, high_water: u64) -> Result<Bytes> {
        check_id(id, high_water)?;
        bytes.resize(pages.min(high_water - id) as usize * self.page_size, 0);
        let got = self.read_from(Source::Scattered, id, &mut bytes)?;
        bytes.truncate(got);
        Ok(bytes.freeze())
    }

    /// Whether these bytes are the pages from `first` on, as they were written.
    pub(crate) fn is_intact(&self, first: u64, bytes: &[u8]) -> bool {
        let mut pages = (first..).zip(bytes.chunks(self.page_size));
        self.checksums.as_ref().is_none_or(|checksums| pages.all(|(id, page)| checksums.get(id).matches(page)))
    }

    /// Reads the pages from `first` on, whether they are in use or free. With checksums, it checks those that are in use,
    /// and returns zeros for the free ones. The writer may reuse free pages meanwhile. `txid` is the commit that the caller reads.
    pub(crate) fn read_any(&self, first: u64, bytes: &mut [u8], source: Source, txid: u64) -> Result<()> {
        let ids = first..first + (bytes.len() / self.page_size) as u64;
        // Taken before the read. A page that gets its checksum later may have been read before it was written.
        let sums = self.checksums.as_ref().map(|checksums| checksums.of_range(ids.clone())).unwrap_or_default();
        let got = self.read_from(source, first, bytes)?;
        for ((id, sum), page) in ids.zip(sums).zip(bytes.chunks_mut(self.page_size)) {
            let is_discarded = || self.checksums.as_ref().is_some_and(|all| all.is_discarded(id, sum, txid));
            if sum == PageSum::NONE {
                page.fill(0);
            } else if !sum.matches(page) && !is_discarded() {
                self.read_again(id, sum, page, source)?;
            }
        }
        if got < bytes.len() {
            return Err(Error::corrupt(first + (got / self.page_size) as u64, "beyond the end of the file"));
        }
        Ok(())
    }

    /// Reads pages that are in use, from `first` on.
    fn read_used(&self, source: Source, first: u64, bytes: &mut [u8]) -> Result<()> {
        let Some(checksums) = &self.checksums else { return self.read_exact(source, first, bytes) };
        if checksums.is_learning() {
            self.read_exact(source, first, bytes)?;
            checksums.set(PageSum::of_run(first, bytes, self.page_size));
            return Ok(());
        }
        self.read_from(source, first, bytes)?;
        for (id, page) in (first..).zip(bytes.chunks_mut(self.page_size)) {
            match checksums.get(id) {
                PageSum::NONE => return Err(Error::corrupt(id, "it is not in use")),
                sum if sum.matches(page) => {}
                sum => self.read_again(id, sum, page, source)?,
            }
        }
        Ok(())
    }

    /// For a page that did not match `sum`. It is only damaged if it still doesn't, and has not become free.
    fn read_again(&self, id: u64, sum: PageSum, page: &mut [u8], source: Source) -> Result<()> {
        self.read_from(source, id, page)?;
        match &self.checksums {
            Some(checksums) if !sum.matches(page) && checksums.get(id) == sum => checksums.correct(id, sum, page),
            _ => Ok(()),
        }
    }

    /// The bytes of page `id` with its overflow pages.
    pub(crate) fn read_raw(&self, id: u64, high_water: u64) -> Result<Bytes> {
        self.read_with_gaps(Source::System, id, high_water, |_, _| Vec::new())
    }

    /// Like [`PageStore::read_raw`]. If there are overflow pages, `gaps` gets the first page and the total length, and
    /// returns ascending ranges that need not be read.
    pub(crate) fn read_with_gaps(
        &self,
        source: Source,
        id: u64,
        high_water: u64,
        gaps: impl FnOnce(&[u8], usize) -> Vec<Range<usize>>,
    ) -> Result<Bytes> {
        check_id(id, high_water)?;
        let mut bytes = BytesMut::zeroed(self.page_size);
        self.read_used(source, id, &mut bytes)?;
        let header = Header::decode(&bytes);
        if header.overflow == 0 || header.id != id {
            return Ok(bytes.freeze());
        }
        if header.pages() > high_water - id {
            return Err(Error::corrupt(id, format!("{} overflow pages reach beyond {high_water}", header.overflow)));
        }
        let mut whole = BytesMut::zeroed(header.pages() as usize * self.page_size);
        whole[..self.page_size].copy_from_slice(&bytes);
        let is_learning = self.checksums.as_ref().is_some_and(Checksums::is_learning);
        let gaps = if is_learning { Vec::new() } else { gaps(&bytes, whole.len()) };
        // Only whole pages can be checked.
        let skipped = gaps.into_iter().map(|gap| gap.start.div_ceil(self.page_size)..gap.end / self.page_size);
        let pages = header.pages() as usize;
        let mut from = 1;
        for gap in skipped.filter(|gap| !gap.is_empty()).chain(std::iter::once(pages..pages)) {
            if from < gap.start {
                self.read_used(
                    source,
                    id + from as u64,
                    &mut whole[from * self.page_size..gap.start * self.page_size],
                )?;
            }
            from = from.max(gap.end);
        }
        Ok(whole.freeze())
    }

    /// The first bytes of page `id`, decoded as a header. They are not checked.
    pub(crate) fn read_header(&self, id: u64) -> Result<Header> {
        let mut bytes = [0; HEADER];
        self.read_exact(Source::System, id, &mut bytes)?;
        Ok(Header::decode(&bytes))
    }

    fn read_exact(&self, source: Source, id: u64, buf: &mut [u8]) -> Result<()> {
        let got = self.read_from(source, id, buf)?;
        if got == buf.len() { Ok(()) } else { Err(Error::corrupt(id, "beyond the end of the file")) }
    }

    /// Reads from page `id` on. Returns fewer bytes than requested at the end of the file.
    fn read_from(&self, source: Source, id: u64, buf: &mut [u8]) -> Result<usize> {
        let offset = id * self.page_size as u64;
        match source {
            Source::System => self.file.read_at(offset, buf).during("read a page"),
            Source::Scattered => self.file.read_scattered_at(offset, buf).during("read a page"),
            Source::Device => self.file.read_uncached_at(offset, buf).during("read a page"),
        }
    }
}

fn check_id(id: u64, high_water: u64) -> Result<()> {
    if (2..high_water).contains(&id) {
        return Ok(());
    }
    Err(Error::corrupt(id, format!("outside of the pages 2 to {high_water}")))
}
