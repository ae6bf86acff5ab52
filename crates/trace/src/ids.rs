//! Parses trace ids and span ids, and finds those that are invalid.
//!
//! An id is hexadecimal, or base64 as in Tempo's traces. It may be short: Tempo and Jaeger drop
//! leading zeros, and some trace ids have only 64 bits.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT as BASE64;
use base64::engine::general_purpose::URL_SAFE_PAD_INDIFFERENT as BASE64_URL;

use super::Flaw;
use super::place::Place;
use super::value::{Fields, Value};

/// The keys of each id: in OTLP, and in Jaeger's format.
const TRACE_KEYS: [&str; 2] = ["traceId", "traceID"];
const SPAN_KEYS: [&str; 2] = ["spanId", "spanID"];
const TRACE_BYTES: usize = 16;
const SPAN_BYTES: usize = 8;
/// The most characters of an invalid id that a warning quotes.
const QUOTED_MAX: usize = 64;

/// Returns 0 for an id that is empty or invalid.
pub(super) fn trace_id(text: &str) -> u128 {
    parse(text, TRACE_BYTES).unwrap_or_default()
}

/// Returns 0 for an id that is empty or invalid.
pub(super) fn span_id(text: &str) -> u64 {
    parse(text, SPAN_BYTES).and_then(|id| id.try_into().ok()).unwrap_or_default()
}

/// Returns the trace id and the flags of a W3C `traceparent`; `None` if it is invalid.
pub(super) fn traceparent(text: &str) -> Option<(u128, u128)> {
    let mut parts = text.split('-');
    let mut next = |digits| parts.next().filter(|part| part.len() == digits).and_then(hexadecimal);
    let (_version, trace, span, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
    (trace != 0 && span != 0).then_some((trace, flags))
}

/// Parses an id of up to `bytes` bytes. An empty one is 0.
fn parse(text: &str, bytes: usize) -> Option<u128> {
    if let Some(id) = hexadecimal(text) {
        return (text.len() <= 2 * bytes).then_some(id);
    }

    let decoded = BASE64.decode(text).or_else(|_| BASE64_URL.decode(text)).ok()?;
    let id = decoded.iter().fold(0, |id, byte| id << 8 | u128::from(*byte));
    [0, SPAN_BYTES, bytes].contains(&decoded.len()).then_some(id)
}

fn hexadecimal(text: &str) -> Option<u128> {
    // `from_str_radix` accepts a sign, and `+` is a digit of base64.
    u128::from_str_radix(text, 16).ok().filter(|_| !text.starts_with('+'))
}

/// Counts a file's spans with an invalid id, because a faulty exporter writes thousands.
#[derive(Debug, Default)]
pub(super) struct InvalidIds {
    first: Option<Flaw>,
    spans: u64,
}

impl InvalidIds {
    pub(super) fn check(&mut self, place: &Place, span: &Fields<'_>) {
        if let Err(reason) = check_span(span) {
            self.spans += 1;
            self.first.get_or_insert_with(|| place.flaw(reason));
        }
    }

    /// Returns one flaw for all spans since the last call.
    pub(super) fn take(&mut self) -> Option<Flaw> {
        let InvalidIds { first, spans } = std::mem::take(self);
        let first = first?;
        let reason = format!(
            "{}. Spans with invalid ids ({spans} here) may be merged or lose their parent, so \
             counts may be wrong: export them again with valid ids",
            first.reason
        );
        Some(Flaw { reason, ..first })
    }
}

/// Whether an id may be absent, empty or all zeros.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Required,
    Optional,
}

fn check_span(span: &Fields<'_>) -> Result<(), String> {
    check_id(span, &TRACE_KEYS, TRACE_BYTES, Presence::Required, "trace id")?;
    check_id(span, &SPAN_KEYS, SPAN_BYTES, Presence::Required, "span id")?;
    check_id(span, &["parentSpanId"], SPAN_BYTES, Presence::Optional, "parent span id")?;

    let references = span.list("links").iter().chain(span.list("references"));
    references.filter_map(Value::fields).try_for_each(check_reference)
}

/// Checks a link, or Jaeger's reference to a parent. SDKs write zeros for a link to an untraced span.
fn check_reference(to: &Fields<'_>) -> Result<(), String> {
    let (trace, span) = match to.text("refType") {
        Some("CHILD_OF") => ("parent trace id", "parent span id"),
        _ => ("linked trace id", "linked span id"),
    };
    check_id(to, &TRACE_KEYS, TRACE_BYTES, Presence::Optional, trace)?;
    check_id(to, &SPAN_KEYS, SPAN_BYTES, Presence::Optional, span)
}

fn check_id(
    fields: &Fields<'_>,
    keys: &[&str],
    bytes: usize,
    presence: Presence,
    what: &str,
) -> Result<(), String> {
    let text = match keys.iter().find_map(|key| fields.get(key)) {
        Some(id) => {
            id.text().ok_or_else(|| format!("has an invalid {what}: it is not a string"))?
        }
        None => "",
    };

    let fault = match parse(text, bytes) {
        Some(1..) => return Ok(()),
        Some(0) if presence == Presence::Optional => return Ok(()),
        Some(0) if text.is_empty() => "it is missing".to_owned(),
        Some(0) => "it is all zeros".to_owned(),
        None => {
            let quoted: String = text.chars().take(QUOTED_MAX).collect();
            format!("`{quoted}` is not {bytes} bytes in hexadecimal or base64")
        }
    };
    Err(format!("has an invalid {what}: {fault}"))
}
