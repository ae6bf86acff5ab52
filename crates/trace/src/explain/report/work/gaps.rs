//! The text and JSON of a gap (a downtime): a time in which no work ran.

use serde_json::{Value, json};

use crate::explain::report::words::named_jobs;
use crate::explain::timeline::{Gap, Work, iso, spoken};

impl Gap {
    /// Says what the bounds rest on, if the failed work reported no progress.
    pub(crate) fn note_on_progress(&self) -> Option<String> {
        let (_, first) = self.failures.first()?;
        if first.progress.is_some() || first.job.is_some() {
            return None;
        }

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

    /// Says for how long no work ran, and what the evidence leaves open at either end.
    pub(crate) fn length(&self) -> String {
        if let Some(jobs) = named_jobs(self.jobs()) {
            return self.length_for_jobs(&jobs);
        }

        // A series of failures has runs between them.
        let mut text = self.describe_bounds();
        let whole = self.until.since(self.from);
        if whole > self.downtime_max {
            text += &format!(" in total, within {}", spoken(whole));
        }

        text += match self.before {
            None => " from the beginning of the evidence",
            Some(Work::Unrecorded) if !self.lacks_start_of_refusal() => {
                " after the former leader, whose work may have ended earlier"
            }
            Some(_) => "",
        };
        text += match self.after {
            None => ", to the end of the evidence",
            Some(Work::Unrecorded) => "; the next leader's work is unobserved",
            Some(_) => "",
        };
        text
    }

    /// Describes the gap of `jobs`, which failed while other work ran.
    fn length_for_jobs(&self, jobs: &str) -> String {
        let most = spoken(self.downtime_max);
        match self.after {
            None => format!("no success of {jobs} for up to {most}, to the end of the evidence"),
            Some(Work::Unrecorded) => format!("no success of {jobs} for at least {most}"),
            Some(Work::Unproven) => {
                let which = if self.other_jobs.is_empty() { "its" } else { "a" };
                format!("{jobs} failed for {most}, and {which} retry still runs")
            }
            Some(_) => format!("no success of {jobs} for up to {most}"),
        }
    }

    fn describe_bounds(&self) -> String {
        let lack = self.lack();
        let least = spoken(self.downtime_min);
        let most = spoken(self.downtime_max);

        // A lower bound of less than a second is not worth stating.
        let has_lower_bound = self.downtime_min.as_secs() > 0;
        let begins_amid_failures = self.before.is_none() && self.has_fault();

        if begins_amid_failures && !has_lower_bound {
            format!("no proven work for {most}")
        } else if self.may_be_longer() {
            format!("{lack} for at least {least}")
        } else if least == most {
            format!("{lack} for {most}")
        } else if has_lower_bound {
            format!("{lack} for up to {most} (at least {least})")
        } else {
            format!("{lack} for up to {most}")
        }
    }

    /// Whether the gap may have begun earlier or ended later than the records show.
    fn may_be_longer(&self) -> bool {
        self.before.is_none()
            || self.after == Some(Work::Unrecorded)
            || self.lacks_start_of_refusal()
            || self.follows_unknown_wait()
    }

    /// The evidence may begin before the leader's first sign of life, which shows the refusal.
    fn lacks_start_of_refusal(&self) -> bool {
        self.is_of_requests && self.before == Some(Work::Unrecorded)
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
