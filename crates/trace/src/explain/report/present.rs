//! The first part of a report: the verdict, and each present problem with its remedy. The judge
//! has chosen those, and this module only words them.

use std::collections::BTreeSet;

use hustings::internal::conditions::Area;
use hustings::internal::conditions::ConditionKind::{
    self, ClusterExists, JobFailing, JobGaveUp, JobMissed, OtherCluster, TooFar, WorkFailing,
    WrongAddress,
};

use hustings::internal::codes::ConditionCause;

use super::health::is_of_jobs;
use super::lines::{Form, Line};
use super::review::Review;
use super::signs::describe_condition;
use super::words::short_list;
use crate::advice::{self, Advice};
use crate::explain::diagnosis::{Cause, Fault, Remedy};
use crate::explain::timeline::Reported;
use crate::judge::{Entry, ProblemKind};

impl Review {
    pub(super) fn present_lines(&self, form: Form) -> Vec<Line> {
        let facts = &self.facts;
        let entries = match self.is_about_the_present() {
            true => self.state.judgement.entries(),
            false => Vec::new(),
        };
        let (of_losses, others): (Vec<_>, Vec<_>) = entries.iter().partition(|it| is_of_losses(it));

        let mut lines = vec![self.verdict_lines()];
        lines.extend(facts.voters.lines(form));
        lines.extend(others.into_iter().flat_map(|entry| self.entry_lines(entry, form)));
        lines.extend(self.unrecorded_suspects());
        if facts.links.is_present && (form == Form::Full || !self.explains_broken_links()) {
            lines.extend(facts.links.lines(form));
        }

        let mut jobs = facts.jobs.lines(form);
        let mut lost = Vec::from_iter(self.lost_line(form));

        // A condition's remedy covers the past losses too. And only a leader takes an order.
        if !of_losses.is_empty() || self.state.leader.is_none() {
            for line in jobs.iter_mut().chain(&mut lost).filter(|line| line.is_of_losses) {
                line.remedy = None;
            }
        }
        lines.extend(jobs);
        lines.extend(of_losses.into_iter().flat_map(|entry| self.entry_lines(entry, form)));
        lines.extend(lost);
        lines
    }

    /// Whether the judge has a remedy for a problem that decides the verdict.
    pub(super) fn has_present_remedy(&self) -> bool {
        let mut problems = self.state.judgement.problems.iter();
        self.is_about_the_present()
            && problems.any(|it| it.severity.is_some() && it.remedy.is_some())
    }

    /// Whether the judge has given the remedy for a fault that still holds. The other faults have a
    /// remedy that only the past shows, such as the direction of a cut.
    pub(super) fn has_remedy_for(&self, fault: &Fault) -> bool {
        use Cause::{
            CertificateExpired, CommitStalled, Drained, FailedDisk, JobPaused, JobUndeclared,
            Misconfigured, NoQuorum, NoWorker, ShortTimeouts, SlowDisk, Unknown, WorkFailed,
            WorkFinished, WorkSilent, WorkStalled,
        };

        // Work that keeps failing has many short faults, of which the newest may just be over.
        let is_present = !fault.is_past || (self.is_newest && fault.is_of_work());
        if !is_present || !self.has_present_remedy() {
            return false;
        }

        let mut roots = self.state.judgement.problems.iter().filter(|it| !it.is_consequence);
        match (&fault.remedy, fault.cause) {
            (Remedy::FindProgram | Remedy::InspectTask(_), _) => false,
            (Remedy::Of(..), _) => true,
            (
                _,
                CertificateExpired | CommitStalled | FailedDisk | NoQuorum | SlowDisk | Unknown,
            ) => true,
            (_, ShortTimeouts) => roots.any(|it| it.condition() == Some(TooFar)),
            (Remedy::General, Misconfigured) => {
                let mut kinds = self.state.judgement.problems.iter().map(|it| it.condition());
                kinds.any(|it| matches!(it, Some(ClusterExists | OtherCluster | WrongAddress)))
            }
            (
                _,
                Drained | JobPaused | JobUndeclared | NoWorker | WorkFailed | WorkFinished
                | WorkSilent | WorkStalled,
            ) => roots.any(|it| it.area() != Area::Cluster),
            _ => false,
        }
    }

    /// An older member does not report which runs were in progress, but its past attempts show it.
    fn unrecorded_suspects(&self) -> Option<Line> {
        let cause = self.verdict.causes.first().filter(|it| self.has_remedy_for(it))?;
        let suspects = cause.suspects();

        let mut reports = self.state.reported.iter().filter_map(|it| it.details.as_ref());
        let is_recorded =
            reports.any(|it| it.cause.as_deref() == Some(ConditionCause::Died.code()));
        if suspects.is_empty() || is_recorded {
            return None;
        }

        let advice = Advice::new("a job may kill its process.") + advice::name_suspects(&suspects);
        Some(Line::new("").with_remedy(advice))
    }

    fn is_about_the_present(&self) -> bool {
        self.outside.is_none() && self.replaced_at.is_none()
    }

    /// Returns the heading and the verdict.
    fn verdict_lines(&self) -> Line {
        let Review { cluster, group, state, .. } = self;

        if let Some(at) = self.outside {
            let verdict = "UNKNOWN: that time is outside the evidence";
            return Line::new(format!("{cluster}/{group} at {at} UTC\n{verdict}."));
        }
        if let Some(at) = self.replaced_at {
            let verdict = format!("REPLACED: a newer cluster of this name has run since {at} UTC");
            return Line::new(format!("{cluster}/{group} until {} UTC\n{verdict}.", state.at));
        }

        let mut text = format!("{cluster}/{group} at the end of the evidence, {} UTC\n", state.at);
        _ = state.summarize(&mut text);
        Line::new(text + ".").with_remedy(state.advice())
    }

    /// Whether a message is quoted that has the cause for each peer.
    fn explains_broken_links(&self) -> bool {
        use ConditionKind::{NoQuorum, WaitsForMembers};

        let mut roots = self.state.judgement.problems.iter().filter(|it| !it.is_consequence);
        self.state.leader.is_none()
            && roots.any(|it| matches!(it.condition(), Some(NoQuorum | TooFar | WaitsForMembers)))
    }

    fn lost_line(&self, form: Form) -> Option<Line> {
        if form == Form::Full {
            return None;
        }

        // Each leader records only the losses of its own terms.
        let mut lost = self.facts.lost.clone()?;
        if self.silence.is_some() {
            lost.text += " Missing journals may have more.";
        }
        Some(lost)
    }

    /// Returns a line for each condition of the entry, or in the short form one for all. The last
    /// has the remedy. An absent member has no line here, but a row among the voters.
    fn entry_lines(&self, entry: &Entry<'_>, form: Form) -> Vec<Line> {
        let newest = self.state.newest_reports();
        let mut conditions = Vec::<&Reported>::new();
        for report in entry.problems.iter().filter_map(|problem| problem.report.as_ref()) {
            if conditions.iter().all(|known| *known.code != *report.kind) {
                conditions.extend(newest.get(&*report.kind));
            }
        }

        let mut lines = match form {
            Form::Full => Vec::from_iter(conditions.iter().map(|it| self.describe(&[it], &[it]))),
            Form::Short if conditions.is_empty() => Vec::new(),
            Form::Short => {
                vec![self.describe(&conditions, &self.worth_quoting(entry, &conditions))]
            }
        };
        lines.extend(unwritten_journals(entry));

        if lines.is_empty() {
            lines.push(Line::new(""));
        }
        if let Some(last) = lines.last_mut() {
            last.remedy = entry.remedy.cloned();
        }
        lines
    }

    /// Leaves out the conditions that follow from another, or of which another line says more.
    fn worth_quoting<'r>(&self, entry: &Entry<'_>, all: &[&'r Reported]) -> Vec<&'r Reported> {
        let roots = BTreeSet::from_iter(entry.described().into_iter().map(|it| it.kind.code()));
        let own = all.iter().copied().filter(|it| roots.contains(&*it.code));
        own.filter(|condition| !self.has_details_of(condition)).collect()
    }

    /// `no_quorum (page) on a, job_overdue (page) on a: MESSAGE.`
    fn describe(&self, conditions: &[&Reported], quoted: &[&Reported]) -> Line {
        let names = Vec::from_iter(conditions.iter().map(|it| self.name_of(it)));

        let mut messages = Vec::from_iter(quoted.iter().map(|it| self.message_of(it)));
        if messages.is_empty() {
            let kind = ConditionKind::from_code(&conditions[0].code);
            messages.extend(kind.map(|kind| kind.words().to_owned()));
        }
        Line::new(format!("{}: {}.", names.join(", "), messages.join("; ")))
    }

    fn name_of(&self, condition: &Reported) -> String {
        let alike = self.state.reported.iter().filter(|other| other.code == condition.code);
        let severity = alike.map(|it| it.severity).max().unwrap_or(condition.severity);
        self.state.locate(&condition.code, &format!("{} ({})", condition.code, severity.code()))
    }

    /// Names the reporter only if the condition's name leaves it open.
    fn message_of(&self, condition: &Reported) -> String {
        let state = &self.state;
        let is_only_reporter = condition.affected() == &*state.conditions[&condition.code];
        let names_reporter = !is_only_reporter && !is_of_jobs(&condition.code);
        describe_condition(condition, names_reporter, state.at, state.at)
    }

    /// Whether the cause, the failing jobs or the lost runs say more.
    fn has_details_of(&self, condition: &Reported) -> bool {
        let problems = &self.state.jobs;
        let mut jobs = condition.jobs().iter();

        match ConditionKind::from_code(&condition.code) {
            Some(WorkFailing) => {
                let cause = self.verdict.causes.first();
                cause.is_some_and(|it| !it.is_past && it.cause == Cause::WorkFailed)
            }
            _ if condition.jobs().is_empty() => false,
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
}

fn is_of_losses(entry: &Entry<'_>) -> bool {
    entry.problems.iter().all(|problem| matches!(problem.condition(), Some(JobGaveUp | JobMissed)))
}

fn unwritten_journals(entry: &Entry<'_>) -> Option<Line> {
    let problems = entry.problems.iter().filter(|it| it.kind == ProblemKind::JournalUnwritten);
    let text = &problems.clone().next()?.text;
    let nodes = short_list(problems.filter_map(|problem| problem.node.as_ref()));
    Some(Line::new(format!("On {nodes}, {text}.")))
}
