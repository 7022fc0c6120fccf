//! A proxy on loopback that delays what passes through it, as a long link does.
//!
//! It uses threads, because tokio's timers count whole milliseconds.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

const PIECE_BYTES: usize = 64 << 10;
const PINGS: usize = 51;

/// Accepts connections until it is dropped. Those that are open last as long as both of their ends.
pub struct Link {
    pub address: SocketAddr,
    /// Counts the connections. Without it, the thread that accepts them ends.
    accepted: Option<Arc<AtomicU64>>,
    delay: Delay,
}

/// The time that each direction takes, in nanoseconds.
type Delay = Arc<AtomicU64>;

impl Link {
    /// Forwards to a port on loopback. Each direction takes half of `round_trip`, and a new connection first waits for TCP's handshake.
    pub fn to(port: u16, round_trip: Duration) -> io::Result<Link> {
        let (listener, accepted) = (TcpListener::bind("127.0.0.1:0")?, Arc::default());
        let (counter, delay) = (Arc::downgrade(&accepted), Delay::default());
        let link = Link { address: listener.local_addr()?, accepted: Some(accepted), delay: delay.clone() };
        link.set_round_trip(round_trip);
        thread::spawn(move || accept(&listener, &counter, port, &delay));
        Ok(link)
    }

    /// Also changes the connections that are open.
    pub fn set_round_trip(&self, round_trip: Duration) {
        self.delay.store((round_trip / 2).as_nanos() as u64, Ordering::Relaxed);
    }

    /// The number of connections that have been opened.
    pub fn connections(&self) -> u64 {
        self.accepted.as_ref().map_or(0, |count| count.load(Ordering::Relaxed))
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.accepted = None;
        // Wakes the thread that accepts.
        drop(TcpStream::connect(self.address));
    }
}

/// The median time of a round trip through a link that is set to `round_trip`.
pub fn measure(round_trip: Duration) -> io::Result<Duration> {
    let echo = TcpListener::bind("127.0.0.1:0")?;
    let link = Link::to(echo.local_addr()?.port(), round_trip)?;
    thread::spawn(move || echo.accept().and_then(|(socket, _)| io::copy(&mut &socket, &mut &socket)));
    let mut socket = TcpStream::connect(link.address)?;
    let ping = |_| {
        let began = Instant::now();
        socket.write_all(&[0]).and_then(|()| socket.read_exact(&mut [0])).map(|()| began.elapsed())
    };
    let mut times = (0..PINGS).map(ping).collect::<io::Result<Vec<Duration>>>()?;
    times.sort();
    Ok(times[PINGS / 2])
}

fn accept(listener: &TcpListener, counter: &Weak<AtomicU64>, port: u16, delay: &Delay) {
    for near in listener.incoming() {
        let Some(count) = counter.upgrade() else { return };
        count.fetch_add(1, Ordering::Relaxed);
        let delay = delay.clone();
        // After an error the caller finds its connection closed, as it would without the link.
        thread::spawn(move || connect(near?, port, delay));
    }
}

fn connect(near: TcpStream, port: u16, delay: Delay) -> io::Result<()> {
    // The kernel has completed the handshake at once. Over a long link, the caller could send only after a round trip.
    thread::sleep(2 * Duration::from_nanos(delay.load(Ordering::Relaxed)));
    let far = TcpStream::connect(("127.0.0.1", port))?;
    forward(near.try_clone()?, far.try_clone()?, delay.clone())?;
    forward(far, near, delay)
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay: Delay) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, pieces) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = vec![0; PIECE_BYTES];
        let due = || Instant::now() + Duration::from_nanos(delay.load(Ordering::Relaxed));
        while let Ok(count @ 1..) = from.read(&mut buffer)
            && sender.send((due(), buffer[..count].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        let _broken = pieces.iter().try_for_each(|(due, piece): (Instant, Vec<u8>)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&piece)
        });
        to.shutdown(Shutdown::Both)
    });
    Ok(())
}
