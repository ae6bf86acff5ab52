//! Sends arbitrary plain frames to a running member in virtual time, on an inbound and an outbound
//! connection. No task may panic, and the member must still accept connections and shut down.
//!
//! *Frames* are the compact format that members use in place of gRPC
//! (`src/net/transport/grpc/frames.rs`).

use std::cell::Cell;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Once};
use std::time::Duration;

use hustings::internal::sim::sockets::{Answer, Connection, Listening, Machine, Sockets};
use hustings::{BoxError, Elector};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::{Mutex, mpsc};
use tokio::time::{sleep, timeout};

/// The bytes with which a client proposes frames: the HTTP/2 preface and a private setting.
const OFFER: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\x06\x04\0\0\0\0\0\xf8\x57\0\0\0\x01";
/// The reply of a server that accepts `OFFER`.
const ACCEPT: &[u8] = b"hustings/1\n";
const MS: Duration = Duration::from_millis(1);

pub(crate) fn check(data: &[u8]) {
    let before = panics();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime");
    let result = runtime.block_on(async { timeout(60_000 * MS, feed(data)).await });
    result.expect("nothing hangs").expect("the member goes on");
    assert_eq!(panics(), before, "a task of the member has panicked");
}

async fn feed(data: &[u8]) -> Result<(), BoxError> {
    let (port, inbound) = backlog();
    let (peer, outbound) = backlog();
    let sockets = Arc::new(FakeSockets { inbound, outbound });
    let builder = Elector::builder().cluster("fuzz").node("b").listen("127.0.0.1:2").volatile();
    let builder = builder.peers([("a", "127.0.0.1:1"), ("b", "127.0.0.1:2")]);
    let builder = builder.fastest_heartbeat(10 * MS);
    let machine = Machine { seed: 1, clock_ppm: 0, disk_takes: MS, sockets };
    let elector = machine.carry(builder).start().await?;

    // The member dials the first connection, and accepts the second.
    let mut streams = [open(&peer, ACCEPT).await?, open(&port, OFFER).await?];
    // Wait for the first byte of the member's first request.
    streams[0].read_exact(&mut [0; OFFER.len() + 1]).await?;

    let (first, second) = data.split_at(data.len() / 2);
    for part in [first, second] {
        for stream in &mut streams {
            // The member may have closed the connection.
            let _ = stream.write_all(part).await;
        }
        sleep(5 * MS).await;
    }

    let mut greeting = [0; ACCEPT.len()];
    open(&port, OFFER).await?.read_exact(&mut greeting).await?;
    assert_eq!(greeting, ACCEPT);

    drop(streams);
    elector.shutdown().await;
    Ok(())
}

/// Returns the number of panics on this thread, including those that the runtime catches.
fn panics() -> usize {
    thread_local!(static PANICS: Cell<usize> = const { Cell::new(0) });
    static COUNTED: Once = Once::new();
    COUNTED.call_once(|| {
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANICS.set(PANICS.get() + 1);
            report(panic);
        }));
    });
    PANICS.get()
}

type Opener = mpsc::UnboundedSender<DuplexStream>;

/// Queues a connection for the member, and writes `greeting` to it.
async fn open(backlog: &Opener, greeting: &[u8]) -> Result<DuplexStream, BoxError> {
    let (mut near, far) = duplex(64 * 1024);
    backlog.send(far)?;
    near.write_all(greeting).await?;
    Ok(near)
}

/// A queue of connections for the member to accept or dial.
#[derive(Debug, Clone)]
struct Backlog(Arc<Mutex<mpsc::UnboundedReceiver<DuplexStream>>>);

fn backlog() -> (Opener, Backlog) {
    let (opener, opened) = mpsc::unbounded_channel();
    (opener, Backlog(Arc::new(Mutex::new(opened))))
}

impl Listening for Backlog {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok((Ipv4Addr::LOCALHOST, 2).into())
    }

    fn accept(&self) -> Answer<'_, Box<dyn Connection>> {
        Box::pin(async {
            let stream = self.0.lock().await.recv().await;
            Ok(Box::new(stream.ok_or(io::ErrorKind::ConnectionRefused)?) as _)
        })
    }
}

#[derive(Debug)]
struct FakeSockets {
    inbound: Backlog,
    outbound: Backlog,
}

impl Sockets for FakeSockets {
    fn lookup<'a>(&'a self, _: &'a str, port: u16) -> Answer<'a, Vec<SocketAddr>> {
        Box::pin(async move { Ok(vec![(Ipv4Addr::LOCALHOST, port).into()]) })
    }

    fn connect(&self, _: SocketAddr) -> Answer<'_, Box<dyn Connection>> {
        self.outbound.accept()
    }

    fn listen<'a>(&'a self, _: &'a str, _: u16) -> Answer<'a, Box<dyn Listening>> {
        Box::pin(async { Ok(Box::new(self.inbound.clone()) as _) })
    }
}
