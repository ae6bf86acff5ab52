//! The facts from which the remedy for a condition is chosen.

use std::collections::BTreeSet;

use hustings::internal::codes::WaitCode;
use hustings::internal::conditions::{ConditionKind, Subject};

use crate::name::list;

/// A condition, and what is known around it.
#[derive(Debug, Clone)]
pub struct Situation<'a> {
    /// The condition.
    pub kind: ConditionKind,
    /// The members that report it.
    pub reporters: BTreeSet<&'a str>,
    /// The other nodes that those reports name.
    pub peers: BTreeSet<&'a str>,
    /// The jobs that it concerns.
    pub jobs: BTreeSet<&'a str>,
    /// The group's leader.
    pub leader: Option<&'a str>,
    /// What else decides the remedy.
    pub case: Case<'a>,
}

/// A fact that gives a condition a remedy of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case<'a> {
    /// None is known.
    Usual,
    /// The disk without a vote is that of a second process under a peer's name.
    SecondProcess,
    /// The peers run on disks that others have replaced.
    FollowerDisk,
    /// The reporters run on such disks.
    ReplacedDisk,
    /// The clock of this member differs from all others.
    WrongClock(&'a str),
    /// The leader's work has finished.
    Finished,
    /// The leader is drained or a witness. The name is that of a drained member.
    Standby(Option<&'a str>),
    /// The jobs have failed only on the leader, and another member could run them.
    FailsOnlyOnLeader,
    /// This part of the work makes no progress.
    Restart(Restart),
    /// The job's last attempt has failed.
    Failed,
    /// The job's run before still runs.
    StillRuns,
    /// The scheduler holds the job. `None` for a wait of a later release.
    Waits(Option<WaitCode>),
    /// The application runs on every member, and declares no job on any.
    NoJobs,
}

/// The least that must be restarted to end a stall or a silence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restart {
    /// A run of a scheduled job.
    Run,
    /// A continuous job.
    ContinuousJob,
    /// Work without jobs.
    Work,
}

impl<'a> Situation<'a> {
    /// Returns a situation of which only the reporters are known.
    pub fn new(kind: ConditionKind, reporters: impl IntoIterator<Item = &'a str>) -> Situation<'a> {
        Situation {
            kind,
            reporters: reporters.into_iter().collect(),
            peers: BTreeSet::new(),
            jobs: BTreeSet::new(),
            leader: None,
            case: Case::Usual,
        }
    }

    /// Names the members that the remedy concerns, if they are known.
    pub(super) fn subject(&self) -> Option<String> {
        match (self.case, Subject::of(self.kind)) {
            (Case::WrongClock(node), _) => Some(node.to_owned()),
            (Case::SecondProcess | Case::FollowerDisk, _) | (_, Subject::Peers) => {
                named(&self.peers)
            }
            (_, Subject::Reporter) => named(&self.reporters),
            (_, Subject::Both) if !self.peers.is_empty() => named(&(&self.reporters | &self.peers)),
            (_, Subject::Leader) => self.leader.map(str::to_owned),
            (_, Subject::Both | Subject::Group) => None,
        }
    }

    pub(super) fn subject_or(&self, words: &str) -> String {
        self.subject().unwrap_or_else(|| words.to_owned())
    }
}

/// `a, b and c`
pub(super) fn named(nodes: &BTreeSet<&str>) -> Option<String> {
    (!nodes.is_empty()).then(|| list(&Vec::from_iter(nodes)))
}

/// Returns the name, if there is exactly one.
pub(crate) fn only<'a>(names: &BTreeSet<&'a str>) -> Option<&'a str> {
    if names.len() == 1 { names.first().copied() } else { None }
}
