//! The first part of a report: the verdict, and each present problem with its remedy.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::finding::Finding;
use super::lines::{Form, Line, remove_repeated_remedies};
use super::remedies::ask_status;
use super::review::Review;
use super::signs::describe_condition;
use super::words::grouped;
use crate::OrderBy;
use crate::advice::{self, Advice, Case, Situation};
use crate::explain::diagnosis::{Cause, Fault};
use crate::explain::timeline::Reported;
use hustings::internal::conditions::ConditionKind::{
    self, DiskAdmissionImpossible, DiskNotAdmitted, JobFailing, JobGaveUp, JobMissed, JobOverdue,
    JobPaused, JobRetrying, LeadsWithoutWork, NoLeader, NoQuorum, WaitsForMembers, WorkFailing,
};

pub(super) const ASKS_EACH: &str = ", which asks each member what is wrong.";

impl Review {
    /// A remedy follows the last of the lines that share it.
    pub(super) fn present_lines(&self, form: Form) -> Vec<Line> {
        let Review { cluster, group, state, facts, .. } = self;
        let (mut verdict, mut remedy, mut reports) = (String::new(), None, Vec::new());
        let time = if let Some(at) = self.outside {
            verdict += "UNKNOWN: that time is outside the evidence";
            format!("at {at}")
        } else if let Some(at) = self.replaced_at {
            verdict = format!("REPLACED: a newer cluster of this name has run since {at} UTC");
            format!("until {}", state.at)
        } else {
            _ = state.summarize(&mut verdict);
            remedy = state.advice();
            reports.extend(state.newest_reports().into_values());
            format!("at the end of the evidence, {}", state.at)
        };
        let verdict = format!("{cluster}/{group} {time} UTC\n{verdict}.");

        reports.order_by_key(|it| (!it.is(NoQuorum) && !it.is(NoLeader), Reverse(it.severity)));
        let (of_losses, others): (Vec<_>, Vec<_>) =
            reports.into_iter().partition(|it| it.is(JobGaveUp) || it.is(JobMissed));

        let mut lines = vec![Line::new(verdict).with_remedy(remedy)];
        lines.extend(facts.voters.lines(form));
        lines.extend(self.entries(others, form));
        lines.extend(facts.links.lines(form).into_iter().filter(|_| facts.links.is_present));
        lines.extend(facts.jobs.lines(form));
        lines.extend(self.entries(of_losses, form));
        if let Some(mut lost) = facts.lost.clone().filter(|_| form == Form::Short) {
            // Each leader records only the losses of its own terms.
            lost.text.extend(self.silence.is_some().then_some(" Missing journals may have more."));
            lines.push(lost);
        }

        // Only a leader takes an order about a job, and a recovery forgets the lost runs.
        let holds = |kind: ConditionKind| state.conditions.contains_key(kind.code());
        if state.leader.is_none() && (holds(NoQuorum) || holds(DiskAdmissionImpossible)) {
            for line in &mut lines {
                line.remedy.take_if(|remedy| remedy.suggests("job retry"));
            }
        }
        remove_repeated_remedies(lines.iter_mut().rev());
        lines
    }

    /// Returns one entry for the conditions that have the same remedy.
    fn entries(&self, reports: Vec<&Reported>, form: Form) -> Vec<Line> {
        let state = &self.state;
        let name = |it: &&Reported| {
            let alike = state.reported.iter().filter(|other| other.code == it.code);
            let severity = alike.map(|it| it.severity).max().unwrap_or(it.severity);
            state.locate(&it.code, &format!("{} ({})", it.code, severity.code()))
        };
        let message = |it: &&Reported| {
            let text = describe_condition(it, state.at, state.at);
            let is_own =
                it.affected() == &*state.conditions[&it.code] || it.code.starts_with("job_");
            let own = text.strip_prefix(&format!("{} reports: ", it.node)).filter(|_| is_own);
            own.unwrap_or(&text).to_owned()
        };

        let entry = |group: &[&Reported]| {
            let new = group.iter().filter(|it| form == Form::Full || !self.has_details_of(it));
            let mut messages = Vec::from_iter(new.map(message));
            let kind = ConditionKind::from_code(&group[0].code).filter(|_| messages.is_empty());
            messages.extend(kind.map(|it| it.words().to_owned()));
            let names = Vec::from_iter(group.iter().map(name)).join(", ");
            Line::new(format!("{names}: {}.", messages.join("; ")))
                .with_remedy(self.remedy_of(group[0], form))
        };
        let per_line = if form == Form::Full { 1 } else { usize::MAX };
        let groups = grouped(reports, |it| self.remedy_of(it, form));
        groups.iter().flat_map(|group| group.chunks(per_line)).map(entry).collect()
    }

    /// Whether another condition, the cause, the failing jobs or the lost runs say more.
    fn has_details_of(&self, condition: &Reported) -> bool {
        let (problems, mut jobs) = (&self.state.jobs, condition.jobs().iter());
        match ConditionKind::from_code(&condition.code) {
            Some(WorkFailing) => {
                self.present_cause().is_some_and(|it| it.cause == Cause::WorkFailed)
            }
            _ if condition.jobs().is_empty() => {
                self.state.root_of(condition).code != condition.code
            }
            Some(JobFailing) => {
                jobs.all(|job| problems.failures.get(job).is_some_and(|it| it.cleared.is_none()))
            }
            Some(JobGaveUp | JobMissed) => {
                let losers = BTreeSet::from_iter(problems.lost.iter().map(|it| &it.job));
                jobs.all(|job| losers.contains(job))
            }
            _ => false,
        }
    }

    /// Prefers the more exact remedy of a fact or of the cause to the condition's general one.
    fn remedy_of(&self, condition: &Reported, form: Form) -> Advice {
        let (root, facts) = (self.state.root_of(condition), &self.facts);
        let cause = self.present_cause();
        let advice = |fault: &Fault| Finding::of(fault, self.state.at).advice;
        let absent = facts.voters.remedy.clone().filter(|_| self.state.leader.is_none());
        let exact = match ConditionKind::from_code(&root.code) {
            Some(JobGaveUp | JobMissed) if form == Form::Full => {
                let mut rows = facts.jobs.lines(form).into_iter();
                rows.rfind(|it| it.text.starts_with("    Lost: ") && it.remedy.is_some())
                    .and_then(|it| it.remedy)
            }
            Some(JobGaveUp | JobMissed) => facts.lost.as_ref().and_then(|it| it.remedy.clone()),
            Some(JobPaused) => facts.jobs.remedy.clone(),
            Some(NoLeader | NoQuorum | WaitsForMembers) => absent.or(cause.map(advice)),
            Some(JobOverdue) if self.state.leader.is_none() => absent.or(cause.map(advice)),
            Some(DiskNotAdmitted) => absent,
            Some(WorkFailing) if cause.is_none() && self.has_recovered() => {
                let case = Case::Recovered;
                Some(advice::remedy(&Situation { case, ..Situation::new(WorkFailing, []) }))
            }
            Some(JobFailing | JobRetrying | WorkFailing) => {
                cause.filter(|it| it.cause == Cause::WorkFailed).map(advice)
            }
            Some(LeadsWithoutWork) => cause.map(advice),
            _ => None,
        };
        let wait = root.jobs().iter().find_map(|job| facts.wait_of(job));
        exact.or_else(|| self.state.remedy_for(root, wait)).unwrap_or_else(|| ask_status(ASKS_EACH))
    }

    /// Whether each report of `work_failing` quotes the error of a job that has succeeded since.
    fn has_recovered(&self) -> bool {
        let is_over = |report: &Reported| {
            let text = report.details.as_ref().map_or("", |it| &it.text);
            let attempts = self.state.jobs.failures.values().map(|failure| &failure.attempt);
            let mut quoted =
                attempts.filter(|it| it.error.as_deref().is_some_and(|error| text.contains(error)));
            quoted.clone().next().is_some() && quoted.all(|it| self.facts.has_succeeded(&it.job))
        };
        self.state.reported.iter().filter(|it| it.is(WorkFailing)).all(is_over)
    }

    fn present_cause(&self) -> Option<&Fault> {
        self.verdict.causes.first().filter(|it| !it.is_past && it.cause.is_finding())
    }
}
