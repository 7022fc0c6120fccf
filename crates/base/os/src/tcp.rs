//! TCP sockets, with the options that the standard library and tokio lack.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::net::RecvFlags;
use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};

/// The maximum number of connections that wait to be accepted. The kernel lowers it to its own setting, which Go uses too.
const BACKLOG: i32 = 65_535;

/// The probes that detect a peer that is gone.
#[derive(Clone, Copy, Debug)]
pub struct KeepAlive {
    /// How long a connection is idle before the first probe.
    pub idle: Duration,
    pub interval: Duration,
    /// How many probes can be lost before the connection is closed.
    pub probes: u32,
}

/// The options of a listener. Accepted connections inherit the last two.
#[derive(Clone, Copy, Debug)]
pub struct ListenOptions {
    pub reuse_port: bool,
    /// An IPv6 socket also accepts IPv4, whatever the system's default is.
    pub both_families: bool,
    pub keep_alive: KeepAlive,
    /// The most unsent bytes that the kernel buffers for a peer that does not read.
    pub unsent_bytes_max: u32,
}

/// Binds a non-blocking listener.
pub fn listen(at: SocketAddr, options: ListenOptions) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(at), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    // A restart must not wait for closed connections of the last run. A port with a live listener stays taken.
    socket.set_reuse_address(true)?;
    if options.reuse_port {
        socket.set_reuse_port(true)?;
    }
    if options.both_families {
        socket.set_only_v6(false)?;
    }
    keep_alive(&socket, options.keep_alive)?;
    // An old kernel lacks the option, and serves all the same.
    let _unknown = socket.set_tcp_notsent_lowat(options.unsent_bytes_max);
    socket.bind(&at.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

pub fn keep_alive(socket: &impl AsFd, KeepAlive { idle, interval, probes }: KeepAlive) -> io::Result<()> {
    SockRef::from(socket)
        .set_tcp_keepalive(&TcpKeepalive::new().with_time(idle).with_interval(interval).with_retries(probes))
}

/// Closes the connection if data waits for longer than this in the kernel's send buffer.
pub fn limit_unsent_time(socket: &impl AsFd, timeout: Duration) -> io::Result<()> {
    // The kernel stores the milliseconds as a signed integer.
    SockRef::from(socket).set_tcp_user_timeout(Some(timeout.min(Duration::from_millis(i32::MAX as u64))))
}

/// Returns the next byte of a TCP or Unix stream without consuming it, or `None` at the end.
pub fn peek_byte(socket: &impl AsFd) -> io::Result<Option<u8>> {
    let mut byte = [0; 1];
    let (len, _) = rustix::net::recv(socket, &mut byte[..], RecvFlags::PEEK)?;
    Ok(byte[..len].first().copied())
}

/// The sockets of all processes that listen on this port.
pub fn count_listeners(port: u16) -> usize {
    const LISTENING: &str = "0A";
    let ending = format!(":{port:04X}");
    let is_on_port = |line: &&str| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        matches!(columns[..], [_, local, _, LISTENING, ..] if local.ends_with(&ending))
    };
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].map(std::fs::read_to_string);
    tables.iter().flatten().flat_map(|table| table.lines()).filter(is_on_port).count()
}
