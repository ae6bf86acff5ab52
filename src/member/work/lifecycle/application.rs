//! Tracks whether a member's application is there to run the work, also while the member follows.
//!
//! A follower runs no work, so a broken release shows only in three ways: nothing waits for
//! leadership, waiting clients crash, or the command that `hustings run --standby` keeps running
//! exits.
//!
//! `record` takes the events that `hustings run` reports, and `update` derives the answer of the
//! readiness probe, with which a rollout stops at a broken release.
//!
//! After an exit, the probe passes once the restarted application has stayed up for 2 s. If the old
//! process lived for less than `STABLE_PERIOD`, the new one must live 2 s longer than that one did.
//! Otherwise the probe would pass between two crashes.

use std::time::Duration;

use crate::member::work::news::ApplicationEvent;
use crate::member::work::running::{ApplicationFault, CommandSummary, FailedRun, Overrun};
use crate::net::transport::Unready;
use crate::observe::codes::ApplicationCode;
use crate::observe::conditions::ConditionKind;
use crate::observe::reports::{CommandExited, CommandStarted, HolderKilled, Report};
use crate::observe::work_state::WorkFailure;
use crate::raft::message::{Fault, FaultKind, STATUS_LEN_MAX};
use crate::raft::types::{Term, Time, truncated, whole_millis};

/// A client has this long to ask for leadership again, before its work counts as absent.
const RECONNECT_TIME: Duration = Duration::from_secs(2);
/// A longer absence is a fault. A shorter one is taken for a start.
const START_TIME: Duration = Duration::from_secs(30);
/// A command or a client that ends sooner has not started properly.
const STABLE_PERIOD: Duration = Duration::from_secs(10);
/// A restarted command that exits again within this time is in a crash loop.
const CRASH_LOOP_PERIOD: Duration = Duration::from_mins(2);
/// The member forgets a client's attempts when its leadership ends. `hustings run` kills or reports
/// a stuck client within this time.
const STUCK_REPORT_DELAY: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct Application {
    /// The work comes from clients of the socket. An embedding program may have no work at all.
    has_clients: bool,
    is_service: bool,
    /// The work of the `Service` has given up. It is absent even while other calls wait or work.
    pub(crate) has_given_up: bool,
    /// The former holders whose work runs on.
    former_holders: Vec<(String, Overrun)>,
    /// The names of the holder's stuck attempts, and their expiry: `NEVER` while they are tracked.
    stuck_attempts: Option<(String, Time)>,
    is_socket_lost: bool,
    /// When this member killed a client whose work hung. The command may exit as a result.
    holder_killed_at: Option<Time>,
    /// The number of killed workers whose replacements have yet to start.
    replacements_awaited: u32,
    presence: Presence,
    /// Since when work has been absent, apart from brief returns.
    absent_since: Option<Time>,
    /// The consecutive times that clients left within [`STABLE_PERIOD`], and stayed away.
    brief_stays: u32,
    client_crash: Option<ClientCrash>,
    command: Option<CommandSummary>,
    /// When the command last started.
    started_at: Time,
    health: CommandHealth,
}

/// The application's demand for leadership at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Demand {
    /// Work waits or runs.
    Present,
    /// The last work ended without an error, and nothing waits.
    Finished,
    Absent,
}

/// The result of the probe `/ready/work` for one group, and the fault to report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) unready: Option<Unready>,
    pub(crate) fault: Option<ApplicationFault>,
    /// The code for `WorkStatus::application`. Unlike the probe, it ignores a drain.
    pub(super) state: ApplicationCode,
    awaits_replacement: bool,
}

/// Whether work waits or runs. After it has left, it is `Reconnecting` for [`RECONNECT_TIME`].
#[derive(Debug, Clone, Copy, Default)]
enum Presence {
    #[default]
    Absent,
    Present {
        since: Time,
    },
    Reconnecting {
        since: Time,
        left_at: Time,
    },
}

/// The recent crashes of waiting clients soon after their starts.
#[derive(Debug, Clone, Copy)]
struct ClientCrash {
    /// The time of the first crash.
    at: Time,
    /// A client that connected after the first has crashed. Workers that die together count once.
    is_repeated: bool,
    /// When a replacement client will have run long enough to count as healthy.
    recovers_at: Time,
}

/// The command's health, judged by its exits. It is `Good` again once a run has lasted `must_last`.
#[derive(Debug, Default)]
enum CommandHealth {
    #[default]
    Good,
    ExitedOnce {
        must_last: Duration,
    },
    Failing {
        must_last: Duration,
        exit: WorkFailure,
    },
    /// It exited with 0, and is not started again.
    Finished,
}

impl Verdict {
    /// The fault to report to the leader, which shows it and needs it for `kill_holder`.
    pub(crate) fn reported_fault(&self) -> Option<Fault> {
        let (kind, detail) = match &self.fault {
            Some(fault) if fault.kind() == ConditionKind::CommandFailing => {
                (FaultKind::CommandFailing, fault.detail())
            }
            Some(fault) => (FaultKind::WorkAbsent, fault.detail()),
            None if self.awaits_replacement => (FaultKind::WorkerKilled, "not replaced yet".into()),
            None => return None,
        };
        Some(Fault { kind, detail: truncated(&detail, STATUS_LEN_MAX).to_owned() })
    }
}

impl Application {
    /// Applies the event, and returns its report for the observers.
    pub(super) fn record(
        &mut self,
        now: Time,
        term: Term,
        event: ApplicationEvent,
    ) -> Option<Report> {
        match event {
            ApplicationEvent::ServiceStarted => self.is_service = true,
            ApplicationEvent::SocketOpened => {
                self.has_clients = true;
                self.is_socket_lost = false;
            }
            ApplicationEvent::SocketLost => self.is_socket_lost = true,
            ApplicationEvent::HolderKilled { term, pid, jobs, descendants } => {
                self.holder_killed_at = Some(now);
                return Some(HolderKilled { term, pid, jobs, descendants }.into());
            }
            ApplicationEvent::ReplacementAwaited => self.replacements_awaited += 1,
            ApplicationEvent::ReplacementSettled => {
                self.replacements_awaited = self.replacements_awaited.saturating_sub(1);
            }
            ApplicationEvent::ClientCrashed(lasted) => self.record_client_crash(now, lasted),
            ApplicationEvent::ClientOverran(name, overrun) => {
                self.former_holders.push((name, overrun));
            }
            ApplicationEvent::ClientUnstuck(name) => {
                self.former_holders.retain(|(holder, _)| *holder != name);
            }
            ApplicationEvent::CommandStarted => {
                self.command.get_or_insert_default().is_running = true;
                self.started_at = now;
                return Some(CommandStarted {}.into());
            }
            ApplicationEvent::CommandExited(mut exit) => {
                exit.mask();
                return Some(self.record_exit(now, term, exit));
            }
            ApplicationEvent::CommandFinished => {
                let report = self.record_exit(now, term, WorkFailure::Exit(0));
                self.health = CommandHealth::Finished;
                return Some(report);
            }
        }
        None
    }

    /// Names all stuck work, given the part of it that the member still tracks.
    pub(super) fn stuck_work(&mut self, now: Time, tracked: Option<String>) -> Option<String> {
        if !self.has_clients {
            return tracked;
        }

        match (tracked, &mut self.stuck_attempts) {
            (Some(names), attempts) => *attempts = Some((names, Time::NEVER)),
            (None, Some((_, until))) => *until = (*until).min(now + STUCK_REPORT_DELAY),
            (None, None) => {}
        }
        self.stuck_attempts.take_if(|(_, until)| now >= *until);

        let attempts = self.stuck_attempts.iter().map(|(names, _)| names.as_str());
        let names: Vec<&str> = attempts.chain(self.former_holders(Overrun::Stuck)).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Names all overdue work, given the part of it that the member still tracks.
    pub(crate) fn overdue_work(&self, tracked: Option<&str>) -> Option<String> {
        let names: Vec<&str> =
            tracked.into_iter().chain(self.former_holders(Overrun::Overdue)).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    fn former_holders(&self, overrun: Overrun) -> impl Iterator<Item = &str> {
        let chosen = self.former_holders.iter().filter(move |(_, state)| *state == overrun);
        chosen.map(|(name, _)| name.as_str())
    }

    /// Records the crash of a waiting client that had been connected for `lasted`. Ignores one that
    /// had started properly, or whose command exited meanwhile: `record_exit` counts that.
    fn record_client_crash(&mut self, now: Time, lasted: Duration) {
        let last_exit = self.command.as_ref().and_then(|command| command.last_exit.as_ref());
        let ended_with_command = last_exit.is_some_and(|exit| now.since(exit.at) < lasted);
        if ended_with_command || lasted >= START_TIME {
            return;
        }

        let mut crash = ClientCrash { at: now, is_repeated: false, recovers_at: now };
        if let Some(before) = self.client_crash
            && now < before.recovers_at + START_TIME
        {
            // Keep the first time, or workers that crash in turn would never count as replacements.
            crash = before;
            crash.is_repeated |= now.since(before.at) >= lasted;
        }

        // A replacement must outlast this client, or the probe would pass between two crashes.
        let must_last = if crash.is_repeated {
            STABLE_PERIOD + lasted * 3 / 2
        } else if lasted < STABLE_PERIOD {
            RECONNECT_TIME + lasted
        } else {
            Duration::ZERO
        };
        crash.recovers_at = crash.recovers_at.max(now + must_last);
        self.client_crash = Some(crash);
    }

    /// Records an exit of the command, and how long its next run must last to count as healthy.
    fn record_exit(&mut self, now: Time, term: Term, exit: WorkFailure) -> Report {
        // Clients that end with the command count as its exit, and not as crashes of their own.
        self.client_crash = None;

        let command = self.command.get_or_insert_default();
        let ran = if command.is_running { now.since(self.started_at) } else { Duration::ZERO };
        command.is_running = false;
        command.exits += 1;
        let circumstances = Box::default();
        command.last_exit = Some(FailedRun { at: now, term, failure: exit.clone(), circumstances });
        let report = CommandExited { ran: Some(whole_millis(ran)), exit: exit.report() };

        let was_killed = self.holder_killed_at.take().is_some_and(|at| now < at + RECONNECT_TIME);
        self.health = if was_killed {
            // A hang may hit every member. As a crash loop it would make them all unready.
            CommandHealth::ExitedOnce { must_last: RECONNECT_TIME }
        } else if command.exits > 1 && ran < CRASH_LOOP_PERIOD {
            // The next run must outlast this one, or the probe would pass between two crashes.
            CommandHealth::Failing { must_last: STABLE_PERIOD + ran * 3 / 2, exit }
        } else if ran < STABLE_PERIOD {
            // It did not start properly, so the next run must get further than this one.
            CommandHealth::ExitedOnce { must_last: RECONNECT_TIME + ran }
        } else {
            CommandHealth::ExitedOnce { must_last: RECONNECT_TIME }
        };

        report.into()
    }

    pub(super) fn command(&self) -> Option<CommandSummary> {
        self.command.clone()
    }

    pub(crate) fn has_clients(&self) -> bool {
        self.has_clients
    }

    /// Returns the verdict as of `now`.
    /// `is_on_standby`: the member is drained or a witness, so it needs no work.
    pub(super) fn update(&mut self, now: Time, demand: Demand, is_on_standby: bool) -> Verdict {
        // A client that has finished and does not ask again looks the same as one that has died.
        let is_present =
            demand == Demand::Present || (demand == Demand::Finished && !self.has_clients);
        self.update_presence(now, is_present && !self.has_given_up);
        if now >= self.recovers_at() {
            self.health = CommandHealth::Good;
        }

        let client_crash = self.client_crash.filter(|crash| now < crash.recovers_at);
        let fault = match &self.health {
            CommandHealth::Failing { exit, .. } => Some(ApplicationFault::CrashLoop(exit.clone())),
            _ if is_on_standby => None,
            CommandHealth::Finished => Some(ApplicationFault::CommandFinished),
            _ if client_crash.is_some_and(|it| it.is_repeated) => {
                Some(ApplicationFault::ClientsCrash)
            }
            _ if self.is_socket_lost => Some(ApplicationFault::SocketLost),
            _ if self.has_given_up => Some(ApplicationFault::ServiceIdle),
            _ if now < self.overdue_at() => None,
            _ if self.is_service => Some(ApplicationFault::ServiceIdle),
            _ => Some(ApplicationFault::NoClient),
        };

        let unready = match self.health {
            CommandHealth::Good if self.absent_since.is_some() => Some(Unready::WorkAbsent),
            CommandHealth::Good if client_crash.is_none() => None,
            _ => Some(Unready::CommandExited),
        };
        let is_failing =
            matches!(self.health, CommandHealth::Failing { .. } | CommandHealth::Finished)
                || client_crash.is_some_and(|it| it.is_repeated);
        let state = match unready {
            _ if is_failing => ApplicationCode::Failing,
            None => ApplicationCode::Ready,
            Some(Unready::WorkAbsent) => ApplicationCode::Absent,
            Some(_) => ApplicationCode::Exited,
        };

        let unready = if is_on_standby { None } else { unready };
        Verdict { unready, fault, state, awaits_replacement: self.replacements_awaited > 0 }
    }

    fn update_presence(&mut self, now: Time, is_present: bool) {
        self.presence = match (self.presence, is_present) {
            (Presence::Absent, true) => Presence::Present { since: now },
            (Presence::Reconnecting { since, .. }, true) => Presence::Present { since },
            (Presence::Present { since }, false) => Presence::Reconnecting { since, left_at: now },
            (Presence::Reconnecting { since, left_at }, false)
                if now >= left_at + RECONNECT_TIME =>
            {
                let was_brief = self.has_clients && left_at.since(since) < STABLE_PERIOD;
                self.brief_stays = if was_brief { self.brief_stays.saturating_add(1) } else { 0 };
                Presence::Absent
            }
            (unchanged, _) => unchanged,
        };

        match self.presence {
            Presence::Absent => self.absent_since = self.absent_since.or(Some(now)),
            Presence::Present { since } if now >= self.trusted_at(since) => {
                self.absent_since = None;
            }
            _ => {}
        }
    }

    /// When work that has waited since `since` ends an absence. Clients that come and go may be in
    /// a crash loop under another supervisor, where this member sees no exits.
    fn trusted_at(&self, since: Time) -> Time {
        if self.brief_stays > 1 { since + STABLE_PERIOD } else { since }
    }

    /// When the running command has lasted long enough to make up for its exits.
    fn recovers_at(&self) -> Time {
        let is_running = self.command.as_ref().is_some_and(|command| command.is_running);
        match self.health {
            CommandHealth::ExitedOnce { must_last } | CommandHealth::Failing { must_last, .. }
                if is_running =>
            {
                self.started_at + must_last
            }
            _ => Time::NEVER,
        }
    }

    /// When the absence of work becomes a fault.
    fn overdue_at(&self) -> Time {
        match self.absent_since {
            Some(since) if self.has_clients || self.is_service => since + START_TIME,
            _ => Time::NEVER,
        }
    }

    /// When the verdict may next change without an input.
    pub(crate) fn changes_at(&self, now: Time) -> Time {
        let presence = match self.presence {
            Presence::Absent => Time::NEVER,
            Presence::Present { since } => self.trusted_at(since),
            Presence::Reconnecting { left_at, .. } => left_at + RECONNECT_TIME,
        };
        let clients = self.client_crash.map_or(Time::NEVER, |crash| crash.recovers_at);
        let stuck = self.stuck_attempts.as_ref().map_or(Time::NEVER, |(_, until)| *until);
        let deadlines = [presence, clients, stuck, self.recovers_at(), self.overdue_at()];
        deadlines.into_iter().filter(|at| *at > now).min().unwrap_or(Time::NEVER)
    }
}
