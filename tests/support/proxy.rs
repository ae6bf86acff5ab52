//! TCP proxies on the links between members, which restart, stall or lose large packets.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Notify, watch};
use tokio::task::{JoinHandle, JoinSet};

use super::ports;

/// The longest read that passes a link which loses large packets. A TLS handshake fits.
const PACKET_MAX: usize = 2_500;
/// A member counts a connection that ends much sooner than this as a flap.
const SETTLED: Duration = Duration::from_millis(500);

/// One proxy for each direction between two members. They run on a thread of their own.
pub struct Proxies {
    runtime: Runtime,
    links: BTreeMap<(String, String), Link>,
}

struct Link {
    address: String,
    upstream: Arc<Mutex<String>>,
    faults: Arc<Faults>,
    /// When each connection since the proxy's start was accepted.
    accepted_at: Arc<Mutex<Vec<Instant>>>,
    task: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Faults {
    loses_large_packets: AtomicBool,
    cut: watch::Sender<Option<Cut>>,
    closed: Notify,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cut {
    /// Connections stay open, and nothing arrives until the link heals.
    Silent,
    /// Connections are closed.
    Reset,
}

impl Proxies {
    /// `members` has each member's name, and the address on which it listens.
    pub fn between(members: &[(&str, String)]) -> Proxies {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a runtime");

        let mut links = BTreeMap::new();
        for (from, _) in members {
            for (to, upstream) in members.iter().filter(|(to, _)| to != from) {
                let mut link = Link {
                    address: ports::free(),
                    upstream: Arc::new(Mutex::new(upstream.clone())),
                    faults: Arc::default(),
                    accepted_at: Arc::default(),
                    task: None,
                };
                link.start(&runtime);
                links.insert((from.to_string(), to.to_string()), link);
            }
        }
        Proxies { runtime, links }
    }

    /// Returns the other members, with the addresses at which `node` reaches them.
    pub fn peers_of(&self, node: &str) -> Vec<(String, String)> {
        let outbound = self.links.iter().filter(|((from, _), _)| from == node);
        outbound.map(|((_, to), link)| (to.clone(), link.address.clone())).collect()
    }

    /// Closes the connections of the chosen links, and refuses new ones for `downtime`.
    pub fn restart(&mut self, downtime: Duration, is_chosen: impl Fn(&str, &str) -> bool) {
        let chosen = self.links.iter_mut().filter(|((from, to), _)| is_chosen(from, to));
        let mut links: Vec<&mut Link> = chosen.map(|(_, link)| link).collect();

        for task in links.iter_mut().filter_map(|link| link.task.take()) {
            task.abort();
            self.runtime.block_on(task).expect_err("it was aborted");
        }
        std::thread::sleep(downtime);
        for link in links {
            link.start(&self.runtime);
        }
    }

    /// Whether every other member has had a connection to `node` for long enough to rely on it.
    pub fn are_connected_to(&self, node: &str) -> bool {
        let mut inbound = self.links.iter().filter(|((_, to), _)| to == node);
        inbound.all(|(_, link)| {
            link.accepted_at.lock().unwrap().last().is_some_and(|at| at.elapsed() > SETTLED)
        })
    }

    /// Sends the new connections of one link to `upstream`, as after a change of a host name. Open
    /// connections stay where they are.
    pub fn redirect(&self, from: &str, to: &str, upstream: &str) {
        upstream.clone_into(&mut self.link(from, to).upstream.lock().unwrap());
    }

    /// Closes the open connections of one link, which accepts new ones at once.
    pub fn close(&self, from: &str, to: &str) {
        self.link(from, to).faults.closed.notify_waiters();
    }

    /// Returns the number of connections that one link has accepted.
    pub fn connections(&self, from: &str, to: &str) -> usize {
        self.link(from, to).accepted_at.lock().unwrap().len()
    }

    fn link(&self, from: &str, to: &str) -> &Link {
        &self.links[&(from.to_owned(), to.to_owned())]
    }

    /// Cuts the links to and from `node`, and heals all others.
    pub fn cut_off(&self, node: &str, cut: Cut) {
        for ((from, to), link) in &self.links {
            link.faults.cut.send_replace((from == node || to == node).then_some(cut));
        }
    }

    pub fn heal(&self) {
        for link in self.links.values() {
            link.faults.cut.send_replace(None);
        }
    }

    pub fn lose_large_packets_of(&self, node: &str) {
        for ((from, to), link) in &self.links {
            link.faults.loses_large_packets.store(from == node || to == node, Ordering::Relaxed);
        }
    }
}

impl Link {
    fn start(&mut self, runtime: &Runtime) {
        let listener = runtime.block_on(TcpListener::bind(&self.address)).expect("its own port");
        let upstream = self.upstream.clone();
        let faults = self.faults.clone();
        self.accepted_at = Arc::default();
        let accepted_at = self.accepted_at.clone();

        self.task = Some(runtime.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                accepted_at.lock().unwrap().push(Instant::now());
                let upstream = upstream.lock().unwrap().clone();
                connections.spawn(relay(client, upstream, faults.clone()));
            }
        }));
    }
}

async fn relay(mut client: TcpStream, to: String, faults: Arc<Faults>) -> io::Result<()> {
    let mut server = TcpStream::connect(to).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;

    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    let mut cut = faults.cut.subscribe();
    tokio::select! {
        () = async { drop(cut.wait_for(|cut| *cut == Some(Cut::Reset)).await) } => Ok(()),
        () = faults.closed.notified() => Ok(()),
        ended = copy(from_client, to_server, &faults) => ended,
        ended = copy(from_server, to_client, &faults) => ended,
    }
}

/// As with TCP, nothing arrives behind a packet that is always lost.
async fn copy(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, faults: &Faults) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 16];
    let mut is_blocked = false;
    loop {
        let length = from.read(&mut buffer).await?;
        faults.cut.subscribe().wait_for(Option::is_none).await.map(drop).expect("a sender");
        if length == 0 {
            return Ok(());
        }

        is_blocked |= length > PACKET_MAX && faults.loses_large_packets.load(Ordering::Relaxed);
        if !is_blocked {
            to.write_all(&buffer[..length]).await?;
        }
    }
}
