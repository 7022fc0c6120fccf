//! A TCP proxy that delays data. Each member has one in front of its peer port, in its network namespace, so that the
//! proxy sees the address of each sender. It is a separate process that reads the delay for each sender from standard
//! input.

use crate::BoxError;
use crate::cluster::member::ENDS_WITH_TEST;
use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::io::Write;
use std::net::IpAddr;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::time::Duration;
use testkit::cluster::Member;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The subcommand that runs a proxy.
pub const SUBCOMMAND: &str = "delay-proxy";
/// The number of buffered parts per direction of a connection. The sender waits if there are more.
const PARTS_MAX: usize = 256;
const PART_BYTES: usize = 32 * 1024;

/// The proxy of one member; killed when dropped.
#[derive(Debug)]
pub struct Proxy(Child);

impl Proxy {
    /// Starts the current program again as `PROGRAM SUBCOMMAND LISTEN TARGET`. It must call [`serve`].
    ///
    /// `enter` is the command that runs the rest of its arguments in the member's namespace.
    pub fn start(enter: &[String], member: &Member) -> Result<Proxy, BoxError> {
        let [listen, target] = [&member.advertised, &member.listen].map(|at| format!("{}:{}", at.host, at.peer_port));
        let child = testkit::process::command(&enter[0])
            .args(&enter[1..])
            .args(ENDS_WITH_TEST)
            .arg(std::env::current_exe()?)
            .args([SUBCOMMAND, &listen, &target])
            .stdin(Stdio::piped())
            .spawn()?;
        Ok(Proxy(child))
    }

    /// Delays all data from and to this address, in each direction.
    pub fn delay(&mut self, from: &str, delay: Duration) -> Result<(), BoxError> {
        let input = self.0.stdin.as_mut().ok_or("the proxy has no input")?;
        Ok(writeln!(input, "{from} {}", delay.as_millis())?)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // Both fail only if the process has ended already.
        let _killed = self.0.kill();
        let _waited = self.0.wait();
    }
}

type Delays = Arc<Mutex<BTreeMap<IpAddr, Duration>>>;

/// Runs the proxy until standard input ends.
pub async fn serve(listen: &str, target: &str) -> Result<(), BoxError> {
    let listener = TcpListener::bind(listen).await?;
    let delays = Delays::default();
    let shared_delays = Arc::clone(&delays);
    let target: Arc<str> = Arc::from(target);
    let accepting = async move {
        loop {
            let Ok((stream, from)) = listener.accept().await else { continue };
            tokio::spawn(connection(stream, from.ip(), Arc::clone(&target), Arc::clone(&delays)));
        }
    };
    tokio::select! {
        () = accepting => Ok(()),
        ended = read_delays(&shared_delays) => ended,
    }
}

async fn read_delays(delays: &Delays) -> Result<(), BoxError> {
    let (send, mut orders) = mpsc::channel(16);
    // Standard input can only be read by a blocking call. The thread ends with it.
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            if send.blocking_send(line).is_err() {
                break;
            }
        }
    });
    while let Some(line) = orders.recv().await {
        let (from, millis) = line.split_once(' ').ok_or("a line must be ADDRESS MILLISECONDS")?;
        let delay = Duration::from_millis(millis.trim().parse()?);
        delays.lock().insert(from.parse()?, delay);
    }
    Ok(())
}

async fn connection(stream: TcpStream, from: IpAddr, target: Arc<str>, delays: Delays) {
    let Ok(onward) = TcpStream::connect(&*target).await else { return };
    // Otherwise small messages would wait for acknowledgements, which takes longer than the delay.
    if stream.set_nodelay(true).is_err() || onward.set_nodelay(true).is_err() {
        return;
    }
    let ((near_read, near_write), (far_read, far_write)) = (stream.into_split(), onward.into_split());
    tokio::join!(pass(near_read, far_write, from, delays.clone()), pass(far_read, near_write, from, delays));
}

/// Forwards data, each part after its delay. When either side ends, closes the other.
async fn pass(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, address: IpAddr, delays: Delays) {
    let (send, mut parts) = mpsc::channel::<(Instant, Vec<u8>)>(PARTS_MAX);
    let reading = async move {
        let mut buffer = vec![0; PART_BYTES];
        while let Ok(length) = from.read(&mut buffer).await {
            let delay = delays.lock().get(&address).copied();
            let due = Instant::now() + delay.unwrap_or_default();
            if length == 0 || send.send((due, buffer[..length].to_vec())).await.is_err() {
                break;
            }
        }
    };
    let writing = async move {
        while let Some((due, part)) = parts.recv().await {
            tokio::time::sleep_until(due).await;
            if to.write_all(&part).await.is_err() {
                return;
            }
        }
        // The other side may be closed already.
        let _shut = to.shutdown().await;
    };
    // Writing ends after reading, when everything is written, or on an error.
    let reading = async {
        reading.await;
        std::future::pending().await
    };
    tokio::select! {
        () = writing => {}
        () = reading => {}
    }
}
