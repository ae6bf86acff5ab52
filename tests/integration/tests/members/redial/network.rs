//! Sockets in memory, on tokio's paused clock. Each connection passes through one shared proxy.

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use hustings::internal::sim::sockets::{Answer, Connection, Listening, Sockets};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

const BUFFER_LEN: usize = 4096;

/// The ports of the member that dials and of the member that listens.
pub(super) type Path = (u16, u16);

/// The fate of a new connection.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Fault {
    Refused,
    /// TCP's handshake gets no answer. Established connections fall silent.
    Dropped,
    /// Accepted, and never answered. Established connections fall silent.
    Silent,
    /// Accepted, and closed at once.
    Closed,
    /// Answered with these bytes, and closed after this time.
    Answered(&'static [u8], Duration),
    /// The member accepts the connection, but its bytes are lost.
    RepliesLost,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Network {
    state: Arc<Mutex<State>>,
    /// Locked while the proxy sets up a connection, during which it forwards nothing.
    proxy: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug, Default)]
struct State {
    listeners: BTreeMap<u16, mpsc::UnboundedSender<DuplexStream>>,
    faults: BTreeMap<Path, Fault>,
    relays: BTreeMap<Path, JoinSet<io::Result<()>>>,
    dials: BTreeMap<Path, u32>,
    connection_cost: Duration,
    /// The one-way delay of every link.
    delay: Duration,
    /// A local proxy accepts each connection at once, and then makes the distant one.
    has_sidecar: bool,
    /// The offer of frames is changed to an unknown version, which forces gRPC.
    is_grpc_only: bool,
    last_seed: u64,
    names: BTreeMap<String, u16>,
    lookup_times: Vec<Duration>,
    lookups: usize,
}

impl Network {
    pub(super) fn sockets(&self, port: u16) -> Arc<dyn Sockets> {
        Arc::new(Host { network: self.clone(), port })
    }

    /// Returns a seed for a member, so that each start has a disk id of its own.
    pub(super) fn next_seed(&self) -> u64 {
        let mut state = self.state();
        state.last_seed += 1;
        state.last_seed
    }

    pub(super) fn cut(&self, path: Path, fault: Fault) {
        let mut state = self.state();
        state.faults.insert(path, fault);
        if !matches!(fault, Fault::Dropped | Fault::Silent) {
            state.relays.remove(&path);
        }
    }

    /// Lets new connections pass. A connection that has lost bytes stays silent.
    pub(super) fn heal(&self) {
        self.state().faults.clear();
    }

    pub(super) fn set_connection_cost(&self, cost: Duration) {
        self.state().connection_cost = cost;
    }

    pub(super) fn set_round_trip(&self, round_trip: Duration) {
        self.state().delay = round_trip / 2;
    }

    /// Holds back all bytes for `length`, and returns when they pass again.
    pub(super) async fn pause(&self, length: Duration) {
        let _held = self.proxy.lock().await;
        sleep(length).await;
    }

    pub(super) fn set_sidecar(&self, has_sidecar: bool) {
        self.state().has_sidecar = has_sidecar;
    }

    pub(super) fn set_grpc_only(&self, is_grpc_only: bool) {
        self.state().is_grpc_only = is_grpc_only;
    }

    /// Waits for `span`, and returns the number of connections that each path began meanwhile.
    pub(super) async fn count_dials(&self, span: Duration) -> BTreeMap<Path, u32> {
        self.state().dials.clear();
        sleep(span).await;
        self.state().dials.clone()
    }

    pub(super) fn set_name(&self, name: &str, port: u16) {
        self.state().names.insert(name.to_owned(), port);
    }

    /// Makes lookups take these times, in turn.
    pub(super) fn set_lookup_times(&self, times: &[Duration]) {
        self.state().lookup_times = times.to_vec();
    }

    /// Waits for `span`, and returns the number of lookups that all members began meanwhile.
    pub(super) async fn count_lookups(&self, span: Duration) -> usize {
        let before = self.state().lookups;
        sleep(span).await;
        self.state().lookups - before
    }

    /// Resolves `name` to its address at the start of the lookup: the stalest possible answer.
    async fn look_up(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let port = self.state().names.get(name).copied();
        let time = {
            let mut state = self.state();
            state.lookups += 1;
            state.lookup_times[state.lookups % state.lookup_times.len()]
        };

        sleep(time).await;
        let port = port.ok_or(io::Error::other("failed to lookup address information"))?;
        Ok(vec![address(port)])
    }

    async fn connect(&self, path: Path) -> io::Result<Box<dyn Connection>> {
        *self.state().dials.entry(path).or_default() += 1;
        let fault = self.state().faults.get(&path).copied();
        match fault {
            Some(Fault::Refused) => {
                self.shake_hands(path.1).await?;
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            Some(Fault::Dropped) => return pending().await,
            _ => {}
        }

        if !self.state().has_sidecar {
            self.shake_hands(path.1).await?;
        }
        let (client, near) = tokio::io::duplex(BUFFER_LEN);
        self.state().relays.entry(path).or_default().spawn(self.clone().relay(path, near, fault));
        Ok(Box::new(client))
    }

    /// Takes the round trip of TCP's handshake, as the client sees it.
    async fn shake_hands(&self, port: u16) -> io::Result<()> {
        self.travel(Instant::now()).await;
        let is_refused =
            self.state().listeners.get(&port).is_none_or(mpsc::UnboundedSender::is_closed);
        self.travel(Instant::now()).await;
        if is_refused { Err(io::ErrorKind::ConnectionRefused.into()) } else { Ok(()) }
    }

    /// Waits until a segment arrives.
    async fn travel(&self, sent: Instant) {
        let delay = self.state().delay;
        if !delay.is_zero() {
            sleep_until(sent + delay).await;
        }
    }

    async fn relay(
        self,
        path: Path,
        mut near: DuplexStream,
        fault: Option<Fault>,
    ) -> io::Result<()> {
        let cost = self.state().connection_cost;
        if !cost.is_zero() {
            let _busy = self.proxy.lock().await;
            sleep(cost).await;
        }

        match fault {
            Some(Fault::Silent) => return pending().await,
            Some(Fault::Closed) => return Ok(()),
            Some(Fault::Answered(bytes, lifetime)) => {
                near.write_all(bytes).await?;
                sleep(lifetime).await;
                return Ok(());
            }
            _ => {}
        }

        if self.state().has_sidecar {
            self.shake_hands(path.1).await?;
        }

        // The server learns of the connection with the last segment of the handshake.
        let (mut far, server) = tokio::io::duplex(BUFFER_LEN);
        let accept = async {
            self.travel(Instant::now()).await;
            self.state().listeners[&path.1].send(server).map_err(io::Error::other)?;
            pending().await
        };
        if fault == Some(Fault::RepliesLost) {
            return tokio::select! {
                biased;
                refused = accept => refused,
                ended = tokio::io::copy(&mut near, &mut far) => ended.map(drop),
            };
        }

        let (from_client, to_client) = tokio::io::split(near);
        let (from_server, to_server) = tokio::io::split(far);
        tokio::select! {
            biased;
            refused = accept => refused,
            ended = self.forward(path, from_client, to_server) => ended,
            ended = self.forward(path, from_server, to_client) => ended,
        }
    }

    async fn forward(
        &self,
        path: Path,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let (sender, mut in_flight) = mpsc::unbounded_channel();
        let read = async {
            let mut bytes = vec![0; BUFFER_LEN];
            loop {
                let len = from.read(&mut bytes).await?;
                // A cut also hides the end of a connection.
                if self.state().faults.contains_key(&path) {
                    return pending().await;
                }

                if self.state().is_grpc_only && bytes[..len] == *super::OFFER {
                    bytes[len - 1] += 1;
                }
                sender.send((Instant::now(), bytes[..len].to_vec())).map_err(io::Error::other)?;
                if len == 0 {
                    return pending().await;
                }
            }
        };
        let write = async {
            while let Some((sent, bytes)) = in_flight.recv().await {
                self.travel(sent).await;
                if bytes.is_empty() {
                    break;
                }

                drop(self.proxy.lock().await);
                // Bytes in the other direction still arrive after their sender has closed.
                let _ = to.write_all(&bytes).await;
            }
            Ok(())
        };

        tokio::select! {
            biased;
            failed = read => failed,
            ended = write => ended,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no task has panicked")
    }
}

#[derive(Debug)]
struct Host {
    network: Network,
    port: u16,
}

impl Sockets for Host {
    fn lookup<'a>(&'a self, name: &'a str, _: u16) -> Answer<'a, Vec<SocketAddr>> {
        Box::pin(self.network.look_up(name))
    }

    fn connect(&self, to: SocketAddr) -> Answer<'_, Box<dyn Connection>> {
        Box::pin(self.network.connect((self.port, to.port())))
    }

    fn listen<'a>(&'a self, _: &'a str, port: u16) -> Answer<'a, Box<dyn Listening>> {
        let (sender, backlog) = mpsc::unbounded_channel();
        self.network.state().listeners.insert(port, sender);
        let listener: Box<dyn Listening> = Box::new(Listener { port, backlog: backlog.into() });
        Box::pin(async { Ok(listener) })
    }
}

struct Listener {
    port: u16,
    backlog: tokio::sync::Mutex<mpsc::UnboundedReceiver<DuplexStream>>,
}

impl Listening for Listener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(address(self.port))
    }

    fn accept(&self) -> Answer<'_, Box<dyn Connection>> {
        Box::pin(async {
            let stream = self.backlog.lock().await.recv().await.ok_or(io::ErrorKind::AddrInUse)?;
            Ok(Box::new(stream) as Box<dyn Connection>)
        })
    }
}

pub(super) fn address(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}
