//! Tables of every span, span event, link, attribute and metric. The instruments take their names
//! and units from here, tests compare the tables with the exported telemetry and the sources, and
//! `docs/registry.md` is generated from them.

mod attributes;
mod events;
mod links;
mod metrics;
mod page;
mod reports;
mod spans;

pub use attributes::ATTRIBUTES;
pub use events::{EVENT_ATTRIBUTES, events, log_lines};
pub use links::LINKS;
pub(crate) use metrics::DRIVER_ATTRIBUTES;
pub use metrics::{GROUP_ATTRIBUTES, METRICS};
pub use page::page;
pub use spans::{ANY_SPAN_ATTRIBUTES, LINKED_SPAN_ATTRIBUTES, SPAN_ATTRIBUTES, SPANS};

/// The OpenTelemetry kind of a span.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// An operation within the node.
    Internal,
    /// The sender's side of a request.
    Client,
    /// The receiver's side of a request.
    Server,
}

/// The value type of an exported attribute. There is no unsigned type, because unsigned integers
/// would be exported as strings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Type {
    /// A signed integer of 64 bits.
    Int,
    /// A floating-point number of 64 bits.
    Double,
    /// A boolean.
    Bool,
    /// A string.
    Text,
    /// An array of strings.
    Texts,
}

/// The definition of a span that this crate exports. Its name and kind together identify it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// The span name.
    pub name: &'static str,
    /// The attribute whose value is appended to the name, as in `raft.election.won`; empty if none
    /// is. A span that ends without that attribute keeps the bare name.
    pub named_by: &'static str,
    /// The span kind.
    pub kind: Kind,
    /// A description of the parent span; empty for the root of a trace.
    pub parent: &'static str,
    /// A description of when the span is emitted, and what it covers.
    pub when: &'static str,
    /// The attributes, in addition to [`SPAN_ATTRIBUTES`], [`ANY_SPAN_ATTRIBUTES`] and the
    /// [mirrors](Link::mirror) of its links.
    pub attributes: &'static [&'static str],
    /// The types of its links. A root span has only the mirrors, and its first child has the links,
    /// because Jaeger treats a root whose only reference is a link as an orphan.
    pub links: &'static [&'static str],
}

impl Span {
    /// Returns whether `name` is this span's name, or, if `named_by` is set, that name followed by
    /// a dot and a suffix, as in `raft.election.won`.
    #[must_use]
    pub fn is_called(&self, name: &str) -> bool {
        let rest = name.strip_prefix(self.name);
        rest.is_some_and(|rest| {
            rest.is_empty() || (!self.named_by.is_empty() && rest.starts_with('.'))
        })
    }
}

/// The definition of an event that is added to an operation's span, or to a `raft.transition` span.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SpanEvent {
    /// The event name.
    pub name: &'static str,
    /// A description of when the event is emitted.
    pub when: &'static str,
    /// The attributes, in addition to [`EVENT_ATTRIBUTES`].
    pub attributes: &'static [&'static str],
}

/// The log line of an event, under the target `hustings::election`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogLine {
    /// The name, also in the field `event`.
    pub name: &'static str,
    /// The usual level. Replies to candidates, lapsed leases and equivocations have a higher one.
    pub level: &'static str,
    /// A description of when the line is logged.
    pub when: &'static str,
}

/// A type of link between two traces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    /// The value of `raft.link.type`.
    pub name: &'static str,
    /// The span attribute that repeats the linked trace id, for viewers that hide link attributes.
    pub mirror: &'static str,
    /// The attributes of the link, beside `raft.link.type`.
    pub attributes: &'static [&'static str],
    /// A description of the spans that the link joins.
    pub when: &'static str,
}

/// The definition of an attribute, which has the same type and meaning wherever it appears.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attribute {
    /// The attribute key.
    pub name: &'static str,
    /// The type of the value.
    pub kind: Type,
    /// The unit in UCUM notation; empty if there is none.
    pub unit: &'static str,
    /// The possible values if they are a closed set; otherwise empty.
    pub values: &'static [&'static str],
    /// The description.
    pub meaning: &'static str,
}

/// The kind of OpenTelemetry instrument that records a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Instrument {
    /// A monotonic sum.
    Counter,
    /// A distribution.
    Histogram,
    /// A current value.
    Gauge,
    /// A sum that can also decrease.
    UpDownCounter,
}

/// The definition of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Metric {
    /// The metric name.
    pub name: &'static str,
    /// The kind of instrument.
    pub instrument: Instrument,
    /// The unit, in UCUM notation.
    pub unit: &'static str,
    /// The attributes that identify the source: [`GROUP_ATTRIBUTES`] or `DRIVER_ATTRIBUTES`.
    pub owner: &'static [&'static str],
    /// The attributes in addition to `owner`.
    pub attributes: &'static [&'static str],
    /// The description, which is exported with the metric.
    pub meaning: &'static str,
}

pub(super) fn entry(name: &str) -> &'static Metric {
    METRICS
        .iter()
        .find(|metric| metric.name == name)
        .expect("every metric that is made stands in the table")
}
