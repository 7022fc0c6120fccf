//! The number of client threads: one for each processor, or `GOMAXPROCS`, as in a Go program.

use std::thread::available_parallelism;

const VARIABLE: &str = "GOMAXPROCS";
/// More threads would only use more memory.
const THREADS_MAX: usize = 256;

/// The processors that this process may use.
pub fn available() -> usize {
    available_parallelism().map_or(1, usize::from)
}

/// The number of client threads.
pub fn used() -> usize {
    thread_count(std::env::var(VARIABLE).ok().as_deref(), available())
}

fn thread_count(given: Option<&str>, available: usize) -> usize {
    let given = given.and_then(|word| word.parse().ok()).filter(|count| *count > 0);
    given.map_or(available, |count: usize| count.min(THREADS_MAX))
}

#[cfg(test)]
mod tests {
    use super::thread_count;

    #[test]
    fn only_a_positive_number_sets_the_threads() {
        for (given, threads) in [(None, 8), (Some("2"), 2), (Some("0"), 8), (Some("x"), 8), (Some("99999"), 256)] {
            assert_eq!(thread_count(given, 8), threads, "{given:?}");
        }
    }
}
