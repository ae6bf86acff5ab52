//! The text and JSON of the leader's work: its timeline, its gaps (downtimes) and its last state.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::{Value, json};

use super::words::{grouped, named_jobs, short_list};
use crate::advice::{Advice, Command};
use crate::explain::diagnosis::{DroppedWork, IdleJob, IdleReason, Refusal, WorkState, WorkStatus};
use crate::explain::timeline::{
    Gap, History, Moment, Reason, RequestsState, Stretch, Work, iso, spoken,
};

impl History {
    /// Returns a JSON array of the periods in which the work ran, did not run, or was unobserved.
    #[must_use]
    pub fn work_to_json(&self) -> Value {
        let one = |stretch: &Stretch| {
            let kind = match stretch.work {
                Work::Running => "running",
                Work::Idle => "none",
                Work::Unproven | Work::Unrecorded | Work::Unobserved => "unobserved",
            };
            json!({ "from": iso(stretch.from), "to": iso(stretch.until), "kind": kind })
        };
        self.work.iter().map(one).collect()
    }
}

impl WorkStatus {
    /// Returns advice if the work is absent or slow to stop, whatever the cause.
    pub(crate) fn advice(&self) -> Option<Advice> {
        match self.state {
            _ if self.is_slow_to_stop() => Some(
                Advice::new("wait for the handover, which ends when the work returns or reaches `drain_limit`. ")
                    + Command::on_group("job list")
                    + " shows the runs that it waits for.",
            ),
            WorkState::Absent => Some(
                "no work ran when the evidence ends: run this command again in a few seconds, or read a longer time.".into(),
            ),
            _ => None,
        }
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "state": match self.state { WorkState::Running => "running", WorkState::Failing => "failing", WorkState::Absent => "none", WorkState::Unknown => "unknown" },
            "node": self.node.as_deref(),
            "since": self.since.map(iso),
            "progress_ago_s": self.progress_ago.map(|ago| ago.as_secs_f64()),
            "stopping_since": self.stopping.map(|(at, _)| iso(at)),
            "requests_refused": self.refusal.as_ref().map(Refusal::to_json),
        })
    }
}

impl Refusal {
    fn to_json(&self) -> Value {
        json!({
            "state": self.serving.state.code(),
            "since": iso(self.since),
            "error": self.serving.error.as_deref(),
        })
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Refusal { serving, since, has_beginning } = self;
        let what = match serving.state {
            RequestsState::CheckFlapping => "requests are admitted only at times",
            _ => "no member admits requests",
        };
        let bound = if *has_beginning { "" } else { " at least" };
        let lasted = spoken(serving.until.since(*since));
        write!(f, "{what},{bound} since {} ({lasted}): ", since.shown(serving.until))?;

        let node = &serving.node;
        match serving.state {
            RequestsState::CheckFailing => write!(f, "the health check on {node} fails"),
            RequestsState::CheckFlapping => {
                write!(f, "the health check on {node} fails repeatedly")
            }
            RequestsState::Stopping => write!(f, "{node} waits for the open ones"),
            RequestsState::Paused => f.write_str("job requests is paused"),
            RequestsState::SettingUp => write!(f, "{node} runs its set-up"),
            RequestsState::Starting => write!(f, "{node} has not begun to admit them"),
            _ => write!(f, "job requests does not run on {node}"),
        }?;
        serving.error.iter().try_for_each(|error| write!(f, " ({error})"))
    }
}

impl fmt::Display for WorkStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(refusal) = &self.refusal {
            return refusal.fmt(f);
        }

        let Some(since) = self.since else { return f.write_str("whether work runs is unknown") };
        match (self.state, &self.node) {
            (WorkState::Failing, _) => {
                let failed = if self.is_partial { "failed at least" } else { "failed" };
                let verb = if self.has_returned { "ended" } else { failed };
                write!(f, "the work has {verb} {} times", self.failures)?;
            }
            (_, Some(node)) => write!(f, "work is running on {node},")?,
            _ => f.write_str("no work is running,")?,
        }
        let now = since.after(self.lasted);
        let bound = if self.has_beginning { "" } else { " at least" };
        write!(f, "{bound} since {} ({})", since.shown(now), spoken(self.lasted))?;
        if let Some(ago) = self.progress_ago.filter(|ago| ago.as_secs() >= 10) {
            write!(f, ", last progress recorded {} ago", spoken(ago))?;
        }
        if let Some((_, lasted)) = self.stopping {
            write!(f, ", and was asked to stop {} ago: a handover waits for it", spoken(lasted))?;
        }
        match self.node.as_ref().filter(|_| self.state == WorkState::Failing) {
            Some(node) => write!(f, ", and has started again on {node}"),
            None => Ok(()),
        }
    }
}

impl Gap {
    /// Says what the bounds rest on, if the failed work reported no progress.
    pub(crate) fn note_on_progress(&self) -> Option<String> {
        let (_, first) =
            self.failures.first().filter(|(_, run)| run.progress.is_none() && run.job.is_none())?;
        let limit = if self.follows_unknown_wait() {
            "it may have stopped working some time before it failed"
        } else if self.from < first.until && first.is_work() && self.failures.len() > 1 {
            "the upper bound counts each attempt, and one attempt's length before and after them"
        } else {
            return None;
        };
        Some(format!("the work reported no progress (see docs/work.md), so {limit}"))
    }

    /// Names what the whole group lacked.
    pub(crate) fn lack(&self) -> &'static str {
        if self.is_of_requests { "no requests admitted" } else { "no work" }
    }

    pub(crate) fn length(&self) -> String {
        let most = spoken(self.downtime_max);
        if let Some(jobs) = named_jobs(self.jobs()) {
            return match self.after {
                None => {
                    format!("no success of {jobs} for up to {most}, to the end of the evidence")
                }
                Some(Work::Unrecorded) => format!("no success of {jobs} for at least {most}"),
                Some(Work::Unproven) => {
                    let which = if self.other_jobs.is_empty() { "its" } else { "a" };
                    format!("{jobs} failed for {most}, and {which} retry still runs")
                }
                Some(_) => format!("no success of {jobs} for up to {most}"),
            };
        }

        let (least, lack) = (spoken(self.downtime_min), self.lack());
        let begins_amid_failures = self.before.is_none() && self.has_fault();
        // The evidence may begin before the leader's first sign of life.
        let lacks_start = self.is_of_requests && self.before == Some(Work::Unrecorded);
        let mut text = match self.after {
            _ if begins_amid_failures && self.downtime_min.as_secs() == 0 => {
                format!("no proven work for {most}")
            }
            after
                if after == Some(Work::Unrecorded)
                    || self.before.is_none()
                    || lacks_start
                    || self.follows_unknown_wait() =>
            {
                format!("{lack} for at least {least}")
            }
            _ if least == most => format!("{lack} for {most}"),
            _ if self.downtime_min.as_secs() == 0 => format!("{lack} for up to {most}"),
            _ => format!("{lack} for up to {most} (at least {least})"),
        };
        let whole = self.until.since(self.from);
        if whole > self.downtime_max {
            text += &format!(" in total, within {}", spoken(whole));
        }
        text += match self.before {
            None => " from the beginning of the evidence",
            Some(Work::Unrecorded) if !lacks_start => {
                " after the former leader, whose work may have ended earlier"
            }
            Some(_) => "",
        };
        text + match self.after {
            None => ", to the end of the evidence",
            Some(Work::Unrecorded) => "; the next leader's work is unobserved",
            Some(_) => "",
        }
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "from": iso(self.from),
            "to": self.after.map(|_| iso(self.until)),
            "length_s": self.until.since(self.from).as_secs_f64(),
            "min_s": self.downtime_min.as_secs_f64(),
            "max_s": self.proven_downtime_max().map(|it| it.as_secs_f64()),
            "failures": self.failures.len(),
            "job": self.job.as_deref(),
            "jobs": self.jobs().map(|job| &**job).collect::<Value>(),
            "requests": self.is_of_requests,
        })
    }
}

impl IdleJob {
    /// Returns a sentence for each reason, with the longest time among its jobs.
    pub(super) fn describe_all(all: &[IdleJob]) -> Vec<String> {
        let sentence = |group: &Vec<&IdleJob>| {
            let (jobs, is_one) = (short_list(group.iter().map(|it| &it.job)), group.len() == 1);
            let subject = if is_one { format!("Job {jobs}") } else { format!("Jobs {jobs}") };
            let lengths = BTreeSet::from_iter(group.iter().map(|it| it.until.since(it.from)));
            let longest = spoken(lengths.last().copied().unwrap_or_default());
            let bound = if lengths.len() > 1 { "up to " } else { "" };
            let so_far = if group.iter().all(|it| it.is_over) { "" } else { " so far" };

            let length = format!("{bound}{longest}{so_far}");
            match group[0].reason {
                IdleReason::Handover => format!(
                    "{subject} had stopped earlier, and did not run for {length}: the handover waited for other work."
                ),
                IdleReason::Turn => format!(
                    "{subject} then waited {length} for a turn: jobs that a crash has interrupted do not all start at once."
                ),
            }
        };
        grouped(all, |it| it.reason).iter().map(sentence).collect()
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "job": &*self.job,
            "reason": match self.reason { IdleReason::Handover => "handover", IdleReason::Turn => "turn" },
            "from": iso(self.from),
            "to": self.is_over.then(|| iso(self.until)),
            "length_s": self.until.since(self.from).as_secs_f64(),
        })
    }
}

impl DroppedWork {
    pub(crate) fn advice(&self) -> &'static str {
        match self.cause == Reason::DrainLimit {
            true if self.has_stalled => {
                "to replace stalled work sooner, lower `drain_limit`, but not below the longest job."
            }
            true => {
                "set `drain_limit` above the longest job, and the platform's grace period above \
                 that; a handover may then wait that long. Work that waits between jobs must stop \
                 waiting when it is asked to stop."
            }
            false => "remove the cause for which the lease was lost.",
        }
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "node": &*self.node,
            "term": self.term,
            "at": iso(self.at),
            "cause": self.cause.code(),
            "drain_limit_s": self.drain_limit.as_secs_f64(),
            "workless_s": self.gap.as_ref().map(|gap| gap.downtime_max.as_secs_f64()),
            "advice": self.advice(),
        })
    }

    /// `has_gap`: also say for how long no work ran.
    pub(super) fn describe(&self, has_gap: bool, now: Moment) -> String {
        let how = if self.cause == Reason::DrainLimit {
            format!("reached its drain limit of {}", spoken(self.drain_limit))
        } else {
            "lost its lease".to_owned()
        };
        let gap = match &self.gap {
            Some(gap) if !has_gap || gap.failures.len() > 1 => String::new(),
            Some(gap) => format!("; {}", gap.length()),
            None => "; the evidence does not show when work resumed".to_owned(),
        };

        // A frozen member records the drop when it thaws, although its guard may have acted in time.
        let when = if self.has_lost_lease() { "by" } else { "at" };
        let (time, node, term) = (self.at.shown(now), &self.node, self.term);
        format!("Work dropped {when} {time}: {node} {how} in T{term}{gap}.")
    }
}
