//! A session is one call of `while_leader` or `campaign` while it leads.
//!
//! All sessions of a term share one `Guard`, whose drop tells the driver that the work has ended. A
//! session ends, and releases the guard, when its owner is dropped or outlasts the drain limit.
//! `Leadership` clones that do not own it keep nothing alive, and become invalid.
//!
//! A leadership ends in two stages. First the work is asked to stop: see `holds`, `stop_cause`,
//! `stop_token` and `stop_requested`. It may then finish (drain) under a lease that is still
//! renewed. Then the lease is gone: see `holds_lease`, `loss`, `loss_token` and `lease_lost`.
//!
//! The term's `LeaseCell` (lease_cell.rs) holds the lease, and its `tick` enters these stages when
//! their time has come. The watchdog thread calls `check`, so that deadlines are enforced even
//! while the driver or the work is blocked. `Message::Changed` makes the driver notice the result.

#[cfg(feature = "jobs")]
pub(crate) mod attempts;
mod hang;
pub(crate) mod own_time;
mod progress;
#[cfg(feature = "jobs")]
pub(crate) mod requests;
pub(crate) mod stuck;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use self::own_time::{Limit, OwnTime};
use super::choices::OnStall;
use super::end_state::EndState;
use super::guard::{Guard, SessionId};
use super::lease_cell::{LeaseCell, OnHandover, Phase};
use super::link::{Link, Message};
use super::loss_cause::LossCause;
use super::news::{EndedRun, WorkEnd};
use super::running::Liveness;
use super::watchdog::{self, Watched};
use crate::host::sync::{Arc, Mutex, OnceLock, Weak};
use crate::observe::observer::HandoverReason;
use crate::observe::reports::Report;
use crate::observe::work_state::WorkFailure;
use crate::raft::message::Identity;
use crate::raft::types::{Millis, Time, TraceContext, whole_millis};

/// Work that delays the end of a leadership for this long is logged.
const SLOW_DRAIN_LOG_AFTER: Duration = Duration::from_secs(1);

/// The interval at which stalled work is checked for new progress.
const STALL_POLL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) who: Arc<Identity>,
    pub(crate) lease: Arc<LeaseCell>,
    pub(crate) link: Arc<Link>,
    /// For an attempt of a job, the session of the work that schedules it.
    pub(crate) parent: Option<Arc<Session>>,
    /// For an attempt, the name of its job.
    pub(crate) job: Option<String>,
    /// For an attempt, its job and its number.
    attempt_name: Option<String>,
    /// Whether a handover asks the work to `Stop`, or lets it `Finish` while the lease lasts. A
    /// scheduled run finishes: if asked to stop, it could return half done and count as a success.
    pub(crate) on_handover: OnHandover,
    /// `None` once the session has ended.
    guard: Mutex<Option<Arc<Guard>>>,
    /// Its `over` is latched, and its `loss` is fixed, when the session ends.
    ending: EndState,
    /// Tells this call from the others of its term. An attempt has that of its scheduler.
    id: SessionId,
    /// The member leaves the group if this work panics.
    leaves_on_panic: AtomicBool,
    /// The claim of the scheduler that runs in this session, which its attempts share.
    #[cfg(feature = "jobs")]
    scheduler: Mutex<Weak<tokio::sync::OwnedMutexGuard<()>>>,
    /// This attempt of a continuous job was asked to stop, even if the lease is not revoked.
    was_asked_to_stop: AtomicBool,
    began: Time,
    /// When the work was first seen to run although it must have ended.
    overrun_since: OnceLock<Time>,
    /// The work's outcome, if known before the session ends. The first is kept.
    work_end: OnceLock<WorkEnd>,
    /// The headers that identify this leadership in the application's outgoing messages, cached.
    pub(crate) carried: OnceLock<Vec<(String, String)>>,
    #[cfg(feature = "telemetry")]
    pub(crate) open_spans: super::open_spans::OpenSpans,
    pub(crate) fences: super::fenced_resources::Fences,
    /// The work was polled after it was asked to end.
    was_polled: AtomicBool,
    slow_drain_logged: AtomicBool,
    /// This session's entry in the link's `running_work`, with the time of its last progress.
    liveness: Arc<Liveness>,
    /// The longest time that the work may report no progress, and the response to such a stall.
    pub(crate) timeout: Option<(Duration, OnStall)>,
    own_time: OwnTime,
    /// How long the work may go on once it is asked to stop, if that can be less than the drain limit.
    finish_limit: Option<Duration>,
    /// Set while the attempt that serves requests runs its set-up.
    set_up_alive_at: Mutex<Option<Time>>,
    #[cfg(feature = "jobs")]
    has_set_up: AtomicBool,
    /// Set if a hang is only recorded, and `hustings run` decides on the handover.
    hangs: OnceLock<Mutex<hang::Hangs>>,
    /// A longer sleep is logged, because it would count as a stall.
    sleep_limit: Option<Duration>,
    long_sleep_logged: AtomicBool,
    /// Set only for `campaign`: the owner, shared by `Leadership`s that the user might never drop.
    owner: Option<Weak<OwnedSession>>,
}

/// Ends its session when dropped. The end of a term's last session ends the leadership.
#[derive(Debug)]
pub(crate) struct OwnedSession(Arc<Session>);

impl OwnedSession {
    /// Starts a session for `while_leader`, whose work always ends before this is dropped.
    pub(crate) fn of_work(
        link: &Arc<Link>,
        guard: Arc<Guard>,
        timeout: Option<(Duration, OnStall)>,
    ) -> OwnedSession {
        let session = Arc::new(Session::new(link, guard, timeout, None));
        session.watch();
        OwnedSession(session)
    }

    /// Starts a session for `campaign`. The user's `Leadership` handles share it, and become
    /// invalid at the drain limit after leadership is given up.
    pub(crate) fn of_handles(
        link: &Arc<Link>,
        guard: Arc<Guard>,
        timeout: Option<(Duration, OnStall)>,
    ) -> Arc<OwnedSession> {
        let owner = Arc::new_cyclic(|owner| {
            OwnedSession(Arc::new(Session::new(link, guard, timeout, Some(owner.clone()))))
        });
        owner.0.watch();
        owner
    }

    /// Whether no other call works under the same leadership.
    pub(crate) fn is_last(&self) -> bool {
        self.0.link.running_work.count() == 1
    }

    pub(crate) fn session(&self) -> &Arc<Session> {
        &self.0
    }
}

impl Drop for OwnedSession {
    fn drop(&mut self) {
        // Checked here and not in the guard, whose last reference may be on the driver's thread.
        if std::thread::panicking() {
            self.0.set_work_end(WorkEnd::Failed(WorkFailure::of_error("the work panicked")));
            if !self.0.leaves_on_panic.load(Ordering::Relaxed) {
                self.0.send(Message::Panicked);
            }
        }
        self.0.end(LossCause::WorkEnded);
    }
}

impl Session {
    fn new(
        link: &Arc<Link>,
        guard: Arc<Guard>,
        timeout: Option<(Duration, OnStall)>,
        owner: Option<Weak<OwnedSession>>,
    ) -> Session {
        guard.lease.takeover.begin_work(guard.lease.now());
        let liveness = link.running_work.begin(guard.lease.now());
        liveness.purpose().must_progress = timeout.is_some();

        let limit = match timeout {
            Some((limit, OnStall::HandOver)) => Some(Limit::Silence(limit)),
            _ => None,
        };
        liveness.purpose().has_time_limit = limit.is_some();

        Session {
            liveness,
            timeout,
            own_time: OwnTime::new(limit),
            finish_limit: None,
            set_up_alive_at: Mutex::default(),
            #[cfg(feature = "jobs")]
            has_set_up: AtomicBool::new(false),
            hangs: OnceLock::new(),
            who: guard.who.clone(),
            lease: guard.lease.clone(),
            link: link.clone(),
            parent: None,
            job: None,
            attempt_name: None,
            on_handover: OnHandover::Stop,
            sleep_limit: timeout.map(|(limit, _)| limit),
            long_sleep_logged: AtomicBool::new(false),
            ending: EndState::below(guard.lease.stop_token(), guard.lease.loss_token()),
            id: guard.next_session_id(),
            leaves_on_panic: AtomicBool::new(false),
            #[cfg(feature = "jobs")]
            scheduler: Mutex::default(),
            was_asked_to_stop: AtomicBool::new(false),
            began: guard.lease.now(),
            overrun_since: OnceLock::new(),
            work_end: OnceLock::new(),
            carried: OnceLock::new(),
            #[cfg(feature = "telemetry")]
            open_spans: super::open_spans::OpenSpans::default(),
            fences: super::fenced_resources::Fences::default(),
            was_polled: AtomicBool::new(false),
            slow_drain_logged: AtomicBool::new(false),
            guard: Mutex::new(Some(guard)),
            owner,
        }
    }

    fn watch(self: &Arc<Session>) {
        let watched: Weak<Session> = Arc::downgrade(self);
        let now = self.lease.now();
        let first_check = self.lease.next_check_at(now).min(self.stalls_at());
        watchdog::watch(watched, first_check, self.lease.clock());
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.ending.is_over()
    }

    pub(crate) fn leave_on_panic(&self) {
        self.leaves_on_panic.store(true, Ordering::Relaxed);
    }

    /// Returns the owner of a status that this work sets.
    pub(crate) fn id(&self) -> SessionId {
        self.id
    }

    /// Whether the session is open, the lease valid and no stop requested. `false` is final.
    pub(crate) fn holds(&self, now: Time) -> bool {
        match self.on_handover {
            OnHandover::Stop => !self.ending.is_over() && self.lease.holds(now),
            OnHandover::Finish => self.holds_lease(),
            OnHandover::StopLast => !self.was_asked_to_stop() && self.holds_lease(),
            OnHandover::StopAfterRuns => {
                if !self.lease.holds(now) && !self.lease.defers_stop() {
                    self.ask_to_stop(LossCause::LeaseLapsed);
                }
                !self.was_asked_to_stop() && !self.ending.is_over()
            }
        }
    }

    /// Asks an attempt of a continuous job to stop, for `cause` unless the lease has one. Other
    /// work follows its lease alone.
    pub(crate) fn ask_to_stop(&self, cause: LossCause) {
        if matches!(self.on_handover, OnHandover::StopAfterRuns | OnHandover::StopLast) {
            self.ending.set_stop_cause(self.lease.stop_cause().unwrap_or(cause));
            self.was_asked_to_stop.store(true, Ordering::Release);
            self.ending.stop_token().cancel();
        }
    }

    pub(crate) fn was_asked_to_stop(&self) -> bool {
        self.was_asked_to_stop.load(Ordering::Acquire)
    }

    /// Whether the session is open and the lease not gone, even if the work was asked to stop.
    pub(crate) fn holds_lease(&self) -> bool {
        // Read `over` last: the end of the session is what lets the successor begin.
        self.lease.is_held(self.lease.now()) && !self.ending.is_over()
    }

    /// Why [`Session::holds_lease`] is false, once it is.
    pub(crate) fn loss(&self) -> LossCause {
        self.ending.loss().or(self.lease.loss()).unwrap_or(LossCause::Stopped)
    }

    /// Waits until the session is over or the lease is lost, and returns why.
    pub(crate) async fn lease_lost(&self) -> LossCause {
        cancelled_or(self.ending.loss_token(), || !self.holds_lease()).await;
        self.loss()
    }

    /// The end of the lease unless it is renewed, or the earliest cut-off if that comes sooner;
    /// [`Time::ZERO`] once it is over.
    pub(crate) fn valid_until(&self) -> Time {
        // Read the end first, so that it cannot come from a renewal after the loss.
        let (end, now) = (self.lease.end(), self.lease.now());
        let lease_end = match self.on_handover {
            OnHandover::Stop if !self.ending.is_over() => self.lease.valid_until(),
            OnHandover::Stop => Time::ZERO,
            _ if self.holds(now) => end,
            _ => Time::ZERO,
        };
        lease_end.min(self.earliest_cut_off(now))
    }

    /// When the work is cancelled, if a handover begins `now` or has begun. The leader then gives
    /// up the rest of its lease, so a successor need not wait for that.
    fn earliest_cut_off(&self, now: Time) -> Time {
        let finished_at = self.finish_limit.map_or(Time::NEVER, |limit| now + limit);
        // A timeout cancels an attempt, and its retry may follow at once. Plain work drains first.
        let times_out_at = if self.parent.is_some() { self.times_out_at() } else { None };

        self.lease.earliest_cut_off(now).min(finished_at).min(times_out_at.unwrap_or(Time::NEVER))
    }

    /// Why the work was asked to stop or the session ended, once either has happened.
    pub(crate) fn stop_cause(&self) -> Option<LossCause> {
        self.lease.stop_cause_for(self.on_handover).or(self.ending.stop_cause())
    }

    pub(crate) fn stop_token(&self) -> &CancellationToken {
        self.ending.stop_token()
    }

    /// Waits until the session is over or the leadership is being given up, and returns why.
    pub(crate) async fn stop_requested(&self) -> LossCause {
        cancelled_or(self.ending.stop_token(), || self.must_stop()).await;
        self.stop_cause().unwrap_or(LossCause::Stopped)
    }

    /// Whether [`Session::holds`] is false. The cause is then set, even if the watchdog is late.
    pub(crate) fn must_stop(&self) -> bool {
        if self.ending.stop_token().is_cancelled() {
            return true;
        }

        let now = self.lease.now();
        let must_stop = !self.holds(now);
        if must_stop {
            self.lease.tick(now);
        }
        must_stop
    }

    /// Asks the work to stop, and the driver to give up the leadership.
    pub(crate) fn resign(&self, reason: HandoverReason) {
        // The work may react to a lapse that the watchdog has not noted yet.
        self.lease.tick(self.lease.now());

        self.lease.resign();
        if self.on_handover != OnHandover::StopLast {
            self.ask_to_stop(LossCause::Resigning);
        }
        self.send(Message::Resign { reason, term: self.lease.term });
    }

    /// When the work counts as stalled, unless it reports progress before then.
    fn stalls_at(&self) -> Time {
        self.silence_ends_at().max(self.may_block_until())
    }

    /// When the work's timeout without progress passes.
    fn silence_ends_at(&self) -> Time {
        self.timeout.map_or(Time::NEVER, |(limit, _)| self.liveness.alive_at() + limit)
    }

    /// Checks whether the work is stalled, and returns when to check again.
    fn check_liveness(&self, now: Time) -> Time {
        let Some((limit, on_stall)) = self.timeout else { return Time::NEVER };
        if self.ending.is_over() {
            return Time::NEVER;
        }

        let until = self.stalls_at();
        let stalled = now >= until;
        let has_changed = self.link.running_work.set_stalled(&self.liveness, stalled);
        if has_changed {
            // Work that was already asked to stop, or was paused past its lease, has not stalled.
            if self.lease.may_begin(now) {
                self.report_stall(now, stalled, on_stall);
            }
            self.send(Message::Changed);
        }

        if stalled { now + limit.min(STALL_POLL) } else { until }
    }

    fn report_stall(&self, now: Time, is_stalled: bool, on_stall: OnStall) {
        let silent_for = whole_millis(now.since(self.liveness.alive_at()));
        self.report_silence(now, silent_for, is_stalled);

        if let Some(mut hangs) = self.deferred_hangs() {
            hangs.stall = is_stalled.then_some(now);
            return;
        }
        if is_stalled && on_stall == OnStall::HandOver {
            self.link.running_work.record_timeout(now);
            self.hand_over_stalled(WorkFailure::Stalled);
        }
    }

    /// Gives up the leadership, and records that its work has failed.
    pub(crate) fn hand_over_stalled(&self, failure: WorkFailure) {
        self.parent.as_deref().unwrap_or(self).set_work_end(WorkEnd::Failed(failure));
        self.lease.revoke(LossCause::WorkStalled);
        self.send(Message::Changed);
    }

    /// Records a sleep until `at`, and warns once of one that would count as a stall.
    pub(crate) fn check_sleep(&self, at: Time) {
        if at == Time::NEVER {
            return;
        }
        let length = at.since(self.lease.now());
        self.liveness.pace.expect_gap(length);

        let Some(limit) = self.sleep_limit else { return };
        if length <= limit || self.long_sleep_logged.swap(true, Ordering::Relaxed) {
            return;
        }

        let who = self.who.clone();
        let term = self.lease.term.0;
        crate::host::logging::defer(move || {
            tracing::warn!(
                target: "hustings::election", group = %who.group, node = %who.node, term,
                "the work sleeps for {}, but counts as stalled after {} without progress. For periodic work, use \
                 `Job::scheduled`; otherwise raise the work_timeout, or the job's timeout",
                Millis(length), Millis(limit)
            );
        });
    }

    pub(crate) fn set_work_end(&self, end: WorkEnd) {
        let _ = self.work_end.set(end);
    }

    pub(crate) fn mark_polled(&self) {
        self.was_polled.store(true, Ordering::Relaxed);
    }

    /// Logs, once, that the end of the leadership waits for this work, and why.
    fn log_slow_drain(&self, cause: LossCause) {
        let is_over = self.ending.is_over();
        // Work that has lost its lease does not drain.
        let is_lost = self.lease.loss().is_some_and(|loss| loss != LossCause::DrainLimit);
        if is_over || is_lost || self.slow_drain_logged.swap(true, Ordering::Relaxed) {
            return;
        }

        let waits_for = match &self.owner {
            Some(_) => Some("the work to release its leadership"),
            None => self.was_polled.load(Ordering::Relaxed).then_some("the work to finish"),
        };
        let who = self.who.clone();
        let term = self.lease.term.0;
        let limit = Millis(self.lease.drain_limit());

        // A blocked log must not block the watchdog, which also ends other work (E13).
        crate::host::logging::defer(move || match waits_for {
            Some(what) => tracing::info!(
                target: "hustings::election", group = %who.group, node = %who.node, term, %cause,
                "draining: the handover waits for {what}, for at most the drain_limit of {limit}"
            ),
            None => tracing::warn!(
                target: "hustings::election", group = %who.group, node = %who.node, term, %cause,
                "the handover is blocked until the drain limit, because the future of while_leader() is not being \
                 polled. Keep polling it while you resign or shut down, or use `while_leader_until`"
            ),
        });
    }

    /// Whether this session belongs to the group of `link`.
    pub(crate) fn is_of(&self, link: &Arc<Link>) -> bool {
        Arc::ptr_eq(&self.link, link)
    }

    /// Gives a report to the member's observers.
    pub(crate) fn report(&self, content: impl Into<Report>) {
        let content = Box::new(content.into());
        self.send(Message::Report { content, trigger: TraceContext::NONE });
    }

    pub(crate) fn send(&self, message: Message) -> bool {
        self.link.send(message)
    }

    fn invalidate(&self, cause: LossCause) {
        self.ending.set_stop_cause(cause);
        self.ending.set_loss(self.lease.loss().unwrap_or(cause));
        self.ending.set_over();
        self.ending.stop_token().cancel();
        self.ending.loss_token().cancel();
    }

    /// Ends the session: it is invalid from now on, and its share of the guard is dropped.
    fn end(&self, cause: LossCause) {
        self.invalidate(cause);
        let had_condition = self.link.running_work.end(&self.liveness);
        if had_condition {
            self.send(Message::Changed);
        }

        // The driver must have the run's outcome before the guard's drop tells it of the end.
        let guard = self.guard.lock().take();
        if guard.is_some() && self.parent.is_none() {
            self.send(Message::RunEnded(self.ended_run()));
        }
        drop(guard);
    }

    fn ended_run(&self) -> EndedRun {
        // Work that saw its lease lapse before the watchdog did has not finished.
        let now = self.lease.now();
        self.lease.tick(now);

        // A caller of `campaign` that drops its leadership unasked has finished its work.
        let is_given_back = self.owner.is_some() && self.lease.stop_cause().is_none();
        let unreported = if is_given_back { WorkEnd::Finished } else { WorkEnd::Stopped };
        EndedRun {
            term: self.lease.term,
            session: self.id,
            is_last: self.link.running_work.calls() == 0,
            ran: whole_millis(now.since(self.began)),
            end: self.work_end.get().cloned().unwrap_or(unreported),
            progress: self.progress(now),
        }
    }

    /// Ends a session whose handles are held beyond the drain limit, and logs how many there are.
    fn abandon(&self, owner: &Weak<OwnedSession>) {
        self.end(LossCause::WorkEnded);

        let who = self.who.clone();
        let term = self.lease.term.0;
        let handles = owner.strong_count();
        // A blocked log must not block the watchdog.
        crate::host::logging::defer(move || {
            tracing::warn!(
                target: "hustings::election", group = %who.group, term, handles,
                "the work still holds its leadership after the drain_limit: that leadership is now invalid, \
                 and this node may lead again"
            );
        });
    }
}

/// Waits until `has_happened`, which `token` announces. After a pause of the process, a task can
/// run before the watchdog cancels the token, so each poll reads the clock itself.
async fn cancelled_or(token: &CancellationToken, has_happened: impl Fn() -> bool) {
    let mut cancelled = pin!(token.cancelled());
    poll_fn(|context| match has_happened() {
        true => Poll::Ready(()),
        false => cancelled.as_mut().poll(context),
    })
    .await;
}

impl Watched for Session {
    fn check(&self, now: Time) -> Time {
        let stalls_at = self.check_liveness(now);

        let was_open = self.lease.phase() == Phase::Open;
        self.lease.tick(now);
        if was_open && self.lease.phase() != Phase::Open {
            // Wake the driver: the core must step down even if late replies renew its lease (E11).
            self.send(Message::Changed);
        }

        if let Some(cause) = self.lease.stop_cause()
            && self.lease.revoked_for(now) >= SLOW_DRAIN_LOG_AFTER
        {
            self.log_slow_drain(cause);
        }

        // Only a session of `campaign` has an owner. The user may never drop its handles, so it is
        // ended here once they have outlasted the drain limit.
        let next = self.lease.next_check_at(now).min(stalls_at);
        match &self.owner {
            Some(owner) if now >= self.lease.abandoned_at() => {
                if owner.strong_count() > 0 {
                    self.abandon(owner);
                }
                Time::NEVER
            }
            Some(_) => next.min(self.lease.abandoned_at()),
            None => next.min(self.check_overrun(now)),
        }
    }
}
