//! DNS and TCP sockets, either the operating system's or simulated.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::oneshot;

use super::local_user::Ends;
use crate::host::clock;

#[cfg(feature = "sim")]
pub use simulated::{Answer, Connection, Listening, Sockets};

/// The maximum TCP segment size, in bytes. It fits the 1,200-byte packets that any Internet path
/// should carry (RFC 9000, §14). On a path with a smaller MTU that drops ICMP, a larger segment is
/// retransmitted forever and blocks the connection.
const SEGMENT_LEN_MAX: u32 = 1_160;

/// The reason why a host name has no addresses.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum LookupError {
    /// The name is unknown, or no name server answers.
    #[error("does not resolve: {0}")]
    Unresolved(String),
    /// This process could not ask, for example for lack of files.
    #[error("the DNS lookup failed: {0}")]
    Local(String),
}

impl From<io::Error> for LookupError {
    fn from(error: io::Error) -> LookupError {
        // glibc's answer to an unknown name if nsswitch.conf ends with a module that is missing.
        if error.kind() == io::ErrorKind::ResourceBusy {
            return LookupError::Unresolved("no installed name service knows it".to_owned());
        }

        // On Unix, only a failed system call has a code. On Windows, the resolver's errors do too.
        if cfg!(unix) && error.raw_os_error().is_some() {
            return LookupError::Local(error.to_string());
        }
        LookupError::Unresolved(error.to_string())
    }
}

/// The source of sockets. Without the feature `sim` it is zero-sized and always uses the system.
#[derive(Debug, Clone, Default)]
pub(crate) struct Net {
    #[cfg(feature = "sim")]
    simulated: Option<std::sync::Arc<dyn Sockets>>,
}

impl Net {
    #[cfg(feature = "sim")]
    pub(crate) fn simulated(by: std::sync::Arc<dyn Sockets>) -> Net {
        Net { simulated: Some(by) }
    }

    /// Looks up the addresses of a name, best first. A system lookup cannot be cancelled, so it
    /// runs on its own thread.
    pub(super) async fn look_up(
        &self,
        host: &str,
        port: u16,
    ) -> Result<Vec<SocketAddr>, LookupError> {
        #[cfg(feature = "sim")]
        if let Some(sockets) = &self.simulated {
            return sockets.lookup(host, port).await.map_err(LookupError::from);
        }

        let (sender, receiver) = oneshot::channel();
        let host = host.to_owned();
        let started = clock::spawn_lookup(move || {
            let _ = sender.send((host.as_str(), port).to_socket_addrs().map(Iterator::collect));
        });
        started.map_err(|error| LookupError::Local(error.to_string()))?;

        let found = receiver.await.map_err(|_| LookupError::Local("it panicked".to_owned()))?;
        found.map_err(LookupError::from)
    }

    pub(super) async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        #[cfg(feature = "sim")]
        if let Some(sockets) = &self.simulated {
            return sockets.connect(to).await.map(Stream::Simulated);
        }

        let socket = if to.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        limit_segments(&socket);
        socket.connect(to).await.map(Stream::System)
    }

    /// Resolves the name, and listens there. On Unix, `::` stands for all addresses of IPv6 and IPv4.
    pub(super) async fn listen(&self, host: &str, port: u16) -> io::Result<Listener> {
        #[cfg(feature = "sim")]
        if let Some(sockets) = &self.simulated {
            return sockets.listen(host, port).await.map(Listener::Simulated);
        }

        #[cfg(unix)]
        if host.parse() == Ok(std::net::Ipv6Addr::UNSPECIFIED) {
            return listen_dual_stack(TcpSocket::new_v6(), port).map(Listener::own);
        }
        TcpListener::bind((host, port)).await.map(Listener::own)
    }
}

/// Listens on both families whatever the system's default is, or on IPv4 if the kernel has no IPv6.
#[cfg(unix)]
fn listen_dual_stack(ipv6: io::Result<TcpSocket>, port: u16) -> io::Result<TcpListener> {
    use rustix::io::Errno;

    let (socket, any) = match ipv6 {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) => {
            crate::host::logging::defer(move || {
                tracing::info!(target: "hustings::transport", "this host has no IPv6: listening on IPv4 only");
            });
            (TcpSocket::new_v4()?, IpAddr::from([0_u8; 4]))
        }
        ipv6 => {
            let socket = ipv6?;
            socket2::SockRef::from(&socket).set_only_v6(false)?;
            (socket, IpAddr::from([0_u8; 16]))
        }
    };

    socket.set_reuseaddr(true)?;
    socket.bind(SocketAddr::new(any, port))?;
    socket.listen(1024)
}

/// Limits the segment size in both directions, since the TCP handshake announces it. Errors are
/// ignored: the limit is only a precaution.
#[cfg(unix)]
fn limit_segments(socket: &impl std::os::fd::AsFd) {
    let _ = socket2::SockRef::from(socket).set_tcp_mss(SEGMENT_LEN_MAX);
}

#[cfg(not(unix))]
fn limit_segments<T>(_: &T) {
    let _ = SEGMENT_LEN_MAX;
}

pub(super) enum Listener {
    Own(TcpListener),
    /// From the application or a service manager, which may listen on it after the transport stops.
    Given(TcpListener),
    #[cfg(feature = "sim")]
    Simulated(Box<dyn Listening>),
}

impl Listener {
    fn own(listener: TcpListener) -> Listener {
        limit_segments(&listener);
        Listener::Own(listener)
    }

    pub(super) fn given(listener: TcpListener) -> Listener {
        limit_segments(&listener);
        Listener::Given(listener)
    }

    pub(super) fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Listener::Own(listener) | Listener::Given(listener) => listener.local_addr(),
            #[cfg(feature = "sim")]
            Listener::Simulated(listener) => listener.local_addr(),
        }
    }

    /// Accepts the next connection. Cancel-safe.
    pub(super) async fn accept(&self) -> io::Result<Stream> {
        match self {
            Listener::Own(listener) | Listener::Given(listener) => {
                listener.accept().await.map(|(stream, _)| Stream::System(stream))
            }
            #[cfg(feature = "sim")]
            Listener::Simulated(listener) => listener.accept().await.map(Stream::Simulated),
        }
    }
}

/// A child process holds a copy of every socket from `fork` to `exec`, so closing ours may leave the
/// port open. On Linux, `shutdown` stops the listening in every copy.
#[cfg(target_os = "linux")]
impl Drop for Listener {
    fn drop(&mut self) {
        if let Listener::Own(listener) = self {
            let _ = socket2::SockRef::from(&*listener).shutdown(std::net::Shutdown::Read);
        }
    }
}

#[derive(Debug)]
pub(super) enum Stream {
    System(TcpStream),
    #[cfg(feature = "sim")]
    Simulated(Box<dyn Connection>),
    /// TLS over one of the other variants.
    #[cfg(feature = "tls-no-provider")]
    Tls(Box<tokio_rustls::TlsStream<Stream>>),
}

impl Stream {
    pub(super) fn set_nodelay(&self) -> io::Result<()> {
        match self {
            Stream::System(stream) => stream.set_nodelay(true),
            #[cfg(feature = "sim")]
            Stream::Simulated(_) => Ok(()),
            #[cfg(feature = "tls-no-provider")]
            Stream::Tls(stream) => stream.get_ref().0.set_nodelay(),
        }
    }

    /// Both addresses of an accepted plaintext connection; a simulation has none.
    pub(super) fn ends(&self) -> Option<Ends> {
        #[allow(irrefutable_let_patterns, reason = "the other variants need features")]
        let Stream::System(stream) = self else { return None };
        Some(Ends { client: stream.peer_addr().ok()?, server: stream.local_addr().ok()? })
    }

    /// The address of the other end; a simulation has none.
    pub(super) fn peer_ip(&self) -> Option<IpAddr> {
        match self {
            Stream::System(stream) => Some(stream.peer_addr().ok()?.ip().to_canonical()),
            #[cfg(feature = "sim")]
            Stream::Simulated(_) => None,
            #[cfg(feature = "tls-no-provider")]
            Stream::Tls(stream) => stream.get_ref().0.peer_ip(),
        }
    }

    /// Peeks at the first byte, and returns whether it does not start a TLS handshake.
    #[cfg(feature = "tls-no-provider")]
    pub(super) async fn is_plaintext(&self) -> io::Result<bool> {
        const HANDSHAKE: u8 = 22;
        let Stream::System(stream) = self else { return Ok(false) };
        let mut first = [0];
        let read = stream.peek(&mut first).await?;
        Ok(read == 1 && first[0] != HANDSHAKE)
    }
}

/// Forwards a call to the stream inside any variant of [`Stream`].
macro_rules! delegate {
    ($stream:expr, $one:ident => $call:expr) => {
        match $stream {
            Stream::System($one) => $call,
            #[cfg(feature = "sim")]
            Stream::Simulated($one) => $call,
            #[cfg(feature = "tls-no-provider")]
            Stream::Tls($one) => $call,
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        delegate!(&mut *self, stream => Pin::new(stream).poll_read(cx, buf))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        delegate!(&mut *self, stream => Pin::new(stream).poll_write(cx, buf))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        delegate!(&mut *self, stream => Pin::new(stream).poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        delegate!(self, stream => stream.is_write_vectored())
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(&mut *self, stream => Pin::new(stream).poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(&mut *self, stream => Pin::new(stream).poll_shutdown(cx))
    }
}

#[cfg(feature = "sim")]
mod simulated {
    use std::fmt::Debug;
    use std::io;
    use std::net::SocketAddr;
    use std::pin::Pin;

    use tokio::io::{AsyncRead, AsyncWrite};

    /// The boxed future of a simulated socket operation.
    pub type Answer<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

    /// The DNS resolver and sockets of one simulated machine.
    pub trait Sockets: Debug + Send + Sync + 'static {
        /// Resolves a host name to its addresses, best first.
        fn lookup<'a>(&'a self, host: &'a str, port: u16) -> Answer<'a, Vec<SocketAddr>>;
        /// Connects to an address.
        fn connect(&self, to: SocketAddr) -> Answer<'_, Box<dyn Connection>>;
        /// Binds a listening socket to `host` and `port`.
        fn listen<'a>(&'a self, host: &'a str, port: u16) -> Answer<'a, Box<dyn Listening>>;
    }

    /// A simulated socket that listens.
    pub trait Listening: Send + Sync {
        /// Returns the bound address.
        ///
        /// # Errors
        /// Any I/O error that the simulation injects.
        fn local_addr(&self) -> io::Result<SocketAddr>;
        /// Accepts the next connection. Must be cancel-safe: a dropped call loses no connection.
        fn accept(&self) -> Answer<'_, Box<dyn Connection>>;
    }

    /// One end of a simulated connection.
    pub trait Connection: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {}

    impl<T: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin> Connection for T {}
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::fd::AsFd as _;

    use super::*;

    #[tokio::test]
    async fn a_dropped_listener_frees_its_port_while_a_child_holds_a_copy() {
        let listener = Net::default().listen("127.0.0.1", 0).await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let Listener::Own(socket) = &listener else { panic!("it bound the socket itself") };
        let _copy = socket.as_fd().try_clone_to_owned().expect("a copy, as `fork` makes it");
        drop(listener);
        Net::default().listen("127.0.0.1", address.port()).await.expect("the port is free");
    }

    #[tokio::test]
    async fn all_addresses_include_ipv4_without_ipv6_and_where_the_default_is_ipv6_only() {
        let ipv6_only = TcpSocket::new_v6().inspect(|socket| {
            socket2::SockRef::from(socket).set_only_v6(true).expect("as net.ipv6.bindv6only does");
        });
        for socket in [Err(rustix::io::Errno::AFNOSUPPORT.into()), ipv6_only] {
            let listener = listen_dual_stack(socket, 0).expect("it listens");
            let port = listener.local_addr().expect("it is bound").port();
            TcpStream::connect(("127.0.0.1", port)).await.expect("it accepts IPv4");
        }
        assert!(listen_dual_stack(Err(rustix::io::Errno::MFILE.into()), 0).is_err());
    }

    #[tokio::test]
    async fn a_given_listener_still_listens_for_its_owner() {
        let socket = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = socket.local_addr().expect("it is bound");
        let _owner = socket.as_fd().try_clone_to_owned().expect("a copy");
        drop(Listener::given(socket));
        TcpStream::connect(address).await.expect("it listens");
    }
}
