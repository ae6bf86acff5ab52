//! Checks that the settings are complete and agree with each other.

use std::time::Duration;

use super::value::{format_duration, quoted};
use super::{Key, Settings, SettingsError, StatefulSetSettings};
use crate::raft::config::FENCE_FLOOR_MAX;
use crate::raft::message::ADVERTISED_LEN_MAX;
use crate::raft::record::MEMBERS_MAX;
use crate::raft::types::NodeId;

/// The default name of the cluster and of the member in single mode.
const SINGLE: &str = "single";
pub(super) const STATEFULSET_PORT: u16 = 7300;

const SINGLE_REASON: &str = "a single member has no other members";

/// Two keys that exclude each other, and why.
const EXCLUSIVE: &[(&str, &str, &str)] = &[
    ("peers", "single", SINGLE_REASON),
    ("statefulset.service", "single", SINGLE_REASON),
    ("join", "single", SINGLE_REASON),
    ("priority", "single", SINGLE_REASON),
    ("failback_after", "single", SINGLE_REASON),
    ("early_election", "single", SINGLE_REASON),
    ("trust_connection_refused", "single", SINGLE_REASON),
    ("witness", "single", "no member would run the work"),
    ("peers", "statefulset.service", "each lists the members"),
    ("volatile", "data", "votes are kept either in memory or on disk"),
    ("volatile", "join", "a volatile cluster cannot change its members"),
    ("volatile", "statefulset.remove_after", "a volatile cluster cannot change its members"),
    ("insecure", "tls", "with TLS no plaintext member is accepted"),
    ("local_admin", "tls", "with TLS only the `operators` send admin commands"),
];

/// Pairs of a key and the key that it requires.
const DEPENDENCIES: &[(&str, &str)] = &[
    ("operators", "tls"),
    ("tls_domain", "tls"),
    ("statefulset.service", "statefulset.bootstrap_replicas"),
    ("statefulset.bootstrap_replicas", "statefulset.service"),
    ("statefulset.port", "statefulset.service"),
    ("statefulset.first_ordinal", "statefulset.service"),
    ("statefulset.remove_after", "statefulset.service"),
];

/// This member's identity and addresses, with the defaults filled in.
pub(super) struct Member {
    pub(super) cluster: String,
    pub(super) id: String,
    /// `None` for a member without a port, and for a pod that listens on the set's port.
    pub(super) listen: Option<String>,
    /// All members, sorted. Empty for a pod, and for a single member without a port.
    pub(super) peers: Vec<(String, String)>,
}

/// The transport for which addresses are checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TransportKind {
    BuiltIn,
    /// Only the application knows what the peers' addresses mean.
    Custom,
}

/// Each member's name and address.
type Members = Vec<(String, String)>;

impl Settings {
    /// Checks the keys, names and member list, and returns this member's identity.
    pub(super) fn member(&self, transport: TransportKind) -> Result<Member, SettingsError> {
        self.check_combinations()?;
        self.check_journal_size()?;
        self.check_ranges()?;
        if !self.single && self.peers.is_empty() && self.statefulset.service.is_none() {
            let error = self.missing("peers", "the members of the cluster are required");
            return Err(error.or_set("to run as the only member", "single", "true"));
        }

        let cluster = self.name("cluster", self.cluster.as_deref())?;
        let id = match self.statefulset.service {
            Some(_) => self.pod()?,
            None => self.name("id", self.id.as_deref())?,
        };
        self.name("group", self.group.as_deref().or(Some("main")))?;
        let (listen, peers) = self.addresses(&id, transport)?;
        self.check_size(peers.len())?;
        if self.data.is_none() && !self.volatile && self.single {
            let problem =
                "a directory is required, or a restart would repeat fencing tokens and lose runs";
            return Err(self.missing("data", problem).or_set(
                "for development",
                "volatile",
                "true",
            ));
        }
        if self.data.is_none() && !self.volatile {
            let error = self.missing("data", "a directory for this member's vote is required");
            return Err(error.or_set("to accept that a restart forgets votes", "volatile", "true"));
        }
        Ok(Member { cluster, id, listen, peers })
    }

    fn missing(&self, key: &str, problem: &str) -> SettingsError {
        self.error(key, problem).advise("Set", key, example(key))
    }

    fn check_combinations(&self) -> Result<(), SettingsError> {
        if let Some((key, other, why)) =
            EXCLUSIVE.iter().find(|(a, b, _)| self.has(a) && self.has(b))
        {
            let other = self.cite(other);
            return Err(
                self.error(key, format!("it contradicts {other}: {why}. Remove one of them"))
            );
        }

        // A single member has no port to protect unless `listen` is set.
        let port_keys = [("tls", "listen"), ("insecure", "listen"), ("local_admin", "listen")];
        let mut needs = DEPENDENCIES.iter().chain(port_keys.iter().filter(|_| self.single));
        match needs.find(|(key, needed)| self.has(key) && !self.has(needed)) {
            Some((key, needed)) => {
                let error = self.error(key, format!("it needs {needed}"));
                Err(error.advise("Remove it, or set", needed, example(needed)))
            }
            None => Ok(()),
        }
    }

    /// A size needs a journal to apply to. A size of 0 turns the journal off.
    fn check_journal_size(&self) -> Result<(), SettingsError> {
        let key = "journal_bytes_max";
        match (self.journal_bytes_max, &self.journal) {
            (Some(0), Some(_)) => {
                let other = self.cite("journal");
                Err(self.error(key, format!("off contradicts {other}. Remove one of them")))
            }
            (Some(1..), None) if self.default_journal().is_none() => {
                let or_data = if self.has_default_journal { " or data" } else { "" };
                let error = self.error(key, format!("it needs journal{or_data}"));
                Err(error.advise("Remove it, or set", "journal", example("journal")))
            }
            _ => Ok(()),
        }
    }

    fn check_ranges(&self) -> Result<(), SettingsError> {
        let StatefulSetSettings { bootstrap_replicas, port, remove_after, .. } = &self.statefulset;
        let members = MEMBERS_MAX as u64;
        for (key, value, min, max) in [
            ("expect_members", self.expect_members.map(|count| count as u64), 1, members),
            ("statefulset.bootstrap_replicas", bootstrap_replicas.map(u64::from), 1, members),
            ("statefulset.port", port.map(u64::from), 1, u16::MAX.into()),
            ("fence_floor", self.fence_floor, 0, FENCE_FLOOR_MAX),
            ("journal_bytes_max", self.journal_bytes_max.filter(|max| *max > 0), 4096, u64::MAX),
            ("heartbeats_per_trace", self.heartbeats_per_trace.map(u64::from), 1, u64::MAX),
        ] {
            let problem = match value {
                Some(value) if value < min => format!("{value} is below the minimum, {min}"),
                Some(value) if value > max => format!("{value} is above the maximum, {max}"),
                _ => continue,
            };
            return Err(self.error(key, problem).suggest(example(key)));
        }
        if let Some(short) = remove_after.filter(|after| *after < Duration::from_secs(1)) {
            let problem = format!("{} is below the minimum, 1s", format_duration(short));
            return Err(self.error("statefulset.remove_after", problem).suggest("5m"));
        }
        match self.advertise.as_ref().map(String::len).filter(|len| *len > ADVERTISED_LEN_MAX) {
            Some(len) => {
                let problem = format!("{len} bytes are above the maximum, {ADVERTISED_LEN_MAX}");
                Err(self.error("advertise", problem).suggest(example("advertise")))
            }
            None => Ok(()),
        }
    }

    /// Returns the valid name for `key`. Only single mode has a default.
    pub(super) fn name(&self, key: &str, given: Option<&str>) -> Result<String, SettingsError> {
        // Without `listen`, the id must be among the peers, so an error suggests the first of them.
        let listed = self.peers.first().filter(|_| key == "id" && self.listen.is_none());
        let example = listed.map_or(example(key), |(id, _)| id);
        let name = given.or(self.single.then_some(SINGLE));
        let name =
            name.ok_or_else(|| self.error(key, "a name is required").advise("Set", key, example))?;
        NodeId::new(name).map_err(|error| self.error(key, error.to_string()).suggest(example))?;
        Ok(name.to_owned())
    }

    /// The name of this pod: `id`, or the first label of the host name.
    pub(super) fn pod(&self) -> Result<String, SettingsError> {
        let host = self.id.clone().or_else(|| std::env::var("HOSTNAME").ok()).unwrap_or_default();
        let ordinal = |name: &str| name.rsplit_once('-')?.1.parse::<u32>().ok();
        let label = host.split_once('.').map_or(&*host, |(label, _)| label);
        let pod = if self.id.is_some() && ordinal(&host).is_some() { &host } else { label };
        let first = self.statefulset.first_ordinal.unwrap_or(0);
        let Some(number) = ordinal(pod) else {
            let whose = if self.id.is_some() { "" } else { "HOSTNAME " };
            let problem = format!("{whose}{} is not a pod name, NAME-ORDINAL", quoted(&host));
            return Err(self.error("id", problem).suggest(&format!("planner-{first}")));
        };
        if number < first {
            let problem = format!("{first} is above the ordinal of this pod, {pod}");
            return Err(self.error("statefulset.first_ordinal", problem).suggest("0"));
        }

        let bootstrap_count = self.statefulset.bootstrap_replicas.unwrap_or(0);
        if self.volatile && number - first >= bootstrap_count {
            let problem = format!("{pod} would have to join, which a volatile member cannot");
            return Err(self.error("volatile", problem).advise(
                "Replace it with",
                "data",
                example("data"),
            ));
        }
        self.name("id", Some(pod))
    }

    /// The address to listen on, and the members with this one among them.
    fn addresses(
        &self,
        id: &str,
        transport: TransportKind,
    ) -> Result<(Option<String>, Members), SettingsError> {
        let invalid = |problem: String| Err(self.error("peers", problem).suggest(example("peers")));
        let own = self.peers.iter().find(|(peer, _)| peer == id).map(|(_, address)| address);
        let listen = match transport {
            TransportKind::BuiltIn => self.listen.as_ref().or(own).cloned(),
            TransportKind::Custom => self.listen.clone(),
        };
        let mut peers = self.peers.clone();
        match (&listen, own) {
            _ if self.statefulset.service.is_some() => {}
            (Some(listen), None) => peers.push((id.to_owned(), listen.clone())),
            (None, None) if !self.single => {
                let (id_from, peers_from) = (self.source_of("id"), self.cite("peers"));
                let problem =
                    format!("it is required, as id {id} ({id_from}) is not in {peers_from}");
                return Err(self.missing("listen", &problem));
            }
            _ => {}
        }

        if peers.len() > MEMBERS_MAX {
            return invalid(format!(
                "{} members are above the maximum, {MEMBERS_MAX}",
                peers.len()
            ));
        }

        // Each peer needs a valid name and an address of its own.
        for (at, (peer, address)) in self.peers.iter().enumerate() {
            if let Err(error) = NodeId::new(peer) {
                return invalid(error.to_string());
            }
            let earlier = &self.peers[..at];
            if earlier.iter().any(|(other, _)| other == peer) {
                return invalid(format!("{peer} is listed twice"));
            }
            if transport == TransportKind::Custom {
                continue;
            }

            if peer != id && address.ends_with(":0") {
                return invalid(format!("{peer} cannot be reached at port 0"));
            }
            if let Some((other, _)) = earlier.iter().find(|(_, other)| same_socket(other, address))
            {
                return invalid(format!("{other} and {peer} have the same address, {address}"));
            }
            if peer != id && listen.as_ref().is_some_and(|listen| same_socket(listen, address)) {
                let (id_from, peers_from) = (self.source_of("id"), self.cite("peers"));
                let problem = format!(
                    "{address} is the address of {peer} in {peers_from}, but id is {id} ({id_from})"
                );
                let error = self.error("listen", problem);
                return Err(error.advise("Give each member its own address, or set", "id", peer));
            }
        }
        peers.sort();
        Ok((listen, peers))
    }

    /// Checks the number of members against `join`, `witness` and `expect_members`.
    fn check_size(&self, listed: usize) -> Result<(), SettingsError> {
        let (key, members) = match self.statefulset.bootstrap_replicas {
            Some(replicas) => ("statefulset.bootstrap_replicas", replicas as usize),
            None if self.single => ("single", 1),
            None => ("peers", listed),
        };
        let needs_others = ["join", "witness"].into_iter().find(|key| self.has(key));
        if let Some(other) = needs_others.filter(|_| key == "peers" && members == 1) {
            let problem =
                format!("only this member is listed, but {} needs others", self.cite(other));
            return Err(self.error(key, problem).suggest(example(key)));
        }
        // A member that joins never bootstraps, whatever its list is.
        match self.expect_members.filter(|expected| *expected != members && !self.join) {
            Some(expected) => {
                let problem = format!(
                    "{expected} members are expected, but {} gives {members}, this one included",
                    self.cite(key)
                );
                let error = self.error("expect_members", problem);
                let remedy = "List the same members everywhere; only if this list is complete, set";
                Err(error.advise(remedy, "expect_members", &members.to_string()))
            }
            None => Ok(()),
        }
    }
}

pub(super) fn example(key: &str) -> &'static str {
    Key::named(key).map_or("", |key| key.example)
}

/// Whether two addresses certainly lead to one socket. No name is resolved.
fn same_socket(one: &str, other: &str) -> bool {
    let host_and_port = |address: &str| {
        let address = address.trim_start_matches("http://").trim_end_matches('/');
        let (host, port) = address.rsplit_once(':')?;
        let host = match host.to_ascii_lowercase() {
            host if matches!(&*host, "localhost" | "0.0.0.0" | "[::]") => "127.0.0.1".to_owned(),
            host => host,
        };
        Some((host, port.parse::<u16>().ok()?))
    };
    host_and_port(one).is_some_and(|one| Some(one) == host_and_port(other))
}
