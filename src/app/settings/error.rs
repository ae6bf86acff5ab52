//! The error for a wrong setting: its key, its source and a value that works.

use std::fmt;
use std::path::PathBuf;

use super::Key;
use super::keys::ARGUMENTS;
use crate::host::secrets::without_passwords;

/// The origin of a setting's value, such as a file, variable or flag, for error messages.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Source {
    /// The setting is not set.
    Unset,
    /// The application assigned the field.
    Code,
    /// The value was deserialized. [`Settings::in_file`](super::Settings::in_file) names the file.
    Configuration,
    /// A configuration file.
    File {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: Option<usize>,
    },
    /// The environment variable of this name.
    Variable(String),
    /// The command-line flag of this name, including its dashes.
    Flag(String),
}

/// A setting is wrong or missing. Nothing was started or written.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SettingsError {
    key: String,
    origin: Source,
    /// The problem and its remedy.
    text: String,
    /// The code under which a member records that it could not start.
    pub(super) reason: &'static str,
}

impl SettingsError {
    /// The key that is wrong or missing.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns where the wrong value came from, such as a file, an environment variable or a flag.
    #[must_use]
    pub fn origin(&self) -> &Source {
        &self.origin
    }

    pub(super) fn new(key: &str, origin: Source, text: impl AsRef<str>) -> SettingsError {
        let reason = if key == "tls" { "certificate" } else { "settings" };
        let text = without_passwords(text.as_ref());
        SettingsError { key: key.to_owned(), origin, text, reason }
    }

    pub(super) fn unknown(name: &str, origin: &Source) -> SettingsError {
        let text = match Key::nearest(name) {
            _ if ARGUMENTS.contains(&name) => {
                "unknown setting; remove it. `hustings run` takes its file and its command only as \
                 arguments: --config FILE -- COMMAND"
                    .to_owned()
            }
            Some(key) if is_boolean(key.example) => {
                let (name, meaning) = (origin.name_of(key), key.meaning);
                format!("unknown setting; did you mean {name}? If true, it means: {meaning}")
            }
            Some(key) => {
                let (name, example) = (origin.name_of(key), origin.setting(key, key.example));
                format!("unknown setting; did you mean {name}? For example: {example}")
            }
            None => {
                let names: Vec<_> = Key::all().iter().map(|key| origin.name_of(key)).collect();
                format!("unknown setting; remove it, or use one of {}", names.join(", "))
            }
        };
        let name: String = without_passwords(name).chars().take(100).collect();
        SettingsError::new(&name, origin.clone(), text)
    }

    /// Appends `value` as an example of a valid value.
    pub(super) fn suggest(mut self, value: &str) -> SettingsError {
        // The value has a comment, as in `false # why`. An example could contradict the value.
        if matches!(self.origin, Source::Variable(_)) && self.text.contains('#') {
            self.text += ". Remove the # and the text after it";
            return self;
        }
        if is_boolean(value) {
            self.text += ". Set it to true or false";
            return self;
        }
        let key = self.key.clone();
        self.advise("Try", &key, value)
    }

    /// Adds a setting of another key as a second remedy.
    pub(super) fn or_set(self, purpose: &str, key: &str, value: &str) -> SettingsError {
        self.advise(&format!("Or, {purpose}, set"), key, value)
    }

    /// Appends `remedy`, followed by a setting in the syntax of this error's source.
    pub(super) fn advise(mut self, remedy: &str, key: &str, value: &str) -> SettingsError {
        if let Some(key) = Key::named(key) {
            let setting = self.origin.setting(key, &without_passwords(value));
            self.text += &format!(". {remedy} {setting}");
        }
        self
    }

    pub(super) fn without_source(&self) -> String {
        printable(&format!("{}: {}", self.key, self.text))
    }
}

impl Source {
    fn name_of(&self, key: &Key) -> String {
        match self {
            Source::Variable(_) => key.variable(),
            Source::Flag(_) => key.flag(),
            _ => key.name.to_owned(),
        }
    }

    /// Formats `key = value` in the syntax of this source.
    fn setting(&self, key: &Key, value: &str) -> String {
        let in_file = match value {
            _ if key.is_list() => format!("{} = {:?}", key.name, Vec::from_iter(value.split(','))),
            _ if value == "true" || value.parse::<u64>().is_ok() => {
                format!("{} = {value}", key.name)
            }
            _ => format!("{} = {value:?}", key.name),
        };
        match self {
            Source::Variable(_) => format!("{}={value}", key.variable()),
            Source::Flag(_) if value == "true" => key.flag(),
            Source::Flag(_) => format!("{} {value}", key.flag()),
            Source::Unset => format!("{in_file} ({}, {})", key.flag(), key.variable()),
            _ => in_file,
        }
    }
}

/// A mistyped boolean setting gets no example, which could be the opposite of what the user meant.
fn is_boolean(example: &str) -> bool {
    example == "true"
}

/// Escapes control characters, which a terminal would obey.
fn printable(text: &str) -> String {
    let shown = |c: char| if c.is_control() { c.escape_debug().collect() } else { c.to_string() };
    text.chars().map(shown).collect()
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Unset => f.write_str("not set"),
            Source::Code => f.write_str("set in code"),
            Source::Configuration => f.write_str("in the configuration"),
            Source::File { path, line: Some(line) } => write!(f, "{}:{line}", path.display()),
            Source::File { path, line: None } => write!(f, "{}", path.display()),
            Source::Variable(name) => write!(f, "variable {name}"),
            Source::Flag(name) => write!(f, "flag {name}"),
        }
    }
}

impl fmt::Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&printable(&format!("{} ({}): {}", self.key, self.origin, self.text)))
    }
}

/// A `main` that returns an error prints its `Debug`.
impl fmt::Debug for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for SettingsError {}
