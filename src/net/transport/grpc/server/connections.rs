//! Tracks inbound connections. Those of non-members are limited, and evicted at the limit.
//!
//! client.rs decides whether a connection is a member's, by its address or its certificate. That
//! can change after the connection is admitted, as when its TLS handshake ends.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use super::super::activity::Activity;
use super::client::Client;

const NON_MEMBERS_MAX: usize = 128;
/// Non-members may use the process's file limit divided by this. The application needs the rest.
const FILE_LIMIT_DIVISOR: usize = 4;
/// The minimum interval between warnings about evictions.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// The tasks of all connections. Dropping it closes them.
#[derive(Debug)]
pub(super) struct Connections {
    pub(super) tasks: JoinSet<()>,
    /// Oldest first. May include clients that have since been identified as members.
    non_members: Vec<NonMember>,
    non_members_max: usize,
    /// The evictions since the last warning.
    closed: u64,
    logged_at: Option<Instant>,
}

#[derive(Debug)]
struct NonMember {
    client: Arc<Client>,
    activity: Arc<Activity>,
    task: AbortHandle,
}

impl Connections {
    pub(super) fn new() -> Connections {
        let non_members_max = NON_MEMBERS_MAX.min(files_max() / FILE_LIMIT_DIVISOR).max(1);
        Connections {
            tasks: JoinSet::new(),
            non_members: Vec::new(),
            non_members_max,
            closed: 0,
            logged_at: None,
        }
    }

    /// Spawns a connection's task. At the limit, a non-member's connection evicts another.
    pub(super) fn admit(
        &mut self,
        client: Arc<Client>,
        activity: Arc<Activity>,
        connection: impl Future<Output = ()> + Send + 'static,
    ) {
        if client.is_member() {
            self.tasks.spawn(connection);
            return;
        }

        self.prune();
        if self.non_members.len() >= self.non_members_max {
            self.evict_one();
        }

        let task = self.tasks.spawn(connection);
        self.non_members.push(NonMember { client, activity, task });
    }

    /// Stops counting connections that have ended, or have turned out to be a member's.
    fn prune(&mut self) {
        self.non_members.retain(|entry| !entry.client.is_member() && !entry.task.is_finished());
    }

    /// Closes the oldest of the least active non-member connections of the network that has the
    /// most, so that a flood evicts its own connections. The server also calls this when `accept`
    /// fails, to free a file descriptor.
    pub(super) fn evict_one(&mut self) {
        self.prune();

        let mut per_network = BTreeMap::<_, usize>::new();
        for entry in &self.non_members {
            *per_network.entry(entry.network()).or_default() += 1;
        }
        let Some((busiest, _)) = per_network.into_iter().max_by_key(|(_, count)| *count) else {
            return;
        };

        let candidates =
            self.non_members.iter().enumerate().filter(|(_, entry)| entry.network() == busiest);
        if let Some((at, _)) = candidates.min_by_key(|(_, entry)| entry.activity_rank()) {
            self.non_members.remove(at).task.abort();
            self.closed += 1;
            self.log_evictions(busiest);
        }
    }

    fn log_evictions(&mut self, busiest: Option<IpAddr>) {
        if self.logged_at.is_some_and(|logged_at| logged_at.elapsed() < LOG_INTERVAL) {
            return;
        }
        self.logged_at = Some(Instant::now());

        let closed = std::mem::take(&mut self.closed);
        let allowed = self.non_members_max;
        let from =
            busiest.map_or_else(String::new, |busiest| format!(", most of them from {busiest}"));
        crate::host::logging::defer(move || {
            tracing::warn!(
                target: "hustings::transport", closed, allowed,
                "too many unauthenticated connections{from}: closing the oldest"
            );
        });
    }
}

impl NonMember {
    /// The client's IPv4 address or IPv6 /64 prefix, since one IPv6 host has a whole prefix.
    fn network(&self) -> Option<IpAddr> {
        self.client.address.map(|address| match address {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            IpAddr::V4(_) => address,
        })
    }

    /// Sorts silent clients first, then those that have sent only bytes, then those with a request.
    fn activity_rank(&self) -> (bool, bool) {
        (self.client.has_requested.load(Ordering::Relaxed), self.activity.has_received())
    }
}

/// The process's limit on open files.
fn files_max() -> usize {
    #[cfg(unix)]
    {
        let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
    }
    #[cfg(not(unix))]
    usize::MAX
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::super::peers::Peers;
    use super::super::client::ServerState;
    use super::*;

    struct Fixture(Connections, Arc<ServerState>);

    impl Fixture {
        fn connect(&mut self, from: u8) -> (Arc<Client>, Arc<Activity>) {
            let address = Ipv4Addr::new(192, 0, 2, from).into();
            let client = Arc::new(Client::new(self.1.clone(), Some(address)));
            let activity = Arc::new(Activity::new());
            self.0.admit(client.clone(), activity.clone(), std::future::pending());
            (client, activity)
        }

        fn has(&self, client: &Arc<Client>) -> bool {
            self.0.non_members.iter().any(|entry| Arc::ptr_eq(&entry.client, client))
        }
    }

    #[tokio::test]
    async fn the_least_active_connection_of_the_busiest_network_is_evicted() {
        let mut fixture =
            Fixture(Connections::new(), Arc::new(ServerState::new(Arc::new(Peers::none()))));
        let (alone, _) = fixture.connect(1);
        let (active, activity) = fixture.connect(2);
        activity.record_received();
        let (silent, _) = fixture.connect(2);
        while fixture.0.non_members.len() < fixture.0.non_members_max {
            fixture.connect(2);
        }
        fixture.connect(2);
        assert_eq!(fixture.0.non_members.len(), fixture.0.non_members_max);
        assert!(!fixture.has(&silent), "the oldest that is silent");
        for _ in 0..2 * NON_MEMBERS_MAX {
            fixture.connect(2);
        }
        assert!(fixture.has(&alone) && fixture.has(&active));
        // A client that is identified as a member no longer counts.
        active.set_member(true);
        fixture.connect(2);
        assert!(!fixture.has(&active));
        fixture.0.tasks.join_next().await.expect("a task").expect_err("one was closed");
    }

    #[tokio::test]
    async fn a_failed_accept_evicts_no_member() {
        let mut fixture =
            Fixture(Connections::new(), Arc::new(ServerState::new(Arc::new(Peers::none()))));
        let (member, _) = fixture.connect(1);
        member.set_member(true);

        fixture.0.evict_one();

        assert!(fixture.0.logged_at.is_none(), "a connection was evicted");
    }
}
