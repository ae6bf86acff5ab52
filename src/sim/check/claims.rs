//! Checks that at most one node is exclusive at any true time (the simulator's own clock): rules
//! E1, E4, E5, E6, E8 and F1 of `src/properties.md`. A *guard* is the work's view of the lease.
//!
//! `published` records when each host claims that it may act, and `time_passes` compares the
//! claims. `step` recomputes a leader's lease independently of the core. `at` is a host's index.

use std::collections::VecDeque;
use std::time::Duration;

use super::arithmetic::{lease_end, reached_by_majority};
use super::{CheckResult, Step, hold};
use crate::raft::config::Timing;
use crate::raft::event::Role;
use crate::raft::message::{ReplyBody, Request, RequestBody, RequestId};
use crate::raft::node::Input;
use crate::raft::types::{NodeId, Term, Time};
use crate::sim::host::Host;

/// An interval of true time in which a host may act as the exclusive leader of `term`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Claim {
    term: Term,
    begin: Time,
    end: Time,
    /// Whether the claim comes from running work, rather than from a valid guard.
    work: bool,
}

/// The number of heartbeats kept per leader: far more than a lease grant can refer to.
const SENT_MAX: usize = 4096;

/// A leader's lease, recomputed from the replies that it received.
#[derive(Debug, Default)]
struct Leadership {
    term: Term,
    elected_at: Time,
    /// The send time of each heartbeat of this term, on the leader's clock.
    sent: VecDeque<(RequestId, Time)>,
    /// The end of each node's lease grant. Not by disk: a new disk honors the old one's (D2).
    promised: Vec<(NodeId, Time)>,
    was_revoked: bool,
}

impl Leadership {
    /// The send time of a heartbeat of this term. A duplicated heartbeat may be answered twice,
    /// with a longer grant the second time; both grants count from this time.
    fn sent_at(&self, id: RequestId) -> Option<Time> {
        let index = self.sent.binary_search_by_key(&id, |(id, _)| *id).ok()?;
        Some(self.sent[index].1)
    }

    fn record_grant(&mut self, node: &NodeId, end: Time) {
        match self.promised.iter_mut().find(|(known, _)| known == node) {
            Some((_, known)) => *known = end.max(*known),
            None => self.promised.push((node.clone(), end)),
        }
    }

    fn grant_end(&self, node: &NodeId) -> Time {
        self.promised
            .iter()
            .find(|(known, _)| known == node)
            .map(|(_, end)| *end)
            .unwrap_or_default()
    }
}

#[derive(Debug)]
pub(crate) struct Claims {
    names: Vec<NodeId>,
    timing: Timing,
    /// The current claims of each host.
    claims: Vec<Vec<Claim>>,
    leaderships: Vec<Leadership>,
    /// The term and the host of each exclusive leadership, in order of their start.
    exclusive_terms: Vec<(Term, usize)>,
}

impl Claims {
    pub(crate) fn new(names: Vec<NodeId>, timing: Timing) -> Claims {
        let claims = vec![Vec::new(); names.len()];
        let leaderships = names.iter().map(|_| Leadership::default()).collect();
        Claims { names, timing, claims, leaderships, exclusive_terms: Vec::new() }
    }

    /// The number of leaderships that became exclusive.
    pub(crate) fn total(&self) -> usize {
        self.exclusive_terms.len()
    }

    /// Forgets the claims and the lease of a host whose process has ended.
    pub(crate) fn ended(&mut self, at: usize) {
        self.claims[at].clear();
        self.leaderships[at] = Leadership::default();
    }

    /// Replaces the host's claims with those of its current lease and work. `clock.when` converts a
    /// time on the host's drifting clock to true time.
    pub(crate) fn published(&mut self, true_time: Time, at: usize, host: &Host) {
        self.claims[at].clear();
        let Some(process) = &host.process else { return };
        if let Some(lease) = process.node.lease().filter(|lease| !lease.revoked) {
            let begin = host.clock.when(lease.begin());
            let claim = Claim {
                term: process.node.term(),
                begin,
                end: host.clock.when(lease.end),
                work: false,
            };
            self.claim(true_time, at, claim);
        }

        if let Some(work) = host.user.work.as_ref().filter(|work| work.exclusive) {
            let claim = Claim {
                term: work.term,
                begin: work.began,
                end: host.clock.when(work.until),
                work: true,
            };
            self.claim(true_time, at, claim);
        }
    }

    /// Records the claim, unless it is empty or already over.
    fn claim(&mut self, true_time: Time, at: usize, claim: Claim) {
        if claim.begin.max(true_time) < claim.end {
            self.claims[at].push(claim);
        }
    }

    /// Returns the violations in an interval: claims that overlap (E1), or begin out of order (F1).
    pub(crate) fn time_passes(
        &mut self,
        from: Time,
        to: Time,
    ) -> Vec<(&'static str, (Time, String))> {
        let mut found = Vec::new();
        for (at, claims) in self.claims.iter().enumerate() {
            for claim in claims {
                let begin = claim.begin.max(from);
                if begin >= claim.end.min(to) {
                    continue;
                }
                found.extend(self.check_overlap(at, claim, begin, to).err().map(|e| ("E1", e)));
                found.extend(self.check_order(at, claim, begin).err().map(|e| ("F1", e)));
            }
        }

        // Record the leaderships that became exclusive, for later checks of the order.
        let claims = self
            .claims
            .iter()
            .enumerate()
            .flat_map(|(at, claims)| claims.iter().map(move |c| (at, c)));
        for (at, claim) in claims {
            let begun = !claim.work && claim.begin.max(from) < claim.end.min(to);
            if begun && self.exclusive_terms.last() != Some(&(claim.term, at)) {
                self.exclusive_terms.push((claim.term, at));
            }
        }
        found
    }

    /// F1: fencing tokens grow in the order in which leaders become exclusive.
    fn check_order(&self, at: usize, claim: &Claim, begin: Time) -> Result<(), (Time, String)> {
        match self.exclusive_terms.last() {
            Some((term, previous)) if *term > claim.term && !claim.work => {
                let (name, other) = (&self.names[at], &self.names[*previous]);
                Err((
                    begin,
                    format!("{name} becomes exclusive in {}, after {other} in {term}", claim.term),
                ))
            }
            _ => Ok(()),
        }
    }

    /// E1: no other host has a claim that overlaps `claim` between `begin` and `to`. Only hosts
    /// after `at` are compared, so that each pair is checked once.
    fn check_overlap(
        &self,
        at: usize,
        claim: &Claim,
        begin: Time,
        to: Time,
    ) -> Result<(), (Time, String)> {
        for (other, claims) in self.claims.iter().enumerate().skip(at + 1) {
            for rival in claims {
                let (from, until) = (begin.max(rival.begin), claim.end.min(rival.end).min(to));
                if from < until {
                    let show = |at: usize, claim: &Claim| {
                        let activity = if claim.work { "works" } else { "is exclusive" };
                        format!(
                            "{} {activity} in {} from {} until {}",
                            self.names[at], claim.term, claim.begin, claim.end
                        )
                    };
                    return Err((from, format!("{}, and {}", show(at, claim), show(other, rival))));
                }
            }
        }
        Ok(())
    }

    /// Tracks a leader's heartbeats and the grants in their replies, and checks its lease.
    pub(crate) fn step(&mut self, step: &Step<'_>) -> CheckResult {
        let leadership = &mut self.leaderships[step.host];
        if step.entered(Role::Leader) {
            *leadership = Leadership {
                term: step.node.term(),
                elected_at: step.now,
                ..Leadership::default()
            };
        }

        if let Input::Reply(reply) = step.input
            && let ReplyBody::Append { promised, .. } = reply.body
            && let Some(sent) = leadership.sent_at(reply.id)
        {
            leadership.record_grant(&reply.from.node, lease_end(&self.timing, sent, promised));
        }

        if step.node.role() == Role::Leader {
            for request in &step.out.requests {
                if matches!(request.body, RequestBody::AppendEntries { .. }) {
                    leadership.sent.push_back((request.id, step.now));
                }
            }
            let excess = leadership.sent.len().saturating_sub(SENT_MAX);
            leadership.sent.drain(..excess);
        }

        check_guard_stays_invalid(step, leadership)?;
        check_lease_is_granted(step, leadership)?;
        check_established(step, leadership)
    }

    /// E4 and E5: a leader releases its lease only after its guard is revoked and its work ended.
    pub(crate) fn on_request_sent(&self, at: usize, request: &Request, host: &Host) -> CheckResult {
        if !matches!(request.body, RequestBody::Resign | RequestBody::TimeoutNow) {
            return Ok(());
        }
        let (name, term) = (&self.names[at], request.term);
        let working = host.user.work.as_ref().is_some_and(|work| work.term == term);
        hold!(
            !working,
            "E5",
            "{name} releases {term} by {} while its work is running",
            request.body.kind()
        );

        let guarded = host.process.as_ref().is_some_and(|process| {
            process.node.term() == term && process.node.lease().is_some_and(|lease| !lease.revoked)
        });
        hold!(
            !guarded,
            "E4",
            "{name} releases {term} by {} while its guard is valid",
            request.body.kind()
        );

        // The revocation must also have been published to the work.
        let is_still_published =
            self.claims[at].iter().any(|claim| !claim.work && claim.term == term);
        hold!(
            !is_still_published,
            "E5",
            "{name} releases {term} by {} before its guard is revoked",
            request.body.kind()
        );
        Ok(())
    }
}

/// E4 and E6: an invalid guard stays invalid, and a lapsed lease ends the leadership.
fn check_guard_stays_invalid(step: &Step<'_>, leadership: &mut Leadership) -> CheckResult {
    let (term, now) = (step.node.term(), step.now);
    if leadership.term != term {
        return Ok(());
    }
    if let Some(before) = step.before.lease.as_ref().filter(|_| step.before.state.term == term) {
        let lapsed = before.was_exclusive(now) && now >= before.end;
        let keeps_lease = step.node.lease().is_some_and(|lease| !lease.revoked);
        hold!(
            !(lapsed && keeps_lease),
            "E6",
            "still leads {term} at {now}, but its lease lapsed at {}",
            before.end
        );
        leadership.was_revoked |= before.revoked;
    }

    let exclusive = step.node.lease().is_some_and(|lease| lease.is_exclusive(now));
    hold!(!(leadership.was_revoked && exclusive), "E4", "is exclusive again in {term}");
    Ok(())
}

/// E1: the lease ends no later than the grants of a quorum, each counted from its heartbeat.
fn check_lease_is_granted(step: &Step<'_>, leadership: &Leadership) -> CheckResult {
    let Some(lease) = step.node.lease().filter(|_| leadership.term == step.node.term()) else {
        return Ok(());
    };
    let Some(record) = &step.node.hard_state().record else { return Ok(()) };
    let own = &step.node.config().node;

    // The leader counts towards the quorum, without a time limit.
    let ends = record.members.iter().filter(|member| member.voter);
    let ends: Vec<Time> = ends
        .map(|m| if m.node == *own { Time::NEVER } else { leadership.grant_end(&m.node) })
        .collect();
    let end = reached_by_majority(ends);
    hold!(
        lease.end <= end,
        "E1",
        "its lease in {} ends at {}, but a quorum granted it only until {end}",
        leadership.term,
        lease.end
    );
    Ok(())
}

/// A leader must commit its no-op within this time or this many election timeouts, if longer.
const ESTABLISH_TIME_MAX: Duration = Duration::from_mins(1);
const ESTABLISH_TIMEOUTS_MAX: u32 = 16;

/// E8: a leader whose no-op is not committed in time resigns.
fn check_established(step: &Step<'_>, leadership: &Leadership) -> CheckResult {
    if step.node.role() != Role::Leader || leadership.term != step.node.term() {
        return Ok(());
    }

    let committed = step.node.committed().is_some_and(|record| record.id.term == leadership.term);
    let longest = step.node.config().timing.election_timeout_min * ESTABLISH_TIMEOUTS_MAX;
    let late = step.now > leadership.elected_at + longest.max(ESTABLISH_TIME_MAX);
    let keeps_lease = step.node.lease().is_some_and(|lease| !lease.revoked);

    // The deadline binds only at a tick, which lets the core act on its timers.
    let ticked = matches!(step.input, Input::Tick);
    hold!(
        committed || !late || !keeps_lease || !ticked,
        "E8",
        "has led {} since {} without committing its no-op",
        leadership.term,
        leadership.elected_at
    );

    let exclusive = step.node.lease().is_some_and(|lease| lease.is_exclusive(step.now));
    hold!(
        committed || !exclusive,
        "E8",
        "is exclusive in {} before its no-op is committed",
        leadership.term
    );
    Ok(())
}
