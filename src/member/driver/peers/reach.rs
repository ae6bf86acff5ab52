//! Detects members that become unreachable or reachable again, and measures round trips for signs
//! of life, the member's periodic reports of its state (`monitor/diagnosis/reports.rs`).
//!
//! Only members have a `Reach` in the peer table. The `record_*` methods collect outcomes, and
//! `review` turns them into reports.

use std::fmt::Write;
use std::time::Duration;

use super::{Peer, Peers, is_member, members};
use crate::observe::conditions::PeerCause;
use crate::observe::reports::{ALIVE_INTERVAL, PeerLost, PeerRegained, Report};
use crate::raft::event::Role;
use crate::raft::message::{Reply, Request, RequestId};
use crate::raft::node::Node;
use crate::raft::types::{NodeId, Time, whole_millis};

/// The number of round trips to a peer that are measured between two signs of life.
pub(crate) const ROUND_TRIPS_MAX: u32 = 9;
/// The rate limit for reports that a peer is lost: the burst size, and the interval after a burst.
const LOSSES_BURST: u32 = 10;
const LOSSES_EVERY: Duration = Duration::from_secs(10);

/// The reachability of one other member.
#[derive(Debug, Default)]
pub(super) struct Reach {
    votes: bool,
    last_contact: Option<Time>,
    /// There has been contact since the last review.
    has_new_contact: bool,
    /// When the first request after its last reply was sent.
    unanswered_since: Option<Time>,
    /// The cause and time of the latest failed call, if the cause needs no timeout to confirm it.
    failure: Option<(PeerCause, Time)>,
    /// Why the peer is lost. Cleared when it replies, or when this node follows a leader.
    lost: Option<PeerCause>,
    /// The reported loss, until the peer is reported as regained.
    reported: Option<ReportedLoss>,
    /// When the rate limit permits a full burst again.
    refilled_at: Time,
    /// The heartbeat whose round trip is being measured, and when it was sent.
    timed: Option<(RequestId, Time)>,
    round_trips_us: Vec<u32>,
}

#[derive(Debug, Clone, Copy)]
enum ReportedLoss {
    /// The code of its cause. An equivalent loss is not reported again.
    Current(&'static str),
    /// This node has followed a leader since, so the next loss is reported whatever its cause.
    Outdated,
}

/// A peer that was lost or regained.
#[derive(Debug)]
pub(crate) struct ContactChange {
    pub(crate) peer: NodeId,
    /// The cause of the loss; `None` if the peer was regained.
    pub(crate) lost: Option<PeerCause>,
    pub(crate) report: Report,
}

impl Peers {
    /// Records the outcome of a call, and asks for a `review` if the peer may be lost or regained.
    pub(super) fn record_reach(&mut self, now: Time, name: &NodeId, cause: &PeerCause) {
        let Some(reach) = self.reach_mut(name) else { return };
        self.needs_review |= match cause {
            PeerCause::Answers => {
                reach.last_contact = Some(now);
                reach.has_new_contact = true;
                reach.unanswered_since = None;
                reach.failure = None;
                reach.lost = None;
                reach.reported.is_some()
            }
            PeerCause::Untried => false,
            // These vague causes also occur between calls that show a precise one, and after a
            // stall of this node. So they leave a recent precise `failure` in place, and count only
            // once the peer has been silent for an election timeout: see `loss`.
            PeerCause::Silent | PeerCause::Closed | PeerCause::Unreachable(_) => {
                reach.failure.take_if(|(_, at)| now.since(*at) >= ALIVE_INTERVAL);
                true
            }
            _ => {
                reach.failure = Some((cause.clone(), now));
                true
            }
        };
    }

    /// Counts an `AppendEntries` as contact if it is from the leader that this node follows.
    pub(crate) fn record_leader_request(&mut self, now: Time, from: &NodeId) {
        if self.leader.as_ref() == Some(from) {
            self.record_reach(now, from, &PeerCause::Answers);
        }
    }

    /// Records outgoing requests. If `is_timed`, measures the round trips of the heartbeats.
    pub(crate) fn record_sent(&mut self, now: Time, requests: &[Request], is_timed: bool) {
        for request in requests {
            let Some(reach) = self.reach_mut(&request.to) else { continue };
            let was_waiting = reach.unanswered_since.is_some();
            reach.unanswered_since.get_or_insert(now);
            if is_timed && request.is_heartbeat() {
                reach.timed = Some((request.id, now));
            }
            // An earlier request is still unanswered, so the silence may now be too long.
            self.needs_review |= was_waiting;
        }
    }

    /// Records the round trip, if `reply` answers the heartbeat that is being timed.
    pub(crate) fn record_round_trip(&mut self, now: Time, reply: &Reply) {
        let Some(reach) = self.reach_mut(&reply.from.node) else { return };
        if let Some((_, sent)) = reach.timed.take_if(|(id, _)| *id == reply.id) {
            reach.add_round_trip(now.since(sent).saturating_sub(reply.processing_time));
        }
    }

    /// Discards the measurements after a stall of this node: its peers may have replied in time.
    pub(crate) fn record_stall(&mut self, now: Time) {
        self.resumed_at = now;
        for reach in self.rows.iter_mut().filter_map(|peer| peer.reach.as_mut()) {
            reach.unanswered_since = None;
            reach.timed = None;
            reach.round_trips_us.clear();
        }
    }

    /// Adopts the core's members and leader. Call after a step with events.
    pub(crate) fn sync_members(&mut self, now: Time, node: &Node) {
        let me = &node.config().node;
        for former in self.rows.iter_mut().filter(|peer| !is_member(node, &peer.node)) {
            former.reach = None;
        }

        for (name, votes) in members(node).filter(|(name, _)| *name != me) {
            let at = self.index_or_insert(name);
            if let Some(reach) = &mut self.rows[at].reach {
                reach.votes = votes;
            } else {
                self.rows[at].reach = Some(Reach { votes, ..Reach::default() });
                // A new member goes last.
                self.rows[at..].rotate_left(1);
            }
        }

        let leader = node.leader().filter(|leader| *leader != me);
        if self.leader.as_ref() != leader {
            self.leader = leader.cloned();
            if let Some(leader) = leader {
                self.record_leader_request(now, leader);
            }
        }

        self.needs_review = true;
    }

    pub(crate) fn needs_review(&self) -> bool {
        self.needs_review
    }

    /// Returns each peer that was lost or regained since the last review.
    pub(crate) fn review(&mut self, now: Time, node: &Node) -> Vec<ContactChange> {
        self.needs_review = false;
        let mut changes = Vec::new();
        for peer in &mut self.rows {
            if let (Some(leader), Some(reach)) = (&self.leader, &mut peer.reach) {
                // A follower does not call its peers, so it cannot lose them. But it reports a
                // leader that rejects its connections, which dates a crash.
                let is_suspected = *leader == peer.node && node.suspects_leader();
                reach.unanswered_since = None;
                reach.failure = is_suspected.then_some((PeerCause::Refused, now));
                reach.lost = None;
                if *leader != peer.node {
                    if reach.reported.is_some() {
                        reach.reported = Some(ReportedLoss::Outdated);
                    }
                    continue;
                }
            }

            let loss = peer.loss(now, silence_max(node));
            let Some(reach) = &mut peer.reach else { continue };
            reach.lost = loss.or(reach.lost.take());
            changes.extend(reach.report_change(now, &peer.node));
        }

        for reach in self.rows.iter_mut().filter_map(|peer| peer.reach.as_mut()) {
            reach.has_new_contact = false;
        }
        changes
    }

    /// Returns the peers for a sign of life, the leader first, and clears their round trips.
    pub(crate) fn take_contacts(&mut self, now: Time, node: &Node) -> Vec<String> {
        let leads = node.role() == Role::Leader;
        let limit = silence_max(node);

        let mut lists_leader = false;
        let mut contacts = Vec::with_capacity(self.rows.len());
        for Peer { node: name, reach, .. } in &mut self.rows {
            let is_leader = self.leader.as_ref() == Some(name);
            let Some(reach) = reach else { continue };
            if !leads && !reach.votes && !is_leader {
                continue;
            }

            let seen_within = |limit| reach.last_contact.is_some_and(|at| now.since(at) < limit);
            let awaits_reply = reach.unanswered_since.is_some();
            let cause = match (&reach.lost, &self.leader) {
                (Some(cause), _) => cause.clone(),
                // A follower hears only from its leader.
                (None, Some(_)) if !is_leader => PeerCause::Untried,
                _ if seen_within(limit) => PeerCause::Answers,
                // This node's own stall may explain the silence.
                _ if reach.last_contact < Some(self.resumed_at) => PeerCause::Untried,
                (None, Some(_)) => PeerCause::Silent,
                // Without a leader, calls are an election timeout or more apart.
                _ if !leads && !awaits_reply && seen_within(limit * 4) => PeerCause::Answers,
                _ => PeerCause::Untried,
            };

            let median = reach.take_median();
            let is_called = self.leader.is_none() && cause != PeerCause::Untried;
            let round_trip = if is_called { median } else { None };

            let at = if is_leader { 0 } else { contacts.len() };
            contacts.insert(at, contact_word(name, reach.votes, &cause, round_trip));
            lists_leader |= is_leader;
        }

        // This node's record may be too old to list the leader.
        if let Some(leader) = &self.leader
            && !lists_leader
        {
            contacts.insert(0, contact_word(leader, true, &PeerCause::Answers, None));
        }
        contacts
    }

    fn reach_mut(&mut self, name: &NodeId) -> Option<&mut Reach> {
        self.row_mut(name)?.reach.as_mut()
    }
}

impl Peer {
    /// Returns the cause of the peer's loss, if a call has failed or gone unanswered for `timeout`.
    fn loss(&self, now: Time, timeout: Duration) -> Option<PeerCause> {
        let reach = self.reach.as_ref()?;
        if let Some((cause, _)) = &reach.failure {
            return Some(cause.clone());
        }
        if now.since(reach.unanswered_since?) < timeout {
            return None;
        }

        Some(match self.outcome() {
            cause @ (PeerCause::Far { .. } | PeerCause::Closed | PeerCause::Unreachable(_)) => {
                cause
            }
            _ => PeerCause::Silent,
        })
    }
}

impl Reach {
    /// Returns a report if the peer was regained, or lost for a new cause within the rate limit.
    fn report_change(&mut self, now: Time, name: &NodeId) -> Option<ContactChange> {
        let Some(cause) = &self.lost else {
            // Following a leader also clears a loss. Only contact counts as regaining the peer.
            if self.reported.is_none() || !self.has_new_contact {
                return None;
            }
            self.reported = None;
            let report = PeerRegained { peer: name.to_string() }.into();
            return Some(ContactChange { peer: name.clone(), lost: None, report });
        };

        let is_known = match self.reported {
            Some(ReportedLoss::Current(code)) => is_equivalent(code, cause.code()),
            Some(ReportedLoss::Outdated) | None => false,
        };
        let is_rate_limited = self.refilled_at.since(now) > LOSSES_EVERY * (LOSSES_BURST - 1);
        if is_known || is_rate_limited {
            return None;
        }

        self.reported = Some(ReportedLoss::Current(cause.code()));
        self.refilled_at = self.refilled_at.max(now) + LOSSES_EVERY;
        let report = PeerLost {
            peer: name.to_string(),
            cause: cause.code().into(),
            silent_for: self.last_contact.map(|at| whole_millis(now.since(at))),
            error: cause.has_details().then(|| cause.to_string()),
        };
        Some(ContactChange { peer: name.clone(), lost: Some(cause.clone()), report: report.into() })
    }

    pub(super) fn add_round_trip(&mut self, round_trip: Duration) {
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

/// Formats `b=140`, `c=silent`, `d=non_voter,ok` or `e`. Names contain no space, `=` or `,`.
fn contact_word(
    node: &NodeId,
    votes: bool,
    cause: &PeerCause,
    round_trip: Option<Duration>,
) -> String {
    let contact = match cause {
        PeerCause::Untried => None,
        PeerCause::Answers => round_trip.is_none().then_some("ok"),
        cause => Some(cause.code()),
    };
    let micros = round_trip.map(|round_trip| round_trip.as_micros().to_string());
    let parts = [(!votes).then_some("non_voter"), contact, micros.as_deref()];

    let mut word = node.to_string();
    for (at, part) in parts.into_iter().flatten().enumerate() {
        let _ = write!(word, "{}{part}", if at == 0 { '=' } else { ',' });
    }
    word
}

/// Returns a peer's longest tolerated silence: the election timeout, but not one that adaptive
/// heartbeats have shortened, which a busy machine exceeds without harm.
fn silence_max(node: &Node) -> Duration {
    node.timing().election_timeout_min.max(node.config().timing.election_timeout_min)
}

/// Whether two cause codes describe the same loss. A transport that drops a silent connection and
/// reconnects alternates between the vague ones.
fn is_equivalent(one: &str, other: &str) -> bool {
    let is_vague = |code| matches!(code, "silent" | "connection_closed" | "unreachable");
    one == other || (is_vague(one) && is_vague(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_contact_is_one_word() {
        let b = NodeId::new("b").expect("a name");
        let round_trip = Some(Duration::from_millis(2));

        assert_eq!(contact_word(&b, true, &PeerCause::Answers, None), "b=ok");
        assert_eq!(contact_word(&b, true, &PeerCause::Answers, round_trip), "b=2000");
        assert_eq!(contact_word(&b, false, &PeerCause::Silent, None), "b=non_voter,silent");
        assert_eq!(contact_word(&b, true, &PeerCause::Untried, None), "b");
    }
}
