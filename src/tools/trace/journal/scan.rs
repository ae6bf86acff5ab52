//! A fast parser for journal lines exactly as written: fixed field order, no escapes or spaces. Any
//! other line falls back to serde, which takes three times as long.

use std::borrow::Cow;
use std::time::Duration;

use super::super::fact::LogId;
use super::super::value::{Fields, Value};
use super::Event;

const DEPTH_MAX: u8 = 8;
/// The initial capacity for the fields of an outermost object.
const FIELDS_CAPACITY: usize = 12;

/// The bytes at which a text ends, or needs serde: a quote, a backslash, control characters.
const ENDS_STRING: [bool; 256] = {
    let mut ends = [false; 256];
    let mut byte = 0;
    while byte < b' ' as usize {
        ends[byte] = true;
        byte += 1;
    }
    (ends[b'"' as usize], ends[b'\\' as usize]) = (true, true);
    ends
};

/// The unread rest of a line. Its methods return `None` if serde must parse the line.
struct Scanner<'a>(&'a str);

/// Parses an event line into the raw `who` object, the common fields and the `kind` object. `who`
/// identifies the writing process, and `previous_who` is its text in the previous line.
pub(super) fn event<'a>(
    line: &'a str,
    previous_who: Option<&str>,
) -> Option<(&'a str, Event<'a>, Fields<'a>)> {
    let mut scanner = Scanner(line);
    let at = scanner.field("{\"v\":2,\"event\":{\"at\":")?;
    let sequence = scanner.field(",\"sequence\":")?;
    scanner.consume(",\"who\":")?;
    let who = scanner.who(previous_who)?;
    let term = scanner.field(",\"term\":")?;
    scanner.consume(",\"role\":\"")?;
    let role = scanner.text()?;
    let leader = scanner.nullable_text(",\"leader\":")?;
    let voted_for = scanner.nullable_text(",\"voted_for\":")?;
    scanner.consume(",\"kind\":")?;
    let Value::Object(kind) = scanner.value(DEPTH_MAX)? else { return None };
    scanner.consume("}")?;
    let wall = if scanner.0 == "}" { None } else { Some(scanner.field(",\"wall_unix_ns\":")?) };
    let event = Event { at, wall, sequence, term, role, leader, voted_for };
    (scanner.0 == "}").then_some((who, event, kind))
}

/// Parses any JSON object, with serde as the fallback.
pub(super) fn fields(text: &str) -> serde_json::Result<Fields<'_>> {
    let mut scanner = Scanner(text);
    match scanner.value(DEPTH_MAX) {
        Some(Value::Object(fields)) if scanner.0.is_empty() => Ok(fields),
        _ => serde_json::from_str(text),
    }
}

impl<'a> Scanner<'a> {
    #[inline]
    fn consume(&mut self, text: &str) -> Option<()> {
        self.0 = self.0.strip_prefix(text)?;
        Some(())
    }

    /// Reads the literal `prefix`, and then a number.
    fn field(&mut self, prefix: &str) -> Option<u64> {
        self.consume(prefix)?;
        self.number()
    }

    /// Returns the raw `who` object, without parsing it if it equals the previous one.
    fn who(&mut self, previous_who: Option<&str>) -> Option<&'a str> {
        let line = self.0;
        match previous_who.and_then(|previous_who| line.strip_prefix(previous_who)) {
            Some(rest) => self.0 = rest,
            None => drop(self.value(DEPTH_MAX)?),
        }
        line.get(..line.len() - self.0.len())
    }

    /// Reads the literal `prefix`, and then a string, or `null` as `Some(None)`.
    #[expect(clippy::option_option, reason = "none could be read, or there is none")]
    fn nullable_text(&mut self, prefix: &str) -> Option<Option<&'a str>> {
        self.consume(prefix)?;
        if self.consume("null").is_some() {
            return Some(None);
        }
        self.consume("\"")?;
        self.text().map(Some)
    }

    fn number(&mut self) -> Option<u64> {
        let (mut number, mut len) = (0_u64, 0);
        for digit in self.0.bytes().take_while(u8::is_ascii_digit) {
            number = number.checked_mul(10)?.checked_add(u64::from(digit - b'0'))?;
            len += 1;
        }
        let (digits, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        (len == 1 || (len > 1 && !digits.starts_with('0'))).then_some(number)
    }

    /// Reads a string whose opening quote is already consumed.
    fn text(&mut self) -> Option<&'a str> {
        let end = self.0.bytes().position(|byte| ENDS_STRING[usize::from(byte)])?;
        let (text, rest) = self.0.split_at_checked(end)?;
        self.0 = rest.strip_prefix('"')?;
        Some(text)
    }

    fn value(&mut self, depth: u8) -> Option<Value<'a>> {
        Some(match self.0.as_bytes().first()? {
            b'"' => {
                self.consume("\"")?;
                Value::Text(Cow::Borrowed(self.text()?))
            }
            b'{' => return self.object(depth.checked_sub(1)?),
            b'[' => return self.list(depth.checked_sub(1)?),
            b'n' => self.consume("null").map(|()| Value::Null)?,
            b't' => self.consume("true").map(|()| Value::Flag(true))?,
            b'f' => self.consume("false").map(|()| Value::Flag(false))?,
            _ => Value::Number(self.number()?),
        })
    }

    fn object(&mut self, depth: u8) -> Option<Value<'a>> {
        // Durations and log entry ids have their own variants, which need no allocation.
        if let Some((secs, nanos)) = self.pair("{\"secs\":", ",\"nanos\":") {
            let nanos = Duration::from_nanos(u32::try_from(nanos).ok()?.into());
            return Some(Value::Duration(Duration::from_secs(secs).checked_add(nanos)?));
        }
        if let Some((term, index)) = self.pair("{\"term\":", ",\"index\":") {
            return Some(Value::Entry(LogId { term, index }));
        }

        self.consume("{")?;
        if self.consume("}").is_some() {
            return Some(Value::Object(Fields::default()));
        }

        let mut fields =
            Vec::with_capacity(if depth + 1 == DEPTH_MAX { FIELDS_CAPACITY } else { 4 });
        loop {
            self.consume("\"")?;
            let name = Cow::Borrowed(self.text()?);
            self.consume(":")?;
            fields.push((name, self.value(depth)?));
            if self.consume(",").is_none() {
                self.consume("}")?;
                return Some(Value::Object(Fields(fields)));
            }
        }
    }

    /// Reads an object of two numbers, each after its literal. Consumes nothing on a mismatch.
    fn pair(&mut self, first: &str, second: &str) -> Option<(u64, u64)> {
        let mut ahead = Scanner(self.0);
        let pair = (ahead.field(first)?, ahead.field(second)?);
        ahead.consume("}")?;
        self.0 = ahead.0;
        Some(pair)
    }

    fn list(&mut self, depth: u8) -> Option<Value<'a>> {
        self.consume("[")?;
        let mut items = Vec::new();
        if self.consume("]").is_some() {
            return Some(Value::List(items));
        }
        loop {
            items.push(self.value(depth)?);
            if self.consume(",").is_none() {
                self.consume("]")?;
                return Some(Value::List(items));
            }
        }
    }
}
