//! Reserves loopback ports for servers that a test starts later.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// Returns a new loopback address with no listener.
pub(crate) fn free() -> String {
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
