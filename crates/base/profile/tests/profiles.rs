//! Profiles this process. All profiles are in one test because there is only one timer and one allocator.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use profile::cpu::CpuProfiler;
use profile::{Profile, ProfileError, heap};
use std::sync::mpsc;

#[global_allocator]
static ALLOCATOR: heap::ProfiledAllocator = heap::ProfiledAllocator;

/// The sum of the default values of all stacks that contain the function.
fn value_of_function(profile: &Profile, name: &str) -> i64 {
    let folded = profile.to_folded();
    let with_name = folded.lines().filter(|line| line.contains(name));
    with_name.map(|line| line.rsplit(' ').next().unwrap().parse::<i64>().unwrap()).sum()
}

#[inline(never)]
fn spend_cpu_time(profiler: &mut CpuProfiler) {
    let mut number = 1_u64;
    // Runs until there are enough samples, even on a slow machine.
    for _ in 0..1_000_000 {
        for _ in 0..100_000 {
            number = std::hint::black_box(number.wrapping_mul(3) ^ 7);
        }
        profiler.collect();
        if profiler.sample_count() >= 20 {
            return;
        }
    }
    panic!("the timer does not run");
}

#[inline(never)]
fn allocate_memory() -> Vec<Vec<u8>> {
    (0..64).map(|_| vec![1; 1 << 20]).collect()
}

#[inline(never)]
fn wait_for_end(started: &mpsc::Sender<()>, end: &mpsc::Receiver<()>) {
    started.send(()).unwrap();
    end.recv().unwrap_err();
}

#[test]
fn profiles_cpu_time_memory_and_threads() {
    let mut profiler = CpuProfiler::start().unwrap();
    assert!(matches!(CpuProfiler::start(), Err(ProfileError::Busy)));
    spend_cpu_time(&mut profiler);
    let cpu = profiler.finish();
    assert!(value_of_function(&cpu, "spend_cpu_time") >= 100_000_000, "{}", cpu.to_folded());
    assert!(cpu.to_pprof().unwrap().len() > 100);

    heap::enable();
    let kept = allocate_memory();
    let in_use = value_of_function(&heap::profile(heap::Memory::InUse), "allocate_memory");
    // The function allocates 64 MiB. An estimate outside this range has a probability of 10^-9.
    assert!((32 << 20..128 << 20).contains(&in_use), "{in_use} bytes");
    drop(kept);
    assert_eq!(value_of_function(&heap::profile(heap::Memory::InUse), "allocate_memory"), 0);

    let (started, started_receiver) = mpsc::channel();
    let (end, end_receiver) = mpsc::channel();
    let thread = std::thread::Builder::new()
        .name("waiting".into())
        .spawn(move || wait_for_end(&started, &end_receiver))
        .unwrap();
    started_receiver.recv().unwrap();
    let thread_dump = profile::thread_dump().unwrap().to_folded();
    let is_waiting = |line: &str| line.starts_with("waiting;") && line.contains("wait_for_end");
    assert!(thread_dump.lines().any(is_waiting), "{thread_dump}");
    drop(end);
    thread.join().unwrap();
}
