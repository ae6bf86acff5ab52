//! The text and JSON of the leader's work: its timeline and its last state.

mod gaps;
mod interruptions;

use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use crate::advice::{Advice, Command};
use crate::explain::diagnosis::{Refusal, WorkState, WorkStatus};
use crate::explain::timeline::{History, RequestsState, Stretch, Work, iso, spoken};

/// The age of the last progress is shown from this on.
const PROGRESS_AGE_MIN: Duration = Duration::from_secs(10);

impl History {
    /// Returns a JSON array of the periods in which the work ran, did not run, or was unobserved.
    #[must_use]
    pub fn work_to_json(&self) -> Value {
        self.work.iter().map(stretch_json).collect()
    }
}

fn stretch_json(stretch: &Stretch) -> Value {
    let kind = match stretch.work {
        Work::Running => "running",
        Work::Idle => "none",
        Work::Unproven | Work::Unrecorded | Work::Unobserved => "unobserved",
    };
    json!({ "from": iso(stretch.from), "to": iso(stretch.until), "kind": kind })
}

impl WorkStatus {
    /// Returns advice if the work is absent or slow to stop, whatever the cause.
    pub(crate) fn advice(&self) -> Option<Advice> {
        if self.is_slow_to_stop() {
            let wait = "wait for the handover, which ends when the work returns or reaches \
                        `drain_limit`. ";
            let list = Command::on_group("job list");
            return Some(Advice::new(wait) + list + " shows the runs that it waits for.");
        }

        if self.state == WorkState::Absent {
            let retry = "no work ran when the evidence ends: run this command again in a few \
                         seconds, or read a longer time.";
            return Some(retry.into());
        }
        None
    }

    pub(crate) fn to_json(&self) -> Value {
        let state = match self.state {
            WorkState::Running => "running",
            WorkState::Failing => "failing",
            WorkState::Absent => "none",
            WorkState::Unknown => "unknown",
        };
        json!({
            "state": state,
            "node": self.node.as_deref(),
            "since": self.since.map(iso),
            "progress_ago_s": self.progress_ago.map(|ago| ago.as_secs_f64()),
            "stopping_since": self.stopping.map(|(at, _)| iso(at)),
            "requests_refused": self.refusal.as_ref().map(Refusal::to_json),
        })
    }

    fn failure_verb(&self) -> &'static str {
        if self.has_returned {
            "ended"
        } else if self.is_partial {
            "failed at least"
        } else {
            "failed"
        }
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

        if let Some(error) = &serving.error {
            write!(f, " ({error})")?;
        }
        Ok(())
    }
}

impl fmt::Display for WorkStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(refusal) = &self.refusal {
            return refusal.fmt(f);
        }

        let Some(since) = self.since else { return f.write_str("whether work runs is unknown") };
        let is_failing = self.state == WorkState::Failing;
        if is_failing {
            write!(f, "the work has {} {} times", self.failure_verb(), self.failures)?;
        } else if let Some(node) = &self.node {
            write!(f, "work is running on {node},")?;
        } else {
            f.write_str("no work is running,")?;
        }

        let now = since.after(self.lasted);
        let bound = if self.has_beginning { "" } else { " at least" };
        write!(f, "{bound} since {} ({})", since.shown(now), spoken(self.lasted))?;

        if let Some(ago) = self.progress_ago.filter(|ago| *ago >= PROGRESS_AGE_MIN) {
            write!(f, ", last progress recorded {} ago", spoken(ago))?;
        }
        if let Some((_, lasted)) = self.stopping {
            write!(f, ", and was asked to stop {} ago: a handover waits for it", spoken(lasted))?;
        }
        if is_failing && let Some(node) = &self.node {
            write!(f, ", and has started again on {node}")?;
        }
        Ok(())
    }
}
