//! Reads environment variables, and collects notes on invalid values.

use std::fmt::Display;

use crate::host::secrets::without_passwords;

/// A setting that makes exporting impossible, and has no fallback.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct InvalidSetting {
    /// The variable, or `endpoint` for an argument.
    pub(in super::super) name: String,
    pub(in super::super) value: String,
    pub(in super::super) reason: String,
}

/// A source of variables, and the notes collected while reading them.
pub(in super::super) struct Environment<'a> {
    variable: &'a dyn Fn(&str) -> Option<String>,
    notes: Vec<String>,
}

impl<'a> Environment<'a> {
    pub(super) fn new(variable: &'a dyn Fn(&str) -> Option<String>) -> Environment<'a> {
        Environment { variable, notes: Vec::new() }
    }

    /// Returns the trimmed value. An empty variable counts as unset.
    pub(super) fn get(&self, name: &str) -> Option<String> {
        (self.variable)(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// Returns the name and value of the variable for `signal` (`TRACES` or `METRICS`), or else of
    /// the general one.
    pub(super) fn of_signal(&self, signal: &str, suffix: &str) -> Option<(String, String)> {
        let names = [
            format!("OTEL_EXPORTER_OTLP_{signal}_{suffix}"),
            format!("OTEL_EXPORTER_OTLP_{suffix}"),
        ];
        names.into_iter().find_map(|name| self.get(&name).map(|value| (name, value)))
    }

    /// Adds a warning for the user, once: a general variable is read for both traces and metrics.
    pub(super) fn note(&mut self, note: impl AsRef<str>) {
        let note = without_passwords(note.as_ref());
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    /// Parses a number. An invalid value gives `None`, and a note that `default` is used.
    pub(super) fn number(
        &mut self,
        name: &str,
        expected: &str,
        default: impl Display,
    ) -> Option<u64> {
        let value = self.get(name)?;
        let number = value.parse().ok();
        if number.is_none() {
            self.note(format!("{name}={value} is not {expected}: {default} is used"));
        }
        number
    }

    /// Like [`number`](Self::number), but 0 is invalid too.
    pub(super) fn positive(
        &mut self,
        name: &str,
        expected: &str,
        default: impl Display,
    ) -> Option<u64> {
        let number = self.number(name, expected, &default)?;
        if number == 0 {
            self.note(format!("{name}=0 must be at least 1: {default} is used"));
        }
        (number > 0).then_some(number)
    }

    /// Parses a boolean. The specification reads every value but `true` as false.
    pub(super) fn boolean(&mut self, name: &str) -> Option<bool> {
        let value = self.get(name)?;
        Some(value.to_ascii_lowercase().parse().unwrap_or_else(|_| {
            self.note(format!("{name}={value} is neither true nor false: false is used"));
            false
        }))
    }

    pub(super) fn into_notes(self) -> Vec<String> {
        self.notes
    }
}
