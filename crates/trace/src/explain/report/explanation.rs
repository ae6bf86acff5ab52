//! Formats the explanation of one incident as text and JSON.

mod length;
mod notes;
mod story;

use std::fmt::{self, Write};
use std::time::Duration;

use serde_json::{Value, json};

use super::finding::Diagnosis;
use crate::Name;
use crate::explain::diagnosis::IncidentContext;
use crate::explain::timeline::{
    DETECTION, History, Moment, Outage, TOLERATE_PAUSES, iso, phases, spoken,
};

/// The columns that the bars of all phases take together.
const BARS_WIDTH: u128 = 40;

/// Selects the incident to explain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wanted {
    /// An ongoing outage; else the loss of a voter that went missing in the last 15 minutes; else
    /// the newest fault. A planned change displaces no fault, and the smaller faults in the minute
    /// after an outage do not displace that outage.
    Newest,
    /// The incident that led to this term.
    Term(u64),
    /// The incident at this time, or the nearest one.
    At(Moment),
    /// The incident that this trace id belongs to.
    Trace(u128),
}

/// An incident's timeline, cause and advice. `Display` is the full text, `brief` the short one.
#[derive(Debug, Clone)]
pub struct Explanation {
    /// The cluster.
    pub cluster: Name,
    /// The group.
    pub group: Name,
    /// The start time.
    pub from: Moment,
    /// The end time; `None` if it is ongoing at the end of the trace.
    pub until: Option<Moment>,
    /// The cause of most of the time without a leader.
    pub cause: Diagnosis,
    /// The initial fault, if it differs from the cause.
    pub trigger: Option<Diagnosis>,
    /// The timeline of the incident.
    pub story: Vec<(Moment, String)>,
    /// Whether the group had no leader meanwhile.
    pub is_leaderless: bool,
    /// The time without a leader, by phase:
    ///
    /// - `detection`: from the leader's end until the first campaign, without the next phase.
    /// - `tolerate_pauses`: a member's wait for a leader that it could not reach.
    /// - `failed elections`: from the first campaign until the winner's `pre-vote` round.
    /// - `votes on disk`: the longest write that the winning votes waited for. `votes under way`
    ///   is the rest of that round.
    /// - `establishment`: until a quorum had stored the new leader's first log entry.
    /// - `former lease`: until the new leader was exclusive.
    pub phases: Vec<(&'static str, Duration)>,
    /// The time in which the work did not run, if any ran before.
    pub workless: Option<Duration>,
    /// Caveats about the input, such as missing records or corrected clocks.
    pub notes: Vec<String>,
    /// The trace of its last election, if that was exported.
    pub trace: Option<u128>,
}

impl Explanation {
    /// `context` is `None` for a gap in the work under a single leader.
    pub(crate) fn of(
        history: &History,
        context: Option<&IncidentContext<'_>>,
        cause: Diagnosis,
        began: Moment,
    ) -> Explanation {
        let from = context.map_or(began, |context| context.incident.from);
        let outage = context.and_then(|context| history.outage(context.incident));
        Explanation {
            cluster: history.cluster.clone(),
            group: history.group.clone(),
            from,
            until: context.and_then(|context| context.incident.until),
            story: context.map(IncidentContext::story).unwrap_or_default(),
            cause,
            trigger: None,
            is_leaderless: context.is_some_and(IncidentContext::is_change),
            phases: context.map(|context| phases(history, context.incident)).unwrap_or_default(),
            workless: None,
            notes: history.notes(from, outage),
            trace: context.and_then(IncidentContext::trace),
        }
    }

    /// Returns the incident's duration (for an outage, an upper bound); `None` if it is ongoing.
    #[must_use]
    pub fn lasted(&self) -> Option<Duration> {
        self.until.map(|until| until.since(self.from))
    }

    /// Returns a short report of the gap in the application's work, the cause, advice and timeline.
    #[must_use]
    pub fn brief(&self) -> String {
        self.text(false)
    }

    fn text(&self, in_full: bool) -> String {
        let mut lines = Vec::new();
        if let Some(workless) = self.workless {
            lines.push(format!("Gap: no work for up to {}.", spoken(workless)));
        }

        lines.extend(self.cause.line("Cause"));
        lines.push(format!("  Do: {}", self.cause.advice()));
        if let Some(trigger) = &self.trigger {
            lines.extend(trigger.line("Also"));
        }
        for note in &self.notes {
            lines.push(format!("Note: {note}."));
        }

        format!("{}\n\n{}", lines.join("\n"), self.election(in_full, None, self.from))
    }

    /// Formats the timeline and duration.
    pub(crate) fn election(&self, in_full: bool, outage: Option<Outage>, now: Moment) -> String {
        self.timeline(in_full, now) + &self.duration(outage)
    }

    /// With `in_full`, adds a heading, the time since the beginning, and a bar per phase.
    pub(super) fn timeline(&self, in_full: bool, now: Moment) -> String {
        let mut text = String::new();
        if !in_full {
            for (when, what) in &self.story {
                let _ = writeln!(text, "{}  {what}.", when.shown(now));
            }
            return text;
        }

        text += "What happened\n";
        for (when, what) in &self.story {
            let after = spoken(when.since(self.from));
            let _ = writeln!(text, "  {}  +{after:<10} {what}.", when.shown(now));
        }
        text + &self.phase_bars()
    }

    fn phase_bars(&self) -> String {
        let total: u128 = self.phases.iter().map(|(_, took)| took.as_nanos()).sum();
        if total == 0 {
            return String::new();
        }

        let mut text = "\nWhere the time went\n".to_owned();
        for (phase, took) in &self.phases {
            let width = usize::try_from((took.as_nanos() * BARS_WIDTH).div_ceil(total));
            let bar = "#".repeat(width.unwrap_or_default());
            let _ = writeln!(text, "  {phase:<16} {:>9}  {bar}", spoken(*took));
        }
        text + "\n"
    }

    /// Returns the length of the phase, unless it was negligible.
    fn phase(&self, name: &str) -> Option<Duration> {
        self.phases.iter().find(|(phase, _)| *phase == name).map(|(_, took)| *took)
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let story = self.story.iter().map(|(at, what)| json!({ "at": iso(*at), "what": what }));
        let leaderless = if self.is_leaderless { self.lasted() } else { None };
        json!({
            "cluster": &*self.cluster,
            "group": &*self.group,
            "from": iso(self.from),
            "to": self.until.map(iso),
            "leaderless_s": leaderless.map(|lasted| lasted.as_secs_f64()),
            "workless_s": self.workless.map(|workless| workless.as_secs_f64()),
            "cause": self.cause.to_json(),
            "trigger": self.trigger.as_ref().map(Diagnosis::to_json),
            "story": story.collect::<Vec<_>>(),
            "phases_s": self.phases_json(),
            "tolerate_pauses_wait_s": self.phase(TOLERATE_PAUSES).map(|took| took.as_secs_f64()),
            "notes": self.notes,
            "trace": self.trace.map(|trace| format!("{trace:032x}")),
        })
    }

    /// In JSON, `detection` lasts until the first campaign, and so includes `tolerate_pauses`.
    fn phases_json(&self) -> Value {
        let mut phases: Vec<(&str, Duration)> = Vec::new();
        for &(phase, took) in &self.phases {
            let phase = if phase == TOLERATE_PAUSES { DETECTION } else { phase };
            match phases.last_mut() {
                Some((last, total)) if *last == phase => *total += took,
                _ => phases.push((phase, took)),
            }
        }
        phases.iter().map(|(phase, took)| json!([phase, took.as_secs_f64()])).collect()
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}/{}, {} UTC", self.cluster, self.group, self.from)?;
        f.write_str(&self.text(true))
    }
}
