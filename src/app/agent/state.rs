//! An agent's self-reported state, and its text form.

use std::fmt;
use std::sync::Arc;

use crate::raft::message::STATUS_LEN_MAX;

/// An agent's current activity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Activity {
    /// The agent has no task.
    Idle,
    /// The agent is working.
    Working,
    /// The agent is blocked until another party acts.
    Waiting,
    /// The agent is working, but a model or a tool is failing.
    Degraded,
}

impl Activity {
    /// The activity's name in the trace.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Activity::Idle => "idle",
            Activity::Working => "working",
            Activity::Waiting => "waiting",
            Activity::Degraded => "degraded",
        }
    }
}

/// An agent's self-reported state, for use as its member's status: see
/// [`Elector::set_status`](crate::Elector::set_status). `hustings state` shows the states of the
/// whole group at any moment, and reports deadlocks and livelocks.
///
/// ```no_run
/// use hustings::agent::{Activity, AgentState};
///
/// # fn tell(elector: &hustings::Elector) -> Result<(), hustings::StatusError> {
/// let state = AgentState::new(Activity::Working).goal("book trip-44").queue(3).done(12);
/// elector.set_status(state.to_string())?;
/// // Until planner-1 has answered:
/// elector.set_status(state.waiting_for("planner-1").to_string())
/// # }
/// ```
///
/// As text it is at most [`STATUS_LEN_MAX`] bytes long; a goal that is too long for that is cut.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentState {
    activity: Activity,
    waits_for: Option<Arc<str>>,
    goal: Arc<str>,
    queue: u32,
    done: u32,
    beliefs: Option<u64>,
}

impl AgentState {
    /// Creates a state with no goal, and no queued or completed tasks.
    #[must_use]
    pub fn new(activity: Activity) -> AgentState {
        let (waits_for, goal) = (None, Arc::from(""));
        AgentState { activity, waits_for, goal, queue: 0, done: 0, beliefs: None }
    }

    /// Sets the activity, and clears `waiting_for`.
    #[must_use]
    pub fn activity(self, activity: Activity) -> AgentState {
        AgentState { activity, waits_for: None, ..self }
    }

    /// Sets the activity to waiting for `node`. Members that wait for each other are deadlocked.
    #[must_use]
    pub fn waiting_for(self, node: impl Into<Arc<str>>) -> AgentState {
        AgentState { activity: Activity::Waiting, waits_for: Some(node.into()), ..self }
    }

    /// Sets the current goal, in a few words. Use the same text whenever the goal is the same.
    #[must_use]
    pub fn goal(self, goal: impl Into<Arc<str>>) -> AgentState {
        AgentState { goal: goal.into(), ..self }
    }

    /// Sets the number of queued tasks, including the current one.
    #[must_use]
    pub fn queue(self, tasks: u32) -> AgentState {
        AgentState { queue: tasks, ..self }
    }

    /// Sets the number of tasks completed since the agent started. `hustings state` reports a
    /// livelock if agents return to earlier goals while this number rises for none of them.
    #[must_use]
    pub fn done(self, tasks: u32) -> AgentState {
        AgentState { done: tasks, ..self }
    }

    /// Sets a hash of what the agent currently holds to be true, as the application defines that.
    /// Different hashes show that two agents disagree, or that one has learned something new.
    #[must_use]
    pub fn beliefs(self, digest: u64) -> AgentState {
        AgentState { beliefs: Some(digest), ..self }
    }
}

/// `waiting queue=3 done=12 for=planner-1 goal=book trip-44`
impl fmt::Display for AgentState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let AgentState { activity, waits_for, goal, queue, done, beliefs } = self;
        let mut text = format!("{} queue={queue} done={done}", activity.code());
        if let Some(digest) = beliefs {
            text += &format!(" beliefs={digest:016x}");
        }

        // A truncated name could be another member's.
        let fits = |name: &&Arc<str>| {
            !name.is_empty()
                && !name.contains(char::is_whitespace)
                && text.len() + 5 + name.len() <= STATUS_LEN_MAX
        };
        if let Some(node) = waits_for.as_ref().filter(fits) {
            text += &format!(" for={node}");
        }
        f.write_str(&text)?;

        // Cut the goal at the last character boundary that fits.
        let room = STATUS_LEN_MAX.saturating_sub(text.len() + " goal=".len());
        let ends = (0..=room.min(goal.len())).rev();
        let goal = ends.filter_map(|end| goal.get(..end)).next().unwrap_or_default();
        if goal.is_empty() {
            return Ok(());
        }
        f.write_str(" goal=")?;
        // Replacing a control character with a space never lengthens the text.
        goal.chars().try_for_each(|c| write!(f, "{}", if c.is_control() { ' ' } else { c }))
    }
}
