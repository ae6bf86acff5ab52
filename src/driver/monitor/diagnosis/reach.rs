//! Which members answer this node, how fast, and which are lost.

use std::time::Duration;

use super::contacts::Contacts;
use crate::driver::monitor::members::members;
use crate::event::Role;
use crate::message::{Reply, Request, RequestId};
use crate::node::Node;
use crate::observer::report::ALIVE_INTERVAL;
use crate::observer::{PeerCause, PeerContact, ReportKind};
use crate::types::{NodeId, Time, whole_millis};

/// How many round trips to a peer are measured between two signs of life.
pub(super) const ROUND_TRIPS_MAX: u32 = 9;
/// How many losses of one peer are reported in a burst, and how often one is reported after that.
const LOSSES_BURST: u32 = 10;
const LOSSES_EVERY: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Reach {
    /// The other members.
    peers: Vec<Peer>,
    /// The leader that this node follows.
    leader: Option<NodeId>,
    /// When this node last woke from a stall: it knows nothing of the time before.
    woke: Time,
    /// A peer may have been lost or regained since the last review.
    is_stale: bool,
}

#[derive(Debug)]
struct Peer {
    node: NodeId,
    votes: bool,
    heard: Option<Time>,
    /// When the oldest request left that came after its last answer.
    asked: Option<Time>,
    /// Why the newest attempt failed, and when, if that needs no waiting for a timeout.
    failure: Option<(PeerCause, Time)>,
    /// The cause of its loss, until it answers or this node follows a leader.
    lost: Option<PeerCause>,
    /// The code of the cause that was reported, until the peer is reported as regained. Empty once
    /// this node has followed a leader: the next loss is then a new one.
    reported: Option<&'static str>,
    /// When a whole burst of losses may be reported again.
    rested: Time,
    /// The heartbeat whose round trip is being measured.
    timed: Option<(RequestId, Time)>,
    round_trips_us: Vec<u32>,
}

impl Reach {
    pub(super) fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Records the outcome of an attempt.
    pub(super) fn record(&mut self, now: Time, node: &NodeId, cause: &PeerCause) {
        let Some(peer) = self.peers.iter_mut().find(|peer| peer.node == *node) else { return };
        match cause {
            PeerCause::Answers => {
                self.is_stale |= peer.reported.is_some();
                (peer.heard, peer.asked, peer.failure, peer.lost) = (Some(now), None, None, None);
            }
            PeerCause::Untried => {}
            // These come between the attempts that show a precise cause, and after a stall of this
            // node. They count once the peer has been silent for an election timeout.
            PeerCause::Silent | PeerCause::Closed | PeerCause::Unreachable(_) => {
                peer.failure.take_if(|(_, at)| now.since(*at) >= ALIVE_INTERVAL);
                self.is_stale = true;
            }
            _ => (peer.failure, self.is_stale) = (Some((cause.clone(), now)), true),
        }
    }

    /// Records a request of the leader that this node follows.
    pub(super) fn record_call(&mut self, now: Time, from: &NodeId) {
        if self.leader.as_ref() == Some(from) {
            self.record(now, from, &PeerCause::Answers);
        }
    }

    /// Records requests that leave. `is_timed`: measures the round trips of the heartbeats among them.
    pub(super) fn record_requests(&mut self, now: Time, requests: &[Request], is_timed: bool) {
        for request in requests {
            let Some(peer) = self.peer(&request.to) else { continue };
            let was_asked = peer.asked.is_some();
            peer.asked.get_or_insert(now);
            if is_timed && request.is_heartbeat() {
                peer.timed = Some((request.id, now));
            }
            self.is_stale |= was_asked;
        }
    }

    /// Measures the round trip, if this answers the heartbeat that is being timed.
    pub(super) fn record_reply(&mut self, now: Time, reply: &Reply) {
        let Some(peer) = self.peer(&reply.from.node) else { return };
        if let Some((_, sent)) = peer.timed.take_if(|(id, _)| *id == reply.id) {
            peer.measure(now.since(sent).saturating_sub(reply.processing_time));
        }
    }

    pub(super) fn record_round_trip(&mut self, node: &NodeId, round_trip: Duration) {
        if let Some(peer) = self.peer(node) {
            peer.measure(round_trip);
        }
    }

    /// This node has stalled: its peers may have answered in time.
    pub(super) fn record_stall(&mut self, now: Time) {
        self.woke = now;
        for peer in &mut self.peers {
            (peer.asked, peer.timed) = (None, None);
            peer.round_trips_us.clear();
        }
    }

    /// After a step with events: follows the members and the leader.
    pub(super) fn record_step(&mut self, now: Time, node: &Node) {
        let me = &node.config().node;
        self.peers.retain(|peer| members(node).any(|(name, _)| *name == peer.node));
        for (name, votes) in members(node).filter(|(name, _)| *name != me) {
            if let Some(peer) = self.peer(name) {
                peer.votes = votes;
            } else {
                self.peers.reserve_exact(1);
                self.peers.push(Peer::new(name.clone(), votes));
            }
        }
        let leader = node.leader().filter(|leader| *leader != me);
        if self.leader.as_ref() != leader {
            self.leader = leader.cloned();
            leader.inspect(|leader| self.record_call(now, leader));
        }
        self.is_stale = true;
    }

    /// The peers that were lost or regained since the last review.
    pub(super) fn review(&mut self, now: Time, node: &Node, known: &Contacts) -> Vec<ReportKind> {
        self.is_stale = false;
        let mut news = Vec::new();
        for peer in &mut self.peers {
            if let Some(leader) = &self.leader {
                // A follower has no reason to call anybody.
                (peer.asked, peer.failure, peer.lost) = (None, None, None);
                if *leader != peer.node {
                    peer.reported = peer.reported.map(|_| "");
                    continue;
                }
            }
            peer.judge(now, patience(node), known);
            news.extend(peer.news(now));
        }
        news
    }

    /// The contacts for a sign of life. Begins the next measurement of round trips.
    pub(super) fn take_contacts(&mut self, now: Time, node: &Node) -> Vec<PeerContact> {
        let (leads, patience) = (node.role() == Role::Leader, patience(node));
        let is_leader = |peer: &Peer| self.leader.as_ref() == Some(&peer.node);
        let cause = |peer: &Peer| {
            let is_heard = |within| peer.heard.is_some_and(|heard| now.since(heard) < within);
            match (&peer.lost, &self.leader) {
                (Some(cause), _) => cause.clone(),
                (None, Some(_)) if !is_leader(peer) => PeerCause::Untried,
                _ if is_heard(patience) => PeerCause::Answers,
                _ if peer.heard < Some(self.woke) => PeerCause::Untried,
                (None, Some(_)) => PeerCause::Silent,
                // Without a leader, attempts are an election timeout or more apart.
                _ if !leads && peer.asked.is_none() && is_heard(patience * 4) => PeerCause::Answers,
                _ => PeerCause::Untried,
            }
        };
        let mut contacts = Vec::with_capacity(self.peers.len());
        for peer in self.peers.iter_mut().filter(|peer| leads || peer.votes || is_leader(peer)) {
            let (cause, round_trip) = (cause(peer), peer.take_median());
            let is_asked = self.leader.is_none() && cause != PeerCause::Untried;
            let round_trip = round_trip.filter(|_| is_asked);
            let at = if is_leader(peer) { 0 } else { contacts.len() };
            let (node, votes) = (peer.node.clone(), peer.votes);
            contacts.insert(at, PeerContact { node, votes, cause, round_trip });
        }
        // Its record may be older than the leader's membership.
        if let Some(leader) = &self.leader
            && !self.peers.iter().any(is_leader)
        {
            let (node, cause) = (leader.clone(), PeerCause::Answers);
            contacts.insert(0, PeerContact { node, votes: true, cause, round_trip: None });
        }
        contacts
    }

    fn peer(&mut self, node: &NodeId) -> Option<&mut Peer> {
        self.peers.iter_mut().find(|peer| peer.node == *node)
    }
}

impl Peer {
    fn new(node: NodeId, votes: bool) -> Peer {
        Peer {
            node,
            votes,
            heard: None,
            asked: None,
            failure: None,
            lost: None,
            reported: None,
            rested: Time::ZERO,
            timed: None,
            round_trips_us: Vec::new(),
        }
    }

    fn judge(&mut self, now: Time, timeout: Duration, known: &Contacts) {
        if let Some((cause, _)) = &self.failure {
            self.lost = Some(cause.clone());
        } else if self.asked.is_some_and(|asked| now.since(asked) >= timeout) {
            self.lost = Some(match known.state_of(&self.node).cause {
                cause @ (PeerCause::Far { .. } | PeerCause::Closed | PeerCause::Unreachable(_)) => {
                    cause
                }
                _ => PeerCause::Silent,
            });
        }
    }

    fn news(&mut self, now: Time) -> Option<ReportKind> {
        let Some(cause) = &self.lost else {
            // After a time as follower, a loss ends without an answer.
            self.reported.take_if(|_| self.heard == Some(now))?;
            return Some(ReportKind::PeerRegained { peer: self.node.clone() });
        };
        let is_known = self.reported.is_some_and(|code| is_alike(code, cause.code()));
        if is_known || self.rested.since(now) > LOSSES_EVERY * (LOSSES_BURST - 1) {
            return None;
        }
        (self.reported, self.rested) = (Some(cause.code()), self.rested.max(now) + LOSSES_EVERY);
        let silent_for = self.heard.map(|heard| whole_millis(now.since(heard)));
        Some(ReportKind::PeerLost { peer: self.node.clone(), cause: cause.clone(), silent_for })
    }

    fn measure(&mut self, round_trip: Duration) {
        if self.round_trips_us.len() >= ROUND_TRIPS_MAX as usize {
            self.round_trips_us.remove(0);
        }
        self.round_trips_us.push(u32::try_from(round_trip.as_micros()).unwrap_or(u32::MAX));
    }

    fn take_median(&mut self) -> Option<Duration> {
        self.round_trips_us.sort_unstable();
        let median = self.round_trips_us.get(self.round_trips_us.len() / 2).copied();
        self.round_trips_us.clear();
        median.map(|micros| Duration::from_micros(micros.into()))
    }
}

/// How long a peer may be silent: the election timeout. Not the shorter one of quick heartbeats, which
/// a busy machine exceeds without harm.
fn patience(node: &Node) -> Duration {
    node.timing().election_timeout_min.max(node.config().timing.election_timeout_min)
}

/// Whether two causes say the same. A transport that gives up a silent connection and tries another
/// alternates between the vague ones.
fn is_alike(one: &str, other: &str) -> bool {
    let is_vague = |code| matches!(code, "silent" | "connection_closed" | "unreachable");
    one == other || (is_vague(one) && is_vague(other))
}
