//! Resolves a peer's host name in the background, and orders its addresses by past results.
//!
//! A connection attempt never waits for a lookup: it takes the addresses that are known. Lookups
//! are numbered from 1 as they start, because their answers may arrive in any order.

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::address::Address;
use super::net::{LookupError, Net};
use crate::host::sync::Mutex;

/// The least time between two lookups. A peer that is down may be dialled in quick succession.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(200);
/// The time after which an unanswered lookup is repeated; doubles with each one that is unanswered.
/// The system resends a lost query after five seconds at best.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The cap on those doublings, which keeps the shift from overflowing.
const RETRY_DOUBLINGS_MAX: u64 = 16;
/// The time for which DNS caches may still give a former address. Kubernetes caches for 30 s.
const STALE_PERIOD: Duration = Duration::from_mins(1);

/// Looks up the addresses for a single connection, within `limit`.
pub(super) async fn resolve_once(
    address: &Address,
    net: &Net,
    limit: Duration,
) -> Result<Vec<SocketAddr>, LookupError> {
    if let Some(literal) = literal(address) {
        return Ok(vec![literal]);
    }

    timeout(limit, net.look_up(&address.host, address.port)).await.map_err(|_| no_answer())?
}

/// Keeps the addresses of one peer. An unresponsive name server costs a few threads per peer.
#[derive(Debug)]
pub(super) struct Resolver {
    address: Address,
    net: Net,
    state: watch::Sender<State>,
    lookups: Mutex<JoinSet<()>>,
}

#[derive(Debug, Default)]
struct State {
    /// The highest numbers of a lookup that has started, has ended, and has found addresses.
    last_started: u64,
    last_ended: u64,
    last_successful: u64,
    /// The start time of `last_started`; `None` if the next lookup need not wait.
    started_at: Option<Instant>,
    /// The error of `last_ended`.
    failure: Option<LookupError>,
    /// The answer of `last_successful`, followed by those of earlier lookups that arrived after it.
    addresses: Vec<SocketAddr>,
    /// Whether an answer has added an address since the last connection attempt.
    has_untried: bool,
    /// The address at which a reply last proved the peer's identity.
    verified: Option<SocketAddr>,
    /// The address of the last connection. Followers do not call each other, so no reply may have
    /// shown who is there.
    connected: Option<SocketAddr>,
    /// The last address with flapping connections or a wrong peer (another node, cluster, program).
    avoided: Option<SocketAddr>,
}

impl Resolver {
    pub(super) fn new(address: Address, net: Net) -> Resolver {
        let state = State { addresses: Vec::from_iter(literal(&address)), ..State::default() };
        Resolver { address, net, state: watch::Sender::new(state), lookups: Mutex::default() }
    }

    /// Whether the host is a name, whose address may change.
    pub(super) fn has_name(&self) -> bool {
        literal(&self.address).is_none()
    }

    /// Starts a lookup, if one is due. Its answer is kept, however late it arrives.
    pub(super) fn refresh(&self) {
        if !self.has_name() || !self.state.borrow().is_lookup_due() {
            return;
        }

        let number = self.state.borrow().last_started + 1;
        self.state.send_modify(|state| {
            state.last_started = number;
            state.started_at = Some(Instant::now());
        });

        let Address { host, port } = self.address.clone();
        let net = self.net.clone();
        let state = self.state.clone();
        let mut lookups = self.lookups.lock();
        // A `JoinSet` keeps finished tasks until they are joined.
        while lookups.try_join_next().is_some() {}
        lookups.spawn(async move {
            let found = net.look_up(&host, port).await;
            state.send_modify(|state| state.record_answer(number, found));
        });
    }

    /// Starts a lookup unless one is under way, and waits for its end for at most `limit`.
    pub(super) async fn look_up_again(&self, limit: Duration) {
        self.expire();
        self.refresh();

        let lookup = self.state.borrow().last_started;
        let _ = timeout(limit, self.until(|state| state.last_ended >= lookup)).await;
    }

    /// Makes the next lookup due, because the peer may have moved, unless one is under way.
    pub(super) fn expire(&self) {
        self.state.send_modify(|state| {
            if state.unanswered() == 0 {
                state.started_at = None;
            }
        });
    }

    /// Returns the addresses for a connection attempt, the most promising one first. An address
    /// that the name has lost is still tried while lookups fail, or if the attempt `is_urgent`.
    pub(super) fn addresses_to_try(&self, is_urgent: bool) -> Vec<SocketAddr> {
        self.state.send_modify(|state| state.has_untried = false);
        let state = self.state.borrow();

        // The verified address goes first and the avoided one last. The rest keep their order.
        let mut addresses = state.addresses.clone();
        addresses.sort_by_key(|&address| {
            (Some(address) == state.avoided, Some(address) != state.verified)
        });

        if (is_urgent || state.failure.is_some())
            && let Some(last) = state.connected.or(state.verified)
            && !addresses.contains(&last)
        {
            addresses.push(last);
        }
        addresses
    }

    /// Returns an error if the latest lookup has failed, or the first one is overdue.
    pub(super) fn failure(&self) -> Option<LookupError> {
        let state = self.state.borrow();
        match &state.failure {
            Some(failure) => Some(failure.clone()),
            None if state.last_ended == 0 && state.unanswered() > 1 => Some(no_answer()),
            None => None,
        }
    }

    /// Waits until an answer has an address that the last connection attempt lacked.
    pub(super) async fn until_new_address(&self) {
        self.until(|state| state.has_untried).await;
    }

    /// Completes if DNS no longer lists `address`, which was just dialled. Never completes if the
    /// lookup that ran during the dial confirms it, unless it is the avoided address.
    pub(super) async fn until_outdated(&self, address: SocketAddr) {
        let lookup = self.state.borrow().last_started;
        self.until(|state| state.last_successful >= lookup).await;

        let is_confirmed = self.state.borrow().addresses.contains(&address);
        if is_confirmed && !self.is_avoided(address) {
            return pending().await;
        }
        self.until(|state| !state.addresses.contains(&address)).await;
    }

    /// Repeats the lookup while a connection to `address` may stem from a stale answer. If its
    /// first request finds a wrong peer, as late as in an election, the right address is at hand.
    pub(super) async fn recheck(&self, address: SocketAddr, is_verified: impl Fn() -> bool) {
        let began = Instant::now();
        let mut pause = RETRY_AFTER;
        while self.has_name() && began.elapsed() < STALE_PERIOD {
            sleep(pause).await;
            if is_verified() {
                return;
            }

            self.refresh();
            if !self.is_avoided(address) {
                pause *= 2;
            }
        }
    }

    pub(super) fn record_connection(&self, address: SocketAddr) {
        self.state.send_modify(|state| state.connected = Some(address));
    }

    pub(super) fn record_verified(&self, address: SocketAddr) {
        self.state.send_modify(|state| {
            state.avoided.take_if(|avoided| *avoided == address);
            state.verified = Some(address);
        });
    }

    /// Sorts `address` last, because a wrong peer answers there or connections flap.
    pub(super) fn avoid(&self, address: SocketAddr) {
        self.state.send_modify(|state| {
            state.verified.take_if(|verified| *verified == address);
            state.connected.take_if(|connected| *connected == address);
            state.avoided = Some(address);
        });
    }

    fn is_avoided(&self, address: SocketAddr) -> bool {
        self.state.borrow().avoided == Some(address)
    }

    async fn until(&self, condition: impl FnMut(&State) -> bool) {
        // This cannot fail, since `self` holds a sender.
        let _ = self.state.subscribe().wait_for(condition).await;
    }
}

impl State {
    fn unanswered(&self) -> u64 {
        self.last_started - self.last_ended
    }

    fn is_lookup_due(&self) -> bool {
        let interval = match self.unanswered() {
            0 => LOOKUP_INTERVAL,
            count => RETRY_AFTER * (1 << (count - 1).min(RETRY_DOUBLINGS_MAX)),
        };
        self.started_at.is_none_or(|at| at.elapsed() >= interval)
    }

    fn record_answer(&mut self, number: u64, found: Result<Vec<SocketAddr>, LookupError>) {
        if number > self.last_ended {
            self.last_ended = number;
            self.failure = found.as_ref().err().cloned();
        }
        let Ok(found) = found else { return };

        let mut added = found.clone();
        added.retain(|address| !self.addresses.contains(address));
        self.has_untried |= !added.is_empty();

        // An answer that arrives after a newer one may be stale, so it only adds addresses.
        if number < self.last_successful {
            self.addresses.extend(added);
        } else {
            self.last_successful = number;
            self.addresses = found;
        }
    }
}

/// Returns the socket address, if the host is an IP address and so needs no lookup.
fn literal(address: &Address) -> Option<SocketAddr> {
    Some(SocketAddr::new(address.host.parse().ok()?, address.port))
}

fn no_answer() -> LookupError {
    let message = "failed to lookup address information: no name server answers in time";
    LookupError::Unresolved(message.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolver(host: &str) -> Resolver {
        Resolver::new(Address { host: host.to_owned(), port: 7300 }, Net::default())
    }

    fn addresses() -> [SocketAddr; 3] {
        [1, 2, 3].map(|n| SocketAddr::from(([10, 0, 0, n], 7300)))
    }

    fn answer(resolver: &Resolver, number: u64, found: Result<Vec<SocketAddr>, LookupError>) {
        resolver.state.send_modify(|state| state.record_answer(number, found));
    }

    #[test]
    fn the_last_good_address_is_first_and_a_wrong_one_last() {
        let resolver = resolver("planner-0");
        let [a, b, c] = addresses();
        answer(&resolver, 1, Ok(vec![a, b, c]));
        resolver.record_verified(c);
        assert_eq!(resolver.addresses_to_try(false), [c, a, b]);
        resolver.avoid(a);
        assert_eq!(resolver.addresses_to_try(false), [c, b, a]);
        resolver.avoid(c);
        assert_eq!(resolver.addresses_to_try(false), [a, b, c]);
    }

    #[test]
    fn a_connection_without_a_call_is_the_fallback_until_it_proves_wrong() {
        let resolver = resolver("planner-0");
        let [old, new, listed] = addresses();
        answer(&resolver, 1, Ok(vec![listed]));
        resolver.record_verified(old);

        resolver.record_connection(new);
        assert_eq!(resolver.addresses_to_try(false), [listed]);
        assert_eq!(resolver.addresses_to_try(true), [listed, new]);

        resolver.avoid(new);
        answer(&resolver, 2, Err(no_answer()));
        assert_eq!(resolver.addresses_to_try(false), [listed, old]);
    }

    #[test]
    fn an_overtaken_answer_is_tried_but_replaces_nothing() {
        let resolver = resolver("planner-0");
        let [a, b, c] = addresses();
        answer(&resolver, 2, Ok(vec![b]));
        answer(&resolver, 1, Ok(vec![a, b]));
        assert_eq!(resolver.addresses_to_try(false), [b, a]);

        answer(&resolver, 3, Ok(vec![c]));
        assert_eq!(resolver.addresses_to_try(false), [c]);
    }

    #[test]
    fn an_ip_address_needs_no_lookup() {
        let found = resolver("::1").addresses_to_try(false);
        assert_eq!(found, [SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, 1], 7300))]);
    }
}
