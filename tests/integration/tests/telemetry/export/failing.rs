//! Fake collectors, each of which fails in one way.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::receiver::Receiver;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    /// Refuses connections.
    Down,
    /// Reads requests and never responds.
    Mute,
    /// Never responds to a TLS handshake.
    MuteTls,
    /// Listens, but never accepts or reads a connection.
    Deaf,
    /// Proxies to a working receiver, with delays and with responses in small pieces.
    Slow,
    /// Closes each connection after its first bytes.
    HangsUp,
    /// Responds with bytes that are valid in no protocol.
    Nonsense,
    /// Responds with an HTTP/1.1 503, which a gRPC client cannot parse.
    Refuses,
}

impl Failure {
    pub(crate) const ALL: [Failure; 8] = {
        use Failure::{Deaf, Down, HangsUp, Mute, MuteTls, Nonsense, Refuses, Slow};
        [Down, Mute, MuteTls, Deaf, Slow, HangsUp, Nonsense, Refuses]
    };
}

pub(crate) struct Collector {
    pub(crate) failure: Failure,
    address: String,
    /// The number of accepted connections.
    connections: Arc<AtomicUsize>,
    _idle_listener: Option<TcpListener>,
}

impl Collector {
    pub(crate) fn start(failure: Failure) -> Collector {
        let address = crate::support::ports::free();
        let listen = || TcpListener::bind(&address).expect("a free port");
        let connections = Arc::new(AtomicUsize::new(0));
        let mut idle_listener = None;
        match failure {
            Failure::Down => {}
            Failure::Deaf => idle_listener = Some(listen()),
            _ => serve(failure, listen(), Arc::clone(&connections)),
        }
        Collector { failure, address, connections, _idle_listener: idle_listener }
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Waits until the exporter has connected, since a test proves nothing otherwise.
    pub(crate) fn assert_was_asked(&self) {
        if ![Failure::Down, Failure::Deaf].contains(&self.failure) {
            super::wait_for("a connection", || {
                (self.connections.load(Ordering::Relaxed) > 0).then_some(())
            });
        }
    }
}

fn serve(failure: Failure, listener: TcpListener, connections: Arc<AtomicUsize>) {
    // `Slow` needs both receivers: a connection's first bytes select the protocol.
    let receivers =
        (failure == Failure::Slow).then(|| Arc::new((Receiver::http(None), Receiver::grpc(None))));
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            connections.fetch_add(1, Ordering::Relaxed);
            let receivers = receivers.clone();
            std::thread::spawn(move || answer(failure, stream, receivers.as_deref()));
        }
    });
}

/// Serves one connection until it closes.
fn answer(
    failure: Failure,
    mut stream: TcpStream,
    receivers: Option<&(Receiver, Receiver)>,
) -> Option<()> {
    let mut buffer = vec![0; 1 << 16];
    let mut len = stream.read(&mut buffer).ok().filter(|len| *len > 0)?;

    let mut onward = None;
    if let Some((http, grpc)) = receivers {
        let receiver = if buffer.starts_with(b"PRI") { grpc } else { http };
        let upstream = TcpStream::connect(receiver.address()).ok()?;
        let from = upstream.try_clone().ok()?;
        let to = stream.try_clone().ok()?;
        std::thread::spawn(move || forward_slowly(from, to));
        onward = Some(upstream);
    }

    loop {
        match failure {
            Failure::HangsUp => return None,
            Failure::Nonsense => stream.write_all(b"\x00\x00\xff nonsense \r\n\r\n").ok()?,
            Failure::Refuses if buffer[..len].windows(4).any(|four| four == b"POST") => {
                let text = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
                stream.write_all(text.as_bytes()).ok()?;
            }
            _ => {}
        }

        if let Some(onward) = &mut onward {
            delay();
            onward.write_all(&buffer[..len]).ok()?;
        }
        len = stream.read(&mut buffer).ok().filter(|len| *len > 0)?;
    }
}

fn forward_slowly(mut from: TcpStream, mut to: TcpStream) -> Option<()> {
    let mut buffer = vec![0; 64];
    loop {
        let len = from.read(&mut buffer).ok().filter(|len| *len > 0)?;
        delay();
        to.write_all(&buffer[..len]).ok()?;
    }
}

fn delay() {
    std::thread::park_timeout(Duration::from_millis(300));
}
