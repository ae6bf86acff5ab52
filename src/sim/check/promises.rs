//! Checks lease grants: rules E2, E3, E5 and E7 of `src/properties.md`.
//!
//! Two more rules are checked here: a node neither votes nor grants a lease from a disk that is not
//! admitted (D2), or after a failed write (E8). Only an admitted disk has `votes_above` set.

use std::collections::BTreeMap;
use std::time::Duration;

use super::arithmetic::owed;
use super::{CheckResult, OutgoingReply, Step, hold};
use crate::raft::config::Timing;
use crate::raft::event::{CallId, Role};
use crate::raft::message::{Instance, ReplyBody, Request, RequestBody, RequestKind};
use crate::raft::node::Input;
use crate::raft::record::HardState;
use crate::raft::types::{NodeId, Term, Time};

#[derive(Debug, Clone)]
struct Grant {
    to: Instance,
    term: Term,
    until: Time,
}

/// The lease grants of one process, derived from its messages.
#[derive(Debug, Default)]
pub(crate) struct Grants {
    timing: Timing,
    quarantine_until: Time, // No vote before then: a grant from before the start may be in force.
    forgotten_until: Time,  // No lease before then, even if a bootstrap has ended the quarantine.
    /// The node started without a record. Its quarantine ends if it bootstraps the cluster.
    is_first_start: bool,
    current: Option<Grant>,
    /// The grants to leaders before the current one.
    earlier: Vec<Grant>,
    /// The leaders that have released their grants, with the term.
    released: Vec<(Instance, Term)>,
    /// The peers whose connection closed. `lost` holds those to which a reconnect then failed.
    closed: Vec<NodeId>,
    lost: Vec<NodeId>,
    /// The peers proven dead, and when. No grant to them binds, even if its reply is sent later.
    dead: Vec<(NodeId, Time)>,
    calls: BTreeMap<CallId, Call>,
    storage_failed: bool,
}

/// A request that the node has not answered yet.
#[derive(Debug)]
struct Call {
    received: Time,
    from: Instance,
    term: Term,
    /// The lease grant that a heartbeat requests; zero for other requests.
    promise: Duration,
}

impl Grants {
    pub(crate) fn new(timing: Timing) -> Grants {
        Grants { timing, is_first_start: true, ..Grants::default() }
    }

    /// Resets the state for a new process, and begins its quarantine. `empty_disk_min` is the
    /// minimum quarantine on an empty disk: the longest grant that the configuration permits.
    pub(crate) fn started(&mut self, now: Time, state: &HardState, empty_disk_min: Duration) {
        *self = Grants::new(self.timing.clone());
        self.is_first_start = state.record.is_none();
        // D2: an empty disk may replace one that gave the longest grant.
        let minimum = if self.is_first_start { empty_disk_min } else { Duration::ZERO };
        self.quarantine_until = now + state.promise_max.max(minimum);
        self.forgotten_until = self.quarantine_until;
    }

    /// Returns when all grants to nodes other than `candidate` end, on this node's clock.
    pub(crate) fn granted_until(&self, now: Time, candidate: &Instance) -> Time {
        let all = self.current.iter().chain(&self.earlier);
        let binding = all.filter(|grant| grant.to != *candidate && !self.is_released(grant));
        let latest = binding.map(|grant| grant.until).max().unwrap_or_default();
        latest.max(self.forgotten_until).max(now)
    }

    /// The term of an unanswered request.
    pub(crate) fn asked(&self, call: CallId) -> Term {
        self.calls.get(&call).map(|call| call.term).unwrap_or_default()
    }

    pub(crate) fn step(&mut self, step: &Step<'_>) -> CheckResult {
        let (before, after) = (&step.before.state, step.node.hard_state());
        let is_bootstrapped = after.record.as_ref().is_some_and(|record| record.id.term == Term(0))
            && after.votes_above.is_some();
        if self.is_first_start && is_bootstrapped {
            self.is_first_start = false;
            self.quarantine_until = Time::ZERO;
            if after.record.as_ref().is_some_and(|record| record.members.len() == 1) {
                self.forgotten_until = Time::ZERO;
            }
        }

        match step.input {
            Input::Request { call, request, .. } => self.receive(step, *call, request)?,
            Input::PeerClosed(peer) => self.closed.push(peer.clone()),
            Input::PeerConnected(peer) => self.closed.retain(|closed| closed != peer),
            Input::PeerLost { peer, refused } => {
                let proves_death = *refused && step.node.config().trust_connection_refused;
                self.record_peer_lost(step.now, peer, proves_death);
            }
            Input::PersistFailed(..) => self.storage_failed = true,
            // After a failure, the only write is the one that resets the storage.
            Input::Persisted(..) => self.storage_failed = false,
            _ => {}
        }

        // No new vote, even for itself, in quarantine (E3) or after a failed write (E8).
        let own_candidacy = step.entered(Role::Candidate);
        if own_candidacy
            || (after.voted_for.is_some()
                && (after.term, &after.voted_for) != (before.term, &before.voted_for))
        {
            let until = self.quarantine_until;
            hold!(
                step.now >= until,
                "E3",
                "votes in {} at {}, quarantined until {until}",
                after.term,
                step.now
            );
            hold!(!self.storage_failed, "E8", "votes in {} after a failed write", after.term);
        }
        Ok(())
    }

    /// Records a request, with any release or change of leader, and checks the node's reaction.
    fn receive(&mut self, step: &Step<'_>, call: CallId, request: &Request) -> CheckResult {
        let from = request.from.instance();
        let promise = match &request.body {
            RequestBody::AppendEntries { promise, .. } => *promise,
            _ => Duration::ZERO,
        };

        match &request.body {
            RequestBody::Resign | RequestBody::TimeoutNow => {
                self.release(from.clone(), request.term);
            }
            RequestBody::RequestVote { transfer: Some((leader, term)), .. } => {
                self.release(leader.clone(), *term);
            }
            _ => {}
        }

        let heartbeat = matches!(request.body, RequestBody::AppendEntries { .. });
        if heartbeat && step.node.term() == request.term && step.node.leader() == Some(&from.node) {
            self.follow(step.now, &from, request.term);
        }
        self.calls.insert(
            call,
            Call { received: step.now, from: from.clone(), term: request.term, promise },
        );

        let is_vote_request = matches!(request.body, RequestBody::RequestVote { .. });
        let after = step.node.hard_state();
        if is_vote_request
            && after.voted_for.as_ref() == Some(&from.node)
            && after.term != step.before.state.term
        {
            self.check_vote(step.now, &from, after.term)?;
        }
        check_leadership_is_kept(step, request)
    }

    /// E2: a vote needs the current grant to be expired, released or void after a crash.
    fn check_vote(&self, now: Time, candidate: &Instance, term: Term) -> CheckResult {
        let Some(grant) = &self.current else { return Ok(()) };
        let may_vote = grant.to == *candidate || grant.until <= now || self.is_released(grant);
        hold!(
            may_vote || self.lost.contains(&grant.to.node),
            "E2",
            "grants {candidate} {term} at {now}, but its lease grant to {} in {} lasts until {}, with no evidence of a release",
            grant.to,
            grant.term,
            grant.until
        );
        Ok(())
    }

    /// Checks the vote, pre-vote or lease grant that a reply carries.
    pub(crate) fn on_reply_sent(&mut self, outgoing: &OutgoingReply<'_>) -> CheckResult {
        let reply = outgoing.reply;
        let Some(call) = self.calls.remove(&outgoing.call) else {
            return Err(("S3", format!("answers {:?}, which is not open", outgoing.call)));
        };
        let granted = reply.verdict.is_granted();
        match (&reply.body, reply.kind) {
            (ReplyBody::Vote { remainder, .. }, RequestKind::RequestVote) if granted => {
                self.check_remainder(outgoing, &call, *remainder)
            }
            (_, RequestKind::PreVote) if granted => {
                hold!(
                    outgoing.state.votes_above.is_some(),
                    "D2",
                    "grants a pre-vote although it has lost its stored votes"
                );
                hold!(
                    outgoing.now >= self.quarantine_until,
                    "E3",
                    "grants a pre-vote within its quarantine"
                );
                self.check_vote(outgoing.now, &call.from, call.term)
            }
            (ReplyBody::Append { promised, .. }, _) if !promised.is_zero() => {
                self.check_grant(outgoing, &call, *promised)
            }
            _ => Ok(()),
        }
    }

    /// E2, E3 and E5: a granted vote reports how long the grants to other nodes still last.
    fn check_remainder(
        &self,
        outgoing: &OutgoingReply<'_>,
        call: &Call,
        remainder: Duration,
    ) -> CheckResult {
        // A former leader whose work still runs must also report the rest of its own lease.
        let own_lease =
            outgoing.work.filter(|work| work.exclusive).map(|work| work.until.since(outgoing.now));
        // `owed` lengthens that time by the allowed clock drift.
        let own_lease = outgoing.now + owed(&self.timing, own_lease.unwrap_or_default());
        let end = self.granted_until(outgoing.now, &call.from).max(own_lease);
        hold!(
            outgoing.now + remainder >= end,
            "E2",
            "grants {} at {} with {remainder:?}, but its lease grant lasts until {end}",
            call.from,
            outgoing.now
        );
        Ok(())
    }

    /// Checks and records a lease grant. E3: it is no longer than requested, and the stored
    /// `promise_max` covers it, so that the quarantine after a restart does too.
    fn check_grant(
        &mut self,
        outgoing: &OutgoingReply<'_>,
        call: &Call,
        promised: Duration,
    ) -> CheckResult {
        let stored_max = outgoing.durable.map(|state| state.promise_max).unwrap_or_default();
        // The grant began when the request arrived, and the reply may have waited for the disk.
        let remaining = (call.received + promised).since(outgoing.now);
        // A leader that has resigned meanwhile relies on no grant (E4), so a restart may forget it.
        let is_released = self.released.contains(&(call.from.clone(), call.term));
        hold!(
            promised <= call.promise && (remaining <= stored_max || is_released),
            "E3",
            "grants a lease of {promised:?} of {:?}, of which {remaining:?} remain, at most {stored_max:?}",
            call.promise
        );
        hold!(
            outgoing.state.votes_above.is_some(),
            "D2",
            "grants a lease of {promised:?} although it has lost its stored votes"
        );
        hold!(!self.storage_failed, "E8", "grants a lease of {promised:?} after a failed write");

        if self.dead.iter().any(|(peer, at)| *peer == call.from.node && *at >= call.received) {
            return Ok(());
        }
        let grant =
            Grant { to: call.from.clone(), term: call.term, until: call.received + promised };
        let released = self.is_released(&grant);
        match &mut self.current {
            Some(current) if current.to == grant.to && current.term == grant.term => {
                current.until = current.until.max(grant.until);
            }
            _ if released => {}
            _ => self.keep_earlier(outgoing.now, grant),
        }
        Ok(())
    }

    /// Moves the current grant to `earlier` when another leader's heartbeat arrives.
    fn follow(&mut self, now: Time, to: &Instance, term: Term) {
        if self.current.as_ref().is_some_and(|current| current.to == *to && current.term == term) {
            return;
        }
        let followed = Grant { to: to.clone(), term, until: Time::ZERO };
        if let Some(old) = self.current.replace(followed) {
            self.keep_earlier(now, old);
        }
        self.lost.retain(|lost| *lost == to.node);
    }

    fn keep_earlier(&mut self, now: Time, grant: Grant) {
        self.earlier.retain(|grant| grant.until > now);
        self.earlier.push(grant);
    }

    fn is_released(&self, grant: &Grant) -> bool {
        self.released.iter().any(|(to, term)| *to == grant.to && *term == grant.term)
    }

    fn release(&mut self, to: Instance, term: Term) {
        if !self.released.contains(&(to.clone(), term)) {
            self.released.push((to, term));
        }
    }

    /// Records a failed reconnect, which after a closed connection is evidence of a crash.
    fn record_peer_lost(&mut self, now: Time, peer: &NodeId, proves_death: bool) {
        if self.closed.contains(peer) {
            self.lost.push(peer.clone());
        }
        if !proves_death {
            return;
        }
        self.dead.push((peer.clone(), now));
        if self.current.as_ref().is_some_and(|grant| grant.to.node == *peer) {
            self.current = None;
        }
    }
}

/// E7: a leader that has not resigned refuses every candidate.
fn check_leadership_is_kept(step: &Step<'_>, request: &Request) -> CheckResult {
    let is_from_candidate =
        matches!(request.body, RequestBody::PreVote { .. } | RequestBody::RequestVote { .. });
    let Some(lease) =
        step.before.lease.as_ref().filter(|lease| !lease.revoked && step.now < lease.end)
    else {
        return Ok(());
    };
    // If a deadline was due in this step, that may have ended the leadership, and not the request.
    let kept = step.node.role() == Role::Leader && step.node.term() == step.before.state.term;
    hold!(
        !is_from_candidate || kept || step.now >= step.before.deadline,
        "E7",
        "gives up its leadership of {} until {} for {}",
        step.before.state.term,
        lease.end,
        request.from.node
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{DiskId, Incarnation, StartId};

    /// A volatile voter follows b without a grant while its grant to a is in force.
    #[test]
    fn a_grant_to_a_former_leader_delays_every_candidate_but_that_leader() {
        let [a, b] = ["a", "b"].map(|name| Instance {
            node: NodeId::new(name).unwrap(),
            disk: DiskId::NONE,
            incarnation: Incarnation(1),
            start_id: StartId::default(),
        });
        let (now, until) = (Time::ZERO, Time::ZERO + Duration::from_secs(1));
        let mut grants = Grants::new(Timing::default());
        grants.current = Some(Grant { to: a.clone(), term: Term(1), until });
        grants.follow(now, &b, Term(2));
        assert_eq!([&a, &b].map(|candidate| grants.granted_until(now, candidate)), [now, until]);
    }
}
