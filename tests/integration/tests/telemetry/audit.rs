//! Checks exported spans against the telemetry registry.

use std::collections::BTreeSet;

use hustings::internal::registry;
use hustings::internal::registry::{
    ANY_SPAN_ATTRIBUTES, ATTRIBUTES, EVENT_ATTRIBUTES, Kind, LINKED_SPAN_ATTRIBUTES, LINKS,
    SPAN_ATTRIBUTES, SPANS, Type,
};
use opentelemetry::trace::{Event, SpanId, SpanKind};
use opentelemetry::{Array, KeyValue, Value};
use opentelemetry_sdk::trace::SpanData;

use super::stage::attribute;

/// Returns the elements of a string array, or else the single value.
fn values(value: &Value) -> Vec<String> {
    match value {
        Value::Array(Array::String(texts)) => texts.iter().map(ToString::to_string).collect(),
        value => vec![value.to_string()],
    }
}

fn type_of(value: &Value) -> Option<Type> {
    Some(match value {
        Value::I64(_) => Type::Int,
        Value::F64(_) => Type::Double,
        Value::Bool(_) => Type::Bool,
        Value::String(_) => Type::Text,
        Value::Array(Array::String(_)) => Type::Texts,
        _ => return None,
    })
}

fn kind_of(kind: &SpanKind) -> Option<Kind> {
    Some(match kind {
        SpanKind::Internal => Kind::Internal,
        SpanKind::Client => Kind::Client,
        SpanKind::Server => Kind::Server,
        _ => return None,
    })
}

/// The registry entries that some spans use, and their deviations from the registry.
#[derive(Default)]
pub(crate) struct Audit {
    pub(crate) wrong: BTreeSet<String>,
    /// The entries used, as `span kind`, `span kind: attribute`, `span kind -> link`, and so on.
    pub(crate) seen: BTreeSet<String>,
}

impl Audit {
    fn expect(&mut self, holds: bool, what: impl FnOnce() -> String) {
        if !holds {
            self.wrong.insert(what());
        }
    }

    /// Audits spans. Those whose name lacks the prefix `raft.` count as the application's.
    pub(crate) fn of(spans: &[SpanData]) -> Audit {
        let mut audit = Audit::default();
        for span in spans {
            match span.name.starts_with("raft.") {
                true => audit.span(span, spans),
                false => audit.application(span),
            }
        }
        audit
    }

    /// Asserts that nothing deviates from the registry.
    pub(crate) fn assert_known(&self) {
        assert!(self.wrong.is_empty(), "not as the table says: {:#?}", self.wrong);
    }

    fn span(&mut self, span: &SpanData, all: &[SpanData]) {
        let entry = SPANS
            .iter()
            .find(|e| e.is_called(&span.name) && Some(e.kind) == kind_of(&span.span_kind));
        let Some(entry) = entry else {
            self.wrong.insert(format!("{} {:?} is not in the table", span.name, span.span_kind));
            return;
        };
        let name = format!("{} {:?}", entry.name, span.span_kind);
        self.seen.insert(name.clone());

        if let Some(verdict) = attribute(span, entry.named_by) {
            let called = format!("{}.{verdict}", entry.name);
            let has_timed_out = span.name == "raft.election.timed_out"
                && called == "raft.election.quorum_unreachable";
            self.expect(span.name == called || has_timed_out, || {
                format!("{} is not {called}", span.name)
            });
        }
        let is_root = span.parent_span_id == SpanId::INVALID;
        self.expect(is_root || !entry.parent.is_empty(), || format!("{name} is no root"));

        // A root's links are carried by its first child, so the parent's entry may list them.
        let parent = all.iter().find(|s| s.span_context.span_id() == span.parent_span_id);
        let parent_entry =
            parent.and_then(|parent| SPANS.iter().find(|entry| entry.is_called(&parent.name)));
        for link in &span.links.links {
            let relation = link.attributes[0].value.to_string();
            let mut owners = [Some(entry), parent_entry].into_iter().flatten();
            let is_listed = owners.any(|entry| entry.links.contains(&relation.as_str()));
            self.expect(is_listed, || format!("{name} -> {relation}"));
            self.link(&name, &link.attributes);
        }

        for common in SPAN_ATTRIBUTES {
            if entry.name == "raft.job"
                && ["raft.event.sequence", "raft.clock.monotonic"].contains(common)
            {
                continue;
            }
            self.expect(attribute(span, common).is_some(), || format!("{name} lacks {common}"));
        }
        // Their other attributes and their events are copies of the parent's.
        if ["raft.snapshot", "raft.links"].contains(&entry.name) {
            return self
                .seen
                .extend(span.attributes.iter().map(|it| format!("{name}: {}", it.key)));
        }

        let has_election = attribute(span, "raft.election.id").is_some();
        let has_asked_term = attribute(span, "raft.term.asked").is_some();
        self.expect(has_election != has_asked_term, || {
            format!("{name} is of one election, or asks about a term")
        });

        for KeyValue { key, value, .. } in &span.attributes {
            let key = key.as_str();
            let relation = key.strip_prefix("raft.link.");
            let listed = match relation {
                Some(relation) => entry.links.contains(&relation),
                None => {
                    [SPAN_ATTRIBUTES, ANY_SPAN_ATTRIBUTES, entry.attributes].concat().contains(&key)
                }
            };
            self.expect(listed, || format!("{name} bears {key}"));
            self.seen.extend(relation.map(|relation| format!("{name} -> {relation}")));
            self.seen.insert(format!("{name}: {key}"));
            self.seen.insert(format!("any: {key}"));
            self.value(&name, key, value);
        }

        for event in &span.events.events {
            self.event(event);
        }
    }

    fn event(&mut self, event: &Event) {
        let name = event.name.as_ref();
        let Some(entry) = registry::events().find(|entry| entry.name == name) else {
            self.wrong.insert(format!("event {name} is not in the table"));
            return;
        };
        self.seen.insert(format!("event {name}"));

        for KeyValue { key, value, .. } in &event.attributes {
            let key = key.as_str();
            let listed = [EVENT_ATTRIBUTES, entry.attributes].concat().contains(&key);
            self.expect(listed, || format!("event {name} bears {key}"));
            self.seen.insert(format!("event {name}: {key}"));
            self.value(name, key, value);
        }
    }

    fn link(&mut self, name: &str, attributes: &[KeyValue]) {
        let relation = attributes[0].value.to_string();
        let Some(entry) = LINKS.iter().find(|entry| entry.name == relation) else {
            self.wrong.insert(format!("link {relation} is not in the table"));
            return;
        };
        self.seen.insert(format!("link {relation}"));

        for KeyValue { key, value, .. } in attributes {
            let key = key.as_str();
            let listed = key == "raft.link.type" || entry.attributes.contains(&key);
            self.expect(listed, || format!("link {relation} bears {key}"));
            self.seen.insert(format!("link {relation}: {key}"));
            self.value(name, key, value);
        }
    }

    /// Checks the links and `raft.*` attributes of an application's span.
    fn application(&mut self, span: &SpanData) {
        for link in &span.links.links {
            self.link("the application's", &link.attributes);
        }
        for KeyValue { key, value, .. } in &span.attributes {
            if key.as_str().starts_with("raft.") {
                self.seen.insert(format!("application: {key}"));
                self.value("the application's", key.as_str(), value);
            }
        }
    }

    fn value(&mut self, on: &str, key: &str, value: &Value) {
        let Some(entry) = ATTRIBUTES.iter().find(|entry| entry.name == key) else {
            self.wrong.insert(format!("{key} is not in the table"));
            return;
        };

        let found = type_of(value);
        self.expect(found == Some(entry.kind), || {
            format!("{key} on {on} is {found:?} and not {:?}", entry.kind)
        });

        // An entry that lists no values allows any.
        if entry.values.is_empty() {
            return;
        }
        for value in values(value) {
            self.expect(entry.values.contains(&value.as_str()), || {
                format!("{key} on {on} is {value:?}")
            });
        }
    }

    /// Returns all entries of the registry, in the notation of `seen`.
    pub(crate) fn promised() -> BTreeSet<String> {
        let mut promised = BTreeSet::new();
        for span in SPANS {
            let kind = match span.kind {
                Kind::Internal => SpanKind::Internal,
                Kind::Client => SpanKind::Client,
                Kind::Server => SpanKind::Server,
            };
            let name = format!("{} {kind:?}", span.name);
            promised.extend(span.attributes.iter().map(|key| format!("{name}: {key}")));
            promised.extend(span.links.iter().map(|link| format!("{name} -> {link}")));
            promised.insert(name);
        }

        promised.extend(ANY_SPAN_ATTRIBUTES.iter().map(|key| format!("any: {key}")));
        promised.extend(LINKED_SPAN_ATTRIBUTES.iter().map(|key| format!("application: {key}")));

        for event in registry::events() {
            promised.insert(format!("event {}", event.name));
            let attributes = EVENT_ATTRIBUTES.iter().chain(event.attributes);
            promised.extend(attributes.map(|key| format!("event {}: {key}", event.name)));
        }

        for link in LINKS {
            promised.insert(format!("link {}", link.name));
            promised.extend(link.attributes.iter().map(|key| format!("link {}: {key}", link.name)));
        }
        promised
    }
}
