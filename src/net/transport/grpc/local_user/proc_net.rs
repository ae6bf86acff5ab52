//! Finds the owner of a TCP socket in the tables of proc_net(5).
//!
//! The tables have every socket of the host, so reading them can take long. One thread does that,
//! and never the one that sends the heartbeats.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};

use tokio::sync::{mpsc, oneshot};

use super::Ends;
use crate::host::clock::spawn_thread;

/// The kernel can skip a row if another socket closes while the table is being read.
const READS: usize = 2;

/// A queue to the thread that reads the tables. The thread ends when this is dropped.
pub(super) struct Tables(mpsc::Sender<(Ends, oneshot::Sender<Option<u32>>)>);

impl Tables {
    /// If the thread cannot start, every lookup fails.
    pub(super) fn start() -> Tables {
        // Further lookups wait in their own tasks, and so end with their connections.
        let (sender, mut lookups) = mpsc::channel(1);
        let tables = Tables(sender);

        let _ = spawn_thread("hustings-users", move || {
            while let Some((ends, answer)) = lookups.blocking_recv() {
                let _ = answer.send((0..READS).find_map(|_| read_tables(ends)));
            }
        });
        tables
    }

    /// Returns `None` if the lookup fails.
    pub(super) async fn owner(&self, ends: Ends) -> Option<u32> {
        let (answer, answered) = oneshot::channel();
        self.0.send((ends, answer)).await.ok()?;
        answered.await.ok()?
    }
}

/// A client with an IPv4 address can be in either table. A kernel without IPv6 has only one.
fn read_tables(ends: Ends) -> Option<u32> {
    let tables = [("/proc/self/net/tcp", false), ("/proc/self/net/tcp6", true)];
    tables.into_iter().find_map(|(path, is_v6)| {
        let table = BufReader::new(File::open(path).ok()?);
        search(table, &format!("{} {} ", column(ends.client, is_v6), column(ends.server, is_v6)))
    })
}

fn search(table: impl BufRead, addresses: &str) -> Option<u32> {
    for line in table.lines().map_while(Result::ok).skip(1) {
        let rest = line.split_once(':').and_then(|(_, row)| row.get(1..)?.strip_prefix(addresses));
        let Some(rest) = rest else { continue };

        // Once its process has closed a socket, the table shows no inode, and root as the owner.
        let fields: Vec<&str> = rest.split_whitespace().collect();
        if let [_, _, _, _, user, _, inode, ..] = fields[..]
            && let Ok(user) = user.parse()
            && inode != "0"
        {
            return Some(user);
        }
    }
    None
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

#[cfg(all(test, target_endian = "little"))]
mod tests {
    use super::*;

    #[test]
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
            assert_eq!(search(table.as_bytes(), &addresses), Some(1001));
        }
        assert_eq!(search(head.as_bytes(), "any"), None);
    }
}
