//! Whether a connection is a member's, and what those of strangers may use together.
//!
//! A member is known by its certificate; without one by its address, if this node has reached a
//! member there. Everybody else is a stranger, also a member behind a translation of addresses: it
//! is served like the others, and shares what they share.

use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::Semaphore;

use super::super::journal::DOWNLOADS_MAX;
use super::super::peers::Peers;
use super::refused::Refused;
use super::turns::{self, Turns};

/// How many requests of strangers may be under way, together.
const REQUESTS_MAX: usize = 256;
/// So many may be on each connection in any case.
const OWN_REQUESTS: usize = 8;
/// How many bytes of unfinished requests strangers may have here, together.
const BYTES_MAX: usize = 4 * 1024 * 1024;
/// So many may be of each request in any case: most are shorter.
const OWN_BYTES: usize = 1024;

/// What all connections share.
#[derive(Debug)]
pub(super) struct Port {
    peers: Arc<Peers>,
    strangers: Turns,
    requests: AtomicUsize,
    bytes: AtomicUsize,
    /// How many connections from an address count as those of the members there.
    places: Mutex<BTreeMap<IpAddr, usize>>,
    pub(super) refused: Refused,
    /// A permit for each download of the journal.
    pub(super) downloads: Arc<Semaphore>,
}

impl Port {
    pub(super) fn new(peers: Arc<Peers>) -> Port {
        let (requests, bytes, places, refused) = Default::default();
        let downloads = Arc::new(Semaphore::new(DOWNLOADS_MAX));
        Port { peers, strangers: Turns::limited(), requests, bytes, places, refused, downloads }
    }

    pub(super) fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }
}

/// Who is at the other end of a connection, as far as it is known.
#[derive(Debug)]
pub(super) struct Standing {
    port: Arc<Port>,
    /// `None` in a simulation.
    pub(super) address: Option<IpAddr>,
    is_member: AtomicBool,
    /// It is one because of its address.
    has_place: AtomicBool,
    /// It has asked something.
    pub(super) has_asked: AtomicBool,
    requests: AtomicUsize,
    own_turns: Turns,
}

impl Standing {
    pub(super) fn new(port: Arc<Port>, address: Option<IpAddr>) -> Standing {
        let (is_member, has_place, has_asked, requests) = Default::default();
        let own_turns = Turns::new();
        let standing =
            Standing { port, address, is_member, has_place, has_asked, requests, own_turns };
        standing.look_at_address();
        standing
    }

    pub(super) fn port(&self) -> &Port {
        &self.port
    }

    pub(super) fn is_member(&self) -> bool {
        self.is_member.load(Ordering::Relaxed)
    }

    /// Takes it for a member's if one lives at its address, and has no other connection.
    pub(super) fn look_at_address(&self) {
        let Some(address) = self.address.filter(|_| !self.is_member()) else { return };
        let members = self.port.peers.count_at(address);
        if members == 0 {
            return;
        }
        let mut places = self.port.places.lock().unwrap_or_else(PoisonError::into_inner);
        let taken = places.entry(address).or_default();
        if *taken < members {
            *taken += 1;
            self.has_place.store(true, Ordering::Relaxed);
            self.is_member.store(true, Ordering::Relaxed);
        }
    }

    /// A certificate, or the lack of one, has told who it is.
    pub(super) fn set_member(&self, is_member: bool) {
        self.leave_place();
        self.is_member.store(is_member, Ordering::Relaxed);
    }

    pub(super) fn leave_place(&self) {
        let Some(address) = self.address.filter(|_| self.has_place.swap(false, Ordering::Relaxed))
        else {
            return;
        };
        let mut places = self.port.places.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(taken) = places.get_mut(&address) {
            *taken -= 1;
            if *taken == 0 {
                places.remove(&address);
            }
        }
    }

    /// Runs something for this connection: in turns with the rest of it, or with that of all
    /// strangers.
    pub(super) async fn run<F: Future>(&self, task: F) -> F::Output {
        let turns = || if self.is_member() { &self.own_turns } else { &self.port.strangers };
        turns::run(turns, task).await
    }

    /// Room for one more request; `None` if strangers have too many.
    pub(super) fn begin_request(self: &Arc<Standing>) -> Option<Room> {
        self.has_room().then(|| self.take_room())
    }

    /// Whether there is room for one more request. If not, some of this connection are under way.
    pub(super) fn has_room(&self) -> bool {
        self.is_member()
            || self.requests.load(Ordering::Relaxed) < OWN_REQUESTS
            || self.port.requests.load(Ordering::Relaxed) < REQUESTS_MAX
    }

    pub(super) fn take_room(self: &Arc<Standing>) -> Room {
        self.has_asked.store(true, Ordering::Relaxed);
        let is_limited = !self.is_member();
        if is_limited {
            self.requests.fetch_add(1, Ordering::Relaxed);
            self.port.requests.fetch_add(1, Ordering::Relaxed);
        }
        Room { standing: self.clone(), is_limited }
    }

    /// Room for a request that has not ended.
    pub(super) fn room_for_bytes(&self) -> Bytes {
        Bytes { port: (!self.is_member()).then(|| self.port.clone()), taken: 0 }
    }
}

impl Drop for Standing {
    fn drop(&mut self) {
        self.leave_place();
    }
}

/// What a request occupies, until its answer has left.
#[derive(Debug)]
pub(super) struct Room {
    standing: Arc<Standing>,
    is_limited: bool,
}

impl Drop for Room {
    fn drop(&mut self) {
        if self.is_limited {
            self.standing.requests.fetch_sub(1, Ordering::Relaxed);
            self.standing.port.requests.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// The bytes of a request that has not ended.
#[derive(Debug)]
pub(super) struct Bytes {
    /// `None` if nobody counts them.
    port: Option<Arc<Port>>,
    taken: usize,
}

impl Bytes {
    /// Takes room for some more. Returns whether there was any.
    pub(super) fn take(&mut self, len: usize) -> bool {
        let Some(port) = &self.port else { return true };
        self.taken += len;
        let all = port.bytes.fetch_add(len, Ordering::Relaxed) + len;
        self.taken <= OWN_BYTES || all <= BYTES_MAX
    }
}

impl Drop for Bytes {
    fn drop(&mut self) {
        if let Some(port) = &self.port {
            port.bytes.fetch_sub(self.taken, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn stranger(port: &Arc<Port>) -> Arc<Standing> {
        Arc::new(Standing::new(port.clone(), Some(Ipv4Addr::new(192, 0, 2, 7).into())))
    }

    fn port() -> Arc<Port> {
        Arc::new(Port::new(Arc::new(Peers::none())))
    }

    #[tokio::test]
    async fn strangers_share_their_requests_and_each_connection_has_some() {
        let port = port();
        let greedy = stranger(&port);
        let held: Vec<Room> = (0..1000).filter_map(|_| greedy.begin_request()).collect();
        assert_eq!(held.len(), REQUESTS_MAX);
        let late = stranger(&port);
        let few: Vec<Room> = (0..1000).filter_map(|_| late.begin_request()).collect();
        assert_eq!(few.len(), OWN_REQUESTS);
        drop(held);
        assert!(greedy.begin_request().is_some(), "what has ended makes room");
        late.set_member(true);
        let many: Vec<Room> = (0..1000).filter_map(|_| late.begin_request()).collect();
        assert_eq!(many.len(), 1000, "a member's are not counted");
        drop((few, many));
        assert_eq!(port.requests.load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn strangers_share_what_their_bodies_need() {
        let port = port();
        let mut large = stranger(&port).room_for_bytes();
        while large.take(OWN_BYTES) {}
        assert!(large.taken > BYTES_MAX, "{}", large.taken);
        let mut small = stranger(&port).room_for_bytes();
        assert!(small.take(OWN_BYTES) && !small.take(1), "a short one has its room");
        drop((large, small));
        assert_eq!(port.bytes.load(Ordering::Relaxed), 0);
    }
}
