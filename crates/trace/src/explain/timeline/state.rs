//! Reconstructs each member's state at a given time.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::agent_state::AgentState;
use super::eras::Era;
use super::history::History;
use super::runs::End;
use crate::event::Event;
use crate::moment::{Moment, iso};
use crate::{Ballot, Fact, Name, Role};

/// A member's state at a given time, as far as its records show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberState {
    /// The member.
    pub node: Name,
    /// The number of times that it has started on its disk.
    pub incarnation: u64,
    /// Its role; `None` if the evidence does not show it at that moment.
    pub role: Option<Role>,
    /// Its term.
    pub term: Option<u64>,
    /// The leader that it knew.
    pub leader: Option<Name>,
    /// Its vote in that term.
    pub voted_for: Option<Name>,
    /// Whether work ran under its leadership.
    pub is_working: bool,
    /// The application's status text.
    pub status: Option<Name>,
    /// The parsed status, if it is an agent's state.
    pub agent: Option<AgentState>,
    /// Whether peers were refused connections after its last record.
    pub is_gone: bool,
    /// The time of its last record.
    pub last: Moment,
}

/// Returns the state of every member that has records up to `at`.
#[must_use]
pub fn states(history: &History, at: Moment) -> Vec<MemberState> {
    let mut members: BTreeMap<&Name, MemberState> = BTreeMap::new();
    for event in history.during(Moment(0), at) {
        let Some(process) = history.members.process(event.node(), at) else { continue };
        if event.at >= process.first && event.has_process() {
            members.entry(event.node()).or_insert_with(|| MemberState::new(event)).apply(event);
        }
    }

    for state in members.values_mut() {
        state.expire(history, at);
    }
    members.into_values().collect()
}

impl MemberState {
    fn new(event: &Event) -> MemberState {
        MemberState {
            node: event.node().clone(),
            incarnation: event.record.who.incarnation,
            role: None,
            term: None,
            leader: None,
            voted_for: None,
            is_working: false,
            status: None,
            agent: None,
            is_gone: false,
            last: event.at,
        }
    }

    /// Clears the fields that no longer hold at `at`: the process ended, is silent or was deposed.
    fn expire(&mut self, history: &History, at: Moment) {
        let (Some(process), restart) = history.members.process_at(&self.node, at) else { return };
        let records_end = history.span().1;
        let mut eras = history.eras().iter();
        let era = eras.rfind(|era| Some(era.term) == self.term && era.leader == self.node);

        // Work that has finished does not run, even if it still holds its `Leadership`.
        self.is_working &= era.is_none_or(|era| {
            era.runs.all.last().is_none_or(|run| run.end != End::Finished || at < run.until)
        });

        // Followers may show that a leader still led after its own last record.
        let is_silent = at > process.last && era.is_none_or(|era| at > era.led_until());
        let is_down = history.absent.iter().any(|(node, since)| *node == self.node && *since <= at);
        // A healthy process can be silent too, so its departure needs further evidence.
        let has_left =
            is_silent && (restart.is_some() || is_down || process.is_overdue(at.min(records_end)));
        // A role holds until the next sign of life is due, even beyond the end of the records.
        let is_role_stale =
            if process.interval.is_some() { process.is_overdue(at) } else { at > records_end };

        if self.role != Some(Role::Stopped) {
            if process.refused_at.is_some_and(|refused| refused <= at) {
                self.is_gone = true;
                self.is_working = false;
            } else if has_left || (is_silent && is_role_stale) || self.is_deposed(era, at) {
                self.role = None;
                self.leader = None;
                self.is_working = false;
            }
        }

        // An agent's state ends with its process, and is unknown where the journal omits lines.
        let has_ended = self.role == Some(Role::Stopped) || self.is_gone || has_left;
        if self.agent.is_some() && (has_ended || is_thinned(history, &self.node, at)) {
            self.forget_agent();
        }
    }

    /// The status text goes too, because it is the same state.
    fn forget_agent(&mut self) {
        self.agent = None;
        self.status = None;
    }

    fn is_deposed(&self, era: Option<&Era>, at: Moment) -> bool {
        self.role == Some(Role::Leader) && era.and_then(|era| era.until).is_some_and(|end| end < at)
    }

    fn apply(&mut self, event: &Event) {
        let record = &event.record;
        self.last = event.at;
        if record.term > self.term {
            self.term = record.term;
            self.voted_for = None;
        }

        self.apply_fact(&record.fact);
        if let Some(state) = &record.state {
            self.role = Some(state.role);
            self.leader.clone_from(&state.leader);
            self.voted_for = state.voted_for.clone().or(self.voted_for.take());
        }
    }

    fn apply_fact(&mut self, fact: &Fact) {
        match fact {
            Fact::RoleChanged { to, .. } => self.role = Some(*to),
            Fact::Started { .. } => self.role = Some(Role::Follower),
            Fact::Stopped { .. } => self.role = Some(Role::Stopped),
            Fact::Elected { .. } => {
                self.role = Some(Role::Leader);
                self.leader = Some(self.node.clone());
            }
            Fact::LeaderKnown { leader, .. } => self.leader = Some(leader.clone()),
            Fact::LeaderLost { .. } => self.leader = None,
            Fact::VoteCast { ballot: Ballot::Vote, candidate, granted: true, .. } => {
                self.voted_for = Some(candidate.clone());
            }
            Fact::Alive(sign) => {
                self.role = Some(sign.role);
                self.is_working = sign.is_working;
                self.leader.clone_from(&sign.leader);
            }
            Fact::WorkStarted => self.is_working = true,
            Fact::WorkEnded { .. } => self.is_working = false,
            Fact::CollectiveState { status: Some(status), .. } => {
                self.agent = AgentState::parse(status);
                self.status = Some(status.clone());
            }
            // The agent has withdrawn its state, or may have changed it in omitted lines.
            Fact::CollectiveState { status: None, .. } | Fact::Thinned { is_folded: false, .. }
                if self.agent.is_some() =>
            {
                self.forget_agent();
            }
            Fact::WillingnessChanged { willingness, why } => {
                self.status = Some(why.as_ref().unwrap_or(willingness).clone());
            }
            _ => {}
        }
    }

    /// Formats the state as a table row, in the order of [`MemberState::COLUMNS`].
    #[must_use]
    pub fn cells(&self) -> [String; 8] {
        let name = |name: &Option<Name>| name.as_deref().unwrap_or("-").to_owned();
        let role = match (self.is_gone, self.role) {
            (true, _) => "gone",
            (false, Some(role)) => role.code(),
            (false, None) => "unknown",
        };
        [
            format!("{}#{}", self.node, self.incarnation),
            role.to_owned(),
            self.term.map_or("-".to_owned(), |term| term.to_string()),
            name(&self.leader),
            name(&self.voted_for),
            if self.is_working { "runs" } else { "-" }.to_owned(),
            self.agent
                .as_ref()
                .map_or_else(|| name(&self.status), |agent| agent.activity.to_owned()),
            self.last.clock(),
        ]
    }

    /// The column headers for [`cells`](Self::cells).
    pub const COLUMNS: [&'static str; 8] =
        ["member", "role", "term", "leader", "vote", "work", "status", "last record"];

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "member": &*self.node,
            "incarnation": self.incarnation,
            "role": self.role.map(Role::code),
            "gone": self.is_gone,
            "term": self.term,
            "leader": self.leader.as_deref(),
            "voted_for": self.voted_for.as_deref(),
            "working": self.is_working,
            "status": self.status.as_deref(),
            "agent": self.agent.as_ref().map(AgentState::to_json),
            "last_told": iso(self.last),
        })
    }
}

/// Whether the journal of `node` has omitted the lines around `at`.
fn is_thinned(history: &History, node: &Name, at: Moment) -> bool {
    let mut later = history
        .during(at, history.span().1)
        .iter()
        .filter(|event| event.at > at && event.node() == node)
        .peekable();
    let next = later.peek().map(|event| event.at);
    later
        .take_while(|event| Some(event.at) == next)
        .any(|event| matches!(event.record.fact, Fact::Thinned { .. }))
}
