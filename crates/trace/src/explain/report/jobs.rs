//! The text and JSON of the jobs' failures, lost and repeated runs, and orders.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use hustings::internal::conditions::LOSSES_MAX;
use serde_json::{Value, json};

use super::due_times::{describe_due, describe_made_up, due_ranges};
use super::lines::Line;
use super::remedies::LET_RUNS_FINISH;
use super::words::{grouped, short_list};
use crate::advice::{self, Advice, Command, Loss, Losses};
use crate::explain::diagnosis::{Failure, JobProblems, NEAR, RepeatedRun, open_loss};
use crate::explain::timeline::{JobOutcome, LostRuns, Moment, iso};
use crate::{JobAttempt, Name, OrderBy, plain, printable};

/// The most ranges of due times in the evidence for a cause.
const RANGES_MAX: usize = 8;
/// The most repeated runs that get a line each in the short form.
const REPEATS_MAX: usize = 2;
/// The most errors of jobs that the short form quotes. It counts the jobs with others.
const ERRORS_MAX: usize = 3;

impl JobProblems {
    pub(crate) fn to_json(&self, conditions: &Value) -> Value {
        let orders = self.orders.iter().map(|(at, [by, action, job])| {
            json!({ "at": iso(*at), "by": &**by, "action": &**action, "job": &**job })
        });
        json!({
            "conditions": conditions,
            "missed": self.missed.iter().map(|(job, count)| (&**job, *count)).collect::<Value>(),
            "lost": self.lost.iter().map(LostRuns::to_json).collect::<Value>(),
            "repeated": self.repeated.iter().map(RepeatedRun::to_json).collect::<Value>(),
            "orders": orders.collect::<Value>(),
            "paused": self.paused.iter().map(|job| &**job).collect::<Value>(),
            "failures": self.failures.values().map(Failure::to_json).collect::<Value>(),
        })
    }

    /// Returns the lines below a job's row: its last failure, its `repeated` runs, and its `lost`
    /// runs by reason. `from` is the beginning of the incident.
    pub(super) fn lines(
        &self,
        job: &Name,
        (repeated, lost): (&[&RepeatedRun], &[&LostRuns]),
        last_success: Option<Moment>,
        from: Moment,
        now: Moment,
    ) -> Vec<Line> {
        let failure = self.failures.get(job).map(|failure| failure.line("    ", from, now));
        let mut lines = Vec::from_iter(failure);
        lines.extend(repeated.iter().map(|run| Line::new(format!("    {run}."))));

        let is_past = |lost: &LostRuns| lost.is_past(last_success, from);
        let mut lost = Vec::from_iter(lost.iter().copied().cloned());
        let repeat = lost.iter().rfind(|it| it.needs_retry() && !is_past(it)).cloned();
        lost.order_by_key(|it| (!is_past(it), it.reason.clone(), it.at));

        for series in lost.chunk_by(|one, next| one.is_like(next) && is_past(one) == is_past(next))
        {
            let remedy = repeat.as_ref().filter(|it| series.contains(it)).map(advice_on_last_run);
            let text =
                format!("    Lost: {}{}.", count_losses(series), due_ranges(series, now).concat());
            lines.push(Line::of_losses(text, remedy));
        }
        lines
    }

    /// Returns the `title` with the jobs that have recovered, the runs that began again, and a line
    /// for each error of the rest. A job that is no longer declared has not recovered.
    pub(super) fn summarize_failures(
        &self,
        mut title: String,
        is_declared: impl Fn(&Name) -> bool,
        from: Moment,
        now: Moment,
    ) -> Vec<Line> {
        let names = |group: &[&Failure]| short_list(group.iter().map(|it| &it.attempt.job));
        let recent = self.failures.values().filter(|it| !it.is_past(from));
        let (mut open, mut recovered): (Vec<_>, Vec<_>) =
            recent.partition(|it| it.cleared.is_none() || it.is_planned_stop());
        open.order_by_key(|it| (!it.is_planned_stop(), !it.attempt.gave_up));
        let mut errors = grouped(open, |it| (it.attempt.ending(), &it.attempt.error));
        let quoted = if errors.len() > ERRORS_MAX + 1 { ERRORS_MAX } else { errors.len() };
        let others = errors.split_off(quoted).concat();

        let repeated = Vec::from_iter(self.repeated.iter().filter(|it| from.since(it.at) <= NEAR));
        let runs = BTreeSet::from_iter(repeated.iter().map(|it| (&it.job, Some(&*it.due))));
        recovered.retain(|Failure { attempt, .. }| {
            is_declared(&attempt.job) && !runs.contains(&(&attempt.job, attempt.due.as_deref()))
        });

        title
            .extend((!recovered.is_empty()).then(|| format!("; recovered: {}", names(&recovered))));
        let mut lines = vec![Line::new(title)];
        for group in errors {
            let mut line = group[0].line("  ", from, now);
            let (alike, retried): (Vec<_>, Vec<_>) = group[1..]
                .iter()
                .copied()
                .partition(|it| it.attempt.gave_up == group[0].attempt.gave_up);
            for (label, others) in [("Likewise", alike), ("Without giving up", retried)] {
                line.text
                    .extend((!others.is_empty()).then(|| format!(" {label}: {}.", names(&others))));
            }
            lines.push(line);
        }
        let rest = format!("  With other errors: {}.", names(&others));
        lines.extend((!others.is_empty()).then(|| Line::new(rest)));
        lines.extend(summarize_repeats(&repeated));
        lines
    }

    /// Counts all lost runs in one line.
    pub(super) fn summarize_losses(
        &self,
        last_success: impl Fn(&Name) -> Option<Moment>,
        from: Moment,
    ) -> Option<Line> {
        let reasons = match &*grouped(&self.lost, |it| &it.reason) {
            [] => return None,
            [only] => plain(only[0].reason.code()),
            all => {
                let one = |it: &Vec<&LostRuns>| {
                    format!("{} {}", total(it.iter().copied()), plain(it[0].reason.code()))
                };
                Vec::from_iter(all.iter().map(one)).join(", ")
            }
        };
        let jobs = short_list(self.lost.iter().map(|it| &it.job));
        let of = if jobs == *self.lost[0].job { "job" } else { "jobs" };
        let mut text = format!("Lost: {} of {of} {jobs} ({reasons})", runs(total(&self.lost)));
        let due = self.lost.iter().flat_map(|it| it.due.iter().flatten());
        let range = due.clone().min().zip(due.max());
        let range = range.filter(|_| self.lost.iter().all(|it| it.due.is_some()));
        text.extend(range.map(|(first, last)| match last.split_once('T') {
            Some((day, time)) if first != last && first.starts_with(day) => {
                describe_due(first, time)
            }
            _ => describe_due(first, last),
        }));
        text += &describe_made_up(self.lost.iter().map(|it| it.made_up.len()).sum());

        let open = self
            .lost
            .iter()
            .filter(|it| it.needs_retry() && !it.is_past(last_success(&it.job), from));
        let open = Vec::from_iter(open);

        text += ".";
        if may_be_dropped(&open, &self.lost) {
            text +=
                " The job table keeps ten losses of a job: make up older ones without hustings.";
        }
        Some(Line::of_losses(text, self.advice_on_losses(&open)))
    }

    /// Returns the remedy for the `open` ones among the lost runs.
    fn advice_on_losses(&self, open: &[&LostRuns]) -> Option<Advice> {
        let open = Vec::from_iter(open.iter().filter_map(|it| Some((&*it.job, open_loss(it)?))));
        let mut losses = Losses::default();
        open.iter().for_each(|(job, loss)| losses.add(job, loss));

        // `job retry --all` would also repeat the past losses, and those of a pause.
        let covered =
            self.lost.iter().filter(|it| losses.jobs.len() > 1 || losses.jobs.contains(&*it.job));
        let covered = covered.filter_map(open_loss).count();
        losses.has_intended =
            covered > open.len() || self.paused.iter().any(|job| losses.jobs.contains(&**job));

        (losses.count > 0).then(|| advice::repeat(&losses, Command::on_evidence("explain")))
    }
}

impl Failure {
    fn line(&self, indent: &str, incident: Moment, now: Moment) -> Line {
        let Failure { attempt, node, at, runs_given_up, cleared } = self;
        let place = if attempt.ran.is_some() { "on" } else { "as found by" };
        let mut text = format!("{indent}At {} {place} {node}, {attempt}.", at.shown(now));
        if *runs_given_up > 1 {
            text += &format!(" At least {runs_given_up} of its runs gave up.");
        }
        text.extend(cleared.map(|at| format!(" Cleared at {}.", at.shown(now))));

        let needs_time = self.is_planned_stop() && !self.is_past(incident);
        Line::new(text).with_remedy(needs_time.then(|| Advice::new(LET_RUNS_FINISH)))
    }

    fn is_planned_stop(&self) -> bool {
        self.attempt.ending() == JobOutcome::PlannedStop
    }

    fn is_past(&self, incident: Moment) -> bool {
        self.cleared.is_some_and(|at| incident.since(at) > NEAR)
    }
}

fn summarize_repeats(all: &[&RepeatedRun]) -> Vec<Line> {
    if all.len() <= REPEATS_MAX {
        return all.iter().map(|run| Line::new(format!("  {run}."))).collect();
    }
    let (count, jobs) = (all.len(), short_list(all.iter().map(|it| &it.job)));
    vec![Line::new(format!("  {count} runs of {jobs} were cut off, and ran again."))]
}

/// `export (due 2026-01-01T02:30:00Z) was cut off on n1, and ran again`
impl fmt::Display for RepeatedRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (due {}) was cut off", self.job, self.due)?;
        self.node.iter().try_for_each(|node| write!(f, " on {node}"))?;
        f.write_str(", and ran again")?;
        if self.attempt > 2 {
            write!(f, " ({} attempts in all)", self.attempt)?;
        }
        Ok(())
    }
}

impl RepeatedRun {
    fn to_json(&self) -> Value {
        json!({
            "job": &*self.job,
            "due": &*self.due,
            "cut_off_on": self.node.as_deref(),
            "attempts": self.attempt,
            "succeeded_at": iso(self.at),
        })
    }
}

/// Returns the command for the last of these runs.
fn advice_on_last_run(lost: &LostRuns) -> Advice {
    let last = open_loss(lost).map(|loss| Loss { count: 1, ..loss });

    let mut losses = Losses::default();
    last.iter().for_each(|loss| losses.add(&lost.job, loss));
    advice::repeat(&losses, Command::on_evidence("explain"))
}

/// Whether a table's worth of losses follows one of the `open` ones, and a retry has made up some.
fn may_be_dropped(open: &[&LostRuns], every: &[LostRuns]) -> bool {
    // By job: its oldest open loss, the number of later losses, and whether any is made up.
    let mut jobs = BTreeMap::new();
    for lost in open {
        jobs.entry(&lost.job).or_insert((lost.at, 0, false));
    }
    for lost in every {
        if let Some((_, later, is_retried)) = jobs.get_mut(&lost.job).filter(|it| it.0 < lost.at) {
            *later += 1;
            *is_retried |= !lost.made_up.is_empty();
        }
    }
    jobs.values().any(|&(_, later, is_retried)| later >= LOSSES_MAX && is_retried)
}

fn total<'l>(losses: impl IntoIterator<Item = &'l LostRuns>) -> u64 {
    losses.into_iter().map(|it| it.count).fold(0, u64::saturating_add)
}

fn runs(count: u64) -> String {
    format!("{count} {}", if count == 1 { "run" } else { "runs" })
}

/// Counts losses of one job for one reason.
fn count_losses(series: &[LostRuns]) -> String {
    let LostRuns { job, reason, .. } = &series[0];
    format!("{} of job {job} ({})", runs(total(series)), plain(reason.code()))
}

/// Describes losses of one job for one reason, with their latest due times.
pub(super) fn describe_losses(series: &[LostRuns], now: Moment) -> String {
    let ranges = due_ranges(series, now);
    let (earlier, latest) = ranges.split_at(ranges.len().saturating_sub(RANGES_MAX));
    let rest = if earlier.is_empty() { "" } else { "; --json lists the earlier ones" };
    count_losses(series) + &latest.concat() + rest
}

impl LostRuns {
    /// Whether it came before the incident, and the job has succeeded since. It then has no remedy.
    fn is_past(&self, last_success: Option<Moment>, incident: Moment) -> bool {
        incident.since(self.at) > NEAR && last_success.is_some_and(|at| at > self.at)
    }

    fn to_json(&self) -> Value {
        json!({
            "job": &*self.job,
            "first": self.due.as_ref().map(|[first, _]| &**first),
            "last": self.due.as_ref().map(|[_, last]| &**last),
            "count": self.count,
            "reason": self.reason.code(),
            "uncertain": self.is_uncertain,
            "made_up": self.made_up.iter().map(|due| &**due).collect::<Value>(),
            "node": &*self.node,
            "at": iso(self.at),
        })
    }
}

impl Failure {
    fn to_json(&self) -> Value {
        json!({
            "job": &*self.attempt.job,
            "due": self.attempt.due,
            "attempt": self.attempt.attempt,
            "outcome": &*self.attempt.outcome,
            "reason": self.attempt.reason.as_deref(),
            "late": self.attempt.late,
            "error": self.attempt.error,
            "gave_up": self.attempt.gave_up,
            "runs_given_up": self.runs_given_up,
            "node": &*self.node,
            "at": iso(self.at),
            "cleared": self.cleared.map(iso),
        })
    }
}

/// `job report (due 2026-01-01T02:30:00Z, attempt 3) failed, and the run gave up: no database`
impl fmt::Display for JobAttempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let due = self.due.as_ref().map(|due| format!("due {}, ", printable(due)));
        write!(f, "job {} ({}attempt {}", self.job, due.unwrap_or_default(), self.attempt)?;
        self.order.iter().try_for_each(|id| write!(f, ", order {}", printable(id)))?;
        f.write_str(") ")?;

        match self.ending() {
            JobOutcome::PlannedStop => f.write_str("was interrupted by a planned stop")?,
            JobOutcome::Cancelled => f.write_str("was cancelled by an operator")?,
            JobOutcome::Unknown => f.write_str("was found without an outcome")?,
            JobOutcome::Interrupted => f.write_str("was interrupted")?,
            _ => f.write_str(&plain(&self.outcome))?,
        }
        if self.late {
            f.write_str(", returned late")?;
        }
        if self.gave_up {
            f.write_str(", and the run gave up")?;
        }
        self.error.iter().try_for_each(|error| write!(f, ": {}", printable(error)))
    }
}
