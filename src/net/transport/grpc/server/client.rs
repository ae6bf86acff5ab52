//! Classifies each inbound connection as a member's or not, and limits what non-members may use.
//!
//! A member is identified by its certificate, or else by an IP address at which this node has
//! reached a member: a connection from there takes a *claim*, and an address has one claim per
//! member. Any other client is a non-member, including a member behind NAT: it is still served,
//! within the limits that all non-members share.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::sync::Semaphore;

use super::super::journal::DOWNLOADS_MAX;
use super::super::order_log::OrderLog;
use super::super::peers::Peers;
use super::super::security::Caller;
use super::handshake_log::HandshakeLog;
use super::scheduler::{self, Scheduler};
use crate::host::sync::{Arc, Mutex};

/// The maximum in-flight requests of all non-members together.
const REQUESTS_MAX: usize = 256;
/// The in-flight requests that each connection may have even at that limit.
const RESERVED_REQUESTS: usize = 8;
/// The maximum bytes of partly received requests of all non-members together.
const BYTES_MAX: usize = 4 * 1024 * 1024;
/// The bytes that each request may have even at that limit. Most requests are shorter.
const RESERVED_BYTES: usize = 1024;

/// The state that all inbound connections share.
#[derive(Debug)]
pub(super) struct ServerState {
    peers: Arc<Peers>,
    /// Runs the tasks of all non-members.
    shared_scheduler: Scheduler,
    /// The in-flight requests of all non-members.
    requests: AtomicUsize,
    /// The bytes of their partly received requests.
    bytes: AtomicUsize,
    /// The number of connections from each address that claim to be a member at that address.
    claims: Mutex<BTreeMap<IpAddr, usize>>,
    pub(super) handshake_log: HandshakeLog,
    pub(super) order_log: OrderLog,
    /// Limits the concurrent downloads of the journal.
    pub(super) downloads: Arc<Semaphore>,
}

impl ServerState {
    pub(super) fn new(peers: Arc<Peers>) -> ServerState {
        ServerState {
            peers,
            shared_scheduler: Scheduler::limited(),
            requests: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            claims: Mutex::default(),
            handshake_log: HandshakeLog::default(),
            order_log: OrderLog::default(),
            downloads: Arc::new(Semaphore::new(DOWNLOADS_MAX)),
        }
    }

    pub(super) fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }
}

/// The other end of one inbound connection.
#[derive(Debug)]
pub(super) struct Client {
    server: Arc<ServerState>,
    /// `None` in a simulation.
    pub(super) address: Option<IpAddr>,
    is_member: AtomicBool,
    /// Whether the connection is counted in [`ServerState::claims`].
    has_claim: AtomicBool,
    /// Whether it has sent a request. connections.rs evicts such connections last.
    pub(super) has_requested: AtomicBool,
    requests: AtomicUsize,
    own_scheduler: Scheduler,
}

impl Client {
    pub(super) fn new(server: Arc<ServerState>, address: Option<IpAddr>) -> Client {
        let client = Client {
            server,
            address,
            is_member: AtomicBool::new(false),
            has_claim: AtomicBool::new(false),
            has_requested: AtomicBool::new(false),
            requests: AtomicUsize::new(0),
            own_scheduler: Scheduler::new(),
        };
        client.identify_by_address();
        client
    }

    pub(super) fn server(&self) -> &ServerState {
        &self.server
    }

    pub(super) fn is_member(&self) -> bool {
        self.is_member.load(Ordering::Relaxed)
    }

    /// Checks a non-member again, since it may have been added or reached after it connected. Under
    /// TLS only its certificate counts: other programs can share a member's address.
    pub(super) fn identify(&self, caller: &Caller) {
        if self.is_member() {
            return;
        }

        match self.server.peers.is_member(caller) {
            Some(is_member) => self.set_member(is_member),
            None => self.identify_by_address(),
        }
    }

    /// Marks the client as a member if its address has a free claim, and takes that claim.
    fn identify_by_address(&self) {
        let Some(address) = self.address else { return };
        let members = self.server.peers.count_at(address);
        if members == 0 {
            return;
        }

        let mut claims = self.server.claims.lock();
        let taken = claims.entry(address).or_default();
        if *taken < members {
            *taken += 1;
            self.has_claim.store(true, Ordering::Relaxed);
            self.is_member.store(true, Ordering::Relaxed);
        }
    }

    /// Overrides the classification by address with the result of the TLS handshake.
    pub(super) fn set_member(&self, is_member: bool) {
        self.release_claim();
        self.is_member.store(is_member, Ordering::Relaxed);
    }

    pub(super) fn release_claim(&self) {
        let Some(address) = self.address else { return };
        let had_claim = self.has_claim.swap(false, Ordering::Relaxed);
        if !had_claim {
            return;
        }

        let mut claims = self.server.claims.lock();
        if let Some(taken) = claims.get_mut(&address) {
            *taken -= 1;
            if *taken == 0 {
                claims.remove(&address);
            }
        }
    }

    /// Runs a task under the member's own scheduler, or the one that non-members share. A scheduler
    /// (scheduler.rs) polls its tasks one at a time. The shared one gets at most a quarter of the
    /// thread's time, so that a flood cannot starve the members.
    pub(super) async fn run<F: Future>(&self, task: F) -> F::Output {
        scheduler::run(|| self.scheduler(), task).await
    }

    fn scheduler(&self) -> &Scheduler {
        if self.is_member() { &self.own_scheduler } else { &self.server.shared_scheduler }
    }

    /// Returns a permit for one more request; `None` at the limit.
    pub(super) fn begin_request(self: &Arc<Client>) -> Option<RequestPermit> {
        if self.has_capacity() { Some(self.take_permit()) } else { None }
    }

    /// Whether another request is allowed. If not, this connection has requests in flight.
    pub(super) fn has_capacity(&self) -> bool {
        self.is_member()
            || self.requests.load(Ordering::Relaxed) < RESERVED_REQUESTS
            || self.server.requests.load(Ordering::Relaxed) < REQUESTS_MAX
    }

    /// Counts a request without checking the limit: see `has_capacity`.
    pub(super) fn take_permit(self: &Arc<Client>) -> RequestPermit {
        self.has_requested.store(true, Ordering::Relaxed);
        let is_limited = !self.is_member();
        if is_limited {
            self.requests.fetch_add(1, Ordering::Relaxed);
            self.server.requests.fetch_add(1, Ordering::Relaxed);
        }
        RequestPermit { client: self.clone(), is_limited }
    }

    /// Returns an empty permit, to which [`BytePermit::take`] adds bytes.
    pub(super) fn byte_permit(&self) -> BytePermit {
        let server = if self.is_member() { None } else { Some(self.server.clone()) };
        BytePermit { server, taken: 0 }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.release_claim();
    }
}

/// Counts a request against the limits until its reply has been sent.
#[derive(Debug)]
pub(super) struct RequestPermit {
    client: Arc<Client>,
    is_limited: bool,
}

impl Drop for RequestPermit {
    fn drop(&mut self) {
        if self.is_limited {
            self.client.requests.fetch_sub(1, Ordering::Relaxed);
            self.client.server.requests.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Counts the bytes of a partly received request against the limit.
#[derive(Debug)]
pub(super) struct BytePermit {
    /// `None` for a member, whose bytes are not counted.
    server: Option<Arc<ServerState>>,
    taken: usize,
}

impl BytePermit {
    /// Adds `len` bytes, and returns whether they are within the limit.
    pub(super) fn take(&mut self, len: usize) -> bool {
        let Some(server) = &self.server else { return true };
        self.taken += len;
        let all = server.bytes.fetch_add(len, Ordering::Relaxed) + len;
        self.taken <= RESERVED_BYTES || all <= BYTES_MAX
    }
}

impl Drop for BytePermit {
    fn drop(&mut self) {
        if let Some(server) = &self.server {
            server.bytes.fetch_sub(self.taken, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn non_member(server: &Arc<ServerState>) -> Arc<Client> {
        Arc::new(Client::new(server.clone(), Some(Ipv4Addr::new(192, 0, 2, 7).into())))
    }

    fn server() -> Arc<ServerState> {
        Arc::new(ServerState::new(Arc::new(Peers::none())))
    }

    #[cfg(feature = "tls-no-provider")]
    #[tokio::test]
    async fn under_tls_a_members_address_does_not_make_a_client_a_member() {
        use std::time::Duration;

        use crate::net::transport::contract::{PATIENCE, inbox};
        use crate::net::transport::grpc::{net::Net, server::serve};

        let listener = Net::default().listen("127.0.0.1", 0).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, inbox().0, Arc::new(Peers::none())));

        // The client connects before this node has reached the member at the same address.
        let server = server();
        let client = Client::new(server.clone(), Some(address.ip()));
        server.peers.reach(&"b".parse().unwrap(), &address.to_string()).unwrap();
        let reached = async {
            while server.peers.count_at(address.ip()) == 0 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(PATIENCE, reached).await.expect("the member is reached");

        client.identify(&Caller::Anonymous);
        assert!(!client.is_member());

        client.identify(&Caller::Unverified);
        assert!(client.is_member(), "without TLS, the address counts");
    }

    #[tokio::test]
    async fn non_members_share_a_request_limit_beyond_their_reserve() {
        let server = server();
        let greedy = non_member(&server);
        let held: Vec<RequestPermit> = (0..1000).filter_map(|_| greedy.begin_request()).collect();
        assert_eq!(held.len(), REQUESTS_MAX);
        let late = non_member(&server);
        let few: Vec<RequestPermit> = (0..1000).filter_map(|_| late.begin_request()).collect();
        assert_eq!(few.len(), RESERVED_REQUESTS);
        drop(held);
        assert!(greedy.begin_request().is_some(), "ended requests free their permits");
        late.set_member(true);
        let many: Vec<RequestPermit> = (0..1000).filter_map(|_| late.begin_request()).collect();
        assert_eq!(many.len(), 1000, "a member's are not counted");
        drop((few, many));
        assert_eq!(server.requests.load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn non_members_share_a_byte_limit_beyond_their_reserve() {
        let server = server();
        let mut large = non_member(&server).byte_permit();
        while large.take(RESERVED_BYTES) {}
        assert!(large.taken > BYTES_MAX, "{}", large.taken);
        let mut small = non_member(&server).byte_permit();
        assert!(small.take(RESERVED_BYTES) && !small.take(1), "only the reserve is left");
        drop((large, small));
        assert_eq!(server.bytes.load(Ordering::Relaxed), 0);
    }
}
