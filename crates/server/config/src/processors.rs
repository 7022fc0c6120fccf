//! The number of client threads: one for each processor, or `GOMAXPROCS`, as in a Go program.

use std::thread::available_parallelism;

const VARIABLE: &str = "GOMAXPROCS";
/// More threads would only use more memory.
const THREADS_MAX: usize = 256;
/// Each thread needs four file descriptors. Up to this number of threads, clients have as many descriptors left as with
/// etcd.
const THREADS_WITH_FEW_FILES: usize = 15;
/// Further threads take at most one descriptor in 64.
const FILES_PER_THREAD: usize = 256;

/// The processors that this process may use.
pub fn available() -> usize {
    available_parallelism().map_or(1, usize::from)
}

/// The number of CPUs for which the thread pools are sized.
pub fn used() -> usize {
    thread_count(std::env::var(VARIABLE).ok().as_deref(), available())
}

/// The number of client threads in a process whose limit of open files is `files`.
pub fn client_threads(files: usize) -> usize {
    thread_count(std::env::var(VARIABLE).ok().as_deref(), available().min(threads_for(files)))
}

fn threads_for(files: usize) -> usize {
    (files / FILES_PER_THREAD).max(THREADS_WITH_FEW_FILES)
}

fn thread_count(given: Option<&str>, available: usize) -> usize {
    let given = given.and_then(|word| word.parse().ok()).filter(|count| *count > 0);
    given.map_or(available, |count: usize| count.min(THREADS_MAX))
}

#[cfg(test)]
mod tests {
    use super::{thread_count, threads_for};

    #[test]
    fn few_files_mean_few_threads() {
        assert_eq!([1024, 4096, 65_536].map(threads_for), [15, 16, 256]);
    }

    #[test]
    fn only_a_positive_number_sets_the_threads() {
        for (given, threads) in [(None, 8), (Some("2"), 2), (Some("0"), 8), (Some("x"), 8), (Some("99999"), 256)] {
            assert_eq!(thread_count(given, 8), threads, "{given:?}");
        }
    }
}
