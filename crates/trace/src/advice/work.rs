//! The remedies for work that is absent, dies or makes no progress.

use std::collections::BTreeSet;

use hustings::internal::conditions::{ConditionKind, REQUESTS_JOB};

use super::command::plain_or;
use super::situation::{Case, Restart, Situation, named, only};
use super::{Advice, Command};

pub(crate) const AWAIT_RECOVERY: &str = "wait: each job that failed has succeeded since, so this ends \
    by itself. If the failures return, repair what the error names.";
/// Continues the remedy for failures that still go on.
pub(crate) const ROLL_BACK: &str = " If the failures began with a deploy, roll it back.";

/// Returns the remedy for work whose process has ended on these `members`.
pub(crate) fn find_killer(members: &BTreeSet<&str>) -> Advice {
    Advice::new(format!(
        "find out what ended the work's process on {}: check its log and the kernel log (out of \
         memory).",
        named(members).unwrap_or_default()
    ))
}

/// Continues a remedy with the `jobs` that were in progress at each of several deaths. It offers a
/// pause only if there is exactly one.
pub(crate) fn name_suspects(jobs: &BTreeSet<&str>) -> Advice {
    match only(jobs) {
        // A pause of that job would refuse every request.
        Some(job) if job != REQUESTS_JOB => {
            Advice::new(format!(
                " Only job {} was in progress each time. ",
                plain_or(Some(job), "NAME")
            )) + Command::on_group("job pause").operand(Some(job), "NAME")
                + " skips its runs, and saves the others. Resume it if the exits go on."
        }
        _ => Advice::new(candidates(jobs)),
    }
}

/// Returns the remedy for a client that was frozen or blocked while these `jobs` were in progress.
pub(crate) fn find_block(members: &BTreeSet<&str>, jobs: &BTreeSet<&str>) -> Advice {
    Advice::new(format!(
        "find out what froze the application on {}, or blocked its event loop, and move blocking \
         calls to a thread. A job that timed out meanwhile may be healthy.{}",
        named(members).unwrap_or_default(),
        candidates(jobs)
    ))
}

/// Continues [`find_block`] while the block lasts. A healthy call has time `until` then.
pub(crate) fn end_block(until: Option<&str>, is_single: bool) -> Advice {
    let wait = match until.and_then(|until| until.parse::<jiff::Timestamp>().ok()) {
        Some(until) => format!("at {until} at the latest"),
        None => "once the work's time is up".to_owned(),
    };
    let wait = Advice::new(format!(
        " If the call is only slow, wait: the member gives up on it {wait}. If it hangs, "
    ));

    // A single member has no successor, and a blocked process does not handle SIGTERM.
    if is_single {
        return wait + "kill that process, which cuts off what is in progress.";
    }
    wait + Command::on_group("resign")
        + " moves the work sooner, and cuts off what is in progress. Then kill that process."
}

fn candidates(jobs: &BTreeSet<&str>) -> String {
    let names = BTreeSet::from_iter(jobs.iter().map(|job| plain_or(Some(job), "NAME")));
    named(&names).map(|names| format!(" In progress then: {names}.")).unwrap_or_default()
}

pub(super) fn remedy(it: &Situation<'_>) -> Option<Advice> {
    Some(match it.kind {
        ConditionKind::LeadsWithoutWork => idle_leader(it),
        ConditionKind::WorkStalled => {
            Advice::new("if a run is in a blocking call that takes this long, wait. Otherwise ")
                + restart(it)
                + " Code that blocks then runs on beside its retry. Find what it waited for."
        }
        ConditionKind::WorkSilent => {
            Advice::new(
                "look in the work's log for errors that it catches. If it is idle, let it report \
                 progress then too. If it has something to do, ",
            ) + restart(it)
        }
        _ => return None,
    })
}

fn idle_leader(it: &Situation<'_>) -> Advice {
    let who = it.subject_or("the leader");
    match it.case {
        Case::Finished => {
            Advice::new(format!("to run the command on {who} again, use "))
                + Command::on_group("resign")
                + ", or `--restart always` for every exit. A program that embeds the member must \
                   start its work again."
        }
        Case::Standby(Some(drained)) => {
            Advice::new(format!("if the application on {drained} is healthy, run "))
                + Command::on_cluster("undrain").operand(Some(drained), "MEMBER")
                + ". Otherwise start another member that runs work."
        }
        Case::Standby(None) => {
            Advice::new(format!("start a member that runs work, or undrain one: {who} only votes."))
        }
        _ => Advice::new(format!(
            "start or restart the application on {who}. A program that embeds the member must \
             start its work again after it ends."
        )),
    }
}

fn restart(it: &Situation<'_>) -> Advice {
    let who = it.subject_or("the leader");
    let job = only(&it.jobs);
    let still_leads = it.leader.is_some_and(|leader| it.reporters.contains(leader));

    match it.case {
        // A command goes to the present leader, which may be another member by now, and healthy.
        _ if !still_leads => Advice::new(format!("restart the application on {who}.")),
        Case::Restart(Restart::Run) => {
            Advice::new(format!("end that run on {who} with "))
                + Command::on_group("job cancel").operand(job, "NAME")
                + ", which loses it."
        }
        Case::Restart(Restart::ContinuousJob) => {
            Advice::new(format!("restart that job on {who}: "))
                + Command::on_group("job pause").operand(job, "NAME")
                + " stops it, and "
                + Command::on_group("job resume").operand(job, "NAME")
                + " starts it again."
        }
        _ => {
            Advice::new(format!("restart the work on {who} with "))
                + Command::on_group("resign")
                + ", which cuts off its present step."
        }
    }
}
