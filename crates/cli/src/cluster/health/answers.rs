//! Builds the state that the judge takes from the members' answers. `hustings why` builds the same
//! from their records.

mod members;

use std::collections::BTreeMap;
use std::time::Duration;

use hustings::event::Role;
use hustings::message::{FaultKind, Willingness};
use hustings::observer::{ConditionKind, DiskState, Severity};
use hustings::status::{
    Code, ConditionCause, ConditionStatus, JobOutcome, JobReason, JobStatus, MemberStatus,
    RequestsCode, Status, WaitCode, WorkCode,
};
use hustings_trace::Name;
use hustings_trace::internal::advice::Loss;
use hustings_trace::internal::judge::{GroupState, Job, Leader, Refusal, Report};

use super::contact::{Contact, contact, member_view};
use crate::cluster::jobs;
use crate::cluster::survey::Group;

pub(super) fn state_of(group: &Group) -> GroupState {
    let mut reports = Vec::new();
    for status in group.statuses.values() {
        reports.extend(status.conditions.iter().map(|condition| report(status, condition)));
    }

    // In a partial view, the member that was asked knows some conditions of the others.
    for node in group.absent() {
        if group.partial.is_some()
            && contact(group, node) == Contact::Recent
            && let Some((_, member)) = member_view(group, node)
        {
            let hearsay = hearsay(member, &reports);
            reports.extend(hearsay);
        }
    }

    let members = group.members().into_iter();
    GroupState {
        leader: group.leader().map(|(node, term)| Leader { node: name(node), term }),
        members: members.map(|node| (name(node), members::member(group, node))).collect(),
        reports,
        jobs: job_states(group),
        refusal: refusal(group),
        has_custom_transport: group.statuses.values().any(|status| status.custom_transport),
        is_stopped: false,
        has_unreported_fault: false,
    }
}

fn report(status: &Status, condition: &ConditionStatus) -> Report {
    let (severity, blocks_rollout) = condition.rating();
    Report {
        kind: condition.kind.clone(),
        node: name(&status.node),
        severity,
        blocks_rollout,
        cause: condition
            .cause
            .as_ref()
            .map_or_else(|| evident_cause(status, condition), Code::known),
        peers: condition.peers.iter().map(name).collect(),
        jobs: condition.jobs.iter().map(name).collect(),
        blocked_jobs: blocked_jobs(status, condition),
        in_progress: condition.in_progress.iter().map(name).collect(),
        until: condition.until.as_ref().map(name),
        text: condition.message.clone(),
        advice: Some(condition.advice.clone()),
        lasted: Some(Duration::from_millis(condition.for_ms)),
    }
}

/// Returns the cause that other fields show. In a rolling upgrade, members of 0.2.0 give none.
fn evident_cause(status: &Status, condition: &ConditionStatus) -> Option<ConditionCause> {
    let work = status.work.as_ref();
    match condition.kind.known()? {
        // A leader's own disk is admitted, and a member's own disk always blocks a rollout.
        ConditionKind::DiskNotAdmitted => {
            let is_of_peers =
                status.role == Role::Leader || condition.blocks_rollout == Some(false);
            is_of_peers.then_some(ConditionCause::FollowerDisk)
        }
        ConditionKind::LeadsWithoutWork => {
            (work?.state == WorkCode::Finished).then_some(ConditionCause::Finished)
        }
        ConditionKind::WorkFailing => {
            work?.last_failure.as_ref()?.signal.and(Some(ConditionCause::Died))
        }
        _ => None,
    }
}

/// Members of 0.2.0 do not list them, but an overdue job that runs can only wait for that run.
fn blocked_jobs(status: &Status, condition: &ConditionStatus) -> Vec<Name> {
    if !condition.blocked_jobs.is_empty() || condition.kind != ConditionKind::JobOverdue {
        return condition.blocked_jobs.iter().map(name).collect();
    }

    let overdue = status.jobs.iter().filter(|job| condition.jobs.contains(&job.name));
    let running = overdue.filter(|job| job.outcome == Some(JobOutcome::Running.into()));
    running.map(|job| name(&job.name)).collect()
}

/// Returns the condition of a member that could not be queried, as its leader knows it.
fn hearsay(member: &MemberStatus, known: &[Report]) -> Option<Report> {
    let MemberStatus { node, disk, .. } = member;

    let (kind, text) = match (disk.known(), &member.fault, &member.undeclared_jobs) {
        (Some(DiskState::Amnesiac), ..) => {
            // The leader's own report of a replaced disk says more.
            let mut of_disks = known.iter().filter(|it| it.kind == ConditionKind::DiskNotAdmitted);
            if of_disks.any(|it| it.blocks_rollout && it.peers.contains(&name(node))) {
                return None;
            }
            (ConditionKind::DiskNotAdmitted, format!("{node} does not vote: its disk is {disk}"))
        }
        (Some(DiskState::Failed), ..) => {
            (ConditionKind::StorageFailed, format!("{node} does not vote: its disk is {disk}"))
        }
        (_, Some(fault), _) if fault.kind != FaultKind::WorkerKilled => {
            let kind = match fault.kind.known()? {
                FaultKind::CommandFailing => ConditionKind::CommandFailing,
                _ => ConditionKind::WorkAbsent,
            };
            (kind, format!("{node} cannot take over the work: [{kind}] {}", fault.detail))
        }
        (.., Some(jobs)) => {
            let text = format!("{node} declares a job that the leader does not run ({jobs})");
            (ConditionKind::JobUndeclared, text)
        }
        _ => return None,
    };
    let mut report = Report::new(kind.into(), name(node), text);

    // Nothing depends on the application of a drained member, which rates its condition so too.
    let is_drained = member.willingness == Some(Willingness::Drained.into());
    if is_drained && matches!(kind, ConditionKind::CommandFailing | ConditionKind::WorkAbsent) {
        report.severity = Severity::Ticket;
        report.blocks_rollout = false;
    }
    Some(report)
}

fn job_states(group: &Group) -> BTreeMap<Name, Job> {
    let mut states = BTreeMap::new();
    for job in jobs::of(group) {
        let state = Job {
            is_scheduled: job.next_due.is_some(),
            is_paused: job.paused.is_some(),
            failed_on: failed_on(group, job).collect(),
            has_error: job.error.is_some(),
            wait: job.waits_for.clone().filter(|wait| *wait != WaitCode::DueTime),
            losses: jobs::losses(job)
                .map(|loss| Loss {
                    count: loss.count,
                    due: Some(name(&loss.due)),
                    reason: loss.reason.known().unwrap_or(JobReason::Unknown),
                    is_uncertain: loss.uncertain,
                })
                .collect(),
        };
        states.insert(name(&job.name), state);
    }
    states
}

/// Returns the members on which the job has failed since its last success on any.
fn failed_on<'g>(group: &'g Group, job: &'g JobStatus) -> impl Iterator<Item = Name> {
    let statuses = group.statuses.values();
    let own = statuses.filter_map(|it| Some((&it.node, it.work.as_ref()?.jobs.get(&job.name)?)));

    let succeeded_ago_ms = own.clone().filter_map(|(_, it)| it.succeeded_ago_ms).min();
    let failed = own.filter(move |(_, own)| {
        own.failed_ago_ms.is_some_and(|ago| ago <= succeeded_ago_ms.unwrap_or(u64::MAX))
    });
    failed.map(|(node, _)| name(node))
}

fn refusal(group: &Group) -> Option<Refusal> {
    let leader = group.leader_status().filter(|status| status.role == Role::Leader)?;
    let requests = leader.requests.as_ref().filter(|it| it.state != RequestsCode::Admitted)?;
    Some(Refusal {
        state: requests.state.clone(),
        error: requests.error.clone(),
        lasted: Duration::from_millis(requests.gap_began_ago_ms),
    })
}

fn name(text: impl AsRef<str>) -> Name {
    text.as_ref().into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_failing_command_blocks_a_rollout_unless_its_member_is_drained() {
        for (willingness, rating) in
            [("idle", (Severity::Page, true)), ("drained", (Severity::Ticket, false))]
        {
            let member = json!({
                "node": "e", "voter": true, "disk": "good", "willingness": willingness,
                "fault": { "kind": "command_failing", "detail": "exit status 3" },
            });

            let report = hearsay(&serde_json::from_value(member).unwrap(), &[]).unwrap();

            assert_eq!((report.severity, report.blocks_rollout), rating);
        }
    }
}
