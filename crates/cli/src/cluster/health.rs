//! A group's verdict and problems, as `status`, `watch` and `job list` show them.
//!
//! `hustings_trace`'s judge decides them, as it does for `why`. `answers.rs` builds the state that
//! it takes.

mod answers;
pub(crate) mod contact;

use std::fmt;

use hustings::observer::Severity;
use hustings_trace::internal::advice::{Advice, Target};
use hustings_trace::internal::judge::{GroupState, Judgement, Presence, Status, judge};
use serde_json::{Value, json};

use crate::cluster::survey::{Group, format_age};
use crate::terminal::text::untrusted_argument;

/// The state of a group at one poll. `Display` prints the verdict's line.
#[derive(Debug)]
pub(crate) struct Health {
    pub(crate) state: GroupState,
    pub(crate) judgement: Judgement,
    /// The time since the leader's work last reported progress, if it ever has.
    pub(crate) progress_ago_ms: Option<u64>,
    /// The members whose conditions a partial view lacks.
    unseen: Vec<String>,
    target: Target,
}

impl Health {
    pub(crate) fn of(group: &Group) -> Health {
        let state = answers::state_of(group);
        let judgement = judge(&state);

        let unseen = match group.partial {
            Some(_) => group.absent().into_iter().map(ToString::to_string).collect(),
            None => Vec::new(),
        };
        let work = group.leader_status().and_then(|leader| leader.work.as_ref());
        Health {
            state,
            judgement,
            progress_ago_ms: work.and_then(|work| work.progress_ago_ms),
            unseen,
            target: target(group).unwrap_or_default(),
        }
    }

    /// Whether a problem decides the verdict. Routine lines would then only be in the way.
    pub(crate) fn has_problem(&self) -> bool {
        self.judgement.severity.is_some()
    }

    /// Whether the member answers, or the member that was asked is in contact with it.
    pub(crate) fn runs(&self, node: &str) -> bool {
        self.state.members.get(node).is_some_and(|member| member.presence.runs())
    }

    /// Whether nothing is known of some member.
    pub(crate) fn lacks_a_member(&self) -> bool {
        self.state.members.values().any(|member| member.presence == Presence::Unknown)
    }

    /// Returns the advice as a sentence, with commands that reach the group from here.
    pub(crate) fn filled_in(&self, advice: &Advice) -> String {
        advice.sentence(&self.target)
    }

    /// `last progress 3s ago`
    pub(crate) fn progress(&self) -> Option<String> {
        Some(format!("last progress {} ago", format_age(self.progress_ago_ms?)))
    }

    pub(crate) fn to_json(&self) -> Value {
        let judgement = &self.judgement;
        json!({
            "verdict": judgement.status.code(),
            "severity": judgement.severity.map(Severity::code),
            "blocks_rollout": judgement.blocks_rollout(),
            "problems": judgement.codes(),
        })
    }

    fn rollout(&self) -> Option<&'static str> {
        // A group of one member has no rollouts.
        if self.state.is_single() {
            None
        } else if self.judgement.blocks_rollout() {
            Some("a rollout must wait")
        } else if self.judgement.status == Status::Degraded && self.unseen.is_empty() {
            Some("a rollout may go on")
        } else {
            None
        }
    }
}

/// `DEGRADED (ticket): job_gave_up; a rollout may go on`
impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.judgement.status.code().to_uppercase())?;

        let mut parts = Vec::new();
        if let Some(severity) = self.judgement.severity {
            write!(f, " ({})", severity.code())?;
            parts.push(self.judgement.codes().join(", "));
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

/// Returns where the commands of a remedy go.
pub(crate) fn target(group: &Group) -> Option<Target> {
    // Any member that knows the leader will do, but behind a forwarded port only the leader.
    let reporter = group.reporter()?;
    let mut members = group.statuses.values().filter(|status| match group.partial {
        Some(_) => status.node == reporter.node,
        None => status.leader == reporter.leader,
    });
    let address = members.find_map(|it| untrusted_argument(group.reached_at.get(&it.node)?));

    // Without the flag, a command goes to the member's first group.
    let name = match group.statuses.values().any(|status| status.groups.len() > 1) {
        true => Some(untrusted_argument(reporter.group.as_str())?),
        false => None,
    };
    Some(Target { address, group: name, tls: group.tls_flag.clone(), evidence: None })
}

#[cfg(test)]
mod tests;
