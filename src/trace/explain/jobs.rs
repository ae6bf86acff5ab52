//! Finds the jobs that failed, and the conditions of jobs that hold at the end of the evidence.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::moment::{Moment, iso};
use super::{Event, Fact, History, Name, Role, SignOfLife, plain};
use crate::trace::{JobAttempt, printable};

const GAVE_UP: &str = "job_gave_up";
/// The conditions of jobs, each with its remedy.
const REMEDIES: [(&str, &str); 5] = [
    (
        "job_table",
        "see \"The job table\" in docs/jobs.md: `hustings resign --clear-jobs` discards the stored value.",
    ),
    ("job_clock", "synchronize the members' clocks."),
    (
        GAVE_UP,
        "fix the job that gave up, and make up for its run if you need it: that run does not start again.",
    ),
    (
        "job_overdue",
        "check with `hustings status` whether the overdue job's last run still goes on, and whether the leader runs the jobs.",
    ),
    ("job_failing", "read the log of the failing job on the leader."),
];
/// A condition follows its cause only after a commit, so a sign of life may lag by this much.
const CONDITION_LAG: Duration = Duration::from_secs(2);
const LINES_MAX: usize = 8;

/// `Display` begins a new line for each condition and each job.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct JobProblems {
    /// By code and member: when it was reported, and its text if the evidence has that.
    conditions: BTreeMap<(Name, Name), (Moment, Option<Name>)>,
    /// By job: its last run that gave up, or else its last failed attempt.
    failures: BTreeMap<Name, Failure>,
    /// By job: the due times that it missed, and when it last reported some.
    missed: BTreeMap<Name, (u64, Moment)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Failure {
    attempt: JobAttempt,
    node: Name,
    at: Moment,
    runs_given_up: u64,
    /// When the job next succeeded, or the members no longer reported that it gave up.
    cleared: Option<Moment>,
}

pub(super) fn is_job_condition(code: &str) -> bool {
    REMEDIES.iter().any(|(known, _)| *known == code)
}

impl JobProblems {
    pub(super) fn of(history: &History) -> JobProblems {
        let mut problems = JobProblems::default();
        for event in &history.events {
            match &event.record.fact {
                Fact::JobAttempt(attempt) => problems.add_attempt(event, attempt),
                Fact::Alive(sign) => problems.add_sign(event, sign),
                Fact::Condition { condition, holds, text, .. } if is_job_condition(condition) => {
                    let key = (condition.clone(), event.node().clone());
                    match holds {
                        true => problems.conditions.insert(key, (event.at, Some(text.clone()))),
                        false => problems.conditions.remove(&key),
                    };
                }
                _ => {}
            }
        }
        problems
    }

    fn add_attempt(&mut self, event: &Event, attempt: &JobAttempt) {
        if attempt.missed > 0 {
            let (count, at) = self.missed.entry(attempt.job.clone()).or_default();
            *count = count.saturating_add(attempt.missed);
            *at = event.at;
        }

        let known = self.failures.get_mut(&attempt.job);
        let before = known.as_ref().map_or(0, |failure| failure.runs_given_up);
        let has_failed = match &*attempt.outcome {
            "failed" | "timed_out" => true,
            "interrupted" => attempt.due.is_some(),
            // Its own leader may have recorded more, without committing it.
            "unknown" => known.as_ref().is_none_or(|known| {
                (&known.attempt.due, known.attempt.attempt) != (&attempt.due, attempt.attempt)
            }),
            _ => false,
        };

        if attempt.gave_up || (has_failed && before == 0) {
            // A successor reports a run again if its outcome was not committed.
            if before > 0 && known.is_some_and(|known| known.attempt.due == attempt.due) {
                return;
            }
            let failure = Failure {
                attempt: attempt.clone(),
                node: event.node().clone(),
                at: event.at,
                runs_given_up: before + u64::from(attempt.gave_up),
                cleared: None,
            };
            self.failures.insert(attempt.job.clone(), failure);
        } else if let Some(failure) = known
            && attempt.outcome == "succeeded"
        {
            failure.cleared.get_or_insert(event.at);
        }
    }

    /// Applies a sign of life, which lists all conditions of its member.
    fn add_sign(&mut self, event: &Event, sign: &SignOfLife) {
        for code in sign.conditions.iter().filter(|code| is_job_condition(code)) {
            self.conditions.entry((code.clone(), event.node().clone())).or_default();
        }

        // The leader also speaks for members that died with a condition.
        let leads = sign.role == Role::Leader;
        let is_settled = |since: Moment| event.at.since(since) >= CONDITION_LAG;
        self.conditions.retain(|(code, node), (reported, _)| {
            let is_outdated = node == event.node() || (leads && is_settled(*reported));
            sign.conditions.contains(code) || !is_outdated
        });

        if sign.leader.is_some() && !self.texts().contains_key(GAVE_UP) {
            for failure in self.failures.values_mut().filter(|it| it.holds() && is_settled(it.at)) {
                failure.cleared = Some(event.at);
            }
        }
    }

    /// Returns the newest text of each condition that holds, by code.
    fn texts(&self) -> BTreeMap<&str, Option<&str>> {
        let mut reports = Vec::from_iter(&self.conditions);
        reports.sort_by_key(|(_, (reported, _))| *reported);
        reports.into_iter().map(|((code, _), (_, text))| (&**code, text.as_deref())).collect()
    }

    /// Returns the remedy for each problem that holds.
    pub(super) fn advice(&self) -> impl Iterator<Item = &'static str> {
        REMEDIES.into_iter().filter(|(code, _)| self.holds(code)).map(|(_, remedy)| remedy)
    }

    pub(super) fn need_action(&self) -> bool {
        self.advice().next().is_some()
    }

    fn holds(&self, code: &str) -> bool {
        self.texts().contains_key(code)
            || (code == GAVE_UP && self.failures.values().any(Failure::holds))
    }

    pub(super) fn to_json(&self) -> Value {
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
        failures.sort_by_key(|it| Reverse((it.holds(), it.attempt.gave_up, it.at)));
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
                "\nBy {}, job {job} had missed {count} of its due times, after downtime, long runs or a clock step.",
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
    fn holds(&self) -> bool {
        self.attempt.gave_up && self.cleared.is_none()
    }

    fn to_json(&self) -> Value {
        json!({
            "job": &*self.attempt.job,
            "due": self.attempt.due,
            "attempt": self.attempt.attempt,
            "outcome": &*self.attempt.outcome,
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
        write!(f, "job {} ({}attempt {}) ", self.job, due.unwrap_or_default(), self.attempt)?;
        match &*self.outcome {
            "unknown" => f.write_str("was found without an outcome")?,
            "interrupted" => f.write_str("was interrupted")?,
            _ => f.write_str(&plain(&self.outcome))?,
        }
        if self.gave_up {
            f.write_str(", and the run gave up")?;
        }
        self.error.iter().try_for_each(|error| write!(f, ": {}", printable(error)))
    }
}
