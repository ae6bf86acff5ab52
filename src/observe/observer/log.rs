//! Logs election events through `tracing`, with the ids of their spans.

use super::repeats::{Output, RepeatFilter, Repeated, peer};
use crate::host::debug::debug_in_one_line;
use crate::host::error_text::one_line;
use crate::observe::conditions::{ConditionNews, ConditionStage};
use crate::observe::observer::{Notice, Observer};
use crate::raft::event::{Alarm, Event, EventKind, Revocation, event_kinds};
use crate::raft::message::{Reason, RequestKind, Verdict};
use crate::raft::types::{Millis, NodeId, TraceContext, millis};

/// The `tracing` target of every log line of an election.
///
/// Each event's line has the fields `event` (such as `raft.request.answered`), `node`, `group`,
/// `term`, `role` and `sequence`. Where they apply, it also has `peer`, `reason` (`ok`, or why a
/// request was refused), `trace_id` and `span_id`. To log these fields as JSON:
///
/// ```
/// # #[cfg(feature = "otlp")]
/// tracing_subscriber::fmt().json().flatten_event(true).with_max_level(tracing::Level::INFO).init();
/// ```
///
/// Answers to candidates are logged at `INFO`; other requests, answers and disk writes at `DEBUG`.
/// While no leader is known, an election that repeats an earlier failure is logged at `DEBUG` too.
/// A `raft.repeated` line counts those elections once a minute, and a `raft.condition` line at
/// `WARN` gives the cause for each node every ten seconds (see [`condition`](super::condition)).
pub(crate) const TARGET: &str = "hustings::election";

/// Logs one event. `tracing` fixes the name per call site, so each kind of event needs its own.
macro_rules! line {
    ($event:expr, $context:expr, $level:ident $name:literal) => {
        tracing::event!(
                name: $name,
                target: TARGET,
                tracing::Level::$level,
                // Again as a field, since not every subscriber writes the name.
                event = $name,
                node = $event.who.node.as_str(),
                group = $event.who.group.as_str(),
                term = i64::try_from($event.term.0).unwrap_or(i64::MAX),
                role = $event.role.code(),
                sequence = i64::try_from($event.sequence).unwrap_or(i64::MAX),
                peer = peer(&$event.kind).map(NodeId::as_str),
                reason = verdict(&$event.kind).map(Verdict::code),
                trace_id = $context.is_valid()
                    .then(|| tracing::field::display(format!("{:032x}", $context.trace_id))),
                span_id = $context.is_valid()
                    .then(|| tracing::field::display(format!("{:016x}", $context.span_id))),
                "{}",
                $event.text()
        )
    };
}

/// Generates `write`, with a call site for each kind of event.
macro_rules! lines {
    ($_event:ident $(
        $kind:ident { $($_field:ident),* } $name:literal,
        $level:ident $(($other_level:ident for $other:pat))?,
        $_story:ident $((routine for $_routine:pat))?,
        $_place:ident, $_when:literal [$($_attributes:tt)*]
    )*) => {
        /// The text is formatted only if a subscriber wants the line.
        fn write(event: &Event, context: TraceContext, repeated: bool) {
            match &event.kind {$(
                EventKind::$kind { .. } if repeated => line!(event, context, DEBUG $name),
                $($other => line!(event, context, $other_level $name),)?
                EventKind::$kind { .. } => line!(event, context, $level $name),
            )*}
        }
    };
}

event_kinds!(lines);

/// An observer that logs events and lasting problems through `tracing`. An elector adds one unless
/// its telemetry already logs them.
#[derive(Default)]
pub struct Log {
    repeats: RepeatFilter<TraceContext>,
}

debug_in_one_line!(Log);

impl Log {
    /// Logs `event` with the trace and span ids in `context`. The events of an election that may
    /// repeat an earlier failed one are held back until that election ends.
    pub fn write(&mut self, event: &Event, context: TraceContext) {
        self.repeats.observe(event, context, &mut |output| match output {
            Output::Event(event, context) => write(event, context, false),
            Output::Repeat(event, context) => write(event, context, true),
            Output::Count(repeated) => write_count(repeated),
        });
    }

    /// Logs that a condition began, still lasts, or ended.
    pub(crate) fn write_condition(&self, news: &ConditionNews) {
        let condition = &news.condition;
        let text = one_line(&condition.to_string());
        let lasted = Millis(std::time::Duration::from_millis(millis(news.lasted())));

        macro_rules! log_stage {
            ($level:ident, $stage:literal, $($text:tt)+) => {
                tracing::event!(
                    name: "raft.condition",
                    target: TARGET,
                    tracing::Level::$level,
                    event = "raft.condition",
                    node = news.who.node.as_str(),
                    group = news.who.group.as_str(),
                    condition = condition.kind.code(),
                    stage = $stage,
                    $($text)+
                )
            };
        }

        match news.stage {
            ConditionStage::Began => log_stage!(WARN, "began", "{text}"),
            ConditionStage::Lasts => log_stage!(WARN, "lasts", "{text}, for {lasted} now"),
            ConditionStage::Ended => {
                log_stage!(INFO, "ended", "resolved after {lasted}: {}", condition.words());
            }
        }
    }
}

fn write_count(repeated: &Repeated) {
    tracing::info!(
        name: "raft.repeated",
        target: TARGET,
        event = "raft.repeated",
        node = repeated.who.node.as_str(),
        group = repeated.who.group.as_str(),
        events = repeated.events,
        "{repeated}"
    );
}

impl Observer for Log {
    fn observe(&mut self, event: &Event) {
        self.write(event, TraceContext::NONE);
    }

    fn notice(&mut self, notice: &Notice) {
        if let Notice::Condition(news) = notice {
            self.write_condition(news);
        }
    }
}

fn verdict(kind: &EventKind) -> Option<&Verdict> {
    match kind {
        EventKind::ReplyReceived { verdict, .. } | EventKind::RequestAnswered { verdict, .. } => {
            Some(verdict)
        }
        _ => None,
    }
}
