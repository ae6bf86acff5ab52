//! Decides from the merged settings how the command runs, and refuses those that contradict each
//! other. clap cannot check this, because it sees neither the file nor the variables.
//!
//! By default the command runs only on the leader: continuously, or on a `schedule`. With `standby`
//! it runs on every member, and asks for leadership as a *client* of the member's socket. A
//! *sidecar* has no command, and serves that socket to programs that were started separately.

use std::env;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use hustings::Settings;
use hustings::elector::StartWhen;
use hustings::internal::RunSettings;
use hustings::internal::{Plan, SettingsInternals};
use hustings::settings::Source;
use tracing::warn;

use super::attempt::RUN_CLEANUP;
use super::{activation, command, socket};

const LOG_TARGET: &str = "hustings::run::arguments";

/// The name of the scheduled job. It is fixed, because a deploy may change the command's path and
/// arguments.
const JOB: &str = "command";

/// The command and the way to run it, whether flags, variables or the file chose that.
pub(super) struct Arguments {
    pub(super) command: Vec<OsString>,
    pub(super) restart: Restart,
    pub(super) standby: bool,
    /// The socket's path, if the user chose it.
    pub(super) socket: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Restart {
    /// After exit 0, run nothing until leadership changes. A standby command never runs again.
    OnFailure,
    /// After exit 0, run the command again, with backoff.
    Always,
    /// The default for a standby command: as `Always`, unless a client has completed its work.
    UnlessComplete,
}

impl Arguments {
    pub(super) fn new(command: &[OsString], settings: &Settings) -> Arguments {
        let restart = match settings.run().restart.as_deref() {
            Some("always") => Restart::Always,
            None if settings.run().standby => Restart::UnlessComplete,
            _ => Restart::OnFailure,
        };
        Arguments {
            command: command.to_vec(),
            restart,
            standby: settings.run().standby,
            socket: socket_path(command, settings),
        }
    }

    /// Whether clients request leadership on a socket.
    pub(super) fn has_clients(&self) -> bool {
        self.standby || self.socket.is_some()
    }

    /// Returns the job that `schedule` declares.
    pub(super) fn plan(&self, settings: &Settings) -> Result<Option<Plan>, String> {
        let RunSettings { attempts, retry_for, .. } = *settings.run();
        let timeout = settings.run().timeout.filter(|limit| !limit.is_zero());
        let Some(schedule) = &settings.run().schedule else {
            let option = attempts.and(Some("attempts")).or(retry_for.and(Some("retry_for")));
            return match option.or(timeout.and(Some("timeout"))) {
                Some(key) => Err(format!("{} needs --schedule", cite(settings, key))),
                None => Ok(None),
            };
        };

        let cited = cite(settings, "schedule");
        if self.has_clients() {
            return Err(format!(
                "{cited} runs a command, so it cannot be combined with {}. A program that uses the \
                 socket declares its jobs itself, with hustings.Job",
                cite_clients(settings)
            ));
        }
        if self.restart == Restart::Always {
            let restart = cite(settings, "restart");
            return Err(format!("{cited} decides when the command runs again. Remove {restart}"));
        }

        let mut plan = Plan::default();
        plan.reserve_cleanup(RUN_CLEANUP);
        plan.add_retrying(JOB, Some(schedule), timeout, attempts, retry_for).map_err(|error| {
            let key = match (attempts, retry_for) {
                (Some(0), _) => "attempts",
                (Some(1), Some(_)) | (_, Some(Duration::ZERO)) => "retry_for",
                _ => "schedule",
            };
            format!("{}: {error}", cite(settings, key))
        })?;

        if timeout.is_some() && settings.work_timeout.is_some_and(|limit| !limit.is_zero()) {
            let ignored = cite(settings, "work_timeout");
            warn!(target: LOG_TARGET, "{ignored} has no effect beside {}: remove one", cite(settings, "timeout"));
        }
        Ok(Some(plan))
    }

    /// Refuses what cannot work, and warns of what is risky or has no effect.
    pub(super) fn check(&self, settings: &Settings) -> Result<(), String> {
        self.check_clients(settings)?;
        if settings.trust_connection_refused {
            return Err(format!(
                "trust_connection_refused is unsafe with `hustings run`: the command can outlive \
                 the member's port, and would overlap with its successor. Remove {}, or set it to \
                 false",
                cite(settings, "trust_connection_refused")
            ));
        }

        match self.command.first() {
            Some(program) if settings.witness => {
                warn!(target: LOG_TARGET, "this member is a witness: it never runs {program:?}");
            }
            Some(program) => command::check(program)?,
            None if settings.witness || self.has_clients() => {}
            None => {
                return Err("no command to run. Put it after `--`, as in `hustings run --single \
                            --data state -- ./worker`. Use --socket for a sidecar, or --witness for a member \
                            that only votes"
                    .to_owned());
            }
        }

        // Sockets inherited from systemd (`LISTEN_FDS`) need a command that accepts on them.
        activation::check(!self.command.is_empty() && !settings.witness, self.standby)?;

        self.warn_of_settings(settings);
        Ok(())
    }

    /// Checks that the socket's settings describe either a standby command or a sidecar.
    fn check_clients(&self, settings: &Settings) -> Result<(), String> {
        if !self.has_clients() {
            if settings.run().socket_mode.is_some() {
                let mode = cite(settings, "socket_mode");
                return Err(format!("{mode} needs --standby or --socket"));
            }
            return Ok(());
        }

        let cited = cite_clients(settings);
        if settings.witness {
            return Err(format!("a witness never leads, so it serves no socket. Remove {cited}"));
        }

        let has_command = !self.command.is_empty();
        match (self.standby, has_command) {
            (true, true) => Ok(()),
            (true, false) => Err(format!(
                "{cited} needs a command after `--`. For a sidecar, use --socket PATH alone"
            )),
            (false, true) => Err(format!(
                "{cited} with a command needs --standby, which runs the command on every member"
            )),
            (false, false) => self.check_sidecar(settings),
        }
    }

    fn check_sidecar(&self, settings: &Settings) -> Result<(), String> {
        let key = if self.restart == Restart::Always {
            "restart"
        } else if settings.stop_target.is_some() {
            "stop_target"
        } else {
            return Ok(());
        };
        Err(format!("a sidecar runs no command. Remove {}", cite(settings, key)))
    }

    fn warn_of_settings(&self, settings: &Settings) {
        if self.command.is_empty() {
            warn_if_overruled(settings, "cluster", settings.cluster.as_deref(), "HUSTINGS_CLUSTER");
            warn_if_overruled(settings, "id", settings.id.as_deref(), "HUSTINGS_NODE");
        }

        if settings.kill_holder == Some(true) && !self.has_clients() && !settings.witness {
            warn!(
                target: LOG_TARGET,
                "kill_holder has no effect without --standby or --socket: a command that outlasts \
                 the drain_limit is always killed"
            );
        }
        if settings.witness && settings.run().schedule.is_some() {
            warn!(target: LOG_TARGET, "{} has no effect on a witness", cite(settings, "schedule"));
        }
        if settings.witness && self.restart == Restart::Always {
            warn!(target: LOG_TARGET, "{} has no effect on a witness", cite(settings, "restart"));
        }

        // An outer `hustings run` sets both variables, so one alone is a typing error.
        if variable("HUSTINGS_ATTEMPT").is_some() && variable("HUSTINGS_DUE").is_none() {
            warn!(target: LOG_TARGET, "HUSTINGS_ATTEMPT is not a setting; did you mean HUSTINGS_ATTEMPTS?");
        }

        if settings.start_when == Some(StartWhen::Elected) {
            warn!(
                target: LOG_TARGET,
                "start_when is `elected`: the command may start while the former leader's still \
                 runs. Every write must be checked against HUSTINGS_FENCE"
            );
        }
    }
}

/// Returns the setting `socket`, or for a sidecar without it `HUSTINGS_SOCKET`. That variable is the
/// client's, and may be inherited from an outer `hustings run`, so it overrides nothing.
fn socket_path(command: &[OsString], settings: &Settings) -> Option<PathBuf> {
    let configured = settings.run().socket.clone();
    if !command.is_empty() {
        return configured;
    }
    let Some(of_clients) = variable(socket::ENV_VAR).map(PathBuf::from) else { return configured };

    match &configured {
        None if settings.witness => {
            warn!(target: LOG_TARGET, "HUSTINGS_SOCKET has no effect on a witness");
        }
        None => return Some(of_clients),
        Some(path) if *path != of_clients => warn!(
            target: LOG_TARGET,
            "HUSTINGS_SOCKET is {of_clients:?}, but this member serves {path:?}, as {} says",
            cite(settings, "socket")
        ),
        Some(_) => {}
    }
    configured
}

/// Warns if the file's value for `key` has won over the variable `name`. That happens when
/// `HUSTINGS_SOCKET` is set: this process then looks like the command of an outer `hustings run`,
/// and the variable is taken to describe that outer member.
fn warn_if_overruled(settings: &Settings, key: &str, in_force: Option<&str>, name: &str) {
    let is_from_file = matches!(settings.source_of(key), Source::File { .. });
    if is_from_file && variable(name).is_some_and(|value| value.to_str() != in_force) {
        warn!(target: LOG_TARGET, "{name} has no effect beside HUSTINGS_SOCKET: remove it, or {}", cite(settings, key));
    }
}

/// Reads an environment variable. An empty one counts as unset.
fn variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

/// Names a setting as the user gave it: `--standby`, `HUSTINGS_STANDBY` or `standby (a.toml:3)`.
fn cite(settings: &Settings, key: &str) -> String {
    match settings.source_of(key) {
        Source::Flag(name) | Source::Variable(name) => name,
        file @ Source::File { .. } => format!("{key} ({file})"),
        // The flag `--socket` assigns its field directly.
        _ => format!("--{key}"),
    }
}

/// Names the setting that makes this member serve a socket.
fn cite_clients(settings: &Settings) -> String {
    if settings.run().standby {
        cite(settings, "standby")
    } else if settings.run().socket.is_some() {
        cite(settings, "socket")
    } else {
        socket::ENV_VAR.to_owned()
    }
}
