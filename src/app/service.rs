//! The entry point of a Rust service: a member with the defaults of `hustings run`, its work, and
//! its shutdown.

mod monitor;
mod probe;
mod signals;
mod teardown;

use std::fmt;
use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::time::Duration;

use tokio::sync::oneshot;
use tracing::instrument::WithSubscriber;

use self::monitor::Monitored;
use crate::app::jobs::runtime::{has_lost_runtime, while_runtime_lasts};
use crate::app::jobs::{Job, Jobs, require_job};
use crate::app::settings::Settings;
use crate::host::clock::spawn_isolated;
use crate::host::heap::boxed;
use crate::host::panics::{catch_panic, panic_message};
use crate::member::elector::while_leader::{Runner, run_with_retries};
use crate::member::elector::{
    BoxError, Elector, ElectorBuilder, LeadError, Leadership, StopReason,
};
use crate::member::work::poll::mark_spans_dropped;
use crate::observe::journal::Milestone;
use crate::telemetry;

/// The longest wait for the journal's line about a start or a stop. The process may exit next, and
/// a restart loop would then leave no trace.
const JOURNAL_WAIT_MAX: Duration = Duration::from_millis(500);

/// One replica of a service: a member that runs your function or your jobs while it leads.
///
/// ```no_run
/// use hustings::jobs::{Job, Run};
/// use hustings::{BoxError, Leadership, Service, Settings};
///
/// #[tokio::main]
/// async fn main() -> Result<(), BoxError> {
///     let service = Service::start(Settings::from_env()?).await?;
///     // Spawn the web server here, with a clone of `service.elector()` for its handlers.
///     service.run_jobs([Job::scheduled("report", "30 2 * * *", report)]).await
/// }
///
/// async fn report(lead: Leadership, run: Run) -> Result<(), BoxError> {
///     println!("the report due {:?} has the fencing token {}", run.due, lead.fence());
///     Ok(())
/// }
/// ```
///
/// Unless you have configured otherwise, the member:
///
/// - tolerates pauses of 2 s, and keeps a journal in its data directory;
/// - serves the probes, the status and `/metrics` on its port, also with a custom transport;
/// - logs its start, each change of leader and its problems to standard error;
/// - exports by OTLP if an `OTEL_*` variable names a collector;
/// - hands over and stops at SIGTERM or Ctrl-C. A second Ctrl-C ends the process at once. On Windows,
///   Ctrl-Break and a closed terminal count as SIGTERM, and in a Windows service so does a system
///   shutdown.
///
/// The work and each attempt of a job get a thread of their own, on which they use your tokio
/// runtime. So a call that blocks holds up neither the other jobs nor your web server. If it never
/// returns, the run is [stuck](crate::guide::work#stuck-work), and `/live` asks for a restart. The
/// same holds if your runtime [runs no task](crate::guide::work#a-blocked-runtime) for 30 s, and the
/// work has timed out too. After SIGTERM or Ctrl-C, the service ends such a process once the member
/// has stopped, with the exit status 143 or 130.
///
/// Dropping the service, or the future that runs it, stops the member in the background, and lets
/// its runs finish. If the runtime shuts down first, as when `main` returns, the runs are cancelled
/// and the member hands over. That delays the runtime's shutdown by at most a second. To keep your
/// runs whole, await [`Elector::stopped`] before `main` returns.
///
/// While the runtime shuts down, the work may be polled one last time, so that an idle loop can
/// return. It then finds the tasks that it has spawned cancelled, so pass their `JoinError` on with
/// `?` instead of unwrapping it. Code in `spawn_blocking` is not cancelled. After
/// `std::process::exit` or `Runtime::shutdown_background`, the exit counts as a crash.
///
/// tokio cannot remove a signal handler, so from [`Service::start`] on, SIGTERM no longer ends the
/// process. A loop that retries `start` must watch for SIGTERM itself. So must a loop that stops
/// the service with [`Service::until`] and starts it again, because `run` returns `Ok` both after
/// that stop and after a signal.
#[must_use = "the member stops when this is dropped"]
pub struct Service {
    member: Monitored,
    until: Pin<Box<dyn Future<Output = ()> + Send>>,
    _stop: StopOnDrop,
}

/// Shuts the member down, although the application has clones of the elector.
struct StopOnDrop(Monitored);

/// The configuration of a member: [`Settings`] or an [`ElectorBuilder`]. It is not exported, so
/// that nothing else implements it.
pub trait SettingsOrBuilder {
    /// The cluster's name, if it is set.
    fn cluster_name(&self) -> Option<&str>;
    /// Checks the configuration, and records an error as a failed start.
    fn into_builder(self) -> impl Future<Output = Result<ElectorBuilder, BoxError>> + Send;
}

impl Service {
    /// Starts a member from [`Settings`] or an [`ElectorBuilder`]. Returns once it listens, and
    /// never waits for its peers.
    ///
    /// If you have a `tracing` subscriber or a [tracer provider](telemetry::tracer_provider) of
    /// your own, install it before this call. It is then used as it is.
    ///
    /// # Errors
    /// A setting or an `OTEL_*` variable is invalid, or the storage or the port cannot be opened.
    /// With a custom transport, members that share a host need [`ElectorBuilder::admin_addresses`].
    ///
    /// After an error, SIGTERM no longer ends the process. Return from `main`, or handle the signal.
    ///
    /// # Cancel safety
    /// Cancel safe: if the future is dropped, the member stops. As after an error, SIGTERM then no
    /// longer ends the process.
    pub async fn start(member: impl SettingsOrBuilder) -> Result<Service, BoxError> {
        // First, so that neither a signal nor a warning about the settings is lost.
        let monitor = monitor::runtime().map_err(|error| error.to_string())?;
        let signals = signals::listen(&monitor)?;
        telemetry::init_if_needed(member.cluster_name().unwrap_or("hustings"))?;

        let elector = match start_member(member).await {
            Ok(elector) => elector,
            Err(error) => {
                monitor::flush().await;
                return Err(error);
            }
        };
        elector.mark_as_service();

        let member = Monitored::start(monitor, elector.clone(), signals);
        let stop = StopOnDrop(member.clone());
        if let Some(journal) = elector.journal() {
            let wait = move || journal.wait_for(Milestone::Start, JOURNAL_WAIT_MAX);
            tokio::task::spawn_blocking(wait).await?;
        }
        Ok(Service { member, until: Box::pin(pending()), _stop: stop })
    }

    /// Returns the member. Clone it for HTTP handlers, which ask it
    /// [whether this replica leads](Elector::leadership) or [who does](Elector::leader).
    #[must_use]
    pub fn elector(&self) -> &Elector {
        &self.member.elector
    }

    /// Also hands over and stops when `stop` completes, as at SIGTERM. Each call adds a future.
    pub fn until(self, stop: impl Future + Send + 'static) -> Service {
        let earlier = self.until;
        let stop = Box::pin(stop);
        let until = Box::pin(async move {
            tokio::select! {
                () = earlier => {}
                _ = stop => {}
            }
        });
        Service { until, ..self }
    }

    /// Runs the [jobs](crate::guide::schedules) whenever this member leads. **This is the
    /// recommended way to run work.** Returns once it was told to stop, its runs have ended, and it
    /// has handed over.
    ///
    /// # Errors
    /// At once, a [`JobError`](crate::jobs::JobError) for an invalid job, or if the member has a
    /// [`Requests`](crate::jobs::Requests) whose job is missing. Otherwise those of [`Service::run`].
    ///
    /// # Cancel safety
    /// Not cancel safe, like [`run`](Self::run).
    pub fn run_jobs<J: IntoIterator<Item = Job>>(
        self,
        jobs: J,
    ) -> impl Future<Output = Result<(), BoxError>> + Send + use<J> {
        let jobs = Jobs::new(jobs).and_then(|jobs| require_job(self.elector()).map(|()| jobs));
        async move {
            match jobs {
                Ok(jobs) => {
                    jobs.declare(self.elector());
                    self.run(move |lead| jobs.run(lead)).await
                }
                Err(invalid) => {
                    self.close(StopReason::Error(invalid.to_string())).await;
                    Err(invalid.into())
                }
            }
        }
    }

    /// Use this instead of [`run_jobs`](Self::run_jobs) for a single loop without a schedule.
    ///
    /// Runs `work` whenever this member leads. Returns once it was told to stop, the work has
    /// ended, and it has handed over. [`Leadership`] shows how work learns that it must stop.
    /// When the lease is ending, the work is dropped within 50 ms of that request. Its future may
    /// take as much memory as that of any tokio task.
    ///
    /// The member keeps voting, however the work ends by itself:
    ///
    /// | the work | result |
    /// |---|---|
    /// | returns an error, or panics | It has [failed](crate::guide::work#failures), and starts again on the next member. [Beside a second task](crate::Elector::while_leader), it stays on this one. |
    /// | returns `Ok` | It runs again only under the next leadership. The member raises `leads_without_work`. |
    /// | returns [`GiveUp`](crate::GiveUp) | It moves, and does not start again in this process. The member raises `work_absent`. |
    ///
    /// # Errors
    /// [`LeadError::Stopped`] if the member has stopped by itself, as when another process runs on
    /// a copy of its data directory. After a shutdown, [`LeadError::Work`] if the work had given up.
    ///
    /// # Cancel safety
    /// Not cancel safe: dropping the future stops the member in the background. To stop it and
    /// wait, use [`until`](Self::until).
    pub async fn run<F, Fut>(mut self, work: F) -> Result<(), BoxError>
    where
        F: FnMut(Leadership) -> Fut + Send + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let _probe = probe::start(&self.member);
        teardown::guard(&self.member);

        let elector = self.elector().clone();
        let (gave_up, mut last_error) = oneshot::channel();
        let leading = lead(elector.clone(), Box::new(work), gave_up);
        spawn_isolated("hustings-work", leading.with_current_subscriber())?;

        // This does not wait for the work's thread, which may be stuck.
        let was_told_to_stop = tokio::select! {
            () = elector.stopped() => elector.is_leaving(),
            () = &mut self.until => true,
        };
        self.close(StopReason::Shutdown).await;

        match last_error.try_recv() {
            _ if !was_told_to_stop => Err(LeadError::Stopped.into()),
            Ok(error) => Err(LeadError::Work(error).into()),
            Err(_) => Ok(()),
        }
    }

    /// Stops the member, and waits until its last spans are sent.
    async fn close(self, reason: StopReason) {
        self.member.elector.begin_shutdown(reason);
        self.member.finished.cancelled().await;
    }
}

async fn start_member(member: impl SettingsOrBuilder) -> Result<Elector, BoxError> {
    let builder = member.into_builder().await?.with_service_defaults()?;
    Ok(builder.start().await?)
}

/// Runs the work under each leadership, until the member stops or the work gives up.
async fn lead<F, Fut>(elector: Elector, mut work: F, gave_up: oneshot::Sender<BoxError>)
where
    F: FnMut(Leadership) -> Fut,
    Fut: Future<Output = Result<(), BoxError>>,
{
    let without_panics = |lead: Leadership| {
        let called = catch_unwind(AssertUnwindSafe(|| boxed(|| work(lead.clone()))));
        async move {
            let future = called.map_err(|panic| panic_message(&*panic))?;
            let result = catch_panic(until_cut_off(&lead, future)).await;
            result.map_err(|panic| panic_message(&*panic))?
        }
    };

    let ended = run_with_retries(&elector, without_panics, Runner::Service).await;
    if let Err(LeadError::Work(error)) = ended {
        let _ = gave_up.send(error);
        tracing::error!(
            target: "hustings::service",
            "the work gave up: this member only votes until you restart it"
        );
    }
}

/// Runs the work, and drops it if its runtime is blocked or gone.
async fn until_cut_off(
    lead: &Leadership,
    work: impl Future<Output = Result<(), BoxError>>,
) -> Result<(), BoxError> {
    let session = &lead.session;
    let cut_off = async {
        session.lease.cut_off.cancelled().await;
        // A scheduler cancels its attempts itself, and stays to commit their outcomes.
        if session.runs_jobs() {
            pending::<()>().await;
        }
        mark_spans_dropped(session, "cancelled");
    };

    let result = tokio::select! {
        biased;
        result = while_runtime_lasts(lead, work) => result,
        () = cut_off => return Ok(()),
    };

    // After the request to stop, work that has ended with its runtime counts as stopped.
    if has_lost_runtime(lead) {
        lead.lost().await;
        return Ok(());
    }
    result
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        let Monitored { elector, finished, .. } = &self.0;
        if finished.is_cancelled() {
            return;
        }

        elector.mark_service_stopping();
        elector.begin_shutdown(StopReason::Dropped);
        if let Some(journal) = elector.journal() {
            journal.wait_for(Milestone::StopReason, JOURNAL_WAIT_MAX);
        }
        teardown::guard(&self.0);
    }
}

impl SettingsOrBuilder for Settings {
    fn cluster_name(&self) -> Option<&str> {
        self.cluster.as_deref()
    }

    async fn into_builder(self) -> Result<ElectorBuilder, BoxError> {
        let settings = self.with_default_journal();
        let error = match settings.builder() {
            Ok(builder) => return Ok(builder),
            Err(error) => error.into(),
        };
        settings.record_failed_start(&error).await;
        Err(error)
    }
}

impl SettingsOrBuilder for ElectorBuilder {
    fn cluster_name(&self) -> Option<&str> {
        self.given_cluster()
    }

    async fn into_builder(self) -> Result<ElectorBuilder, BoxError> {
        Ok(self)
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service").field("elector", self.elector()).finish_non_exhaustive()
    }
}
