//! A group's verdict and problems, as `status`, `watch` and the screen show them.
//!
//! Each member rates its own conditions. This module adds only what no member can know: who does
//! not answer, and whether the members agree on a leader. It also rates a leader that admits no
//! requests, for which there is no condition.

mod disks;
pub(crate) mod partial;
mod problem;
mod remedies;
pub(crate) mod requests;
pub(crate) mod voters;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;

use hustings::NodeId;
use hustings::message::CallError;
use hustings::observer::{ConditionKind, Severity};
use hustings::status::Status;
use hustings_trace::internal::explain::Status as GroupStatus;
use hustings_trace::internal::printable;
use serde_json::{Value, json};

pub(crate) use self::problem::{Problem, describe_rating};
pub(crate) use self::remedies::{filled_in, remedy};
use crate::cluster::survey::{Group, format_age};
use crate::terminal::text::{grouped, listed};

const LINK_REMEDY: &str =
    "Unless it has just started, check its connection to the leader, and both peer lists.";

/// The state of a group at one poll. `Display` prints the verdict's line.
#[derive(Debug)]
pub(crate) struct Health {
    pub(crate) verdict: GroupStatus,
    /// Sorted with the worst first.
    pub(crate) problems: Vec<Problem>,
    /// The time since the leader's work last reported progress, if it ever has.
    pub(crate) progress_ago_ms: Option<u64>,
    /// The members whose conditions a partial view lacks.
    unseen: Vec<String>,
    /// A group of one member has no rollouts.
    is_single: bool,
}

impl Health {
    pub(crate) fn of(group: &Group) -> Health {
        let mut problems = Vec::from_iter(leadership(group));
        problems.extend(group.statuses.values().flat_map(|status| conditions(group, status)));
        problems.extend(requests::problem(group));
        problems.extend(outside_view(group));
        problems.extend(missing_successor(group));
        problems.extend(mixed_versions(group));
        problem::share_remedies(group, &mut problems);
        problems.sort_by_key(|problem| Reverse((problem.severity, problem.blocks_rollout)));

        let unseen = group.absent().into_iter().filter(|_| group.partial.is_some());
        let unseen: Vec<String> = unseen.map(NodeId::to_string).collect();
        let silent = group.unreachable.values().filter(|it| it.1 == CallError::Timeout).count();
        let verdict = match group.leader() {
            // The member that answered may be cut off from a majority that has a leader.
            None if unseen.len().max(silent) > group.members().len() / 2 => GroupStatus::Unknown,
            None => GroupStatus::Leaderless,
            _ if problems.iter().any(|problem| problem.severity.is_some()) => GroupStatus::Degraded,
            _ if unseen.is_empty() => GroupStatus::Healthy,
            _ => GroupStatus::Unknown,
        };

        let leader = group.leader().and_then(|(leader, _)| group.statuses.get(leader));
        let progress_ago_ms = leader.and_then(|leader| leader.work.as_ref()?.progress_ago_ms);
        Health { verdict, problems, progress_ago_ms, unseen, is_single: group.is_single() }
    }

    /// Returns the worst severity.
    pub(crate) fn severity(&self) -> Option<Severity> {
        self.problems.first()?.severity
    }

    pub(crate) fn blocks_rollout(&self) -> bool {
        self.problems.iter().any(|problem| problem.blocks_rollout)
    }

    /// `last progress 3s ago`
    pub(crate) fn progress(&self) -> Option<String> {
        Some(format!("last progress {} ago", format_age(self.progress_ago_ms?)))
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "verdict": self.verdict.code(),
            "severity": self.severity().map(Severity::code),
            "blocks_rollout": self.blocks_rollout(),
            "problems": self.codes(),
        })
    }

    fn rollout(&self) -> Option<&'static str> {
        if self.is_single {
            None
        } else if self.blocks_rollout() {
            Some("a rollout must wait")
        } else if self.verdict == GroupStatus::Degraded && self.unseen.is_empty() {
            Some("a rollout may go on")
        } else {
            None
        }
    }

    /// Returns each code that decides the verdict once, the worst first.
    fn codes(&self) -> Vec<&str> {
        let mut seen = BTreeSet::new();
        let rated = self.problems.iter().filter(|problem| problem.severity.is_some());
        rated.map(|problem| problem.code.as_str()).filter(|code| seen.insert(*code)).collect()
    }
}

/// `DEGRADED (ticket): job_gave_up; a rollout may go on`
impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.verdict.code().to_uppercase())?;

        let mut parts = Vec::new();
        if let Some(severity) = self.severity() {
            write!(f, " ({})", severity.code())?;
            parts.push(self.codes().join(", "));
        }
        if !self.unseen.is_empty() {
            let unseen = self.unseen.join(", ");
            parts.push(format!("the conditions of {unseen} are not known from here"));
        }
        parts.extend(self.rollout().map(str::to_owned));

        if parts.is_empty() { Ok(()) } else { write!(f, ": {}", parts.join("; ")) }
    }
}

/// `3 leaders: a (term 7), b (term 9), c (term 12)`, if more than one member says that it leads.
pub(crate) fn several_leaders(group: &Group) -> Option<String> {
    let leaders = group.leaders();
    let each = leaders.iter().map(|status| format!("{} (term {})", status.node, status.term));
    let each = each.collect::<Vec<_>>().join(", ");
    (leaders.len() > 1).then(|| format!("{} leaders: {each}", leaders.len()))
}

fn leadership(group: &Group) -> Option<Problem> {
    if group.leader().is_none() {
        if group.partial.is_some() && group.statuses.values().all(reports_broken_link) {
            return None;
        }

        let text = format!("no leader is known to {}", partial::sources(group));
        return Some(problem::inferred(group, ConditionKind::NoLeader, None, text));
    }

    Some(Problem::outage("several_leaders", None, several_leaders(group)?).with_remedy(
        "Run the command again: leadership may have changed during the query. If this persists, these are separate \
         clusters with the same name. Keep the one with the highest term; stop the other clusters' members, empty their data directories, and add them again. \
         What only they knew of the jobs is then lost.",
    ))
}

/// Returns a member's conditions. All members read one job table, so a condition of jobs is left
/// out if the group's reporter has the same.
fn conditions(group: &Group, status: &Status) -> Vec<Problem> {
    let reporter = group.reporter().filter(|reporter| reporter.node != status.node);
    let own = status.conditions.iter().filter(|condition| {
        let is_shared = reporter.is_some_and(|reporter| {
            let mut alike = reporter.conditions.iter().filter(|it| it.kind == condition.kind);
            alike.any(|it| it.jobs == condition.jobs && it.rating() == condition.rating())
        });
        !(is_shared && condition.kind.starts_with("job_"))
    });

    // Behind a broken link, the job table is old.
    let misses_leader = status.leader.is_none() && !group.leaders().is_empty();
    let own = own.filter(|it| !(misses_leader && it.kind.starts_with("job_")));
    own.map(|condition| Problem::of_condition(group, status, condition)).collect()
}

/// Whether the member knows from other voters that there is a leader, which it does not hear.
fn reports_broken_link(status: &Status) -> bool {
    let mut conditions = status.conditions.iter();
    conditions.any(|it| it.kind == "no_leader" && it.rating().0 == Severity::Ticket)
}

/// Returns the members that do not answer, are not ready, or do not follow the leader.
fn outside_view(group: &Group) -> Vec<Problem> {
    let absent = group.absent().into_iter();
    let mut problems: Vec<Problem> = match group.partial {
        Some(_) => absent.filter_map(|node| partial::problem(group, node)).collect(),
        None => absent.map(|node| unreachable(group, node)).collect(),
    };

    for status in group.statuses.values() {
        problems.extend(cut_off_from_leader(group, &status.node));
        problems.extend(other_leader(group, status));
        problems.extend(unestablished_leader(status));
        if let Some(reason) = &status.unready {
            let text = format!("not ready: {}", printable(reason));
            // A member whose driver does not answer lists no members, and raises no conditions.
            let problem = match status.members.is_empty() && status.conditions.is_empty() {
                true => Problem::outage("unready", Some(&status.node), text),
                false => Problem::unsettled("unready", &status.node, text),
            };
            problems.push(problem.with_remedy(partial::UNREADY_REMEDY));
        }
    }

    // The group tolerates as many failures without a member that has no vote.
    for problem in &mut problems {
        let member = problem.node.as_ref().and_then(|node| group.reporter()?.member(node));
        if member.is_some_and(|member| !member.voter) {
            problem.severity = None;
        }
    }
    problems
}

fn unreachable(group: &Group, node: &NodeId) -> Problem {
    let text = match group.unreachable.get(node) {
        Some((address, error)) => format!("{node} does not answer at {address}: {error}"),
        None => format!("{node} cannot be asked: its address is unknown"),
    };
    Problem::outage("unreachable", Some(node), printable(&text).into_owned())
        .with_remedy(&partial::unreachable_remedy(group))
}

/// A leader can start no work until a quorum has stored its first record. If it cannot commit, it
/// may be replaced before it raises a condition, and so may each successor.
fn unestablished_leader(status: &Status) -> Option<Problem> {
    let Status { node, leader, exclusive, working, .. } = status;
    if leader.as_ref() != Some(node) || *exclusive != Some(false) || working != "no" {
        return None;
    }

    let text = format!(
        "{node} is elected, but cannot start work: a quorum has not stored its record, or an earlier lease still runs"
    );
    Some(Problem::unsettled("unready", node, text).with_remedy(
        "Run the command again. If this persists, check the members' disks, and that the network passes large packets.",
    ))
}

/// Finds a member that answers this tool, and that the leader has not heard for a whole lease. That
/// is a broken link: a member that reaches no quorum pages with a condition of its own.
fn cut_off_from_leader(group: &Group, node: &NodeId) -> Option<Problem> {
    let leader = group.statuses.get(group.leader()?.0)?;

    // Followers do not talk to each other, so silence before the election does not count.
    let leads_for_ms = leader.leader_ms?;
    let silent_ms = leader.member(node)?.heard_ms.unwrap_or(leads_for_ms).min(leads_for_ms);
    if silent_ms <= leader.promise_ms?.max(partial::CONTACT_WINDOW_MS_MIN) {
        return None;
    }

    let text = format!("{node} answers here, but the leader {} does not hear it", leader.node);
    Some(Problem::unsettled("unreachable", node, text).with_remedy(LINK_REMEDY))
}

fn other_leader(group: &Group, status: &Status) -> Option<Problem> {
    let leader = group.leader().filter(|_| group.leaders().len() <= 1)?;
    let Status { node, term, .. } = status;
    let text = match &status.leader {
        Some(named) if (named, *term) == leader => return None,
        None if status.role == "stopped" => return None,
        Some(named) => format!("follows {named} in term {term}"),
        None => format!("knows no leader in term {term}"),
    };
    Some(Problem::unsettled("other_leader", node, text).with_remedy(LINK_REMEDY))
}

/// The leader raises its condition only after a while, and a rollout must wait from the start.
fn missing_successor(group: &Group) -> Option<Problem> {
    let kind = ConditionKind::FollowersDisconnected;
    let is_new = voters::lacks_successor(group) && !voters::leader_reports_no_successor(group);
    let text = format!("{}, so that none of them could take over", kind.words());
    is_new.then(|| problem::inferred(group, kind, None, text))
}

/// Every rolling upgrade passes through mixed versions, so they are only mentioned.
fn mixed_versions(group: &Group) -> Option<Problem> {
    let versions = grouped(group.statuses.values().map(|it| (&it.version, it.node.as_str())));
    let each = versions.iter().map(|(version, nodes)| format!("{version} on {}", listed(nodes)));
    let each = Vec::from_iter(each).join("; ");

    (versions.len() > 1).then(|| Problem {
        code: "mixed_versions".to_owned(),
        text: format!("members run different versions: {}", printable(&each)),
        ..Problem::default()
    })
}
