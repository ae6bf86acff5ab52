//! A TCP relay on loopback that delays all bytes, to put a member at a distance.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::channel;
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

const BUFFER_LEN: usize = 16 * 1024;

/// Starts a relay to the address `to`, and returns its own. It runs until the process exits.
pub(super) fn start(to: &str, round_trip: Duration) -> io::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();

    let to = to.to_owned();
    spawn(move || {
        for client in listener.incoming().flatten() {
            let to = to.clone();
            spawn(move || relay(&client, &to, round_trip));
        }
    });
    Ok(address)
}

fn relay(client: &TcpStream, to: &str, round_trip: Duration) -> io::Result<()> {
    // A refusal, too, takes a round trip to arrive.
    let server = TcpStream::connect(to).inspect_err(|_| sleep(round_trip))?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;

    std::thread::scope(|scope| {
        scope.spawn(|| forward(client, &server, round_trip / 2));
        forward(&server, client, round_trip / 2);
    });
    Ok(())
}

/// Copies one direction of a connection. Each chunk, and the end, arrives `delay` later.
fn forward(mut from: &TcpStream, mut to: &TcpStream, delay: Duration) {
    let (sender, in_flight) = channel();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let mut buffer = vec![0; BUFFER_LEN];
            loop {
                let len = from.read(&mut buffer).unwrap_or(0);
                if sender.send((Instant::now() + delay, buffer[..len].to_vec())).is_err()
                    || len == 0
                {
                    return;
                }
            }
        });

        for (due, bytes) in in_flight {
            sleep(due.saturating_duration_since(Instant::now()));
            if bytes.is_empty() || to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}
