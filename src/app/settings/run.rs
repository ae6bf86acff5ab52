//! The settings that say when and where `hustings run` runs its command.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value as Json, json};

use super::value::{Field, Value, one_of, quoted};

/// The keys that only `hustings run` acts on. An embedded member warns of them.
pub(super) const RUN_KEYS: [&str; 11] = [
    "restart",
    "schedule",
    "attempts",
    "retry_for",
    "timeout",
    "standby",
    "socket",
    "socket_mode",
    "stop_signal",
    "stop_target",
    "kill_holder",
];

/// The values of the keys with these names, for the `hustings` program. Not part of the API.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the table in `keys.rs` describes each")]
pub struct RunSettings {
    pub restart: Option<String>,
    pub schedule: Option<String>,
    pub attempts: Option<u32>,
    pub retry_for: Option<Duration>,
    pub timeout: Option<Duration>,
    pub standby: bool,
    pub socket: Option<PathBuf>,
    pub socket_mode: Option<u32>,
}

/// Reads the restart policy: `on-failure` or `always`.
pub(super) fn restart(value: &Value) -> Result<Option<String>, String> {
    one_of(value, &["on-failure", "always"], "")
}

/// Reads the text of a schedule, or `None` for `off`, with which a flag overrides a file.
pub(super) fn schedule_or_off(value: &Value) -> Result<Option<String>, String> {
    let text = String::read(value)?;
    // Unlike elsewhere, 0 is not `off`: a mistyped period must not start the command at once.
    if text.eq_ignore_ascii_case("off") {
        return Ok(None);
    }
    Ok(Some(text))
}

/// The permissions of a socket, written in octal as for `chmod`.
pub(super) struct SocketMode(pub(super) Option<u32>);

impl Field for SocketMode {
    fn read(value: &Value) -> Result<Self, String> {
        const OWNER_WRITE: u32 = 0o200;

        let text = String::read(value)?;
        match u32::from_str_radix(&text, 8) {
            Ok(mode) if mode <= 0o777 && mode & OWNER_WRITE != 0 => Ok(SocketMode(Some(mode))),
            _ => Err(format!("{} is not an octal mode that lets the owner write", quoted(&text))),
        }
    }

    fn write(&self) -> Option<Json> {
        self.0.map(|mode| json!(format!("{mode:o}")))
    }
}

/// A setting whose default depends on others, so that `false` differs from no value.
pub(super) struct Switch(pub(super) Option<bool>);

impl Field for Switch {
    fn read(value: &Value) -> Result<Self, String> {
        Field::read(value).map(Switch)
    }

    fn write(&self) -> Option<Json> {
        self.0.map(Json::Bool)
    }
}
