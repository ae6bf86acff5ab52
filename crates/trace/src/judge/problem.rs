//! A member's condition or another problem of a group, with its rating and its remedy.

use std::time::Duration;

use hustings::internal::codes::Code;
use hustings::internal::conditions::{Area, ConditionKind, Severity};

use super::state::Report;
use crate::advice::Advice;
use crate::{Name, printable};

/// A present problem.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// What is wrong.
    pub kind: ProblemKind,
    /// The member that has it; `None` for the whole group.
    pub node: Option<Name>,
    /// `None` if it leaves the group healthy, as a member without a vote does.
    pub severity: Option<Severity>,
    /// Whether a rollout must wait for its end.
    pub blocks_rollout: bool,
    /// Its description, escaped for a terminal.
    pub text: String,
    /// The member's report, if it is one.
    pub report: Option<Report>,
    /// The time since it began, if that is known.
    pub lasted: Option<Duration>,
    /// Whether it follows from another problem, whose remedy it then has.
    pub is_consequence: bool,
    /// What to do.
    pub remedy: Option<Advice>,
}

/// A condition, or a problem that only shows from outside.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// A condition.
    Condition(Code<ConditionKind>),
    /// A member is absent, or its leader does not hear it.
    Unreachable,
    /// A member is not ready.
    Unready,
    /// A member does not follow the leader.
    OtherLeader,
    /// More than one member says that it leads.
    SeveralLeaders,
    /// The leader admits no requests.
    RequestsRefused,
    /// The members run different releases.
    MixedVersions,
    /// A member cannot write its journal.
    JournalUnwritten,
}

impl Problem {
    /// Returns a problem that leaves the group healthy.
    pub(super) fn note(kind: ProblemKind, node: Option<&Name>, text: &str) -> Problem {
        Problem {
            kind,
            node: node.cloned(),
            severity: None,
            blocks_rollout: false,
            text: printable(text).into_owned(),
            report: None,
            lasted: None,
            is_consequence: false,
            remedy: None,
        }
    }

    /// Returns a problem that costs the group its leader or a member.
    pub(super) fn outage(kind: ProblemKind, node: Option<&Name>, text: &str) -> Problem {
        let severity = Some(Severity::Page);
        Problem { severity, blocks_rollout: true, ..Problem::note(kind, node, text) }
    }

    /// Returns a state that members pass through. If it lasts, a condition of theirs rates it.
    pub(super) fn unsettled(kind: ProblemKind, node: &Name, text: &str) -> Problem {
        Problem { severity: Some(Severity::Ticket), ..Problem::outage(kind, Some(node), text) }
    }

    /// Returns a condition of the group that no member has raised yet, with its usual rating.
    pub(super) fn unraised(kind: ConditionKind, text: &str) -> Problem {
        Problem {
            severity: Some(kind.severity()),
            blocks_rollout: kind.blocks_rollout(),
            ..Problem::note(ProblemKind::Condition(kind.into()), None, text)
        }
    }

    pub(super) fn of_report(report: &Report) -> Problem {
        let kind = ProblemKind::Condition(report.kind.clone());
        Problem {
            severity: Some(report.severity),
            blocks_rollout: report.blocks_rollout,
            report: Some(report.clone()),
            lasted: report.lasted,
            ..Problem::note(kind, Some(&report.node), &report.text)
        }
    }

    /// Returns its condition, if it is one that this release knows.
    #[must_use]
    pub fn condition(&self) -> Option<ConditionKind> {
        match &self.kind {
            ProblemKind::Condition(code) => code.known(),
            _ => None,
        }
    }

    /// Returns the part of the service that it concerns.
    #[must_use]
    pub fn area(&self) -> Area {
        match self.kind {
            ProblemKind::RequestsRefused => Area::Work,
            _ => self.condition().map_or(Area::Cluster, Area::of),
        }
    }
}

impl ProblemKind {
    /// Returns the stable machine-readable name.
    #[must_use]
    pub fn code(&self) -> &str {
        match self {
            ProblemKind::Condition(code) => code,
            ProblemKind::Unreachable => "unreachable",
            ProblemKind::Unready => "unready",
            ProblemKind::OtherLeader => "other_leader",
            ProblemKind::SeveralLeaders => "several_leaders",
            ProblemKind::RequestsRefused => "requests_refused",
            ProblemKind::MixedVersions => "mixed_versions",
            ProblemKind::JournalUnwritten => "journal_unwritten",
        }
    }
}

/// `page, blocks a rollout`
#[must_use]
pub fn describe_rating(severity: Option<Severity>, blocks_rollout: bool) -> String {
    let words = severity.map(Severity::code).into_iter();
    Vec::from_iter(words.chain(blocks_rollout.then_some("blocks a rollout"))).join(", ")
}
