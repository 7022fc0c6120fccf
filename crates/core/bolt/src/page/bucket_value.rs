//! Values of bucket elements: the root page of a bucket, or a whole inline bucket.

use bytes::{BufMut, Bytes, BytesMut};

use super::Page;
use super::header::{BUCKET_HEADER, u64_at};
use crate::error::{Error, Result};

/// The value of a bucket element.
#[derive(Clone, Debug)]
pub(crate) struct BucketValue {
    /// 0 for an inline bucket.
    pub(crate) root: u64,
    pub(crate) sequence: u64,
    /// The page of an inline bucket.
    pub(crate) inline: Option<Bytes>,
}

impl BucketValue {
    /// Decodes the value of a bucket element on page `page_id`.
    pub(crate) fn decode(page_id: u64, value: &Bytes) -> Result<BucketValue> {
        if value.len() < BUCKET_HEADER {
            return Err(Error::corrupt(page_id, "a bucket value is shorter than its header"));
        }
        let root = u64_at(value, 0);
        let inline = (root == 0).then(|| value.slice(BUCKET_HEADER..));
        Ok(BucketValue { root, sequence: u64_at(value, 8), inline })
    }

    /// The value of a bucket with its own root page.
    pub(crate) fn encode_root(root: u64, sequence: u64) -> Bytes {
        let mut value = BytesMut::with_capacity(BUCKET_HEADER);
        value.put_u64_le(root);
        value.put_u64_le(sequence);
        value.freeze()
    }

    /// The page of an inline bucket on page `page_id`.
    pub(crate) fn inline_page(page_id: u64, image: Bytes) -> Result<Page> {
        let page = Page::decode(0, image).map_err(|error| match error {
            Error::Corrupt { reason, .. } => Error::corrupt(page_id, format!("inline bucket: {reason}")),
            other => other,
        })?;
        if page.is_leaf() { Ok(page) } else { Err(Error::corrupt(page_id, "an inline bucket is a branch")) }
    }
}
