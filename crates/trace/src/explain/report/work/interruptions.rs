//! The text and JSON of work that an incident interrupted: idle jobs and dropped work.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::explain::diagnosis::{DroppedWork, IdleJob, IdleReason};
use crate::explain::report::lines::Line;
use crate::explain::report::words::{grouped, short_list};
use crate::explain::timeline::{Moment, Reason, iso, spoken};

impl IdleJob {
    /// Returns a sentence for each reason, with the longest time among its jobs.
    pub(in crate::explain::report) fn describe_all(all: &[IdleJob]) -> Vec<String> {
        grouped(all, |it| it.reason).iter().map(|alike| IdleJob::describe_alike(alike)).collect()
    }

    /// Describes jobs that were idle for the same reason.
    fn describe_alike(alike: &[&IdleJob]) -> String {
        let noun = if alike.len() == 1 { "Job" } else { "Jobs" };
        let jobs = short_list(alike.iter().map(|it| &it.job));

        let lengths = BTreeSet::from_iter(alike.iter().map(|it| it.until.since(it.from)));
        let longest = spoken(lengths.last().copied().unwrap_or_default());
        let bound = if lengths.len() > 1 { "up to " } else { "" };
        let so_far = if alike.iter().all(|it| it.is_over) { "" } else { " so far" };
        let length = format!("{bound}{longest}{so_far}");

        match alike[0].reason {
            IdleReason::Handover => format!(
                "{noun} {jobs} had stopped earlier, and did not run for {length}: the handover \
                 waited for other work."
            ),
            IdleReason::Turn => format!(
                "{noun} {jobs} then waited {length} for a turn: jobs that a crash has interrupted \
                 do not all start at once."
            ),
        }
    }

    pub(in crate::explain::report) fn to_json(&self) -> Value {
        let reason = match self.reason {
            IdleReason::Handover => "handover",
            IdleReason::Turn => "turn",
        };
        json!({
            "job": &*self.job,
            "reason": reason,
            "from": iso(self.from),
            "to": self.is_over.then(|| iso(self.until)),
            "length_s": self.until.since(self.from).as_secs_f64(),
        })
    }
}

impl DroppedWork {
    pub(crate) fn advice(&self) -> &'static str {
        if self.cause != Reason::DrainLimit {
            "remove the cause for which the lease was lost."
        } else if self.has_stalled {
            "to replace stalled work sooner, lower `drain_limit`, but not below the longest job."
        } else {
            "set `drain_limit` above the longest job, and the platform's grace period above that; \
             a handover may then wait that long. Work that waits between jobs must stop waiting \
             when it is asked to stop."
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
    pub(in crate::explain::report) fn line(&self, has_gap: bool, now: Moment) -> Line {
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

        // A frozen member records the drop when it thaws, though its guard may have acted in time.
        let when = if self.has_lost_lease() { "by" } else { "at" };
        let time = self.at.shown(now);
        let text = format!("{} {how} in T{}{gap}.", self.node, self.term);
        Line::labelled(&format!("Work dropped {when} {time}"), &text)
    }
}
