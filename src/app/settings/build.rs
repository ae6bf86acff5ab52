//! Turns settings into calls of the builder.

use super::check::{Member, STATEFULSET_PORT, TransportKind};
use super::run::RUN_KEYS;
use super::value::{Field, Value, unexpanded_specifier, unexpanded_syntax};
use super::{Key, Settings, SettingsError};
use crate::host::logging::warn_at_start;
use crate::member::elector::{Elector, ElectorBuilder, OnStall};
use crate::net::transport::memory::MemoryNetwork;
use crate::raft::types::NodeId;

impl Settings {
    /// Checks the settings, and returns a builder that is ready to start. Add observers or
    /// telemetry to it if you like.
    ///
    /// # Errors
    /// Those of [`Settings::check`], except for the peers' addresses: a custom transport may use any
    /// text. If the builder gets no such transport, its `start` returns that error.
    pub fn builder(&self) -> Result<ElectorBuilder, SettingsError> {
        // An ignored variable may be the reason why the check finds a setting missing.
        self.warn_of_foreign_variables();

        let builder = match self.checked_builder(TransportKind::BuiltIn) {
            Ok(builder) => builder,
            Err(error) => self
                .checked_builder(TransportKind::Custom)?
                .refuse_default_transport(error.reason, error.to_string()),
        };

        self.warn_of_lost_tolerance();
        for key in RUN_KEYS.into_iter().filter(|key| self.has(key)) {
            warn_at_start(&format!(
                "{} has no effect in this program: only `hustings run` uses it",
                self.cite(key)
            ));
        }
        for (key, problem) in self.keys_with_unexpanded_syntax() {
            warn_at_start(&format!("{}: {problem}. It is used as it stands", self.cite(key)));
        }
        if let Some(name) = self.journal.as_ref().and_then(|file| file.to_str())
            && (name == "none" || bool::read(&Value::Text(name.to_owned())) == Ok(false))
        {
            warn_at_start(&format!(
                "{} names a file called {name:?}. To keep no journal, remove it and set journal_bytes_max to off",
                self.cite("journal")
            ));
        }
        if self.has_outgrown_single() {
            warn_at_start(
                "the stored cluster has one member, and listing peers does not add any: start each new member with \
                 join, and add it with `hustings add-member`",
            );
        }
        Ok(builder)
    }

    /// The keys whose valid values contain a comment, a variable or a specifier.
    fn keys_with_unexpanded_syntax(&self) -> impl Iterator<Item = (&'static str, String)> {
        Key::all().iter().filter_map(|key| {
            let value = (key.write)(self)?;
            let items = value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice);
            let problem = |text| unexpanded_syntax(text).or_else(|| unexpanded_specifier(text));
            Some((key.name, items.iter().find_map(|item| problem(item.as_str()?))?))
        })
    }

    /// Checks names, addresses, timing, certificates and paths, for the built-in transport. Nothing
    /// is written or started.
    ///
    /// # Errors
    /// The first setting that is wrong or missing, with its source and a value that works.
    pub fn check(&self) -> Result<(), SettingsError> {
        self.checked_builder(TransportKind::BuiltIn).map(drop)
    }

    /// For `hustings run`, and not part of the API: records that `error` kept the member from
    /// starting, before it had a builder.
    #[cfg(feature = "service")]
    pub(crate) async fn record_failed_start(&self, error: &crate::member::elector::BoxError) {
        let id = match self.statefulset.service {
            Some(_) => self.pod(),
            None => self.name("id", self.id.as_deref()),
        };
        let cluster = self.name("cluster", self.cluster.as_deref());
        let builder =
            Elector::builder().cluster(cluster.unwrap_or_default()).node(id.unwrap_or_default());

        let reason = error.downcast_ref::<SettingsError>().map_or("error", |error| error.reason);
        self.with_options(builder).record_failed_start(reason, &error.to_string()).await;
    }

    fn checked_builder(&self, transport: TransportKind) -> Result<ElectorBuilder, SettingsError> {
        let member = self.member(transport)?;
        let builder = Elector::builder().cluster(&member.cluster).node(&member.id);
        let builder = self.with_election(builder)?;
        let builder = self.with_security(builder, &member, transport)?;
        self.check_data(&member)?;
        self.check_journal()?;
        Ok(self.with_options(self.with_members(builder, member)))
    }

    /// Applies the settings that decide how the member elects. The simulators use this too.
    pub(crate) fn with_election(
        &self,
        mut builder: ElectorBuilder,
    ) -> Result<ElectorBuilder, SettingsError> {
        builder = optional(builder, self.given_timing()?, ElectorBuilder::timing);
        builder = optional(builder, self.fastest_heartbeat, ElectorBuilder::fastest_heartbeat);
        builder = match self.tolerance() {
            Some(pause) => builder.tolerate_pauses(pause),
            None => builder.without_default_tolerance(),
        };

        builder = optional(builder, self.start_when, ElectorBuilder::start_when);
        if self.early_election {
            builder = builder.early_election();
        }
        if self.trust_connection_refused {
            builder = builder.trust_connection_refused();
        }
        Ok(builder)
    }

    fn with_security(
        &self,
        builder: ElectorBuilder,
        member: &Member,
        transport: TransportKind,
    ) -> Result<ElectorBuilder, SettingsError> {
        if self.tls.is_some() && !cfg!(feature = "tls-no-provider") {
            let problem = "this program was built without TLS. Build it with the feature `tls`";
            return Err(self.error("tls", problem).or_set(
                "without tls on a trusted network",
                "insecure",
                "true",
            ));
        }
        #[cfg(feature = "grpc")]
        match self.security(member, transport)? {
            #[cfg(feature = "tls-no-provider")]
            crate::net::transport::grpc::Security::Tls(tls) => return Ok(builder.tls(tls)),
            crate::net::transport::grpc::Security::Loopback
            | crate::net::transport::grpc::Security::LoopbackLocalAdmin
            | crate::net::transport::grpc::Security::Insecure
            | crate::net::transport::grpc::Security::InsecureLocalAdmin => {}
        }
        let _ = (member, transport);
        #[cfg(feature = "grpc")]
        let builder = if self.local_admin { builder.local_admin() } else { builder };
        Ok(if self.insecure { builder.insecure() } else { builder })
    }

    fn with_members(&self, builder: ElectorBuilder, member: Member) -> ElectorBuilder {
        let set = &self.statefulset;
        let builder = match (&set.service, &member.listen, NodeId::new(&member.id)) {
            (Some(service), ..) => {
                let replicas = set.bootstrap_replicas.unwrap_or(0);
                builder.peers_of_statefulset(service, replicas, self.statefulset_port())
            }
            // A single member without a port.
            (None, None, Ok(node)) if self.single => {
                builder.members([member.id]).transport(MemoryNetwork::new(0).transport(&node))
            }
            _ => builder.peers(member.peers),
        };
        let builder = optional(builder, member.listen, ElectorBuilder::listen);
        let builder = optional(builder, set.first_ordinal, ElectorBuilder::first_ordinal);
        let builder = optional(builder, set.remove_after, ElectorBuilder::remove_after);
        let expected = self.expect_members.or(self.single.then_some(1));
        optional(builder, expected, ElectorBuilder::expect_members)
    }

    fn with_options(&self, mut builder: ElectorBuilder) -> ElectorBuilder {
        macro_rules! pass {
            ($($key:ident)*) => {$(
                builder = optional(builder, self.$key.clone(), ElectorBuilder::$key);
            )*};
        }
        pass!(group drain_limit priority failback_after advertise);
        pass!(fence_floor journal journal_bytes_max heartbeats_per_trace);
        if let Some(directory) = self.default_journal() {
            builder = builder.journal_in_data_dir(directory);
        }
        builder = optional(builder.volatile(), self.data.clone(), ElectorBuilder::data_dir);
        if let Some(limit) = self.work_timeout.filter(|limit| !limit.is_zero()) {
            builder = builder.work_timeout(limit, OnStall::HandOver);
        }
        if self.join {
            builder = builder.join_existing();
        }
        if self.witness {
            builder = builder.witness();
        }
        builder
    }

    pub(super) fn statefulset_port(&self) -> u16 {
        self.statefulset.port.unwrap_or(STATEFULSET_PORT)
    }
}

/// Calls `set` if there is a value.
fn optional<T>(
    builder: ElectorBuilder,
    value: Option<T>,
    set: impl FnOnce(ElectorBuilder, T) -> ElectorBuilder,
) -> ElectorBuilder {
    match value {
        Some(value) => set(builder, value),
        None => builder,
    }
}
