//! Finds the parts of a leader change in which the evidence excludes a leader.

use crate::event::Event;
use crate::explain::timeline::eras::Era;
use crate::explain::timeline::leaderships::Leaderships;
use crate::explain::timeline::members::Members;
use crate::explain::timeline::process::Process;
use crate::moment::Moment;
use crate::{Ballot, Fact, Name};

/// The time between two eras, either of which may be outside the evidence.
#[derive(Clone, Copy)]
pub(super) struct Change<'h> {
    pub(super) before: Option<&'h Era>,
    pub(super) after: Option<&'h Era>,
    pub(super) from: Moment,
    pub(super) until: Moment,
}

/// An end of a time in which a voter was in no leader's quorum.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Edge {
    at: Moment,
    side: Side,
}

/// `Begins` sorts first, so that two times that touch leave no gap.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Begins,
    Ends,
}

impl Change<'_> {
    pub(super) fn leaderless_times(self, known: Leaderships<'_>) -> Vec<(Moment, Moment)> {
        if let Some(term) = self.direct_successor_term()
            && let Some(elected) = self.election_time(known, term)
        {
            return vec![(self.from, elected)];
        }

        // A member that is observed without a leader, or is down, is in no leader's quorum.
        let mut edges = Vec::new();
        for voter in known.members.voters(self.from) {
            self.add_edges_of(voter, known, &mut edges);
        }
        self.times_without_quorum(edges, known.members)
    }

    /// Returns the new leader's term if no term lies before it in which another could have led,
    /// and the end of the former leader is known.
    fn direct_successor_term(self) -> Option<u64> {
        let has_ended = self.before.is_none_or(|era| era.end.is_some() || era.is_gone);
        let term = self.before.map_or(1, |era| era.term.saturating_add(1));
        (has_ended && self.after?.term == term).then_some(term)
    }

    /// Returns when the leader of `term` took over, if a member saw that happen. A follower's first
    /// heartbeat alone does not show it: the follower may have been down, paused or cut off.
    fn election_time(self, known: Leaderships<'_>, term: u64) -> Option<Moment> {
        let at_end = known.during(self.until, self.until);
        if at_end.iter().any(|event| matches!(event.record.fact, Fact::Established { .. })) {
            return Some(self.until);
        }
        if !at_end.iter().any(|event| matches!(event.record.fact, Fact::LeaderKnown { .. })) {
            return None;
        }

        let mut events = known.during(self.from, self.until).iter();
        let vote = events.find(|it| is_vote_in(it, term) && self.is_in_touch(it, known.members))?;
        Some(vote.at)
    }

    /// A member that was paused or cut off may answer a request long after the election.
    fn is_in_touch(self, event: &Event, members: &Members) -> bool {
        let (me, at) = (event.node(), event.at);
        let was_paused = members.stall_before(me, at, members.timeout(at)).is_some();
        let was_cut_off = self.before.is_some_and(|era| era.leader == *me && era.lapsed.is_some());
        !was_paused && !was_cut_off
    }

    /// Adds the times in which `voter` was observed or down.
    fn add_edges_of(self, voter: &Name, known: Leaderships<'_>, edges: &mut Vec<Edge>) {
        let processes = known.members.processes(voter);

        // A member without records may have run until a peer found its port closed.
        let start = processes.first().map_or(self.until, |process| process.first);
        let events = known.during(self.from, self.until);
        let mut before_start = events.iter().take_while(|event| event.at < start);
        if let Some(gone) = before_start.find(|event| event.record.fact.finds_gone(voter)) {
            add_time(edges, gone.at, start);
        }

        let current = processes.partition_point(|it| it.first <= self.from).saturating_sub(1);
        let later = processes.iter().enumerate().skip(current);
        for (place, process) in later.take_while(|(_, process)| process.first <= self.until) {
            let ended = process.observed.partition_point(|(_, end)| *end < self.from);
            let observed = process.observed[ended..].iter();
            for (from, until) in observed.take_while(|(from, _)| *from <= self.until) {
                add_time(edges, *from, *until);
            }

            if let Some(down) = down_since(process, known.members) {
                let next = processes.get(place + 1).map_or(self.until, |next| next.first);
                let next = next.max(process.last);
                add_time(edges, down.clamp(process.last, next), next);
            }
        }
    }

    /// Returns the times in which the voters outside `edges` were too few for a quorum.
    fn times_without_quorum(
        self,
        mut edges: Vec<Edge>,
        members: &Members,
    ) -> Vec<(Moment, Moment)> {
        edges.sort_unstable();

        let mut found = Vec::new();
        let mut excluded: isize = 0;
        let mut blocked_since = None;
        for Edge { at, side } in edges {
            match side {
                Side::Begins => excluded += 1,
                Side::Ends => excluded -= 1,
            }

            let at = at.clamp(self.from, self.until.max(self.from));
            if members.blocks_quorum(excluded.unsigned_abs(), self.from) {
                blocked_since.get_or_insert(at);
            } else if let Some(since) = blocked_since.take()
                && since < at
            {
                found.push((since, at));
            }
        }
        found
    }
}

fn add_time(edges: &mut Vec<Edge>, from: Moment, until: Moment) {
    edges.push(Edge { at: from, side: Side::Begins });
    edges.push(Edge { at: until, side: Side::Ends });
}

/// Returns since when an exited process counts as down: from its shutdown, or else from an
/// election timeout before a peer was refused.
fn down_since(process: &Process, members: &Members) -> Option<Moment> {
    if process.is_stopped {
        return Some(process.last);
    }
    process.refused_at.map(|at| at.before(members.timeout(at)))
}

fn is_vote_in(event: &Event, term: u64) -> bool {
    match event.record.fact {
        Fact::VoteCast { ballot: Ballot::Vote, granted: true, term: asked, .. } => asked == term,
        _ => false,
    }
}
