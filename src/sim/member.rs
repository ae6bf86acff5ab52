//! Configures a simulated member from settings, by the code that configures a real one.

use crate::app::settings::{Settings, SettingsError, Source};
use crate::member::elector::{Elector, ElectorBuilder, StartWhen};
use crate::raft::config::{Config, Timing};

/// The settings that decide how a member elects. A simulation has no use for the others.
pub(crate) fn is_election_key(key: &str) -> bool {
    const KEYS: [&str; 6] = [
        "tolerate_pauses",
        "heartbeat",
        "fastest_heartbeat",
        "early_election",
        "trust_connection_refused",
        "start_when",
    ];
    KEYS.contains(&key) || key.starts_with("timing.")
}

/// Valid settings, as `Service` and `hustings run` take them. Without any, they are the defaults.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct MemberSettings {
    /// The keys that were set, with their values.
    pub(crate) given: Vec<(String, String)>,
    settings: Settings,
    /// The resulting configuration, for a member with a placeholder name.
    config: Config,
    /// Whether a follower campaigns as soon as it has evidence of a crash.
    pub(crate) elects_early: bool,
}

impl MemberSettings {
    pub(crate) fn new(given: &[(&str, &str)]) -> Result<MemberSettings, SettingsError> {
        let mut settings = Settings::default();
        for (key, value) in given {
            settings.set(key, value, Source::Code)?;
        }

        let builder = Elector::builder().cluster("sim").node("a").members(["a"]);
        let builder = settings.with_election(builder)?;
        let Ok(config) = builder.timed_config() else {
            unreachable!("the names are valid, and the settings have checked the timing");
        };

        // The driver adds the second reason, for as long as such work waits.
        let elects_early =
            builder.elects_early() || settings.start_when == Some(StartWhen::Elected);
        let given = given.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        Ok(MemberSettings { given, settings, config, elects_early })
    }

    pub(crate) fn timing(&self) -> &Timing {
        &self.config.timing
    }

    pub(crate) fn trusts_refused(&self) -> bool {
        self.config.trust_connection_refused
    }

    /// Configures the builder of a whole elector.
    pub(crate) fn apply_to_builder(&self, builder: ElectorBuilder) -> ElectorBuilder {
        let Ok(builder) = self.settings.with_election(builder) else {
            unreachable!("`new` has checked the settings");
        };
        builder
    }

    /// Configures a bare state machine, and keeps what identifies it.
    pub(crate) fn apply_to_config(&self, config: &mut Config) {
        *config = Config {
            cluster: config.cluster.clone(),
            node: config.node.clone(),
            members: std::mem::take(&mut config.members),
            join_existing: config.join_existing,
            ..self.config.clone()
        };
    }
}
