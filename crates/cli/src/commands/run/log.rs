//! The filter and the writer of the log of `hustings run`.
//!
//! The member never waits for its log: it queues 1 MiB, drops the rest, and reports how much. If
//! the reader is gone, the command may die of SIGPIPE once. Later starts write to `/dev/null` until
//! there is a reader again.

use tracing::{Level, Metadata, warn};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::{FilterExt, filter_fn};
use tracing_subscriber::prelude::*;

use super::stderr;

const LOG_TARGET: &str = "hustings::run::log";

/// The targets that are logged at INFO by default. All others are logged at WARN.
const INFO_TARGETS: [&str; 3] = ["hustings::service", "hustings::run", "hustings::jobs"];

/// Logs the default lines, admin commands, and whatever `RUST_LOG` selects.
///
/// The command inherits `RUST_LOG`, and the variable is often meant for it alone. So only a
/// directive that names `hustings` can remove a default line.
pub(super) fn init() -> Result<(), String> {
    let directives = std::env::var("RUST_LOG").unwrap_or_default();
    let (selected, overridden, invalid) = match EnvFilter::try_new(directives.trim()) {
        Ok(selected) => (selected, own_targets(&directives), None),
        Err(error) => (EnvFilter::new("off"), Vec::new(), Some(error)),
    };
    let kept = filter_fn(move |line| {
        let is_admin_command = line.fields().field("operator").is_some();
        let is_overridden = overridden.iter().any(|target| line.target().starts_with(target));
        is_admin_command || (is_default(line) && !is_overridden)
    });

    let lines = tracing_subscriber::fmt::layer().with_ansi(false).log_internal_errors(false);
    tracing_subscriber::registry()
        .with(lines.with_writer(stderr).with_filter(selected.or(kept)))
        .try_init()
        .map_err(|error| format!("cannot set up the log: {error}"))?;

    if let Some(error) = invalid {
        warn!(target: LOG_TARGET, "RUST_LOG is ignored: {error}. Use a level, such as RUST_LOG=info");
    }
    Ok(())
}

fn is_default(line: &Metadata<'_>) -> bool {
    let logs_info = INFO_TARGETS.iter().any(|target| line.target().starts_with(target));
    *line.level() <= if logs_info { Level::INFO } else { Level::WARN }
}

/// Returns the targets within `hustings` for which `directives` set a level.
fn own_targets(directives: &str) -> Vec<String> {
    directives
        .split(',')
        .map(|directive| directive.split_once('=').map_or(directive, |(target, _)| target).trim())
        .filter(|target| *target == "hustings" || target.starts_with("hustings::"))
        .map(str::to_owned)
        .collect()
}
