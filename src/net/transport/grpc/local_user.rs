//! Tells whether the client of a loopback connection runs as this member's user, or as root.
//!
//! If the lookup fails, the client counts as another user. Without `AF_NETLINK`, the lookup reads
//! all of `/proc/net/tcp` for each connection.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
mod namespace;
#[cfg(target_os = "linux")]
mod proc_net;
#[cfg(target_os = "linux")]
mod sock_diag;

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::OnceCell;

#[cfg(target_os = "linux")]
pub(super) use self::linux::UserCheck;

/// The two ends of an accepted connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ends {
    pub(super) client: SocketAddr,
    pub(super) server: SocketAddr,
}

/// The user of one connection. It is looked up once, when a request first depends on it.
pub(super) struct LocalUser {
    check: Arc<UserCheck>,
    ends: Option<Ends>,
    verdict: OnceCell<Result<(), Refusal>>,
}

/// The reason why a client does not count as this member's user or root.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux shows the user"))]
pub(super) enum Refusal {
    OtherUser,
    /// It has the id that stands for every user whom the member's user namespace does not map.
    Unmapped,
    /// The lookup has failed, or the client has closed its socket.
    Unknown,
}

impl LocalUser {
    pub(super) fn new(check: Arc<UserCheck>, ends: Option<Ends>) -> LocalUser {
        LocalUser { check, ends, verdict: OnceCell::new() }
    }

    pub(super) async fn check(&self) -> Result<(), Refusal> {
        let ends = self.ends.ok_or(Refusal::Unknown)?;
        *self.verdict.get_or_init(|| self.check.of(ends)).await
    }
}

impl Refusal {
    pub(super) fn message(self) -> &'static str {
        match self {
            Refusal::OtherUser => {
                "only this member's user and root may send it admin commands or read its journal: use sudo, or set `local_admin` on the member to admit every local process"
            }
            Refusal::Unmapped => {
                "this member runs in a user namespace, where your user looks like every unmapped one (`nobody`): run the member and the command as the same user, with another id than nobody's in that namespace, or set `local_admin` on the member to admit every local process"
            }
            Refusal::Unknown => {
                "this member could not find out which user has connected: try again, and keep the connection open until the answer. If this lasts, set `local_admin` on the member to admit every local process"
            }
        }
    }
}

/// Admits every client, because the system does not show who owns a socket.
#[cfg(not(target_os = "linux"))]
pub(super) struct UserCheck;

#[cfg(not(target_os = "linux"))]
impl UserCheck {
    pub(super) fn start(_listener: Option<SocketAddr>) -> UserCheck {
        UserCheck
    }

    async fn of(&self, Ends { client, server }: Ends) -> Result<(), Refusal> {
        let _ = (client, server);
        Ok(())
    }
}
