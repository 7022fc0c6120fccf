//! The free blocks that each thread keeps, and their sum.

use crate::counted::Counted;
use crate::{CLASSES, Class, poison};
use nonpoison::{Mutex, MutexGuard};
use std::alloc::GlobalAlloc;
use std::cell::Cell;
use std::ptr;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering::Relaxed};

/// The most that a thread keeps of each class; less than 2 MiB in all. The number of blocks is limited too, because each
/// block keeps its page from going back to the system.
pub(crate) const CACHED_BYTES_MAX: usize = 32 << 10;
pub(crate) const CACHED_BLOCKS_MAX: usize = 256;

thread_local! {
    /// It has no destructor, so it is there until the thread is gone. It has room only while [`OPEN`] has a value.
    pub(crate) static CACHE: Cache = const { Cache::new() };
    static OPEN: Cell<Option<Open>> = Cell::new(Some(Open::new()));
}

/// The list of all open caches. Links are read and changed only under this lock.
static FIRST: Mutex<AtomicPtr<Cache>> = Mutex::new(AtomicPtr::new(ptr::null_mut()));

/// Other threads use only the atomic fields.
pub(crate) struct Cache {
    lists: [FreeList; CLASSES],
    next: AtomicPtr<Cache>,
}

/// Each block begins with the address of the next, the last one with null.
struct FreeList {
    first: Cell<*mut u8>,
    /// How many more blocks fit. Only its own thread changes it.
    room: AtomicUsize,
}

/// The bytes in the caches of all threads.
pub(crate) fn cached_bytes() -> usize {
    let first = lock();
    // SAFETY: a cache leaves the list before its thread ends, and needs the lock for that.
    let follow = |link: &AtomicPtr<Cache>| unsafe { link.load(Relaxed).as_ref() };
    let bytes = |cache: &Cache| Class::all().map(|class| cache.len(class) * class.layout().size()).sum::<usize>();
    std::iter::successors(follow(&first), |cache| follow(&cache.next)).map(bytes).sum()
}

/// Gives the calling thread's cache its room, once. Returns false if the thread is ending, in which case it gets no
/// cache.
pub(crate) fn open() -> bool {
    OPEN.try_with(|_| ()).is_ok()
}

pub(crate) fn close() {
    // This fails only if the thread is ending, which closes its cache too.
    let _ending = OPEN.try_with(|open| open.set(None));
}

fn lock() -> MutexGuard<'static, AtomicPtr<Cache>> {
    FIRST.lock()
}

fn capacity(class: Class) -> usize {
    CACHED_BLOCKS_MAX.min(CACHED_BYTES_MAX / class.layout().size())
}

impl Cache {
    const fn new() -> Cache {
        let lists = [const { FreeList { first: Cell::new(ptr::null_mut()), room: AtomicUsize::new(0) } }; CLASSES];
        Cache { lists, next: AtomicPtr::new(ptr::null_mut()) }
    }

    /// The cache must be open.
    pub fn len(&self, class: Class) -> usize {
        capacity(class) - self.lists[class.0].room.load(Relaxed)
    }

    #[inline]
    pub fn take(&self, class: Class) -> Option<*mut u8> {
        let list = &self.lists[class.0];
        let block = list.first.get();
        if block.is_null() {
            return None;
        }
        poison::allow(block, class.layout().size());
        // SAFETY: the list owns the block, and `keep` has written an address into it.
        list.first.set(unsafe { block.cast::<*mut u8>().read() });
        list.room.store(list.room.load(Relaxed) + 1, Relaxed);
        Some(block)
    }

    /// Returns false if the cache has no room.
    ///
    /// # Safety
    ///
    /// The block must be of this class, and is given up if it is kept.
    #[inline]
    pub unsafe fn keep(&self, class: Class, block: *mut u8) -> bool {
        let list = &self.lists[class.0];
        let Some(room) = list.room.load(Relaxed).checked_sub(1) else { return false };
        // SAFETY: the block is unused, and has the size and the alignment for an address.
        unsafe { block.cast::<*mut u8>().write(list.first.replace(block)) };
        poison::forbid(block, class.layout().size());
        list.room.store(room, Relaxed);
        true
    }

    pub fn empty(&self) {
        for class in Class::all() {
            while let Some(block) = self.take(class) {
                // SAFETY: the block is of this class, and no longer in the list.
                unsafe { Counted.dealloc(block, class.layout()) };
            }
        }
    }
}

/// Keeps its thread's cache open, and in the list.
struct Open;

impl Open {
    fn new() -> Open {
        CACHE.with(|cache| {
            Class::all().for_each(|class| cache.lists[class.0].room.store(capacity(class), Relaxed));
            let first = lock();
            cache.next.store(first.swap(ptr::from_ref(cache).cast_mut(), Relaxed), Relaxed);
        });
        Open
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        CACHE.with(|cache| {
            cache.empty();
            let first = lock();
            let mut link = &*first;
            while !ptr::eq(link.load(Relaxed), cache) {
                // SAFETY: this cache is in the list, so each link before it leads to another open one.
                link = unsafe { &(*link.load(Relaxed)).next };
            }
            link.store(cache.next.load(Relaxed), Relaxed);
            cache.lists.iter().for_each(|list| list.room.store(0, Relaxed));
        });
    }
}
