//! Pings and shutdown of a connection.

use crate::{ConnectionOptions, ConnectionState};
use nonpoison::Mutex;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

/// Reads are recorded in milliseconds.
const PRECISION: Duration = Duration::from_millis(1);

/// A command for the driver. If several are pending, the greatest wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Control {
    #[default]
    None,
    Ping,
    /// Ask the client to send no more requests.
    Stop,
    /// Close the connection at once.
    Close,
}

/// Passes commands from [`watch`] to the driver, which polls it.
#[derive(Default)]
pub(crate) struct Signals(Mutex<Control>);

impl Signals {
    fn raise(&self, control: Control) {
        let mut current = self.0.lock();
        *current = control.max(*current);
    }

    pub fn take(&self) -> Control {
        std::mem::take(&mut self.0.lock())
    }
}

/// Turns connection-level events into commands. Never resolves.
pub(crate) async fn watch(
    signals: &Signals,
    options: ConnectionOptions,
    peer: &ConnectionState,
    stop: impl Future<Output = ()>,
) {
    let stop = async {
        stop.await;
        signals.raise(Control::Stop);
    };
    let close = async {
        tokio::select! {
            () = peer.evicted() => {}
            () = keepalive_timeout(signals, options, peer) => {}
        }
        signals.raise(Control::Close);
    };
    tokio::join!(stop, close);
    std::future::pending().await
}

/// Resolves if the client was silent for an interval and did not answer a ping.
async fn keepalive_timeout(signals: &Signals, options: ConnectionOptions, peer: &ConnectionState) {
    let Some(interval) = options.ping_interval else { return std::future::pending().await };
    loop {
        let due = peer.last_read() + interval;
        if due > Instant::now() {
            sleep_until(due).await;
            continue;
        }
        let asked = Instant::now();
        signals.raise(Control::Ping);
        sleep(options.ping_timeout).await;
        if peer.last_read() + PRECISION < asked {
            return;
        }
    }
}

/// Answers a ping that the connection has held back.
#[derive(Default)]
pub(crate) struct ProbeTimer(Option<Pin<Box<Sleep>>>);

impl ProbeTimer {
    /// Resolves if there is new output.
    #[inline]
    pub fn poll(&mut self, connection: &mut http2::Connection, context: &mut Context<'_>) -> Poll<()> {
        let Some(due) = connection.probe_due() else {
            self.0 = None;
            return Poll::Pending;
        };
        ready!(self.0.get_or_insert_with(|| Box::pin(sleep_until(due.into()))).as_mut().poll(context));
        self.0 = None;
        connection.answer_probe(std::time::Instant::now());
        Poll::Ready(())
    }
}
