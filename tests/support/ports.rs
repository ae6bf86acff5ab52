//! Reserves loopback ports for servers that a test starts later, and the open files that they take.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

/// Returns a new loopback address with no listener.
pub fn free() -> String {
    raise_file_limit();
    reserve().expect("a free port").to_string()
}

/// Binds a socket and never listens on it. While it is open, Linux gives its port to no outgoing
/// connection and to no other process that asks for a free one. Connections are refused, and a server
/// that sets `SO_REUSEADDR`, as servers do, can listen there.
#[cfg(target_os = "linux")]
fn reserve() -> io::Result<SocketAddr> {
    let socket = tokio::net::TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    let address = socket.local_addr()?;
    std::mem::forget(socket);
    Ok(address)
}

/// Other systems let no server share a port. So this counts through ports that the system does not
/// hand out by itself. Each process begins elsewhere, because a test may run in a child.
#[cfg(not(target_os = "linux"))]
fn reserve() -> io::Result<SocketAddr> {
    use std::sync::atomic::{AtomicU16, Ordering};

    static TAKEN: AtomicU16 = AtomicU16::new(0);
    let first = 10_000 + (std::process::id() % 97) as u16 * 200;

    let bind = |_| {
        let port = first + TAKEN.fetch_add(1, Ordering::Relaxed);
        std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok()
    };
    (0..100).find_map(bind).ok_or(io::ErrorKind::AddrInUse)?.local_addr()
}

/// Raises this process's soft limit of open files, as far as its hard limit allows. A suite runs
/// dozens of members at once, and needs more than the usual 256 of macOS and 1,024 of Linux.
pub fn raise_file_limit() {
    #[cfg(unix)]
    {
        use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

        // The most that macOS accepts.
        const WANTED: u64 = 10_240;

        let limit = getrlimit(Resource::Nofile);
        let wanted = limit.maximum.map_or(WANTED, |maximum| maximum.min(WANTED));
        if limit.current.is_some_and(|current| current < wanted) {
            let raised = Rlimit { current: Some(wanted), ..limit };
            setrlimit(Resource::Nofile, raised).expect("the hard limit allows it");
        }
    }
}
