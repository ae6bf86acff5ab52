//! A member's condition or another problem of a group, with its rating and its remedy.

use std::fmt;

use hustings::NodeId;
use hustings::observer::{ConditionKind, Severity};
use hustings::status::{ConditionStatus, Status};
use hustings::trace::printable;

use crate::cluster::survey::{format_age, is_only_member};

const OVERRUN_REMEDY: &str = "After an `overrun`, make the job faster or its period longer.";

/// A member's condition, or a problem that only shows from outside. Its texts are escaped.
#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) code: String,
    /// The member that has it; `None` for the whole group.
    pub(crate) node: Option<NodeId>,
    /// `None` if it leaves the group healthy, as a member without a vote does.
    pub(crate) severity: Option<Severity>,
    pub(crate) blocks_rollout: bool,
    pub(crate) text: String,
    pub(crate) remedy: Option<String>,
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
            remedy: None,
        }
    }

    /// Returns a state that members pass through. If it lasts, a condition of theirs rates it.
    pub(super) fn unsettled(code: &str, node: &NodeId, text: String) -> Problem {
        Problem { severity: Some(Severity::Ticket), ..Problem::outage(code, Some(node), text) }
    }

    pub(super) fn of_condition(status: &Status, condition: &ConditionStatus) -> Problem {
        let (severity, blocks_rollout) = status.rate(condition);
        let code = printable(&condition.kind).into_owned();
        let text = format!(
            "{}, for {}: {} [{code}: {}]",
            status.node,
            format_age(condition.for_ms),
            printable(&condition.message),
            describe_condition_rating(status, condition)
        );

        Problem {
            code,
            node: Some(status.node.clone()),
            severity: Some(severity),
            blocks_rollout,
            text,
            remedy: Some(printable(&remedy(status, condition)).into_owned()),
        }
    }

    pub(super) fn with_remedy(self, remedy: &str) -> Problem {
        Problem { remedy: Some(remedy.to_owned()), ..self }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        self.remedy.iter().try_for_each(|remedy| write!(f, "\n  {remedy}"))
    }
}

/// `page, blocks a rollout`
pub(super) fn describe_rating((severity, blocks_rollout): (Severity, bool)) -> String {
    format!("{}{}", severity.code(), if blocks_rollout { ", blocks a rollout" } else { "" })
}

/// Like [`describe_rating`], but mentions no rollout for a group of one member.
pub(crate) fn describe_condition_rating(status: &Status, condition: &ConditionStatus) -> String {
    let (severity, blocks_rollout) = status.rate(condition);
    describe_rating((severity, blocks_rollout && !is_only_member(status)))
}

/// Returns the member's advice for a condition, and what else its status calls for.
pub(crate) fn remedy(status: &Status, condition: &ConditionStatus) -> String {
    let advice = &condition.advice;

    // The advice of release 0.1.6 and earlier has this sentence for every missed run.
    if has_overrun(status, condition) && !advice.contains(OVERRUN_REMEDY) {
        return format!("{advice} {OVERRUN_REMEDY}");
    }
    advice.clone()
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

/// Gives a condition the default rating of its kind, since its member cannot be asked or does not
/// report it.
pub(super) fn inferred(kind: ConditionKind, node: &NodeId, text: &str) -> Problem {
    let rating = describe_rating((kind.severity(), kind.blocks_rollout()));
    Problem {
        code: kind.code().to_owned(),
        node: Some(node.clone()),
        severity: Some(kind.severity()),
        blocks_rollout: kind.blocks_rollout(),
        text: format!("{text} [{}: {rating}]", kind.code()),
        remedy: Some(kind.advice().to_owned()),
    }
}
