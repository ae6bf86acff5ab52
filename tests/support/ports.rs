//! Reserves loopback ports for servers that a test starts later, and the open files that they take.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// Returns a new loopback address with no listener.
pub(crate) fn free() -> String {
    raise_file_limit();
    reserve().expect("a free port").to_string()
}

/// Binds a socket and never listens on it. While it is open, Linux gives its port to no outgoing
/// connection and to no other process that asks for a free one. Connections are refused, and a server
/// that sets `SO_REUSEADDR`, as servers do, can listen there. Other systems would not let it.
fn reserve() -> io::Result<SocketAddr> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    let address = socket.local_addr()?;
    if cfg!(target_os = "linux") {
        std::mem::forget(socket);
    }
    Ok(address)
}

/// Raises this process's soft limit of open files, as far as its hard limit allows. A suite runs
/// dozens of members at once, and needs more than the usual 256 of macOS and 1,024 of Linux.
pub(crate) fn raise_file_limit() {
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
