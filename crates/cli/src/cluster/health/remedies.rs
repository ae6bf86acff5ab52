//! Finds the facts that decide a condition's remedy, and the member to which its commands go.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use hustings::NodeId;
use hustings::observer::ConditionKind;
use hustings::status::{ConditionStatus, JobStatus, OwnJobStatus, Status};
use hustings_trace::internal::advice::{self, Advice, Case, Command, Losses, Situation, Target};
use hustings_trace::internal::printable;

use crate::cluster::jobs;
use crate::cluster::survey::{Group, has_condition};
use crate::terminal::text::{listed, untrusted_argument};

/// Returns the remedy for a member's condition. It covers every member that has the same.
pub(crate) fn remedy(group: &Group, status: &Status, condition: &ConditionStatus) -> String {
    // Only a member of a later release knows the remedy for a condition of its own.
    let Some(kind) = ConditionKind::from_code(&condition.kind) else {
        return printable(&condition.advice).into_owned();
    };
    let of_jobs = of_failing_jobs(group, kind).or_else(|| of_killing_jobs(group, kind));
    if let Some(advice) = of_jobs.or_else(|| of_lost_runs(group, kind)) {
        return filled_in(group, &advice);
    }

    let whose = whose_disk(status, condition);
    let mut situation = situation(group, kind, []);
    for status in group.statuses.values() {
        let alike = status.conditions.iter().filter(|it| it.kind == condition.kind);
        for condition in alike.filter(|it| whose_disk(status, it) == whose) {
            situation.reporters.insert(status.node.as_str());
            situation.peers.extend(condition.peers.iter().map(NodeId::as_str));
        }
    }
    situation.jobs = condition.jobs.iter().map(String::as_str).collect();
    situation.case = whose.unwrap_or_else(|| case(group, status, &situation));

    // A member with a transport of its own puts a sentence about that before the table's remedy.
    let note = condition.advice.strip_suffix(&kind.advice()).unwrap_or_default();
    format!("{}{}", printable(note), filled_in(group, &advice::remedy(&situation)))
}

/// Returns a situation of which the reporters and the leader are known.
pub(super) fn situation<'g>(
    group: &'g Group,
    kind: ConditionKind,
    reporters: impl IntoIterator<Item = &'g str>,
) -> Situation<'g> {
    let leader = group.leader().map(|(leader, _)| leader.as_str());
    Situation { leader, ..Situation::new(kind, reporters) }
}

/// Returns the advice as a sentence, with commands that reach the group from here.
pub(crate) fn filled_in(group: &Group, advice: &Advice) -> String {
    advice.sentence(&target(group).unwrap_or_default())
}

fn target(group: &Group) -> Option<Target> {
    // Any member that knows the leader will do, but behind a forwarded port only the leader.
    let reporter = group.reporter()?;
    let is_fit = |status: &&Status| match group.partial {
        Some(_) => status.node == reporter.node,
        None => status.leader == reporter.leader,
    };
    let mut members = group.statuses.values().filter(is_fit);
    let address = members.find_map(|it| untrusted_argument(group.reached_at.get(&it.node)?));

    // Without the flag, a command goes to the member's first group.
    let name = match group.statuses.values().any(|status| status.groups.len() > 1) {
        true => Some(untrusted_argument(reporter.group.as_str())?),
        false => None,
    };
    Some(Target { address, group: name, tls: group.tls_flag.clone(), evidence: None })
}

/// A leader's own disk is admitted, and a member's own disk always blocks a rollout.
fn whose_disk(status: &Status, condition: &ConditionStatus) -> Option<Case<'static>> {
    match condition.kind == ConditionKind::DiskNotAdmitted.code() {
        true if condition.blocks_rollout == Some(false) => Some(Case::SecondProcess),
        true if status.role == "leader" => Some(Case::FollowerDisk),
        _ => None,
    }
}

fn case<'g>(group: &'g Group, status: &'g Status, situation: &Situation<'g>) -> Case<'g> {
    let named = |job: &&JobStatus| situation.jobs.contains(&*job.name);
    let job = jobs::of(group).iter().find(named);

    match (situation.kind, job) {
        (ConditionKind::ClocksDiffer, _) => {
            wrong_clock(group).map_or(Case::Usual, Case::WrongClock)
        }
        (ConditionKind::LeadsWithoutWork, _) if status.drained || status.witness => {
            let drained = group.statuses.values().find(|it| it.drained && !it.witness);
            Case::Standby(drained.map(|it| it.node.as_str()))
        }
        (ConditionKind::LeadsWithoutWork, _) => match &status.work {
            Some(work) if work.state == "finished" => Case::Finished,
            _ => Case::Usual,
        },
        (ConditionKind::WorkFailing, _) if has_recovered(group, situation) => Case::Recovered,
        (ConditionKind::JobPaused, Some(job)) if job.failures > 0 => Case::Failed,
        (ConditionKind::JobOverdue, _) if declares_no_job(group) => Case::NoJobs,
        (ConditionKind::JobOverdue, Some(job)) => match job.waits_for.as_deref() {
            Some(code) if code != "due_time" => Case::Waits(code),
            _ if job.outcome.as_deref() != Some("running") => Case::Usual,
            _ if job.attempt > 1 && job.error.is_some() => Case::Failed,
            _ => Case::StillRuns,
        },
        _ => Case::Usual,
    }
}

/// Returns the only member that is on one side of every reported difference.
fn wrong_clock(group: &Group) -> Option<&str> {
    let mut pairs = Vec::new();
    for status in group.statuses.values() {
        let own = status.conditions.iter().filter(|it| it.kind == "clocks_differ");
        pairs.extend(own.flat_map(|it| &it.peers).map(|peer| [&status.node, peer]));
    }

    let mut common = pairs.first()?.iter().filter(|node| pairs.iter().all(|it| it.contains(node)));
    common.next().filter(|_| common.next().is_none()).map(|node| node.as_str())
}

/// Whether the last failure of each reporter is that of a job which has succeeded since.
fn has_recovered(group: &Group, situation: &Situation<'_>) -> bool {
    let last_success = |job: &str| {
        let works = group.statuses.values().filter_map(|status| status.work.as_ref());
        works.filter_map(|work| work.jobs.get(job)?.succeeded_ago_ms).min()
    };
    let is_over = |status: &Status| {
        let work = status.work.as_ref()?;
        let failure = work.last_failure.as_ref()?;
        let is_cause =
            |own: &OwnJobStatus| own.error.as_ref().is_some_and(|it| failure.message.ends_with(it));

        let mut jobs = work.jobs.iter().filter(|(_, own)| is_cause(own)).peekable();
        jobs.peek()?;
        Some(jobs.all(|(job, _)| last_success(job).is_some_and(|ago| ago < failure.ago_ms)))
    };

    let mut reporters =
        group.statuses.values().filter(|it| situation.reporters.contains(it.node.as_str()));
    // Withheld texts are all alike, so they do not show which job has failed.
    reporters.all(|status| !status.texts_withheld && is_over(status) == Some(true))
}

/// An application that is down or has not been asked may have jobs.
fn declares_no_job(group: &Group) -> bool {
    let has_none = |status: &Status| {
        let work = status.work.as_ref();
        work.is_some_and(|it| it.jobs.is_empty() && it.application.as_deref() == Some("ready"))
    };
    group.absent().is_empty() && group.statuses.values().all(|it| it.witness || has_none(it))
}

/// While the work fails, a job whose run has given up after deaths of its process may cause them.
fn of_killing_jobs(group: &Group, kind: ConditionKind) -> Option<Advice> {
    // A rare job keeps its last loss until its next run, long after it could have killed anything.
    const RECENT: Duration = Duration::from_mins(10);
    let since = SystemTime::now() - RECENT;
    let is_recent = |due: &str| humantime::parse_rfc3339(due).is_ok_and(|due| due > since);

    let is_suspect = |job: &&JobStatus| {
        let loss = job.lost.iter().rfind(|loss| Some(&loss.due) == job.gave_up.as_ref());
        job.paused.is_none() && loss.is_some_and(|it| it.reason == "crashed" && is_recent(&it.due))
    };
    let suspects = Vec::from_iter(jobs::of(group).iter().filter(is_suspect));
    let failing = group.statuses.values().filter(|it| has_condition(it, "work_failing"));
    let members = Vec::from_iter(failing.map(|status| status.node.as_str()));

    let is_shared = matches!(kind, ConditionKind::WorkFailing | ConditionKind::JobFailing);
    let job = (suspects.len() == 1).then_some(&*suspects.first()?.name);
    (is_shared && !members.is_empty()).then(|| {
        advice::find_killer(&listed(&members)) + advice::ROLL_BACK + advice::pause_killer(job)
    })
}

/// Failing jobs raise up to three conditions, which share one remedy.
fn of_failing_jobs(group: &Group, kind: ConditionKind) -> Option<Advice> {
    use ConditionKind::{JobFailing, JobRetrying, WorkFailing};
    let failing = jobs::of(group).iter().filter(|job| job.error.is_some());
    let (paused, active): (Vec<_>, Vec<_>) = failing.partition(|job| job.paused.is_some());
    if ![WorkFailing, JobFailing, JobRetrying].contains(&kind) {
        return None;
    }

    let jobs = BTreeSet::from_iter(active.iter().map(|job| &*job.name));
    if jobs.is_empty() {
        let job = (paused.len() == 1).then_some(&*paused.first()?.name);
        return Some(advice::resume(job, true));
    }

    let case =
        if fails_only_on_leader(group, &jobs) { Case::FailsOnlyOnLeader } else { Case::Usual };
    Some(advice::remedy(&Situation { jobs, case, ..situation(group, JobFailing, []) }))
}

/// Whether no other member has failed at these jobs since their last success, and one could run them.
fn fails_only_on_leader(group: &Group, jobs: &BTreeSet<&str>) -> bool {
    let Some((leader, _)) = group.leader() else { return false };
    let own = |status: &Status, job: &str| status.work.as_ref()?.jobs.get(job).cloned();
    let has_failed = |status: &Status| {
        jobs.iter().any(|job| {
            let success = group.statuses.values().filter_map(|it| own(it, job)?.succeeded_ago_ms);
            let failure = own(status, job).and_then(|it| it.failed_ago_ms);
            failure.is_some_and(|ago| ago <= success.min().unwrap_or(u64::MAX))
        })
    };
    let is_able = |status: &Status| {
        status.ready && !status.drained && jobs.iter().all(|job| own(status, job).is_some())
    };

    let mut others = group.statuses.values().filter(|it| it.node != *leader);
    group.statuses.get(leader).is_some_and(has_failed)
        && !others.clone().any(|it| has_failed(it) || has_condition(it, "work_failing"))
        && others.any(is_able)
}

/// The two conditions of lost runs share one remedy too, for the jobs that either names.
fn of_lost_runs(group: &Group, kind: ConditionKind) -> Option<Advice> {
    const LOSING: [&str; 2] = ["job_gave_up", "job_missed"];
    const MISSES: [&str; 4] = ["overrun", "retrying", "downtime", "delayed"];
    if !LOSING.contains(&kind.code()) {
        return None;
    }
    let conditions = group.statuses.values().flat_map(|status| &status.conditions);
    let named = conditions.filter(|it| LOSING.contains(&&*it.kind)).flat_map(|it| &it.jobs);
    let named = BTreeSet::from_iter(named);

    let mut losses = Losses::default();
    for job in jobs::of(group).iter().filter(|job| named.contains(&job.name)) {
        // Of the reasons for due times that never started, only the last one still holds.
        let (misses, runs): (Vec<_>, Vec<_>) =
            job.lost.iter().map(|loss| &*loss.reason).partition(|it| MISSES.contains(it));
        losses.reasons.extend(runs.into_iter().chain(misses.last().copied()));

        losses.jobs.insert(&job.name);
        losses.count = job.lost.iter().fold(losses.count, |sum, it| sum.saturating_add(it.count));
        losses.is_uncertain |= job.lost.iter().any(|loss| loss.uncertain);
    }

    let mut covered =
        jobs::of(group).iter().filter(|job| named.len() > 1 || named.contains(&job.name));
    let is_intended = |reason: &str| ["paused", "cancelled"].contains(&reason);
    losses.has_intended = covered.any(|job| job.lost.iter().any(|it| is_intended(&it.reason)));
    (losses.count > 0).then(|| advice::repeat(&losses, Command::on_group("job list")))
}
