//! The table of setting keys, which defines their names in files, variables, flags and the guide.

use serde_json::Value as Json;

use super::Settings;
use super::run::{SocketMode, Switch, restart, schedule_or_off};
use super::value::{BytesOrOff, Field, OrOff, Value, quoted, stop_signal, stop_target};

/// The description of one configuration key of [`Settings`]: name, example, default and meaning.
#[derive(Debug)]
#[non_exhaustive]
pub struct Key {
    /// The name in a file. A key in a table is `table.key`.
    pub name: &'static str,
    /// A valid value. It is `true` for a switch.
    pub example: &'static str,
    /// The default, in words.
    pub default: &'static str,
    /// A one-line description.
    pub meaning: &'static str,
    /// Parses a value, and assigns it to the key's field.
    pub(super) read: fn(&mut Settings, &Value) -> Result<(), String>,
    /// Returns the field as JSON, or `None` if it is unset.
    pub(super) write: fn(&Settings) -> Option<Json>,
}

/// Builds a `Key` from each `name: example, default, meaning;`. The name is also the path of the
/// field, which `in run` looks up in `Settings::run`. `as Format` reads and writes it with that
/// `Field`, and `by reader` only reads it with that function.
macro_rules! keys {
    ($($first:ident $(. $second:ident)? $(in $part:ident)? $(as $format:ident)? $(by $reader:ident)?: $example:literal, $default:literal, $meaning:literal;)*) => {
        &[$(Key {
            name: concat!(stringify!($first) $(, ".", stringify!($second))?),
            example: $example,
            default: $default,
            meaning: $meaning,
            read: |settings, value| {
                settings$(.$part)?.$first$(.$second)? = keys!(@read value $(as $format)? $(by $reader)?);
                Ok(())
            },
            write: |settings| $($format)?(settings$(.$part)?.$first$(.$second)?.clone()).write(),
        }),*]
    };
    (@read $value:ident) => { Field::read($value)? };
    (@read $value:ident as $format:ident) => { $format::read($value)?.0 };
    (@read $value:ident by $reader:ident) => { $reader($value)? };
}

static KEYS: &[Key] = keys! {
    cluster: "planner", "required", "The cluster's name, the same on all members";
    id: "planner-0", "required", "This member's name";
    group: "billing", "main", "The election group within the cluster";
    listen: "127.0.0.1:7300", "its address in peers", "The HOST:PORT to listen on";
    peers: "b=127.0.0.1:7302,c=127.0.0.1:7303", "required", "The members as ID=HOST:PORT, with or without this one";
    data: "/var/lib/planner", "required", "The directory for this member's term and vote; created if missing";
    volatile: "true", "false", "Keep term and vote in memory only; a restart forgets them";
    single: "true", "false", "Run as the only member; needs only data or volatile";
    expect_members: "3", "no check", "Refuse to start unless the member list has this many members";
    join: "true", "false", "Never bootstrap a cluster. A known member rejoins by itself, and a new one waits to be added";
    statefulset.service: "planner", "none", "The headless Service of a StatefulSet whose pods are the members";
    statefulset.bootstrap_replicas: "3", "required with a service", "The replicas of the first start; keep it when you scale";
    statefulset.port: "7300", "7300", "The port of every pod";
    statefulset.first_ordinal: "0", "0", "The StatefulSet's ordinals.start";
    statefulset.remove_after: "5m", "10m", "Remove a pod that was added by scaling once it has been silent for this long";
    tls: "/etc/planner/tls", "none", "Use mutual TLS with ca.crt, tls.crt and tls.key in this directory";
    tls_domain: "planner.default.svc", "none", "A certificate for ID.DOMAIN names the member ID";
    operators: "admin.example.com", "none", "Accept admin commands from certificates with these DNS names or URIs";
    insecure: "true", "false", "Allow plaintext beyond loopback; anyone who reaches the port can vote";
    local_admin: "true", "false", "Without TLS, accept admin commands from any process at 127.0.0.1 and ::1, including other users and sidecars";
    tolerate_pauses as OrOff: "2s", "2s", "The longest pause that the leader survives. The value off disables the tolerance";
    heartbeat: "50ms", "from tolerate_pauses", "A fixed heartbeat interval; timeouts scale with it, and the default tolerance is off";
    fastest_heartbeat: "10ms", "fixed interval", "Let the leader shorten the heartbeat interval down to this";
    timing.election_timeout_min: "150ms", "derived", "The shortest election timeout";
    timing.election_timeout_max: "300ms", "derived", "The longest election timeout";
    timing.promise: "150ms", "derived", "How long a follower refuses other candidates after a heartbeat";
    timing.promise_max: "5s", "the promise", "The longest promise that a leader may ask for";
    timing.round_trip_max: "20ms", "derived", "Leave it unset: members measure the round trip, and a value slows failovers between regions";
    timing.succession_slot: "15ms", "derived", "The delay between the campaigns of two successors";
    timing.drift_ppm: "10000", "10000", "The bound on clock drift, in parts per million";
    start_when: "exclusive", "exclusive", "exclusive: work waits for the former leader's lease; elected: fenced work starts at once";
    drain_limit: "30s", "10s", "How long work may take to end at a handover or shutdown";
    work_timeout as OrOff: "5m", "off", "Stop work that shows no progress for this time plus tolerate_pauses, and hand it over";
    witness: "true", "false", "Vote, but never run work";
    priority: "200", "100", "0 to 255; the member with the higher priority is preferred as successor";
    failback_after: "1m", "never", "Hand leadership back to the highest priority after this stable period";
    advertise: "http://planner-0:8080", "none", "What the others learn while this member leads, such as its URL";
    fence_floor: "1000", "0", "The fences of a new cluster start above this number";
    early_election: "true", "false", "Campaign as soon as the leader refuses connections. With this, restarting a proxy between the members can stop the work";
    trust_connection_refused: "true", "false", "Treat a refused connection as a dead leader; unsafe behind a proxy or firewall";
    journal: "journal.jsonl", "DATA/hustings.journal in hustings run and Service, else none", "Append every event to this file as a JSON line";
    journal_bytes_max as BytesOrOff: "134217728", "16777216 for the default journal, else 134217728", "The size limit of all files of the journal together, or off for no journal";
    heartbeats_per_trace: "100", "100", "Trace one heartbeat round in this many";
    restart in run by restart: "always", "not set", "What to do when the command exits with 0: 'always' starts it again after a delay, and 'on-failure' does not. If this is not set, a standby command runs again unless its work function has finished";
    schedule in run by schedule_or_off: "@daily", "off", "Run the command at these times: cron such as '30 2 * * *' or '@daily Europe/Berlin', or a period such as 15m";
    attempts in run: "3", "not set", "The most attempts of a scheduled run; 1 means no retry. If this is not set, a run gives up after three failures or crashes, or after ten planned stops";
    retry_for in run: "2h", "none", "Keep retrying a scheduled run for this long after its first failure, but not past its next due time";
    timeout in run as OrOff: "30m", "off", "Stop an attempt of a scheduled run after this long, and count it as failed. If this is off, work_timeout applies";
    standby in run: "true", "false", "Run the command on every member; it asks for leadership on the socket $HUSTINGS_SOCKET";
    socket in run: "/run/planner/socket", "none", "Serve leadership on this Unix socket; without a command, as a sidecar";
    socket_mode in run as SocketMode: "660", "600", "The socket's permissions, such as 660 to admit its group";
    stop_signal by stop_signal: "INT", "TERM", "The signal that asks the command to stop";
    stop_target by stop_target: "command", "group; with standby, the main process and the children of shells", "Who gets the stop signal: 'group' is the command's whole process group, and 'command' is only its main process";
    kill_holder as Switch: "true", "true with standby, else false", "Kill a socket client and its descendants if its cancelled work goes on beyond its timeout, or for 5m without one. The kill can wait up to 5m more if no other application is up";
};

/// Other names that are accepted. `hustings run` sets `HUSTINGS_NODE` for its command.
const ALIASES: &[(&str, &str)] = &[("node", "id")];

/// Likely guesses, such as the builder's names. Each is refused, with its key as the suggestion.
const GUESSES: &[(&str, &[&str])] = &[
    ("id", &["name", "node_id", "node_name", "member"]),
    ("cluster", &["cluster_name", "cluster_id"]),
    ("listen", &["port", "address", "addr", "bind", "host"]),
    ("peers", &["members", "nodes", "seeds"]),
    ("data", &["data_dir", "datadir", "dir", "directory", "path", "storage", "state_dir"]),
    ("expect_members", &["size", "cluster_size", "replicas", "bootstrap_expect"]),
    ("join", &["join_existing"]),
    ("single", &["standalone"]),
    ("tls", &["secure"]),
    ("journal_bytes_max", &["no_journal", "journal_size"]),
    ("schedule", &["cron", "every"]),
    ("attempts", &["retries", "max_attempts"]),
    ("stop_signal", &["kill_signal", "stopsignal"]),
    ("stop_target", &["kill_mode", "stopasgroup"]),
    ("tolerate_pauses", &["tolerance", "pause_tolerance"]),
    ("heartbeat", &["timing_heartbeat"]),
    ("statefulset.bootstrap_replicas", &["statefulset_replicas", "statefulset_founders"]),
    ("statefulset.first_ordinal", &["first_ordinal"]),
    ("statefulset.remove_after", &["remove_after"]),
];

/// The arguments of `hustings run` that are not settings.
pub(super) const ARGUMENTS: [&str; 2] = ["command", "config"];

/// The lowest score at which two names count as similar.
const SIMILARITY_MIN: f64 = 0.6;

impl Key {
    /// Returns all keys of [`Settings`].
    #[must_use]
    pub fn all() -> &'static [Key] {
        KEYS
    }

    /// Returns the key's environment variable, such as `HUSTINGS_TIMING_PROMISE`.
    #[must_use]
    pub fn variable(&self) -> String {
        format!("HUSTINGS_{}", normalize(self.name).to_ascii_uppercase())
    }

    /// Returns the key's flag in `hustings run`, such as `--timing-promise`. The flag of a list is
    /// singular, and is repeated for each item.
    #[must_use]
    pub fn flag(&self) -> String {
        let name = if self.is_list() { self.name.trim_end_matches('s') } else { self.name };
        format!("--{}", name.replace(['.', '_'], "-"))
    }

    /// Whether the key's value is a list.
    #[must_use]
    pub fn is_list(&self) -> bool {
        matches!(self.name, "peers" | "operators")
    }

    /// Finds a key by its name or an alias. `.`, `-` and `_` are the same.
    pub(super) fn named(name: &str) -> Option<&'static Key> {
        let name = normalize(name);
        let alias = ALIASES.iter().find(|(alias, _)| *alias == name);
        let name = alias.map_or(name, |(_, key)| normalize(key));
        KEYS.iter().find(|key| normalize(key.name) == name)
    }

    /// Finds a key by its name, an alias or a likely guess. Only for the errors of `hustings run`.
    #[must_use]
    pub fn meant_by(name: &str) -> Option<&'static Key> {
        let name = normalize(name);
        let guess = GUESSES.iter().find(|(_, guesses)| guesses.contains(&name.as_str()));
        Key::named(guess.map_or(&name, |(key, _)| key))
    }

    /// Returns the first key of a table such as `timing`, or `None` if there is no such table.
    pub(super) fn in_table(table: &str) -> Option<&'static Key> {
        KEYS.iter().find(|key| key.name.split_once('.').is_some_and(|(own, _)| own == table))
    }

    /// Whether an unknown variable was probably meant as a setting. This is stricter than
    /// `nearest`, because other programs share the environment and a near miss stops the member.
    pub(super) fn is_near_miss(unknown: &str) -> bool {
        let unknown = normalize(unknown);
        let resembles_key = KEYS.iter().any(|key| {
            let name = normalize(key.name);
            let leaf = key.name.rsplit('.').next().unwrap_or(key.name);
            is_typo(&unknown, &name) || is_typo(&unknown, leaf) || either_extends(&unknown, &name)
        });

        resembles_key
            || ALIASES.iter().any(|(alias, _)| is_typo(&unknown, alias))
            || Key::meant_by(&unknown).is_some()
            || ARGUMENTS.contains(&unknown.as_str())
    }

    /// The key that an unknown name probably means.
    pub(super) fn nearest(unknown: &str) -> Option<&'static Key> {
        let leaf = |name: &str| normalize(name.rsplit('.').next().unwrap_or(name));
        let unknown = unknown.chars().take(100).collect::<String>().to_ascii_lowercase();
        let (whole, last) = (normalize(&unknown), leaf(&unknown));
        let guesses =
            GUESSES.iter().flat_map(|(key, names)| names.iter().map(|name| (*name, *key)));
        let names = KEYS.iter().map(|key| (key.name, key.name)).chain(ALIASES.iter().copied());
        let scored = names.chain(guesses).map(|(name, key)| {
            // A right key in the wrong table is a little less likely than one in its place.
            let misplaced = similarity(&last, &leaf(name)) * 0.9;
            (similarity(&whole, &normalize(name)).max(misplaced), key)
        });
        let best = scored.reduce(|best, next| if next.0 > best.0 { next } else { best });
        Key::named(best.filter(|(score, _)| *score >= SIMILARITY_MIN)?.1)
    }
}

/// Scores from 0 to 1. A name that extends the other, like `listen_address`, scores at least 0.7.
fn similarity(written: &str, name: &str) -> f64 {
    let edits = strsim::normalized_damerau_levenshtein(written, name);
    if either_extends(written, name) { edits.max(0.7) } else { edits }
}

fn either_extends(one: &str, other: &str) -> bool {
    let extends = |long: &str, short| long.strip_prefix(short).is_some_and(|s| s.starts_with('_'));
    extends(one, other) || extends(other, one)
}

fn is_typo(written: &str, name: &str) -> bool {
    // A short name with another first letter is another word: `uid` and `id`, `mode` and `node`.
    let first_letter = written.trim_start_matches('_').chars().next();
    if name.len() <= 4 && first_letter != name.chars().next() {
        return false;
    }
    strsim::normalized_damerau_levenshtein(written, name) >= SIMILARITY_MIN
}

fn normalize(name: &str) -> String {
    name.replace(['.', '-'], "_")
}

/// Peers: a table of addresses by name, or a list of `ID=HOST:PORT`.
impl Field for Vec<(String, String)> {
    fn read(value: &Value) -> Result<Self, String> {
        if let Value::Table(entries) = value {
            if let Some((name, _)) = entries.iter().find(|(name, value)| is_setting(name, value)) {
                return Err(format!("{} is a setting: move it above [peers]", quoted(name)));
            }

            let entry = |(id, address): &(String, Value)| match address.text() {
                Ok(address) => Ok((id.clone(), address.to_owned())),
                Err(problem) => Err(format!("the address of {}: {problem}", quoted(id))),
            };
            return entries.iter().map(entry).collect();
        }
        let entry = |item: &String| match item.split_once('=') {
            Some((id, address)) => Ok((id.to_owned(), address.to_owned())),
            None => Err(format!("{} is not of the form ID=HOST:PORT", quoted(item))),
        };
        Vec::<String>::read(value)?.iter().map(entry).collect()
    }

    fn write(&self) -> Option<Json> {
        self.iter().map(|(id, address)| format!("{id}={address}")).collect::<Vec<_>>().write()
    }
}

/// Whether an entry of the peers is a setting that was appended to the file. A member may have a
/// setting's name, but its address then has a port.
fn is_setting(name: &str, value: &Value) -> bool {
    Key::named(name).is_some() && !value.text().is_ok_and(|text| text.contains(':'))
}
