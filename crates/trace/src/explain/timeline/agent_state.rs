//! Parses an agent's state from its member's status text.

use serde_json::{Value, json};

use crate::Name;

/// The state that an AI agent on a member reports about itself, such as its activity and goal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentState {
    /// `idle`, `working`, `waiting` or `degraded`.
    pub activity: &'static str,
    /// The member that it waits for.
    pub waits_for: Option<Name>,
    /// Its current goal.
    pub goal: Option<Name>,
    /// The number of queued tasks.
    pub queue: u64,
    /// The number of tasks completed since it started.
    pub done: u64,
    /// A digest of its beliefs.
    pub beliefs: Option<Name>,
}

const ACTIVITIES: [&str; 4] = ["idle", "working", "waiting", "degraded"];

impl AgentState {
    /// Parses `waiting queue=2 done=5 for=b beliefs=x goal=TEXT`; `None` for a free-form status.
    pub(crate) fn parse(status: &str) -> Option<AgentState> {
        let (fields, goal) = match status.split_once(" goal=") {
            Some((fields, goal)) => (fields, Some(Name::from(goal))),
            None => (status, None),
        };
        let mut fields = fields.split(' ');
        let activity = fields.next()?;
        let activity = ACTIVITIES.into_iter().find(|known| *known == activity)?;
        let queue = fields.next()?.strip_prefix("queue=")?.parse().ok()?;
        let done = fields.next()?.strip_prefix("done=")?.parse().ok()?;

        let mut state = AgentState { activity, waits_for: None, goal, queue, done, beliefs: None };
        for (key, value) in fields.filter_map(|field| field.split_once('=')) {
            match key {
                "for" => state.waits_for = Some(value.into()),
                "beliefs" => state.beliefs = Some(value.into()),
                _ => {}
            }
        }
        Some(state)
    }

    /// Formats the state as a table row for `member`, in the order of [`AgentState::COLUMNS`].
    #[must_use]
    pub fn cells(&self, member: &str) -> [String; 7] {
        let name = |name: &Option<Name>| name.as_deref().unwrap_or("-").to_owned();
        [
            member.to_owned(),
            self.activity.to_owned(),
            name(&self.waits_for),
            self.queue.to_string(),
            self.done.to_string(),
            name(&self.beliefs),
            name(&self.goal),
        ]
    }

    /// The column headers for [`cells`](Self::cells).
    pub const COLUMNS: [&'static str; 7] =
        ["agent", "activity", "waits for", "queue", "done", "beliefs", "goal"];

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "activity": self.activity,
            "waits_for": self.waits_for.as_deref(),
            "goal": self.goal.as_deref(),
            "queue": self.queue,
            "done": self.done,
            "beliefs": self.beliefs.as_deref(),
        })
    }
}
