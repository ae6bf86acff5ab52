//! A DNS server on loopback, with A records only.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};

const HEADER_BYTES: usize = 12;
const NO_SUCH_NAME: u8 = 3;
const TYPE_A: [u8; 2] = [0, 1];

pub(super) struct Dns {
    pub(super) address: SocketAddr,
    zone: Arc<Mutex<Zone>>,
}

#[derive(Default)]
struct Zone {
    records: BTreeMap<String, Ipv4Addr>,
    /// The names that were asked for and did not exist.
    denied: Vec<String>,
}

impl Dns {
    pub(super) fn start() -> Dns {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        let dns = Dns { address: socket.local_addr().expect("its address"), zone: Arc::default() };
        let zone = dns.zone.clone();
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut query) {
                let answer = zone.lock().expect("no panic").answer(&query[..length]);
                let _ = socket.send_to(&answer, client);
            }
        });
        dns
    }

    pub(super) fn set(&self, name: &str, ip: Ipv4Addr) {
        self.zone.lock().expect("no panic").records.insert(name.to_owned(), ip);
    }

    pub(super) fn has_denied(&self, name: &str) -> bool {
        self.zone.lock().expect("no panic").denied.iter().any(|denied| denied == name)
    }
}

impl Zone {
    /// RFC 1035, section 4.1.
    fn answer(&mut self, query: &[u8]) -> Vec<u8> {
        let (mut labels, mut at) = (Vec::new(), HEADER_BYTES);
        while query[at] != 0 {
            let end = at + 1 + usize::from(query[at]);
            labels.push(String::from_utf8_lossy(&query[at + 1..end]));
            at = end;
        }
        let name = labels.join(".");
        // The header and the question, which ends with its type and class.
        let mut answer = query[..at + 5].to_vec();
        answer[2..HEADER_BYTES].copy_from_slice(&[0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0]);
        match self.records.get(&name) {
            Some(ip) if query[at + 1..at + 3] == TYPE_A => {
                answer[7] = 1;
                // One record: a pointer to the question's name, type A, class IN, 30 s, four bytes.
                answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 30, 0, 4]);
                answer.extend(ip.octets());
            }
            Some(_) => {}
            None => {
                answer[3] |= NO_SUCH_NAME;
                self.denied.push(name);
            }
        }
        answer
    }
}
