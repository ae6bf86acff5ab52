//! Parses spans from OTLP JSON and from the responses of Jaeger and Tempo.
//!
//! `Spans` walks a JSON document and yields each span's raw `Fields`. `Span::of` then converts
//! those to one form for all formats.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::LogId;
use super::ids::{span_id, trace_id};
use super::name::{Name, Names};
use super::time::signed;
use super::value::{Fields, Text, Value};

/// A serde visitor that calls `each` for every span in a document.
pub(super) struct Spans<'s> {
    pub(super) each: &'s mut dyn FnMut(Found<'_>),
    pub(super) within: Within,
}

/// The kind of JSON value being visited: the top level, one of `WRAPPERS`, or a list of spans.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Within {
    TopLevel,
    Wrapper,
    Spans,
}

pub(super) enum Found<'f> {
    Span(&'f Fields<'f>),
    /// The resource of the spans that follow; empty after the last of them.
    Resource(&'f Fields<'f>),
    /// A top-level object without spans, such as a log line: up to `FIELDS_MAX` fields, unparsed.
    Other(BTreeMap<String, Box<RawValue>>),
}

const FIELDS_MAX: usize = 64;

/// The keys that enclose spans in the collector's, Tempo's and Jaeger's formats.
const WRAPPERS: &[&str] = &[
    "resourceSpans",
    "scopeSpans",
    "instrumentationLibrarySpans",
    "batches",
    "trace",
    "data",
    "result",
];

impl<'de> DeserializeSeed<'de> for Spans<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        from.deserialize_any(self)
    }
}

macro_rules! ignore_values {
    ($($visit:ident($($value:ty)?)),+) => {
        $(fn $visit<E>(self $(, _: $value)?) -> Result<(), E> { Ok(()) })+
    };
}

impl<'de> Visitor<'de> for Spans<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a document with spans")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        let (each, is_outermost) = (self.each, self.within == Within::TopLevel);
        let (mut other, mut has_spans, mut resource) = (BTreeMap::new(), false, None);
        while let Some(Text(name)) = entries.next_key()? {
            if name == "spans" || WRAPPERS.contains(&&*name) {
                has_spans = true;
                let within = if name == "spans" { Within::Spans } else { Within::Wrapper };
                entries.next_value_seed(Spans { each, within })?;
            } else if name == "resource" && !is_outermost {
                let read: &Value<'_> = resource.insert(entries.next_value()?);
                each(Found::Resource(read.fields().unwrap_or(&Fields::default())));
            } else if is_outermost && other.len() < FIELDS_MAX {
                other.insert(name.into_owned(), entries.next_value()?);
            } else {
                entries.next_value::<IgnoredAny>()?;
            }
        }

        // A resource applies only within its object.
        resource.inspect(|_| each(Found::Resource(&Fields::default())));
        // A line of a JSON log may have `spans` or `data`, too.
        if is_outermost && (!has_spans || other.contains_key("level")) {
            each(Found::Other(other));
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let Spans { each, within } = self;
        if within == Within::Spans {
            while let Some(span) = items.next_element()? {
                each(Found::Span(&span));
            }
        } else {
            while items.next_element_seed(Spans { each, within })?.is_some() {}
        }
        Ok(())
    }

    ignore_values!(visit_unit(), visit_bool(bool), visit_str(&str));
    ignore_values!(visit_u64(u64), visit_i64(i64), visit_f64(f64));
}

/// A span, independent of its export format. Times are Unix nanoseconds. An invalid id is 0.
#[derive(Debug)]
pub(super) struct Span<'a> {
    pub(super) name: &'a str,
    pub(super) trace: u128,
    pub(super) id: u64,
    pub(super) parent: u64,
    pub(super) start: u64,
    pub(super) end: u64,
    /// Whether the receiver of a request recorded it.
    pub(super) is_server: bool,
    pub(super) is_client: bool,
    pub(super) attributes: Attributes<'a>,
    pub(super) events: Vec<SpanEvent<'a>>,
}

#[derive(Debug)]
pub(super) struct SpanEvent<'a> {
    pub(super) name: &'a str,
    pub(super) at: u64,
    pub(super) attributes: Attributes<'a>,
}

impl<'a> Span<'a> {
    /// Returns `None` if the name or a time is missing.
    pub(super) fn of(fields: &'a Fields<'_>) -> Option<Span<'a>> {
        if let Some(name) = fields.text("operationName") {
            return Span::of_jaeger(name, fields);
        }

        let kind = fields.get("kind");
        let is_kind = |number: u64, text: &str| {
            kind.is_some_and(|kind| kind.number() == Some(number) || kind.text() == Some(text))
        };
        let event = |event: &'a Value<'_>| {
            let event = event.fields()?;
            Some(SpanEvent {
                name: event.text("name")?,
                at: event.number("timeUnixNano")?,
                attributes: Attributes::of(event.list("attributes")),
            })
        };

        let end = fields.number("endTimeUnixNano")?;
        Some(Span {
            name: fields.text("name")?,
            trace: trace_id(fields.text("traceId").unwrap_or_default()),
            id: span_id(fields.text("spanId").unwrap_or_default()),
            parent: span_id(fields.text("parentSpanId").unwrap_or_default()),
            // Jaeger's newer API moves the start of a span whose clock differs, and not its end.
            start: fields.number("startTimeUnixNano")?.min(end),
            end,
            is_server: is_kind(2, "SPAN_KIND_SERVER"),
            is_client: is_kind(3, "SPAN_KIND_CLIENT"),
            attributes: Attributes::of(fields.list("attributes")),
            events: fields.list("events").iter().filter_map(event).collect(),
        })
    }

    /// Parses Jaeger's format, which uses microseconds, and undoes its clock skew adjustment.
    fn of_jaeger(name: &'a str, fields: &'a Fields<'_>) -> Option<Span<'a>> {
        let parse_skew = |text: &str| signed(text.split_once("timestamps were adjusted by ")?.1);
        let skew = fields.list("warnings").iter().filter_map(Value::text).find_map(parse_skew);
        let unadjusted = |micros: u64| {
            let nanos = i128::from(micros) * 1000 - skew.unwrap_or_default();
            u64::try_from(nanos).ok()
        };

        let event = |log: &'a Value<'_>| {
            let log = log.fields()?;
            let attributes = Attributes::of(log.list("fields"));
            let name = attributes.text("event")?;
            Some(SpanEvent { name, at: unadjusted(log.number("timestamp")?)?, attributes })
        };

        let attributes = Attributes::of(fields.list("tags"));
        let start = unadjusted(fields.number("startTime")?)?;
        Some(Span {
            name,
            trace: trace_id(fields.text("traceID").unwrap_or_default()),
            id: span_id(fields.text("spanID").unwrap_or_default()),
            parent: fields.list("references").iter().find_map(parent_of).unwrap_or_default(),
            start,
            end: start.checked_add(fields.number("duration")?.checked_mul(1000)?)?,
            is_server: attributes.text("span.kind") == Some("server"),
            is_client: attributes.text("span.kind") == Some("client"),
            events: fields.list("logs").iter().filter_map(event).collect(),
            attributes,
        })
    }
}

/// The start of a span and four of its attributes, in a form that outlives the input.
#[derive(Debug)]
pub(super) struct StoredSpan {
    pub(super) start: u64,
    values: [Option<Name>; 4],
}

impl StoredSpan {
    pub(super) fn of(span: &Span<'_>, keys: &[&str; 4], names: &mut Names) -> StoredSpan {
        let value = |key| match span.attributes.text(key) {
            Some(text) => Some(names.get(text)),
            None => Some(names.get(&span.attributes.float(key)?.to_string())),
        };
        StoredSpan { start: span.start, values: keys.map(value) }
    }

    /// Passes a span with the stored start and attributes to `read`. Its other fields are empty.
    pub(super) fn restore(&self, keys: &[&str; 4], read: impl FnOnce(&Span<'_>)) {
        let values = self.values.each_ref().map(|it| Some(Value::Text(it.as_deref()?.into())));
        let pairs = keys.iter().zip(&values).filter_map(|(key, it)| Some((*key, it.as_ref()?)));
        read(&Span {
            name: "",
            trace: 0,
            id: 0,
            parent: 0,
            start: self.start,
            end: self.start,
            is_server: false,
            is_client: false,
            attributes: Attributes(pairs.collect()),
            events: Vec::new(),
        });
    }
}

#[derive(Debug)]
pub(super) struct SpanLink<'a> {
    pub(super) trace: u128,
    pub(super) id: u64,
    /// Empty in Jaeger's responses.
    pub(super) attributes: Attributes<'a>,
}

/// Returns a span's links: OTLP's `links`, or Jaeger's `references` other than the parent.
pub(super) fn links<'a>(fields: &'a Fields<'_>) -> impl Iterator<Item = SpanLink<'a>> {
    let link = |link: &'a Value<'_>| {
        let link = link.fields().filter(|link| link.text("refType") != Some("CHILD_OF"))?;
        let id_of = |names: [&str; 2]| names.iter().find_map(|name| link.text(name));
        Some(SpanLink {
            trace: trace_id(id_of(["traceId", "traceID"])?),
            id: span_id(id_of(["spanId", "spanID"])?),
            attributes: Attributes::of(link.list("attributes")),
        })
    };
    fields.list("links").iter().chain(fields.list("references")).filter_map(link)
}

/// Returns the parent's id from a Jaeger reference; `None` if the reference is a link.
fn parent_of(reference: &Value<'_>) -> Option<u64> {
    let reference = reference.fields()?;
    let is_parent = reference.text("refType") == Some("CHILD_OF");
    is_parent.then(|| span_id(reference.text("spanID").unwrap_or_default()))
}

#[derive(Debug)]
pub(super) struct Attributes<'a>(Vec<(&'a str, &'a Value<'a>)>);

impl<'a> Attributes<'a> {
    pub(super) fn of(pairs: &'a [Value<'_>]) -> Attributes<'a> {
        let pair = |pair: &'a Value<'_>| {
            let pair = pair.fields()?;
            let value = pair.get("value")?;
            // OTLP names the type: `{"arrayValue":{..}}`.
            let bare = value.fields().and_then(|typed| typed.0.first()).map(|(_, value)| value);
            Some((pair.text("key")?, bare.unwrap_or(value)))
        };
        let mut all = Vec::with_capacity(pairs.len());
        all.extend(pairs.iter().filter_map(pair));
        Attributes(all)
    }

    pub(super) fn get(&self, key: &str) -> Option<&'a Value<'a>> {
        self.0.iter().find(|(known, _)| *known == key).map(|(_, value)| *value)
    }

    pub(super) fn text(&self, key: &str) -> Option<&'a str> {
        self.get(key)?.text()
    }

    /// Checks every value of `key`, because a key may occur twice.
    pub(super) fn has_text(&self, key: &str, text: &str) -> bool {
        self.0.iter().any(|(known, value)| *known == key && value.text() == Some(text))
    }

    pub(super) fn number(&self, key: &str) -> Option<u64> {
        self.get(key)?.number()
    }

    pub(super) fn flag(&self, key: &str) -> Option<bool> {
        self.get(key)?.flag()
    }

    pub(super) fn float(&self, key: &str) -> Option<f64> {
        self.get(key)?.float()
    }

    pub(super) fn seconds(&self, key: &str) -> Option<Duration> {
        Some(super::value::DURATION_MAX.min(Duration::try_from_secs_f64(self.float(key)?).ok()?))
    }

    /// Reads the id of a Raft log entry from `PREFIX.last_term` and `PREFIX.last_index`.
    pub(super) fn entry(&self, prefix: &str) -> Option<LogId> {
        let part = |name: &str| self.number(&[prefix, name].join("."));
        Some(LogId { term: part("last_term")?, index: part("last_index")? })
    }

    /// Reads a list of names from an array, a JSON array in a string, or space-separated words.
    pub(super) fn names(&self, key: &str, names: &mut Names) -> Box<[Name]> {
        let Some(value) = self.get(key) else { return Box::default() };
        if let Some(text) = value.text() {
            let list: Vec<Cow<'_, str>> = match text.starts_with('[') {
                true => serde_json::from_str(text).unwrap_or_default(),
                false => text.split_whitespace().map(Cow::Borrowed).collect(),
            };
            return list.iter().map(|text| names.get(text)).collect();
        }
        let list = value.fields().map_or(value.list(), |array| array.list("values"));
        list.iter().filter_map(Value::text).map(|text| names.get(text)).collect()
    }
}
