//! How long agents work, ask and wait: from the beginning of a span to its end.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use opentelemetry::KeyValue;
use tracing::{Dispatch, Span, span};
use tracing_subscriber::Registry;
use tracing_subscriber::registry::{LookupSpan, SpanRef};

use super::Usage;
use super::instruments::instruments;

/// What a span covers, for those who measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Covers {
    /// An agent at work.
    Invocation,
    /// Work that several agents share.
    Workflow,
    /// A request to another agent.
    Call,
    /// Nothing but waiting.
    Wait,
    /// A question to a model.
    Inference,
    /// A call of a tool.
    Tool,
}

/// The measurement of a span. It lies beside the span in the subscriber's registry, which drops it as
/// the span ends.
#[derive(Debug)]
pub(super) struct Measuring {
    covers: Covers,
    began: Instant,
    attributes: Vec<KeyValue>,
    error: Option<String>,
    usage: Usage,
    cache_write_tokens: u64,
    /// When the agent at work waited for others. A call or a wait has that of its agent.
    away: Option<Arc<Away>>,
    /// The same of the nearest agent above this span in this process.
    caller: Option<Arc<Away>>,
}

impl Measuring {
    /// Measures a span from now on, if a registry keeps it.
    pub(super) fn begin(span: &Span, covers: Covers, attributes: &[(&'static str, &str)]) {
        let pair = |(key, value): &(&'static str, &str)| KeyValue::new(*key, (*value).to_owned());
        let attributes = attributes.iter().map(pair).collect();
        span.with_subscriber(|(id, subscriber)| {
            let span = registered(id, subscriber)?;
            let caller = span.scope().skip(1).find_map(|above| {
                let above = above.extensions();
                let above = above.get::<Measuring>()?;
                above.away.clone().filter(|_| above.covers == Covers::Invocation)
            });
            let away = match covers {
                Covers::Invocation => Some(Arc::default()),
                Covers::Call | Covers::Wait => caller.clone(),
                Covers::Workflow | Covers::Inference | Covers::Tool => None,
            };
            if let Some(away) = away.as_ref().filter(|_| covers != Covers::Invocation) {
                away.leave();
            }
            let (began, usage) = (Instant::now(), Usage::default());
            let measuring = Measuring {
                covers,
                began,
                attributes,
                error: None,
                usage,
                cache_write_tokens: 0,
                away,
                caller,
            };
            span.extensions_mut().replace(measuring);
            Some(())
        });
    }

    /// What a model took.
    pub(super) fn used(span: &Span, usage: Usage) {
        Measuring::change(span, |measuring| measuring.usage = usage);
    }

    /// How many of its input tokens it wrote to a cache.
    pub(super) fn wrote_cache(span: &Span, tokens: u64) {
        Measuring::change(span, |measuring| measuring.cache_write_tokens = tokens);
    }

    /// What kind of failure it was.
    pub(super) fn failed(span: &Span, error: &str) {
        Measuring::change(span, |measuring| measuring.error = Some(error.to_owned()));
    }

    fn change(span: &Span, change: impl FnOnce(&mut Measuring)) {
        span.with_subscriber(|(id, subscriber)| {
            registered(id, subscriber)?.extensions_mut().get_mut().map(change)
        });
    }

    /// Those of the duration: an error belongs to it, and to no count of tokens.
    fn with_error(&self) -> Vec<KeyValue> {
        let error = self.error.clone().map(|error| KeyValue::new("error.type", error));
        self.attributes.iter().cloned().chain(error).collect()
    }

    fn count_tokens(&self) {
        // Nobody has said whether it was text.
        let modality = KeyValue::new("gen_ai.token.modality", "unknown");
        let attributes: Vec<_> = self.attributes.iter().cloned().chain([modality]).collect();
        let to = instruments();
        let counts = [
            (&to.input_tokens, self.usage.input_tokens, &attributes),
            (&to.output_tokens, self.usage.output_tokens, &attributes),
            (&to.cache_read_tokens, self.usage.cached_input_tokens, &attributes),
            (&to.cache_write_tokens, self.cache_write_tokens, &attributes),
            (&to.reasoning_tokens, self.usage.reasoning_tokens, &self.attributes),
        ];
        for (counter, tokens, attributes) in counts.into_iter().filter(|count| count.1 > 0) {
            counter.add(tokens, attributes);
        }
    }

    fn come_back(&self) {
        if let Some(away) = &self.away {
            away.come_back();
        }
    }
}

impl Drop for Measuring {
    fn drop(&mut self) {
        let (took, to) = (self.began.elapsed(), instruments());
        let is_agent = matches!(self.covers, Covers::Invocation | Covers::Call);
        if let Some(caller) = self.caller.as_ref().filter(|_| is_agent && self.error.is_some()) {
            caller.lock().has_failed_call = true;
        }
        let duration = match self.covers {
            Covers::Invocation => {
                let away = self.away.as_ref().map(|away| away.lasted()).unwrap_or_default();
                let agent =
                    self.attributes.iter().filter(|pair| pair.key.as_str() == "gen_ai.agent.name");
                let agent: Vec<_> = agent.cloned().collect();
                to.self_time.record(took.saturating_sub(away).as_secs_f64(), &agent);
                let is_passed_on = self.away.as_ref().is_some_and(|it| it.lock().has_failed_call);
                // Adding 0 creates the series, so that Prometheus sees the first error as an increase.
                to.originated.add(u64::from(self.error.is_some() && !is_passed_on), &agent);
                &to.invocation
            }
            Covers::Workflow => &to.invocation,
            Covers::Call => &to.call,
            Covers::Wait => return self.come_back(),
            Covers::Inference => {
                self.count_tokens();
                &to.inference
            }
            Covers::Tool => &to.tool,
        };
        duration.record(took.as_secs_f64(), &self.with_error());
        if self.covers == Covers::Call {
            self.come_back();
        }
    }
}

/// The span in its registry. Other subscribers keep nothing beside their spans.
pub(super) fn registered<'a>(
    id: &span::Id,
    subscriber: &'a Dispatch,
) -> Option<SpanRef<'a, Registry>> {
    subscriber.downcast_ref::<Registry>()?.span(id)
}

/// The time in which an agent waited for at least one other.
#[derive(Debug, Default)]
struct Away(Mutex<Awaited>);

#[derive(Debug, Default)]
struct Awaited {
    others: u32,
    since: Option<Instant>,
    total: Duration,
    has_failed_call: bool,
}

impl Away {
    fn leave(&self) {
        let mut awaited = self.lock();
        awaited.others += 1;
        awaited.since.get_or_insert_with(Instant::now);
    }

    fn come_back(&self) {
        let mut awaited = self.lock();
        awaited.others = awaited.others.saturating_sub(1);
        if awaited.others == 0 {
            let lasted = awaited.since.take().map(|since| since.elapsed());
            awaited.total += lasted.unwrap_or_default();
        }
    }

    fn lasted(&self) -> Duration {
        let awaited = self.lock();
        awaited.total + awaited.since.map(|since| since.elapsed()).unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, Awaited> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
