//! The period that a report covers, and the list of the other incidents in it.

use std::cmp::Reverse;
use std::time::Duration;

use serde_json::{Value, json};

use super::finding::Diagnosis;
use crate::OrderBy;
use crate::advice::{Command, Target};
use crate::explain::diagnosis::{Cause, Episode, Fault, Verdict, other_faults};
use crate::explain::timeline::{Gap, History, Moment, iso, spoken};

/// Only this many of the longest incidents, and the newest, are diagnosed. The rest are counted.
const DIAGNOSED_MAX: usize = 200;

#[derive(Debug, Clone)]
pub(crate) struct Period {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    /// Longest first.
    incidents: Vec<Listed>,
    /// The number of other incidents, including those that are not diagnosed.
    count: usize,
}

#[derive(Debug, Clone)]
struct Listed {
    from: Moment,
    until: Option<Moment>,
    gap: Option<Gap>,
    /// The most time for which the group was without work or without a leader.
    cost: Duration,
    cause: Fault,
}

impl Period {
    pub(crate) fn of(history: &History) -> Period {
        let (from, until) = history.span();
        Period { from, until, incidents: Vec::new(), count: 0 }
    }

    /// Diagnoses and stores the faults other than `explained`, which the report is about.
    pub(crate) fn list_others(
        &mut self,
        history: &History,
        episodes: &[Episode<'_>],
        explained: Option<&Episode<'_>>,
    ) {
        let mut others = other_faults(episodes, explained);
        self.count = others.len();

        let newest = others.last().map(|episode| episode.from);
        others.order_by_key(|it| Reverse((it.cost(), it.until.since(it.from))));

        // Beyond the limit are the newest, and at least two to count.
        let diagnosed = if others.len() > DIAGNOSED_MAX + 2 { DIAGNOSED_MAX } else { others.len() };
        for (at, episode) in others.into_iter().enumerate() {
            if at >= diagnosed && Some(episode.from) != newest {
                continue;
            }

            // Omit a start or a planned change that cost neither work nor the leader, as when a
            // follower loses contact in a shutdown of all members.
            let cause = Verdict::of(history, episode).causes.swap_remove(0);
            if cause.is_routine() && !episode.is_outage() {
                self.count -= 1;
                continue;
            }

            self.incidents.push(Listed {
                from: episode.from,
                until: episode.is_over.then_some(episode.until),
                gap: episode.gap.cloned(),
                cost: episode.cost(),
                cause,
            });
        }
    }

    pub(crate) fn heading(&self) -> String {
        let lasted = spoken(self.until.since(self.from));
        format!("The evidence covers {lasted}, from {} UTC.", self.from.dated(self.until))
    }

    pub(crate) fn has_others(&self) -> bool {
        self.count > 0
    }

    /// Returns the short report's entry: how many other incidents there are, and the worst.
    pub(crate) fn summary(&self, target: &Target) -> Option<String> {
        let worst = self.incidents.first()?;
        let what = format!("{} at {}", self.headline(worst), worst.from.shown(self.until));
        let length = worst.length(self.until);
        let explain = Command::on_evidence("explain").text(target);
        Some(match self.count {
            1 => format!("1 other incident: {what}; {length}. See `{explain}`."),
            count => format!(
                "{count} other incidents. The worst: {what}; {length}. `{explain}` lists them."
            ),
        })
    }

    /// Lists the other incidents, each with the command that explains it.
    pub(crate) fn lines(&self, target: &Target) -> Vec<String> {
        let mut lines = match self.count {
            0 => return Vec::new(),
            1 => vec!["\n1 other incident in this period:".to_owned()],
            count => vec![format!("\n{count} other incidents in this period, longest first:")],
        };

        for listed in &self.incidents {
            let from = listed.from.dated(self.until);
            let headline = self.headline(listed);
            let length = listed.length(self.until);
            let command = why_at(listed.from, target);
            lines.push(format!("  {from}  {headline}: {length}\n    {command}"));
        }

        let more = self.count - self.incidents.len();
        if more > 0 {
            lines.push(format!("  and {more} more: narrow the period with --since and --until"));
        }
        lines
    }

    /// Whether the fault is the cause of one of the other incidents, and that incident is over.
    pub(super) fn lists_as_over(&self, fault: &Fault) -> bool {
        self.incidents.iter().any(|Listed { until, cause, .. }| {
            until.is_some()
                && cause.cause == fault.cause
                && cause.at == fault.at
                && cause.members == fault.members
        })
    }

    fn headline(&self, listed: &Listed) -> String {
        Diagnosis::of(&listed.cause, self.until).headline()
    }

    /// Adds the period and its incidents to the JSON report.
    pub(crate) fn add_to(&self, report: &mut Value, target: &Target) {
        report["covers"] = json!({ "from": iso(self.from), "to": iso(self.until) });
        report["incidents"] = self.incidents.iter().map(|listed| listed.to_json(target)).collect();
        report["incidents_omitted"] = (self.count - self.incidents.len()).into();
    }
}

/// Returns the command that explains the incident at this time.
pub(super) fn why_at(at: Moment, target: &Target) -> String {
    Command::on_evidence("why").option("--at", Some(&iso(at)), "TIME").text(target)
}

impl Listed {
    fn length(&self, now: Moment) -> String {
        if let Some(gap) = &self.gap {
            gap.length()
        } else if self.cause.cause == Cause::JobLost {
            self.cause.signs[0].describe(now)
        } else if !self.cost.is_zero() {
            format!("no leader for up to {}", spoken(self.cost))
        } else if let Some(until) = self.until {
            format!("a member's fault of {}", spoken(until.since(self.from)))
        } else {
            "a member's fault that is not over".to_owned()
        }
    }

    fn to_json(&self, target: &Target) -> Value {
        let gap = self.gap.as_ref();
        json!({
            "from": iso(self.from),
            "to": self.until.map(iso),
            "min_s": gap.map(|gap| gap.downtime_min.as_secs_f64()),
            "max_s": gap.and_then(Gap::proven_downtime_max).map(|most| most.as_secs_f64()),
            "job": gap.and_then(|gap| gap.job.as_deref()),
            "cause": self.cause.cause.code(),
            "about": self.cause.members.iter().map(|node| &**node).collect::<Value>(),
            "command": why_at(self.from, target),
        })
    }
}
