//! A program whose global allocator is the cache. `tests/faults/sanitizer/run` also runs it under AddressSanitizer, which
//! reports any access outside a live block, and each block that an ended thread has not returned.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::cell::RefCell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

#[global_allocator]
static ALLOCATOR: allocator::Cached = allocator::Cached;

/// Above the largest size that is cached.
const BYTES_MAX: usize = 1100;

/// The content tells the length, so that any thread can check it.
fn filled(len: usize) -> Box<[u8]> {
    vec![len as u8 | 1; len].into_boxed_slice()
}

fn check(block: &[u8]) {
    assert!(*block == *filled(block.len()), "a block of {} bytes was overwritten", block.len());
}

#[test]
fn threads_free_each_others_blocks_at_the_same_time() {
    const THREADS: usize = 4;
    const BLOCKS: usize = 10_000;
    let (mut senders, receivers): (Vec<_>, Vec<_>) = (0..THREADS).map(|_| mpsc::channel::<Box<[u8]>>()).unzip();
    senders.rotate_left(1);
    type Block = Box<[u8]>;
    let work = |(sender, receiver): (mpsc::Sender<Block>, mpsc::Receiver<Block>)| {
        thread::spawn(move || {
            let mut received = 0;
            for number in 0..BLOCKS {
                sender.send(filled(1 + number * 37 % BYTES_MAX)).unwrap();
                received += receiver.try_iter().inspect(|block| check(block)).count();
            }
            drop(sender);
            received + receiver.iter().inspect(|block| check(block)).count()
        })
    };
    let threads: Vec<_> = senders.into_iter().zip(receivers).map(work).collect();
    for thread in threads {
        assert_eq!(thread.join().unwrap(), BLOCKS);
    }
}

#[test]
fn a_block_keeps_its_bytes_while_it_grows_and_shrinks_through_all_sizes() {
    let expected: Vec<u8> = (0..BYTES_MAX).map(|at| (at % 251) as u8).collect();
    let mut block = Vec::new();
    for len in 1..=BYTES_MAX {
        block.reserve_exact(1);
        block.push(expected[len - 1]);
        assert_eq!((block.capacity(), &block[..]), (len, &expected[..len]));
    }
    for len in (1..BYTES_MAX).rev() {
        block.pop();
        block.shrink_to_fit();
        assert_eq!((block.capacity(), &block[..]), (len, &expected[..len]));
    }
}

#[test]
fn zeroed_blocks_have_no_old_bytes_and_can_be_reused_for_their_whole_class() {
    for len in 1..=BYTES_MAX {
        drop(filled(len));
        let zeroed = vec![0_u8; len];
        assert!(zeroed.iter().all(|byte| *byte == 0), "{len} bytes");
        drop(zeroed);
        check(&filled(len + 1));
    }
}

#[test]
fn an_ending_thread_can_allocate_and_free() {
    static DROPPED: AtomicUsize = AtomicUsize::new(0);
    struct Late(Vec<Box<[u8]>>);
    impl Drop for Late {
        fn drop(&mut self) {
            self.0.extend((1..BYTES_MAX).step_by(50).map(filled));
            self.0.drain(..).for_each(|block| check(&block));
            DROPPED.fetch_add(1, Ordering::Relaxed);
        }
    }
    thread_local! {
        static LATE: RefCell<Late> = const { RefCell::new(Late(Vec::new())) };
    }
    const THREADS: usize = 20;
    for _ in 0..THREADS {
        let work = || LATE.with_borrow_mut(|late| late.0.extend((1..BYTES_MAX).step_by(7).map(filled)));
        thread::spawn(work).join().unwrap();
    }
    assert_eq!(DROPPED.load(Ordering::Relaxed), THREADS);
}
