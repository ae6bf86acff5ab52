//! The remedies for the conditions of jobs, and for a leader that admits no requests.

use hustings::internal::codes::WaitCode;
use hustings::internal::conditions::{ConditionKind, REQUESTS_ADVICE, REQUESTS_JOB};

use super::command::plain_or;
use super::losses::{Losses, repeat};
use super::situation::{Case, Situation, named, only};
use super::{Advice, Command};

pub(crate) const AWAIT_REQUESTS: &str = "wait for the open requests. To shorten such a wait, lower \
    `Requests::finish_within`, which cuts off longer ones, and end long streams when their guard's \
    `lost` returns.";

/// Returns the remedy for a paused job, or for several if `job` is `None`.
pub(crate) fn resume(job: Option<&str>, has_failed: bool) -> Advice {
    let command = Command::on_group("job resume").operand(job, "NAME");
    if job == Some(REQUESTS_JOB) {
        Advice::new("run ") + command + "."
    } else if has_failed {
        Advice::new("the job failed before its pause: repair that first, and then run ")
            + command
            + "."
    } else {
        Advice::new("run ") + command + ", or remove the job from the application."
    }
}

/// Returns the remedy for a leader whose job `requests` does not run.
pub(crate) fn await_admission() -> Advice {
    Advice::new(
        "run the command again. If this persists, check that `Requests::job` is among the jobs, \
         and see what it waits for in ",
    ) + Command::on_group("job list")
        + "."
}

/// Returns the remedy for the failing health check of `Requests`.
pub(crate) fn repair_check() -> Advice {
    Advice::of_sentence(REQUESTS_ADVICE.to_owned())
}

pub(super) fn remedy(it: &Situation<'_>) -> Option<Advice> {
    use ConditionKind::{
        JobClock, JobFailing, JobGaveUp, JobMissed, JobOrderIgnored, JobOverdue, JobPaused,
        JobRetrying, JobUndeclared,
    };
    let job = only(&it.jobs);
    let order = |verb| Command::on_group(verb).operand(job, "NAME");
    let leader = it.leader.unwrap_or("the leader");

    Some(match it.kind {
        JobFailing | JobRetrying => failing(it),
        JobOverdue => overdue(it),
        JobPaused => resume(job, it.case == Case::Failed),
        JobGaveUp | JobMissed => {
            let has_failed = it.kind == JobGaveUp;
            let losses = Losses { jobs: it.jobs.clone(), has_failed, ..Losses::default() };
            repeat(&losses, Command::on_group("job list"))
        }
        JobUndeclared if it.reporters.iter().eq(&it.leader) => Advice::new(format!(
            "declare all jobs in one list, in every process on {leader}: a waiting one declares {}, \
             and the one that leads does not.",
            the_job(job)
        )),
        JobUndeclared => {
            let transfer = Command::on_group("transfer");
            let declarers = named(&it.reporters).unwrap_or_else(|| "another member".to_owned());
            Advice::new(format!(
                "finish the deploy that adds or removes {}: it is declared on {declarers}, and \
                 not on {leader}. To run it now, use ",
                the_job(job)
            )) + transfer.option("--to-member", it.reporters.first().copied(), "MEMBER")
                + format!(", which stops any job that only {leader} declares.")
        }
        JobOrderIgnored => {
            Advice::new(format!("move leadership from {leader} to a member that runs the jobs: "))
                + Command::on_group("transfer").option("--to-member", None, "MEMBER")
                + ". The order then applies again."
        }
        JobClock => {
            Advice::new(
                "repair time synchronization (NTP) on all members, and what the early runs wrote. \
                 They are not repeated: order one that you need with ",
            ) + order("job run")
                + ". If the next due time is too far ahead, see docs/alerts.md."
        }
        _ => return None,
    })
}

fn failing(it: &Situation<'_>) -> Advice {
    // A pause of that job would refuse every request.
    let mut jobs = it.jobs.clone();
    if jobs.remove(REQUESTS_JOB) && jobs.is_empty() {
        return repair_check();
    }

    // The repair comes first: most errors follow the work to any member.
    let repair = Advice::new("repair what the error names, or roll back the deploy that began it.");
    match (it.case, it.leader, only(&jobs)) {
        (Case::FailsOnlyOnLeader, Some(leader), _) => {
            repair
                + format!(" If the fault is on {leader} alone, move the work with ")
                + Command::on_group("transfer")
                + ", which waits for the runs in progress, and restarts continuous jobs."
        }
        (.., None) => repair,
        (.., job) if it.kind == ConditionKind::JobRetrying => {
            repair
                + " To end the retries, use "
                + Command::on_group("job cancel").operand(job, "NAME")
                + "; the run is then lost."
        }
        (.., job) => {
            repair
                + " "
                + Command::on_group("job pause").operand(job, "NAME")
                + " skips its runs meanwhile."
        }
    }
}

fn overdue(it: &Situation<'_>) -> Advice {
    let (job, leader) = (only(&it.jobs), it.subject_or("the leader"));
    let cancel = Command::on_group("job cancel").operand(job, "NAME");

    match it.case {
        _ if it.leader.is_none() => Advice::new("bring back the voters: only a leader runs jobs."),
        Case::StillRuns => {
            Advice::new(format!("if the run before hangs on {leader}, end it with "))
                + cancel
                + ", which loses that run, and give the job a timeout. If it is only slow, give \
                   the job a longer period."
        }
        Case::Failed => {
            Advice::new("repair what the job's error names: the next run waits for the retries. ")
                + cancel
                + " ends them, and loses that run."
        }
        Case::Waits(Some(WaitCode::Clock)) => Advice::new(format!(
            "repair time synchronization (NTP) on {leader}, and then on all members."
        )),
        Case::Waits(Some(WaitCode::Commit)) => Advice::new(format!(
            "repair the members' disks, or the network from {leader}: a run starts only when a \
             majority has stored that."
        )),
        Case::Waits(Some(WaitCode::Member)) => Advice::new(
            "start the members that are down: the next attempt waits for another member.",
        ),
        Case::Waits(Some(WaitCode::StuckAttempt)) => Advice::new(format!(
            "a cancelled attempt has not ended: restart the application on {leader} once its other \
             runs have, because a restart cuts them off."
        )),
        Case::Waits(Some(WaitCode::SetUp)) => {
            Advice::new("no job starts before the set-up of the job `requests` has ended. ")
                + Command::on_group("job list")
                + " shows whether that job fails or is paused: repair or resume it."
        }
        Case::Waits(_) => {
            Advice::new("wait: the scheduler holds the job for a limited time. ")
                + Command::on_group("job list")
                + " shows why, and until when."
        }
        Case::NoJobs => {
            Advice::new(
                "no member declares a job. If a deploy dropped them by mistake, roll it back. Otherwise run ",
            ) + Command::on_group("resign").flag("--clear-jobs")
                + ", which forgets their runs and pauses."
        }
        _ => {
            Advice::new(format!(
                "start the application with {} on {leader}, or move the work with ",
                the_job(job)
            )) + Command::on_group("transfer")
                + ". If the service no longer has jobs, see docs/jobs.md."
        }
    }
}

fn the_job(job: Option<&str>) -> String {
    job.map_or_else(|| "the jobs".to_owned(), |_| format!("job {}", plain_or(job, "NAME")))
}
