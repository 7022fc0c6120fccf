//! Work that calls leave behind when they fail, such as deleting the key of a lock. A stopping client thread waits for it.

use tokio::sync::watch;

/// Each running task holds a receiver of this channel.
#[derive(Clone, Default)]
pub struct Cleanups(watch::Sender<()>);

impl Cleanups {
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let running = self.0.subscribe();
        tokio::spawn(async move {
            work.await;
            drop(running);
        });
    }

    /// Resolves when no task runs.
    pub async fn ended(&self) {
        self.0.closed().await;
    }
}
