//! Collects notes: the plans, events, compensations (undo steps) and states in agent spans.

use std::time::Duration;

use super::Loss;
use super::bounded::{Bounded, Dropped, Period, Timed};
use super::worker_states::WorkerStates;
use crate::moment::{Moment, spoken};
use crate::name::{Name, Names};
use crate::span::{Attributes, Span, StoredSpan};

/// The remedy at a limit.
pub(super) const SHORTER: &str = "read shorter periods with --since and --until";
/// The attributes that [`WorkerStates`] reads.
const STATE_KEYS: [&str; 4] =
    ["gen_ai.agent.name", "agent.instance", "agent.status", "agent.status.interval"];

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
    /// The agent spans and events that were not kept.
    pub(super) dropped: Dropped,
    dropped_states: Dropped,
    /// Whether spans above or between the acts were not kept.
    pub(super) lacks_callers: bool,
}

#[derive(Debug, Default)]
pub(super) struct NoteCollector {
    events: Bounded<Note>,
    states: Bounded<StoredSpan>,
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
    /// Says which agent spans were left out at a limit, if any were.
    #[must_use]
    pub fn left_out_note(&self) -> Option<String> {
        let callers = self.lacks_callers.then(|| {
            format!(
                "callers may be missing, and calls counted twice, because there are too many spans; \
                 check that TMPDIR has room, or {SHORTER}"
            )
        });
        let notes =
            Vec::from_iter(left_out(self.dropped, "agent spans").into_iter().chain(callers));
        (!notes.is_empty()).then(|| notes.join(". Also, "))
    }

    /// Says which states of workers were left out at the limit, if any were.
    #[must_use]
    pub fn states_left_out_note(&self) -> Option<String> {
        left_out(self.dropped_states, "states of workers")
    }

    /// Whether agent spans in the window were left out, so that totals are lower bounds.
    #[must_use]
    pub fn is_truncated(&self) -> bool {
        self.dropped.count > 0
    }

    /// Returns the first and the last time of the agent spans that were dropped outside the window.
    #[must_use]
    pub fn outside_window(&self) -> Option<[Moment; 2]> {
        self.dropped.outside.map(|Period { from, to }| [Moment(from), Moment(to)])
    }
}

fn left_out(Dropped { count, until, .. }: Dropped, what: &str) -> Option<String> {
    (count > 0).then(|| {
        format!(
            "{count} {what} were left out, because there are too many: this report is complete \
             only after {} UTC; {SHORTER}",
            Moment(until)
        )
    })
}

impl NoteCollector {
    pub(super) fn add(&mut self, span: &Span<'_>, names: &mut Names, window: Period) {
        let span_attributes = &span.attributes;
        if span.name == "agent.state" {
            return self.states.add(StoredSpan::of(span, &STATE_KEYS, names), window);
        }

        let mut add = |kind, at, until, attributes: &Attributes<'_>, subject: &str| {
            let number = || Some(attributes.number(subject)?.to_string());
            let about = attributes.text(subject).map(str::to_owned).or_else(number);
            let note = Note {
                trace: span.trace,
                span: span.id,
                at,
                kind,
                by: span_attributes.text("gen_ai.agent.name").map(|name| names.get(name)),
                about: about.map(|about| names.get(&about)),
                error: attributes.text("error.type").map(|error| names.get(error)),
                took: Moment(until).since(Moment(at)),
            };
            self.events.add(note, window);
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

    pub(super) fn has_left_out(&self) -> bool {
        self.events.has_left_out() || self.states.has_left_out()
    }

    pub(super) fn finish(self) -> Notes {
        let (mut notes, mut names) = (Notes::default(), Names::default());
        notes.events = self.events.finish(&mut notes.dropped);

        let states = self.states.finish(&mut notes.dropped_states);
        for state in &states {
            state.restore(&STATE_KEYS, |span| notes.workers.add(span, &mut names));
        }
        notes
    }
}

impl Timed for Note {
    fn period(&self) -> Period {
        Period { from: self.at, to: Moment(self.at).after(self.took).0 }
    }
}

impl Timed for StoredSpan {
    fn period(&self) -> Period {
        Period { from: self.start, to: self.start }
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
