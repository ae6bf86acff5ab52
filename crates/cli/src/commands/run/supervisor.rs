//! Runs the command under each leadership, and reports to the elector how it ended. The elector
//! decides what follows: a handover, a backoff or another start.

mod scheduled;

use std::ffi::OsString;
use std::future::pending;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use hustings::Settings;
use hustings::elector::{DRAIN_LIMIT, Elector, Leadership, WorkFailure};
use hustings::internal::{ApplicationEvent, StopReason, WorkEnd};
use hustings::internal::{ElectorInternals, LeadershipInternals, Plan};
use hustings::status::Status;
use hustings::types::TraceContext;
use rustix::process::Signal;
use tokio::time::{Instant, sleep};
use tracing::{error, info, warn};

use super::alive_file::AliveFile;
use super::attempt::{Purpose, Runner};
use super::channel::{Ending, GuardReport, Launch, StopPolicy, StopTarget};
use super::guard_handle::GuardHandle;
use super::reaper::Reaper;
use super::runtime_dir::{self, Prefix, RuntimeDir};
use super::signals::{self, Signals};
use super::standby::{RestartBackoff, why_success_is_final};
use super::{Arguments, Restart, socket};

const LOG_TARGET: &str = "hustings::run::supervisor";

/// The time that a command may outlive a single member, whose lease never ends.
const SINGLE_GRACE: Duration = Duration::from_millis(250);

pub(super) struct Supervisor {
    /// Empty on a witness, which only votes, and on a sidecar, which only serves the socket.
    command: Vec<OsString>,
    restart: Restart,
    /// See [`Launch::enters_pwd`].
    enters_pwd: bool,
    advertise: String,
    tolerance: Duration,
    data: Option<PathBuf>,
    /// The start of the names of this member's temporary directories, by which orphans are found.
    prefix: Prefix,
    runner: Runner,
    /// Dropped after the guard.
    runtime_dir: Option<RuntimeDir>,
}

impl Supervisor {
    pub(super) fn new(arguments: &Arguments, settings: &Settings) -> Result<Supervisor, String> {
        let command = if settings.witness { Vec::new() } else { arguments.command.clone() };
        let drain_limit = settings.drain_limit.unwrap_or(DRAIN_LIMIT);
        let stop_signal = settings.stop_signal.as_deref().and_then(signals::named);
        let stop = StopPolicy {
            signal: stop_signal.unwrap_or(Signal::TERM).as_raw(),
            target: stop_target(settings, arguments.standby),
            drain_limit,
            orphan_limit: if arguments.standby { drain_limit } else { SINGLE_GRACE },
            is_run: false,
        };

        let signals = Signals::catch().map_err(|error| guard_start_error(&error))?;
        if !signals.catches(stop_signal.unwrap_or(Signal::TERM)) {
            warn!(
                target: LOG_TARGET,
                "the stop signal was ignored when hustings started, and the command inherits that: \
                 unless it installs a handler, only SIGKILL ends it"
            );
        }

        let prefix = Prefix::of(settings);
        let files = if command.is_empty() { None } else { temporary_files(&prefix, settings)? };
        let (runtime_dir, alive_file) = files.unzip();
        let runner = Runner {
            signals,
            reaper: Reaper::new().map_err(|error| guard_start_error(&error))?,
            guard: None,
            alive_file,
            stop,
            has_stop_signal: stop_signal.is_some(),
            is_shutting_down: false,
            stopped_by: None,
        };

        Ok(Supervisor {
            command,
            restart: arguments.restart,
            enters_pwd: super::command::is_in_pwd(),
            advertise: settings.advertise.clone().unwrap_or_default(),
            tolerance: settings.tolerate_pauses.unwrap_or(hustings::settings::TOLERATE_PAUSES),
            data: settings.data.clone(),
            prefix,
            runner,
            runtime_dir,
        })
    }

    /// Waits for the command of an earlier process. Call it before the elector starts: a new
    /// cluster must not form while an old command runs.
    pub(super) async fn wait_for_orphans(&mut self) {
        let orphans = runtime_dir::wait_for_orphans(&self.prefix, None);
        self.runner.unless_shutting_down(orphans).await;
    }

    /// Waits for an earlier guard on the data directory, and starts a new one. Call it after the
    /// elector has started, which proves that the previous supervisor has ended.
    pub(super) async fn prepare(&mut self) -> Result<(), String> {
        let orphans = runtime_dir::wait_for_orphans(&self.prefix, self.data.as_deref());
        self.runner.unless_shutting_down(orphans).await;
        self.start_guard().await.map_err(|error| guard_start_error(&error))
    }

    pub(super) fn runtime_dir(&self) -> Option<&Path> {
        self.runtime_dir.as_ref().map(RuntimeDir::path)
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        self.runner.is_shutting_down
    }

    pub(super) fn stop_reason(&self) -> StopReason {
        self.runner.stop_reason()
    }

    /// Campaigns and runs the command until a stop signal arrives, the elector stops, or `until`
    /// completes while no command runs. The command has ended on return. With a `plan`, the command
    /// runs on that schedule, instead of throughout the leadership.
    pub(super) async fn run(
        &mut self,
        elector: &Elector,
        plan: Option<&Plan>,
        until: impl Future<Output = ()>,
    ) {
        let member = elector.status().await;
        let mut until = pin!(until);

        loop {
            // A witness is never given leadership.
            let lead = async {
                tokio::select! {
                    lead = elector.campaign() => lead.ok(),
                    () = &mut until => None,
                }
            };
            let Some(lead) = self.idle(lead).await.flatten() else { return };

            if let Some(plan) = plan {
                let end = self.run_schedule(elector, &member, &lead, plan).await;
                lead.end(end);
                continue;
            }

            let launch = self.launch(&member, &lead, lead.election_context());
            let ending = self.runner.run(elector, &lead, Purpose::Work, launch).await;
            self.notice_shared_signal(elector, &ending).await;
            let end = self.work_end_of(&lead, ending).await;
            lead.end(end);
        }
    }

    /// Like [`Supervisor::run`], but socket clients hold leadership. The command, if any, runs
    /// whether or not this member leads.
    pub(super) async fn run_standby(
        &mut self,
        elector: &Elector,
        socket: &Path,
        completion: &socket::Completion,
        until: impl Future<Output = ()>,
    ) {
        elector.report_application(ApplicationEvent::SocketOpened);
        let status = elector.status().await;
        let mut until = pin!(until);
        let mut backoff = RestartBackoff::default();
        // The delay before the next start; `None` if there is to be none.
        let mut wait = if self.command.is_empty() { None } else { Some(Duration::ZERO) };

        loop {
            let is_due = async {
                tokio::select! {
                    () = sleep(wait.unwrap_or_default()), if wait.is_some() => true,
                    () = &mut until => false,
                }
            };
            let Some(true) = self.idle(is_due).await else { return };

            let launch = self.launch_with([
                (socket::ENV_VAR, socket.into()),
                ("HUSTINGS_CLUSTER", status.cluster.as_str().into()),
                ("HUSTINGS_NODE", status.node.as_str().into()),
            ]);
            let began = Instant::now();
            let ending = self.runner.run_standby(elector, launch, &mut until).await;
            self.notice_shared_signal(elector, &ending).await;

            match ending {
                Ending::Killed { .. } => {
                    return warn!(
                        target: LOG_TARGET,
                        "the command was killed: it did not end within the drain_limit, which applies after a \
                         second stop signal, or if the member stops by itself"
                    );
                }
                _ if self.runner.is_shutting_down => {
                    return info!(target: LOG_TARGET, "the command stopped");
                }
                _ => {}
            }

            let final_reason = why_success_is_final(self.restart, completion.take().await);
            wait = backoff.record(elector, ending, began, final_reason);
        }
    }

    /// Begins the shutdown if the stop signal that ended the command also reached this process. A
    /// service manager may signal every process at once, which is not a failure of the command.
    async fn notice_shared_signal(&mut self, elector: &Elector, ending: &Ending) {
        let Ending::Signaled(signal) = *ending else { return };
        if !Signal::from_named_raw(signal).is_some_and(|it| self.runner.stop.is_stop_signal(it)) {
            return;
        }

        // Yield once, so that the runtime can deliver a signal that has already arrived.
        tokio::select! {
            biased;
            own = self.runner.signals.next() => if self.runner.receive_stop(own) {
                self.runner.begin_shutdown(elector);
            },
            () = tokio::task::yield_now() => {}
        }
    }

    /// Converts the command's ending to a [`WorkEnd`], and logs it. The elector logs failures.
    async fn work_end_of(&self, lead: &Leadership, ending: Ending) -> WorkEnd {
        let fence = lead.fence().get();
        let cause = if lead.is_valid() { None } else { Some(lead.lost().await.code()) };
        // Nothing asked the command to stop. Only then can its end be a failure or a completion.
        let unprompted = cause.is_none() && !self.runner.is_shutting_down;

        match ending {
            Ending::Exited(0) if unprompted && self.restart == Restart::Always => {
                info!(target: LOG_TARGET, fence, "the command exited with 0, and runs again");
                WorkEnd::FinishedToRepeat
            }
            Ending::Exited(0) if unprompted => {
                warn!(
                    target: LOG_TARGET,
                    fence,
                    "the command exited with 0: this member keeps leadership, and nothing runs until \
                     leadership changes. To run it again at once, use --restart always"
                );
                WorkEnd::FinishedUntilNextTerm
            }
            Ending::Exited(status) if unprompted => WorkEnd::Failed(WorkFailure::Exit(status)),
            Ending::Signaled(signal) if unprompted => WorkEnd::Failed(WorkFailure::Signal(signal)),
            Ending::Error(text) | Ending::Unwatched(text) if unprompted => {
                WorkEnd::Failed(WorkFailure::Error(text.into()))
            }
            Ending::Exited(_)
            | Ending::Unfinished
            | Ending::Signaled(_)
            | Ending::Stopped { .. }
            | Ending::Interrupted { .. } => {
                info!(target: LOG_TARGET, fence, cause, "the command stopped");
                WorkEnd::Stopped
            }
            Ending::Error(text) | Ending::Unwatched(text) => {
                warn!(target: LOG_TARGET, fence, cause, "the command was ended while it stopped: {text}");
                WorkEnd::Stopped
            }
            Ending::Killed { .. } => {
                warn!(
                    target: LOG_TARGET,
                    fence,
                    "the command was killed: it was asked to stop, and did not end within the lease or \
                     the drain_limit of {:?}",
                    self.runner.stop.drain_limit
                );
                WorkEnd::Killed
            }
            Ending::Lapsed => {
                warn!(target: LOG_TARGET, fence, "the command was ended because the lease was not renewed");
                WorkEnd::Killed
            }
        }
    }

    /// Waits for `future` while no command runs, and keeps a guard ready. `None` on shutdown.
    async fn idle<T>(&mut self, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        let mut needs_guard = self.runner.guard.is_none();
        while !self.runner.is_shutting_down {
            if std::mem::take(&mut needs_guard)
                && let Err(error) = self.start_guard().await
            {
                error!(target: LOG_TARGET, "{}", guard_start_error(&error));
            }

            let runner = &mut self.runner;
            tokio::select! {
                biased;
                signal = runner.signals.next() => runner.is_shutting_down = runner.receive_stop(signal),
                () = runner.reaper.reap_next() => {}
                () = guard_closed(runner.guard.as_mut()) => {
                    warn!(target: LOG_TARGET, "the guard process ended: starting another");
                    runner.guard = None;
                    needs_guard = true;
                }
                output = &mut future => return Some(output),
            }
        }
        None
    }

    async fn start_guard(&mut self) -> io::Result<()> {
        if !self.command.is_empty() && !self.runner.is_shutting_down {
            let alive_file = self.runner.alive_file.as_ref().map(AliveFile::path);
            let guard = GuardHandle::start(&self.command, alive_file, self.data.as_deref());
            self.runner.guard = Some(guard.await?);
        }
        Ok(())
    }

    /// Returns the command's environment under `lead`. Its spans become children of `parent`.
    fn launch(&self, member: &Status, lead: &Leadership, parent: TraceContext) -> Launch {
        // An election that is not traced gives the command a new trace, never an inherited one.
        let fresh = || TraceContext { trace_id: rand::random(), span_id: rand::random(), flags: 1 };
        let traceparent = parent.to_traceparent().or_else(|| fresh().to_traceparent());

        let fence = lead.fence();
        let variables = [
            ("HUSTINGS_FENCE", fence.get().to_string()),
            ("HUSTINGS_TERM", fence.term().0.to_string()),
            ("HUSTINGS_CLUSTER", member.cluster.to_string()),
            ("HUSTINGS_NODE", lead.node().to_string()),
            // These lack our prefix: a command that embeds a member reads its settings from
            // `HUSTINGS_*`, and would take `HUSTINGS_GROUP` for its own group.
            ("RAFT_FENCE_BOOTSTRAP", lead.bootstrap_hex().unwrap_or_default()),
            ("RAFT_FENCE_GROUP", member.group.to_string()),
            ("RAFT_LEADER_ADDRESS", self.advertise.clone()),
            ("RAFT_TOLERATE_PAUSES_MS", self.tolerance.as_millis().to_string()),
            ("TRACEPARENT", traceparent.unwrap_or_default()),
        ];
        self.launch_with(variables.map(|(name, value)| (name, value.into())))
    }

    fn launch_with<const N: usize>(&self, variables: [(&str, OsString); N]) -> Launch {
        let discards = super::command::broken_streams();
        if discards.contains(&true) {
            warn!(
                target: LOG_TARGET,
                "nothing reads this member's output any more, so the command's goes to /dev/null: restart the member"
            );
        }

        let environment = variables.map(|(name, value)| (name.to_owned(), value)).into();
        Launch { environment, enters_pwd: self.enters_pwd, discards }
    }
}

/// Without `--standby` the command is the leader's work, and all of it must learn of the stop before
/// the lease ends.
fn stop_target(settings: &Settings, is_standby: bool) -> StopTarget {
    match settings.stop_target.as_deref() {
        Some("command") => StopTarget::Command,
        None if is_standby => StopTarget::Topmost,
        _ => StopTarget::Group,
    }
}

/// Creates the temporary directory and the alive file. A failure is an error only with a
/// `work_timeout`, which needs that file.
fn temporary_files(
    prefix: &Prefix,
    settings: &Settings,
) -> Result<Option<(RuntimeDir, AliveFile)>, String> {
    let created = RuntimeDir::create(prefix)
        .and_then(|directory| AliveFile::create(directory.path()).map(|file| (directory, file)));
    let error = match created {
        Ok(files) => return Ok(Some(files)),
        Err(error) => error,
    };

    let remedy = match rustix::io::Errno::from_io_error(&error) {
        Some(rustix::io::Errno::MFILE) => "Raise the limit of open files",
        _ => "Set TMPDIR to a writable directory",
    };
    let cause =
        format!("no file can be created in {}: {error}. {remedy}", std::env::temp_dir().display());
    if settings.work_timeout.is_some_and(|limit| !limit.is_zero()) {
        return Err(format!("work_timeout needs a file that the command can touch, and {cause}"));
    }
    warn!(target: LOG_TARGET, "the command gets no HUSTINGS_ALIVE_FILE, because {cause}");
    Ok(None)
}

fn guard_start_error(error: &io::Error) -> String {
    format!(
        "cannot start the guard process: {error}. Check the limits on processes and open files, \
         and on Linux that /proc is mounted"
    )
}

async fn guard_closed(guard: Option<&mut GuardHandle>) {
    let Some(guard) = guard else { return pending().await };
    while guard.channel.next::<GuardReport>().await.is_ok() {}
}
