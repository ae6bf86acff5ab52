//! Converts OTLP protobuf to OTLP JSON, one line per span. Spans are decoded one at a time, because
//! a decoded message may be a hundred times as large.

use std::io::{self, BufRead, Cursor, Read};

use bytes::{Buf, Bytes};
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::{Message, decode_length_delimiter};
use serde::Serialize;

use super::stream::skip_length;

/// The most bytes that the spans of one resource may have in one export.
const BATCH_MAX: usize = 64 * 1024 * 1024;
/// The most bytes of one span: what a collector accepts in one request by default.
const SPAN_MAX: usize = 4 * 1024 * 1024;

/// The key of field 1: the `ResourceSpans` of an export, their resource, the scope of `ScopeSpans`.
const FIELD_1: u8 = 0x0a;
/// The key of field 2: the `ScopeSpans` of `ResourceSpans`, and their spans.
const FIELD_2: u8 = 0x12;
/// The key of field 3: the schema URL of `ResourceSpans` and of `ScopeSpans`.
const FIELD_3: u8 = 0x1a;

/// Whether `head` starts like an OTLP export, with or without a length prefix.
pub(super) fn is_export_start(mut head: &[u8]) -> bool {
    skip_length(&mut head).is_ok()
        && head.try_get_u8() == Ok(FIELD_1)
        && decode_length_delimiter(&mut head).is_ok()
        && matches!(head.first(), Some(&(FIELD_1 | FIELD_2 | FIELD_3)))
}

/// Yields the JSON lines. An export nests *batches* (`ResourceSpans`), scopes and spans.
pub(super) struct Protobuf<R> {
    from: R,
    resource: Container,
    scope: Container,
    line: Cursor<Vec<u8>>,
}

/// A partly read `ResourceSpans` or `ScopeSpans` message.
#[derive(Default)]
struct Container {
    /// The resource or the scope, as JSON.
    head: String,
    /// The fields that have not been read yet.
    rest: Bytes,
}

impl<R: BufRead> Protobuf<R> {
    pub(super) fn new(from: R) -> Protobuf<R> {
        let (resource, scope) = Default::default();
        Protobuf { from, resource, scope, line: Cursor::default() }
    }

    /// Returns the next span as a JSON line, or an empty string at the end of the input.
    fn next_line(&mut self) -> io::Result<String> {
        loop {
            if let Some(span) = next_field(&mut self.scope.rest, FIELD_2)? {
                let span: Span = decode(span)?;
                check_ids(&span)?;
                let (resource, scope, span) =
                    (&self.resource.head, &self.scope.head, serde_json::to_string(&span)?);
                let scope = format!(r#"{{"scope":{scope},"spans":[{span}]}}"#);
                return Ok(format!(
                    r#"{{"resourceSpans":[{{"resource":{resource},"scopeSpans":[{scope}]}}]}}"#
                ) + "\n");
            } else if let Some(scope) = next_field(&mut self.resource.rest, FIELD_2)? {
                self.scope = Container::of::<InstrumentationScope>(scope)?;
            } else if let Some(batch) = self.next_batch()? {
                self.resource = Container::of::<Resource>(batch)?;
            } else {
                return Ok(String::new());
            }
        }
    }

    /// Reads the next `ResourceSpans`, still encoded; `None` at the end of the input.
    fn next_batch(&mut self) -> io::Result<Option<Bytes>> {
        while skip_length(&mut self.from)? {}
        let mut bytes = (&mut self.from).bytes();
        match bytes.next().transpose()? {
            None => return Ok(None),
            Some(FIELD_1) => {}
            Some(_) => return Err(invalid_protobuf(&"an unknown field")),
        }

        // The length is a varint: up to ten bytes, of which all but the last have the high bit set.
        let mut digits = Vec::new();
        while digits.len() < 10 && digits.last().is_none_or(|last| *last >= 0x80) {
            digits.push(bytes.next().ok_or_else(truncated)??);
        }
        let len = decode_length_delimiter(&digits[..]).map_err(|error| invalid_protobuf(&error))?;

        let mut batch = Vec::new();
        if (&mut self.from).take(check_len(len, BATCH_MAX)? as u64).read_to_end(&mut batch)? < len {
            return Err(truncated());
        }
        Ok(Some(batch.into()))
    }
}

impl<R: BufRead> Read for Protobuf<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if !self.line.has_remaining() {
            self.line = Cursor::new(self.next_line()?.into_bytes());
        }
        self.line.read(into)
    }
}

impl Container {
    /// Decodes the resource or scope in field 1, which need not come first.
    fn of<Head: Message + Default + Serialize>(rest: Bytes) -> io::Result<Container> {
        let head: Head = decode(next_field(&mut rest.clone(), FIELD_1)?.unwrap_or_default())?;
        Ok(Container { head: serde_json::to_string(&head)?, rest })
    }
}

/// Consumes length-delimited fields, the only kind here, and returns the next with key `wanted`.
fn next_field(fields: &mut Bytes, wanted: u8) -> io::Result<Option<Bytes>> {
    while fields.has_remaining() {
        let mut number =
            || decode_length_delimiter(&mut *fields).map_err(|error| invalid_protobuf(&error));
        let (key, len) = (number()?, number()?);

        // The low three bits of a key are the wire type, and 2 is length-delimited.
        if key & 7 != 2 || len > fields.len() {
            return Err(invalid_protobuf(&"an unknown field"));
        }
        let field = fields.split_to(len);
        if key == usize::from(wanted) {
            return Ok(Some(field));
        }
    }
    Ok(None)
}

fn decode<M: Message + Default>(bytes: Bytes) -> io::Result<M> {
    check_len(bytes.len(), SPAN_MAX)?;
    M::decode(bytes).map_err(|error| invalid_protobuf(&error))
}

/// Refuses an id of the wrong length. The JSON reader would take a short one for an id without its
/// leading zeros. It reports those that are missing or all zeros.
fn check_ids(span: &Span) -> io::Result<()> {
    if span.trace_id.is_empty() {
        return Err(invalid_protobuf(&"a span has no trace id"));
    }

    check_id("trace", &span.trace_id, 16)?;
    check_id("span", &span.span_id, 8)?;
    check_id("span", &span.parent_span_id, 8)?;

    for link in &span.links {
        // A link may lead to a system whose trace ids have 64 bits.
        if link.trace_id.len() != 8 {
            check_id("trace", &link.trace_id, 16)?;
        }
        check_id("span", &link.span_id, 8)?;
    }
    Ok(())
}

fn check_id(what: &str, id: &[u8], expected: usize) -> io::Result<()> {
    match id.len() {
        len if len == 0 || len == expected => Ok(()),
        len => {
            let reason = format!("an invalid {what} id has {len} bytes instead of {expected}");
            Err(invalid_protobuf(&reason))
        }
    }
}

fn check_len(len: usize, max: usize) -> io::Result<usize> {
    let error = || {
        format!("a protobuf message has {len} bytes, and the limit is {max}; export JSON instead")
    };
    if len > max { Err(io::Error::other(error())) } else { Ok(len) }
}

fn truncated() -> io::Error {
    io::Error::other("the last protobuf message is truncated")
}

fn invalid_protobuf(error: &dyn std::fmt::Display) -> io::Error {
    io::Error::other(format!("the protobuf is damaged, or is not OTLP traces ({error})"))
}
