//! The settings of a member as flags, a TOML file and variables.

mod file;
mod flags;

use std::path::PathBuf;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use hustings::Settings;
use hustings::internal::Key;
use hustings::internal::SettingsInternals;
use hustings::settings::{SettingsError, Source};

const DEFAULT_CLUSTER: &str = "demo";

/// `--config FILE`, and a flag for each key of [`Settings`].
#[derive(Debug, Default)]
pub(crate) struct Flags {
    config: Option<PathBuf>,
    /// Kept apart from `given`, because this flag takes any path, also one that is not UTF-8.
    socket: Option<PathBuf>,
    given: Vec<(&'static Key, String)>,
}

impl Flags {
    /// Merges the settings: flags override variables, which override the file. Checks the result
    /// and that its port is free. Writes nothing.
    pub(crate) fn resolve(&self) -> Result<Settings, hustings::BoxError> {
        let file = self.config.as_deref().map(file::read).transpose()?;
        Ok(self.apply_to(file.unwrap_or_default())?)
    }

    /// Merges the settings that can be parsed, to find the journal of a member that cannot start.
    #[cfg(unix)]
    pub(crate) fn readable(&self) -> Settings {
        let file = self.config.as_deref().and_then(|path| file::read(path).ok());
        let mut settings = file.unwrap_or_default().with_default_journal();

        for variable in std::env::vars_os() {
            settings = settings.clone().with_variables([variable]).unwrap_or(settings);
        }
        for (key, text) in &self.given {
            let _ = settings.set(key.name, text, Source::Unset);
        }
        settings.cluster.get_or_insert_with(|| DEFAULT_CLUSTER.to_owned());
        settings
    }

    fn apply_to(&self, file: Settings) -> Result<Settings, SettingsError> {
        let mut settings = file.with_default_journal().with_env()?;

        for (key, text) in &self.given {
            settings.set(key.name, text, Source::Flag(key.flag()))?;
        }
        if let Some(path) = &self.socket {
            settings.run_mut().socket = Some(path.clone());
        }

        if settings.cluster.is_none() {
            settings.set("cluster", DEFAULT_CLUSTER, Source::Unset)?;
        }
        settings.check_port()?;
        Ok(settings)
    }
}

impl Args for Flags {
    fn augment_args(command: Command) -> Command {
        command.args(flags::all())
    }

    fn augment_args_for_update(command: Command) -> Command {
        Flags::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Flags, clap::Error> {
        let mut given = Vec::new();
        for key in Key::all().iter().filter(|key| key.name != "socket") {
            if let Some(values) = matches.get_many::<String>(key.name) {
                let values: Vec<&str> = values.map(String::as_str).collect();
                given.push((key, values.join(",")));
            }
        }

        let config = matches.get_one("config").cloned();
        let socket = matches.get_one("socket").cloned();
        Ok(Flags { config, socket, given })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Flags::from_arg_matches(matches)?;
        Ok(())
    }
}
