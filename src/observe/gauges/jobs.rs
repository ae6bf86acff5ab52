//! A member's knowledge of its group's jobs. The driver publishes it for the status and metrics.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::observe::conditions::ConditionKind;
use crate::observe::job_table::{Entry, Outcome, Table, WallTime};
use crate::raft::types::{ClusterHash, Term, Time};

#[derive(Debug, Clone, Default)]
pub(crate) struct JobSummary {
    pub(crate) stored: Option<Arc<StoredTable>>,
    pub(crate) problems: Vec<JobProblem>,
    /// The term of the leader, while one is known.
    pub(crate) leader_term: Option<Term>,
    /// The member's monotonic and wall clocks when it last looked for problems.
    #[cfg_attr(not(feature = "telemetry"), allow(dead_code, reason = "only a metric needs it"))]
    pub(crate) scanned_at: Option<(Time, WallTime)>,
}

/// A job table that its first reader parses, so that no commit waits for that.
#[derive(Debug)]
pub(crate) struct StoredTable {
    value: Bytes,
    cluster: ClusterHash,
    parsed: OnceLock<Option<Table>>,
}

/// An active condition about jobs.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct JobProblem {
    pub(crate) kind: ConditionKind,
    pub(crate) jobs: Vec<String>,
    /// The overdue jobs that wait for their own previous run.
    pub(crate) blocked: Vec<String>,
    pub(crate) detail: String,
    pub(crate) described_at: WallTime,
}

impl JobSummary {
    /// Returns `None` if the value is no readable table of this cluster.
    pub(crate) fn table(&self) -> Option<&Table> {
        let StoredTable { value, cluster, parsed } = self.stored.as_deref()?;
        let parse = || Table::decode(value).ok().filter(|table| table.cluster == cluster.0);
        parsed.get_or_init(parse).as_ref()
    }

    /// The jobs that the last leader's application has declared. The table also keeps jobs that are
    /// no longer declared.
    pub(crate) fn declared(&self) -> impl Iterator<Item = (&String, &Entry)> {
        let jobs = self.table().into_iter().flat_map(|table| &table.jobs);
        jobs.filter(|(_, entry)| entry.undeclared.is_none())
    }

    /// The entries of the declared jobs, and those of their ordered runs.
    pub(crate) fn runs(&self) -> impl Iterator<Item = &Entry> {
        self.declared().flat_map(|(_, entry)| entry.ordered.as_deref().into_iter().chain([entry]))
    }

    pub(crate) fn problem(&self, kind: ConditionKind) -> Option<&JobProblem> {
        self.problems.iter().find(|problem| problem.kind == kind)
    }

    /// Whether the condition holds for that job.
    pub(crate) fn has(&self, kind: ConditionKind, job: &str) -> bool {
        self.problem(kind).is_some_and(|problem| problem.jobs.iter().any(|name| name == job))
    }

    /// The time for which the job's current attempt has run, which may be one of an ordered run.
    #[cfg(feature = "telemetry")]
    pub(crate) fn attempt_age(&self, job: &Entry, now: Time) -> Option<std::time::Duration> {
        let mut runs = job.ordered.as_deref().into_iter().chain([job]);
        let started = runs.find(|run| run.runs_under(self.leader_term))?.at?;
        let (at, date) = self.scanned_at?;
        Some((date + now.since(at)).since(started))
    }
}

impl StoredTable {
    pub(crate) fn new(value: Bytes, cluster: ClusterHash) -> StoredTable {
        StoredTable { value, cluster, parsed: OnceLock::new() }
    }
}

impl Entry {
    /// Whether its last attempt is known to be running, which only one of the current leader is.
    pub(crate) fn runs_under(&self, leader_term: Option<Term>) -> bool {
        self.outcome == Some(Outcome::Running) && leader_term == Some(Term(self.term))
    }
}
