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

use hustings::sim::sockets::{Answer, Connection, Listening, Sockets};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::{TcpListener, TcpStream};

/// How long a refusal takes to arrive.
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

/// The whole network. Clones are the same one.
#[derive(Debug, Clone, Default)]
pub struct Network(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    names: BTreeMap<String, Resolves>,
    /// Machines on which a process runs.
    peopled: BTreeSet<IpAddr>,
    /// Machines that are there, whatever runs on them.
    machines: BTreeSet<IpAddr>,
    /// The directions in which nothing passes.
    held: BTreeSet<(IpAddr, IpAddr)>,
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
    /// Who connected.
    dialled: IpAddr,
    fate: Fate,
}

impl End {
    fn is_between(&self, a: IpAddr, b: IpAddr) -> bool {
        [(a, b), (b, a)].contains(&(self.local, self.remote))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Stands,
    /// The connection is open, and carries nothing any more.
    Stalls,
    Reset,
}

impl Network {
    /// What is answered to those who ask for a name from now on.
    pub fn set_name(&self, name: &str, resolves: Resolves) {
        self.change(|state| drop(state.names.insert(name.to_owned(), resolves)));
    }

    /// A machine with this address is there; a process runs on it, or none.
    pub fn set_machine(&self, address: IpAddr, peopled: bool) {
        self.change(|state| {
            state.machines.insert(address);
            match peopled {
                true => state.peopled.insert(address),
                false => state.peopled.remove(&address),
            };
        });
    }

    /// What is sent this way waits from now on.
    pub fn hold(&self, from: IpAddr, to: IpAddr) {
        self.change(|state| state.held.extend([(from, to)]));
    }

    /// Everything passes again, and what waited arrives.
    pub fn release(&self) {
        self.change(|state| state.held.clear());
    }

    /// Whether nothing passes this way.
    #[must_use]
    pub fn is_held(&self, from: IpAddr, to: IpAddr) -> bool {
        self.state().held.contains(&(from, to))
    }

    /// Stalls the open connections between these two. New ones work.
    pub fn stall(&self, a: IpAddr, b: IpAddr) -> usize {
        self.doom(Fate::Stalls, |end| end.is_between(a, b))
    }

    /// Resets the open connections between these two. New ones work.
    pub fn reset(&self, a: IpAddr, b: IpAddr) -> usize {
        self.doom(Fate::Reset, |end| end.is_between(a, b))
    }

    /// The same, of connections that one of them made to the other.
    pub fn reset_from(&self, from: IpAddr, to: IpAddr) -> usize {
        self.doom(Fate::Reset, |end| end.is_between(from, to) && end.dialled == from)
    }

    fn doom(&self, fate: Fate, meant: impl Fn(&End) -> bool) -> usize {
        let mut doomed = 0;
        self.change(|state| {
            for end in state.ends.values_mut().filter(|end| end.fate != Fate::Reset && meant(end)) {
                end.fate = fate;
                doomed += 1;
            }
        });
        doomed
    }

    /// How many ends of connections this machine has.
    #[must_use]
    pub fn connections(&self, of: IpAddr) -> usize {
        self.state().ends.values().filter(|end| end.local == of).count()
    }

    /// The numbers of all ends of connections: one that is made anew has others.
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

    /// Returns once what is sent this way arrives.
    async fn passes(&self, from: IpAddr, to: IpAddr) {
        let key = self.state().number();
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
    fn number(&mut self) -> u64 {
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
            self.network.passes(self.address, to.ip()).await;
            if !self.network.state().peopled.contains(&to.ip()) {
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

/// One end of a connection, with what befalls it on its way.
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
        let key = state.number();
        state.ends.insert(key, End { local, remote, dialled, fate: Fate::Stands });
        drop(state);
        Wire { stream, network: network.clone(), key }
    }

    fn fate(&self) -> Fate {
        self.network.state().ends.get(&self.key).map_or(Fate::Reset, |end| end.fate)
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
            if end.fate == Fate::Reset {
                return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
            }
            // Also while data can pass: whatever happens to the connection must wake its reader.
            state.wakers.insert(self.key, cx.waker().clone());
            if end.fate == Fate::Stalls || state.held.contains(&(end.remote, end.local)) {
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
        match self.fate() {
            Fate::Reset => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
            // Into the buffers of the system.
            Fate::Stalls => Poll::Ready(Ok(buf.len())),
            Fate::Stands => Pin::new(&mut self.stream).poll_write(cx, buf),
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
