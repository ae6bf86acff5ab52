//! A simulated machine for each start of a member, with sockets in memory.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use hustings::elector::ElectorBuilder;
use hustings::internal::sim::sockets::{Answer, Connection, Listening, Machine, Sockets};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Mutex, mpsc};

use crate::support::waiting::is_clock_paused;

/// A machine's clock starts at zero when it is created. Creating all of them inside this runtime,
/// whose clock never moves, gives them one clock. A restarted volatile member depends on that.
static BOOT: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime")
});

thread_local! {
    static STARTS: Cell<u64> = const { Cell::new(0) };
    static LISTENERS: RefCell<BTreeMap<SocketAddr, mpsc::UnboundedSender<DuplexStream>>> =
        const { RefCell::new(BTreeMap::new()) };
}

/// Puts a member in virtual time, and pauses the runtime's clock if it still runs.
pub fn apply(builder: ElectorBuilder) -> ElectorBuilder {
    apply_with_disk(builder, Duration::ZERO)
}

/// Like [`apply`], with a disk on which every call takes this long.
pub fn apply_with_disk(builder: ElectorBuilder, disk_takes: Duration) -> ElectorBuilder {
    let boot = &*BOOT;
    if !is_clock_paused() {
        tokio::time::pause();
    }

    let _boot = boot.enter();
    let seed = STARTS.replace(STARTS.get() + 1);
    let sockets = Arc::new(MemorySockets);
    Machine { seed, clock_ppm: 0, disk_takes, sockets }.carry(builder)
}

/// Returns a member's whole response to an HTTP `GET`. The clock stands still meanwhile, so that a
/// real thread has time to answer.
pub async fn get(address: &str, path: &str) -> String {
    let (_running, ended) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || ended.recv());

    let address = address.parse().expect("an address");
    let mut connection = MemorySockets.connect(address).await.expect("it listens");
    let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
    connection.write_all(request.as_bytes()).await.expect("it reads");

    let mut response = String::new();
    connection.read_to_string(&mut response).await.expect("it answers");
    response
}

/// Connects the members of this thread's test. It resolves no names.
#[derive(Debug)]
struct MemorySockets;

fn address(host: &str, port: u16) -> io::Result<SocketAddr> {
    Ok(SocketAddr::new(host.parse().map_err(|_| ErrorKind::NotFound)?, port))
}

impl Sockets for MemorySockets {
    fn lookup<'a>(&'a self, host: &'a str, port: u16) -> Answer<'a, Vec<SocketAddr>> {
        Box::pin(async move { Ok(vec![address(host, port)?]) })
    }

    fn connect(&self, to: SocketAddr) -> Answer<'_, Box<dyn Connection>> {
        Box::pin(async move {
            let (client, server) = tokio::io::duplex(1 << 16);
            let queued = LISTENERS.with_borrow(|listeners| listeners.get(&to)?.send(server).ok());
            queued.ok_or(ErrorKind::ConnectionRefused)?;
            Ok(Box::new(client) as _)
        })
    }

    fn listen<'a>(&'a self, host: &'a str, port: u16) -> Answer<'a, Box<dyn Listening>> {
        Box::pin(async move {
            let address = address(host, port)?;
            let (sender, backlog) = mpsc::unbounded_channel();
            let former = LISTENERS.with_borrow_mut(|listeners| listeners.insert(address, sender));
            assert!(former.is_none_or(|former| former.is_closed()), "{address} is in use");
            Ok(Box::new(Listener(address, Mutex::new(backlog))) as _)
        })
    }
}

struct Listener(SocketAddr, Mutex<mpsc::UnboundedReceiver<DuplexStream>>);

impl Listening for Listener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0)
    }

    fn accept(&self) -> Answer<'_, Box<dyn Connection>> {
        Box::pin(async move {
            let stream = self.1.lock().await.recv().await.ok_or(ErrorKind::ConnectionAborted)?;
            Ok(Box::new(stream) as _)
        })
    }
}
