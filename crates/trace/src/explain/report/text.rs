//! Lays out the text of `hustings why`: the present state, and then the incident with its causes.

mod causes;

use super::explanation::Explanation;
use super::lines::{Form, Line, remove_repeated_remedies};
use super::period::why_at;
use super::remedies::{ask_status, table_advice};
use super::review::Review;
use crate::advice::{Advice, members};
use crate::explain::diagnosis::cause::Cause;
use crate::explain::diagnosis::episode::OUTAGE_MIN;
use crate::explain::diagnosis::fault::Fault;
use crate::explain::diagnosis::idle_jobs::IdleJob;
use crate::explain::timeline::lost_runs::LostRuns;
use crate::judge::Status;
use crate::moment::{Moment, spoken};
use hustings::internal::conditions::ConditionKind;

const READ_LONGER: &str =
    "read a longer period: this one begins or ends in a loop that the journals have thinned.";

/// A single member opens no port by default, and its records do not show whether it has one.
const NEEDS_PORT: &str = " A single member has an ADDRESS only with the setting `listen`.";

impl Review {
    /// Returns the report up to its notes, with each remedy once.
    pub(super) fn lines(&self, form: Form) -> Vec<Line> {
        let mut lines = self.present_lines(form);

        // "No incident" means little without the period.
        let is_void = self.outside.or(self.replaced_at).is_some();
        if form == Form::Full || self.cuts_loop || is_void || self.is_routine() {
            let remedy = (self.cuts_loop && !is_void).then(|| Advice::new(READ_LONGER));
            lines.push(Line::new(self.period.heading()).with_remedy(remedy));
        }

        let incident = self.incident_lines(form);
        if !has_remedy(&lines) && (self.is_earlier || !has_remedy(&incident)) {
            lines[0].remedy = self.last_remedy();
        }
        lines.extend(incident);

        remove_repeated_remedies(lines.iter_mut());
        if self.state.is_alone && self.target.address.is_none() {
            add_hint_on_port(&mut lines);
        }
        self.without_outdated_remedies(lines)
    }

    fn incident_lines(&self, form: Form) -> Vec<Line> {
        let mut facts = self.past_fact_lines(form);
        let Some(incident) = &self.explanation else {
            facts.push(Line::new("\nNo election or member fault begins in the evidence."));
            return facts;
        };

        if form == Form::Short {
            if self.is_earlier {
                facts.push(self.earlier_incident_line(incident));
                return facts;
            }
            // A start or a planned change does not help with a present problem, unless it took a
            // member away.
            let is_beside_the_point = self.is_routine() && !self.is_of_missing_member();
            if self.is_newest && is_beside_the_point && self.has_present_remedy() {
                return facts;
            }
        }

        let title = self.title(incident.cause.cause);
        let mut lines = vec![Line::new(format!("\n{title} {} UTC", self.time(incident.from)))];
        lines.extend(self.downtime_lines(incident, form));
        lines.extend(facts);
        lines.extend(self.cause_lines(form));
        lines
    }

    /// Returns the tables that the present state does not include.
    fn past_fact_lines(&self, form: Form) -> Vec<Line> {
        let mut lines = Vec::new();
        if !self.facts.links.is_present {
            lines.extend(self.facts.links.lines(form));
        }
        lines.extend(self.facts.changes.lines(form));
        lines.extend(self.facts.kills.lines(form));
        lines
    }

    /// Sums up an incident that the present has overtaken, with the command that explains it.
    fn earlier_incident_line(&self, incident: &Explanation) -> Line {
        let cause = incident.cause.headline();
        let age = spoken(self.state.at.since(incident.from));
        let mut text = format!("\nEarlier: {cause} {}, {age} ago", self.time(incident.from));

        if self.verdict.all().skip(1).any(|fault| !fault.is_routine()) {
            text += ", with other faults";
        }
        if let Some(gap) = &self.gap {
            text += &format!("; {}", gap.length());
        }
        Line::new(format!("{text}. See `{}`.", why_at(incident.from, &self.target)))
    }

    /// Says for how long the work did not run, or else for how long there was no leader.
    fn downtime_lines(&self, incident: &Explanation, form: Form) -> Vec<Line> {
        let mut lines = Vec::new();
        if let Some(gap) = self.gap_line() {
            lines.push(gap);
            // Members whose records are missing may be working.
            if self.state.status != Status::Unknown {
                lines.extend(self.verdict.describe_blockers(form, self.state.is_alone));
            }
            lines.extend(IdleJob::describe_all(&self.around.idle_jobs));
        } else if incident.is_leaderless && form == Form::Short && !self.ends_in_shutdown() {
            lines.push(format!("{}.", incident.length(self.outage)));
        }
        lines.into_iter().map(Line::new).collect()
    }

    /// Whether the incident is only the last member's shutdown, with which the evidence ends.
    pub(super) fn ends_in_shutdown(&self) -> bool {
        self.state.status == Status::Stopped
            && self.outage.is_some_and(|it| !it.is_over && it.at_most < OUTAGE_MIN)
    }

    /// Whether the user asked for a start or a planned change, whatever faults were near it.
    fn is_requested_change(&self) -> bool {
        let causes = &self.verdict.causes;
        !self.is_newest && !causes.is_empty() && causes.iter().all(Fault::is_routine)
    }

    /// Nothing is to be done about a cluster that another has replaced.
    fn without_outdated_remedies(&self, mut lines: Vec<Line>) -> Vec<Line> {
        if self.replaced_at.is_some() {
            for line in &mut lines {
                line.remedy = None;
            }
        }
        lines.retain(|line| !line.text.is_empty() || line.remedy.is_some());
        lines
    }

    /// Returns what to do if no line has a remedy, but the evidence does not show that all is well.
    fn last_remedy(&self) -> Option<Advice> {
        let state = &self.state;
        let is_unwell = !matches!(state.status, Status::Healthy | Status::Unknown);
        if is_unwell && !state.down.0.is_empty() {
            return Some(table_advice(ConditionKind::WorkAbsent, &state.down.nodes()));
        }

        // Without a leader, the absence of work is only a symptom.
        if state.leader.is_some()
            && let Some(advice) = state.work.advice()
        {
            return Some(advice);
        }

        match state.status {
            Status::Healthy => self.missing_evidence.clone().map(Advice::new),
            Status::Unknown if state.leader.is_some() && self.missing_evidence.is_some() => {
                self.missing_evidence.clone().map(Advice::new)
            }
            Status::Unknown => {
                Some(ask_status(": the evidence does not show whether all members run."))
            }
            _ => Some(members::ask_each()),
        }
    }

    /// The gap of work that has died begins at its last progress, which may be long before.
    fn time(&self, from: Moment) -> String {
        let now = self.state.at;
        if let Some(gap) = &self.gap
            && let Some((_, run)) = gap.failures.first()
            && run.has_died
            && run.until.since(from).as_secs() > 0
        {
            return format!("between {} and {}", from.dated(now), run.until.shown(now));
        }
        format!("at {}", from.dated(now))
    }

    fn title(&self, cause: Cause) -> &'static str {
        if self.outside.is_some() {
            return "No evidence";
        }
        if self.is_earlier {
            return "Earlier incident";
        }
        let is_routine = self.is_routine();
        if !is_routine && !self.is_requested_change() {
            return "Incident";
        }

        let is_quiet = is_routine && self.has_nothing_else_to_report();
        match cause {
            Cause::ColdStart if is_quiet => "No incident since the start",
            Cause::ColdStart if is_routine && self.is_newest => "No member fault since the start",
            Cause::ColdStart => "Start",
            _ if is_quiet => "No incident. Planned change",
            _ => "Planned change",
        }
    }

    /// Whether the evidence has no other incident, and no problem at its end.
    fn has_nothing_else_to_report(&self) -> bool {
        let state = &self.state;
        !self.period.has_others()
            && self.facts.kills.remedy.is_none()
            && state.reported.is_empty()
            && state.jobs.lost.iter().all(LostRuns::is_intended)
            && state.down.nodes().is_empty()
            && (state.missing.is_empty() || state.status == Status::Stopped)
    }
}

fn has_remedy(lines: &[Line]) -> bool {
    lines.iter().any(|line| line.remedy.is_some())
}

fn add_hint_on_port(lines: &mut [Line]) {
    for line in lines {
        if let Some(remedy) = &mut line.remedy
            && remedy.needs_address()
        {
            *remedy = remedy.clone() + NEEDS_PORT;
        }
    }
}
