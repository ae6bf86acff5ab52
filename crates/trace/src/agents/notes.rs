//! Collects notes: the plans, events, compensations (undo steps) and states in agent spans.

use std::time::Duration;

use super::Loss;
use crate::explain::{Moment, WorkerStates, spoken};
use crate::name::{Name, Names};
use crate::span::{Attributes, Span};

/// Each span event with its kind in JSON, and the attribute that is its subject.
const EVENTS: [(&str, &str, &str); 6] = [
    ("agent.planned", "planned", "agent.plan.steps"),
    ("agent.reflected", "reflected", "agent.verdict"),
    ("agent.tool.called", "tool_called", "gen_ai.tool.name"),
    ("agent.tool.answered", "tool_answered", "gen_ai.tool.name"),
    ("agent.state.changed", "state_changed", "agent.state"),
    ("agent.failed", "failed", "error.type"),
];

/// AI agents' plans, events and worker states, read from spans by [`Reader`](crate::Reader).
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Notes {
    /// The states that workers have published.
    pub workers: WorkerStates,
    /// The work that was killed or cancelled. [`Act::shows_loss`](super::Act::shows_loss) finds more.
    pub losses: Vec<Loss>,
    /// The times at which a sampler may have dropped spans of a group.
    /// [`Act::is_sampled`](super::Act::is_sampled) finds more.
    pub sampled: Vec<Loss>,
    /// The end of the newest span of any kind.
    pub until: Moment,
    pub(super) events: Vec<Note>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Note {
    pub(super) trace: u128,
    /// The span that has it; once all is read, the nearest act at or above that span, or 0.
    pub(super) span: u64,
    pub(super) at: u64,
    /// `plan`, `compensation`, `step_lost`, or the kind of an event.
    pub(super) kind: &'static str,
    pub(super) by: Option<Name>,
    pub(super) about: Option<Name>,
    pub(super) error: Option<Name>,
    pub(super) took: Duration,
}

impl Notes {
    pub(super) fn len(&self) -> usize {
        self.events.len() + self.workers.len()
    }

    pub(super) fn add(&mut self, span: &Span<'_>, names: &mut Names) {
        let span_attributes = &span.attributes;
        if span.name == "agent.state" {
            return self.workers.add(span, names);
        }

        let mut add = |kind, at, until, attributes: &Attributes<'_>, subject: &str| {
            let number = || Some(attributes.number(subject)?.to_string());
            let about = attributes.text(subject).map(str::to_owned).or_else(number);
            self.events.push(Note {
                trace: span.trace,
                span: span.id,
                at,
                kind,
                by: span_attributes.text("gen_ai.agent.name").map(|name| names.get(name)),
                about: about.map(|about| names.get(&about)),
                error: attributes.text("error.type").map(|error| names.get(error)),
                took: Moment(until).since(Moment(at)),
            });
        };

        if span_attributes.text("gen_ai.operation.name") == Some("plan") {
            add("plan", span.start, span.end, span_attributes, "");
        }
        if span_attributes.text("agent.task.compensates").is_some() {
            add("compensation", span.start, span.start, span_attributes, "agent.task.compensates");
        }

        for event in &span.events {
            if let Some((_, kind, subject)) = EVENTS.iter().find(|known| known.0 == event.name) {
                add(kind, event.at, event.at, &event.attributes, subject);
            }
        }
    }
}

impl Note {
    pub(super) fn sentence(&self) -> String {
        let name = |name: &Option<Name>| name.as_ref().map_or("(unknown)".into(), Name::to_string);
        let (by, about) = (name(&self.by), name(&self.about));
        let text = match self.kind {
            "plan" => format!("{by} plans for {}", spoken(self.took)),
            "planned" => format!("{by} has made a plan of {about} steps"),
            "reflected" => format!("{by} reflects: {about}"),
            "tool_called" => format!("{by} calls the tool {about}"),
            "tool_answered" => format!("the tool {about} answers {by}"),
            "state_changed" => format!("{by} changes its state to {about}"),
            "step_lost" => format!("{by} finds that {about} was cut off, without an outcome"),
            "failed" => return format!("{by} goes on after an error: {about}"),
            _ => format!("COMPENSATES {about}"),
        };
        self.error.iter().fold(text, |text, error| format!("{text}, FAILED: {error}"))
    }
}
