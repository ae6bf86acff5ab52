//! A DNS server for the members' names, with scripted answers.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, UdpSocket};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The server's response to queries for one name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// These addresses.
    Addresses(Vec<IpAddr>),
    /// These addresses, after a delay.
    Late(Duration, Vec<IpAddr>),
    /// No response.
    Silence,
}

/// The server's records. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Names(Arc<Mutex<BTreeMap<String, Answer>>>);

impl Names {
    /// Sets the answer for `name`. `None` means NXDOMAIN.
    pub fn set(&self, name: &str, answer: Option<Answer>) {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match answer {
            Some(answer) => drop(names.insert(name.to_owned(), answer)),
            None => drop(names.remove(name)),
        }
    }

    fn get(&self, name: &str) -> Option<Answer> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(name).cloned()
    }

    /// Answers on this socket until the process ends.
    pub fn serve(&self, socket: UdpSocket) -> io::Result<()> {
        let names = self.clone();
        std::thread::spawn(move || {
            let mut buffer = [0; 512];
            loop {
                let Ok((len, from)) = socket.recv_from(&mut buffer) else { continue };
                let Some(question) = Question::read(&buffer[..len]) else { continue };
                let send = |socket: &UdpSocket, answer: Option<&[IpAddr]>| {
                    let _ = socket.send_to(&question.answer(answer), from);
                };

                match names.get(&question.name) {
                    None => send(&socket, None),
                    Some(Answer::Addresses(addresses)) => send(&socket, Some(&addresses)),
                    Some(Answer::Silence) => {}
                    Some(Answer::Late(delay, addresses)) => {
                        let Ok(socket) = socket.try_clone() else { continue };
                        let late = question.answer(Some(&addresses));
                        std::thread::spawn(move || {
                            std::thread::sleep(delay);
                            let _ = socket.send_to(&late, from);
                        });
                    }
                }
            }
        });
        Ok(())
    }
}

/// A query's message id and its single question (RFC 1035, §4.1).
struct Question {
    id: [u8; 2],
    name: String,
    kind: u16,
    /// The raw question section, which the response repeats.
    text: Vec<u8>,
}

const HEADER: usize = 12;
const A: u16 = 1;
const AAAA: u16 = 28;

impl Question {
    fn read(message: &[u8]) -> Option<Question> {
        let mut at = HEADER;
        let mut labels = Vec::new();
        loop {
            let len = usize::from(*message.get(at)?);
            at += 1;
            if len == 0 {
                break;
            }
            labels.push(std::str::from_utf8(message.get(at..at + len)?).ok()?);
            at += len;
        }

        let kind = u16::from_be_bytes([*message.get(at)?, *message.get(at + 1)?]);
        let text = message.get(HEADER..at + 4)?.to_vec();
        Some(Question { id: [message[0], message[1]], name: labels.join("."), kind, text })
    }

    /// Encodes the response. `None` means NXDOMAIN.
    fn answer(&self, addresses: Option<&[IpAddr]>) -> Vec<u8> {
        const NO_SUCH_NAME: u8 = 3;
        let fits = |address: &&IpAddr| {
            (address.is_ipv4() && self.kind == A) || (address.is_ipv6() && self.kind == AAAA)
        };
        let found: Vec<&IpAddr> = addresses.unwrap_or_default().iter().filter(fits).collect();
        let code = if addresses.is_some() { 0 } else { NO_SUCH_NAME };

        let mut message = self.id.to_vec();
        // Flags of an authoritative answer, then the counts of questions and answers.
        message.extend([0x85, 0x80 | code, 0, 1, 0, u8::try_from(found.len()).unwrap_or(0)]);
        message.extend([0; 4]);
        message.extend(&self.text);

        for address in found {
            let bytes = match address {
                IpAddr::V4(address) => address.octets().to_vec(),
                IpAddr::V6(address) => address.octets().to_vec(),
            };
            // A pointer to the question's name, its type, class IN, and a TTL of zero.
            message.extend([0xc0, 12]);
            message.extend(self.kind.to_be_bytes());
            message.extend([0, 1, 0, 0, 0, 0, 0, u8::try_from(bytes.len()).unwrap_or(0)]);
            message.extend(bytes);
        }
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dns_query_gets_the_addresses_of_its_record_type() {
        let mut message = vec![7, 8, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        message.extend(b"\x01a\x05chaos\0\0\x01\0\x01");
        let question = Question::read(&message).expect("a question");
        assert_eq!((question.name.as_str(), question.kind), ("a.chaos", A));
        let addresses = ["10.97.0.1", "fd97::1"].map(|text| text.parse().expect("an address"));
        let answer = question.answer(Some(&addresses));
        assert_eq!((answer[..4].to_vec(), answer[7]), (vec![7, 8, 0x85, 0x80], 1));
        assert!(answer.ends_with(&[0, 4, 10, 97, 0, 1]));
        assert_eq!(question.answer(None)[3], 0x83);
        assert!(Question::read(&message[..15]).is_none());
    }
}
