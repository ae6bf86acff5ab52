//! Finds the *root* of each problem: the one whose remedy also ends it. For example, two stopped
//! voters are the root of the third one's `no_quorum`, and of its overdue jobs.

use hustings::internal::codes::ConditionCause;
use hustings::internal::conditions::ConditionKind::{
    self, CertificateExpiring, ClusterExists, CommandFailing, CommitStalled,
    DiskAdmissionImpossible, DiskNotAdmitted, JobFailing, JobGaveUp, JobMissed, JobOrderIgnored,
    JobOverdue, JobPaused, JobRetrying, JobTable, JobUndeclared, LeadsWithoutWork, NoLeader,
    NoQuorum, NotAMember, OtherBootstrap, OtherCluster, StorageFailed, TermExhausted, TooFar,
    UnknownNode, WaitsForMembers, WorkFailing, WorkStalled, WrongAddress,
};

use super::problem::{Problem, ProblemKind};
use super::state::{Absence, GroupState};

/// A problem that may be the root of another.
#[derive(Clone, Copy)]
enum Root {
    /// This condition, on any member.
    Any(ConditionKind),
    /// This condition, on the same member.
    Own(ConditionKind),
    /// This condition, with this cause.
    Caused(ConditionKind, ConditionCause),
    /// A voter is absent.
    AbsentVoter,
    /// New nodes wait to found a second cluster.
    Newcomer,
}

use Root::{AbsentVoter, Any, Caused, Newcomer, Own};

/// Returns the index of each problem's root, which is its own if it has none.
pub(super) fn of(state: &GroupState, problems: &[Problem]) -> Vec<usize> {
    (0..problems.len()).map(|at| root_of(state, problems, at)).collect()
}

fn root_of(state: &GroupState, problems: &[Problem], at: usize) -> usize {
    let problem = &problems[at];
    let roots = match state.leader {
        Some(_) => roots_with_leader(state, problem),
        None => roots_without_leader(state, problem),
    };

    for root in roots {
        if let Some(found) = problems.iter().position(|it| is_root(state, *root, it, problem)) {
            // The tables below have no circles, but a newcomer's condition is its own root.
            return if found == at { at } else { root_of(state, problems, found) };
        }
    }
    at
}

fn roots_with_leader(state: &GroupState, problem: &Problem) -> &'static [Root] {
    match problem.condition() {
        // The network is fine, and the members refuse this node.
        Some(NoLeader | NoQuorum) => &[Own(NotAMember), Own(ClusterExists)],
        Some(JobOverdue) => &[Any(LeadsWithoutWork), Any(CommitStalled), Any(JobTable), BLOCK],
        Some(JobUndeclared | JobOrderIgnored) => &[Any(LeadsWithoutWork)],
        Some(UnknownNode) => &[Newcomer],
        _ => roots_at_any_time(state, problem),
    }
}

fn roots_without_leader(state: &GroupState, problem: &Problem) -> &'static [Root] {
    match problem.condition() {
        Some(NoLeader) => &[
            Any(DiskAdmissionImpossible),
            Newcomer,
            Any(WaitsForMembers),
            Any(NoQuorum),
            AbsentVoter,
            Any(StorageFailed),
            Any(TooFar),
            Any(TermExhausted),
            Any(ClusterExists),
            Any(DiskNotAdmitted),
            Any(NotAMember),
        ],
        Some(NoQuorum) => &[
            Any(DiskAdmissionImpossible),
            Newcomer,
            AbsentVoter,
            Any(WrongAddress),
            Any(TooFar),
            EXPIRY,
        ],
        Some(DiskNotAdmitted) => &[Any(DiskAdmissionImpossible), Any(NoQuorum), AbsentVoter],
        Some(NotAMember | ClusterExists) => &[Any(DiskAdmissionImpossible)],
        Some(WaitsForMembers) => &[Any(DiskAdmissionImpossible), Newcomer, Any(WrongAddress)],
        // Only a leader runs jobs, or takes an order about one.
        Some(JobOverdue | JobGaveUp | JobMissed | JobPaused) => &[Any(NoLeader)],
        Some(UnknownNode) => &[Newcomer],
        _ => roots_at_any_time(state, problem),
    }
}

/// Members with expired certificates run, and must not be restarted.
const EXPIRY: Root = Caused(CertificateExpiring, ConditionCause::Expired);
/// While the client is blocked, no job makes progress.
const BLOCK: Root = Caused(WorkStalled, ConditionCause::Blocked);

fn roots_at_any_time(state: &GroupState, problem: &Problem) -> &'static [Root] {
    match problem.condition() {
        Some(JobFailing | JobRetrying) => &[BLOCK, Caused(WorkFailing, ConditionCause::Died)],
        Some(CommandFailing) => &[Caused(WorkFailing, ConditionCause::Died)],
        Some(WrongAddress) => &[Newcomer],
        _ => match absence_of(state, problem) {
            None => &[],
            Some(Absence::Certificate) => &[Newcomer],
            Some(Absence::Displaced) => {
                &[Newcomer, Any(WrongAddress), Any(OtherCluster), Any(OtherBootstrap)]
            }
            Some(Absence::Exited | Absence::Silent) => {
                &[Any(DiskAdmissionImpossible), Newcomer, Any(WaitsForMembers)]
            }
        },
    }
}

fn absence_of(state: &GroupState, problem: &Problem) -> Option<Absence> {
    if problem.kind != ProblemKind::Unreachable {
        return None;
    }
    state.members.get(problem.node.as_ref()?)?.presence.absence()
}

/// Whether `candidate` is that `root` of `problem`.
fn is_root(state: &GroupState, root: Root, candidate: &Problem, problem: &Problem) -> bool {
    let condition = candidate.condition();
    match root {
        Any(kind) => condition == Some(kind),
        Own(kind) => condition == Some(kind) && candidate.node == problem.node,
        Caused(kind, cause) => {
            let mut causes = state.reports_of(kind).map(|report| report.cause);
            condition == Some(kind) && causes.any(|it| it == Some(cause))
        }
        AbsentVoter => candidate.severity.is_some() && absence_of(state, candidate).is_some(),
        Newcomer => {
            matches!(condition, Some(WaitsForMembers | ClusterExists))
                && candidate.node.as_ref().is_some_and(|node| state.newcomers().contains(node))
        }
    }
}
