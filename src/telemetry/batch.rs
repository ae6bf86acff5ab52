//! The one export queue of spans, for the built-in exporter and for an application's own. The SDK's
//! batch processor has one priority and no retry, so an election would wait behind other spans, or
//! be dropped for them.
//!
//! | part | job |
//! |---|---|
//! | `priority` | ranks the spans |
//! | `queue` | holds them, within a limit on memory |
//! | `outbox` | takes ended spans, decides when a batch is due, and flushes |
//! | `delivery`, `outcome` | sends the batches, and acts on each result |
//! | `reporter`, `outage` | logs failures and losses; it also serves the export of metrics |
//! | `application` | connects all that to the exporter of `tracer_provider` |

// Only the built-in exporter has several senders, partial successes and known kinds of failure.
#![cfg_attr(not(feature = "otlp"), allow(dead_code))]

pub(super) mod application;
mod delivery;
pub(super) mod outage;
pub(super) mod outbox;
pub(super) mod outcome;
mod priority;
mod queue;
pub(super) mod reporter;

pub(super) use self::priority::has_usage;
