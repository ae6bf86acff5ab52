//! Converts the value of one settings key to its field's type, and back to JSON. Flags and
//! environment variables are text, so every type also parses from text.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Value as Json, json};

use crate::host::secrets::without_passwords;
use crate::member::elector::StartWhen;
use crate::raft::types::passwords::address_without_password;

/// The longest accepted duration. A longer one is most likely a wrong unit: `5M` is five months.
const DURATION_MAX: Duration = Duration::from_hours(7 * 24);

/// A value of any format. Integers and booleans are kept as text.
#[derive(Debug)]
pub(super) enum Value {
    Null,
    Text(String),
    Fraction(f64),
    List(Vec<Value>),
    Table(Vec<(String, Value)>),
}

/// The type of a field of the settings.
pub(super) trait Field: Sized {
    /// Parses a value. The error says what is wrong with it.
    fn read(value: &Value) -> Result<Self, String>;

    /// Returns the value as JSON, or `None` if it is unset.
    fn write(&self) -> Option<Json>;
}

/// A duration, or zero for `off`.
pub(super) struct OrOff(pub(super) Option<Duration>);

impl Value {
    /// Whether any text in the value satisfies `test`.
    pub(super) fn has_text(&self, test: fn(&str) -> bool) -> bool {
        match self {
            Value::Text(text) => test(text),
            Value::List(items) => items.iter().any(|item| item.has_text(test)),
            Value::Table(entries) => entries.iter().any(|(_, value)| value.has_text(test)),
            Value::Null | Value::Fraction(_) => false,
        }
    }

    pub(super) fn text(&self) -> Result<&str, String> {
        match self {
            Value::Text(text) if !text.trim().is_empty() => Ok(text.trim()),
            Value::Text(_) | Value::Null => Err("the value is empty".to_owned()),
            Value::Fraction(number) => Err(format!("the number {number:?} is not valid here")),
            Value::List(_) => Err("expected one value, found a list".to_owned()),
            Value::Table(_) => Err("expected one value, found a table".to_owned()),
        }
    }
}

/// Quotes a user's text for an error: masked, escaped, and cut if it is long.
pub(super) fn quoted(text: &str) -> String {
    let text = without_passwords(&address_without_password(text));
    match text.char_indices().nth(200) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}

/// Finds the syntax of a shell or a template in a value. Docker and systemd pass the comments of an
/// environment file on as part of the value.
pub(super) fn unexpanded_syntax(text: &str) -> Option<String> {
    let is_variable =
        |rest: &str| rest.starts_with(|c: char| c.is_alphabetic() || "_{(".contains(c));
    let problem = if text.split_whitespace().any(|word| word.starts_with('#')) {
        "contains a comment, which belongs on a line of its own"
    } else if text.split('$').skip(1).any(is_variable) || text.contains("{{") {
        "contains a variable that was not expanded"
    } else {
        return None;
    };
    Some(format!("{} {problem}", quoted(text)))
}

/// Finds a specifier such as `%S`, which systemd expands in a unit but not in an environment file.
pub(super) fn unexpanded_specifier(text: &str) -> Option<String> {
    text.split(['/', '.'])
        .any(|part| matches!(part.as_bytes(), [.., b'%', c] if c.is_ascii_alphabetic()))
        .then(|| format!("{} contains a % specifier that was not expanded", quoted(text)))
}

/// Formats a duration in the syntax of the settings: `1m30s`.
pub(super) fn format_duration(duration: Duration) -> String {
    humantime::format_duration(duration).to_string().replace(' ', "")
}

impl<T: Field> Field for Option<T> {
    fn read(value: &Value) -> Result<Self, String> {
        T::read(value).map(Some)
    }

    fn write(&self) -> Option<Json> {
        self.as_ref()?.write()
    }
}

impl Field for String {
    fn read(value: &Value) -> Result<Self, String> {
        value.text().map(str::to_owned)
    }

    fn write(&self) -> Option<Json> {
        Some(json!(self))
    }
}

impl Field for PathBuf {
    fn read(value: &Value) -> Result<Self, String> {
        match value.text()? {
            text if text == "~" || text.starts_with("~/") => {
                Err(format!("the ~ in {} is not expanded", quoted(text)))
            }
            text if text.contains(char::is_control) => {
                Err(format!("{} contains a control character", quoted(text)))
            }
            // A path that exists may hold a member's data, so it only draws a warning.
            text => match unexpanded_syntax(text).filter(|_| !Path::new(text).exists()) {
                Some(problem) => Err(problem),
                None => Ok(text.into()),
            },
        }
    }

    fn write(&self) -> Option<Json> {
        Some(json!(self.to_string_lossy()))
    }
}

impl Field for bool {
    fn read(value: &Value) -> Result<Self, String> {
        let text = value.text()?;
        match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Ok(true),
            "false" | "no" | "off" | "0" => Ok(false),
            _ => Err(format!("{} is neither true nor false", quoted(text))),
        }
    }

    fn write(&self) -> Option<Json> {
        self.then_some(json!(true))
    }
}

macro_rules! integers {
    ($($integer:ty)*) => {$(
        impl Field for $integer {
            fn read(value: &Value) -> Result<Self, String> {
                let (text, max) = (value.text()?, Self::MAX);
                text.parse().map_err(|_| match u64::try_from(max) {
                    Ok(u64::MAX) => format!("{} is not an unsigned 64-bit integer", quoted(text)),
                    _ => format!("{} is not an integer from 0 to {max}", quoted(text)),
                })
            }

            fn write(&self) -> Option<Json> {
                Some(json!(self))
            }
        }
    )*};
}

integers!(u8 u16 u32 u64 usize);

impl Field for Duration {
    fn read(value: &Value) -> Result<Self, String> {
        if let Value::Fraction(number) = value {
            return Err(format!("{number} has no unit such as ms, s or m"));
        }
        let text = value.text()?;
        match humantime::parse_duration(text) {
            Ok(duration) if duration <= DURATION_MAX => Ok(duration),
            Ok(_) => Err(format!("{} is longer than 7 days", quoted(text))),
            Err(_) if text.parse::<f64>().is_ok_and(|number| number > 0.0) => {
                Err(format!("{} has no unit such as ms, s or m", quoted(text)))
            }
            Err(_) => Err(format!("{} is not a duration such as 500ms or 1m30s", quoted(text))),
        }
    }

    fn write(&self) -> Option<Json> {
        Some(json!(format_duration(*self)))
    }
}

impl Field for OrOff {
    fn read(value: &Value) -> Result<Self, String> {
        // YAML reads `off` as false.
        match bool::read(value) {
            Ok(false) => Ok(OrOff(Some(Duration::ZERO))),
            _ => Field::read(value).map(OrOff),
        }
    }

    fn write(&self) -> Option<Json> {
        if self.0?.is_zero() { Some(json!("off")) } else { self.0.write() }
    }
}

/// A number of bytes, or zero for `off`.
pub(super) struct BytesOrOff(pub(super) Option<u64>);

impl Field for BytesOrOff {
    fn read(value: &Value) -> Result<Self, String> {
        match bool::read(value) {
            Ok(false) => Ok(BytesOrOff(Some(0))),
            _ => Field::read(value).map(BytesOrOff),
        }
    }

    fn write(&self) -> Option<Json> {
        if self.0? == 0 { Some(json!("off")) } else { self.0.write() }
    }
}

/// Reads the name of a signal, and returns it without `SIG`.
pub(super) fn stop_signal(value: &Value) -> Result<Option<String>, String> {
    const NAMES: &[&str] = &["TERM", "INT", "QUIT", "HUP", "USR1", "USR2", "WINCH"];
    one_of(value, NAMES, "SIG")
}

/// Reads the processes that get the stop signal: `group` or `command`.
pub(super) fn stop_target(value: &Value) -> Result<Option<String>, String> {
    one_of(value, &["group", "command"], "")
}

/// One of `names`, written in any case, with or without `prefix`.
pub(super) fn one_of(
    value: &Value,
    names: &[&str],
    prefix: &str,
) -> Result<Option<String>, String> {
    let Some(text) = Option::<String>::read(value)? else { return Ok(None) };
    let is_meant = |name: &&&str| {
        text.eq_ignore_ascii_case(name) || text.eq_ignore_ascii_case(&format!("{prefix}{name}"))
    };
    match names.iter().find(is_meant) {
        Some(name) => Ok(Some((*name).to_owned())),
        None => Err(format!("{} is not one of {}", quoted(&text), names.join(", "))),
    }
}

impl Field for StartWhen {
    fn read(value: &Value) -> Result<Self, String> {
        let text = value.text()?;
        match text.to_ascii_lowercase().as_str() {
            "exclusive" => Ok(StartWhen::Exclusive),
            "elected" => Ok(StartWhen::Elected),
            _ => Err(format!("{} is neither exclusive nor elected", quoted(text))),
        }
    }

    fn write(&self) -> Option<Json> {
        Some(json!(match self {
            StartWhen::Exclusive => "exclusive",
            StartWhen::Elected => "elected",
        }))
    }
}

/// A list, or a text whose items are separated by commas or white space.
impl Field for Vec<String> {
    fn read(value: &Value) -> Result<Self, String> {
        let texts = match value {
            Value::List(items) => items.iter().map(Value::text).collect::<Result<_, _>>()?,
            Value::Table(_) => return Err("expected a list, found a table".to_owned()),
            _ => vec![value.text()?],
        };
        let separates = |c: char| c == ',' || c.is_whitespace();
        let items = texts.into_iter().flat_map(|text| text.split(separates));
        Ok(items.filter(|item| !item.is_empty()).map(str::to_owned).collect())
    }

    fn write(&self) -> Option<Json> {
        (!self.is_empty()).then(|| json!(self))
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(AnyValue)
    }
}

struct AnyValue;

macro_rules! as_text {
    ($($visit:ident $type:ty),*) => {$(
        fn $visit<E>(self, value: $type) -> Result<Value, E> {
            Ok(Value::Text(value.to_string()))
        }
    )*};
}

impl<'de> Visitor<'de> for AnyValue {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the value of a setting")
    }

    as_text!(visit_bool bool, visit_i64 i64, visit_u64 u64, visit_i128 i128, visit_u128 u128, visit_str &str);

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(Value::Fraction(value))
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        Value::deserialize(deserializer)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let items = std::iter::from_fn(|| list.next_element().transpose());
        items.collect::<Result<_, _>>().map(Value::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut table: A) -> Result<Value, A::Error> {
        let entries = std::iter::from_fn(|| table.next_entry().transpose());
        entries.collect::<Result<_, _>>().map(Value::Table)
    }
}
