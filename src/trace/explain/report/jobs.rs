//! Formats `JobProblems` (`diagnosis/jobs.rs`) as text and JSON: the conditions that members
//! reported about scheduled jobs, each job's last failure, and its missed due times.
//!
//! A run *gives up* if none of its attempts succeeds. Its `Failure` *holds* until it is *cleared*,
//! when the job succeeds again or the members stop reporting it. A condition holds until it ends.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;

use serde_json::{Value, json};

use crate::trace::explain::diagnosis::jobs::{Failure, JobProblems};
use crate::trace::explain::timeline::codes::{JobOutcome, Problem};
use crate::trace::explain::timeline::moment::iso;
use crate::trace::name::plain;
use crate::trace::sorting::OrderBy;
use crate::trace::{JobAttempt, Name, printable};

/// The conditions of jobs, each with its remedy.
const REMEDIES: [(Problem, &str); 5] = [
    (
        Problem::JobTable,
        "see \"The job table\" in docs/jobs.md: `hustings resign --clear-jobs` discards the stored value.",
    ),
    (Problem::JobClock, "synchronize the members' clocks."),
    (
        Problem::JobGaveUp,
        "repeat the run that gave up with `hustings job retry`, once its cause is fixed. `retry_for` outlasts an outage, and a higher `drain_limit` a planned stop.",
    ),
    (
        Problem::JobOverdue,
        "check with `hustings status` whether the overdue job's last run still goes on, and whether the leader runs the jobs.",
    ),
    (Problem::JobFailing, "read the log of the failing job on the leader."),
];

const LINES_MAX: usize = 8;

impl JobProblems {
    /// Returns the remedy for each problem that holds. `explained` are the failed jobs that the
    /// report's faults already give advice for (`steps.rs`). With any, that for `JobFailing` is
    /// left out.
    pub(crate) fn advice(&self, explained: &BTreeSet<&Name>) -> Vec<&'static str> {
        let is_due = |problem: &Problem| {
            self.holds(problem) && (*problem != Problem::JobFailing || explained.is_empty())
        };
        let mut advice =
            Vec::from_iter(REMEDIES.into_iter().filter(|it| is_due(&it.0)).map(|it| it.1));

        let mut failures = explained.iter().filter_map(|job| self.failures.get(*job));
        if !self.holds(&Problem::JobGaveUp) && failures.any(|failure| failure.runs_given_up > 0) {
            advice.push(
                "if `hustings job list` still shows lost runs that you need, repeat them with `hustings job retry`.",
            );
        }
        advice
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "conditions": self.texts(),
            "missed": self.missed.iter().map(|(job, (count, _))| (&**job, *count)).collect::<Value>(),
            "failures": self.failures.values().map(Failure::to_json).collect::<Value>(),
        })
    }
}

impl fmt::Display for JobProblems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (code, text) in self.texts() {
            match text {
                Some(text) => write!(f, "\nCondition: {}.", printable(text))?,
                None => write!(
                    f,
                    "\nCondition: {}, since before the evidence; `hustings status` has the details.",
                    plain(code)
                )?,
            }
        }

        let mut failures = Vec::from_iter(self.failures.values());
        failures.order_by_key(|it| Reverse((it.holds(), it.attempt.gave_up, it.at)));
        for Failure { attempt, node, at, runs_given_up, cleared } in failures.iter().take(LINES_MAX)
        {
            write!(f, "\nAt {} on {node}, {attempt}.", at.clock())?;
            if *runs_given_up > 1 {
                write!(f, " In all, {runs_given_up} of its runs gave up.")?;
            }
            if let Some(cleared) = cleared {
                write!(f, " Cleared at {}.", cleared.clock())?;
            }
        }
        if failures.len() > LINES_MAX {
            write!(f, "\n--json lists all {} jobs that failed.", failures.len())?;
        }

        for (job, (count, at)) in self.missed.iter().take(LINES_MAX) {
            write!(
                f,
                "\nBy {}, job {job} had missed {count} of its due times, after downtime, retries, long runs or a clock step.",
                at.clock()
            )?;
        }
        if self.missed.len() > LINES_MAX {
            write!(f, "\n--json lists all {} jobs that missed due times.", self.missed.len())?;
        }
        Ok(())
    }
}

impl Failure {
    fn to_json(&self) -> Value {
        json!({
            "job": &*self.attempt.job,
            "due": self.attempt.due,
            "attempt": self.attempt.attempt,
            "outcome": &*self.attempt.outcome,
            "reason": self.attempt.reason.as_deref(),
            "late": self.attempt.late,
            "error": self.attempt.error,
            "gave_up": self.attempt.gave_up,
            "runs_given_up": self.runs_given_up,
            "node": &*self.node,
            "at": iso(self.at),
            "cleared": self.cleared.map(iso),
        })
    }
}

/// `job report (due 2026-01-01T02:30:00Z, attempt 3) failed, and the run gave up: no database`
impl fmt::Display for JobAttempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let due = self.due.as_ref().map(|due| format!("due {}, ", printable(due)));
        write!(f, "job {} ({}attempt {}", self.job, due.unwrap_or_default(), self.attempt)?;
        self.order.iter().try_for_each(|id| write!(f, ", order {}", printable(id)))?;
        f.write_str(") ")?;

        match self.ending() {
            JobOutcome::PlannedStop => f.write_str("was interrupted by a planned stop")?,
            JobOutcome::Cancelled => f.write_str("was cancelled by an operator")?,
            JobOutcome::Unknown => f.write_str("was found without an outcome")?,
            JobOutcome::Interrupted => f.write_str("was interrupted")?,
            _ => f.write_str(&plain(&self.outcome))?,
        }
        if self.late {
            f.write_str(", returned late")?;
        }
        if self.gave_up {
            f.write_str(", and the run gave up")?;
        }
        self.error.iter().try_for_each(|error| write!(f, ": {}", printable(error)))
    }
}
