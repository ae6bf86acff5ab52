//! Says whether a leader with a `Requests` admits requests, and if not, why.

use hustings::status::{RequestsStatus, Status};
use hustings_trace::internal::advice::{self, Advice, Command};
use hustings_trace::internal::printable;

use super::{Problem, filled_in};
use crate::cluster::survey::{Group, format_age};

pub(crate) const JOB: &str = "requests";
const STOPPING_REMEDY: &str = "wait for them. To shorten such a wait, lower `Requests::finish_within`, \
    which cuts off longer ones, and end long streams when their guard's `lost` returns.";

/// Returns the state of a member that leads and admits no requests.
pub(crate) fn refusal(status: &Status) -> Option<&RequestsStatus> {
    status.requests.as_ref().filter(|it| status.role == "leader" && it.state != "admitted")
}

pub(crate) fn summary(refusal: &RequestsStatus) -> &'static str {
    match refusal.state.as_str() {
        "check_flapping" => "requests are admitted only at times",
        _ => "no requests are admitted",
    }
}

/// Whether the leader's check fails, so that [`problem`] has its error.
pub(crate) fn is_check_failing(group: &Group) -> bool {
    leader(group).and_then(refusal).is_some_and(|it| it.state.starts_with("check_"))
}

/// Every handover passes through this problem. A check that keeps failing pages as `job_failing`.
pub(super) fn problem(group: &Group) -> Option<Problem> {
    let status = leader(group)?;
    let requests = refusal(status)?;
    let error = printable(requests.error.as_deref().unwrap_or_default());

    let (reason, remedy) = match requests.state.as_str() {
        "check_failing" => {
            (&*format!("the leader's health check fails: {error}"), advice::repair_check())
        }
        "check_flapping" => {
            (&*format!("the leader's health check flaps: {error}"), advice::repair_check())
        }
        "stopping" => ("the open ones must end first", STOPPING_REMEDY.into()),
        "paused" => ("job requests is paused", advice::resume(Some(JOB), false)),
        "setting_up" => {
            ("the leader runs its set-up", "wait for it, and run the command again.".into())
        }
        "starting" => ("the leader has not begun to admit them", starting_remedy()),
        _ if has_failed(status) => ("job requests has failed", advice::repair_check()),
        _ => ("job requests does not run", starting_remedy()),
    };

    let text = match requests.state.as_str() {
        "check_flapping" => reason.to_owned(),
        _ => format!("no member admits requests: {reason}"),
    };
    let problem = Problem::unsettled("requests_refused", &status.node, text);
    Some(Problem {
        for_ms: Some(requests.gap_began_ago_ms),
        blocks_rollout: requests.state != "paused",
        ..problem.with_remedy(&filled_in(group, &remedy))
    })
}

fn has_failed(status: &Status) -> bool {
    status.jobs.iter().any(|job| job.name == JOB && job.outcome.as_deref() == Some("failed"))
}

fn starting_remedy() -> Advice {
    Advice::new(
        "run the command again. If this persists, check that `Requests::job` is among the jobs, \
         and see what it waits for in ",
    ) + Command::on_group("job list")
        + "."
}

/// Describes the last time without answers, if the leader admits requests.
pub(crate) fn last_gap(group: &Group) -> Option<String> {
    let own = leader(group)?.requests.as_ref().filter(|it| it.state == "admitted")?;
    let ended_ago_ms = own.gap_ended_ago_ms?;
    let ago = format_age(ended_ago_ms);

    // A gap that the election ended began under the former leader. Only that member knows when,
    // and only if it has not restarted since, and did not notice the end of its lease late.
    let mut all = group.statuses.values().filter_map(|status| status.requests.as_ref());
    let former = all.find(|it| it.term + 1 == own.term && it.gap_ended_ago_ms.is_none());
    let gap = if own.gap_cause == "starting" { former } else { Some(own) };

    let described = gap.and_then(|gap| {
        let cause = match (gap.gap_cause.as_str(), &gap.error) {
            ("check_failing", Some(error)) => {
                format!("the health check failed: {}", printable(error))
            }
            ("stopping", _) if gap.term < own.term => "a handover".to_owned(),
            ("paused", _) => "job requests was paused".to_owned(),
            _ => return None,
        };
        let length = format_age(gap.gap_began_ago_ms.saturating_sub(ended_ago_ms));
        Some(format!("last gap in requests: {length}, until {ago} ago: {cause}"))
    });
    described.or(Some(format!("requests admitted for {ago}; `hustings why` has any gap before")))
}

fn leader(group: &Group) -> Option<&Status> {
    group.statuses.get(group.leader()?.0)
}
