//! Collects notes: the plans, events, compensations (undo steps) and states in agent spans.

use std::time::Duration;

use super::act::SpanKey;
use super::bounded::{Bounded, Dropped, Period, Timed};
use super::worker_states::WorkerStates;
use super::{Loss, name_or_unknown};
use crate::moment::{Moment, spoken};
use crate::name::{Name, Names};
use crate::span::{Attributes, Span, StoredSpan};

/// The remedy at a limit.
pub(super) const SHORTER: &str = "read shorter periods with --since and --until";
/// The attributes that [`WorkerStates`] reads.
const STATE_KEYS: [&str; 4] =
    ["gen_ai.agent.name", "agent.instance", "agent.status", "agent.status.interval"];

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
    pub(super) kind: NoteKind,
    pub(super) by: Option<Name>,
    pub(super) about: Option<Name>,
    pub(super) error: Option<Name>,
    pub(super) took: Duration,
}

/// The notes of one span and one time are listed in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NoteKind {
    /// The span undoes an earlier step.
    Compensation,
    Failed,
    /// The span is the making of a plan.
    Plan,
    /// A plan is finished.
    Planned,
    Reflected,
    StateChanged,
    /// A new leader has found an attempt without an outcome.
    StepLost,
    ToolAnswered,
    ToolCalled,
}

impl Notes {
    /// Says which agent spans were left out at a limit, if any were.
    #[must_use]
    pub fn left_out_note(&self) -> Option<String> {
        let mut notes = Vec::from_iter(left_out(self.dropped, "agent spans"));
        if self.lacks_callers {
            notes.push(format!(
                "callers may be missing, and calls counted twice, because there are too many spans; \
                 check that TMPDIR has room, or {SHORTER}"
            ));
        }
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
        if span.name == "agent.state" {
            return self.states.add(StoredSpan::of(span, &STATE_KEYS, names), window);
        }

        let attributes = &span.attributes;
        if attributes.text("gen_ai.operation.name") == Some("plan") {
            let plan = Note::of(NoteKind::Plan, span, span.start, attributes, names);
            let took = Moment(span.end).since(Moment(span.start));
            self.events.add(Note { took, ..plan }, window);
        }
        if attributes.text("agent.task.compensates").is_some() {
            let note = Note::of(NoteKind::Compensation, span, span.start, attributes, names);
            self.events.add(note, window);
        }

        for event in &span.events {
            if let Some(kind) = NoteKind::of_event(event.name) {
                self.events.add(Note::of(kind, span, event.at, &event.attributes, names), window);
            }
        }
    }

    pub(super) fn has_left_out(&self) -> bool {
        self.events.has_left_out() || self.states.has_left_out()
    }

    pub(super) fn finish(self) -> Notes {
        let mut notes = Notes::default();
        notes.events = self.events.finish(&mut notes.dropped);

        let mut names = Names::default();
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
    /// Returns a note without a duration. `attributes` are those of `span`, or of its event.
    fn of(
        kind: NoteKind,
        span: &Span<'_>,
        at: u64,
        attributes: &Attributes<'_>,
        names: &mut Names,
    ) -> Note {
        Note {
            trace: span.trace,
            span: span.id,
            at,
            kind,
            by: span.attributes.text("gen_ai.agent.name").map(|name| names.get(name)),
            about: kind.subject_key().and_then(|key| text_or_number(attributes, key, names)),
            error: attributes.text("error.type").map(|error| names.get(error)),
            took: Duration::ZERO,
        }
    }

    pub(super) fn span_key(&self) -> SpanKey {
        SpanKey { trace: self.trace, id: self.span }
    }

    pub(super) fn sentence(&self) -> String {
        let by = name_or_unknown(self.by.as_ref());
        let about = name_or_unknown(self.about.as_ref());
        let text = match self.kind {
            NoteKind::Compensation => format!("COMPENSATES {about}"),
            // Its subject is the error, which is not repeated.
            NoteKind::Failed => return format!("{by} goes on after an error: {about}"),
            NoteKind::Plan => format!("{by} plans for {}", spoken(self.took)),
            NoteKind::Planned => format!("{by} has made a plan of {about} steps"),
            NoteKind::Reflected => format!("{by} reflects: {about}"),
            NoteKind::StateChanged => format!("{by} changes its state to {about}"),
            NoteKind::StepLost => {
                format!("{by} finds that {about} was cut off, without an outcome")
            }
            NoteKind::ToolAnswered => format!("the tool {about} answers {by}"),
            NoteKind::ToolCalled => format!("{by} calls the tool {about}"),
        };

        match &self.error {
            Some(error) => format!("{text}, FAILED: {error}"),
            None => text,
        }
    }
}

fn text_or_number(attributes: &Attributes<'_>, key: &str, names: &mut Names) -> Option<Name> {
    match attributes.text(key) {
        Some(text) => Some(names.get(text)),
        None => Some(names.get(&attributes.number(key)?.to_string())),
    }
}

impl NoteKind {
    fn of_event(name: &str) -> Option<NoteKind> {
        match name {
            "agent.failed" => Some(NoteKind::Failed),
            "agent.planned" => Some(NoteKind::Planned),
            "agent.reflected" => Some(NoteKind::Reflected),
            "agent.state.changed" => Some(NoteKind::StateChanged),
            "agent.tool.answered" => Some(NoteKind::ToolAnswered),
            "agent.tool.called" => Some(NoteKind::ToolCalled),
            _ => None,
        }
    }

    /// Returns the attribute that has the subject of such a note.
    fn subject_key(self) -> Option<&'static str> {
        match self {
            NoteKind::Compensation => Some("agent.task.compensates"),
            NoteKind::Failed => Some("error.type"),
            NoteKind::Planned => Some("agent.plan.steps"),
            NoteKind::Reflected => Some("agent.verdict"),
            NoteKind::StateChanged => Some("agent.state"),
            NoteKind::ToolAnswered | NoteKind::ToolCalled => Some("gen_ai.tool.name"),
            NoteKind::Plan | NoteKind::StepLost => None,
        }
    }

    /// Returns the name in JSON.
    pub(super) fn code(self) -> &'static str {
        match self {
            NoteKind::Compensation => "compensation",
            NoteKind::Failed => "failed",
            NoteKind::Plan => "plan",
            NoteKind::Planned => "planned",
            NoteKind::Reflected => "reflected",
            NoteKind::StateChanged => "state_changed",
            NoteKind::StepLost => "step_lost",
            NoteKind::ToolAnswered => "tool_answered",
            NoteKind::ToolCalled => "tool_called",
        }
    }
}
