//! The sentences for the signs that concern the work, its jobs and its health check.

use std::time::Duration;

use crate::explain::diagnosis::{Failures, LostStep};
use crate::explain::report::words::{list, named_jobs};
use crate::explain::timeline::{End, Moment, Standby, spoken};
use crate::{Name, printable};

/// Names `jobs`, or the whole work if there are none.
pub(super) fn subject<'n>(jobs: impl IntoIterator<Item = &'n Name>) -> String {
    named_jobs(jobs.into_iter()).unwrap_or_else(|| "the work".to_owned())
}

pub(super) fn describe_finish(
    node: &Name,
    at: Option<Moment>,
    leader: &Name,
    is_over: bool,
    now: Moment,
) -> String {
    let when = at.map(|at| format!(" at {}", at.shown(now))).unwrap_or_default();
    let leads = if is_over { "led, and did" } else { "leads, and does" };
    format!(
        "the work on {node} ended without an error (a command exits with 0){when}; {leader} \
         {leads} not start it again"
    )
}

pub(super) fn describe_idle(leader: &Name, standby: Option<Standby>) -> String {
    match standby {
        Some(Standby::Drained) => format!("{leader} leads but is drained"),
        Some(Standby::Witness) => format!("{leader} leads but is a witness"),
        None => format!("{leader} leads, and no work runs or waits there"),
    }
}

pub(super) fn describe_lost_step(lost: &LostStep) -> String {
    let mut text = format!("step {} of task {} was cut off", lost.step, lost.task);
    if lost.count > 1 {
        text += &format!(" {} times", lost.count);
    }
    if lost.gave_up {
        text += ", and has given up";
    }
    text
}

pub(super) fn describe_interrupted(jobs: &[Name]) -> String {
    let was = if jobs.len() == 1 { "was" } else { "were" };
    format!("{} {was} running when the process ended", subject(jobs))
}

pub(super) fn describe_failed_check(
    nodes: &[Name],
    error: Option<&Name>,
    lasted: Duration,
    is_intermittent: bool,
) -> String {
    let how = if is_intermittent { "repeatedly within" } else { "for" };
    let mut text = format!("the health check on {} failed {how} {}", list(nodes), spoken(lasted));
    if let Some(error) = error {
        text += &format!(" ({error})");
    }
    text
}

/// Returns a clause on the followers that could not take over, if there are any.
pub(super) fn describe_unfit(followers: &[Name]) -> String {
    match followers {
        [] => String::new(),
        [node] => format!("; {node} was unfit too"),
        nodes => format!("; {} were unfit too", list(nodes)),
    }
}

/// Says where, how and when runs of the work or of jobs failed.
pub(super) fn describe_failures(failures: &Failures, now: Moment) -> String {
    let Failures { nodes, jobs, count, last, .. } = failures;
    let how = how_they_failed(failures);
    let when = when_they_failed(failures, now);
    let mut text = format!("{} on {} {how} {when}", subject(jobs), list(nodes));

    if last.has_start && last.has_exact_until {
        let run = if *count == 1 { "it" } else { "the last run" };
        let has_work_stalled = last.end == End::Stalled && jobs.is_empty();
        let had = if has_work_stalled { "had shown progress" } else { "had run" };
        text += &format!("; {run} {had} for {}", spoken(last.lasted()));
    }
    text
}

fn how_they_failed(failures: &Failures) -> String {
    let Failures { errors, has_stalled, count, first, last, .. } = failures;
    if !errors.is_empty() {
        return format!("failed ({})", printable(&errors.join("; ")));
    }

    let is_overdue_attempt = last.job.is_some() && !last.has_exact_until;
    let how = if !has_stalled {
        "ended by itself"
    } else if is_overdue_attempt && *count == 1 {
        "overran its next due time"
    } else if first.job.is_some() && last.job.is_some() {
        "timed out"
    } else {
        "stopped showing progress"
    };
    how.to_owned()
}

fn when_they_failed(failures: &Failures, now: Moment) -> String {
    let Failures { count, is_partial, first, last, .. } = failures;
    let first_end = first.until.shown(now);
    let last_end = last.until.shown(now);
    match count {
        1 if first.has_exact_until => format!("at {first_end}"),
        1 => format!("before {first_end}"),
        _ if *is_partial => format!("at least {count} times from {first_end} to {last_end}"),
        _ => format!("{count} times from {first_end} to {last_end}"),
    }
}
