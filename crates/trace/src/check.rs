//! Re-derives from the evidence in a trace whether the rules of the protocol held.
//!
//! Votes, acknowledgements and their order are the evidence; what a node says of itself proves
//! nothing. The rules are those of the library's `properties.md`, as far as a trace can show
//! them.
//!
//! ```
//! use hustings_trace::{Checker, Reader};
//!
//! let (mut reader, mut checker) = (Reader::new(), Checker::new());
//! reader.read("nothing", &b""[..], &mut |read| {
//!     if let Ok(record) = read {
//!         checker.add(&record);
//!     }
//! });
//! assert!(checker.finish().is_empty());
//! ```
//!
//! Records may come from any mixture of files, in any order of them, and more than once. Memory grows
//! with the number of nodes, terms and gaps, not with the length of the trace.
//!
//! # Limits
//!
//! Journals omit heartbeats, and with them the lease grants that they renew. E1 is checked against
//! the grants that voters report with their votes, and against overlaps of two exclusive leaders
//! that exceed the clock tolerance of 10 ms. A lease that is too long by a round trip or a margin,
//! and a grant that is broken before another node leads (E2, E3), are not detected.
//!
//! Where a journal has thinned the events of a loop, every rule is unprovable. Thinned signs of life
//! and routine commits change no verdict.
//!
//! Older spans have no disk id, so a replaced disk may explain a difference between two processes.
//! Where S2, S3, S4, S5 and D1 depend on that, they need journals.

mod clocks;
mod elections;
mod findings;
mod group;
mod leases;
mod log;
mod outcome;
mod process;
mod ranges;
mod thinned;
mod votes;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Fact, Name, Record, Source, Who};
use group::Group;

pub use elections::{BallotCast, Ballots};
pub use findings::{Judgement, Missing, Proof, Verdict};
pub use outcome::{Format, Outcome, Overall};

/// Collects records, and checks the protocol's rules against them.
#[derive(Debug, Default)]
pub struct Checker {
    groups: BTreeMap<(Name, Name), Group>,
}

/// The result of checking the election protocol's rules against the records of one group.
#[derive(Debug, Clone)]
pub struct Report {
    /// The cluster.
    pub cluster: Name,
    /// The group.
    pub group: Name,
    /// The nodes that have records.
    pub nodes: Vec<Name>,
    /// The first and the last term.
    pub terms: (u64, u64),
    /// The number of terms that had a leader.
    pub leaderships: u64,
    /// One result per rule.
    pub judgements: Vec<Judgement>,
    /// The alarms that nodes raised. They do not affect the verdicts.
    pub alarms: Vec<Alarm>,
}

/// An alarm that a node has raised.
#[derive(Debug, Clone)]
pub struct Alarm {
    /// The process that raised it.
    pub by: Arc<Who>,
    /// The alarm code, such as `equivocation`.
    pub alarm: Name,
    /// The peer that it concerns.
    pub about: Option<Name>,
    /// The position in the input.
    pub source: Source,
}

impl Checker {
    /// Returns an empty checker.
    #[must_use]
    pub fn new() -> Checker {
        Checker::default()
    }

    /// Adds one recorded event of a node to those that [`Checker::finish`] checks.
    pub fn add(&mut self, record: &Record) {
        // Health reports are not evidence for any rule.
        if let Fact::Alive(_)
        | Fact::Condition(_)
        | Fact::WorkDropped { .. }
        | Fact::WorkOutcome { .. }
        | Fact::JobAttempt(_)
        | Fact::JobLost { .. }
        | Fact::JobWaiting { .. }
        | Fact::Requests { .. }
        | Fact::JobDeclared { .. }
        | Fact::JobOrdered { .. }
        | Fact::Handover { .. }
        | Fact::HandoverReceived { .. }
        | Fact::Thinned { first: 0, incomplete_from: None, .. }
        | Fact::StepLost { .. }
        | Fact::Stopping { .. }
        | Fact::StartFailed { .. }
        | Fact::CommandStarted
        | Fact::CommandExited { .. }
        | Fact::HolderKilled { .. }
        | Fact::PeerLost { .. }
        | Fact::PeerRegained { .. } = record.fact
        {
            return;
        }
        if matches!(record.fact, Fact::CollectiveState { .. }) && record.source.span.is_none() {
            return;
        }

        let Who { cluster, group, .. } = &*record.who;
        // Fast path: most input has only one group, whose key then need not be cloned.
        if let Some(mut only) = self.groups.first_entry()
            && only.key().0 == *cluster
            && only.key().1 == *group
        {
            return only.get_mut().add(record);
        }
        self.groups.entry((cluster.clone(), group.clone())).or_default().add(record);
    }

    /// Checks the rules, and returns one report per group.
    #[must_use]
    pub fn finish(self) -> Vec<Report> {
        self.groups.into_iter().map(|((cluster, name), group)| group.judge(cluster, name)).collect()
    }
}

impl Ballots {
    /// Returns each group's votes in `term`, and the leader that they elect.
    #[must_use]
    pub fn of(checker: &Checker, term: u64) -> Vec<Ballots> {
        let of =
            |((cluster, name), group): (&(Name, Name), &Group)| group.ballots(cluster, name, term);
        checker.groups.iter().filter_map(of).collect()
    }
}
