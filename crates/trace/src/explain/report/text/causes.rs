//! The lines of `hustings why` that name an incident's cause and the faults around it.

use std::collections::BTreeMap;

use crate::advice::Advice;
use crate::explain::diagnosis::{Cause, DroppedWork, Fault, Remedy, Sign};
use crate::explain::report::finding::Finding;
use crate::explain::report::lines::{Form, Line};
use crate::explain::report::review::Review;
use crate::explain::report::words::{grouped, list};
use crate::moment::spoken;
use crate::sorting::OrderBy;
use hustings::internal::conditions::pause_advice;

/// The causes whose evidence has an error message or the name of a job.
const QUOTED: [Cause; 6] = [
    Cause::NoWorker,
    Cause::WorkFailed,
    Cause::WorkStalled,
    Cause::StartFailed,
    Cause::FailedDisk,
    Cause::Misconfigured,
];

/// The place of a fault in the report.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rank {
    Cause,
    Also,
}

impl Review {
    /// Returns the cause, then the other faults in time order, and the work that they cut off.
    pub(crate) fn cause_lines(&self, form: Form) -> Vec<Line> {
        let mut lines = Vec::new();
        if let Some(cause) = self.verdict.all().next() {
            lines.push(self.fault_line(cause, Rank::Cause, form));
        }

        let others = self.other_faults(form);
        for fault in joined(&others, form) {
            lines.push(self.fault_line(&fault, Rank::Also, form));
        }

        lines.extend(self.stall_line(&others, form));

        // The full report has a line for each term.
        let in_full = form == Form::Full;
        for alike in grouped(&self.around.dropped, |it| (it.advice(), in_full.then_some(it.term))) {
            lines.push(self.dropped_work_line(alike[0], &alike[1..]));
        }
        self.without_outdated_remedies(lines)
    }

    /// Returns the faults that the report lists after the cause, in time order.
    fn other_faults(&self, form: Form) -> Vec<&Fault> {
        // The table of changes has the starts and the planned stops. A lack of records is no fault.
        let mut others = Vec::from_iter(self.verdict.all().skip(1));
        others.retain(|fault| !fault.is_routine() && fault.signs != [Sign::NoElectionRecorded]);

        if form == Form::Short {
            if self.can_omit_other_incidents(&others) {
                others.retain(|fault| !self.period.lists_as_over(fault));
            }
            others.retain(|fault| fault.cause != Cause::JobLost);
        }
        others.order_by_key(|fault| fault.at);
        others
    }

    /// The short report only counts the faults that are other incidents, unless it then has no
    /// cause left.
    fn can_omit_other_incidents(&self, others: &[&Fault]) -> bool {
        self.verdict.all().next().is_some_and(|first| first.cause.is_finding())
            || others.iter().any(|it| it.cause.is_finding() && !self.period.lists_as_over(it))
            || self.is_requested_change()
            || self.is_of_missing_member()
    }

    /// Whether the cause concerns a member that is still missing. Even if it is unknown, a fault
    /// that is over must not stand in for it.
    pub(super) fn is_of_missing_member(&self) -> bool {
        let mut members = self.verdict.causes.iter().take(1).flat_map(|cause| &cause.members);
        members.any(|node| self.state.missing.contains(node))
    }

    /// A fault that is no finding has no text, but may have a remedy.
    fn fault_line(&self, fault: &Fault, rank: Rank, form: Form) -> Line {
        let now = self.state.at;
        let Finding { diagnosis, advice, .. } = Finding::of(fault, now);
        let remedy = self.shows_remedy(fault, rank, form).then_some(advice);
        if !fault.cause.is_finding() {
            return Line::new("").with_remedy(remedy);
        }

        // Of the other faults, the short report quotes only an error or a job.
        let has_evidence =
            rank == Rank::Cause || form == Form::Full || QUOTED.contains(&fault.cause);
        let what = if has_evidence { diagnosis.summary() } else { diagnosis.headline() };
        let label = match rank {
            Rank::Cause => "Cause".to_owned(),
            Rank::Also => format!("Also at {}", fault.at.shown(now)),
        };
        Line::labelled(&label, &format!("{what}.")).with_remedy(remedy)
    }

    fn shows_remedy(&self, fault: &Fault, rank: Rank, form: Form) -> bool {
        if fault.is_routine() {
            return false;
        }
        // The lesson of a side fault can wait for `hustings explain`, if there is more to do.
        let is_lesson = rank == Rank::Also && fault.is_past;
        if is_lesson && form == Form::Short && self.has_main_remedy() {
            return false;
        }
        // The lines on the present state have the remedy for a fault that still holds.
        if self.has_remedy_for(fault) {
            return false;
        }
        // Lost runs have their remedy in the jobs table, and ended records in the status line.
        if fault.cause == Cause::JobLost || fault.signs == [Sign::RecordsEnd] {
            return false;
        }
        // The short report has no line for an unknown cause, and so none for how to find it.
        form == Form::Full || fault.cause.is_finding() || !fault.is_doubtful()
    }

    /// Whether a present problem or the cause has a remedy. A lost quorum is only the sum of the
    /// side faults.
    fn has_main_remedy(&self) -> bool {
        let cause = self.verdict.all().next().map(|fault| fault.cause);
        (self.is_newest && self.has_present_remedy())
            || cause.is_some_and(|it| it.is_finding() && it != Cause::NoQuorum)
    }

    /// Gives the length of a stall that cost a lease. `others` are the listed faults.
    fn stall_line(&self, others: &[&Fault], form: Form) -> Option<Line> {
        let pause = self.around.pause?;

        // The stall may be that of another incident, which a short report only counts.
        let mut shown = self.verdict.causes.iter().chain(others.iter().copied());
        let shows_stall = shown.any(|it| matches!(it.cause, Cause::Paused | Cause::StarvedCpu));
        if form == Form::Short && !shows_stall {
            return None;
        }

        let fact = Line::new(format!("A stall of up to {} cost a lease.", spoken(pause)));
        Some(fact.with_remedy(pause_advice(pause).map(|advice| Advice::new(advice + "."))))
    }

    /// Describes `work`, and names the `others` that were dropped for the same reason.
    fn dropped_work_line(&self, work: &DroppedWork, others: &[&DroppedWork]) -> Line {
        // The incident's own gap has a line already.
        let is_gap_shown = match (&work.gap, &self.gap) {
            (Some(own), Some(shown)) => own.from == shown.from,
            _ => false,
        };

        let mut line = work.line(!is_gap_shown, self.state.at);
        if !others.is_empty() {
            let others = others.iter().map(|it| format!("{} in T{}", it.node, it.term));
            line.text += &format!(" Likewise: {}.", list(&Vec::from_iter(others)));
        }

        // A lost lease has the remedy of its cause.
        let remedy = (!work.has_lost_lease()).then(|| Advice::new(work.advice()));
        line.with_remedy(remedy)
    }
}

/// Returns a fault for each line. In the short report, crashes share one, and so do restart loops.
fn joined(faults: &[&Fault], form: Form) -> Vec<Fault> {
    let mut joined = Vec::<Fault>::new();
    // The position in `joined` of the line that the faults of each cause share.
    let mut shared = BTreeMap::new();

    for &fault in faults {
        let mut at = joined.len();
        if form == Form::Short && is_plain_exit(fault) {
            at = *shared.entry(fault.cause).or_insert(at);
        }
        match joined.get_mut(at) {
            Some(first) => first.join(fault.clone()),
            None => joined.push(fault.clone()),
        }
    }
    joined
}

/// Whether it is a crash or a restart loop without a remedy of its own.
fn is_plain_exit(fault: &Fault) -> bool {
    matches!(fault.cause, Cause::Crash | Cause::RestartLoop) && fault.remedy == Remedy::General
}
