//! Validation of pages after they are read and before they are written.

use bytes::Bytes;

use super::Page;
use super::header::{BRANCH, BUCKET_HEADER, BUCKET_VALUE, ELEMENT, HEADER, Header, LEAF, u32_at};
use crate::error::{Error, Result};

impl Page {
    /// Validates the bytes of page `id`: the page with its overflow pages, or the page of an inline bucket.
    pub(crate) fn decode(id: u64, bytes: Bytes) -> Result<Page> {
        if bytes.len() < HEADER {
            return Err(Error::corrupt(id, "shorter than a page header"));
        }
        let header = Header::decode(&bytes);
        if header.id != id {
            return Err(Error::corrupt(id, format!("its header names page {}", header.id)));
        }
        let elements_end = HEADER + usize::from(header.count) * ELEMENT;
        if elements_end > bytes.len() {
            return Err(Error::corrupt(id, format!("{} elements do not fit", header.count)));
        }
        let page = Page { id, bytes };
        match header.flags {
            LEAF => page.check_leaf(elements_end)?,
            BRANCH if header.count == 0 => return Err(Error::corrupt(id, "a branch without children")),
            BRANCH => page.check_branch(elements_end)?,
            other => return Err(Error::corrupt(id, format!("flags {other:#x} are neither branch nor leaf"))),
        }
        page.check_order()?;
        Ok(page)
    }

    /// Strictly ascending keys guarantee that walks end even in a damaged tree.
    fn check_order(&self) -> Result<()> {
        for i in 1..self.count() {
            if self.key(i - 1) >= self.key(i) {
                return Err(Error::corrupt(self.id, format!("its keys {} and {i} are out of order", i - 1)));
            }
        }
        Ok(())
    }

    fn check_leaf(&self, elements_end: usize) -> Result<()> {
        for i in 0..self.count() {
            let at = HEADER + i * ELEMENT;
            let start = at as u64 + u64::from(u32_at(&self.bytes, at + 4));
            let key = u64::from(u32_at(&self.bytes, at + 8));
            let value = u64::from(u32_at(&self.bytes, at + 12));
            self.check_bounds(i, start, key, key + value, elements_end)?;
            if u32_at(&self.bytes, at) & BUCKET_VALUE != 0 && (value as usize) < BUCKET_HEADER {
                return Err(Error::corrupt(self.id, format!("element {i}: a bucket of {value} bytes")));
            }
        }
        Ok(())
    }

    fn check_branch(&self, elements_end: usize) -> Result<()> {
        for i in 0..self.count() {
            let at = HEADER + i * ELEMENT;
            let start = at as u64 + u64::from(u32_at(&self.bytes, at));
            let key = u64::from(u32_at(&self.bytes, at + 4));
            self.check_bounds(i, start, key, key, elements_end)?;
        }
        Ok(())
    }

    fn check_bounds(&self, i: usize, start: u64, key: u64, len: u64, elements_end: usize) -> Result<()> {
        if key == 0 {
            return Err(Error::corrupt(self.id, format!("element {i} has an empty key")));
        }
        if start < elements_end as u64 || start + len > self.bytes.len() as u64 {
            return Err(Error::corrupt(self.id, format!("element {i} lies outside of the page")));
        }
        Ok(())
    }
}
