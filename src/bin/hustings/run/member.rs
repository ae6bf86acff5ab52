//! Starts and ends the member of `hustings run`: checks, log, telemetry, elector and exit code.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use hustings::Settings;
use hustings::elector::{Cause, DRAIN_LIMIT, Elector, StartWhen, Unready};
use hustings::event::StopCause;
use hustings::jobs::internal::Plan;
use hustings::telemetry::{self, Exporter, Init};
use tracing::warn;

use super::attempt::RUN_CLEANUP;
use super::log::{self, LeaderLog};
use super::socket::{self, Listener, Server};
use super::supervisor::Supervisor;
use super::{Arguments, Restart, activation, command, fail};

const ENDPOINTS: [&str; 3] = [
    "OTEL_EXPORTER_OTLP_ENDPOINT",
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    "OTEL_EXPORTER_OTLP_METRICS_ENDPOINT",
];
const MEMBERSHIP_TICK: Duration = Duration::from_millis(100);

/// Runs the member, and returns its exit code. An error means that it did not start.
pub(super) async fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    log::init()?;
    let settings = arguments.settings.resolve().map_err(activation::explain_busy_port)?;
    let mut elector_settings = settings.clone();
    (elector_settings.stop_signal, elector_settings.stop_target) = (None, None);
    elector_settings.kill_holder = false;
    let socket = socket_path(arguments);
    let has_fixed_socket = socket.is_some();
    let has_clients = arguments.standby || has_fixed_socket;
    if has_clients && settings.work_timeout.is_none_or(|limit| limit.is_zero()) {
        elector_settings.work_timeout = Some(socket::RENEWAL_TIMEOUT_DEFAULT);
    }
    let plan = plan(arguments, has_clients)?;
    if plan.is_some() {
        elector_settings.drain_limit =
            Some(settings.drain_limit.unwrap_or(DRAIN_LIMIT).saturating_add(RUN_CLEANUP));
    }
    let builder =
        elector_settings.builder().map_err(|error| error.to_string())?.on_current_runtime();
    check(&settings, arguments, has_clients)?;
    let exporter = exporter()?;
    let mut supervisor = Supervisor::new(arguments, &settings)?;
    let bind = || {
        let path = socket.or(supervisor.runtime_dir().map(|directory| directory.join("socket")));
        let path = path.ok_or("--standby needs a writable TMPDIR, or a path in --socket")?;
        Listener::bind(&path, arguments.socket_mode)
    };
    let listener = has_clients.then(bind).transpose()?;
    supervisor.wait_for_orphans().await;
    if supervisor.is_shutting_down() {
        return Ok(ExitCode::SUCCESS);
    }
    let builder = if exporter.is_some() { builder } else { builder.without_telemetry() };
    let builder = builder.serve_metrics()?.observer(LeaderLog::new(&settings));
    let elector = builder.start().await.map_err(|error| error.to_string())?;
    let prepared = async {
        supervisor.prepare().await?;
        let Some(listener) = listener else { return Ok(None) };
        listener.into_server(&elector, &settings, has_fixed_socket).await.map(Some)
    };
    let mut server = match prepared.await {
        Ok(server) => server,
        Err(error) => {
            elector.shutdown().await;
            return Err(error);
        }
    };

    let mut is_removed = false;
    let until_removed = async {
        wait_until_removed(&elector).await;
        is_removed = true;
    };
    match &mut server {
        Some(server) => serve(server, &mut supervisor, &elector, until_removed).await,
        None => supervisor.run(&elector, plan.as_ref(), until_removed).await,
    }
    elector.shutdown().await;
    let code = exit_code(&elector, &supervisor, is_removed);

    // Flushes the remaining telemetry.
    drop(exporter);
    Ok(code)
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
    let until = async {
        tokio::select! {
            () = removed => {}
            () = elector.stopped() => {}
        }
    };
    tokio::select! {
        () = server.serve(elector) => {}
        () = supervisor.run_standby(elector, &path, until) => {}
    }
    elector.shutdown().await;
    server.close().await;
}

/// Returns `--socket`, or for a sidecar `HUSTINGS_SOCKET`. With a command the variable is ignored,
/// since it may be inherited from an outer `hustings run`.
fn socket_path(arguments: &Arguments) -> Option<PathBuf> {
    let is_sidecar = |path: &OsString| arguments.command.is_empty() && !path.is_empty();
    arguments
        .socket
        .clone()
        .or(std::env::var_os(socket::ENV_VAR).filter(is_sidecar).map(Into::into))
}

/// Returns the job that `--schedule` declares.
fn plan(arguments: &Arguments, has_clients: bool) -> Result<Option<Plan>, String> {
    let Some(schedule) = &arguments.schedule else { return Ok(None) };
    if has_clients {
        return Err(
            "--schedule runs a command, so it cannot be combined with --standby or a socket. \
                    A program that uses the socket declares its jobs itself, with hustings.Job"
                .to_owned(),
        );
    }
    if arguments.restart == Restart::Always {
        return Err("--schedule decides when the command runs again. Remove --restart".to_owned());
    }

    // The name is fixed, because a deploy may change the command's path and arguments.
    let mut plan = Plan::default();
    plan.add("command", Some(schedule), None, arguments.attempts)
        .map_err(|error| error.to_string())?;
    Ok(Some(plan))
}

fn check_clients(
    settings: &Settings,
    arguments: &Arguments,
    has_clients: bool,
) -> Result<(), &'static str> {
    let has_command = !arguments.command.is_empty();
    Err(match (has_clients, arguments.standby) {
        (false, _) if arguments.socket_mode.is_some() => {
            "--socket-mode needs --standby or --socket"
        }
        (true, _) if settings.witness => {
            "a witness never leads, so it serves no socket. Remove --standby, --socket or HUSTINGS_SOCKET"
        }
        (true, true) if !has_command => {
            "--standby needs a command after `--`. For a sidecar, use --socket PATH alone"
        }
        (true, false) if has_command => {
            "--socket with a command needs --standby, which runs the command on every member"
        }
        (true, false) if arguments.restart == Restart::Always || settings.stop_target.is_some() => {
            "a sidecar runs no command. Remove --restart and stop_target"
        }
        _ => return Ok(()),
    })
}

fn check(settings: &Settings, arguments: &Arguments, has_clients: bool) -> Result<(), String> {
    check_clients(settings, arguments, has_clients)?;
    if settings.trust_connection_refused {
        return Err("trust_connection_refused is unsafe with `hustings run`: the command can \
                    outlive the member's port, and would overlap with its successor. Remove \
                    --trust-connection-refused, HUSTINGS_TRUST_CONNECTION_REFUSED or the key in \
                    the file, or set it to false"
            .to_owned());
    }
    match (arguments.command.first(), settings.witness) {
        (None, is_witness) if is_witness || has_clients => {}
        (Some(program), true) => warn!("this member is a witness: it never runs {program:?}"),
        (None, _) => {
            return Err("no command to run. Put it after `--`, as in `hustings run --single -- \
                        ./worker`. Use --socket for a sidecar, or --witness for a member that only votes"
                .to_owned());
        }
        (Some(program), false) => command::check(program)?,
    }
    activation::check(!arguments.command.is_empty() && !settings.witness, arguments.standby)?;
    if settings.kill_holder && !has_clients && !settings.witness {
        warn!(
            "kill_holder has no effect without --standby or --socket: a command that outlasts the drain_limit is always killed"
        );
    }
    if settings.start_when == Some(StartWhen::Elected) {
        warn!(
            "start_when is `elected`: the command may start while the former leader's still runs. \
             Every write must be checked against HUSTINGS_FENCE"
        );
    }
    Ok(())
}

/// Starts the OTLP exporter if an endpoint is set. Traces or metrics without an endpoint are not
/// exported, not even to localhost.
fn exporter() -> Result<Option<Exporter>, String> {
    let is_set = |name| {
        std::env::var_os(name)
            .is_some_and(|value| !value.as_encoded_bytes().trim_ascii().is_empty())
    };
    let init =
        || telemetry::init(Init::new("hustings").without_subscriber().without_default_endpoint());
    ENDPOINTS.into_iter().any(is_set).then(init).transpose().map_err(|error| error.to_string())
}

/// Waits until this node is removed from the cluster. A node that has yet to join keeps waiting.
async fn wait_until_removed(elector: &Elector) {
    let (mut health, node) = (elector.watch_health(), elector.status().await.node);
    while !elector.members().iter().any(|member| member.node == node)
        || health.unready() == Some(Unready::NotAMember)
    {
        tokio::time::sleep(MEMBERSHIP_TICK).await;
    }
    loop {
        match health.unready() {
            Some(Unready::NotAMember) => return,
            // A stall hides the other reasons, and its end sends no notification.
            Some(Unready::Stalled) => tokio::time::sleep(MEMBERSHIP_TICK).await,
            _ => _ = health.changed().await,
        }
    }
}
