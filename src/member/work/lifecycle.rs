//! Tracks a group's work: its state, failures and next start.
//!
//! After a failure, leadership moves on at once. The next leader backs off only if its own work has
//! been failing. So a healthy member never waits, and more members do not mean more attempts.
//!
//! `work_failing` clears after a period without failures. That is about twice the time that the
//! work ran before its last failure, but at least 15 s and at most ten minutes.
//!
//! `backoff.rs` has the delays.

mod application;

use std::sync::Arc;
use std::time::Duration;

use self::application::{Application, Demand, Verdict};
use super::backoff::{FULL_RUN, RECENT, RETRY_MAX, backoff};
use super::news::{ApplicationEvent, EndedRun, WorkEnd};
use super::running::{ApplicationFault, FailedRun, RunningWork, WorkSummary};
use super::short_terms::ShortTerms;
use crate::net::transport::Unready;
use crate::observe::reports::{Progress, Report};
use crate::observe::work_state::WorkState;
use crate::raft::types::{Term, Time};

/// The lower bound of a streak's `recovery`.
const RECOVERY_MIN: Duration = Duration::from_secs(15);
/// `hustings trial` ends within this time of a failure, so an older failure predates the trial.
const TRIAL_REACTION: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Lifecycle {
    /// Shows each change of `summary` to other threads.
    published: Arc<RunningWork>,
    summary: WorkSummary,
    last_run: Option<LastRun>,
    /// Until then the last failure counts as recent: see `RECENT`.
    failed_until: Option<Time>,
    /// Since the last failure, a run here has lasted until its streak was over, or a trial began.
    has_recovered: bool,
    streak: Option<Streak>,
    /// Consecutive short runs that finished and were to run again in the same term.
    short_runs: u32,
    /// A separate backoff, for work that keeps giving up its leadership at once without failing.
    pub(crate) short_terms: ShortTerms,
    /// Judges whether the application is there to run the work, also while this member follows.
    pub(crate) application: Application,
    /// The last verdict on the application, kept to detect a change.
    verdict: Option<Verdict>,
}

#[derive(Debug)]
struct LastRun {
    term: Term,
    ran: Duration,
    end: WorkEnd,
    progress: Progress,
    /// When work may start again in the same term.
    restart_at: Time,
}

/// Consecutive failures of the work, with no long-lasting leader between them.
#[derive(Debug)]
struct Streak {
    /// An estimate for the whole group, since other members try between two local attempts.
    attempts: u32,
    backoff: Duration,
    /// How long the previous leader lasted beyond [`RETRY_MAX`], the most that it can have spent on
    /// its own backoff. This time is deducted from `backoff`.
    credit: Duration,
    /// This member may hand over to one without a failure instead of backing off. Only once per
    /// failure: a peer that has restarted has forgotten its failures, and so looks healthy.
    may_yield: bool,
    /// The time that one leader must last to end the streak.
    recovery: Duration,
    /// The term of the known leader, and since when no failure was seen under it.
    stable_since: Option<(Term, Time)>,
}

/// The work's present activity. Together with the last run, it decides the [`WorkState`].
#[derive(Debug, Clone, Copy)]
pub(crate) enum Activity {
    Running,
    Stopping,
    /// The member is drained or a witness.
    Standby,
    NotRunning {
        /// The term that this member leads.
        leads: Option<Term>,
        /// A call waits for leadership.
        is_wanted: bool,
    },
}

impl Lifecycle {
    pub(crate) fn new(published: Arc<RunningWork>) -> Lifecycle {
        Lifecycle { published, ..Lifecycle::default() }
    }

    /// Returns the event's report for the observers, if it has one.
    pub(crate) fn record_application(
        &mut self,
        now: Time,
        term: Term,
        event: ApplicationEvent,
    ) -> Option<Report> {
        let report = self.application.record(now, term, event);
        self.summary.command = self.application.command().map(Box::new);
        self.published.publish(self.summary.clone());
        report
    }

    /// Returns the verdict on the application if it has changed. Call [`Lifecycle::update`] first.
    /// `is_wanted`: work runs or waits to lead. `is_on_standby`: drained or a witness.
    pub(crate) fn judge_application(
        &mut self,
        now: Time,
        is_wanted: bool,
        is_on_standby: bool,
        fails_check: bool,
    ) -> Option<Verdict> {
        let demand = match self.summary.state {
            _ if is_wanted => Demand::Present,
            WorkState::Finished => Demand::Finished,
            _ => Demand::Absent,
        };
        let mut verdict = self.application.update(now, demand, is_on_standby);
        if fails_check && !is_on_standby {
            verdict.unready.get_or_insert(Unready::CheckFailing);
        }
        if self.verdict.as_ref() == Some(&verdict) {
            return None;
        }

        self.summary.application = Some(verdict.state);
        self.summary.application_fault = verdict.fault.as_ref().map(ApplicationFault::kind);
        self.published.publish(self.summary.clone());
        self.verdict = Some(verdict.clone());
        Some(verdict)
    }

    /// Returns the names of all stuck work, and publishes whether there is any. `tracked` names the
    /// stuck sessions, to which the work of former socket clients is added.
    pub(crate) fn judge_stuck(&mut self, now: Time, tracked: Option<String>) -> Option<String> {
        let stuck = self.application.stuck_work(now, tracked);
        if self.summary.is_stuck != stuck.is_some() {
            self.summary.is_stuck = stuck.is_some();
            self.published.publish(self.summary.clone());
        }
        stuck
    }

    pub(crate) fn is_stuck(&self) -> bool {
        self.summary.is_stuck
    }

    /// Records a run's outcome, and when work may start again in its term.
    /// `others_failed`: the number of other members whose work has failed recently.
    pub(crate) fn record_end(&mut self, now: Time, run: EndedRun, others_failed: u32) {
        let EndedRun { term, ran, end, progress, .. } = run;
        // A side task that ends after the work of a `Service` must neither have that work repeated,
        // nor hide that it gave up.
        let is_final = match self.end_in(term) {
            Some((WorkEnd::FinishedUntilNextTerm, _)) => true,
            Some((WorkEnd::Failed(_), _)) => self.application.has_given_up,
            _ => false,
        };
        if is_final && matches!(end, WorkEnd::Finished | WorkEnd::Stopped) {
            return;
        }

        let restart_at = match &end {
            WorkEnd::Failed(failure) => {
                let circumstances = Box::new(self.published.take_circumstances(Some(failure)));
                let failed = FailedRun { at: now, term, failure: failure.clone(), circumstances };
                now + self.record_failure(failed, ran, others_failed)
            }
            WorkEnd::FinishedUntilNextTerm => Time::NEVER,
            WorkEnd::FinishedToRepeat if ran < FULL_RUN => {
                let wait = backoff(self.short_runs, ran);
                self.short_runs = self.short_runs.saturating_add(1);
                now + wait
            }
            WorkEnd::FinishedToRepeat => {
                self.short_runs = 0;
                now
            }
            WorkEnd::Killed => {
                self.summary.last_killed = Some(now);
                self.published.publish(self.summary.clone());
                now
            }
            WorkEnd::Finished | WorkEnd::Stopped => {
                self.has_recovered |= self.streak.is_none() && ran >= RECOVERY_MIN;
                now
            }
        };

        // What this run has seen says nothing about the next.
        if run.is_last {
            self.published.take_circumstances(None);
        }
        self.last_run = Some(LastRun { term, ran, end, progress, restart_at });
    }

    /// Lets the member take over for a trial of a new release, despite an earlier failure. A member
    /// that runs as a sidecar is not restarted with its application, and still has that failure.
    pub(crate) fn allow_trial(&mut self, now: Time) {
        let last = self.summary.last_failure.as_ref();
        self.has_recovered |= last.is_some_and(|run| now.since(run.at) >= TRIAL_REACTION);
    }

    /// Starts or extends the streak of failures, and returns the backoff.
    fn record_failure(
        &mut self,
        mut failed: FailedRun,
        ran: Duration,
        others_failed: u32,
    ) -> Duration {
        if let (Some(_), Some(earlier)) = (&self.streak, &self.summary.last_failure) {
            failed.circumstances.narrow_by(&earlier.circumstances);
        }

        let before = self.streak.as_ref().map_or(0, |streak| streak.attempts);
        let attempts = before.saturating_add(1 + others_failed);
        let backoff = backoff(attempts, ran);

        // To end the streak, a leader must outlast the longest backoff and twice the failed run.
        let recovery = (ran.saturating_mul(2) + RETRY_MAX).clamp(RECOVERY_MIN, RECENT);
        let is_repeated = attempts > 1 || self.failed_until.is_some();
        self.streak = Some(Streak {
            attempts,
            backoff,
            credit: Duration::ZERO,
            may_yield: is_repeated,
            recovery,
            stable_since: None,
        });

        self.summary.is_failing = is_repeated;
        self.failed_until = Some(failed.at + RECENT);
        self.has_recovered = false;
        self.summary.failures += 1;
        self.summary.last_failure = Some(failed);
        self.published.publish(self.summary.clone());
        backoff
    }

    /// Publishes the state if it has changed. `led`: the current term, if its leader is known.
    pub(crate) fn update(&mut self, now: Time, activity: Activity, led: Option<Term>) {
        // Each change of leader restarts the time that ends a streak.
        if let Some(streak) = &mut self.streak
            && streak.stable_since.map(|(term, _)| term) != led
        {
            if let Some((_, since)) = streak.stable_since {
                streak.credit = now.since(since).saturating_sub(RETRY_MAX);
            }
            streak.stable_since = led.map(|term| (term, now));
        }

        let state = self.state(activity);
        if state != self.summary.state {
            self.summary.state = state;
            self.published.publish(self.summary.clone());
        }
    }

    fn state(&self, activity: Activity) -> WorkState {
        let (leads, is_wanted) = match activity {
            Activity::Running => return WorkState::Running,
            Activity::Stopping => return WorkState::Stopping,
            Activity::Standby => return WorkState::Idle,
            Activity::NotRunning { leads, is_wanted } => (leads, is_wanted),
        };

        // A new leader that waits out its backoff shows the failure that caused it.
        let backs_off = self.streak.as_ref().is_some_and(|streak| !streak.wait().is_zero());
        let has_run = self.last_run.as_ref().is_some_and(|run| leads == Some(run.term));
        if let Some(last) = &self.summary.last_failure
            && (backs_off && is_wanted && leads.is_some() && !has_run)
        {
            return WorkState::Failed(last.failure.clone());
        }

        match &self.last_run {
            Some(run) if has_run || !is_wanted => match &run.end {
                WorkEnd::Failed(failure) => WorkState::Failed(failure.clone()),
                WorkEnd::Killed => WorkState::Killed,
                WorkEnd::Stopped if is_wanted => WorkState::Waiting,
                WorkEnd::Stopped => WorkState::Idle,
                _ => WorkState::Finished,
            },
            _ if is_wanted => WorkState::Waiting,
            _ => WorkState::Idle,
        }
    }

    /// Forgets a failure that is no longer recent, and a streak that a leader has outlasted.
    pub(crate) fn expire(&mut self, now: Time) {
        self.failed_until.take_if(|until| now >= *until);
        if self.streak.take_if(|streak| now >= streak.ends_at()).is_some() {
            self.summary.is_failing = false;
            self.published.publish(self.summary.clone());
        }
    }

    pub(crate) fn expires_at(&self) -> Time {
        let streak = self.streak.as_ref().map_or(Time::NEVER, Streak::ends_at);
        self.failed_until.unwrap_or(Time::NEVER).min(streak)
    }

    /// When work may start in `term`, which this member has led since `established`.
    pub(crate) fn starts_at(&self, term: Term, established: Time) -> Time {
        match (self.run_in(term), &self.streak) {
            (Some(run), _) => run.restart_at,
            (None, Some(streak)) => {
                self.short_terms.starts_at(term).max(established + streak.wait())
            }
            (None, None) => self.short_terms.starts_at(term),
        }
    }

    /// Whether a leader since `established` is backing off, and may hand over instead.
    pub(crate) fn may_yield(&self, now: Time, established: Time) -> bool {
        let Some(streak) = &self.streak else { return false };
        let backs_off = established <= now && now < established + streak.wait();
        backs_off && streak.may_yield
    }

    pub(crate) fn record_yield(&mut self) {
        if let Some(streak) = &mut self.streak {
            streak.may_yield = false;
        }
    }

    pub(crate) fn has_failed_recently(&self) -> bool {
        self.failed_until.is_some() && !self.has_recovered
    }

    /// While failures repeat: the last one, and how long a leader must last to end the streak.
    pub(crate) fn failing(&self) -> Option<(FailedRun, Duration)> {
        if !self.summary.is_failing {
            return None;
        }
        let last = self.summary.last_failure.as_ref()?;
        Some((last.clone(), self.streak.as_ref()?.recovery))
    }

    /// Returns the outcome and the duration of the last run in that term.
    pub(crate) fn end_in(&self, term: Term) -> Option<(&WorkEnd, Duration)> {
        self.run_in(term).map(|run| (&run.end, run.ran))
    }

    /// Returns the progress of the last run in that term, as of its end.
    pub(crate) fn progress_in(&self, term: Term) -> Progress {
        self.run_in(term).map(|run| run.progress).unwrap_or_default()
    }

    pub(crate) fn has_failed_in(&self, term: Term) -> bool {
        matches!(self.end_in(term), Some((WorkEnd::Failed(_), _)))
    }

    fn run_in(&self, term: Term) -> Option<&LastRun> {
        self.last_run.as_ref().filter(|run| run.term == term)
    }
}

impl Streak {
    /// The time between this member's election and the start of its work.
    fn wait(&self) -> Duration {
        self.backoff.saturating_sub(self.credit)
    }

    fn ends_at(&self) -> Time {
        self.stable_since.map_or(Time::NEVER, |(_, since)| since + self.recovery)
    }
}
