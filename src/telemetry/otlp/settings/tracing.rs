//! Reads the `OTEL_*` variables for the sampling, limits and batching of spans. The OpenTelemetry
//! SDK reads only some of them, accepts only lower-case values, and ignores invalid ones silently.

use opentelemetry_sdk::trace::{Sampler, SpanLimits};

use super::environment::Environment;
use crate::telemetry::batch::outbox::Batching;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct Tracing {
    pub(in super::super) batching: Batching,
    /// The count limits: a span's attributes, events and links; an event's and a link's attributes.
    counts: [u32; 5],
    parent_based: bool,
    /// The fraction of traces that are sampled, as `f64::to_bits`, because `f64` is not `Eq`.
    share: u64,
}

impl Tracing {
    pub(super) fn from(env: &mut Environment<'_>) -> Tracing {
        let size = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        let delay = env.number("OTEL_BSP_SCHEDULE_DELAY", "a number of milliseconds", 5_000);
        let routine_max = env.positive("OTEL_BSP_MAX_QUEUE_SIZE", "a number of spans", "8 MiB");
        let batch_max = env.positive("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "a number of spans", 512);

        let length = ["SPAN_ATTRIBUTE", "ATTRIBUTE"].into_iter().find_map(|of| {
            env.number(&format!("OTEL_{of}_VALUE_LENGTH_LIMIT"), "a number", "the default")
        });
        let attributes = env.number("OTEL_ATTRIBUTE_COUNT_LIMIT", "a number", 128).unwrap_or(128);
        let counts =
            ["SPAN_ATTRIBUTE", "SPAN_EVENT", "SPAN_LINK", "EVENT_ATTRIBUTE", "LINK_ATTRIBUTE"];
        let counts = counts.map(|of| {
            let default = if of.ends_with("ATTRIBUTE") { attributes } else { 128 };
            let count = env.number(&format!("OTEL_{of}_COUNT_LIMIT"), "a number", default);
            u32::try_from(count.unwrap_or(default)).unwrap_or(u32::MAX)
        });

        let (parent_based, share) = sampler(env);
        Tracing {
            batching: Batching {
                delay,
                batch_max: batch_max.map(size),
                routine_max: routine_max.map(size),
                value_length_max: length.map(size),
            },
            counts,
            parent_based,
            share: share.to_bits(),
        }
    }

    pub(in super::super) fn limits(&self) -> SpanLimits {
        SpanLimits {
            max_attributes_per_span: self.counts[0],
            max_events_per_span: self.counts[1],
            max_links_per_span: self.counts[2],
            max_attributes_per_event: self.counts[3],
            max_attributes_per_link: self.counts[4],
        }
    }

    pub(in super::super) fn sampler(&self) -> Sampler {
        let root = Sampler::TraceIdRatioBased(f64::from_bits(self.share));
        if self.parent_based { Sampler::ParentBased(Box::new(root)) } else { root }
    }
}

/// Returns whether the sampler is parent-based, and its sampling ratio.
fn sampler(env: &mut Environment<'_>) -> (bool, f64) {
    let Some(name) = env.get("OTEL_TRACES_SAMPLER") else { return (true, 1.0) };
    let lower = name.to_ascii_lowercase();
    let root = lower.strip_prefix("parentbased_");

    let share = match root.unwrap_or(&lower) {
        "always_on" => 1.0,
        "always_off" => 0.0,
        "traceidratio" => {
            let argument = env.get("OTEL_TRACES_SAMPLER_ARG").unwrap_or_else(|| "1".to_owned());
            argument.parse().ok().filter(|share| (0.0..=1.0).contains(share)).unwrap_or_else(|| {
                env.note(format!(
                    "OTEL_TRACES_SAMPLER={name} with OTEL_TRACES_SAMPLER_ARG={argument}: use a ratio from 0.0 to 1.0; all traces are kept"
                ));
                1.0
            })
        }
        _ => {
            env.note(format!(
                "OTEL_TRACES_SAMPLER={name} is not supported (use always_on, always_off or traceidratio, with or \
                 without parentbased_): parentbased_always_on is used"
            ));
            return (true, 1.0);
        }
    };

    (root.is_some(), share)
}
