//! Counts heartbeats, detects gaps, and samples one round in many for the observers.
//!
//! Heartbeats are too frequent to report each, so all are counted in the `Gauges` (metrics), and
//! only a few become samples. Replies also serve to measure the followers' wall clocks.
//!
//! The driver calls `record_input` before a step of the core, and `record_output` after it.

use std::sync::Arc;
use std::time::Duration;

use crate::host::clock::Clock;
use crate::observe::gauges::{Gauges, PeerGauges};
use crate::observe::observer::{ClockOffset, HeartbeatSample, SampleKind};
use crate::raft::event::{CallId, Role};
use crate::raft::message::{Identity, Reply, ReplyBody, Request, RequestId};
use crate::raft::node::{Input, Node, Output};
use crate::raft::types::{NodeId, Term, Time, TraceContext};

/// A silence longer than this many heartbeat intervals is a gap.
const GAP: u32 = 2;

/// The most requests of one round that are sampled.
const SAMPLED_MAX: usize = 64;

/// The interval at which a follower sends its wall clock unasked: twice per lifetime of the
/// condition `clocks_differ`. Not in every reply, since a repeated reply is sent in a short form.
const SEND_CLOCK_EVERY: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub(crate) struct HeartbeatSampler {
    gauges: Arc<Gauges>,
    /// One in this many rounds is sampled.
    every: u64,
    leading: Option<Leading>,
    following: Option<Following>,
    /// The heartbeat that is the current step's input.
    inbound: Option<Inbound>,
    /// The unanswered requests of the latest sampled round, and when each was sent.
    sampled: Vec<(RequestId, Time)>,
    samples: Vec<HeartbeatSample>,
    /// When a reply must next carry the wall clock.
    clock_due: Time,
}

/// The rounds of heartbeats that this node has sent in its term.
#[derive(Debug)]
struct Leading {
    term: Term,
    rounds: u64,
    last_round: Time,
    /// The first request of the last round.
    first_request: Option<RequestId>,
    /// The longest gap that ended since the last round.
    gap: Option<Duration>,
}

/// The heartbeats that this node has accepted from one leader in one term.
#[derive(Debug)]
struct Following {
    leader: NodeId,
    term: Term,
    last: Time,
    received: u64,
    gauges: Arc<PeerGauges>,
}

#[derive(Debug)]
struct Inbound {
    call: CallId,
    id: RequestId,
    from: Arc<Identity>,
    term: Term,
    context: TraceContext,
}

/// A measurement of a follower's wall clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClockReading {
    pub(crate) offset: ClockOffset,
    /// Half of the round trip.
    error: Duration,
}

impl ClockReading {
    /// Whether the offset exceeds the round trip. A one-way delay also looks like an offset.
    pub(crate) fn is_significant(self) -> bool {
        self.offset.size() > 2 * self.error
    }
}

/// Returns the length above which a silence between heartbeats counts as a gap.
pub(crate) fn gap_min(node: &Node) -> Duration {
    node.timing().heartbeat * GAP
}

impl HeartbeatSampler {
    pub(crate) fn new(gauges: Arc<Gauges>, every: u64) -> HeartbeatSampler {
        HeartbeatSampler {
            gauges,
            every: every.max(1),
            leading: None,
            following: None,
            inbound: None,
            sampled: Vec::new(),
            samples: Vec::new(),
            clock_due: Time::ZERO,
        }
    }

    pub(crate) fn gauges(&self) -> &Arc<Gauges> {
        &self.gauges
    }

    pub(crate) fn is_sampled(&self, id: RequestId) -> bool {
        self.sampled.iter().any(|(sampled, _)| *sampled == id)
    }

    /// Returns whether this reply must carry the wall clock, even if it is not traced.
    pub(crate) fn take_clock_due(&mut self, now: Time) -> bool {
        let is_due = now >= self.clock_due;
        if is_due {
            self.clock_due = now + SEND_CLOCK_EVERY;
        }
        is_due
    }

    /// Records a heartbeat or its outcome, before the step. Returns a reply's clock reading.
    pub(crate) fn record_input(
        &mut self,
        now: Time,
        clock: &Clock,
        node: &Node,
        input: &Input,
    ) -> Option<ClockReading> {
        match input {
            Input::Request { call, request, context, .. } if request.is_heartbeat() => {
                self.gauges.count_received();
                self.inbound = Some(Inbound {
                    call: *call,
                    id: request.id,
                    from: request.from.clone(),
                    term: request.term,
                    context: *context,
                });
            }
            Input::Reply(reply) => return self.record_reply(now, clock, node, reply),
            Input::CallFailed { id, to, error } if self.take_sampled(*id).is_some() => {
                let kind = SampleKind::Failed { id: *id, to: to.clone(), error: error.clone() };
                self.report(now, node, kind);
            }
            _ => {}
        }
        None
    }

    /// Samples the reply if its request was sampled. Returns the follower's clock offset, if the
    /// reply carries its wall clock and the round trip is known.
    fn record_reply(
        &mut self,
        now: Time,
        clock: &Clock,
        node: &Node,
        reply: &Reply,
    ) -> Option<ClockReading> {
        let ReplyBody::Append { clock: peer_clock, .. } = reply.body else { return None };
        let sampled = self.take_sampled(reply.id);

        // The follower read its clock about half a round trip ago.
        let mut reading = None;
        if let Some(peer_clock) = peer_clock
            && let Some(sent) = sampled.or_else(|| self.sent_since(reply.id))
            && let Some(own) = clock.comparable_wall()
        {
            let one_way = now.since(sent).saturating_sub(reply.processing_time) / 2;
            let offset = ClockOffset::between(own, peer_clock + one_way);
            reading = Some(ClockReading { offset, error: one_way });
        }

        if let Some(sent) = sampled {
            let round_trip = now.since(sent);
            let kind = SampleKind::Answered {
                id: reply.id,
                from: reply.from.node.clone(),
                verdict: reply.verdict.clone(),
                processing_time: reply.processing_time,
                round_trip,
                clock_offset: reading.map(|reading| reading.offset),
            };
            self.report(now, node, kind);
        }
        reading
    }

    /// Records a follower's long silence, so that the next round is sampled.
    pub(crate) fn record_gap(&mut self, gap: Option<Duration>) {
        if let Some(leading) = &mut self.leading {
            leading.gap = leading.gap.max(gap);
        }
    }

    /// Returns when the latest round began, or `None` if the request `id` is of an older round.
    fn sent_since(&self, id: RequestId) -> Option<Time> {
        let leading = self.leading.as_ref()?;
        (id >= leading.first_request?).then_some(leading.last_round)
    }

    /// Updates the gauges and samples the heartbeats. Call before the step's messages are sent.
    pub(crate) fn record_output(&mut self, now: Time, node: &Node, out: &Output) {
        self.gauges.set_state(node.role(), node.term());
        self.record_leadership(node);
        self.gauges.set_idle(node.idle_since());
        if !out.events.is_empty() {
            self.gauges.peers().set_contact_max(node.timing().election_timeout_min);
        }

        if let Some(inbound) = self.inbound.take() {
            self.record_answer(now, node, &inbound, out);
        }

        if node.role() != Role::Leader {
            self.leading = None;
        } else if out.requests.iter().any(Request::is_heartbeat) {
            let sent = out.requests.iter().filter(|request| request.is_heartbeat()).count();
            self.gauges.count_sent(u64::try_from(sent).unwrap_or(u64::MAX));
            // Resent requests belong to the previous round.
            if node.heartbeats_sent_at() == Some(now) || self.leading.is_none() {
                self.record_round(now, node, &out.requests);
            }
        }
    }

    /// Publishes the end of the lease, and when the newest heartbeats with a quorum were sent.
    fn record_leadership(&self, node: &Node) {
        let contact = node.quorum_contact();
        let lease = node.lease();
        self.gauges.set_leadership(contact, lease.map(|lease| lease.end));
        if let Some(contact) = contact.filter(|contact| *contact != Time::ZERO) {
            self.gauges.set_leader_contact(contact);
        }
    }

    /// Counts a round. Samples the first of a term, the first after a gap, and one in `every`.
    fn record_round(&mut self, now: Time, node: &Node, requests: &[Request]) {
        let term = node.term();
        if self.leading.as_ref().is_none_or(|leading| leading.term != term) {
            self.leading =
                Some(Leading { term, rounds: 0, last_round: now, first_request: None, gap: None });
            self.following = None;
        }

        let Some(leading) = &mut self.leading else { return };
        let heartbeats = requests.iter().filter(|request| request.is_heartbeat());
        leading.first_request = heartbeats.clone().map(|request| request.id).min();

        // The gap is the longer of a follower's silence and this leader's own pause.
        let pause = now.since(leading.last_round);
        leading.last_round = now;
        let mut gap = leading.gap.take();
        if pause > gap_min(node) {
            gap = gap.max(Some(pause));
        }

        leading.rounds += 1;
        let number = leading.rounds;
        let is_sampled = number == 1 || gap.is_some() || number.is_multiple_of(self.every);
        if !is_sampled {
            return;
        }

        // Answers to a former sampled round would come too late.
        self.sampled.clear();
        self.report(now, node, SampleKind::Round { number, gap });
        for request in heartbeats.take(SAMPLED_MAX) {
            self.sampled.push((request.id, now));
            self.report(now, node, SampleKind::Sent { id: request.id, to: request.to.clone() });
        }
    }

    /// Counts a heartbeat that this node has accepted. Samples it by the same rule as a round, or
    /// because the leader traces it.
    fn record_answer(&mut self, now: Time, node: &Node, inbound: &Inbound, out: &Output) {
        let answer = out.replies.iter().find(|(call, _)| *call == inbound.call);
        let Some(verdict) = answer.map(|(_, reply)| reply.verdict.clone()) else { return };
        if !verdict.is_granted() {
            return;
        }

        let leader = &inbound.from.node;
        let term = inbound.term;
        self.following.take_if(|following| following.leader != *leader || following.term != term);
        let following = self.following.get_or_insert_with(|| Following {
            leader: leader.clone(),
            term,
            last: Time::ZERO,
            received: 0,
            gauges: self.gauges.peers().get(leader),
        });

        self.gauges.set_leader_contact(now);
        let last = std::mem::replace(&mut following.last, now);
        following.received += 1;
        let interval = if last == Time::ZERO { None } else { Some(now.since(last)) };
        let ends_gap = interval.is_some_and(|interval| interval > gap_min(node));
        if ends_gap {
            following.gauges.count_gap();
        }

        let due = following.received.is_multiple_of(self.every);
        if inbound.context.is_valid() || ends_gap || due || interval.is_none() {
            let kind = SampleKind::Received {
                from: leader.clone(),
                id: inbound.id,
                context: inbound.context,
                verdict,
                interval,
                ends_gap,
            };
            self.report(now, node, kind);
        }
    }

    pub(crate) fn take_samples(&mut self) -> impl Iterator<Item = HeartbeatSample> + use<> {
        std::mem::take(&mut self.samples).into_iter()
    }

    /// If the request was sampled, forgets it and returns when it was sent.
    fn take_sampled(&mut self, id: RequestId) -> Option<Time> {
        let at = self.sampled.iter().position(|(sampled, _)| *sampled == id)?;
        Some(self.sampled.swap_remove(at).1)
    }

    fn report(&mut self, at: Time, node: &Node, kind: SampleKind) {
        self.samples.push(HeartbeatSample {
            at,
            who: node.identity().clone(),
            term: node.term(),
            kind,
        });
    }
}
