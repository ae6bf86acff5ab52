//! The queues from a transport to the driver. Members' requests, non-members' requests and
//! connection events each have their own queue, or lane, so that a flood in one does not block the
//! others.
//!
//! Without authentication, a client can claim a member's name and share that member's quota: at
//! most [`PER_MEMBER_MAX`] requests may be queued under one name.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{mpsc, watch};

use super::{AddressRule, AdminService, HandleError, Health, HealthCell, HealthWatch};
use crate::host::clock::Clock;
use crate::host::debug::debug_in_one_line;
use crate::host::sync::{Arc, OnceLock};
use crate::observe::gauges::{DriverGauges, Traffic};
use crate::raft::message::{Reply, Request};
use crate::raft::node::Input;
use crate::raft::types::{NodeId, TraceContext};

mod admission;
mod responder;

pub(crate) use admission::Admission;
use admission::Lane;
#[cfg(feature = "grpc")]
pub(in crate::net::transport) use admission::{RateLimit, UnheardCaller};
#[cfg(feature = "grpc")]
pub(in crate::net::transport) use responder::NumberedReply;
pub(crate) use responder::Responder;

/// The capacity of the members' lane and of the connection events' lane. When they are full,
/// requests are refused and events wait.
pub(super) const CAPACITY: usize = 4096;
/// The maximum queued requests under one member's name, for all groups together.
const PER_MEMBER_MAX: usize = 1024;
const NON_MEMBER_CAPACITY: usize = 64;

/// The handle through which a transport delivers requests and connection events to a member. An
/// application that runs its own server can use it too.
#[derive(Clone)]
pub struct Inbox {
    members: mpsc::Sender<InboundRequest>,
    non_members: mpsc::Sender<InboundRequest>,
    /// Connections that were made or lost, as inputs of the core.
    connections: mpsc::Sender<Input>,
    admission: Arc<Admission>,
    health: Arc<HealthCell>,
    handler: Arc<HandlerSlot>,
    /// This member was added or moved, so that its peers' configured lists may lack its address.
    has_moved: Arc<AtomicBool>,
    /// For each peer, how often the driver has asked for a new connection to it.
    redials: Arc<watch::Sender<BTreeMap<NodeId, u64>>>,
    setup: Arc<CustomSetup>,
    /// An unauthenticated sender has been logged.
    has_warned: Arc<AtomicBool>,
}

debug_in_one_line!(Inbox);

/// Holds the handler of probes, status requests and admin commands, once it is set.
#[derive(Default)]
struct HandlerSlot(OnceLock<Box<dyn AdminService>>);

impl fmt::Debug for HandlerSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HandlerSlot").field(&self.0.get().is_some()).finish()
    }
}

/// A request on its way to the driver. Dropped unanswered, it ends the call without a reply.
#[derive(Debug)]
pub(crate) struct InboundRequest {
    pub(crate) request: Request,
    /// The sender's trace context, or [`TraceContext::NONE`] if the request is not traced.
    pub(crate) context: TraceContext,
    /// The sender, if the transport has authenticated it.
    pub(crate) peer: Option<NodeId>,
    pub(crate) reply: Responder,
}

/// The driver's end of an [`Inbox`].
#[derive(Debug)]
pub(crate) struct Arrivals {
    pub(crate) members: mpsc::Receiver<InboundRequest>,
    pub(crate) non_members: mpsc::Receiver<InboundRequest>,
    pub(crate) connections: mpsc::Receiver<Input>,
}

impl Inbox {
    pub(crate) fn of_driver(clock: Clock) -> (Inbox, Arrivals) {
        let (members, from_members) = mpsc::channel(CAPACITY);
        let (non_members, from_non_members) = mpsc::channel(NON_MEMBER_CAPACITY);
        let (connections, changes) = mpsc::channel(CAPACITY);

        let admission = Arc::new(Admission::with_clock(clock.clone()));
        let health = Arc::new(HealthCell::with_clock(clock));
        let arrivals =
            Arrivals { members: from_members, non_members: from_non_members, connections: changes };
        let inbox = Inbox {
            members,
            non_members,
            connections,
            admission,
            health,
            handler: Arc::default(),
            has_moved: Arc::default(),
            redials: Arc::default(),
            setup: Arc::default(),
            has_warned: Arc::default(),
        };
        (inbox, arrivals)
    }

    /// An inbox without a driver. Members and non-members share a lane.
    pub(super) fn without_driver() -> (Inbox, mpsc::Receiver<InboundRequest>, mpsc::Receiver<Input>)
    {
        let (mut inbox, arrivals) = Inbox::of_driver(Clock::default());
        inbox.non_members = inbox.members.clone();
        (inbox, arrivals.members, arrivals.connections)
    }

    pub(super) fn with_setup(self, setup: Arc<CustomSetup>) -> Inbox {
        Inbox { setup, ..self }
    }

    pub(super) fn setup(&self) -> &CustomSetup {
        &self.setup
    }

    /// Whether the member's driver exists. It ends after its transport, or with its runtime.
    pub(super) fn is_open(&self) -> bool {
        !self.connections.is_closed()
    }

    /// Returns the counters to which a transport adds the bytes that it sends and receives.
    #[must_use]
    pub fn traffic(&self) -> &Arc<Traffic> {
        self.admission.traffic()
    }

    /// Watches the health and the readiness of the member behind this inbox, for a transport that
    /// answers probes.
    #[must_use]
    pub fn health(&self) -> HealthWatch {
        HealthWatch::new(&self.health)
    }

    /// Sets the handler of probes, status requests and admin commands. Only the first call counts.
    pub(crate) fn set_admin_service(&self, admin_service: impl AdminService) {
        let _ = self.handler.0.set(Box::new(admin_service));
    }

    #[cfg(feature = "grpc")]
    pub(in crate::net::transport) fn admin_service(&self) -> Option<&dyn AdminService> {
        self.handler.0.get().map(|admin_service| &**admin_service)
    }

    /// The cell to which the driver reports health and readiness.
    pub(crate) fn condition(&self) -> &Arc<HealthCell> {
        &self.health
    }

    pub(crate) fn admission(&self) -> &Admission {
        &self.admission
    }

    pub(crate) fn driver_gauges(&self) -> &Arc<DriverGauges> {
        self.admission.driver_gauges()
    }

    /// Delivers a request to the member, and waits for its reply. `peer` is the sender, if the
    /// transport has authenticated it. `None` is logged once, unless the builder has `insecure`.
    ///
    /// Requests for another cluster, group or node get an immediate refusal as their reply. One per
    /// second and sender is passed on instead, so that this member can report the mismatch.
    /// Requests of non-members queue behind those of members, and beyond a few dozen per second are
    /// refused as [`Reason::Overloaded`].
    ///
    /// [`Reason::Overloaded`]: crate::message::Reason::Overloaded
    ///
    /// # Errors
    /// [`HandleError`] if the request was not accepted, or will never be answered.
    ///
    /// # Cancel safety
    /// Not cancel safe: if the future is dropped, the request may still take effect, and its reply
    /// is lost. The sender treats that like any lost reply.
    pub async fn handle(
        &self,
        request: Request,
        context: TraceContext,
        peer: Option<NodeId>,
    ) -> Result<Reply, HandleError> {
        if peer.is_none() && self.setup.needs_authentication {
            self.warn_of_unauthenticated("accepted");
        }
        self.deliver(request, context, peer).await
    }

    /// Like [`Inbox::handle`], for a built-in transport, which applies its own rule on authentication.
    pub(super) async fn deliver(
        &self,
        request: Request,
        context: TraceContext,
        peer: Option<NodeId>,
    ) -> Result<Reply, HandleError> {
        let (reply, answer) = Responder::oneshot();
        self.enqueue(request, context, peer, reply);
        answer.await
    }

    pub(super) fn warn_of_unauthenticated(&self, treatment: &'static str) {
        if self.has_warned.swap(true, Ordering::Relaxed) {
            return;
        }

        crate::host::logging::defer(move || {
            tracing::warn!(
                target: "hustings::transport",
                "{treatment} a request whose sender the transport has not authenticated, with which \
                 anyone could vote or depose the leader. Pass the authenticated member's name, or \
                 write .insecure() where only members reach the transport"
            );
        });
    }

    pub(crate) fn set_moved(&self, has_moved: bool) {
        self.has_moved.store(has_moved, Ordering::Relaxed);
    }

    #[cfg(feature = "grpc")]
    pub(super) fn has_moved(&self) -> bool {
        self.has_moved.load(Ordering::Relaxed)
    }

    /// Queues or refuses a request without waiting. The outcome goes to `reply`.
    pub(super) fn enqueue(
        &self,
        request: Request,
        context: TraceContext,
        peer: Option<NodeId>,
        reply: Responder,
    ) {
        let lane = self.admission.lane(&request, peer.as_ref());
        let queue = match &lane {
            Lane::Member(queued) => {
                if !queued.try_acquire(PER_MEMBER_MAX) {
                    return reply.send(Err(self.rejected(HandleError::Overloaded)));
                }
                &self.members
            }
            Lane::Unknown => &self.members,
            Lane::NonMember => &self.non_members,
            // In a shutdown the groups stop one by one, which is no misconfiguration.
            Lane::NoSuchGroup(_) if self.health().current() == Health::Stopping => {
                return reply.send(Err(HandleError::Stopped));
            }
            Lane::NoSuchGroup(refusal) => return reply.send(Ok(Reply::clone(refusal))),
            Lane::Refused(refusal) => {
                self.admission.driver_gauges().count_turned_away();
                return reply.send(Ok(Reply::clone(refusal)));
            }
        };

        let error = match queue.try_reserve() {
            Ok(permit) => {
                return permit.send(InboundRequest { request, context, peer, reply });
            }
            Err(mpsc::error::TrySendError::Full(())) => self.rejected(HandleError::Overloaded),
            Err(mpsc::error::TrySendError::Closed(())) => HandleError::Stopped,
        };

        // The request was not queued after all, so it must not count against its sender.
        if let Lane::Member(queued) = &lane {
            queued.release();
        }
        reply.send(Err(error));
    }

    /// Counts a request that is turned away, and returns `error`.
    fn rejected(&self, error: HandleError) -> HandleError {
        self.admission.driver_gauges().count_turned_away();
        error
    }

    /// Reports that the transport's outbound connection to `peer` is established.
    ///
    /// # Cancel safety
    /// Cancel safe: a call that is dropped before it returns reports nothing.
    pub async fn peer_connected(&self, peer: NodeId) {
        let _ = self.connections.send(Input::PeerConnected(peer)).await;
    }

    /// Asks for a new connection to `peer`, because a process without that member's vote has
    /// answered. Only the built-in transport reacts, even if an application has wrapped it.
    pub(crate) fn request_redial(&self, peer: &NodeId) {
        self.redials.send_modify(|counts| *counts.entry(peer.clone()).or_default() += 1);
    }

    /// Waits for the next [`Inbox::request_redial`] for `peer`.
    #[cfg(feature = "grpc")]
    pub(in crate::net::transport) async fn until_redial(&self, peer: &NodeId) {
        let mut redials = self.redials.subscribe();
        let before = redials.borrow().get(peer).copied();
        // This cannot fail, since `self` holds the sender.
        let _ = redials.wait_for(|counts| counts.get(peer).copied() != before).await;
    }

    /// Reports that the transport's established outbound connection to `peer` has ended.
    ///
    /// # Cancel safety
    /// Cancel safe: a call that is dropped before it returns reports nothing.
    pub async fn peer_closed(&self, peer: NodeId) {
        let _ = self.connections.send(Input::PeerClosed(peer)).await;
    }

    /// Reports that the immediate reconnect after [`Inbox::peer_closed`] failed. `refused` is
    /// whether the connection was refused, as opposed to any other failure.
    ///
    /// # Cancel safety
    /// Cancel safe: a call that is dropped before it returns reports nothing.
    pub async fn peer_lost(&self, peer: NodeId, refused: bool) {
        let _ = self.connections.send(Input::PeerLost { peer, refused }).await;
    }

    /// Reports a connection event without waiting. Drops it if the lane is full.
    pub(crate) fn report(&self, connection: Input) {
        let _ = self.connections.try_send(connection);
    }
}

/// The builder's settings that a custom transport finds in its inbox.
#[derive(Debug, Default)]
pub(crate) struct CustomSetup {
    /// Whether the transport must authenticate senders.
    pub(crate) needs_authentication: bool,
    /// The configured addresses. `rule` gives those of other nodes.
    pub(crate) listed: BTreeMap<NodeId, Arc<str>>,
    pub(crate) rule: Option<AddressRule>,
}

impl CustomSetup {
    pub(super) fn address_of(&self, node: &NodeId) -> Option<String> {
        let listed = self.listed.get(node).map(ToString::to_string);
        listed.or_else(|| self.rule.as_ref()?.address_of(node))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::raft::config::Config;
    use crate::raft::message::{Identity, RequestBody, RequestId, Verdict};
    use crate::raft::record::HardState;
    use crate::raft::types::GroupId;
    use crate::raft::types::{ClusterId, DiskId, StartId, Term};

    fn identity(cluster: &str, node: &str) -> Arc<Identity> {
        let name = |name| NodeId::new(name).expect("a name");
        let config =
            Config::new(ClusterId::new(cluster).expect("a name"), name(node), vec![name(node)]);
        Arc::new(Identity::of(
            &config,
            &HardState::new(DiskId(1), config.timing.promise_max),
            StartId(1),
        ))
    }

    fn request(cluster: &str, from: &str, to: &str) -> Request {
        Request::new(
            identity(cluster, from),
            NodeId::new(to).expect("a name"),
            RequestId(1),
            Term(1),
            RequestBody::PreVote { last: None },
        )
    }

    fn inbox() -> (Inbox, Arrivals) {
        let (inbox, arrivals) = Inbox::of_driver(Clock::default());
        let me = identity("test", "a");
        inbox.admission().add_group(&me);
        let members = ["a", "b"].map(|name| NodeId::new(name).expect("a name"));
        inbox.admission().set_members(&me.group, members.iter());
        (inbox, arrivals)
    }

    /// Returns the immediate result of a request; `None` if it was queued.
    fn try_handle(inbox: &Inbox, request: Request) -> Option<Result<Reply, HandleError>> {
        let call = std::pin::pin!(inbox.handle(request, TraceContext::NONE, None));
        let mut call = std::pin::pin!(tokio::task::unconstrained(call));
        match call.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop())) {
            std::task::Poll::Ready(answer) => Some(answer),
            std::task::Poll::Pending => None,
        }
    }

    #[test]
    fn a_full_lane_does_not_block_the_others() {
        let (inbox, mut arrivals) = inbox();
        for _ in 0..1000 {
            try_handle(&inbox, request("test", "x", "a"));
        }
        assert!((1..100).contains(&arrivals.non_members.len()), "{}", arrivals.non_members.len());
        for _ in 0..2 * PER_MEMBER_MAX {
            try_handle(&inbox, request("test", "b", "a"));
        }
        assert_eq!(arrivals.members.len(), PER_MEMBER_MAX, "one name cannot fill the lane");
        inbox.report(Input::PeerClosed(NodeId::new("b").expect("a name")));
        assert!(arrivals.connections.try_recv().is_ok());
        // A request that was taken makes room for the next under that name.
        let taken = arrivals.members.try_recv().expect("it waits");
        inbox.admission().release(&taken.request.from.node);
        assert!(try_handle(&inbox, request("test", "b", "a")).is_none());
        assert_eq!(
            try_handle(&inbox, request("test", "b", "a")),
            Some(Err(HandleError::Overloaded))
        );
    }

    /// The port stays open for a moment after the last group has left.
    #[test]
    fn a_member_that_shuts_down_does_not_answer_wrong_cluster() {
        let (inbox, arrivals) = inbox();
        inbox.admission().remove_group(&identity("test", "a").group);
        drop(arrivals);
        for _ in 0..3 {
            assert_eq!(
                try_handle(&inbox, request("test", "b", "a")),
                Some(Err(HandleError::Stopped))
            );
        }
        assert_eq!(inbox.driver_gauges().turned_away(), 0);
    }

    #[test]
    fn a_group_that_stops_first_in_a_shutdown_is_not_reported_as_unknown() {
        let (inbox, _arrivals) = inbox();
        let me = identity("test", "a");
        let other = Identity { group: GroupId::new("other").expect("a name"), ..(*me).clone() };
        let asked = request("test", "b", "a");
        inbox.admission().add_group(&other);
        inbox.admission().set_members(&other.group, [&asked.from.node].into_iter());

        inbox.admission().remove_group(&me.group);
        assert_matches!(try_handle(&inbox, asked.clone()), Some(Ok(_)));

        inbox.condition().worsen(Health::Stopping);
        assert_eq!(try_handle(&inbox, asked), Some(Err(HandleError::Stopped)));
    }

    #[test]
    fn a_request_waits_while_its_group_may_still_be_registered() {
        let (inbox, arrivals) = inbox();
        let mut asked = request("test", "b", "a");
        Arc::make_mut(&mut asked.from).group = GroupId::new("later").expect("a name");

        inbox.admission().set_starting(true);

        assert_eq!(try_handle(&inbox, asked), None);
        assert_eq!(arrivals.members.len(), 1);
    }

    /// A few reach the core, which reports them; the rest are refused here, and counted.
    #[test]
    fn foreign_requests_are_refused_and_counted() {
        for foreign in [request("other", "b", "a"), request("test", "b", "c")] {
            let (inbox, arrivals) = inbox();
            let answers: Vec<_> =
                (0..1000).filter_map(|_| try_handle(&inbox, foreign.clone())).collect();
            assert!(answers.len() > 990, "{}", answers.len());
            assert!(!arrivals.non_members.is_empty() && arrivals.members.is_empty());
            for answer in &answers {
                let reply = answer.as_ref().expect("an answer");
                assert_eq!(
                    reply.verdict,
                    Verdict::Refused(crate::raft::message::Reason::WrongCluster)
                );
                assert_eq!(
                    (reply.to.node.as_str(), reply.from.cluster_hash.0, reply.from.timing),
                    ("b", 0, 0)
                );
            }
            assert_eq!(inbox.driver_gauges().turned_away(), answers.len() as u64);
        }
    }
}
