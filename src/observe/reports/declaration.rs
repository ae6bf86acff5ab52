//! The types and macros with which `reports.rs` maps a member's reports to journal lines and spans.

use std::time::Duration;

/// The names of one kind of report.
#[derive(Debug, Clone, Copy)]
pub struct Declaration {
    pub span: &'static str,
    /// The key that identifies its journal line.
    pub tag: &'static str,
    /// That key's value, if several kinds share the key.
    pub tag_value: Option<&'static str>,
    pub term_key: &'static str,
    /// The `error.type` of its span.
    pub error_type: Option<&'static str>,
    /// The types of its span's links.
    pub links: &'static [&'static str],
    pub when: &'static str, // The telemetry reference's text on when it is reported.
    /// Its own fields, and then those of each group that it includes.
    pub fields: &'static [&'static [Field]],
}

/// The names of one value of a report.
///
/// `fields!` copies the three texts from a declaration's literals and comment. So an absent text is
/// the empty string, not `None`.
#[derive(Debug)]
pub struct Field {
    /// The key in a journal line. Empty if journals lack the field.
    pub key: &'static str,
    /// The attribute of a span. Empty if spans lack the field.
    pub attribute: &'static str,
    /// The telemetry reference's text on the attribute. Empty if it is defined elsewhere.
    pub meaning: &'static str,
    pub kind: Kind,
    pub form: Form,
}

/// The way in which a journal line holds a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// `None` is omitted, and a duration is in milliseconds.
    Plain,
    /// `None` is written as null.
    OrNull,
    /// `false` and an empty list are omitted too.
    Sparse,
    /// A duration in seconds.
    Seconds,
    /// An item of an array, which is omitted if all are null.
    Item(usize),
    /// As `OrNull`, in an object under the report's tag.
    Nested,
}

#[derive(Debug, Clone, Copy)]
pub enum Kind {
    Flag,
    Count,
    Signed,
    Duration,
    Text,
}

#[derive(Debug, PartialEq)]
pub enum Value {
    Flag(bool),
    Count(u64),
    Signed(i32),
    Duration(Duration),
    Text(String),
}

pub type Values = Vec<(&'static Field, Option<Value>)>;

/// A journal line or a span to read a report from. `is` tells whether it records that kind.
pub trait Source {
    fn is(&self, report: &Declaration) -> bool;
    fn value(&self, report: &Declaration, field: &Field) -> Option<Value>;
}

/// A Rust type that a field can have.
pub(super) trait FieldType: Sized {
    const KIND: Kind;

    fn to_value(&self) -> Option<Value>;

    /// Returns `None` if a value is required, and missing.
    fn from_value(value: Option<Value>) -> Option<Self>;
}

pub(super) const fn report(
    span: &'static str,
    tag: &'static str,
    term_key: &'static str,
) -> Declaration {
    Declaration {
        span,
        tag,
        tag_value: None,
        term_key,
        error_type: None,
        links: &[],
        when: "",
        fields: &[],
    }
}

impl Declaration {
    pub(super) const fn tagged(self, value: &'static str) -> Declaration {
        Declaration { tag_value: Some(value), ..self }
    }

    pub(super) const fn error(self, error_type: &'static str) -> Declaration {
        Declaration { error_type: Some(error_type), ..self }
    }

    pub(super) const fn linked(self, links: &'static [&'static str]) -> Declaration {
        Declaration { links, ..self }
    }
}

impl Field {
    /// Converts a journal's number. It is limited, so that a damaged line overflows no sum.
    pub fn duration(&self, number: u64) -> Duration {
        match self.form {
            Form::Seconds => Duration::from_secs(number.min(1 << 32)),
            _ => Duration::from_millis(number.min(1 << 42)),
        }
    }

    pub(super) fn read<T: FieldType>(
        &self,
        report: &Declaration,
        source: &dyn Source,
    ) -> Option<T> {
        let default = (self.form == Form::Sparse).then_some(Value::Flag(false));
        T::from_value(source.value(report, self).or(default))
    }
}

macro_rules! field_types {
    ($($type:ty => $kind:ident),*) => {$(
        impl FieldType for $type {
            const KIND: Kind = Kind::$kind;

            fn to_value(&self) -> Option<Value> {
                Some(Value::$kind(self.clone()))
            }

            fn from_value(value: Option<Value>) -> Option<Self> {
                if let Value::$kind(value) = value? { Some(value) } else { None }
            }
        }
    )*};
}

field_types!(bool => Flag, u64 => Count, i32 => Signed, Duration => Duration, String => Text);

impl<T: FieldType> FieldType for Option<T> {
    const KIND: Kind = T::KIND;

    fn to_value(&self) -> Option<Value> {
        self.as_ref()?.to_value()
    }

    fn from_value(value: Option<Value>) -> Option<Self> {
        Some(T::from_value(value))
    }
}

/// Words, separated by spaces.
impl FieldType for Vec<String> {
    const KIND: Kind = Kind::Text;

    fn to_value(&self) -> Option<Value> {
        Some(Value::Text(self.join(" ")))
    }

    fn from_value(value: Option<Value>) -> Option<Self> {
        let text = String::from_value(value).unwrap_or_default();
        Some(text.split_whitespace().map(str::to_owned).collect())
    }
}

/// Defines structs that can list their values, and can be read from a `Source`.
///
/// Each field has a name and a type, and then its journal key, its span attribute and its [`Form`].
/// For example, `interval: Option<Duration> = "interval_s" "raft.alive.interval" Seconds;` defines
/// the field `interval`. A journal line holds it in seconds, under the key `interval_s`. A span
/// holds it in the attribute `raft.alive.interval`. A doc comment above the field becomes its
/// `meaning`.
///
/// After the fields, `..progress: Progress;` includes those of the struct `Progress`.
macro_rules! fields {
    ($($(#[$meta:meta])* $name:ident {
        $($(#[doc = $meaning:literal])* $field:ident: $type:ty = $key:literal $attribute:literal $form:expr;)*
        $(..$group:ident: $group_type:ident;)*
    })*) => {$(
        $(#[$meta])*
        #[derive(Debug, Clone)]
        pub struct $name {
            $(pub $field: $type,)*
            $(pub $group: $group_type,)*
        }

        #[allow(unused_mut, unused_variables, reason = "a report may have no fields")]
        impl $name {
            const FIELDS: &[&[Field]] = &[
                &[$(Field {
                    key: $key,
                    attribute: $attribute,
                    meaning: concat!($($meaning),*).trim_ascii(),
                    kind: <$type>::KIND,
                    form: $form,
                }),*],
                $($group_type::FIELDS[0]),*
            ];

            fn values(&self) -> Values {
                let own = Self::FIELDS[0].iter().zip([$(self.$field.to_value()),*]);
                own$(.chain(self.$group.values()))*.collect()
            }

            fn read(report: &Declaration, source: &dyn Source) -> Option<$name> {
                let mut fields = Self::FIELDS[0].iter();
                Some($name {
                    $($field: fields.next()?.read(report, source)?,)*
                    $($group: $group_type::read(report, source)?,)*
                })
            }
        }
    )*};
}

/// Defines a struct for each report, and the enum `Report` of them all.
///
/// For example, `Alive = report("raft.alive", "alive", TERM) => { ... }` defines the struct
/// `Alive`. Its span is `raft.alive`. Its journal line has the key `alive`, and holds the term
/// under the key `TERM`. The braces hold the fields, in the syntax of `fields!`.
macro_rules! reports {
    ($($(#[doc = $when:literal])* $name:ident = $declaration:expr => $fields:tt)*) => {
        fields! { $($name $fields)* }

        $(impl $name {
            pub const DECLARATION: &Declaration = &Declaration {
                when: concat!($($when),*).trim_ascii(),
                fields: Self::FIELDS,
                ..$declaration
            };
        })*

        $(impl From<$name> for Report {
            fn from(report: $name) -> Report {
                Report::$name(report)
            }
        })*

        /// The content of a report.
        #[derive(Debug, Clone)]
        pub enum Report { $($name($name),)* }

        impl Report {
            pub const ALL: &[&Declaration] = &[$($name::DECLARATION),*];

            pub fn declaration(&self) -> &'static Declaration {
                match self { $(Report::$name(_) => $name::DECLARATION,)* }
            }

            pub fn values(&self) -> Values {
                match self { $(Report::$name(report) => report.values(),)* }
            }

            /// Returns `None` if the kind is unknown, or a required field is missing.
            pub fn read(source: &dyn Source) -> Option<Report> {
                $(if source.is($name::DECLARATION) {
                    return $name::read($name::DECLARATION, source).map(Report::$name);
                })*
                None
            }
        }
    };
}

pub(super) use {fields, reports};
