//! Keeps programs that stand for other machines from taking the processors.

use crate::BoxError;
use std::process::Command;

/// Gives the calling thread the lowest priority. Unlike a high niceness, it lets other threads interrupt it at once.
pub fn make_thread_idle() -> Result<(), BoxError> {
    let link = std::fs::read_link("/proc/thread-self")?;
    chrt(&["--idle", "--pid", "0", &link.file_name().ok_or("no thread id")?.to_string_lossy()])
}

/// Like [`make_thread_idle`], for all threads of a process.
pub fn make_process_idle(pid: u32) -> Result<(), BoxError> {
    chrt(&["--idle", "--all-tasks", "--pid", "0", &pid.to_string()])
}

fn chrt(arguments: &[&str]) -> Result<(), BoxError> {
    let status = Command::new("chrt").args(arguments).status().map_err(|why| format!("chrt: {why}"))?;
    if status.success() { Ok(()) } else { Err("chrt has failed".into()) }
}
