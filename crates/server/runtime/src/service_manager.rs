//! Notifies the service manager that the server is ready, or why not (`sd_notify`), over the socket named in `NOTIFY_SOCKET`.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

use config::go_io_text;
use telemetry::logging::lines;

/// How often a [`StartTimeoutExtension`] asks for more time, and for how much. That must also cover the installation of a large database.
const EXTENSION_INTERVAL: Duration = Duration::from_secs(5);
const EXTENSION: Duration = Duration::from_mins(10);

static IS_READY: AtomicBool = AtomicBool::new(false);

/// While this exists, the service manager does not time out the start. Otherwise it would restart a long transfer again
/// and again.
pub struct StartTimeoutExtension {
    _ends_thread: Sender<()>,
}

impl StartTimeoutExtension {
    pub fn begin() -> StartTimeoutExtension {
        let (sender, dropped) = mpsc::channel();
        if let Some(path) = std::env::var_os("NOTIFY_SOCKET").filter(|_| !IS_READY.load(Ordering::Relaxed)) {
            let extend = move || loop {
                // `ready` reports a socket that does not work.
                let _unsent = send(&path, format!("EXTEND_TIMEOUT_USEC={}", EXTENSION.as_micros()).as_bytes());
                if dropped.recv_timeout(EXTENSION_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            };
            // Without the thread, the start only has its usual time.
            drop(crate::spawn("long-start", extend));
        }
        StartTimeoutExtension { _ends_thread: sender }
    }
}

/// Sends `READY=1`, or nothing if no socket is named. A failure is only logged.
pub fn ready() {
    IS_READY.store(true, Ordering::Relaxed);
    lines::notifying();
    let outcome = std::env::var_os("NOTIFY_SOCKET").map_or(Ok(()), |path| send(&path, b"READY=1"));
    lines::notified(outcome.err().map(|e| go_io_text(&e)).as_deref());
}

/// Sets the line that `systemctl status` shows. An empty one clears it.
pub fn status(text: &str) {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else { return };
    // A line end would begin another assignment, and the text may quote other machines.
    let line = text.replace(char::is_control, " ");
    // The log has the same text, and `ready` reports a socket that does not work.
    let _unsent = send(&path, format!("STATUS={line}").as_bytes());
}

/// A name that starts with `@` denotes an abstract socket, which has no file.
fn send(socket: &OsStr, message: &[u8]) -> io::Result<()> {
    let address = match socket.as_bytes().split_first() {
        Some((b'@', name)) => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(message, &address).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_with_and_without_a_file_are_notified() {
        let mut buffer = [0; 16];
        let dir = std::env::temp_dir().join(format!("quorate-notify-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let path = dir.join("socket");
        let with_file = UnixDatagram::bind(&path).unwrap();
        send(path.as_os_str(), b"READY=1").unwrap();
        let length = with_file.recv(&mut buffer).unwrap();
        assert_eq!(&buffer[..length], b"READY=1");
        std::fs::remove_dir_all(&dir).unwrap();

        let name = format!("quorate-notify-{}", std::process::id());
        let without_file = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
        send(OsStr::new(&format!("@{name}")), b"READY=1").unwrap();
        let length = without_file.recv(&mut buffer).unwrap();
        assert_eq!(&buffer[..length], b"READY=1");
        assert!(send(path.as_os_str(), b"READY=1").is_err());
    }
}
