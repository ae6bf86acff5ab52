//! Outgoing requests: heartbeats at once, and every other in a short task of its own, so that a dead
//! peer delays no other.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio_util::sync::{CancellationToken, DropGuard};

use super::by_node::ByNode;
use super::mailbox::{Mail, MailSender};
use super::monitor::observers::{PendingContexts, context_max};
use crate::clock::Clock;
use crate::config::Timing;
use crate::event::Ballot;
use crate::message::{CallError, Identity, Reason, Reply, Request, RequestBody, Verdict};
use crate::node::Input;
use crate::observer::condition::NO_SUCH_GROUP;
use crate::observer::{Gauges, PeerCause};
use crate::transport::{AnyTransport, HeartbeatSender, PendingHeartbeat};
use crate::types::{NodeId, Time, TraceContext};

/// How many calls of one group to one peer may be under way; three heartbeats and a few votes are
/// usual.
const OUTSTANDING_MAX: usize = 32;
/// While so many groups wait for a first answer of a voter, no further campaign begins: they have one
/// within some milliseconds.
const UNANSWERED_MAX: usize = 128;
/// How much longer a question to a voter is listened for than its answer is of use: how far a member
/// is tells more than that it is silent.
const LATE_REPLY_FACTOR: u32 = 4;
/// How long a call may outlast its deadline before it counts as timed out, whatever the transport
/// does.
const GRACE: Duration = Duration::from_millis(20);

/// Sends requests and brings their answers back as inputs.
pub(super) struct Calls {
    transport: Arc<dyn AnyTransport>,
    mail: MailSender,
    clock: Clock,
    /// For each group and peer a token that every call under way holds: its reference count is
    /// their number.
    tokens: Vec<ByNode<Arc<()>>>,
    /// For each group its question to the voters, while calls carry it.
    polls: Vec<Weak<Poll>>,
    /// Held by each of those that is unanswered.
    unanswered: Arc<()>,
    /// For each group its newest resignation: every call that carries it holds the guard, and the
    /// last one cancels the token.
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
        Calls { transport, mail, clock, tokens, polls, unanswered: Arc::default(), resignations }
    }

    /// Whether so many questions are unanswered that further campaigns had better wait.
    pub(super) fn is_saturated(&self) -> bool {
        Arc::strong_count(&self.unanswered) > UNANSWERED_MAX
    }

    /// Sends a request, once its trace contexts are known if it has any.
    pub(super) fn send(
        &mut self,
        route: &Arc<ReplyRoute>,
        request: Request,
        contexts: Option<PendingContexts>,
        now: Time,
        timing: &Timing,
    ) {
        let (is_heartbeat, deadline) = (request.is_heartbeat(), deadline(&request.body, timing));
        if is_heartbeat && contexts.is_none() {
            // A transport may be the user's: a panic has the heartbeat sent again, as does one that
            // knows no such heartbeats.
            let heartbeat = PendingHeartbeat::new(request, now + deadline, route.clone());
            let send = || self.transport.send_heartbeat(heartbeat, deadline);
            let _ = catch_unwind(AssertUnwindSafe(send));
        } else {
            let contexts = contexts.map(|contexts| (contexts, context_max(is_heartbeat, timing)));
            self.call(route, request, contexts, deadline);
        }
    }

    /// Sends a heartbeat as a call of its own, unless its time is over: its sender may have stepped
    /// down since, and be silent (V5).
    pub(super) fn resend(&mut self, route: &Arc<ReplyRoute>, request: Request, until: Time) {
        match until.since(self.clock.now()) {
            Duration::ZERO => route.hear(&request, Err(CallError::Timeout)),
            deadline => self.call(route, request, None, deadline),
        }
    }

    /// Sends a request in a task of its own, once its trace contexts are known if it has any: it
    /// waits for them for at most so long.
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
        let resignation_guard = ends_leadership.then(|| self.resignation_guard(group));
        let poll = Ballot::of(request.body.kind()).map(|_| self.poll(group));
        let (transport, clock) = (self.transport.clone(), self.clock.clone());
        let timer = matches!(request.body, RequestBody::PreVote { .. }).then(|| {
            let (mail, to, since) = (self.mail.clone(), request.to.clone(), self.clock.now());
            RoundTripTimer { mail, group, to, since }
        });
        self.clock.spawn(async move {
            let held = (token, resignation_guard);
            let mut context = TraceContext::NONE;
            if let Some((contexts, wait_max)) = contexts {
                let contexts = contexts.get(&clock, wait_max).await;
                context = contexts.request;
                if let RequestBody::AppendEntries { election, .. } = &mut request.body {
                    *election = contexts.election;
                }
            }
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
            if let Some(timer) = timer.filter(|_| is_late)
                && let Some(Ok(reply)) = clock.timeout(limit, call).await
            {
                timer.report(clock.now(), &reply);
            }
        });
    }

    /// Sends a request of the driver's own: the core sees neither its answer nor its failure.
    pub(super) fn probe(&mut self, group: usize, request: Request, timing: &Timing) {
        let Some(token) = self.token(group, &request.to) else { return };
        let deadline = deadline(&request.body, timing);
        let (transport, mail, clock) =
            (self.transport.clone(), self.mail.clone(), self.clock.clone());
        let poll = self.poll(group);
        self.clock.spawn(async move {
            let _token = token;
            let (asked, me) = (request.to.clone(), request.from.clone());
            let call = transport.call(request, TraceContext::NONE, deadline);
            let Some(Ok(reply)) = clock.timeout(deadline + GRACE, call).await else { return };
            poll.mark_answered();
            mail.send(match PeerCause::of_stranger(&me, &asked, &reply.from) {
                Some(_) => Mail::Stray { group, asked, who: reply.from },
                None => Mail::ProbeReply(group, Box::new(reply)),
            });
        });
    }

    fn poll(&mut self, group: usize) -> Arc<Poll> {
        let poll = self.polls[group].upgrade().unwrap_or_default();
        self.polls[group] = Arc::downgrade(&poll);
        *poll.lock() = Some(self.unanswered.clone());
        poll
    }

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

    /// A token that is cancelled once every member has answered the group's resignation, or cannot
    /// any more. `None` if none is on its way.
    pub(super) fn resignation(&self, group: usize) -> Option<CancellationToken> {
        let (token, guard) = self.resignations.get(group)?;
        (guard.strong_count() > 0).then(|| token.clone())
    }

    /// Gives the transport the address of a node. The transport may be the user's: a panic refuses
    /// the address, and the election goes on.
    pub(super) fn reach(&self, node: &NodeId, address: &str) -> Result<(), String> {
        match catch_unwind(AssertUnwindSafe(|| self.transport.reach(node, address))) {
            Ok(reached) => reached.map_err(|error| error.to_string()),
            Err(_) => Err("the transport panicked".into()),
        }
    }

    /// Asks at that address; `None` if the transport cannot.
    pub(super) fn call_at(
        &self,
        address: String,
        request: Request,
        deadline: Duration,
    ) -> impl Future<Output = Option<Result<Reply, CallError>>> + Send + use<> {
        let (transport, clock) = (self.transport.clone(), self.clock.clone());
        async move {
            let call = transport.call_at(&address, request, deadline);
            clock.timeout(deadline + GRACE, call).await.unwrap_or(Some(Err(CallError::Timeout)))
        }
    }

    /// Has the transport forget a node. Returns `false` if it panicked.
    pub(super) fn forget(&self, node: &NodeId) -> bool {
        catch_unwind(AssertUnwindSafe(|| self.transport.forget(node))).is_ok()
    }

    /// Waits until every call has ended, at most for `limit`, so that the last `Resign` arrives.
    pub(super) async fn finish(&self, limit: Duration) {
        let until = self.clock.now() + limit;
        let busy = || {
            self.tokens.iter().flat_map(ByNode::values).any(|token| Arc::strong_count(token) > 1)
        };
        while busy() && self.clock.now() < until {
            self.clock.sleep(Duration::from_millis(1)).await;
        }
    }

    fn token(&mut self, group: usize, to: &NodeId) -> Option<Arc<()>> {
        let peers = self.tokens.get_mut(group)?;
        if peers.get(to).is_none() {
            peers.insert(to, Arc::default());
        }
        peers.get(to).filter(|token| Arc::strong_count(token) <= OUTSTANDING_MAX).cloned()
    }
}

/// How long an answer is of use.
fn deadline(body: &RequestBody, timing: &Timing) -> Duration {
    match body {
        // The answer to a request that carries a record waits for the disk.
        RequestBody::AppendEntries { record: None, .. } => {
            // Under a long promise, lost heartbeats and their repeats would reach `OUTSTANDING_MAX`,
            // and no new one could leave when the network is back.
            timing.promise.min((timing.heartbeat * 6).max(timing.round_timeout()))
        }
        _ => timing.election_timeout_min,
    }
}

/// What a group asks its voters. It counts until one has answered or all calls have ended, so that a
/// silent member holds up nobody.
#[derive(Default)]
struct Poll(Mutex<Option<Arc<()>>>);

impl Poll {
    fn mark_answered(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<()>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Measures how far a voter is, by a question whose answer waits for no disk.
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
            let (group, to) = (self.group, self.to.clone());
            self.mail.send(Mail::Distance { group, to, round_trip });
        }
    }
}

/// Brings what becomes of the requests of one group back to it.
#[derive(Debug)]
pub(super) struct ReplyRoute {
    pub(super) mail: MailSender,
    pub(super) group: usize,
    /// Counts the heartbeats that fail.
    pub(super) gauges: Arc<Gauges>,
}

impl HeartbeatSender for ReplyRoute {
    fn hear(&self, request: &Request, outcome: Result<Reply, CallError>) {
        let (group, me, to) = (self.group, &request.from, &request.to);
        let error = match outcome {
            // The core judges a cluster hash that differs: its own may be the older one.
            Ok(reply) if reply.from.node != *to || reply.from.cluster != me.cluster => {
                let error = CallError::Unreachable(describe_stray(me, &reply.from));
                self.mail.send(Mail::Stray { group, asked: to.clone(), who: reply.from });
                error
            }
            // Another group answers for one that is not there.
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
            Err(error) => error,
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

/// Reports the failure of a call when it is dropped, a panic of the transport included.
struct PendingCall {
    route: Arc<ReplyRoute>,
    /// `None` once it is settled.
    request: Option<Request>,
}

impl PendingCall {
    fn settle(mut self, outcome: Result<Reply, CallError>) {
        if let Some(request) = self.request.take() {
            self.route.hear(&request, outcome);
        }
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        if let Some(request) = &self.request {
            self.route.hear(request, Err(CallError::Closed));
        }
    }
}

/// Describes the node that answered in place of the one that was asked.
fn describe_stray(me: &Identity, who: &Identity) -> String {
    match who.cluster == me.cluster {
        true => format!("answered by {}", who.node),
        false => format!("answered by {} of the cluster {:?}", who.node, who.cluster.as_str()),
    }
}
