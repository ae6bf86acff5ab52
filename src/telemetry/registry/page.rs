//! Renders the registry as Markdown.

use std::fmt::Write as _;

use super::{
    ANY_SPAN_ATTRIBUTES, ATTRIBUTES, Attribute, DRIVER_ATTRIBUTES, EVENT_ATTRIBUTES,
    GROUP_ATTRIBUTES, Instrument, Kind, LINKED_SPAN_ATTRIBUTES, LINKS, METRICS, SPAN_ATTRIBUTES,
    SPANS, Type, log_lines,
};

/// Returns a Markdown reference of all spans, attributes and metrics: `docs/registry.md`.
#[must_use]
pub fn page() -> String {
    let mut page = String::from(
        "# Telemetry reference\n\nThis page lists every span, event, link, attribute, metric and \
         log event of an election.\n\n",
    );
    spans(&mut page);
    events(&mut page);
    links(&mut page);
    attributes(&mut page);
    metrics(&mut page);
    lines(&mut page);
    page.truncate(page.trim_end().len());
    page.push('\n');
    page
}

impl Kind {
    /// Returns OpenTelemetry's name for the kind, such as `CLIENT`.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Kind::Internal => "INTERNAL",
            Kind::Client => "CLIENT",
            Kind::Server => "SERVER",
        }
    }
}

impl Type {
    /// Returns OpenTelemetry's name for the type, such as `string[]`.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Type::Int => "int",
            Type::Double => "double",
            Type::Bool => "boolean",
            Type::Text => "string",
            Type::Texts => "string[]",
        }
    }
}

impl Instrument {
    /// Returns OpenTelemetry's name for the instrument, such as `counter`.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Instrument::Counter => "counter",
            Instrument::Histogram => "histogram",
            Instrument::Gauge => "gauge",
            Instrument::UpDownCounter => "updowncounter",
        }
    }
}

fn spans(page: &mut String) {
    section(page, "Spans", &["span", "kind", "parent", "when", "attributes", "links"]);
    for span in SPANS {
        let parent = if span.parent.is_empty() { "*root*" } else { span.parent };
        let full_name = match span.named_by {
            "" => name(span.name),
            attribute => format!("{}, then `.` and `{attribute}`", name(span.name)),
        };
        row(
            page,
            &[
                &full_name,
                span.kind.code(),
                parent,
                span.when,
                &names(span.attributes),
                &names(span.links),
            ],
        );
    }

    let footnote = format!(
        "Every span also has {}. Any span can have {}. A span with links repeats each \
         link as an attribute.",
        names(SPAN_ATTRIBUTES),
        names(ANY_SPAN_ATTRIBUTES)
    );
    line(page, &footnote);
}

fn events(page: &mut String) {
    section(page, "Span events", &["event", "when", "attributes"]);
    for event in super::events() {
        row(page, &[&name(event.name), event.when, &names(event.attributes)]);
    }
    line(page, &format!("Every event also has {}.", names(EVENT_ATTRIBUTES)));
}

fn links(page: &mut String) {
    section(page, "Links", &["type", "repeated in attribute", "meaning", "attributes"]);
    for link in LINKS {
        row(page, &[&name(link.name), &name(link.mirror), link.when, &names(link.attributes)]);
    }
    line(
        page,
        "Every link also has `raft.link.type`. The links of a root span are placed on its \
         first child, and the root keeps the attributes that repeat them.",
    );
    let linked = names(LINKED_SPAN_ATTRIBUTES);
    line(page, &format!("A span passed to `Leadership::link` also has {linked}."));
}

fn attributes(page: &mut String) {
    section(page, "Attributes", &["attribute", "type", "unit", "meaning"]);
    for Attribute { name: attribute, kind, unit, values, meaning } in ATTRIBUTES {
        let closed =
            if values.is_empty() { String::new() } else { format!("; one of {}", names(values)) };
        row(page, &[&name(attribute), kind.code(), &unit_of(unit), &format!("{meaning}{closed}")]);
    }
    page.push('\n');
}

fn metrics(page: &mut String) {
    section(page, "Metrics", &["metric", "instrument", "unit", "meaning", "attributes"]);
    for metric in METRICS {
        let instrument = metric.instrument.code();
        row(
            page,
            &[
                &name(metric.name),
                instrument,
                &unit_of(metric.unit),
                metric.meaning,
                &names(metric.attributes),
            ],
        );
    }
    let footnote = format!(
        "Every metric also has {}, except that `raft.driver.*`, `raft.certificate.*` and \
         `raft.rpc.*` have only {}.",
        names(GROUP_ATTRIBUTES),
        names(DRIVER_ATTRIBUTES)
    );
    line(page, &footnote);
}

fn lines(page: &mut String) {
    section(page, "Log lines", &["event", "level", "when"]);
    for line in log_lines() {
        row(page, &[&name(line.name), line.level, line.when]);
    }
}

fn section(page: &mut String, title: &str, columns: &[&str]) {
    // Writing to a string cannot fail.
    let _ = writeln!(
        page,
        "## {title}\n\n| {} |\n|{}",
        columns.join(" | "),
        "---|".repeat(columns.len())
    );
}

fn row(page: &mut String, cells: &[&str]) {
    let _ = writeln!(page, "| {} |", cells.join(" | "));
}

fn line(page: &mut String, text: &str) {
    let _ = writeln!(page, "\n{text}\n");
}

fn name(name: &str) -> String {
    format!("`{name}`")
}

fn names(names: &[&str]) -> String {
    names.iter().map(|one| name(one)).collect::<Vec<_>>().join(" ")
}

fn unit_of(unit: &str) -> String {
    if unit.is_empty() { String::new() } else { name(unit) }
}
