//! Operator settings from a file, the environment or a command line, which configure an elector's
//! builder; `config` has the low-level parameters of the Raft core.
//!
//! [`Settings`] is one serde type to nest in your own configuration. The
//! [guide](crate::guide::configuration) lists its keys.

mod build;
mod check;
mod document;
mod environment;
mod error;
mod filesystem;
pub(crate) mod keys;
#[cfg(feature = "grpc")]
mod network;
pub(crate) mod run;
mod timing;
mod value;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use self::error::{SettingsError, Source};
pub(crate) use self::keys::Key;
pub(crate) use self::run::RunSettings;
use self::value::Value;
use crate::member::elector::StartWhen;
use crate::raft::types::pem::without_keys;

/// The longest pause that a leader survives by default: see [`Settings::tolerate_pauses`].
pub const TOLERATE_PAUSES: Duration = crate::raft::config::TOLERANCE_RECOMMENDED;

/// The settings of one member. `None` stands for the default.
///
/// Deserialize it from any self-describing format, or read it [from the
/// environment](Settings::from_env). [`Settings::builder`] checks it and returns a builder. The
/// [guide](crate::guide::configuration) has each key's default, flag and variable.
///
/// Every value may be a string. With `#[serde(flatten)]`, put this after other flattened fields,
/// because it refuses any unknown key that they have not consumed. `peers` is a table, a list of
/// `"ID=HOST:PORT"`, or one comma-separated string. Relative paths start at the working directory.
///
/// ```
/// # #[tokio::main] async fn main() -> Result<(), hustings::BoxError> {
/// let settings: hustings::Settings = serde_json::from_str(r#"{"single": true, "volatile": true}"#)?;
/// let elector = settings.builder()?.start().await?;
/// # elector.shutdown().await; Ok(()) }
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// The cluster's name.
    pub cluster: Option<String>,
    /// This member's name.
    pub id: Option<String>,
    /// The election group.
    pub group: Option<String>,
    /// The address to listen on. Default: this member's address in `peers`.
    pub listen: Option<String>,
    /// The names and addresses of the members, with or without this one.
    pub peers: Vec<(String, String)>,
    /// The data directory.
    pub data: Option<PathBuf>,
    /// Keeps the term and vote in memory instead of in `data`, so that a restart forgets them.
    pub volatile: bool,
    /// Runs as the only member. Needs no other setting than `data` or `volatile`.
    pub single: bool,
    /// Refuses to start unless the member list has this many members.
    pub expect_members: Option<usize>,
    /// Joins an existing cluster, and never bootstraps one.
    pub join: bool,
    /// The members are the pods of a `StatefulSet`, instead of `peers`.
    pub statefulset: StatefulSetSettings,
    /// The directory with `ca.crt`, `tls.crt` and `tls.key`.
    pub tls: Option<PathBuf>,
    /// A certificate for `ID.DOMAIN` names the member `ID`.
    pub tls_domain: Option<String>,
    /// The names in certificates that may send admin commands.
    pub operators: Vec<String>,
    /// Allows plaintext beyond loopback.
    pub insecure: bool,
    /// Without TLS, accepts admin commands from every process at `127.0.0.1` or `::1`.
    pub local_admin: bool,
    /// The longest process or network pause that the leader survives; zero is off. Default
    /// [`TOLERATE_PAUSES`], or off if a heartbeat, an election timeout or `timing.promise` is set.
    pub tolerate_pauses: Option<Duration>,
    /// A fixed heartbeat interval, from which the timeouts are scaled.
    pub heartbeat: Option<Duration>,
    /// Lets the leader shorten the heartbeat interval down to this.
    pub fastest_heartbeat: Option<Duration>,
    /// Overrides individual protocol timeouts.
    pub timing: TimingSettings,
    /// The stage of leadership at which work starts.
    pub start_when: Option<StartWhen>,
    /// The time that work may take to stop at a handover.
    pub drain_limit: Option<Duration>,
    /// Work that shows no progress for this long is stopped and handed over.
    pub work_timeout: Option<Duration>,
    /// For `hustings run`: the signal that asks the command to stop, such as `TERM`.
    pub stop_signal: Option<String>,
    /// For `hustings run`: `group` or `command`, the processes that get the stop signal.
    pub stop_target: Option<String>,
    /// For `hustings run` with a socket: kills a client whose work outlasts the drain limit.
    /// Default: on with `standby`.
    pub kill_holder: Option<bool>,
    /// Votes, and never runs work.
    pub witness: bool,
    /// A member with a higher priority is preferred as successor.
    pub priority: Option<u8>,
    /// Hands leadership back to the highest priority after this stable period.
    pub failback_after: Option<Duration>,
    /// A value that this member publishes while it leads, such as its URL.
    pub advertise: Option<String>,
    /// The fencing tokens of a new cluster start above this number.
    pub fence_floor: Option<u64>,
    /// Treats a refused connection as proof that the leader is dead.
    pub trust_connection_refused: bool,
    /// Campaigns as soon as the leader refuses connections, without waiting out the tolerance.
    pub early_election: bool,
    /// The file to which every event is appended.
    pub journal: Option<PathBuf>,
    /// The size limit of the journal. Zero turns off the default journal of `hustings run`.
    pub journal_bytes_max: Option<u64>,
    /// One heartbeat round in this many is traced.
    pub heartbeats_per_trace: Option<u32>,
    pub(crate) run: RunSettings,
    origins: Origins,
    has_default_journal: bool,
}

/// The settings that take the members from the pods of a Kubernetes `StatefulSet`: see
/// [`ElectorBuilder::peers_of_statefulset`](crate::ElectorBuilder::peers_of_statefulset).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StatefulSetSettings {
    /// The name of the headless Service through which the pods reach each other.
    pub service: Option<String>,
    /// The number of replicas at the first start. It stays when the set is scaled.
    pub bootstrap_replicas: Option<u32>,
    /// The members' port.
    pub port: Option<u16>,
    /// The set's `ordinals.start`.
    pub first_ordinal: Option<u32>,
    /// The time that a pod which joined later may be silent before the leader removes it.
    pub remove_after: Option<Duration>,
}

/// Overrides for fields of [`Timing`](crate::Timing), from the configuration table `timing`. A
/// field that is `None` gets a value derived from the other settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TimingSettings {
    /// The shortest election timeout.
    pub election_timeout_min: Option<Duration>,
    /// The longest election timeout.
    pub election_timeout_max: Option<Duration>,
    /// The length of a lease grant: the time after a heartbeat in which a follower refuses other
    /// candidates.
    pub promise: Option<Duration>,
    /// The longest lease grant that a leader may ask for.
    pub promise_max: Option<Duration>,
    /// The longest round trip with which a leader keeps its lease.
    pub round_trip_max: Option<Duration>,
    /// The delay between the campaigns of two members that are next in line to succeed a leader.
    pub succession_slot: Option<Duration>,
    /// The bound on clock drift, in parts per million.
    pub drift_ppm: Option<u32>,
}

/// The source of each key. Used only in errors, and ignored in comparisons.
#[derive(Clone, Default)]
struct Origins {
    by_key: BTreeMap<&'static str, Origin>,
    /// The `HUSTINGS_*` variables that resemble no key.
    foreign_variables: BTreeSet<String>,
}

#[derive(Clone)]
struct Origin {
    source: Source,
    /// The key as it was written, which may be an alias.
    spelled: String,
    /// The value that was read. If the field has another one now, code has assigned it.
    value: Option<serde_json::Value>,
}

impl Settings {
    /// Sets the setting `key` by parsing `text` as its environment variable would be, as in
    /// `set("heartbeat", "500ms", source)`. `source` says where the text came from, for error
    /// messages. For a list, `text` is comma-separated, and replaces all former items.
    ///
    /// # Errors
    /// The key is unknown, or the text is not a value of it. Nothing was changed.
    pub fn set(&mut self, key: &str, text: &str, source: Source) -> Result<(), SettingsError> {
        let found = Key::named(key).ok_or_else(|| SettingsError::unknown(key, &source))?;
        self.assign(found, key, &Value::Text(text.to_owned()), source)
    }

    /// Records the file that these settings were deserialized from, so that errors name it.
    /// `line_of` returns the line of a key, such as `timing.promise`, if it knows it.
    #[must_use]
    pub fn in_file(mut self, path: &Path, line_of: impl Fn(&str) -> Option<usize>) -> Settings {
        let origins = self.origins.by_key.values_mut();
        for origin in origins.filter(|origin| origin.source == Source::Configuration) {
            origin.source = Source::File { path: path.to_owned(), line: line_of(&origin.spelled) };
        }
        self
    }

    /// Keeps a journal in `data` unless `journal` names a file, as [`Service`](crate::Service) does.
    /// Call this before [`Settings::builder`], which otherwise refuses `journal_bytes_max` alone.
    #[cfg(feature = "service")]
    #[must_use]
    pub fn with_default_journal(self) -> Settings {
        Settings { has_default_journal: true, ..self }
    }

    fn default_journal(&self) -> Option<&Path> {
        let is_kept =
            self.has_default_journal && self.journal.is_none() && self.journal_bytes_max != Some(0);
        self.data.as_deref().filter(|_| is_kept)
    }

    fn assign(
        &mut self,
        key: &'static Key,
        spelled: &str,
        value: &Value,
        source: Source,
    ) -> Result<(), SettingsError> {
        refuse_pasted_key(key, value).and_then(|()| (key.read)(self, value)).map_err(
            |problem| SettingsError::new(key.name, source.clone(), problem).suggest(key.example),
        )?;

        let origin = Origin { source, spelled: spelled.to_owned(), value: (key.write)(self) };
        self.origins.by_key.insert(key.name, origin);
        Ok(())
    }

    fn has(&self, key: &str) -> bool {
        Key::named(key).and_then(|key| (key.write)(self)).is_some()
    }

    /// Returns where the value of `key` came from. Public only for the errors of `hustings run`.
    #[must_use]
    pub(crate) fn source_of(&self, key: &str) -> Source {
        let value = Key::named(key).and_then(|key| (key.write)(self));
        match self.origins.by_key.get(key) {
            Some(origin) if origin.value == value => origin.source.clone(),
            _ if value.is_some() => Source::Code,
            _ => Source::Unset,
        }
    }

    fn error(&self, key: &str, problem: impl Into<String>) -> SettingsError {
        SettingsError::new(key, self.source_of(key), problem.into())
    }

    /// Formats `key (source)`, for an error about another key.
    fn cite(&self, key: &str) -> String {
        format!("{key} ({})", self.source_of(key))
    }
}

/// Refuses a private key or a certificate before it is parsed. Later, an error could quote a piece
/// of it that masking does not recognize, or it could become the name of a directory.
fn refuse_pasted_key(key: &Key, value: &Value) -> Result<(), String> {
    // A leader may publish its certificate.
    let may_be_public =
        key.name == "advertise" && !value.has_text(|text| text.contains("PRIVATE KEY"));
    if may_be_public || !value.has_text(|text| without_keys(text) != text) {
        return Ok(());
    }

    Err("the value is a key or a certificate, and is not shown. These belong in files, in the \
         directory that tls names"
        .to_owned())
}

impl PartialEq for Origins {
    fn eq(&self, _: &Origins) -> bool {
        true
    }
}

impl Eq for Origins {}

impl std::fmt::Debug for Origins {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_map()
            .entries(self.by_key.iter().map(|(key, origin)| (key, &origin.source)))
            .finish()
    }
}
