//! Sends requests. Untraced heartbeats go straight to the transport. Every other request gets a
//! short task, so that a dead peer delays no other.
//!
//! Outcomes return to the driver's loop as `Mail`. The trace contexts of a traced request come from
//! the observer thread, so it waits briefly for them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::time::{Duration, UNIX_EPOCH};

use tokio_util::sync::{CancellationToken, DropGuard};

use super::by_node::ByNode;
use super::mailbox::{Mail, MailSender};
use super::monitor::observers::{PendingContexts, context_max};
use crate::host::clock::Clock;
use crate::host::secrets::without_passwords;
use crate::host::sync::{Arc, Mutex, MutexGuard, Weak};
use crate::net::transport::{AnyTransport, HeartbeatSender, LOOKUP_TIME_MAX, PendingHeartbeat};
use crate::observe::conditions::NO_SUCH_GROUP;
use crate::observe::conditions::PeerCause;
use crate::observe::gauges::Gauges;
use crate::raft::config::Timing;
use crate::raft::event::Ballot;
use crate::raft::message::{
    CallError, Identity, Reason, Reply, Request, RequestBody, SentAt, Verdict,
};
use crate::raft::node::Input;
use crate::raft::types::{NodeId, Time, TraceContext, nanos};

/// The limit on a group's calls in flight to one peer. Three heartbeats and a few votes are usual.
const OUTSTANDING_MAX: usize = 48;
/// No new campaign starts while this many groups await their first reply, which takes milliseconds.
const UNANSWERED_MAX: usize = 128;
/// A pre-vote stays open for this multiple of its deadline, to tell a far peer from a silent one.
const LATE_REPLY_FACTOR: u32 = 4;
/// A call times out this long after its deadline, whatever the transport does.
const GRACE: Duration = Duration::from_millis(20);

pub(super) struct Calls {
    transport: Arc<dyn AnyTransport>,
    mail: MailSender,
    clock: Clock,
    /// The addresses of added and moved members, which every request carries.
    pub(super) addresses: Option<Arc<str>>,
    /// By group and peer. Each call in flight holds a clone, so the reference count counts them.
    tokens: Vec<ByNode<Arc<()>>>,
    /// Each group's poll of its voters, while its calls are in flight.
    polls: Vec<Weak<Poll>>,
    /// Each unanswered poll holds a clone, so the reference count counts those polls.
    unanswered: Arc<()>,
    /// By group: a token that is cancelled when its last `Resign` or `TimeoutNow` call has ended.
    resignations: Vec<(CancellationToken, Weak<DropGuard>)>,
}

impl Calls {
    pub(super) fn new(
        transport: Arc<dyn AnyTransport>,
        groups: usize,
        mail: MailSender,
        clock: Clock,
    ) -> Calls {
        let resignations = (0..groups).map(|_| (CancellationToken::new(), Weak::new())).collect();
        let tokens = vec![ByNode::new(); groups];
        let polls = (0..groups).map(|_| Weak::new()).collect();
        Calls {
            transport,
            mail,
            clock,
            addresses: None,
            tokens,
            polls,
            unanswered: Arc::default(),
            resignations,
        }
    }

    /// Whether so many polls are unanswered that new campaigns should wait.
    pub(super) fn is_saturated(&self) -> bool {
        Arc::strong_count(&self.unanswered) > UNANSWERED_MAX
    }

    /// Sends a request, after waiting for its trace contexts, if any.
    pub(super) fn send(
        &mut self,
        route: &Arc<ReplyRoute>,
        mut request: Request,
        contexts: Option<PendingContexts>,
        now: Time,
        timing: &Timing,
    ) {
        request.addresses.clone_from(&self.addresses);
        let is_heartbeat = request.is_heartbeat();
        let deadline = deadline(&request.body, timing);

        if is_heartbeat && contexts.is_none() {
            // If a custom transport panics or lacks this method, the dropped heartbeat is resent.
            let heartbeat = PendingHeartbeat::new(request, now + deadline, route.clone());
            let send = || self.transport.send_heartbeat(heartbeat, deadline);
            let _ = catch_unwind(AssertUnwindSafe(send));
        } else {
            let contexts = contexts.map(|contexts| (contexts, context_max(is_heartbeat, timing)));
            self.call(route, request, contexts, deadline);
        }
    }

    /// Resends a heartbeat as an ordinary call, unless it has expired: its sender may have stepped
    /// down since, and must then be silent (V5).
    pub(super) fn resend(&mut self, route: &Arc<ReplyRoute>, request: Request, until: Time) {
        match until.since(self.clock.now()) {
            Duration::ZERO => route.complete(&request, Err(CallError::Timeout)),
            deadline => self.call(route, request, None, deadline),
        }
    }

    /// Sends a request in its own task. `contexts` includes the longest time to wait for them.
    fn call(
        &mut self,
        route: &Arc<ReplyRoute>,
        mut request: Request,
        contexts: Option<(PendingContexts, Duration)>,
        deadline: Duration,
    ) {
        let group = route.group;
        let pending = PendingCall { route: route.clone(), request: Some(request.clone()) };
        let Some(token) = self.token(group, &request.to) else {
            let error = CallError::Unreachable("too many calls to it are under way".into());
            return pending.settle(Err(error));
        };

        let ends_leadership = matches!(request.body, RequestBody::Resign | RequestBody::TimeoutNow);
        let resignation_guard = if ends_leadership { self.resignation_guard(group) } else { None };
        let is_ballot = Ballot::of(request.body.kind()).is_some();
        let poll = if is_ballot { Some(self.poll(group)) } else { None };
        // A follower that shuts down asks its leader whether the quorum can do without it. That
        // call holds no token: `finish` waits for the tokens, and a silent leader must not delay
        // the exit.
        let token = (!request.asks_to_leave()).then_some(token);
        let timer = self.round_trip_timer(group, &request);
        let renewal = match request.body {
            RequestBody::AppendEntries { promise, record: None, .. } if contexts.is_none() => {
                Some((route.clone(), request.clone(), promise.saturating_sub(deadline)))
            }
            _ => None,
        };

        let transport = self.transport.clone();
        let clock = self.clock.clone();
        self.clock.spawn(async move {
            // These count the call as in flight, until the core has been sent its outcome.
            let held = (token, resignation_guard);

            let mut context = TraceContext::NONE;
            if let Some((contexts, wait_max)) = contexts {
                let contexts = contexts.get(&clock, wait_max).await;
                context = contexts.request;
                if let RequestBody::AppendEntries { election, .. } = &mut request.body {
                    *election = contexts.election;
                }
                if context.is_valid() && context.is_sampled() {
                    request.sent_at = Some(wall_time(&clock));
                }
            }

            // Only a pre-vote has a timer. It outlasts its deadline, to measure a late reply.
            let limit = if timer.is_some() { deadline * LATE_REPLY_FACTOR } else { deadline };
            let mut call = pin!(transport.call(request, context, limit));
            let result = clock.timeout(deadline + GRACE, call.as_mut()).await;
            let is_late = result.is_none();

            if let (Some(poll), Some(Ok(_))) = (poll, &result) {
                poll.mark_answered();
            }
            if let (Some(timer), Some(Ok(reply))) = (&timer, &result) {
                timer.report(clock.now(), reply);
            }
            pending.settle(result.unwrap_or(Err(CallError::Timeout)));
            drop(held);

            // The call has failed for the core. But a late reply still shows the peer's distance,
            // or renews the lease.
            if !is_late {
                return;
            }
            if let Some(timer) = timer {
                if let Some(Ok(reply)) = clock.timeout(limit, call).await {
                    timer.report(clock.now(), &reply);
                }
            } else if let Some((route, request, time_left)) = renewal
                && let Some(Ok(reply)) = clock.timeout(time_left, call).await
            {
                route.complete(&request, Ok(reply));
            }
        });
    }

    /// Starts a timer if the request is a pre-vote.
    fn round_trip_timer(&self, group: usize, request: &Request) -> Option<RoundTripTimer> {
        let RequestBody::PreVote { .. } = request.body else { return None };
        Some(RoundTripTimer {
            mail: self.mail.clone(),
            group,
            to: request.to.clone(),
            since: self.clock.now(),
        })
    }

    /// Sends a request that the core did not ask for. The core sees neither reply nor failure.
    pub(super) fn probe(&mut self, group: usize, mut request: Request, timing: &Timing) {
        request.addresses.clone_from(&self.addresses);
        let Some(token) = self.token(group, &request.to) else { return };
        let deadline = deadline(&request.body, timing);
        let transport = self.transport.clone();
        let mail = self.mail.clone();
        let clock = self.clock.clone();
        let poll = self.poll(group);

        self.clock.spawn(async move {
            let _token = token;
            let asked = request.to.clone();
            let me = request.from.clone();
            let asked_standing = request.asks_standing;
            let call = transport.call(request, TraceContext::NONE, deadline);
            let Some(Ok(reply)) = clock.timeout(deadline + GRACE, call).await else { return };

            poll.mark_answered();
            mail.send(match PeerCause::of_wrong_identity(&me, &asked, &reply.from) {
                Some(_) => Mail::Stray { group, asked, who: reply.from },
                None => Mail::ProbeReply { group, reply: Box::new(reply), asked_standing },
            });
        });
    }

    /// Sends a probe only to learn whether the connection works (`connections.rs`).
    pub(super) fn check_connection(&mut self, group: usize, mut request: Request, timing: &Timing) {
        request.addresses.clone_from(&self.addresses);
        let Some(token) = self.token(group, &request.to) else { return };
        let deadline = deadline(&request.body, timing);
        let transport = self.transport.clone();
        let mail = self.mail.clone();
        let clock = self.clock.clone();

        self.clock.spawn(async move {
            let _token = token;
            let asked = request.to.clone();
            let me = request.from.clone();
            let call = transport.call(request, TraceContext::NONE, deadline);
            let outcome = match clock.timeout(deadline + GRACE, call).await {
                // Another bootstrap concerns one group, and has a condition of its own.
                Some(Ok(reply)) => PeerCause::of_wrong_identity(&me, &asked, &reply.from)
                    .filter(|cause| *cause != PeerCause::OtherBootstrap)
                    .unwrap_or(PeerCause::Answers),
                Some(Err(error)) => PeerCause::of(&error.masked()),
                None => PeerCause::Silent,
            };
            mail.send(Mail::ConnectionChecked(asked, Box::new(outcome)));
        });
    }

    /// Returns the group's poll in flight or a new one, and counts it as unanswered.
    fn poll(&mut self, group: usize) -> Arc<Poll> {
        let poll = self.polls[group].upgrade().unwrap_or_default();
        self.polls[group] = Arc::downgrade(&poll);
        *poll.lock() = Some(self.unanswered.clone());
        poll
    }

    /// Returns the guard that the group's resignation calls share. The last to end drops it.
    fn resignation_guard(&mut self, group: usize) -> Option<Arc<DropGuard>> {
        let (token, guard) = self.resignations.get_mut(group)?;
        if let Some(guard) = guard.upgrade() {
            return Some(guard);
        }

        *token = CancellationToken::new();
        let held = Arc::new(token.clone().drop_guard());
        *guard = Arc::downgrade(&held);
        Some(held)
    }

    /// Returns a token that is cancelled when the group's resignation calls in flight, if any, end.
    pub(super) fn resignation(&self, group: usize) -> Option<CancellationToken> {
        let (token, guard) = self.resignations.get(group)?;
        if guard.strong_count() > 0 { Some(token.clone()) } else { None }
    }

    /// Gives the transport a node's address. A panic in a custom transport counts as a refusal.
    pub(super) fn reach(&self, node: &NodeId, address: &str) -> Result<(), String> {
        match catch_unwind(AssertUnwindSafe(|| self.transport.reach(node, address))) {
            Ok(reached) => reached.map_err(|error| without_passwords(&error.to_string())),
            Err(_) => Err("the transport panicked".into()),
        }
    }

    /// Sends a request to an explicit address. Yields `None` if the transport does not support it.
    pub(super) fn call_at(
        &self,
        address: String,
        request: Request,
        deadline: Duration,
    ) -> impl Future<Output = Option<Result<Reply, CallError>>> + Send + use<> {
        let transport = self.transport.clone();
        let clock = self.clock.clone();
        async move {
            let call = transport.call_at(&address, request, deadline);
            let limit = LOOKUP_TIME_MAX + deadline + GRACE;
            let outcome = clock.timeout(limit, call).await.unwrap_or(Some(Err(CallError::Timeout)));
            Some(outcome?.map_err(CallError::masked))
        }
    }

    /// Removes a node from the transport. Returns `false` if the transport panicked.
    pub(super) fn forget(&self, node: &NodeId) -> bool {
        catch_unwind(AssertUnwindSafe(|| self.transport.forget(node))).is_ok()
    }

    /// Waits until every call has ended, at most for `limit`, so that the last `Resign` arrives.
    pub(super) async fn finish(&self, limit: Duration) {
        let until = self.clock.now() + limit;
        while self.has_calls_in_flight() && self.clock.now() < until {
            self.clock.sleep(Duration::from_millis(1)).await;
        }
    }

    fn has_calls_in_flight(&self) -> bool {
        self.tokens.iter().flat_map(ByNode::values).any(|token| Arc::strong_count(token) > 1)
    }

    /// Returns a token for one more call to that peer, or `None` at [`OUTSTANDING_MAX`].
    fn token(&mut self, group: usize, to: &NodeId) -> Option<Arc<()>> {
        let peers = self.tokens.get_mut(group)?;
        if peers.get(to).is_none() {
            peers.insert(to, Arc::default());
        }
        peers.get(to).filter(|token| Arc::strong_count(token) <= OUTSTANDING_MAX).cloned()
    }
}

/// Reads the wall clock, as a traced request carries it.
pub(super) fn wall_time(clock: &Clock) -> SentAt {
    let since_epoch = clock.date().duration_since(UNIX_EPOCH).unwrap_or_default();
    SentAt(nanos(since_epoch) / 1000)
}

/// Returns how long a reply to this request is useful.
fn deadline(body: &RequestBody, timing: &Timing) -> Duration {
    match body {
        // The answer to a request that carries a record waits for the disk.
        RequestBody::AppendEntries { record: None, .. } => {
            // A leader measures a distance only by the replies that come in time.
            let farthest = timing.distance_max() * 5 / 4;

            // Under a long lease grant, lost and resent heartbeats would reach `OUTSTANDING_MAX`,
            // and block new ones when the network is back.
            let wait = farthest.clamp(timing.heartbeat * 6, timing.heartbeat * 10);
            timing.promise.min(wait.max(timing.round_timeout()))
        }
        _ => timing.election_timeout_min,
    }
}

/// A group's vote requests or probes. They count as unanswered until one voter replies or all calls
/// end, so that one silent member delays no campaign.
/// While unanswered, the field holds a clone of `Calls::unanswered`.
#[derive(Default)]
struct Poll(Mutex<Option<Arc<()>>>);

impl Poll {
    fn mark_answered(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<()>>> {
        self.0.lock()
    }
}

/// Measures the round trip of a pre-vote, whose reply does not wait for a disk.
struct RoundTripTimer {
    mail: MailSender,
    group: usize,
    to: NodeId,
    since: Time,
}

impl RoundTripTimer {
    fn report(&self, now: Time, reply: &Reply) {
        if reply.from.node == self.to {
            let round_trip = now.since(self.since).saturating_sub(reply.processing_time);
            let group = self.group;
            let to = self.to.clone();
            self.mail.send(Mail::Distance { group, to, round_trip });
        }
    }
}

/// Posts the outcomes of one group's requests to the mailbox.
#[derive(Debug)]
pub(super) struct ReplyRoute {
    pub(super) mail: MailSender,
    pub(super) group: usize,
    /// Counts the heartbeats that fail.
    pub(super) gauges: Arc<Gauges>,
}

impl HeartbeatSender for ReplyRoute {
    fn complete(&self, request: &Request, outcome: Result<Reply, CallError>) {
        let group = self.group;
        let me = &request.from;
        let to = &request.to;

        let error = match outcome {
            // A different cluster hash is left to the core: its own may be the outdated one.
            Ok(reply) if reply.from.node != *to || reply.from.cluster != me.cluster => {
                let error = CallError::Unreachable(describe_stray(me, &reply.from));
                self.mail.send(Mail::Stray { group, asked: to.clone(), who: reply.from });
                error
            }
            // The peer does not run this group, so another of its groups has replied.
            Ok(reply)
                if reply.from.group != me.group
                    && reply.verdict != Verdict::Refused(Reason::Overloaded) =>
            {
                CallError::Unreachable(NO_SUCH_GROUP.to_owned())
            }
            Ok(reply) => {
                self.mail.send(Mail::Input(group, Input::Reply(reply)));
                return;
            }
            Err(error) => error.masked(),
        };

        if request.is_heartbeat() {
            self.gauges.count_failed(&error);
        }
        let input = Input::CallFailed { id: request.id, to: to.clone(), error };
        self.mail.send(Mail::Input(group, input));
    }

    fn resend(&self, request: &Request, until: Time) {
        self.mail.send(Mail::Undelivered { group: self.group, request: request.clone(), until });
    }
}

/// Reports the call as failed if it is dropped unsettled, as in a panic of the transport.
struct PendingCall {
    route: Arc<ReplyRoute>,
    request: Option<Request>,
}

impl PendingCall {
    fn settle(mut self, outcome: Result<Reply, CallError>) {
        if let Some(request) = self.request.take() {
            self.route.complete(&request, outcome);
        }
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        if let Some(request) = &self.request {
            self.route.complete(request, Err(CallError::Closed));
        }
    }
}

fn describe_stray(me: &Identity, who: &Identity) -> String {
    if who.cluster == me.cluster {
        format!("answered by {}", who.node)
    } else {
        format!("answered by {} of the cluster {:?}", who.node, who.cluster.as_str())
    }
}
