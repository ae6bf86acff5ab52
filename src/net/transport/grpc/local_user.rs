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
    // The tables have every socket of the host, so reading them can take long.
    let admitted = tokio::task::spawn_blocking(move || linux::admits(ends)).await;
    matches!(admitted, Ok(Ok(true)))
}

#[cfg(not(target_os = "linux"))]
pub(super) async fn is_own_or_root(Ends { client, server }: Ends) -> bool {
    let _ = (client, server);
    true
}

#[cfg(target_os = "linux")]
mod linux {
    use std::fs::File;
    use std::io::{self, BufRead, BufReader, ErrorKind};
    use std::net::{IpAddr, SocketAddr};

    use super::Ends;

    /// The kernel can skip a row if another socket closes while the table is being read.
    const READS: usize = 2;

    /// What a table of proc_net(5) says about a client, from the least to the most.
    #[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
    enum Found {
        /// A table that works has at least this member's listener.
        NoTable,
        NoClient,
        Owner(u32),
    }

    pub(super) fn admits(ends: Ends) -> io::Result<bool> {
        for _ in 0..READS {
            match look_up(ends)? {
                Found::NoTable => return Ok(true),
                Found::NoClient => {}
                Found::Owner(user) => {
                    return Ok(user == 0 || user == rustix::process::geteuid().as_raw());
                }
            }
        }
        Ok(false)
    }

    /// A client with an IPv4 address can be in either table. A kernel without IPv6 has only one.
    fn look_up(ends: Ends) -> io::Result<Found> {
        let mut found = Found::NoTable;
        for (path, is_v6) in [("/proc/self/net/tcp", false), ("/proc/self/net/tcp6", true)] {
            let table = match File::open(path) {
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::NotFound | ErrorKind::PermissionDenied
                    ) =>
                {
                    continue;
                }
                table => BufReader::new(table?),
            };

            let addresses =
                format!("{} {} ", column(ends.client, is_v6), column(ends.server, is_v6));
            found = found.max(search(table, &addresses)?);
            if let Found::Owner(_) = found {
                break;
            }
        }
        Ok(found)
    }

    fn search(table: impl BufRead, addresses: &str) -> io::Result<Found> {
        let mut found = Found::NoTable;
        for line in table.lines().skip(1) {
            let line = line?;
            found = Found::NoClient;

            let rest =
                line.split_once(':').and_then(|(_, row)| row.get(1..)?.strip_prefix(addresses));
            let Some(rest) = rest else { continue };

            // Once its process has closed a socket, the table shows no inode, and root as the owner.
            let fields: Vec<&str> = rest.split_whitespace().collect();
            if let [_, _, _, _, user, _, inode, ..] = fields[..]
                && let Ok(user) = user.parse()
                && inode != "0"
            {
                return Ok(Found::Owner(user));
            }
        }
        Ok(found)
    }

    /// An address is printed as 32-bit words in the host's byte order, and its port as a number.
    fn column(address: SocketAddr, is_v6: bool) -> String {
        let bytes = match address.ip().to_canonical() {
            IpAddr::V4(ip) if is_v6 => ip.to_ipv6_mapped().octets().to_vec(),
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };

        let word = |it: &[u8]| format!("{:08X}", u32::from_ne_bytes([it[0], it[1], it[2], it[3]]));
        format!("{}:{:04X}", bytes.chunks(4).map(word).collect::<String>(), address.port())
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
            let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
            let (client, _accepted, ends) = connect(&listener, "127.0.0.1");
            let own_user = rustix::process::geteuid().as_raw();
            assert_eq!(look_up(ends).expect("a table"), Found::Owner(own_user));
            assert!(admits(ends).expect("a table"));

            // A child process that another test starts holds a copy of the socket until its `exec`.
            drop(client);
            let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
            while admits(ends).expect("a table") {
                assert!(std::time::Instant::now() < deadline, "a closed socket counts as root's");
            }
        }

        #[test]
        #[cfg(target_endian = "little")]
        fn the_owner_is_that_of_the_clients_end_in_either_table() {
            let [client, server] =
                ["127.0.0.1:50000", "127.0.0.1:7300"].map(|it| it.parse().expect("an address"));
            let head =
                "  sl  local_address rem_address st tx_queue rx_queue tr tm->when retrnsmt uid\n";

            for (ip, is_v6) in [("0100007F", false), ("0000000000000000FFFF00000100007F", true)] {
                let table = format!(
                    "{head}\
                     0: {ip}:1C84 {ip}:C350 01 00000000:00000000 00:00000000 00000000 1000 0 70 1\n\
                     1: {ip}:C350 {ip}:1C84 01 00000000:00000000 00:00000000 00000000 1001 0 71 1\n"
                );
                let addresses = format!("{} {} ", column(client, is_v6), column(server, is_v6));
                assert_eq!(search(table.as_bytes(), &addresses).expect("text"), Found::Owner(1001));
            }
            assert_eq!(search(head.as_bytes(), "any").expect("text"), Found::NoTable);
        }
    }
}
