//! Resolves a peer's host name, and orders its addresses by past results.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::address::Address;
use super::net::{LookupResult, Net};

/// The time for which a DNS result is reused. A peer that is down may be dialled in quick succession.
const CACHE_TTL: Duration = Duration::from_millis(200);
/// The time after which an unanswered lookup is retried; doubles with each retry. The system
/// resends a lost query after five seconds at best.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The cap on those doublings, which keeps the shift from overflowing.
const RETRY_DOUBLINGS_MAX: u32 = 16;

/// Looks up the addresses of one peer. Connection attempts share a lookup, so an unresponsive name
/// server costs a few threads per peer, not one per attempt.
#[derive(Debug)]
pub(super) struct Resolver {
    address: Address,
    net: Net,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The start time and result of the latest lookup.
    lookup: Option<(Instant, watch::Receiver<Option<LookupResult>>)>,
    /// The number of consecutive unanswered lookups before that one.
    unanswered: u32,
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
        Resolver { address, net, state: Mutex::default() }
    }

    /// The addresses, the most promising one first.
    pub(super) async fn addresses(&self, limit: Duration) -> io::Result<Vec<SocketAddr>> {
        if let Ok(ip) = self.address.host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(ip, self.address.port)]);
        }

        let mut answer = self.current_lookup();
        let found = match timeout(limit, answer.wait_for(Option::is_some)).await {
            Ok(Ok(found)) => found.clone(),
            _ => None,
        };
        let mut addresses = match found {
            Some(Ok(addresses)) => addresses,
            Some(Err((kind, text))) => return Err(io::Error::new(kind, text)),
            None => {
                // `connect_error` recognizes a failed lookup by the system's wording.
                let message = "failed to lookup address information: no name server answers";
                return Err(io::Error::new(io::ErrorKind::TimedOut, message));
            }
        };

        // The verified address goes first and the avoided one last. The rest keep their order.
        let state = self.lock();
        addresses.sort_by_key(|&address| {
            (Some(address) == state.avoided, Some(address) != state.verified)
        });
        Ok(addresses)
    }

    /// Returns the latest lookup if it can be reused, or else starts a new one.
    fn current_lookup(&self) -> watch::Receiver<Option<LookupResult>> {
        let mut state = self.lock();
        let mut unanswered = 0;
        if let Some((at, answer)) = &state.lookup {
            let is_answered = answer.borrow().is_some();
            // A lookup whose thread has exited never completes.
            let is_open = !is_answered && answer.has_changed().is_ok();

            let reuse_for = if is_answered {
                CACHE_TTL
            } else if is_open {
                RETRY_AFTER * (1 << state.unanswered.min(RETRY_DOUBLINGS_MAX))
            } else {
                Duration::ZERO
            };
            if at.elapsed() < reuse_for {
                return answer.clone();
            }
            unanswered = if is_open { state.unanswered + 1 } else { 0 };
        }

        let answer = self.net.look_up(&self.address.host, self.address.port);
        state.lookup = Some((Instant::now(), answer.clone()));
        state.unanswered = unanswered;
        answer
    }

    /// Discards a completed lookup, because the peer may have moved.
    pub(super) fn clear_cache(&self) {
        let mut state = self.lock();
        state.lookup.take_if(|(_, answer)| answer.borrow().is_some());
    }

    /// The fallback for when the lookup fails: the address of the last connection, or else the one
    /// at which the peer last replied, or else the avoided one.
    pub(super) fn fallback(&self) -> Option<SocketAddr> {
        let state = self.lock();
        state.connected.or(state.verified).or(state.avoided)
    }

    pub(super) fn record_connection(&self, address: SocketAddr) {
        self.lock().connected = Some(address);
    }

    pub(super) fn record_verified(&self, address: SocketAddr) {
        self.lock().verified = Some(address);
    }

    /// Sorts `address` last until another is avoided: a wrong peer answers, or connections flap.
    pub(super) fn avoid(&self, address: SocketAddr) {
        let mut state = self.lock();
        state.verified.take_if(|verified| *verified == address);
        state.connected.take_if(|connected| *connected == address);
        state.avoided = Some(address);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolver(host: &str) -> Resolver {
        Resolver::new(Address { host: host.to_owned(), port: 7300 }, Net::default())
    }

    const LIMIT: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn the_last_good_address_is_first_and_a_wrong_one_last() {
        let resolver = resolver("planner-0");
        let [a, b, c] = [1, 2, 3].map(|n| SocketAddr::from(([10, 0, 0, n], 7300)));
        let answer = watch::channel(Some(Ok(vec![a, b, c]))).1;
        resolver.lock().lookup = Some((Instant::now(), answer));
        resolver.record_verified(c);
        assert_eq!(resolver.addresses(LIMIT).await.expect("an answer"), [c, a, b]);
        resolver.avoid(a);
        assert_eq!(resolver.addresses(LIMIT).await.expect("an answer"), [c, b, a]);
        resolver.avoid(c);
        assert_eq!(resolver.fallback(), Some(c), "no better one is known");
        assert_eq!(resolver.addresses(LIMIT).await.expect("an answer"), [a, b, c]);
    }

    #[test]
    fn a_connection_without_a_call_is_the_fallback_until_it_proves_wrong() {
        let resolver = resolver("planner-0");
        let [old, new] = [1, 2].map(|n| SocketAddr::from(([10, 0, 0, n], 7300)));
        resolver.record_verified(old);

        resolver.record_connection(new);
        assert_eq!(resolver.fallback(), Some(new));

        resolver.avoid(new);
        assert_eq!(resolver.fallback(), Some(old));
    }

    #[tokio::test]
    async fn attempts_share_one_pending_lookup() {
        let resolver = resolver("planner-0");
        let (sender, answer) = watch::channel(None);
        resolver.lock().lookup = Some((Instant::now(), answer));
        for _ in 0..3 {
            let error = resolver.addresses(Duration::from_millis(1)).await.expect_err("silence");
            assert!(error.to_string().contains("no name server answers"), "{error}");
        }
        assert_eq!(sender.receiver_count(), 1, "the lookup outlives the attempts");
        sender.send(Some(Ok(vec![SocketAddr::from(([10, 0, 0, 1], 7300))]))).expect("a receiver");
        assert_eq!(resolver.addresses(LIMIT).await.expect("the late answer").len(), 1);
    }

    /// A query that was sent while the name server was down is lost.
    #[tokio::test]
    async fn an_unanswered_lookup_is_retried_with_backoff() {
        let resolver = resolver("localhost");
        let retry_after_ten_seconds = |unanswered: u32| {
            let (sender, answer) = watch::channel(None);
            let before = Instant::now().checked_sub(Duration::from_secs(10)).expect("the past");
            let mut state = resolver.lock();
            (state.lookup, state.unanswered) = (Some((before, answer)), unanswered);
            drop(state);
            drop(resolver.current_lookup());
            (sender.receiver_count() == 0, resolver.lock().unanswered)
        };
        assert_eq!(retry_after_ten_seconds(0), (true, 1), "a new lookup has replaced it");
        assert_eq!(retry_after_ten_seconds(1), (true, 2));
        assert_eq!(retry_after_ten_seconds(10), (false, 10), "the next retry is not due yet");
    }

    #[tokio::test]
    async fn an_ip_address_needs_no_lookup() {
        let found = resolver("::1").addresses(Duration::ZERO).await.expect("no lookup");
        assert_eq!(found, [SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, 1], 7300))]);
    }
}
