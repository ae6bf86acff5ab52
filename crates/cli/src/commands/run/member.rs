//! Starts and ends the member of `hustings run`: checks, log, telemetry, elector and exit code.
//!
//! There are two modes. By default, the `Supervisor` (supervisor.rs) runs the user's command while
//! this member leads. With `--standby` or `--socket` (`has_clients`), *clients* request leadership
//! from a `Server` on a local socket, and the command, if any, runs on every member.

use std::process::ExitCode;
use std::sync::Arc;

use hustings::elector::{Cause, DRAIN_LIMIT, Elector};
use hustings::event::StopCause;
use hustings::internal::RunSettings;
use hustings::internal::StopReason;
use hustings::internal::{
    BuilderInternals, ElectorInternals, InitInternals, Plan, SettingsInternals,
};
use hustings::settings::SettingsError;
use hustings::telemetry::{self, Exporter, Init};
use hustings::{BoxError, ElectorBuilder, Settings};

use super::attempt::RUN_CLEANUP;
use super::log;
use super::removal::Removal;
use super::socket::{self, Listener, Server, Victims};
use super::supervisor::Supervisor;
use super::{Arguments, CommandLine, activation, fail};
use crate::terminal::passwords;

/// All that is checked and opened before the elector starts.
struct Parts {
    settings: Settings,
    arguments: Arguments,
    /// The job that `--schedule` declares, if any.
    plan: Option<Plan>,
    builder: ElectorBuilder,
    // In this order, the socket is closed before its directory is deleted.
    listener: Option<Listener>,
    supervisor: Supervisor,
}

/// Runs the member, and returns its exit code. An error means that it did not start.
pub(super) async fn run(command_line: &CommandLine) -> Result<ExitCode, String> {
    log::init()?;

    let exporter = exporter();
    let parts = Parts::new(command_line).and_then(|parts| match &exporter {
        Ok(_) => Ok(parts),
        Err(error) => Err(error.as_str().into()),
    });
    let Parts { settings, arguments, plan, builder, mut supervisor, listener } = match parts {
        Ok(parts) => parts,
        Err(error) => {
            // The journal and the span hide all that the log does. A `SettingsError` masks its
            // value itself, and its type decides the recorded reason.
            let is_masked = error.is::<SettingsError>();
            let error = if is_masked { error } else { passwords::mask(&error.to_string()).into() };

            command_line.settings.readable().record_failed_start(&error).await;
            return Err(activation::explain_busy_port(error.to_string()));
        }
    };
    let exporter = exporter?;

    // The command of this member's previous process may still run. No new cluster may form until it
    // has ended.
    supervisor.wait_for_orphans().await;
    if supervisor.is_shutting_down() {
        return Ok(ExitCode::SUCCESS);
    }

    let builder = if exporter.is_some() { builder } else { builder.without_telemetry() };
    let builder = builder.serve_metrics()?.log_leaders_of_run();
    let victims = Victims::default();
    let builder =
        if socket::kills_holder(&settings) { builder.observer(victims.clone()) } else { builder };
    let removal = Removal::default();
    let builder = builder.observer(removal.observer());
    let elector = builder.start().await.map_err(|error| error.to_string())?;

    let job_names = Arc::new(plan.iter().flat_map(Plan::names).map(str::to_owned).collect());
    elector.declare_jobs(&job_names);

    // Start the `lease-guard` process and the socket's server. Both need the running elector.
    let prepared = async {
        supervisor.prepare().await?;
        let Some(listener) = listener else { return Ok(None) };
        let has_fixed_socket = arguments.socket.is_some();
        listener.into_server(&elector, &settings, has_fixed_socket, victims).await.map(Some)
    };
    let mut server = match prepared.await {
        Ok(server) => server,
        Err(error) => {
            elector.begin_shutdown(StopReason::Error(error.clone()));
            elector.stopped().await;
            return Err(error);
        }
    };

    let mut is_removed = false;
    let until_removed = async {
        removal.wait(&elector).await;
        elector.begin_shutdown(StopReason::Removed);
        is_removed = true;
    };
    match &mut server {
        Some(server) => serve(server, &mut supervisor, &elector, until_removed).await,
        None => supervisor.run(&elector, plan.as_ref(), until_removed).await,
    }

    elector.begin_shutdown(supervisor.stop_reason());
    elector.stopped().await;
    let code = exit_code(&elector, &supervisor, is_removed);

    // Flushes the remaining telemetry.
    drop(exporter);
    Ok(code)
}

impl Parts {
    fn new(command_line: &CommandLine) -> Result<Parts, BoxError> {
        let settings = command_line.settings.resolve()?;
        let arguments = Arguments::new(&command_line.command, &settings);
        let plan = arguments.plan(&settings)?;
        let builder = elector_settings(&settings, &arguments).builder()?.on_current_runtime();
        arguments.check(&settings)?;

        let supervisor = Supervisor::new(&arguments, &settings)?;
        let listener = bind_socket(&arguments, &settings, &supervisor)?;
        Ok(Parts { settings, arguments, plan, builder, listener, supervisor })
    }
}

/// Adapts the user's settings for the elector.
fn elector_settings(settings: &Settings, arguments: &Arguments) -> Settings {
    // The supervisor acts on these. The elector would warn that they have no effect.
    let mut adapted = settings.clone();
    *adapted.run_mut() = RunSettings::default();
    adapted.stop_signal = None;
    adapted.stop_target = None;
    adapted.kill_holder = None;

    // A client that stops renewing its lease must be replaced even without a `work_timeout`.
    if arguments.has_clients() && settings.work_timeout.is_none_or(|limit| limit.is_zero()) {
        adapted.work_timeout = Some(socket::RENEWAL_TIMEOUT_DEFAULT);
    }
    // A scheduled run may use the whole drain limit, and only then gets its stop signal.
    if settings.run().schedule.is_some() {
        let drain_limit = settings.drain_limit.unwrap_or(DRAIN_LIMIT);
        adapted.drain_limit = Some(drain_limit.saturating_add(RUN_CLEANUP));
    }
    adapted
}

/// Binds the socket on which clients request leadership, if this member serves one.
fn bind_socket(
    arguments: &Arguments,
    settings: &Settings,
    supervisor: &Supervisor,
) -> Result<Option<Listener>, String> {
    if !arguments.has_clients() {
        return Ok(None);
    }

    let temporary = supervisor.runtime_dir().map(|directory| directory.join("socket"));
    let path = arguments.socket.clone().or(temporary);
    let path = path.ok_or("--standby needs a writable TMPDIR, or a path in --socket")?;
    Listener::bind(&path, settings.run().socket_mode).map(Some)
}

fn exit_code(elector: &Elector, supervisor: &Supervisor, is_removed: bool) -> ExitCode {
    match elector.view().cause {
        Cause::Stopped(StopCause::DuplicateNode) => fail(
            3,
            "another process runs on a copy of this member's data directory. Give each member a \
             directory of its own before you start this one again",
        ),
        _ if is_removed => fail(
            4,
            "this member was removed from the cluster. To bring it back, start it with --join and \
             add it again",
        ),
        _ if supervisor.is_shutting_down() => ExitCode::SUCCESS,
        _ => fail(1, "the member stopped unexpectedly: see the log above, and start it again"),
    }
}

/// Returns when the command has ended, the elector has stopped, and no client's lease runs.
async fn serve(
    server: &mut Server,
    supervisor: &mut Supervisor,
    elector: &Elector,
    removed: impl Future<Output = ()>,
) {
    let path = server.path().to_owned();
    let completion = server.completion();
    let until = async {
        tokio::select! {
            () = removed => {}
            () = elector.stopped() => {}
        }
    };
    tokio::select! {
        () = server.serve(elector) => {}
        () = supervisor.run_standby(elector, &path, &completion, until) => {}
    }

    elector.begin_shutdown(supervisor.stop_reason());
    elector.stopped().await;
    server.close().await;
}

/// Starts the OTLP exporter if an endpoint is set. Traces or metrics without an endpoint are not
/// exported, not even to localhost.
fn exporter() -> Result<Option<Exporter>, String> {
    if !Init::check_for_endpoint() {
        return Ok(None);
    }

    let init = Init::new("hustings").without_subscriber().without_default_endpoint();
    telemetry::init(init).map(Some).map_err(|error| error.to_string())
}
