//! The threads of this process, by the IDs that the kernel gives them.

use std::fs;

/// A signal handler may call this.
pub fn current_id() -> i32 {
    rustix::thread::gettid().as_raw_nonzero().get()
}

pub fn all_ids() -> Vec<i32> {
    let Ok(tasks) = fs::read_dir("/proc/self/task") else { return Vec::new() };
    tasks.filter_map(|task| task.ok()?.file_name().to_str()?.parse().ok()).collect()
}

/// `None` if the thread has ended.
pub fn name(id: i32) -> Option<String> {
    fs::read_to_string(format!("/proc/self/task/{id}/comm")).ok().map(|name| name.trim_end().to_owned())
}
