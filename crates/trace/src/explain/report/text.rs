//! Lays out the text of `hustings why`: the present state, and then the incident with its causes.

use super::finding::Finding;
use super::lines::{Form, Line, remove_repeated_remedies};
use super::period::why_at;
use super::remedies::{ask_status, table_advice};
use super::review::Review;
use super::words::{grouped, list};
use crate::advice::{Advice, members};
use crate::explain::diagnosis::cause::Cause;
use crate::explain::diagnosis::episode::OUTAGE_MIN;
use crate::explain::diagnosis::fault::{Fault, Remedy};
use crate::explain::diagnosis::idle_jobs::IdleJob;
use crate::explain::diagnosis::sign::Sign;
use crate::explain::timeline::lost_runs::LostRuns;
use crate::judge::Status;
use crate::moment::{Moment, spoken};
use crate::sorting::OrderBy;
use hustings::internal::conditions::{ConditionKind, pause_advice};

const READ_LONGER: &str =
    "read a longer period: this one begins or ends in a loop that the journals have thinned.";

/// A single member opens no port by default, and its records do not show whether it has one.
const NEEDS_PORT: &str = " A single member has an ADDRESS only with the setting `listen`.";

/// The causes whose evidence has an error message or the name of a job.
const QUOTED: [Cause; 6] = [
    Cause::NoWorker,
    Cause::WorkFailed,
    Cause::WorkStalled,
    Cause::StartFailed,
    Cause::FailedDisk,
    Cause::Misconfigured,
];

impl Review {
    /// Returns the report up to its notes, with each remedy once.
    pub(super) fn lines(&self, form: Form) -> Vec<Line> {
        let has_remedy = |lines: &[Line]| lines.iter().any(|line| line.remedy.is_some());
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
            let remedies = lines.iter_mut().filter_map(|line| line.remedy.as_mut());
            for remedy in remedies.filter(|it| it.needs_address()) {
                *remedy = remedy.clone() + NEEDS_PORT;
            }
        }
        self.without_outdated_remedies(lines)
    }

    fn incident_lines(&self, form: Form) -> Vec<Line> {
        let (in_full, links) = (form == Form::Full, &self.facts.links);
        let mut facts = if links.is_present { Vec::new() } else { links.lines(form) };
        facts.extend(self.facts.changes.lines(form));
        facts.extend(self.facts.kills.lines(form));

        let Some(it) = &self.explanation else {
            facts.push(Line::new("\nNo election or member fault begins in the evidence."));
            return facts;
        };
        let time = self.time(it.from);
        if self.is_earlier && !in_full {
            let gap =
                self.gap.as_ref().map(|gap| format!("; {}", gap.length())).unwrap_or_default();
            let (cause, command) = (it.cause.headline(), why_at(it.from, &self.target));
            let has_more = self.verdict.all().skip(1).any(|it| !it.is_routine());
            let more = if has_more { ", with other faults" } else { "" };
            let age = spoken(self.state.at.since(it.from));
            let text = format!("\nEarlier: {cause} {time}, {age} ago{more}{gap}. See `{command}`.");
            facts.push(Line::new(text));
            return facts;
        }

        // A start or a planned change does not help with a present problem, unless it took a member
        // away.
        let is_beside_the_point =
            self.is_routine() && self.has_present_remedy() && !self.is_of_missing_member();
        if !in_full && self.is_newest && is_beside_the_point {
            return facts;
        }

        let mut lines = vec![Line::new(format!("\n{} {time} UTC", self.title(it.cause.cause)))];
        if let Some(gap) = self.gap_line() {
            lines.push(Line::new(gap));
            // Members whose records are missing may be working.
            if self.state.status != Status::Unknown {
                lines.extend(
                    self.verdict.describe_blockers(in_full, self.state.is_alone).map(Line::new),
                );
            }
            lines.extend(IdleJob::describe_all(&self.around.idle_jobs).into_iter().map(Line::new));
        } else if it.is_leaderless && !in_full && !self.ends_in_shutdown() {
            lines.push(Line::new(format!("{}.", it.length(self.outage))));
        }
        [lines, facts, self.cause_lines(form)].concat()
    }

    /// Whether the incident is only the last member's shutdown, with which the evidence ends.
    pub(super) fn ends_in_shutdown(&self) -> bool {
        self.state.status == Status::Stopped
            && self.outage.is_some_and(|it| !it.is_over && it.at_most < OUTAGE_MIN)
    }

    /// Returns the cause, then the other faults in time order, and the work that they cut off.
    pub(crate) fn cause_lines(&self, form: Form) -> Vec<Line> {
        let (now, in_full) = (self.state.at, form == Form::Full);
        let line = |label: String, fault: &Fault, has_evidence: bool| {
            let Finding { diagnosis, advice, .. } = Finding::of(fault, now);
            // Lost runs have their remedy in the jobs table, and ended records in the status line.
            // The short report has no line for an unknown cause, and so none for how to find it.
            let needs_none = fault.is_routine()
                || (!fault.is_past && fault.is_judged_in_present() && self.has_present_remedy())
                || fault.cause == Cause::JobLost
                || fault.signs == [Sign::RecordsEnd]
                || (!in_full && !fault.cause.is_finding() && fault.is_doubtful());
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
        // The short report counts the faults that are other incidents, unless it has no cause left.
        let has_title = lines.iter().any(|it| !it.text.is_empty())
            || others.iter().any(|it| it.cause.is_finding() && !self.period.lists_as_over(it));
        if !in_full && (has_title || self.is_requested_change() || self.is_of_missing_member()) {
            others.retain(|fault| !self.period.lists_as_over(fault));
        }
        others.retain(|fault| in_full || fault.cause != Cause::JobLost);
        others.order_by_key(|fault| fault.at);

        // In the short report, crashes or restart loops share a line, and only an error or a job
        // is quoted.
        let is_exit = |it: &Fault| matches!(it.cause, Cause::Crash | Cause::RestartLoop);
        let is_joined = |it: &Fault| !in_full && is_exit(it) && it.remedy == Remedy::General;
        let key = |at: usize, it: &Fault| (it.cause, (!is_joined(it)).then_some(at));
        for group in grouped(others.iter().enumerate(), |(at, it)| key(*at, it)) {
            let mut fault = (*group[0].1).clone();
            group[1..].iter().for_each(|(_, other)| fault.join((**other).clone()));
            let has_evidence = in_full || QUOTED.contains(&fault.cause);
            lines.push(line(format!("Also at {}", fault.at.shown(now)), &fault, has_evidence));
        }

        // The stall may be that of another incident, which a short report only counts.
        let is_stall = |fault: &Fault| matches!(fault.cause, Cause::Paused | Cause::StarvedCpu);
        let shows_stall = self.verdict.causes.iter().chain(others).any(is_stall);
        if let Some(pause) = self.around.pause.filter(|_| in_full || shows_stall) {
            let fact = Line::new(format!("A stall of up to {} cost a lease.", spoken(pause)));
            lines.push(fact.with_remedy(pause_advice(pause).map(|it| Advice::new(it + "."))));
        }

        // A lost lease has the remedy of its cause.
        for group in grouped(&self.around.dropped, |it| (it.advice(), in_full.then_some(it.term))) {
            let work = group[0];
            let remedy = (!work.has_lost_lease()).then(|| Advice::new(work.advice()));
            let has_own_gap =
                work.gap.as_ref().map(|it| it.from) != self.gap.as_ref().map(|it| it.from);
            let mut fact = work.describe(has_own_gap || self.gap.is_none(), now);
            let rest =
                Vec::from_iter(group[1..].iter().map(|it| format!("{} in T{}", it.node, it.term)));
            fact.extend((!rest.is_empty()).then(|| format!(" Likewise: {}.", list(&rest))));
            lines.push(Line::new(fact).with_remedy(remedy));
        }
        self.without_outdated_remedies(lines)
    }

    /// Whether the user asked for a start or a planned change, whatever faults were near it.
    fn is_requested_change(&self) -> bool {
        let causes = &self.verdict.causes;
        !self.is_newest && !causes.is_empty() && causes.iter().all(Fault::is_routine)
    }

    /// Whether the cause concerns a member that is still missing. Even if it is unknown, a fault
    /// that is over must not stand in for it.
    fn is_of_missing_member(&self) -> bool {
        let mut members = self.verdict.causes.iter().take(1).flat_map(|cause| &cause.members);
        members.any(|node| self.state.missing.contains(node))
    }

    /// Nothing is to be done about a cluster that another has replaced.
    fn without_outdated_remedies(&self, mut lines: Vec<Line>) -> Vec<Line> {
        lines.iter_mut().for_each(|line| drop(line.remedy.take_if(|_| self.replaced_at.is_some())));
        lines.retain(|line| !line.text.is_empty() || line.remedy.is_some());
        lines
    }

    /// Returns what to do if no line has a remedy, but the evidence does not show that all is well.
    fn last_remedy(&self) -> Option<Advice> {
        let state = &self.state;
        let check = match state.status {
            Status::Healthy => None,
            Status::Unknown if state.leader.is_some() && self.missing_evidence.is_some() => None,
            Status::Unknown => {
                Some(ask_status(": the evidence does not show whether all members run."))
            }
            _ if !state.down.0.is_empty() => {
                return Some(table_advice(ConditionKind::WorkAbsent, &state.down.nodes()));
            }
            _ => Some(members::ask_each()),
        };
        let of_work = state.work.advice().filter(|_| state.leader.is_some());
        of_work.or(check).or_else(|| self.missing_evidence.clone().map(Advice::new))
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
            && self.facts.kills.remedy.is_none()
            && self.state.jobs.lost.iter().all(LostRuns::is_intended)
            && self.state.down.nodes().is_empty()
            && (self.state.missing.is_empty() || self.state.status == Status::Stopped);
        match cause {
            _ if self.outside.is_some() => "No evidence",
            _ if self.is_earlier => "Earlier incident",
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
