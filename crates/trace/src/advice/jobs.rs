//! The remedies for the conditions of jobs, and for lost runs.

use std::collections::BTreeSet;

use hustings::internal::conditions::{ConditionKind, REQUESTS_ADVICE, REQUESTS_JOB};

use super::command::plain_or;
use super::situation::{Case, Situation, named, only};
use super::{Advice, Command};

/// Lost runs that a retry could make up.
#[derive(Debug, Clone, Default)]
pub struct Losses<'a> {
    /// Their jobs.
    pub jobs: BTreeSet<&'a str>,
    /// The reason codes, such as `failed` or `overrun`.
    pub reasons: BTreeSet<&'a str>,
    /// The number of runs, or 0 if it is unknown.
    pub count: u64,
    /// The due time of the last.
    pub due: Option<&'a str>,
    /// Whether one may have done its work.
    pub is_uncertain: bool,
    /// Whether an operator has paused or cancelled a run that `job retry --all` would repeat too.
    pub has_intended: bool,
    /// Whether a retry has passed over one that the job table may have dropped.
    pub may_be_dropped: bool,
}

/// Returns the remedy for lost runs. `list` is the command that shows their due times.
#[must_use]
pub fn repeat(losses: &Losses<'_>, list: Command) -> Advice {
    let has = |reasons: &[&str]| reasons.iter().any(|it| losses.reasons.contains(it));
    let (job, retry) = (only(&losses.jobs), Command::on_group("job retry"));

    let when = if has(&["failed", "timed_out", "crashed"]) { "after the repair, " } else { "" };
    let mut advice = if losses.count == 1 {
        let mut retry = retry.operand(job, "NAME");
        if losses.due.is_some() {
            retry = retry.option("--due", losses.due, "TIME");
        }
        Advice::new(format!("{when}repeat the last lost run with "))
            + retry
            + ", if it still matters."
    } else if losses.has_intended {
        Advice::new(format!("{when}repeat each run that matters with "))
            + retry.operand(job, "NAME").option("--due", None, "TIME")
            + ". "
            + list
            + " has the due times."
    } else {
        let retry = if job.is_some() { retry.operand(job, "NAME") } else { retry };
        Advice::new(format!("{when}repeat the runs with "))
            + retry.flag("--all")
            + ". "
            + list
            + " has the due times."
    };

    let additions = [
        (
            losses.may_be_dropped,
            " The job table keeps ten losses of a job: make up older ones without hustings.",
        ),
        (losses.is_uncertain, " A run may have done its work: check, then add --force."),
        (
            has(&["interrupted", "planned_stop"]),
            " If planned stops cut runs off, raise `drain_limit`; a deploy may then wait that long.",
        ),
        (has(&["overrun"]), " After an `overrun`, make the job faster or its period longer."),
    ];
    for (_, words) in additions.into_iter().filter(|(applies, _)| *applies) {
        advice = advice + words;
    }
    advice
}

/// Returns the remedy for a paused job, or for several if `job` is `None`.
#[must_use]
pub fn resume(job: Option<&str>, has_failed: bool) -> Advice {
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

/// Continues the remedy for failures that still go on.
pub const ROLL_BACK: &str = " If the failures began with a deploy, roll it back.";

/// Returns the remedy for work whose process has ended on these `members`.
#[must_use]
pub fn find_killer(members: &str) -> Advice {
    Advice::new(format!(
        "find out what ended the work's process on {members}: check its log and the kernel log \
         (out of memory)."
    ))
}

/// Continues a remedy, if jobs were running at several deaths. `job` is the likeliest cause.
#[must_use]
pub fn pause_killer(job: Option<&str>) -> Advice {
    Advice::new(" If a job kills it, ")
        + Command::on_group("job pause").operand(job, "NAME")
        + " skips that job's runs, and saves the others. Resume it if the exits go on."
}

/// Returns the remedy for the failing health check of `Requests`.
#[must_use]
pub fn repair_check() -> Advice {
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
            let reasons = BTreeSet::from_iter((it.kind == JobGaveUp).then_some("failed"));
            let losses = Losses { jobs: it.jobs.clone(), reasons, ..Losses::default() };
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

    let order = |verb| Command::on_group(verb).operand(only(&jobs), "NAME");
    match (it.case, it.leader) {
        (Case::FailsOnlyOnLeader, Some(leader)) => {
            Advice::new(format!(
                "repair what the error names, or roll back a deploy. If the cause is only on \
                 {leader}, try another member: "
            )) + Command::on_group("transfer")
                + ", which waits for the runs in progress, and restarts continuous jobs."
        }
        _ if it.kind == ConditionKind::JobRetrying => {
            Advice::new("repair what the error names, before the run gives up. ")
                + order("job cancel")
                + " ends the run, which is then lost."
        }
        _ => {
            Advice::new(
                "if this began with a deploy, roll it back. Otherwise repair what the error names. ",
            ) + order("job pause")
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
        Case::Failed | Case::Waits("backoff") => {
            Advice::new("repair what the job's error names: the next run waits for the retries. ")
                + cancel
                + " ends them, and loses that run."
        }
        Case::Waits("clock") => Advice::new(format!(
            "repair time synchronization (NTP) on {leader}, and then on all members."
        )),
        Case::Waits("commit") => Advice::new(format!(
            "repair the members' disks, or the network from {leader}: a run starts only when a \
             majority has stored that."
        )),
        Case::Waits("member") => Advice::new(
            "start the members that are down: the next attempt waits for another member.",
        ),
        Case::Waits("stuck_attempt") => Advice::new(format!(
            "restart the application on {leader}, which cuts off its other runs: a cancelled \
             attempt has not ended."
        )),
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
