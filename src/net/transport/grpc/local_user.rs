//! Tells whether the client of a loopback connection runs as this member's user, or as root.

use std::net::SocketAddr;

/// The two ends of an accepted connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ends {
    pub(super) client: SocketAddr,
    pub(super) server: SocketAddr,
}

/// Whether the client runs as this process's user or as root. Also true if the system does not show
/// who owns its sockets.
#[cfg(target_os = "linux")]
pub(super) async fn is_own_or_root(ends: Ends) -> bool {
    // The table has every socket of the host, so reading it can take long.
    let read = tokio::task::spawn_blocking(linux::socket_table).await;
    let Ok(Ok(table)) = read else { return false };
    linux::admits(&table, ends, rustix::process::geteuid().as_raw())
}

#[cfg(not(target_os = "linux"))]
pub(super) async fn is_own_or_root(Ends { client, server }: Ends) -> bool {
    let _ = (client, server);
    true
}

#[cfg(target_os = "linux")]
mod linux {
    use std::io::{self, ErrorKind};
    use std::net::{IpAddr, SocketAddr};

    use super::Ends;

    /// A row of `/proc/net/tcp`, as in proc_net(5).
    struct Socket {
        local: SocketAddr,
        remote: SocketAddr,
        /// `None` once its process has closed it. The table then shows root.
        owner: Option<u32>,
    }

    /// Reads the TCP sockets of both families. A kernel without IPv6 has only one table.
    pub(super) fn socket_table() -> io::Result<String> {
        let read = |path| match std::fs::read_to_string(path) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) =>
            {
                Ok(String::new())
            }
            read => read,
        };
        Ok(read("/proc/self/net/tcp")? + &read("/proc/self/net/tcp6")?)
    }

    pub(super) fn admits(table: &str, ends: Ends, own_user: u32) -> bool {
        let mut sockets = table.lines().filter_map(parse_row).peekable();
        if sockets.peek().is_none() {
            // A table that works has this member's listener.
            return true;
        }

        let (client, server) = (canonical(ends.client), canonical(ends.server));
        let mut clients = sockets.filter(|it| it.local == client && it.remote == server);
        clients.any(|socket| socket.owner.is_some_and(|user| user == own_user || user == 0))
    }

    fn parse_row(line: &str) -> Option<Socket> {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, local, remote, _, _, _, _, user, _, inode, ..] = fields[..] else { return None };
        let owner = user.parse().ok().filter(|_| inode != "0");
        Some(Socket { local: parse_address(local)?, remote: parse_address(remote)?, owner })
    }

    /// An address is printed as 32-bit words in the host's byte order, and its port as a number.
    fn parse_address(text: &str) -> Option<SocketAddr> {
        let (words, port) = text.split_once(':')?;
        let mut bytes = Vec::new();
        for start in (0..words.len()).step_by(8) {
            bytes.extend(u32::from_str_radix(words.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
        }

        let ip = match <[u8; 4]>::try_from(&bytes[..]) {
            Ok(v4) => IpAddr::from(v4),
            Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
        };
        Some(canonical(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?)))
    }

    fn canonical(address: SocketAddr) -> SocketAddr {
        SocketAddr::new(address.ip().to_canonical(), address.port())
    }

    #[cfg(test)]
    mod tests {
        use std::net::{TcpListener, TcpStream};

        use super::*;

        fn connect(listener: &TcpListener, host: &str) -> (TcpStream, TcpStream, Ends) {
            let port = listener.local_addr().expect("bound").port();
            let client = TcpStream::connect((host, port)).expect("it listens");
            let (accepted, address) = listener.accept().expect("a client");
            let ends = Ends { client: address, server: accepted.local_addr().expect("bound") };
            (client, accepted, ends)
        }

        #[test]
        fn an_open_socket_of_this_user_is_admitted_and_a_closed_one_is_not() {
            let own_user = rustix::process::geteuid().as_raw();
            let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
            let (client, _accepted, ends) = connect(&listener, "127.0.0.1");
            assert!(admits(&socket_table().expect("a table"), ends, own_user));

            // A child process that another test starts holds a copy of the socket until its `exec`.
            drop(client);
            let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
            while admits(&socket_table().expect("a table"), ends, own_user) {
                assert!(std::time::Instant::now() < deadline, "a closed socket counts as root's");
            }
        }

        #[test]
        #[cfg(target_endian = "little")]
        fn only_the_members_user_and_root_are_admitted() {
            let ends = Ends {
                client: "127.0.0.1:50000".parse().expect("an address"),
                server: "127.0.0.1:7300".parse().expect("an address"),
            };
            for ip in ["0100007F", "0000000000000000FFFF00000100007F"] {
                let table = |user: u32| {
                    format!(
                        "  sl  local_address rem_address st tx_queue rx_queue tr tm->when retrnsmt uid timeout inode\n\
                         0: {ip}:1C84 {ip}:C350 01 00000000:00000000 00:00000000 00000000 1000 0 70 1\n\
                         1: {ip}:C350 {ip}:1C84 01 00000000:00000000 00:00000000 00000000 {user} 0 71 1\n"
                    )
                };
                let admitted = [0, 1000, 1001].map(|user| admits(&table(user), ends, 1000));
                assert_eq!(admitted, [true, true, false], "{ip}");
            }
            assert!(admits("", ends, 1000), "a system without the table");
        }
    }
}
