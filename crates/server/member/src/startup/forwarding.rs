//! What all wrappers of a [`disk::File`] pass on unchanged.
//!
//! The trait has defaults for what only a real file can do, such as reading past the cache. A wrapper that left one out would
//! silently lose it, so each wrapper denies the lint `missing_trait_methods`.

/// Implements all methods but those for writing, syncing and truncating, with the field `inner`.
macro_rules! forward_to_inner {
    () => {
        fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
            self.inner.read_at(offset, buf)
        }

        fn read_exact_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
            self.inner.read_exact_at(offset, buf)
        }

        fn read_uncached_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
            self.inner.read_uncached_at(offset, buf)
        }

        fn read_scattered_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
            self.inner.read_scattered_at(offset, buf)
        }

        fn prefetch(&self, offset: u64, len: u64) {
            self.inner.prefetch(offset, len);
        }

        fn would_wait_at(&self, offset: u64) -> bool {
            self.inner.would_wait_at(offset)
        }

        fn write_padding_at(&self, offset: u64, zeros: &[u8]) -> io::Result<()> {
            self.inner.write_padding_at(offset, zeros)
        }

        fn start_write_back(&self) {
            self.inner.start_write_back();
        }

        fn await_write_back(&self, len: u64) -> io::Result<()> {
            self.inner.await_write_back(len)
        }

        fn len(&self) -> io::Result<u64> {
            self.inner.len()
        }

        fn is_empty(&self) -> io::Result<bool> {
            self.inner.is_empty()
        }

        fn allocate(&self, len: u64) -> io::Result<()> {
            self.inner.allocate(len)
        }

        fn try_lock(&self, lock: disk::Lock) -> io::Result<bool> {
            self.inner.try_lock(lock)
        }
    };
}
pub(super) use forward_to_inner;
