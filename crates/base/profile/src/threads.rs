//! Captures the stacks of all threads.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use crate::ProfileError;
use crate::profile::{Profile, Stack};
use crate::signal::SignalSampler;

/// The time limit for a thread to write its stack. A thread that waits for a disk cannot do it.
const TIMEOUT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The stacks of all threads. Comments in the profile name those that did not respond. Blocks for up to half a second.
pub fn thread_dump() -> Result<Profile, ProfileError> {
    let sampler = SignalSampler::start()?;
    let started = Instant::now();
    let mut pending: BTreeMap<i32, String> = os::thread::all_ids()
        .into_iter()
        .filter(|thread| sampler.interrupt(*thread))
        .map(|thread| (thread, thread_name(thread)))
        .collect();
    let mut profile = Profile { value_types: vec![("threads", "count")], ..Profile::default() };
    while !pending.is_empty() && started.elapsed() < TIMEOUT {
        sampler.drain(|sample| {
            if let Some(thread_name) = pending.remove(&sample.thread) {
                let stack = Stack { addresses: sample.addresses, values: vec![1], thread: Some(thread_name) };
                profile.stacks.push(stack);
            }
        });
        thread::sleep(POLL_INTERVAL);
    }
    profile.duration = started.elapsed();
    profile.comments =
        pending.values().map(|thread_name| format!("{thread_name} waits in the kernel and shows no stack")).collect();
    Ok(profile)
}

/// The name of a thread, or its id if it has ended.
pub(crate) fn thread_name(thread: i32) -> String {
    os::thread::name(thread).unwrap_or_else(|| thread.to_string())
}
