//! `hustings job`: lists a group's jobs, and gives an operator's *orders* about one of them.
//!
//! `job/cluster.rs` carries an order through changes of the leader, `job/list.rs` prints jobs, and
//! `job/retry_all.rs` repeats all lost runs.

mod cluster;
mod list;
mod retry_all;

use std::io::{self, Write};
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use hustings::status::{JobAction, JobOrder, JobOrderStatus, Status};
use hustings_trace::internal::printable;

use crate::cluster::admin::Target;
use crate::terminal::output::stderr;
use crate::verdict::Verdict;
use cluster::Cluster;

/// The longest name of an operator that a member accepts, in bytes.
const OPERATOR_LEN_MAX: usize = 96;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show each job's state, last success and lost runs, and the latest orders.
    List {
        #[command(flatten)]
        to: Target,
        /// Show only this job.
        name: Option<String>,
        /// Print one JSON object per job.
        #[arg(long)]
        json: bool,
    },
    /// Start an extra run of a scheduled job, and leave its schedule alone.
    Run {
        #[command(flatten)]
        order: OrderArgs,
        /// Wait until the run has ended, and exit by its outcome.
        #[arg(long)]
        wait: bool,
    },
    /// Repeat a lost run, with its due time and fresh attempts.
    Retry(Retry),
    /// Keep a job from starting until it is resumed.
    Pause(OrderArgs),
    /// Let a paused job run again.
    Resume(OrderArgs),
    /// End one run of a scheduled job, with no retry.
    Cancel {
        #[command(flatten)]
        order: OrderArgs,
        /// The run's due time, as `job list` prints it [default: the run in progress].
        #[arg(long, value_name = "TIME", value_parser = parse_due)]
        due: Option<SystemTime>,
        /// Wait until the run has ended.
        #[arg(long)]
        wait: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct OrderArgs {
    #[command(flatten)]
    to: Target,
    /// The job's name.
    name: String,
    /// The order's id. Repeated with the same id, an order takes effect once [default: random].
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Print the order's record as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct Retry {
    #[command(flatten)]
    to: Target,
    /// The job's name [default with --all: every job].
    #[arg(required_unless_present = "all")]
    name: Option<String>,
    /// The run's due time, as `job list` prints it [default: the latest lost run].
    #[arg(long, value_name = "TIME", value_parser = parse_due)]
    due: Option<SystemTime>,
    /// Repeat each lost run that `job list` shows, the oldest first, and wait for each.
    #[arg(long, conflicts_with_all = ["due", "id"])]
    all: bool,
    /// Repeat the run even if it may have done its work.
    #[arg(long)]
    force: bool,
    /// Wait until the run has ended, and exit by its outcome.
    #[arg(long)]
    wait: bool,
    /// The order's id. Repeated with the same id, an order takes effect once [default: random].
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Print the order's record as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    /// The command was not carried out.
    #[error("{0}")]
    NotDone(String),
    #[error(
        "a leader may have committed the order, so the outcome is unknown: it is safe to repeat \
         the command with --id {id}. The last try: {cause}"
    )]
    Unconfirmed { id: String, cause: String },
    #[error(
        "order {id} was committed, but no member has reported it for {waited:?}. Its outcome is \
         unknown: check `hustings job list`"
    )]
    Unreported { id: String, waited: Duration },
    #[error(transparent)]
    Io(#[from] io::Error),
}

pub(crate) async fn run(command: Command, out: &mut dyn Write) -> io::Result<Verdict> {
    match execute(&command, out).await {
        Ok(verdict) => Ok(verdict),
        Err(Failure::Io(error)) => Err(error),
        Err(failure) => {
            let _ = writeln!(stderr(), "error: {}", printable(&failure.to_string()));
            Ok(Verdict::Failed)
        }
    }
}

async fn execute(command: &Command, out: &mut dyn Write) -> Result<Verdict, Failure> {
    let of_retry;
    let (arguments, mut order, mut due, wait) = match command {
        Command::List { to, name, json } => {
            return list::run(to, name.as_deref(), *json, out).await;
        }
        Command::Run { order, wait } => (order, JobOrder::run(&order.name), None, *wait),
        Command::Retry(retry) => {
            let Retry { to, name: Some(name), all: false, id, json, .. } = retry else {
                return retry_all::run(retry, out).await;
            };
            of_retry =
                OrderArgs { to: to.clone(), name: name.clone(), id: id.clone(), json: *json };
            let order = JobOrder::retry(name);
            (&of_retry, if retry.force { order.force() } else { order }, retry.due, retry.wait)
        }
        Command::Pause(order) => (order, JobOrder::pause(&order.name), None, false),
        Command::Resume(order) => (order, JobOrder::resume(&order.name), None, false),
        Command::Cancel { order, due, wait } => (order, JobOrder::cancel(&order.name), *due, *wait),
    };
    let id = arguments.id.clone().unwrap_or_else(random_id);
    let is_cancel = matches!(command, Command::Cancel { .. });

    // A cancel names its run, so that sending it again cannot end a later one.
    let mut cluster = Cluster::connect(&arguments.to).await?;
    if is_cancel && due.is_none() {
        due = run_to_cancel(&cluster.newest_status().await, &arguments.name, &id)?;
    }
    if let Some(due) = due {
        order = order.due(due);
    }

    if matches!(command, Command::Resume(_)) {
        let jobs = cluster.newest_status().await.jobs;
        if jobs.iter().any(|job| job.name == arguments.name && job.paused.is_none()) {
            warn(&format!("job {} is not paused", arguments.name));
        }
    }

    let mut record = cluster.commit(order.by(operator()), &id).await?;
    if !is_cancel && !matches!(command, Command::Resume(_)) && record.result.is_none() {
        warn_of_other_run(&cluster.newest_status().await, &record);
    }
    if wait && record.result.is_none() {
        let _ = writeln!(stderr(), "{}; waiting for its end", printable(&describe(&record)));
        record = cluster.await_result(&id).await?;
    }

    if arguments.json {
        writeln!(out, "{}", serde_json::json!(record))?;
    } else {
        writeln!(out, "{}", printable(&describe(&record)))?;
    }
    let intended = if is_cancel { "cancelled" } else { "succeeded" };
    let has_failed = wait && record.result.as_deref() != Some(intended);
    Ok(if has_failed { Verdict::Failed } else { Verdict::Success })
}

/// Orders an extra run, as `job run` does, and returns the order's id.
pub(crate) async fn order_run(target: &Target, job: &str) -> Result<String, String> {
    let order = JobOrder::run(job).by(operator());
    let commit = async { Cluster::connect(target).await?.commit(order, &random_id()).await };
    commit.await.map(|record| record.id).map_err(|failure| failure.to_string())
}

fn random_id() -> String {
    format!("{:016x}", rand::random::<u64>())
}

/// Returns the due time of a job's current run. The leader refuses one that has ended. It also
/// refuses an unknown or continuous job, for which this returns `None`.
fn run_to_cancel(status: &Status, name: &str, id: &str) -> Result<Option<SystemTime>, Failure> {
    let scheduled = status.jobs.iter().find(|job| job.name == name && job.next_due.is_some());
    let Some(job) = scheduled else { return Ok(None) };

    // An ordered run waits for a scheduled one that has begun, unless a pause holds its retries.
    let is_retrying = job.retry_at.is_some() && job.paused.is_none();
    let current = match &job.ordered {
        Some(run) if run.running_since.is_some() => Some(&run.due),
        Some(run) if job.running_since.is_none() && !is_retrying => Some(&run.due),
        _ => job.due.as_ref(),
    };

    let repeated = status.job_orders.iter().find(|order| order.id == id);
    let Some(due) = repeated.and_then(|order| order.due.as_ref()).or(current) else {
        let reason = format!("job {name} has no run in progress. Nothing was changed");
        return Err(Failure::NotDone(reason));
    };
    parse_due(due).map(Some).map_err(Failure::NotDone)
}

fn describe(order: &JobOrderStatus) -> String {
    let JobOrderStatus { id, job, at, .. } = order;
    let state = match (order.result.as_deref(), order.action.as_str()) {
        (Some("succeeded"), _) => "has succeeded".to_owned(),
        (Some("cancelled"), _) => "was cancelled".to_owned(),
        (Some(reason), _) => format!("did not succeed ({reason})"),
        (None, "pause") => format!("was paused at {at}"),
        (None, "resume") => format!("was resumed at {at}"),
        (None, "cancel") => "is being cancelled".to_owned(),
        (None, _) => "will run".to_owned(),
    };

    let due = order.due.as_ref().map(|due| format!(" (due {due})")).unwrap_or_default();
    let error = order.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
    format!("order {id}: job {job}{due} {state}{error}")
}

/// Warns of a run that a pause does not stop, or that an ordered run has to wait for.
fn warn_of_other_run(status: &Status, order: &JobOrderStatus) {
    let Some(job) = status.jobs.iter().find(|job| job.name == order.job) else { return };
    let Some(ordered) = &job.ordered else { return };
    let remedy =
        format!("To end the ordered run, use `hustings job cancel` with --due {}", ordered.due);

    let is_retrying = job.retry_at.is_some() && job.paused.is_none();
    if order.action == JobAction::Pause {
        warn(&format!("the ordered run and its retries go on during the pause. {remedy}"));
    } else if let Some(due) =
        job.due.as_ref().filter(|_| is_retrying || job.running_since.is_some())
    {
        warn(&format!("the ordered run waits for the unfinished one that was due {due}. {remedy}"));
    }
}

fn warn(text: &str) {
    let _ = writeln!(stderr(), "warning: {}", printable(text));
}

/// Returns `user@host`, in the characters and the length that a member accepts.
fn operator() -> String {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let user = ["SUDO_USER", "USER", "LOGNAME", "USERNAME"].into_iter().find_map(variable);

    #[cfg(unix)]
    let user = user.or_else(|| Some(format!("uid{}", rustix::process::getuid().as_raw())));
    #[cfg(unix)]
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    #[cfg(not(unix))]
    let host = variable("COMPUTERNAME").unwrap_or_default();

    let operator = format!("{}@{host}", user.unwrap_or_default());
    let mut operator = operator.replace(|c: char| c.is_control() || matches!(c, '"' | '\\'), "_");
    while operator.len() > OPERATOR_LEN_MAX {
        operator.pop();
    }
    operator
}

fn parse_due(text: &str) -> Result<SystemTime, String> {
    humantime::parse_rfc3339(text).map_err(|_| {
        "expected a due time in UTC as `hustings job list` prints it, such as 2026-03-01T02:30:00Z"
            .to_owned()
    })
}
