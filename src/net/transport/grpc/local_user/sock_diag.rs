//! Asks the kernel for the owner of one TCP socket, with sock_diag(7).
//!
//! The kernel looks the socket up in a hash table, and queues its answer before `send` returns. So
//! a lookup never waits, and may run on the thread that sends the heartbeats.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

use super::Ends;
use crate::host::sync::Mutex;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
const ALL_STATES: u32 = u32::MAX;
const NO_COOKIE: [u8; 8] = [u8::MAX; 8];
/// The index of `lo`. With it, a socket is found whether or not it is bound to that device.
const LOOPBACK_INDEX: u32 = 1;

/// The lengths of `nlmsghdr` with `inet_diag_req_v2`, and with `inet_diag_msg`.
const REQUEST_LEN: u32 = 72;
const ANSWER_LEN: usize = 88;
/// The offsets in an answer of `nlmsg_type`, `idiag_dport`, `idiag_uid` and `idiag_inode`.
const TYPE_AT: usize = 4;
const REMOTE_PORT_AT: usize = 22;
const USER_AT: usize = 80;
const INODE_AT: usize = 84;

/// A netlink socket. The lock keeps each request together with its answer.
pub(super) struct SockDiag(Mutex<OwnedFd>);

impl SockDiag {
    /// Returns `None` unless the kernel finds this process's `listener`. This first request also
    /// makes the kernel load its modules, which is slow.
    pub(super) fn open(listener: SocketAddr) -> Option<SockDiag> {
        let socket = rustix::net::socket_with(
            AddressFamily::NETLINK,
            SocketType::DGRAM,
            SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
            Some(netlink::SOCK_DIAG),
        );
        let sock_diag = SockDiag(Mutex::new(socket.ok()?));

        sock_diag.owner_at(listener, SocketAddr::new(listener.ip(), 0))?;
        Some(sock_diag)
    }

    /// Returns the user id of the client's socket; `None` if it is closed, or the request fails.
    pub(super) fn owner(&self, ends: Ends) -> Option<u32> {
        self.owner_at(ends.client, ends.server)
    }

    fn owner_at(&self, local: SocketAddr, remote: SocketAddr) -> Option<u32> {
        let socket = self.0.lock();
        rustix::net::send(&*socket, &request(local, remote), SendFlags::empty()).ok()?;

        // The kernel discards what does not fit, which are attributes that nothing here needs.
        let mut answer = [0; ANSWER_LEN];
        let (len, _) = rustix::net::recv(&*socket, &mut answer, RecvFlags::empty()).ok()?;
        owner_in(&answer[..len], remote.port())
    }
}

fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    let is_v4 = local.ip().to_canonical().is_ipv4();
    let family = if is_v4 { AddressFamily::INET } else { AddressFamily::INET6 };

    let fields: [&[u8]; _] = [
        // `nlmsghdr`, with no sequence number or port id.
        &REQUEST_LEN.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &[0; 8],
        // `inet_diag_req_v2`, with no extensions.
        &[family.as_raw() as u8, IPPROTO_TCP, 0, 0],
        &ALL_STATES.to_ne_bytes(),
        // Its `inet_diag_sockid`.
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &padded(local.ip()),
        &padded(remote.ip()),
        &LOOPBACK_INDEX.to_ne_bytes(),
        &NO_COOKIE,
    ];
    fields.concat()
}

fn padded(ip: IpAddr) -> [u8; 16] {
    match ip.to_canonical() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

fn owner_in(answer: &[u8], remote_port: u16) -> Option<u32> {
    // An error, such as that no socket matches, has another type.
    if u16::from_ne_bytes(field(answer, TYPE_AT)?) != SOCK_DIAG_BY_FAMILY {
        return None;
    }

    // If the connection has gone, the kernel answers with any listener at its local address.
    if u16::from_be_bytes(field(answer, REMOTE_PORT_AT)?) != remote_port {
        return None;
    }

    // Once its process has closed a socket, the kernel shows no inode, and may show root as owner.
    if u32::from_ne_bytes(field(answer, INODE_AT)?) == 0 {
        return None;
    }
    field(answer, USER_AT).map(u32::from_ne_bytes)
}

fn field<const N: usize>(answer: &[u8], at: usize) -> Option<[u8; N]> {
    answer.get(at..)?.first_chunk().copied()
}
