//! Finds the agents in which chains of errors and slowdowns began. An agent's waits and its calls
//! to other agents do not count towards its own time.

mod errors;
mod slowdowns;

use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use self::errors::ErrorOrigin;
use self::slowdowns::Slowdown;
use super::{Act, Ancestors};
use crate::Name;
use crate::moment::spoken;

const NAMED_MAX: usize = 5;

/// The AI agents in which errors and slowdowns began. `Display` prints one finding per line.
///
/// Both spread to callers. So an error is attributed to the deepest failing agent in a call chain,
/// and a slowdown to the agent whose time, excluding waits and calls to other agents, grew first.
#[derive(Debug, Clone, Default)]
pub struct Cascades {
    errors: Vec<ErrorOrigin>,
    slowdowns: Vec<Slowdown>,
}

impl Cascades {
    /// Finds where errors and slowdowns began among `acts`, the recorded operations of agents.
    #[must_use]
    pub fn of(acts: &[Act]) -> Cascades {
        let ancestors = Ancestors::of(acts);
        Cascades {
            errors: errors::origins(acts, &ancestors),
            slowdowns: slowdowns::find(acts, &ancestors),
        }
    }

    /// Returns the agent that slowed down first, with its median time per call before and after,
    /// excluding waits and calls to other agents. Returns `None` if no agent slowed down.
    #[must_use]
    pub fn first_slowdown(&self) -> Option<(&Name, Duration, Duration)> {
        self.slowdowns.first().map(|first| (&first.agent, first.usual, first.slow))
    }

    /// Returns a JSON object: `error_origins` (most frequent first), `slowdowns` (earliest first).
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "error_origins": Vec::from_iter(self.errors.iter().map(ErrorOrigin::to_json)),
            "slowdowns": Vec::from_iter(self.slowdowns.iter().map(Slowdown::to_json)),
        })
    }
}

impl fmt::Display for Cascades {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for origin in self.errors.iter().take(NAMED_MAX) {
            writeln!(f, "{origin}")?;
        }

        for (at, slowdown) in self.slowdowns.iter().take(NAMED_MAX).enumerate() {
            let Slowdown { agent, since, usual, slow } = slowdown;
            let what = if at == 0 { "origin of the slowdown" } else { "slowed down later" };
            let usual = spoken(*usual);
            let slow = spoken(*slow);
            writeln!(f, "{what}: {agent}, whose own time grew from {usual} to {slow} at {since}")?;
        }

        if self.errors.len() > NAMED_MAX || self.slowdowns.len() > NAMED_MAX {
            writeln!(f, "--json lists further origins")?;
        }
        Ok(())
    }
}

/// A step that the leader runs itself has no agent, and is named after the step. A workflow is no
/// agent.
fn agent_of(act: &Act) -> Option<Name> {
    match act.step() {
        Some(step) if act.is_local_step() => Some(format!("step {}", &**step).as_str().into()),
        _ if act.is_workflow() => None,
        _ => act.about.clone(),
    }
}
