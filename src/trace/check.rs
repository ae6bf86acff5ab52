//! Re-derives from the evidence in a trace whether the rules of the protocol held.
//!
//! Votes, acknowledgements and their order are the evidence; what a node says of itself proves
//! nothing. The rules are those of [`properties`](crate::properties), as far as a trace can show
//! them.
//!
//! ```
//! use hustings::trace::{Checker, Reader};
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
//! # What no trace shows
//!
//! Heartbeats are in no journal, and so are neither the promises that they bring nor how long these
//! last. E1 is judged by the promises that voters name with their votes, and by two leaders that were
//! exclusive at once for longer than their clocks are in doubt, 10 ms. A lease that is too long by a
//! round trip or a margin, and a promise that is broken before anybody else leads (E2, E3), remain
//! unseen.
//!
//! Older spans name no disk: what differs between two starts may be due to a disk that was
//! replaced. Where S2, S3, S4, S5 and D1 depend on that, they need journals.

mod clocks;
mod elections;
mod findings;
mod group;
mod leases;
mod log;
mod outcome;
mod process;
mod ranges;
mod votes;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Fact, Name, Record, Source, Who};
use group::Group;

pub use elections::{BallotCast, Ballots};
pub use findings::{Judgement, Missing, Proof, Verdict};
pub use outcome::{Format, Outcome, Overall};

/// Collects the evidence of a trace, and judges it.
#[derive(Debug, Default)]
pub struct Checker {
    groups: BTreeMap<(Name, Name), Group>,
}

/// What the evidence of one group comes to.
#[derive(Debug, Clone)]
pub struct Report {
    /// The cluster.
    pub cluster: Name,
    /// The group.
    pub group: Name,
    /// The nodes that speak in the trace.
    pub nodes: Vec<Name>,
    /// The first and the last term.
    pub terms: (u64, u64),
    /// In how many terms somebody led.
    pub leaderships: u64,
    /// One for each rule.
    pub judgements: Vec<Judgement>,
    /// What nodes have told their operators. It is no evidence, and worth a look.
    pub alarms: Vec<Alarm>,
}

/// An alarm that a node has raised.
#[derive(Debug, Clone)]
pub struct Alarm {
    /// Who raised it.
    pub by: Arc<Who>,
    /// What: `equivocation`.
    pub alarm: Name,
    /// About whom.
    pub about: Option<Name>,
    /// Where it was read.
    pub source: Source,
}

impl Checker {
    /// A checker without evidence.
    #[must_use]
    pub fn new() -> Checker {
        Checker::default()
    }

    /// Takes note of a record.
    pub fn add(&mut self, record: &Record) {
        // What a node says of its own health is no evidence.
        if let Fact::Alive(_)
        | Fact::Condition { .. }
        | Fact::WorkDropped { .. }
        | Fact::WorkOutcome { .. }
        | Fact::Handover { .. }
        | Fact::PeerLost { .. }
        | Fact::PeerRegained { .. } = record.fact
        {
            return;
        }
        let Who { cluster, group, .. } = &*record.who;
        // Nearly every trace is of one group.
        if let Some(mut only) = self.groups.first_entry()
            && only.key().0 == *cluster
            && only.key().1 == *group
        {
            return only.get_mut().add(record);
        }
        self.groups.entry((cluster.clone(), group.clone())).or_default().add(record);
    }

    /// Who voted for whom in a term, in each group, and who is its leader by these votes.
    #[must_use]
    pub fn ballots(&self, term: u64) -> Vec<Ballots> {
        let of =
            |((cluster, name), group): (&(Name, Name), &Group)| group.ballots(cluster, name, term);
        self.groups.iter().filter_map(of).collect()
    }

    /// Judges what was added.
    #[must_use]
    pub fn finish(self) -> Vec<Report> {
        self.groups.into_iter().map(|((cluster, name), group)| group.judge(cluster, name)).collect()
    }
}
