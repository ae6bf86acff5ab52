//! Reads settings from the `HUSTINGS_*` environment variables.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

use super::{Key, Settings, SettingsError, Source};

const PREFIX: &str = "HUSTINGS_";

/// The variables that `hustings run` sets for its child, besides `NODE` and `CLUSTER`.
const RUN_VARIABLES: &[&str] = &["ALIVE_FILE", "ATTEMPT", "DUE", "FENCE", "SOCKET", "TERM"];

impl Settings {
    /// Reads the variables `HUSTINGS_*`, as [`Settings::with_env`] does.
    ///
    /// # Errors
    /// A variable nearly names a setting, or has a wrong value.
    pub fn from_env() -> Result<Settings, SettingsError> {
        Settings::default().with_env()
    }

    /// Overrides these settings with the variables `HUSTINGS_*`: `HUSTINGS_DRAIN_LIMIT` sets
    /// `drain_limit`, and `HUSTINGS_TIMING_PROMISE` sets `timing.promise`.
    ///
    /// White space and quotes around a value are removed, and an empty value counts as unset.
    /// Variables that Kubernetes sets for a Service, such as `HUSTINGS_PORT=tcp://...`, are ignored.
    /// In a child of `hustings run`, `HUSTINGS_CLUSTER` and `HUSTINGS_NODE` only fill in unset
    /// settings. `HUSTINGS_SOCKET` is for the clients of `hustings run`, and does not set `socket`.
    ///
    /// A variable that resembles no setting, such as `HUSTINGS_VERSION`, is ignored too.
    /// [`Settings::builder`] warns of it: in the log, or on stderr if there is no subscriber.
    ///
    /// # Errors
    /// A variable nearly names a setting, or has a wrong value.
    pub fn with_env(self) -> Result<Settings, SettingsError> {
        self.with_variables(std::env::vars_os())
    }

    /// Like [`Settings::with_env`], but reads these name-value pairs instead of the environment.
    ///
    /// # Errors
    /// A variable nearly names a setting, or has a wrong value.
    pub fn with_variables(
        mut self,
        variables: impl IntoIterator<Item = (impl Into<OsString>, impl Into<OsString>)>,
    ) -> Result<Settings, SettingsError> {
        let ours = variables.into_iter().filter_map(|(name, value)| {
            Some((name.into().to_string_lossy().strip_prefix(PREFIX)?.to_owned(), value.into()))
        });
        let mut ours: BTreeMap<String, OsString> = ours.collect();
        ours.retain(|_, value| !trim_and_unquote(&value.to_string_lossy()).is_empty());

        // A child of `hustings run` inherits CLUSTER and NODE, which must not override its settings.
        let is_child = ours.contains_key("FENCE") || ours.contains_key("SOCKET");
        let mut set_by = BTreeMap::new();
        for (name, value) in &ours {
            let is_overruled = match name.as_str() {
                "CLUSTER" => is_child && self.cluster.is_some(),
                "NODE" => ours.contains_key("ID") || (is_child && self.id.is_some()),
                _ => false,
            };
            if is_overruled
                || RUN_VARIABLES.contains(&name.as_str())
                || is_service_link(name, value)
            {
                continue;
            }
            let source = Source::Variable(format!("{PREFIX}{name}"));
            if name == "LEAD" {
                let problem =
                    "this lets a Python or Node client run without a member; unset it here";
                return Err(SettingsError::new("lead", source, problem));
            }

            let spelled = name.to_ascii_lowercase().replace("__", "_");
            let Some(key) = Key::named(&spelled) else {
                if Key::is_near_miss(&spelled) {
                    return Err(SettingsError::unknown(&spelled, &source));
                }
                self.origins.foreign_variables.insert(format!("{PREFIX}{name}"));
                continue;
            };

            let invalid = |problem| SettingsError::new(key.name, source.clone(), problem);
            if let Some(first) = set_by.insert(key.name, name) {
                return Err(invalid(format!("{PREFIX}{first} sets it too; remove one")));
            }
            let text = value.to_str();
            let text = text
                .ok_or_else(|| invalid(format!("{value:?} is not UTF-8")).suggest(key.example))?;
            self.set(key.name, trim_and_unquote(text), source)?;
        }
        Ok(self)
    }

    /// Warns of each variable that was ignored. Its value may be a secret, and is not shown.
    pub(super) fn warn_of_foreign_variables(&self) {
        for name in &self.origins.foreign_variables {
            let warning = format!(
                "the variable {} is not a setting of this release, and is ignored. If it is meant as one, \
                 look up its name in docs/configuration.md",
                name.escape_debug()
            );
            crate::host::logging::warn_at_start(&warning);
        }
    }
}

/// `docker run --env-file` leaves quotes and a carriage return in a value.
fn trim_and_unquote(text: &str) -> &str {
    let text = text.trim();
    let unquoted = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    unquoted('"').or_else(|| unquoted('\'')).unwrap_or(text).trim()
}

/// Whether Kubernetes set this variable for a Service called `hustings` or `hustings-*`.
fn is_service_link(name: &str, value: &OsStr) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let is_link = |pair: &[&str]| match pair {
        ["SERVICE", "HOST" | "PORT"] => true,
        ["PORT", number] => number.parse::<u16>().is_ok(),
        _ => false,
    };
    let is_url = value.to_string_lossy().contains("://");
    (words.last() == Some(&"PORT") && is_url) || words.windows(2).any(is_link)
}
