//! Derives the timeouts from `tolerate_pauses`, `heartbeat` and `timing`. If the keys contradict
//! each other, the error names one of them and suggests a value that works.

use std::time::Duration;

use super::value::format_duration;
use super::{Key, Settings, SettingsError, Source, TOLERATE_PAUSES, TimingSettings};
use crate::host::logging::warn_at_start;
use crate::raft::config::{ConfigError, Timing};

/// The keys that determine the lease length. Setting one turns off the default tolerance.
const LEASE_KEYS: [&str; 5] = [
    "heartbeat",
    "fastest_heartbeat",
    "timing.election_timeout_min",
    "timing.election_timeout_max",
    "timing.promise",
];

/// The values that an error tries after the key's example, to suggest a valid one.
const CANDIDATES: &str = "10ms 20ms 50ms 100ms 200ms 500ms 1s 2s 3s 5s 10s 30s 1m 5m 30m off";

impl Settings {
    /// The tolerance in effect: the configured one, or else the default. Zero turns it off.
    pub(super) fn tolerance(&self) -> Option<Duration> {
        // The lease of a sole voter never lapses, and a long timeout would only delay its start.
        let has_default = !self.single && !LEASE_KEYS.iter().any(|key| self.has(key));
        let pause = self.tolerate_pauses.or(has_default.then_some(TOLERATE_PAUSES));
        pause.filter(|pause| !pause.is_zero())
    }

    /// Warns if a key has turned the default tolerance off, and only shorter pauses are survived.
    pub(super) fn warn_of_lost_tolerance(&self) {
        let Some(key) = LEASE_KEYS.into_iter().find(|key| self.has(key)) else { return };
        let is_short = self.derived_timing().is_ok_and(|it| it.tolerated_pause() < TOLERATE_PAUSES);

        if is_short && self.tolerate_pauses.is_none() && !self.single {
            warn_at_start(&format!(
                "{} turns the default tolerance off, so a pause of under 2 s can stop the work. Remove it, or set \
                 tolerate_pauses to off to accept this",
                self.cite(key)
            ));
        }
    }

    /// Validates the timing keys, and returns the timing for the `ElectorBuilder`. With `None`, the
    /// builder derives it from the tolerance, or uses the fast timing with adaptive heartbeats.
    pub(super) fn given_timing(&self) -> Result<Option<Timing>, SettingsError> {
        let timing = self.derived_timing().map_err(|error| self.timing_error(&error))?;
        let is_given = self.heartbeat.is_some() || self.timing != TimingSettings::default();
        Ok((is_given || (self.single && self.tolerance().is_none())).then_some(timing))
    }

    /// Builds and checks a timing from `heartbeat` or the tolerance, overridden by `timing.*` keys.
    fn derived_timing(&self) -> Result<Timing, ConfigError> {
        let base = match (self.heartbeat, self.tolerance()) {
            (Some(heartbeat), _) => Timing::of(heartbeat),
            (None, Some(pause)) => Timing::tolerating(pause)?,
            (None, None) => Timing::default(),
        };
        let timing = self.timing.applied_to(&base);
        timing.validate()?;
        if let Some(pause) = self.tolerance() {
            timing.check_tolerance(pause, self.fastest_heartbeat)?;
        }
        self.fastest_heartbeat.map_or(Ok(()), |fastest| timing.check_fastest(fastest))?;
        Ok(timing)
    }

    /// Blames the first key that was set and for which another value works.
    fn timing_error(&self, error: &ConfigError) -> SettingsError {
        let (suspect, problem) = diagnosis(error);
        let is_timing = |name: &str| {
            name.starts_with("timing.") || name == "tolerate_pauses" || LEASE_KEYS.contains(&name)
        };

        // The timing keys that are set, the most likely culprit first.
        let mut given: Vec<&Key> =
            Key::all().iter().filter(|key| is_timing(key.name) && self.has(key.name)).collect();
        given.sort_by_key(|key| !key.name.ends_with(suspect));
        let blame = |name: &str| {
            let others = given.iter().filter(|other| other.name != name);
            let others: Vec<String> = others.map(|other| self.cite(other.name)).collect();
            match others.is_empty() {
                true => self.error(name, problem.clone()),
                false => self.error(name, format!("{problem}; see also {}", others.join(", "))),
            }
        };

        // Look for one key and one value that make the whole timing valid.
        for key in &given {
            let works = |value: &&str| {
                let mut trial = self.clone();
                trial.set(key.name, value, Source::Code).is_ok() && trial.derived_timing().is_ok()
            };
            if let Some(value) = [key.example].into_iter().chain(CANDIDATES.split(' ')).find(works)
            {
                return blame(key.name).suggest(value);
            }
        }

        let name = given.first().map_or("heartbeat", |key| key.name);
        blame(name).advise("Remove these, and set only", "tolerate_pauses", "2s")
    }
}

impl TimingSettings {
    /// Overrides `base`. Unset timeouts are derived from the set ones, so that one key is enough.
    fn applied_to(&self, base: &Timing) -> Timing {
        let min = self.election_timeout_min.or(self.promise);
        let min = min.or(self.election_timeout_max.map(|max| max / 2));
        let promise = self.promise.or(min).unwrap_or(base.promise);
        let max = self.election_timeout_max.or(min.map(|min| min.saturating_mul(2)));
        Timing {
            heartbeat: base.heartbeat,
            election_timeout_min: min.unwrap_or(base.election_timeout_min),
            election_timeout_max: max.unwrap_or(base.election_timeout_max),
            promise,
            promise_max: self.promise_max.unwrap_or(promise),
            round_trip_max: self.round_trip_max.unwrap_or(base.round_trip_max),
            succession_slot: self.succession_slot.unwrap_or(base.succession_slot),
            drift_ppm: self.drift_ppm.unwrap_or(base.drift_ppm),
            tolerance: base.tolerance,
        }
    }
}

/// Returns the field that is most likely wrong, and the problem without the builder's remedy.
fn diagnosis(error: &ConfigError) -> (&'static str, String) {
    match error {
        ConfigError::Clash { smaller: (small, low), larger: (large, high), .. } => {
            let suspect = if *large == "fastest_heartbeat" { large } else { small };
            (suspect, format!("{small} {low} is too small for {large} {high}"))
        }
        ConfigError::ShortLease { usable, heartbeat, .. } => (
            "promise",
            format!("a lease of {usable} would lapse between heartbeats every {heartbeat}"),
        ),
        ConfigError::ToleranceRange { given } => {
            ("tolerate_pauses", format!("{} is not between 10ms and 5m", format_duration(given.0)))
        }
        ConfigError::ToleranceAndTiming { tolerance, borne } => (
            "heartbeat",
            format!(
                "this timing survives pauses of {borne}, but tolerate_pauses is {tolerance}. \
                 Without timing keys, the tolerance determines the timing"
            ),
        ),
        ConfigError::ToleranceAndFastestHeartbeat { tolerance, fastest, .. } => (
            "fastest_heartbeat",
            format!("a heartbeat interval of {fastest} contradicts tolerate_pauses {tolerance}"),
        ),
        ConfigError::TooLong { what, .. } => (what, error.to_string()),
        ConfigError::Drift { drift_ppm } => ("drift_ppm", format!("{drift_ppm} is above 200000")),
        _ => ("heartbeat", error.to_string()),
    }
}
