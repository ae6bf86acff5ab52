//! A member's condition or another problem of a group, with its rating and its remedy.

use hustings::NodeId;
use hustings::observer::{ConditionKind, Severity};
use hustings::status::{ConditionStatus, Status};
use hustings_trace::internal::{advice, printable};

use super::remedies::{filled_in, remedy, situation};
use crate::cluster::survey::Group;

/// The conditions that keep a member from voting, or from knowing a leader.
const BARS_READINESS: [ConditionKind; 7] = [
    ConditionKind::ClusterExists,
    ConditionKind::DiskNotAdmitted,
    ConditionKind::NoLeader,
    ConditionKind::NoQuorum,
    ConditionKind::NotAMember,
    ConditionKind::StorageFailed,
    ConditionKind::WaitsForMembers,
];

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
            remedy: Some(remedy(group, status, condition)),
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

/// Gives a condition the default rating of its kind, since its member cannot be asked or has not
/// raised it yet.
pub(super) fn inferred(
    group: &Group,
    kind: ConditionKind,
    node: Option<&NodeId>,
    text: String,
) -> Problem {
    let advice = advice::remedy(&situation(group, kind, node.map(NodeId::as_str)));
    Problem {
        severity: Some(kind.severity()),
        blocks_rollout: kind.blocks_rollout(),
        remedy: Some(filled_in(group, &advice)),
        ..Problem::outage(kind.code(), node, text)
    }
}

/// Gives each problem that follows from another the remedy of that one.
pub(super) fn share_remedies(group: &Group, problems: &mut [Problem]) {
    let all = problems.to_vec();
    let find = |code: &str| all.iter().find(|it| it.code == code && it.remedy.is_some());
    let has_leader = group.leader().is_some();

    let cause_of = |kind| {
        let root = advice::root(kind, has_leader, &|kind| find(kind.code()).is_some());
        let is_of_election = matches!(root, ConditionKind::NoLeader | ConditionKind::NoQuorum);
        let absent = find("unreachable").filter(|_| is_of_election && !has_leader);
        absent.or_else(|| find(root.code()).filter(|_| root != kind))
    };
    for problem in &mut *problems {
        let cause = ConditionKind::from_code(&problem.code).and_then(cause_of);
        cause.into_iter().for_each(|cause| problem.remedy.clone_from(&cause.remedy));
    }

    // A member may be unready, or know no leader, because of a condition of its own.
    let all = problems.to_vec();
    let is_result = |it: &&mut Problem| ["unready", "other_leader"].contains(&&*it.code);
    for problem in problems.iter_mut().filter(is_result) {
        let mut own = all.iter().filter(|it| it.node == problem.node);
        let cause = own.find(|it| BARS_READINESS.iter().any(|kind| kind.code() == it.code));
        cause.into_iter().for_each(|cause| problem.remedy.clone_from(&cause.remedy));
    }
}
