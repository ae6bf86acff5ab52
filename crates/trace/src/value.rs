//! A JSON value that borrows from the input where possible.
//!
//! Journal lines and exported spans are read into it. The accessors are lenient, because trace
//! backends and tools write the same value in different ways. An OTLP typed value, such as
//! `{"intValue":"3"}`, is replaced by its content while parsing.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use serde::Deserialize;
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};

use super::LogId;

/// Longer durations are cut to this, so that no sum of them overflows.
pub(super) const DURATION_MAX: Duration = Duration::from_secs(1 << 32);

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value<'a> {
    Null,
    Flag(bool),
    Number(u64),
    Float(f64),
    Text(Cow<'a, str>),
    List(Vec<Value<'a>>),
    Object(Fields<'a>),
}

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Fields<'a>(pub(super) Vec<(Cow<'a, str>, Value<'a>)>);

impl Value<'_> {
    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Also accepts a string (OTLP's 64-bit integers) and a whole float (`jq`'s `1.8e+18`).
    pub(super) fn number(&self) -> Option<u64> {
        let is_whole = |it: &f64| it.fract() == 0.0 && (0.0..=u64::MAX as f64).contains(it);
        let rounded = || self.float().filter(is_whole).map(|float| float as u64);
        match self {
            Value::Number(number) => Some(*number),
            other => other.text().and_then(|text| text.parse().ok()).or_else(rounded),
        }
    }

    pub(super) fn float(&self) -> Option<f64> {
        match self {
            Value::Float(number) => Some(*number),
            Value::Number(number) => Some(*number as f64),
            other => other.text()?.parse().ok().filter(|float: &f64| float.is_finite()),
        }
    }

    pub(super) fn flag(&self) -> Option<bool> {
        match self {
            Value::Flag(flag) => Some(*flag),
            other => other.text()?.to_ascii_lowercase().parse().ok(),
        }
    }

    pub(super) fn list(&self) -> &[Value<'_>] {
        match self {
            Value::List(list) => list,
            _ => &[],
        }
    }

    pub(super) fn fields(&self) -> Option<&Fields<'_>> {
        match self {
            Value::Object(fields) => Some(fields),
            _ => None,
        }
    }
}

impl Fields<'_> {
    /// `None` also for null. Inlined, a constant name is compared without a call.
    #[inline]
    pub(super) fn get(&self, name: &str) -> Option<&Value<'_>> {
        let (_, value) = self.0.iter().find(|(known, _)| known == name)?;
        (!matches!(value, Value::Null)).then_some(value)
    }

    #[inline]
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.text()
    }

    #[inline]
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.get(name)?.number()
    }

    pub(super) fn flag(&self, name: &str) -> Option<bool> {
        self.get(name)?.flag()
    }

    pub(super) fn list(&self, name: &str) -> &[Value<'_>] {
        self.get(name).map_or(&[], Value::list)
    }

    pub(super) fn duration(&self, name: &str) -> Option<Duration> {
        let fields = self.get(name)?.fields()?;
        let nanos = u32::try_from(fields.number("nanos")?).ok()?;
        let secs = DURATION_MAX.min(Duration::from_secs(fields.number("secs")?));
        Some(secs + Duration::from_nanos(nanos.into()))
    }

    pub(super) fn entry(&self, name: &str) -> Option<LogId> {
        let fields = self.get(name)?.fields()?;
        Some(LogId { term: fields.number("term")?, index: fields.number("index")? })
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Value<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(AnyValue)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Fields<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match from.deserialize_map(AnyValue)? {
            Value::Object(fields) => Ok(fields),
            _ => Ok(Fields::default()),
        }
    }
}

/// A string that borrows from the input unless it has escapes. A plain `Cow` would always copy.
#[derive(Deserialize)]
#[serde(transparent)]
pub(super) struct Text<'a>(#[serde(borrow)] pub(super) Cow<'a, str>);

struct AnyValue;

impl<'de> Visitor<'de> for AnyValue {
    type Value = Value<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value<'de>, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Value<'de>, E> {
        Ok(Value::Flag(flag))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value<'de>, E> {
        Ok(Value::Number(number))
    }

    #[expect(clippy::cast_precision_loss, reason = "no count is negative")]
    fn visit_i64<E>(self, number: i64) -> Result<Value<'de>, E> {
        Ok(u64::try_from(number).map_or(Value::Float(number as f64), Value::Number))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Value<'de>, E> {
        Ok(Value::Float(number))
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Value<'de>, E> {
        Ok(Value::Text(Cow::Borrowed(text)))
    }

    fn visit_str<E>(self, text: &str) -> Result<Value<'de>, E> {
        Ok(Value::Text(Cow::Owned(text.to_owned())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Value<'de>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(items)).map(Value::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value<'de>, A::Error> {
        let mut fields = Fields::default();
        let mut next = entries.next_key()?;
        while let Some(Text(name)) = next {
            let mut value = entries.next_value()?;
            // Some tools turn a text of digits, such as the name of member 1, into a number.
            if let Value::Number(number) = value
                && (matches!(&*name, "stringValue" | "spanId" | "spanID" | "parentSpanId")
                    || (name == "value" && fields.text("type") == Some("string")))
            {
                value = Value::Text(number.to_string().into());
            }
            next = entries.next_key()?;
            // Unwrap OTLP's typed values: keeping the wrapper would double the allocations.
            let is_typed =
                matches!(&*name, "stringValue" | "intValue" | "boolValue" | "doubleValue");
            if is_typed && next.is_none() && fields.0.is_empty() {
                return Ok(value);
            }
            fields.0.push((name, value));
        }
        Ok(Value::Object(fields))
    }
}
