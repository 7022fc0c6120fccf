//! Free ports on loopback.

use std::net::{TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU16, Ordering};

/// The range to choose from. It ends where the system's range for outgoing connections begins.
const FIRST: u16 = 14_000;
const COUNT: u16 = 18_000;

/// The first of `count` successive ports that are free for TCP and UDP. Each call in a process returns other ports.
pub fn free_ports(count: u16) -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    // Test processes that run at the same time begin at different ports.
    let start = (std::process::id() % 600) as u16 * 30;
    loop {
        let offset = (start + NEXT.fetch_add(count, Ordering::Relaxed) % COUNT) % COUNT;
        let first = FIRST + offset;
        if offset + count <= COUNT && (first..first + count).all(is_free) {
            return first;
        }
    }
}

/// Whether no process uses a port.
pub fn is_free(port: u16) -> bool {
    TcpListener::bind(("127.0.0.1", port)).is_ok() && UdpSocket::bind(("127.0.0.1", port)).is_ok()
}
