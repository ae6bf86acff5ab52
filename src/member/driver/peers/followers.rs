//! A leader's data on its followers: their metrics (gauges), and how long each has been healthy.
//!
//! Failback (`policy/maintenance.rs`) uses that time to hand over only to a stable member.

use std::time::Duration;

use super::{Admission, Peer, Peers, is_member, members, other_members};
use crate::member::driver::target::Obstacle;
use crate::observe::gauges::Gauges;
use crate::observe::observer::ClockOffset;
use crate::raft::event::{Event, EventKind, Role};
use crate::raft::message::{Reply, ReplyBody, Request, Willingness};
use crate::raft::node::{Node, Output};
use crate::raft::types::{Incarnation, NodeId, Term, Time};

/// An unbroken run of acknowledgements from a follower that can run the work.
#[derive(Debug)]
pub(crate) struct Streak {
    term: Term,
    incarnation: Incarnation,
    pub(crate) priority: u8,
    pub(crate) since: Time,
    pub(crate) latest: Time,
}

impl Streak {
    fn is_unbroken(&self, now: Time, node: &Node) -> bool {
        now.since(self.latest) < node.timing().election_timeout_min
    }
}

impl Peer {
    fn is_admitted(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.admission == Admission::Admitted)
    }

    fn has_long_quarantine(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.health.has_long_quarantine)
    }
}

impl Peers {
    /// On a leader: whether the follower would grant a vote, by its last reply to a heartbeat.
    pub(crate) fn can_vote(&self, node: &Node, name: &NodeId) -> Option<bool> {
        let peer = self.row(name)?;
        let has_replied = peer.state.as_ref()?.replied_to.is_some();
        let gauges = peer.gauges.as_ref()?;
        (node.role() == Role::Leader && has_replied && node.reaches(name))
            .then(|| gauges.can_vote())
    }

    /// On a leader: the voters in contact that would grant no vote.
    pub(crate) fn barred_voters(&self, node: &Node) -> Vec<String> {
        let barred = other_members(node).filter(|name| self.can_vote(node, name) == Some(false));
        barred.map(NodeId::to_string).collect()
    }

    /// Returns the follower's streak, if it is unbroken and of the current term.
    pub(crate) fn streak(&self, now: Time, node: &Node, name: &NodeId) -> Option<&Streak> {
        let streak = self.row(name)?.streak.as_ref()?;
        (streak.term == node.term() && streak.is_unbroken(now, node)).then_some(streak)
    }

    /// Starts, extends or ends the sender's streak, if `reply` answers an `AppendEntries`.
    pub(crate) fn record_streak(&mut self, now: Time, node: &Node, reply: &Reply) {
        let ReplyBody::Append { willingness, .. } = reply.body else { return };
        let from = &reply.from;
        // The follower reports that it is willing to lead, and its disk is admitted.
        let is_admitted = self.row(&from.node).is_some_and(Peer::is_admitted);
        let is_fit = Obstacle::reported_as(willingness).is_none() && is_admitted;
        if !is_fit || !reply.verdict.is_granted() || !is_member(node, &from.node) {
            if let Some(peer) = self.row_mut(&from.node) {
                peer.streak = None;
            }
            return;
        }

        let term = reply.term;
        let incarnation = from.incarnation;
        let priority = from.priority;
        let streak = &mut self.row_or_insert(&from.node).streak;
        if let Some(streak) = streak
            && (streak.term, streak.incarnation) == (term, incarnation)
            && streak.is_unbroken(now, node)
        {
            streak.latest = now;
            return;
        }

        *streak = Some(Streak { term, incarnation, priority, since: now, latest: now });
        for former in self.rows.iter_mut().filter(|peer| !is_member(node, &peer.node)) {
            former.streak = None;
        }
    }

    /// Updates the sender's gauges, if `reply` answers an `AppendEntries`. Returns the length of
    /// its silence, if that exceeded `gap_min`.
    pub(crate) fn record_append_reply(
        &mut self,
        now: Time,
        reply: &Reply,
        clock_offset: Option<ClockOffset>,
        gap_min: Duration,
    ) -> Option<Duration> {
        let ReplyBody::Append { willingness, .. } = reply.body else { return None };
        let peer = self.row(&reply.from.node)?;
        let gauges = peer.gauges.as_ref()?;
        if let Some(offset) = clock_offset {
            gauges.set_clock_offset(offset);
        }

        // A follower that refuses heartbeats, as with a failed disk, refuses votes too.
        gauges.set_barred(
            !peer.is_admitted()
                || peer.has_long_quarantine()
                || willingness == Willingness::StorageStalled
                || !reply.verdict.is_granted(),
        );

        let silence = now.since(gauges.record_contact(now));
        if silence <= gap_min {
            return None;
        }
        gauges.count_gap();
        Some(silence)
    }

    /// Keeps gauges for each follower, from a term's first round of heartbeats until leadership
    /// ends. A new follower's silence is counted from `now`. Call after each step.
    pub(crate) fn sync_followers(&mut self, now: Time, node: &Node, out: &Output, gauges: &Gauges) {
        let leads = node.role() == Role::Leader;
        // `led_term` is the term whose gauges are kept. If those of an earlier term remain, replace
        // them only in a step that begins a round of heartbeats.
        let is_first_round = leads
            && self.led_term != Some(node.term())
            && out.requests.iter().any(Request::is_heartbeat)
            && (self.led_term.is_none() || node.heartbeats_sent_at() == Some(now));

        // The gauges of an earlier leadership end with it.
        if (!leads || is_first_round) && self.led_term.take().is_some() {
            self.drop_gauges(|_| true);
        }

        // Within a term, the followers change only with the members.
        let changes_members =
            |event: &Event| matches!(event.kind, EventKind::MembersChanged { .. });
        if is_first_round {
            self.led_term = Some(node.term());
        } else if self.led_term.is_none() || !out.events.iter().any(changes_members) {
            return;
        }

        self.drop_gauges(|name| !is_member(node, name));
        for (name, votes) in members(node).filter(|(name, _)| **name != node.config().node) {
            let row = self.row_or_insert(name);
            let follower = row.gauges.insert(gauges.peers().get(name));
            follower.track_follower(now, votes);
        }
    }

    fn drop_gauges(&mut self, applies: impl Fn(&NodeId) -> bool) {
        for peer in &mut self.rows {
            if applies(&peer.node)
                && let Some(gauges) = peer.gauges.take()
            {
                gauges.forget();
            }
        }
    }
}
