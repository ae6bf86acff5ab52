//! Command-line options of the harness and of its child processes.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use hustings::config::Timing;

/// Arguments that may be given without a value.
const FLAGS: &[&str] = &[
    "--script",
    "--partial",
    "--strangers",
    "--tls",
    "--operator",
    "--join",
    "--strict",
    "--keep",
    "--required",
    "--help",
];

/// Parsed options by name. A flag has the value `yes`.
#[derive(Debug, Default)]
pub struct Options(BTreeMap<String, String>);

impl Options {
    /// Parses arguments, accepting only the options in `known`.
    ///
    /// # Errors
    /// An option is unknown or lacks its value.
    pub fn parse(
        arguments: impl IntoIterator<Item = String>,
        known: &[&str],
    ) -> Result<Options, String> {
        let mut options = Options::default();
        let mut arguments = arguments.into_iter();
        while let Some(name) = arguments.next() {
            if !known.contains(&name.as_str()) {
                return Err(format!("{name} is not known"));
            }
            let value = match FLAGS.contains(&name.as_str()) {
                true => "yes".to_owned(),
                false => arguments.next().ok_or(format!("{name} needs a value"))?,
            };
            options.0.insert(name, value);
        }
        Ok(options)
    }

    /// Whether a flag, or a value, was given.
    pub fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Returns the value of a required option.
    ///
    /// # Errors
    /// The option is missing or invalid.
    pub fn get<T: FromStr>(&self, name: &str) -> Result<T, String> {
        let value = self.0.get(name).ok_or(format!("{name} is missing"))?;
        value.parse().map_err(|_| format!("{name} {value}: that cannot be read"))
    }

    /// Returns the value of an option, or `otherwise` if it is absent.
    ///
    /// # Errors
    /// The value is invalid.
    pub fn or<T: FromStr>(&self, name: &str, otherwise: T) -> Result<T, String> {
        if self.has(name) { self.get(name) } else { Ok(otherwise) }
    }
}

impl Options {
    /// The members' timing: that of `--heartbeat`, in milliseconds, or the default.
    ///
    /// # Errors
    /// The value is not a number.
    pub fn timing(&self) -> Result<Timing, String> {
        if !self.has("--heartbeat") {
            return Ok(Timing::default());
        }
        Ok(Timing::of(Duration::from_millis(self.get("--heartbeat")?)))
    }
}

/// Reads `a=10.97.0.1:7300,b=10.97.0.2:7300`.
pub fn peers(text: &str) -> Vec<(String, String)> {
    let pairs = text.split(',').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, address)| (name.to_owned(), address.to_owned())).collect()
}
