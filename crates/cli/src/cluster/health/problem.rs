//! A member's condition or another problem of a group, with its rating and its remedy.

use hustings::NodeId;
use hustings::observer::{ConditionKind, Severity};
use hustings::status::{ConditionStatus, Status};
use hustings_trace::internal::printable;

use crate::cluster::survey::Group;
use crate::terminal::text::untrusted_argument;

pub(crate) const OVERRUN_REMEDY: &str =
    "After an `overrun`, make the job faster or its period longer.";

/// A member's condition, or a problem that only shows from outside. Its texts are escaped.
#[derive(Debug, Clone, Default)]
pub(crate) struct Problem {
    pub(crate) code: String,
    /// The member that has it; `None` for the whole group.
    pub(crate) node: Option<NodeId>,
    /// `None` if it leaves the group healthy, as a member without a vote does.
    pub(crate) severity: Option<Severity>,
    pub(crate) blocks_rollout: bool,
    pub(crate) text: String,
    pub(crate) remedy: Option<String>,
    /// The age of a condition.
    pub(crate) for_ms: Option<u64>,
}

impl Problem {
    /// Returns a problem that costs the group its leader or a member.
    pub(super) fn outage(code: &str, node: Option<&NodeId>, text: String) -> Problem {
        Problem {
            code: code.to_owned(),
            node: node.cloned(),
            severity: Some(Severity::Page),
            blocks_rollout: true,
            text,
            ..Problem::default()
        }
    }

    /// Returns a state that members pass through. If it lasts, a condition of theirs rates it.
    pub(super) fn unsettled(code: &str, node: &NodeId, text: String) -> Problem {
        Problem { severity: Some(Severity::Ticket), ..Problem::outage(code, Some(node), text) }
    }

    pub(super) fn of_condition(
        group: &Group,
        status: &Status,
        condition: &ConditionStatus,
    ) -> Problem {
        let (severity, blocks_rollout) = condition.rating();
        Problem {
            code: printable(&condition.kind).into_owned(),
            node: Some(status.node.clone()),
            severity: Some(severity),
            blocks_rollout,
            text: printable(&condition.message).into_owned(),
            remedy: Some(printable(&remedy(group, status, condition)).into_owned()),
            for_ms: Some(condition.for_ms),
        }
    }

    pub(super) fn with_remedy(self, remedy: &str) -> Problem {
        Problem { remedy: Some(remedy.to_owned()), ..self }
    }
}

/// `page, blocks a rollout`
pub(crate) fn describe_rating(severity: Option<Severity>, blocks_rollout: bool) -> String {
    let words = severity.map(Severity::code).into_iter();
    Vec::from_iter(words.chain(blocks_rollout.then_some("blocks a rollout"))).join(", ")
}

/// Returns the member's advice for a condition, and what else its status calls for.
pub(crate) fn remedy(group: &Group, status: &Status, condition: &ConditionStatus) -> String {
    let advice = filled_in(group, &condition.advice, &condition.jobs);

    if has_overrun(status, condition) {
        return format!("{advice} {OVERRUN_REMEDY}");
    }
    advice
}

/// Completes the commands in a remedy: `ADDRESS`, and `NAME` if it concerns one job.
pub(crate) fn filled_in(group: &Group, remedy: &str, jobs: &[String]) -> String {
    let Some(target) = target(group) else { return remedy.to_owned() };
    let name = if let [job] = jobs { untrusted_argument(job) } else { None };

    let parts = remedy.split("ADDRESS NAME").map(|part| part.replace("ADDRESS", &target));
    Vec::from_iter(parts).join(&format!("{target} {}", name.as_deref().unwrap_or("NAME")))
}

/// Returns the arguments with which an admin command reaches the group from here.
fn target(group: &Group) -> Option<String> {
    // Any member that knows the leader will do, but behind a forwarded port only the leader.
    let reporter = group.reporter()?;
    let is_fit = |status: &&Status| match group.partial {
        Some(_) => status.node == reporter.node,
        None => status.leader == reporter.leader,
    };
    let mut members = group.statuses.values().filter(is_fit);
    let mut target = members.find_map(|it| untrusted_argument(group.reached_at.get(&it.node)?))?;

    // Without the flag, a command goes to the member's first group.
    if group.statuses.values().any(|status| status.groups.len() > 1) {
        target += &format!(" --group {}", untrusted_argument(reporter.group.as_str())?);
    }
    Some(target + &group.tls_flag)
}

/// Whether the condition is `job_missed`, and one of its jobs last missed a due time because the
/// run before was still running.
fn has_overrun(status: &Status, condition: &ConditionStatus) -> bool {
    const MISSES: [&str; 4] = ["overrun", "retrying", "downtime", "delayed"];
    let jobs = status.jobs.iter().filter(|job| condition.jobs.contains(&job.name));
    let mut last_misses =
        jobs.filter_map(|job| job.lost.iter().rfind(|loss| MISSES.contains(&&*loss.reason)));
    condition.kind == ConditionKind::JobMissed.code()
        && last_misses.any(|miss| miss.reason == "overrun")
}

/// Gives a condition the default rating of its kind, since its member cannot be asked or has not
/// raised it yet.
pub(super) fn inferred(kind: ConditionKind, node: Option<&NodeId>, text: String) -> Problem {
    Problem {
        severity: Some(kind.severity()),
        blocks_rollout: kind.blocks_rollout(),
        remedy: Some(kind.advice()),
        ..Problem::outage(kind.code(), node, text)
    }
}
