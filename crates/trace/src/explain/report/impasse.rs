//! The text and JSON of deadlocks and livelocks.

use std::fmt;

use serde_json::{Value, json};

use crate::explain::diagnosis::{Impasse, ImpasseKind, Stuck};
use crate::explain::timeline::iso;

impl Impasse {
    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "kind": self.kind.code(),
            "since": iso(self.since),
            "members": self.members.iter().map(|name| &**name).collect::<Vec<_>>(),
            "evidence": self.describe_evidence(),
        })
    }

    fn describe_evidence(&self) -> Vec<String> {
        self.evidence.iter().map(describe_agent).collect()
    }
}

impl fmt::Display for Impasse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} since {}: {}",
            self.kind.code(),
            self.since,
            self.describe_evidence().join(", ")
        )?;
        match self.kind {
            ImpasseKind::Deadlock => Ok(()),
            ImpasseKind::Livelock => f.write_str("; no task was completed in that time"),
        }
    }
}

fn describe_agent(stuck: &Stuck) -> String {
    match stuck {
        Stuck::Waits { node, target, goal: Some(goal) } => {
            format!("{node} waits for {target} ({goal})")
        }
        Stuck::Waits { node, target, goal: None } => format!("{node} waits for {target}"),
        Stuck::Cycles { node, times, path } => {
            let states = path.iter().map(|(activity, goal)| match goal {
                Some(goal) => format!("{activity}: {goal}"),
                None => (*activity).to_owned(),
            });
            format!(
                "{node} repeated a cycle {times} times ({})",
                Vec::from_iter(states).join(" > ")
            )
        }
    }
}
