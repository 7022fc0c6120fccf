//! The thread for TLS handshakes between members.
//!
//! A handshake takes milliseconds of CPU time, and many come at once when members start. On the transport's thread they would
//! delay raft's messages. A socket stays registered with the runtime that has opened it, so its later traffic never
//! involves this thread.

use std::io;

use nonpoison::Mutex;
use tokio::runtime::{Builder, Handle};

const THREAD_NAME: &str = "peer-handshakes";

/// The thread begins with the first handshake, and ends with the process.
static RUNTIME: Mutex<Option<Handle>> = Mutex::new(None);

/// Runs a handshake, which must have a timeout of its own.
pub(crate) async fn run<T: Send + 'static>(handshake: impl Future<Output = T> + Send + 'static) -> io::Result<T> {
    Ok(runtime()?.spawn(handshake).await?)
}

fn runtime() -> io::Result<Handle> {
    let mut started = RUNTIME.lock();
    if let Some(handle) = &*started {
        return Ok(handle.clone());
    }
    // The check of a client's address may ask a name server, which needs sockets.
    let runtime = Builder::new_current_thread().enable_all().thread_name(THREAD_NAME).build()?;
    let handle = runtime.handle().clone();
    std::thread::Builder::new()
        .name(THREAD_NAME.to_owned())
        .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    Ok(started.insert(handle).clone())
}
