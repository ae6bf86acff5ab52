//! A layer between the library and turmoil's sockets, for what turmoil does not simulate.
//!
//! In turmoil a name has one address for ever. A lost segment stays lost, where TCP would send it again.
//! A connection to a machine on which nothing runs is never refused. Here names move, held segments
//! arrive later, and connections stall, are reset or refused.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use hustings::internal::sim::sockets::{Answer, Connection, Listening, Sockets};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::{TcpListener, TcpStream};

/// The delay of a connection refusal.
const REFUSAL: Duration = Duration::from_millis(2);

/// The answer of a name server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resolves {
    /// These addresses, in this order.
    To(Vec<IpAddr>),
    /// No such name.
    Not,
    /// No answer at all.
    Never,
}

/// The whole network. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Network(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    names: BTreeMap<String, Resolves>,
    /// Machines on which a process runs.
    has_process: BTreeSet<IpAddr>,
    /// All machines that exist, with or without a process.
    machines: BTreeSet<IpAddr>,
    /// The directions in which nothing passes.
    held: BTreeSet<(IpAddr, IpAddr)>,
    /// The directions in which a new connection's first segment is lost.
    blacked_out: BTreeSet<(IpAddr, IpAddr)>,
    ends: BTreeMap<u64, End>,
    /// Tasks that wait for a change.
    wakers: BTreeMap<u64, Waker>,
    next: u64,
}

/// One end of a connection.
#[derive(Debug, Clone, Copy)]
struct End {
    local: IpAddr,
    remote: IpAddr,
    /// The address of the client.
    dialled: IpAddr,
    status: Status,
}

impl End {
    fn is_between(&self, a: IpAddr, b: IpAddr) -> bool {
        [(a, b), (b, a)].contains(&(self.local, self.remote))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    Open,
    /// The connection is open, and carries nothing any more.
    Stalled,
    Reset,
}

impl Network {
    /// Sets the DNS answer for a name.
    pub fn set_name(&self, name: &str, resolves: Resolves) {
        self.change(|state| drop(state.names.insert(name.to_owned(), resolves)));
    }

    /// Registers a machine, and whether a process runs on it.
    pub fn set_machine(&self, address: IpAddr, has_process: bool) {
        self.change(|state| {
            state.machines.insert(address);
            match has_process {
                true => state.has_process.insert(address),
                false => state.has_process.remove(&address),
            };
        });
    }

    /// Holds back traffic in one direction until [`Network::release`].
    pub fn hold(&self, from: IpAddr, to: IpAddr) {
        self.change(|state| state.held.extend([(from, to)]));
    }

    /// Loses all traffic between these two until [`Network::release`]. Nothing is sent again, so
    /// only a connection that begins after that works.
    pub fn black_out(&self, a: IpAddr, b: IpAddr) {
        self.change(|state| state.blacked_out.extend([(a, b), (b, a)]));
        self.stall(a, b);
    }

    /// Releases all held traffic, and ends all blackouts.
    pub fn release(&self) {
        self.change(|state| {
            state.held.clear();
            state.blacked_out.clear();
        });
    }

    /// Whether nothing passes this way.
    #[must_use]
    pub fn is_held(&self, from: IpAddr, to: IpAddr) -> bool {
        self.state().held.contains(&(from, to))
    }

    /// Stalls the open connections between these two. New ones work.
    pub fn stall(&self, a: IpAddr, b: IpAddr) -> usize {
        self.set_status(Status::Stalled, |end| end.is_between(a, b))
    }

    /// Resets the open connections between these two. New ones work.
    pub fn reset(&self, a: IpAddr, b: IpAddr) -> usize {
        self.set_status(Status::Reset, |end| end.is_between(a, b))
    }

    /// Resets only the connections that `from` opened to `to`.
    pub fn reset_from(&self, from: IpAddr, to: IpAddr) -> usize {
        self.set_status(Status::Reset, |end| end.is_between(from, to) && end.dialled == from)
    }

    fn set_status(&self, status: Status, is_selected: impl Fn(&End) -> bool) -> usize {
        let mut changed = 0;
        self.change(|state| {
            for end in state
                .ends
                .values_mut()
                .filter(|end| end.status != Status::Reset && is_selected(end))
            {
                end.status = status;
                changed += 1;
            }
        });
        changed
    }

    /// Returns the number of a machine's open connections.
    #[must_use]
    pub fn connections(&self, of: IpAddr) -> usize {
        self.state().ends.values().filter(|end| end.local == of).count()
    }

    /// Returns the ids of all connection ends. Ids are not reused, so a reconnect changes them.
    #[must_use]
    pub fn ends(&self) -> Vec<u64> {
        self.state().ends.keys().copied().collect()
    }

    /// The sockets of one machine.
    #[must_use]
    pub fn sockets(&self, of: IpAddr) -> Arc<dyn Sockets> {
        Arc::new(Machine { network: self.clone(), address: of })
    }

    fn change(&self, how: impl FnOnce(&mut State)) {
        let woken = {
            let mut state = self.state();
            how(&mut state);
            std::mem::take(&mut state.wakers)
        };
        woken.into_values().for_each(Waker::wake);
    }

    /// Waits until traffic can pass in this direction.
    async fn passes(&self, from: IpAddr, to: IpAddr) {
        let key = self.state().next_id();
        poll_fn(|context| {
            let mut state = self.state();
            if state.machines.contains(&to)
                && state.machines.contains(&from)
                && !state.held.contains(&(from, to))
            {
                return Poll::Ready(());
            }
            state.wakers.insert(key, context.waker().clone());
            Poll::Pending
        })
        .await;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn next_id(&mut self) -> u64 {
        self.next += 1;
        self.next
    }
}

#[derive(Debug)]
struct Machine {
    network: Network,
    address: IpAddr,
}

impl Sockets for Machine {
    fn lookup<'a>(&'a self, host: &'a str, port: u16) -> Answer<'a, Vec<SocketAddr>> {
        Box::pin(async move {
            let answer = self.network.state().names.get(host).cloned().unwrap_or(Resolves::Not);
            match answer {
                Resolves::To(addresses) => Ok(addresses
                    .into_iter()
                    .map(|address| SocketAddr::new(address, port))
                    .collect()),
                Resolves::Not => Err(io::Error::other(
                    "failed to lookup address information: Name or service not known",
                )),
                Resolves::Never => std::future::pending().await,
            }
        })
    }

    fn connect(&self, to: SocketAddr) -> Answer<'_, Box<dyn Connection>> {
        Box::pin(async move {
            if self.network.state().blacked_out.contains(&(self.address, to.ip())) {
                return std::future::pending().await;
            }
            self.network.passes(self.address, to.ip()).await;
            if !self.network.state().has_process.contains(&to.ip()) {
                tokio::time::sleep(REFUSAL).await;
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let stream = TcpStream::connect(to).await?;
            self.network.passes(to.ip(), self.address).await;
            Ok(Box::new(Wire::new(&self.network, (self.address, to.ip()), self.address, stream))
                as Box<dyn Connection>)
        })
    }

    fn listen<'a>(&'a self, host: &'a str, port: u16) -> Answer<'a, Box<dyn Listening>> {
        Box::pin(async move {
            let listener = TcpListener::bind((host, port)).await?;
            let listening =
                Listener { listener, network: self.network.clone(), address: self.address };
            Ok(Box::new(listening) as Box<dyn Listening>)
        })
    }
}

struct Listener {
    listener: TcpListener,
    network: Network,
    address: IpAddr,
}

impl Listening for Listener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    fn accept(&self) -> Answer<'_, Box<dyn Connection>> {
        Box::pin(async move {
            let (stream, from) = self.listener.accept().await?;
            Ok(Box::new(Wire::new(&self.network, (self.address, from.ip()), from.ip(), stream))
                as Box<dyn Connection>)
        })
    }
}

/// One end of a connection, subject to the network's faults.
#[derive(Debug)]
struct Wire {
    stream: TcpStream,
    network: Network,
    key: u64,
}

impl Wire {
    fn new(
        network: &Network,
        (local, remote): (IpAddr, IpAddr),
        dialled: IpAddr,
        stream: TcpStream,
    ) -> Wire {
        let mut state = network.state();
        let key = state.next_id();
        state.ends.insert(key, End { local, remote, dialled, status: Status::Open });
        drop(state);
        Wire { stream, network: network.clone(), key }
    }

    fn status(&self) -> Status {
        self.network.state().ends.get(&self.key).map_or(Status::Reset, |end| end.status)
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        {
            let mut state = self.network.state();
            let Some(end) = state.ends.get(&self.key).copied() else { return Poll::Ready(Ok(())) };
            if end.status == Status::Reset {
                return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
            }
            // Register even while data can pass, because any fault must wake the reader.
            state.wakers.insert(self.key, cx.waker().clone());
            if end.status == Status::Stalled || state.held.contains(&(end.remote, end.local)) {
                return Poll::Pending;
            }
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.status() {
            Status::Reset => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
            // The write succeeds, as if the kernel had buffered it.
            Status::Stalled => Poll::Ready(Ok(buf.len())),
            Status::Open => Pin::new(&mut self.stream).poll_write(cx, buf),
        }
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        let mut state = self.network.state();
        state.ends.remove(&self.key);
        let waker = state.wakers.remove(&self.key);
        drop(state);
        drop(waker);
    }
}
