//! Starts and ends the member: checks, log, telemetry, elector and exit code.

use std::process::ExitCode;
use std::time::Duration;

use hustings::Settings;
use hustings::elector::{Cause, Elector, StartWhen, Unready};
use hustings::event::StopCause;
use hustings::telemetry::{self, Exporter, Init};
use tracing::warn;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::{FilterExt, filter_fn};
use tracing_subscriber::prelude::*;

use super::supervisor::Supervisor;
use super::{Arguments, command, fail, stderr};

const ENDPOINTS: [&str; 3] = [
    "OTEL_EXPORTER_OTLP_ENDPOINT",
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    "OTEL_EXPORTER_OTLP_METRICS_ENDPOINT",
];
const MEMBERSHIP_TICK: Duration = Duration::from_millis(100);

/// An error means that the member has not started.
pub(super) async fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    log_to_stderr()?;
    let settings = arguments.settings.resolve()?;
    let mut of_elector = settings.clone();
    (of_elector.stop_signal, of_elector.stop_target) = (None, None);
    let builder = of_elector.builder().map_err(|error| error.to_string())?.on_current_runtime();
    check(&settings, arguments)?;
    let command = if settings.witness { Vec::new() } else { arguments.command.clone() };
    let exporter = exporter()?;
    let mut supervisor = Supervisor::new(command, arguments.restart, &settings)?;
    supervisor.wait_for_orphans().await;
    if supervisor.is_leaving() {
        return Ok(ExitCode::SUCCESS);
    }
    let builder = if exporter.is_some() { builder } else { builder.without_telemetry() };
    let elector = builder.start().await.map_err(|error| error.to_string())?;
    if let Err(error) = supervisor.prepare().await {
        elector.shutdown().await;
        return Err(error);
    }

    let mut is_removed = false;
    let until_removed = async {
        removed(&elector).await;
        is_removed = true;
    };
    supervisor.run(&elector, until_removed).await;
    elector.shutdown().await;
    let code = match elector.view().cause {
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
        _ if supervisor.is_leaving() => ExitCode::SUCCESS,
        _ => fail(1, "the member stopped unexpectedly: see the log above, and start it again"),
    };
    // Exports what is left.
    drop(exporter);
    Ok(code)
}

fn check(settings: &Settings, arguments: &Arguments) -> Result<(), String> {
    if settings.trust_connection_refused {
        return Err("trust_connection_refused is unsafe with `hustings run`: the command can \
                    outlive the member's port, and would overlap with its successor. Remove \
                    --trust-connection-refused, HUSTINGS_TRUST_CONNECTION_REFUSED or the key in \
                    the file, or set it to false"
            .to_owned());
    }
    match (arguments.command.first(), settings.witness) {
        (None, true) => {}
        (Some(program), true) => warn!("this member is a witness: it never runs {program:?}"),
        (None, false) => {
            return Err("no command to run. Put it after `--`, as in `hustings run --single -- \
                        ./worker`, or use --witness for a member that only votes"
                .to_owned());
        }
        (Some(program), false) => command::check(program)?,
    }
    if settings.start_when == Some(StartWhen::Elected) {
        warn!(
            "start_when is `elected`: the command may start while the former leader's still runs. \
             Every write must be checked against HUSTINGS_FENCE"
        );
    }
    Ok(())
}

/// Logs what `RUST_LOG` selects, or else warnings and the command's starts and ends. Admin commands
/// are always logged.
fn log_to_stderr() -> Result<(), String> {
    const DEFAULT: &str = "warn,hustings::run=info";
    let chosen = std::env::var("RUST_LOG").ok().filter(|text| !text.trim().is_empty());
    let parsed = EnvFilter::try_new(chosen.as_deref().unwrap_or(DEFAULT));
    // The variable may be meant for the command.
    let ignored = parsed.as_ref().err().map(ToString::to_string);
    let filter = parsed.unwrap_or_else(|_| EnvFilter::new(DEFAULT));
    let filter = filter.or(filter_fn(|line| line.fields().field("operator").is_some()));
    let lines = tracing_subscriber::fmt::layer().with_ansi(false).log_internal_errors(false);
    let log = tracing_subscriber::registry().with(lines.with_writer(stderr).with_filter(filter));
    log.try_init().map_err(|error| format!("cannot set up the log: {error}"))?;
    if let Some(error) = ignored {
        warn!("RUST_LOG is ignored: {error}. Use a level, such as RUST_LOG=info");
    }
    Ok(())
}

/// Without an endpoint nothing is exported, not even to localhost.
fn exporter() -> Result<Option<Exporter>, String> {
    let is_set = |name| {
        std::env::var_os(name)
            .is_some_and(|value| !value.as_encoded_bytes().trim_ascii().is_empty())
    };
    let init = || telemetry::init(Init::new("hustings").without_subscriber());
    ENDPOINTS.into_iter().any(is_set).then(init).transpose().map_err(|error| error.to_string())
}

/// Waits until this node, having been a member, is none. One that waits to be added keeps waiting.
async fn removed(elector: &Elector) {
    let (health, node) = (elector.watch_health(), elector.status().await.node);
    while !elector.members().iter().any(|member| member.node == node)
        || health.unready() == Some(Unready::NotAMember)
    {
        tokio::time::sleep(MEMBERSHIP_TICK).await;
    }
    while health.unready() != Some(Unready::NotAMember) {
        tokio::time::sleep(MEMBERSHIP_TICK).await;
    }
}
