//! Judges the present state of a group: its verdict, its spare voters, and its problems with their
//! remedies.
//!
//! `status`, `watch` and `job list` build a [`GroupState`] from the members' answers, and `why` from
//! their records. Each member rates its own conditions. [`judge`] adds only what no single member
//! knows: who is absent, whether the members agree on a leader, and which problem causes which.
//!
//! **Invariant:** no other code decides a verdict, or the remedy for a present problem. A remedy
//! depends only on facts that both the answers and the records have.

mod entries;
mod findings;
mod problem;
mod remedies;
mod roots;
mod state;
mod voters;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use hustings::internal::conditions::Severity;

pub use self::entries::Entry;
pub use self::problem::{Problem, ProblemKind, describe_rating};
pub use self::state::{
    Absence, GroupState, Job, Leader, Member, Presence, Refusal, Report, Seat, Standby, Unready,
};
pub use self::voters::Voters;

/// The result of [`judge`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Judgement {
    /// The verdict.
    pub status: Status,
    /// The worst severity of its problems.
    pub severity: Option<Severity>,
    /// The voters that an election could use.
    pub voters: Voters,
    /// Sorted with the worst first.
    pub problems: Vec<Problem>,
}

/// The overall status of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// There is a leader, every voter is in contact, and no member reports a condition.
    Healthy,
    /// There is a leader, but a voter is missing, a member reports a condition, or the leader
    /// admits no requests.
    Degraded,
    /// There is no leader.
    Leaderless,
    /// Every member has shut down.
    Stopped,
    /// The answers or the records do not show the status.
    Unknown,
}

/// Judges one state of a group.
#[must_use]
pub fn judge(state: &GroupState) -> Judgement {
    let voters = Voters::of(state);

    let mut problems = findings::of(state, &voters);
    problems.sort_by_key(|problem| Reverse((problem.severity, problem.blocks_rollout)));

    // A problem that follows from another gets the remedy of that one.
    let roots = roots::of(state, &problems);
    let own = Vec::from_iter(problems.iter().map(|it| remedies::of(state, &voters, it)));
    for (at, (problem, root)) in problems.iter_mut().zip(roots).enumerate() {
        problem.remedy.clone_from(&own[root]);
        problem.is_consequence = root != at;
    }

    let mut severity = problems.first().and_then(|problem| problem.severity);
    if state.has_unreported_fault {
        severity = Some(Severity::Page);
    }
    Judgement { status: status_of(state, &voters, severity), severity, voters, problems }
}

fn status_of(state: &GroupState, voters: &Voters, severity: Option<Severity>) -> Status {
    if state.is_stopped {
        return Status::Stopped;
    }

    if state.leader.is_none() {
        // The members that are heard from may be cut off from a majority that has a leader.
        let hidden = state.voters().filter(|(_, member)| member.presence.may_hide_a_leader());
        return if hidden.count() >= voters.needed { Status::Unknown } else { Status::Leaderless };
    }

    if severity.is_some() {
        Status::Degraded
    } else if state.voters().all(|(_, member)| member.presence == Presence::Reports) {
        Status::Healthy
    } else {
        Status::Unknown
    }
}

impl Judgement {
    /// Whether a rollout must wait.
    #[must_use]
    pub fn blocks_rollout(&self) -> bool {
        self.problems.iter().any(|problem| problem.blocks_rollout)
    }

    /// Returns each code that decides the verdict once, the worst first.
    #[must_use]
    pub fn codes(&self) -> Vec<&str> {
        let mut seen = BTreeSet::new();
        let rated = self.problems.iter().filter(|problem| problem.severity.is_some());
        rated.map(|problem| problem.kind.code()).filter(|code| seen.insert(*code)).collect()
    }

    /// Returns the problems, grouped by their remedy. The worst group comes first.
    #[must_use]
    pub fn entries(&self) -> Vec<Entry<'_>> {
        entries::of(&self.problems)
    }
}

impl Status {
    /// Returns the stable machine-readable name.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Status::Healthy => "healthy",
            Status::Degraded => "degraded",
            Status::Leaderless => "leaderless",
            Status::Stopped => "stopped",
            Status::Unknown => "unknown",
        }
    }
}
