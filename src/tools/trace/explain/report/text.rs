//! Lays out the text of `hustings why`: status, downtime, facts and causes, each with its remedy.

use super::finding::Finding;
use super::length::Length;
use super::lines::{Line, Weight, remove_repeated_remedies};
use super::remedies::pause_advice;
use super::review::Review;
use super::signs::describe_condition;
use crate::observe::conditions::ConditionKind::{
    JobFailing, JobGaveUp, JobMissed, JobOverdue, LeadsWithoutWork, NoLeader, NoQuorum, NotAMember,
    WorkFailing, WorkStuck,
};
use crate::observe::conditions::Severity;
use crate::tools::trace::explain::diagnosis::cause::Cause;
use crate::tools::trace::explain::diagnosis::episode::OUTAGE_MIN;
use crate::tools::trace::explain::diagnosis::fault::Fault;
use crate::tools::trace::explain::diagnosis::health::Status;
use crate::tools::trace::explain::diagnosis::sign::Sign;
use crate::tools::trace::explain::timeline::conditions::Reported;
use crate::tools::trace::explain::timeline::lost_runs::LostRuns;
use crate::tools::trace::explain::timeline::moment::{Moment, spoken};
use crate::tools::trace::sorting::OrderBy;

const READ_LONGER: &str =
    "read a longer period: this one begins or ends in a loop that the journals have thinned.";

/// A single member opens no port by default, and its records do not show whether it has one.
const NEEDS_PORT: &str = " A single member has an ADDRESS only with the setting `listen`.";

impl Review {
    /// Returns the report up to its notes. Pass the result to `settled`.
    pub(super) fn lines(&self, length: Length) -> Vec<Line> {
        let in_full = length == Length::Full;
        let mut lines = self.verdict_lines(length);
        lines.push(Line::new(match &self.explanation {
            Some(it) => format!("\n{} {} UTC", self.title(it.cause.cause), self.time(it.from)),
            None => "\nNo election or member fault begins in the evidence.".to_owned(),
        }));
        if let Some(gap) = self.gap_line() {
            lines.push(Line::new(gap));
            // Members whose records are missing may be working.
            if self.state.status != Status::Unknown {
                let blockers = self.verdict.describe_blockers(in_full, self.state.is_alone);
                lines.extend(blockers.map(|text| Line::new(text).with_weight(Weight::Detail)));
            }
        } else if let Some(it) = &self.explanation
            && it.is_leaderless
            && !in_full
            && !self.ends_in_shutdown()
        {
            lines.push(Line::new(format!("{}.", it.length(self.outage))));
        }
        lines.extend(self.facts.lines(length));
        lines.extend(self.cause_lines(length));

        if lines.iter().all(|line| line.remedy.is_none()) {
            lines.extend(self.last_remedy().map(|remedy| Line::new("").with_remedy(remedy)));
        }
        lines
    }

    /// Removes the remedies that are repeated or outdated, and completes those of a single member.
    pub(super) fn settled(&self, mut lines: Vec<Line>, length: Length) -> Vec<Line> {
        remove_repeated_remedies(&mut lines);

        // The short report has no line for an unknown cause, and so none for how to find it.
        if length < Length::Full {
            let unknown =
                self.verdict.all().filter(|it| !it.cause.is_finding() && it.is_doubtful());
            let checks =
                Vec::from_iter(unknown.map(|fault| Some(Finding::of(fault, self.state.at).advice)));
            lines.retain(|line| !line.text.is_empty() || !checks.contains(&line.remedy));
        }

        if self.state.is_alone {
            let remedies = lines.iter_mut().filter_map(|line| line.remedy.as_mut());
            remedies.filter(|it| it.contains("ADDRESS")).for_each(|it| it.push_str(NEEDS_PORT));
        }
        self.without_outdated_remedies(lines)
    }

    /// Whether the incident is only the last member's shutdown, with which the evidence ends.
    pub(super) fn ends_in_shutdown(&self) -> bool {
        self.state.status == Status::Stopped
            && self.outage.is_some_and(|it| !it.is_over && it.at_most < OUTAGE_MIN)
    }

    fn verdict_lines(&self, length: Length) -> Vec<Line> {
        let Review { cluster, group, state, .. } = self;
        let period = Line::new(self.period.heading());
        if let Some(at) = self.outside {
            let verdict = "UNKNOWN: that time is outside the evidence.";
            return vec![Line::new(format!("{cluster}/{group} at {at} UTC\n{verdict}")), period];
        }
        if let Some(at) = self.replaced_at {
            let verdict = format!("REPLACED: a newer cluster of this name has run since {at} UTC.");
            return vec![
                Line::new(format!("{cluster}/{group} until {} UTC\n{verdict}", state.at)),
                period,
            ];
        }

        let mut lines = vec![
            Line::new(format!("{cluster}/{group} at the end of the evidence, {} UTC", state.at)),
            Line::new(state.to_string()).with_remedy(state.advice()),
        ];
        for it in state.newest_reports().into_values() {
            let text = describe_condition(it, state.at, state.at);
            let line = Line::new(format!("Condition ({}): {text}.", it.severity.code()));
            let remedy = state.remedy_for(it).filter(|_| self.has_own_remedy(it));

            // The status line names every condition, and the cause has the work's error.
            let is_cause = it.is(WorkFailing)
                && self.verdict.causes.first().is_some_and(|it| it.cause == Cause::WorkFailed);
            if length > Length::Shortest || (remedy.is_some() && !is_cause) {
                let pages = it.severity == Severity::Page;
                let weight = if pages { Weight::Page } else { Weight::Detail };
                lines.push(line.with_remedy(remedy).with_weight(weight));
            }
        }

        // "No incident" means little without the period.
        if length == Length::Full || self.cuts_loop || self.is_routine() {
            lines.push(period.with_remedy(self.cuts_loop.then(|| READ_LONGER.to_owned())));
        }
        lines
    }

    /// Whether the condition's general remedy applies, and no other line has a more exact one.
    fn has_own_remedy(&self, condition: &Reported) -> bool {
        let cause = self.verdict.causes.first().filter(|fault| !fault.is_routine());
        let has_other = if condition.is(JobGaveUp) || condition.is(JobMissed) {
            self.state.jobs.lost.iter().any(LostRuns::needs_retry)
        } else if condition.is(JobFailing) {
            cause.is_some_and(|fault| fault.cause == Cause::WorkFailed)
        } else if condition.is(JobOverdue) {
            self.state.conditions.contains_key(LeadsWithoutWork.code())
        } else if condition.is(LeadsWithoutWork) {
            cause.is_some_and(|fault| !fault.is_past)
        } else {
            // The voters and the links show why a member has no leader.
            condition.is(NoLeader) || condition.is(NoQuorum)
        };
        !has_other
            && (self.state.leader.is_some() || condition.is(WorkStuck) || condition.is(NotAMember))
    }

    /// Returns the cause, then the other faults in time order, and the work that they cut off.
    pub(crate) fn cause_lines(&self, length: Length) -> Vec<Line> {
        let now = self.state.at;
        let line = |label: String, fault: &Fault, has_evidence: bool| {
            let Finding { diagnosis, advice, .. } = Finding::of(fault, now);
            // Lost runs have their remedy in the jobs table, and ended records in the status line.
            let needs_none = fault.is_routine()
                || fault.cause == Cause::JobLost
                || fault.signs == [Sign::RecordsEnd];
            let what = if has_evidence { diagnosis.summary() } else { diagnosis.headline() };
            let text = fault.cause.is_finding().then(|| format!("{label}: {what}."));
            Line::new(text.unwrap_or_default()).with_remedy((!needs_none).then_some(advice))
        };

        // The table of changes has the starts and the planned stops. A lack of records is no fault.
        let mut faults = self.verdict.all();
        let mut lines =
            Vec::from_iter(faults.next().map(|cause| line("Cause".to_owned(), cause, true)));
        let mut others = Vec::from_iter(faults.filter(|fault| !fault.is_routine()));
        others.retain(|fault| fault.signs != [Sign::NoElectionRecorded]);
        // Without a cause of its own, the incident has its title from the others.
        let has_own_title =
            lines.iter().any(|it| !it.text.is_empty()) || self.is_requested_change();
        if length < Length::Full && has_own_title {
            others.retain(|fault| !self.period.lists_as_over(fault));
            others.retain(|fault| length > Length::Shortest || self.is_essential(fault));
        }
        others.order_by_key(|fault| fault.at);
        for other in &others {
            let label = format!("Also at {}", other.at.shown(now));
            let is_trigger = self.verdict.causes.contains(other);
            let weight = if is_trigger { Weight::Essential } else { Weight::Detail };
            lines.push(line(label, other, length > Length::Shortest).with_weight(weight));
        }

        // The stall may be that of another incident, which a short report only counts.
        let is_stall = |fault: &Fault| matches!(fault.cause, Cause::Paused | Cause::StarvedCpu);
        let shows_stall = self.verdict.causes.iter().chain(others).any(is_stall);
        let hides_stall = !shows_stall && self.verdict.all().any(is_stall);
        if let Some(pause) = self.around.pause.filter(|_| !hides_stall) {
            let fact = Line::new(format!("A stall of up to {} cost a lease.", spoken(pause)));
            lines.push(fact.with_remedy(pause_advice(pause) + ".").with_weight(Weight::Detail));
        }

        // A lost lease has the remedy of its cause.
        let dropped = self.around.dropped.iter();
        for work in dropped.filter(|work| length > Length::Shortest || !work.has_lost_lease()) {
            let remedy = (!work.has_lost_lease()).then(|| work.advice().to_owned());
            let has_own_gap =
                work.gap.as_ref().map(|it| it.from) != self.gap.as_ref().map(|it| it.from);
            let fact = Line::new(work.describe(has_own_gap || self.gap.is_none(), now));
            lines.push(fact.with_remedy(remedy).with_weight(Weight::Detail));
        }
        self.without_outdated_remedies(lines)
    }

    /// Whether the user asked for a start or a planned change, whatever faults were near it.
    fn is_requested_change(&self) -> bool {
        let causes = &self.verdict.causes;
        !self.is_newest && !causes.is_empty() && causes.iter().all(Fault::is_routine)
    }

    /// Whether another fault began the incident, or concerns a voter that is still missing.
    fn is_essential(&self, fault: &Fault) -> bool {
        self.verdict.causes.contains(fault)
            || fault.members.iter().any(|node| self.state.missing.contains(node))
    }

    /// Nothing is to be done about a cluster that another has replaced.
    fn without_outdated_remedies(&self, mut lines: Vec<Line>) -> Vec<Line> {
        lines.iter_mut().for_each(|line| drop(line.remedy.take_if(|_| self.replaced_at.is_some())));
        lines.retain(|line| !line.text.is_empty() || line.remedy.is_some());
        lines
    }

    /// Returns what to do if no line has a remedy, but the evidence does not show that all is well.
    fn last_remedy(&self) -> Option<String> {
        let state = &self.state;
        let check = match state.status {
            Status::Healthy => None,
            Status::Unknown => {
                Some("run `hustings status`: the evidence does not show whether all members run.")
            }
            _ => Some("run `hustings status`, which asks each member what is wrong."),
        };
        let of_work = state.work.advice().filter(|_| state.leader.is_some());
        of_work.or(check.map(str::to_owned)).or_else(|| self.missing_evidence.clone())
    }

    /// The gap of work that has died begins at its last progress, which may be long before.
    fn time(&self, from: Moment) -> String {
        let now = self.state.at;
        let first = self.gap.as_ref().and_then(|gap| gap.failures.first());
        match first.filter(|(_, run)| run.until.since(from).as_secs() > 0) {
            Some((_, run)) if run.has_died => {
                format!("between {} and {}", from.dated(now), run.until.shown(now))
            }
            _ => format!("at {}", from.dated(now)),
        }
    }

    fn title(&self, cause: Cause) -> &'static str {
        let is_quiet = !self.period.has_others()
            && self.state.reported.is_empty()
            && self.state.jobs.lost.iter().all(LostRuns::is_intended)
            && self.state.down.nodes().is_empty()
            && (self.state.missing.is_empty() || self.state.status == Status::Stopped);
        match cause {
            _ if self.outside.is_some() => "No evidence",
            _ if !self.is_routine() && !self.is_requested_change() => "Incident",
            Cause::ColdStart if !self.is_routine() => "Start",
            _ if !self.is_routine() => "Planned change",
            Cause::ColdStart if is_quiet => "No incident since the start",
            Cause::ColdStart if self.is_newest => "No member fault since the start",
            Cause::ColdStart => "Start",
            _ if is_quiet => "No incident. Planned change",
            _ => "Planned change",
        }
    }
}
