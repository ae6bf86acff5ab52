//! One leadership's lease, in atomics that the driver writes and the work reads. It ends in two
//! stages, which may coincide. Neither is ever undone.
//!
//! 1. *Revoked*: the work is asked to stop. `holds` is false, `stop_cause` is set and `stop_token`
//!    is cancelled. The leader still renews the lease while the work finishes (*drains*).
//! 2. *Lost*: the lease is gone, or the drain limit has passed. `is_held` is false, `loss` is set
//!    and `loss_token` is cancelled.
//!
//! Without a renewal, `tick` loses the lease two margins before its `end`, and the work is dropped
//! one margin before it (`Phase::Expired`). The driver calls `tick`, and so does the watchdog
//! thread, in case the driver is blocked. `over` is latched, so that a late renewal cannot revive a
//! lease that was once seen to be invalid. E6 and E11 are rules in `src/properties.md`.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::{SetOnce, watch};
use tokio_util::sync::CancellationToken;

use super::end_state::EndState;
use super::loss_cause::LossCause;
use super::takeover::Takeover;
use super::watchdog::{self, Watched};
use crate::host::clock::Clock;
use crate::raft::config::{Timing, margin_of};
use crate::raft::promise::Lease;
use crate::raft::types::{Term, Time, TraceContext, nanos};

/// The longest wait of work for its election's trace context. Covers two of the 100 ms periods for
/// which a container's CPU limit can stop the observer thread.
const ELECTION_CONTEXT_WAIT: Duration = Duration::from_millis(250);

/// The time that work gets to end once its runtime has shut down. It covers the commit of the outcomes.
pub(crate) const CUT_OFF_LIMIT: Duration = Duration::from_millis(500);

/// The stage of the work under a lease. It only advances.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// The lease is valid.
    Open,
    /// Lost or being given up: the work is asked to end.
    Cancelled,
    /// The work must have ended: `while_leader` drops it.
    Expired,
}

/// The effect on work when its leader begins to hand over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnHandover {
    /// The work is asked to stop.
    Stop,
    /// It stays valid while the lease is held. A scheduled run that was asked to stop could return
    /// half done, and would count as a success.
    #[cfg_attr(not(feature = "jobs"), allow(dead_code))]
    Finish,
    /// It is asked to stop once the handover no longer waits for scheduled runs.
    #[cfg_attr(not(feature = "jobs"), allow(dead_code))]
    StopAfterRuns,
    /// It stays valid while the lease is held, until the scheduler asks it to stop. That is the job
    /// which serves requests: it goes on until all other jobs have ended.
    #[cfg_attr(not(feature = "jobs"), allow(dead_code))]
    StopLast,
}

/// Only the driver extends the lease. A reader, the watchdog or the driver may latch its end.
#[derive(Debug)]
pub(crate) struct LeaseCell {
    pub(crate) term: Term,
    pub(crate) takeover: Takeover,
    /// Locked while a list of jobs runs, since the job table has one writer.
    #[cfg(feature = "jobs")]
    pub(super) scheduler: Arc<tokio::sync::Mutex<()>>,
    /// The trace context of the election, once the observers have supplied it.
    election: SetOnce<TraceContext>,
    /// The same context, if it is known without the observers.
    reserved_election: OnceLock<TraceContext>,
    clock: Clock,
    /// Nanoseconds between the work's deadline and the lease's end. Varies with the lease length.
    margin: AtomicU64,
    /// When all former leaders' leases have ended. `u64::MAX` until the no-op is committed. Like
    /// `end`, `revoked_at` and `drain_until`, it holds the nanoseconds of a `Time`.
    begin: AtomicU64,
    end: AtomicU64,
    /// Its `over` is latched once the lease is revoked or found invalid (E6).
    ending: EndState,
    /// The user has resigned. The core learns it from a command and not from `over`, so that
    /// earlier commands are handled first.
    resigned: AtomicBool,
    /// A planned stop would wait for scheduled runs, and continuous jobs go on meanwhile.
    awaits_runs: AtomicBool,
    /// The work's transfer and resign commands whose outcome it has not learned yet.
    pending_commands: AtomicUsize,
    /// Cancelled once async work cannot finish, because its tokio runtime is blocked or gone.
    pub(crate) cut_off: CancellationToken,
    phase: watch::Sender<Phase>,
    /// The time that the work gets to finish once it is asked to stop.
    drain_limit: Duration,
    /// The longest wait for the lease to end after the drain limit. The lease of a single member
    /// needs no acknowledgement, and never ends.
    lease_max: Duration,
    pub(crate) tolerated_pause: Duration,
    revoked_at: AtomicU64,
    /// The work's deadline after a revocation.
    drain_until: AtomicU64,
    /// The deadline of a stall that asks for a handover. It is withdrawn if the stall passes.
    stall_deadline: AtomicU64,
    /// The last part of the drain limit, in which a scheduled command has had its stop signal.
    cleanup: OnceLock<Duration>,
}

impl LeaseCell {
    pub(crate) fn new(
        term: Term,
        timing: &Timing,
        drain_limit: Duration,
        clock: Clock,
    ) -> LeaseCell {
        LeaseCell {
            term,
            takeover: Takeover::default(),
            #[cfg(feature = "jobs")]
            scheduler: Arc::default(),
            election: SetOnce::new(),
            reserved_election: OnceLock::new(),
            clock,
            margin: AtomicU64::new(nanos(timing.margin())),
            begin: AtomicU64::new(u64::MAX),
            end: AtomicU64::new(0),
            ending: EndState::default(),
            resigned: AtomicBool::new(false),
            awaits_runs: AtomicBool::new(false),
            pending_commands: AtomicUsize::new(0),
            cut_off: CancellationToken::new(),
            phase: watch::Sender::new(Phase::Open),
            drain_limit,
            lease_max: timing.election_timeout_min + timing.promise,
            tolerated_pause: timing.tolerated_pause(),
            revoked_at: AtomicU64::new(u64::MAX),
            drain_until: AtomicU64::new(u64::MAX),
            stall_deadline: AtomicU64::new(u64::MAX),
            cleanup: OnceLock::new(),
        }
    }

    /// Stores the core's lease, and the current timing's margin. A lapsed lease stays revoked.
    pub(crate) fn publish(&self, lease: &Lease, margin: Duration) {
        if self.ending.is_over() {
            // Revoke first, so that the work's deadline derives from the old end.
            self.revoke(LossCause::LeaseLapsed);
        }

        // `margin` suits the current timing, but the lease may have been granted under another. A
        // longer margin could use up a lease that is still short, so it needs a renewal, and is
        // capped by the time left. A shorter one applies at once, because short grants extend an
        // old, long lease only just before it ends.
        let is_renewed = lease.end != self.end();
        let margin =
            if is_renewed { margin.min(margin_of(lease.end.since(self.now()))) } else { margin };

        // A concurrent reader sees the shorter margin, and so does not end the work early.
        self.margin.fetch_min(nanos(margin), Ordering::AcqRel);
        self.end.store(lease.end.0, Ordering::Release);
        if is_renewed {
            self.margin.store(nanos(margin), Ordering::Release);
        }

        let begin = if lease.committed_at == Time::NEVER { u64::MAX } else { lease.begin().0 };
        self.begin.store(begin, Ordering::Release);
    }

    /// Revokes the lease permanently. The first cause and the work's first deadline are kept.
    pub(crate) fn revoke(&self, cause: LossCause) {
        self.revoke_at(self.now(), cause);
    }

    fn revoke_at(&self, now: Time, cause: LossCause) {
        self.begin_drain(now, cause);
        self.ending.set_over();
        self.ending.stop_token().cancel();
        self.advance(Phase::Cancelled);
        if self.loss().is_some() {
            self.ending.loss_token().cancel();
        }
    }

    /// Revokes the lease, and withdraws it from draining work, too.
    pub(crate) fn lose(&self, cause: LossCause) {
        self.lose_at(self.now(), cause);
    }

    fn lose_at(&self, now: Time, cause: LossCause) {
        self.note_loss(cause);
        self.revoke_at(now, cause);
    }

    fn note_loss(&self, cause: LossCause) {
        if self.ending.set_loss(cause) && cause == LossCause::LeaseLapsed {
            // A late acknowledgement must not extend the work's deadline after a lapse (E11).
            self.drain_until.fetch_min(self.end().before(self.margin()).0, Ordering::AcqRel);
        }
    }

    /// Loses the lease if `now` is past `lapses_at` or the drain limit, for whichever came first.
    fn check_loss(&self, now: Time, lapses_at: Time) {
        let limit = Time(self.drain_until.load(Ordering::Acquire));
        if self.loss().is_none() && now >= lapses_at.min(limit) {
            let lapsed = lapses_at <= limit;
            self.lose_at(now, if lapsed { LossCause::LeaseLapsed } else { LossCause::DrainLimit });
        }
    }

    /// Whether the lease is not lost at `now`, even if it is revoked. `false` is final.
    pub(crate) fn is_held(&self, now: Time) -> bool {
        self.check_loss(now, self.end());
        self.loss().is_none()
    }

    /// Asks the work to stop at once, because the user resigns. The caller then tells the driver.
    pub(crate) fn resign(&self) {
        self.begin_drain(self.now(), LossCause::Resigning);
        self.resigned.store(true, Ordering::Release);
        self.ending.stop_token().cancel();
        self.advance(Phase::Cancelled);
    }

    /// Why work with that response to a handover must stop, once it must.
    pub(crate) fn stop_cause_for(&self, on_handover: OnHandover) -> Option<LossCause> {
        match on_handover {
            OnHandover::StopAfterRuns if self.defers_stop() => self.loss(),
            OnHandover::Stop | OnHandover::StopAfterRuns => self.stop_cause(),
            OnHandover::Finish | OnHandover::StopLast => self.loss(),
        }
    }

    /// Whether the work was asked to stop for a deploy, a transfer or the like, and not for a fault.
    pub(crate) fn is_stop_planned(&self) -> bool {
        use LossCause::{Resigning, ShuttingDown, Transferring};
        matches!(self.stop_cause(), Some(Resigning | Transferring | ShuttingDown))
    }

    /// Whether continuous jobs go on although a handover has begun.
    pub(crate) fn defers_stop(&self) -> bool {
        self.is_stop_planned()
            && self.awaits_runs.load(Ordering::Acquire)
            && self.is_held(self.now())
    }

    #[cfg(feature = "jobs")]
    pub(crate) fn set_awaits_runs(&self, awaits_runs: bool) {
        self.awaits_runs.store(awaits_runs, Ordering::Release);
    }

    pub(crate) fn has_resigned(&self) -> bool {
        self.resigned.load(Ordering::Acquire)
    }

    /// Records that the work has sent a transfer or resign command, which may revoke the lease.
    pub(crate) fn begin_command(&self) {
        self.pending_commands.fetch_add(1, Ordering::AcqRel);
    }

    /// Records that the work has learned the outcome of such a command.
    pub(crate) fn end_command(&self) {
        self.pending_commands.fetch_sub(1, Ordering::AcqRel);
    }

    /// Whether such a command is pending. The work must then assume that it no longer leads.
    pub(crate) fn has_pending_command(&self) -> bool {
        self.pending_commands.load(Ordering::Acquire) > 0
    }

    /// Records why the work is asked to stop, and sets its deadline. Only the first call counts.
    fn begin_drain(&self, now: Time, cause: LossCause) {
        if self.ending.set_stop_cause(cause) {
            if cause == LossCause::LeaseLapsed {
                self.note_loss(cause);
            }
            let until = now + self.drain_limit;
            self.drain_until.fetch_min(until.0, Ordering::AcqRel);
            self.revoked_at.store(now.0, Ordering::Release);
        }
    }

    /// Brings the drain limit forward to now. The work must have been asked to stop.
    pub(super) fn end_drain(&self) {
        let now = self.now();
        self.limit_drain(now);
        self.tick(now);
    }

    /// Ends the drain at `deadline` at the latest. The work must have been asked to stop.
    pub(crate) fn limit_drain(&self, deadline: Time) {
        self.drain_until.fetch_min(deadline.0, Ordering::AcqRel);
    }

    /// Has all work cancelled, because its runtime has shut down and the process is about to exit.
    pub(crate) fn cut_off_for_exit(&self) {
        self.revoke(LossCause::ShuttingDown);
        self.limit_drain(self.now() + CUT_OFF_LIMIT);
        self.cut_off.cancel();
    }

    /// Has async work cancelled, because its runtime is blocked. A planned stop keeps the drain limit
    /// that the user has set: a run's own long computation looks the same.
    pub(crate) fn cut_off_for_block(&self) {
        if !self.is_stop_planned() {
            self.revoke(LossCause::WorkStalled);
            self.cut_off.cancel();
        }
    }

    pub(crate) fn is_cut_off_for_exit(&self) -> bool {
        self.cut_off.is_cancelled() && self.is_stop_planned()
    }

    /// Asks the work to end shortly before the lease does, and ends it a little later.
    pub(crate) fn tick(&self, now: Time) {
        if self.phase() == Phase::Open && self.is_over() {
            self.revoke_at(now, LossCause::LeaseLapsed);
        }
        self.check_loss(now, self.lapses_at());
        if self.phase() == Phase::Cancelled && now >= self.expires_at() {
            self.advance(Phase::Expired);
        }
    }

    /// The work's deadline plus `grace`. Later renewals of the lease do not move it.
    pub(crate) fn drained_at(&self, grace: Duration) -> Time {
        match Time(self.drain_until.load(Ordering::Acquire)) {
            Time::NEVER => Time::NEVER,
            until => until + grace,
        }
    }

    pub(crate) fn set_stall_deadline(&self, deadline: Time) {
        self.stall_deadline.store(deadline.0, Ordering::Release);
    }

    /// The deadline of the drain that is under way or expected, or else of one that begins `now`.
    /// A lapse of the lease may come sooner.
    pub(super) fn earliest_cut_off(&self, now: Time) -> Time {
        // The driver moves a stall's deadline to the drain before it withdraws it.
        let stall_deadline = Time(self.stall_deadline.load(Ordering::Acquire));
        let end = stall_deadline.min(self.drained_at(Duration::ZERO)).min(now + self.drain_limit);
        let drained_at = end.before(self.cleanup.get().copied().unwrap_or_default());

        // E15: after a lapse, the leader gives up the rest of its lease once the work has ended.
        drained_at.min(self.lapses_at())
    }

    #[cfg(feature = "jobs")]
    pub(crate) fn reserve_cleanup(&self, cleanup: Duration) {
        let _ = self.cleanup.set(cleanup);
    }

    /// When the lease counts as lapsed, unless it is renewed. That leaves the work one margin to
    /// stop by itself before [`LeaseCell::expires_at`].
    pub(crate) fn lapses_at(&self) -> Time {
        self.end().before(self.margin() * 2)
    }

    fn margin(&self) -> Duration {
        Duration::from_nanos(self.margin.load(Ordering::Acquire))
    }

    pub(crate) fn revoked_for(&self, now: Time) -> Duration {
        now.since(Time(self.revoked_at.load(Ordering::Acquire)))
    }

    /// When undropped `Leadership`s become invalid: the later of drain limit and lease end.
    pub(super) fn abandoned_at(&self) -> Time {
        match Time(self.revoked_at.load(Ordering::Acquire)) {
            Time::NEVER => Time::NEVER,
            at => {
                let drained_at = at + self.drain_limit;
                let lease_end = self.end().min(drained_at + self.lease_max);
                drained_at.max(lease_end)
            }
        }
    }

    /// When [`LeaseCell::tick`] has something to do next.
    pub(crate) fn wake_at(&self) -> Time {
        match self.phase() {
            Phase::Open => self.lapses_at(),
            Phase::Cancelled if self.loss().is_none() => self.lapses_at().min(self.expires_at()),
            Phase::Cancelled => self.expires_at(),
            Phase::Expired => Time::NEVER,
        }
    }

    pub(super) fn lease_max(&self) -> Duration {
        self.lease_max
    }

    /// When the watchdog must check next. It is not notified of a revocation, so it checks at least
    /// once per lease length.
    pub(super) fn next_check_at(&self, now: Time) -> Time {
        match self.wake_at() {
            Time::NEVER => Time::NEVER,
            at => at.min(now + self.lease_max),
        }
    }

    /// Has the watchdog enforce the end of a lease that had none, because its member was the only
    /// voter. The checks that its sessions have scheduled may come after that end.
    pub(crate) fn watch_end(self: &Arc<LeaseCell>) {
        let watched: Weak<LeaseCell> = Arc::downgrade(self);
        watchdog::watch(watched, self.next_check_at(self.now()), &self.clock);
    }

    pub(crate) fn set_election(&self, election: TraceContext) {
        let _ = self.election.set(election);
    }

    pub(crate) fn reserve_election(&self, election: TraceContext) {
        let _ = self.reserved_election.set(election);
    }

    pub(crate) fn election(&self) -> TraceContext {
        self.election.get().or(self.reserved_election.get()).copied().unwrap_or_default()
    }

    /// Waits for the election's trace context, but only briefly: the observers may be blocked.
    pub(super) async fn election_known(&self) {
        if self.election.get().is_none() {
            self.clock.timeout(ELECTION_CONTEXT_WAIT, self.election.wait()).await;
        }
    }

    pub(crate) fn drain_limit(&self) -> Duration {
        self.drain_limit
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    pub(crate) fn now(&self) -> Time {
        self.clock.now()
    }

    /// Whether the lease is valid at `now`, and the work was not asked to stop. `false` is final.
    pub(crate) fn holds(&self, now: Time) -> bool {
        if self.has_resigned() {
            return false;
        }

        let holds = self.could_hold(now);
        if !holds {
            self.ending.set_over();
        }
        holds
    }

    /// Like [`LeaseCell::holds`], but without latching: the lease may not have begun yet.
    pub(crate) fn could_hold(&self, now: Time) -> bool {
        let established = self.begin.load(Ordering::Acquire) != u64::MAX;
        established && now < self.end() && !self.ending.is_over()
    }

    /// Whether work may begin at `now`: the lease holds, and will for a moment.
    pub(crate) fn may_begin(&self, now: Time) -> bool {
        !self.has_resigned() && self.could_hold(now) && now < self.lapses_at()
    }

    /// Whether every lease grant to a former leader has expired at `now`.
    pub(crate) fn has_begun(&self, now: Time) -> bool {
        self.begin.load(Ordering::Acquire) <= now.0
    }

    /// Whether the lease was revoked or found invalid. `resign` alone does not set this.
    pub(crate) fn is_over(&self) -> bool {
        self.ending.is_over()
    }

    /// The end of the lease as last published; [`Time::ZERO`] once it is over.
    pub(crate) fn valid_until(&self) -> Time {
        if self.is_over() || self.has_resigned() { Time::ZERO } else { self.end() }
    }

    pub(crate) fn end(&self) -> Time {
        Time(self.end.load(Ordering::Acquire))
    }

    pub(crate) fn stop_cause(&self) -> Option<LossCause> {
        self.ending.stop_cause()
    }

    pub(crate) fn stop_token(&self) -> &CancellationToken {
        self.ending.stop_token()
    }

    pub(crate) fn loss(&self) -> Option<LossCause> {
        self.ending.loss()
    }

    pub(super) fn loss_token(&self) -> &CancellationToken {
        self.ending.loss_token()
    }

    pub(crate) fn phase(&self) -> Phase {
        // One of these is set before the phase advances. They save every heartbeat a lock.
        if !self.is_over() && !self.has_resigned() {
            return Phase::Open;
        }
        *self.phase.borrow()
    }

    /// Waits until the work must have ended.
    pub(crate) async fn expired(&self) {
        let mut phase = self.phase.subscribe();
        let _ = phase.wait_for(|phase| *phase == Phase::Expired).await;
    }

    /// Whether the work must have ended by now, by the clock alone: the driver may be blocked.
    pub(crate) fn has_expired(&self) -> bool {
        self.phase() == Phase::Expired || self.now() >= self.expires_at()
    }

    /// When the work is dropped: one margin before the lease ends, or at the drain limit.
    fn expires_at(&self) -> Time {
        self.end().before(self.margin()).min(Time(self.drain_until.load(Ordering::Acquire)))
    }

    fn advance(&self, to: Phase) {
        self.phase.send_if_modified(|phase| {
            let rises = *phase < to;
            *phase = to.max(*phase);
            rises
        });
    }
}

impl Watched for LeaseCell {
    fn check(&self, now: Time) -> Time {
        self.tick(now);
        self.next_check_at(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::event::LeadershipEnd;

    fn at(ms: u64) -> Time {
        Time(ms * 1_000_000)
    }

    const DRAIN: Duration = Duration::from_millis(200);

    fn margin() -> Duration {
        Timing::default().margin()
    }

    fn lease(end: u64) -> LeaseCell {
        let lease = LeaseCell::new(Term(1), &Timing::default(), DRAIN, Clock::default());
        lease.publish(
            &Lease { barrier: at(0), end: at(end), committed_at: at(1), revoked: false },
            margin(),
        );
        lease
    }

    #[test]
    fn a_lapsed_guard_never_holds_again() {
        let lease = lease(100);
        assert!(lease.holds(at(99)));
        assert!(!lease.holds(at(100)));
        lease.publish(
            &Lease { barrier: at(0), end: at(200), committed_at: at(1), revoked: false },
            margin(),
        );
        assert!(!lease.holds(at(101)), "latched");
        assert_eq!(lease.stop_cause(), Some(LossCause::LeaseLapsed));
    }

    #[tokio::test(start_paused = true)]
    async fn work_waits_for_throttled_observers_but_not_for_blocked_ones() {
        let election = TraceContext { trace_id: 1, span_id: 2, flags: 1 };
        for (delay, seen) in [(200, election), (300, TraceContext::NONE)] {
            let lease = lease(1000);
            let observers = async {
                tokio::time::sleep(Duration::from_millis(delay)).await;
                lease.set_election(election);
            };
            let work = async {
                lease.election_known().await;
                lease.election()
            };
            assert_eq!(tokio::join!(observers, work).1, seen, "after {delay} ms");
        }
    }

    /// A short lease extends an old, long one only just before that one ends.
    #[test]
    fn a_shorter_margin_applies_before_the_lease_is_renewed() {
        let lease = lease(1000);
        let same = Lease { barrier: at(0), end: at(1000), committed_at: at(1), revoked: false };
        lease.publish(&same, Duration::from_millis(1));
        assert_eq!(lease.wake_at(), at(998));
        lease.publish(&same, margin());
        assert_eq!(lease.wake_at(), at(998), "no longer one came");
    }

    #[test]
    fn nothing_holds_before_the_no_op_is_committed() {
        let lease = LeaseCell::new(Term(1), &Timing::default(), DRAIN, Clock::default());
        lease.publish(
            &Lease { barrier: at(0), end: at(100), committed_at: Time::NEVER, revoked: false },
            margin(),
        );
        assert!(!lease.holds(at(1)));
    }

    #[test]
    fn work_is_asked_to_end_and_then_ended_before_the_lease_does() {
        let lease = lease(1000);
        assert_eq!(lease.phase(), Phase::Open);
        let asked = lease.wake_at();
        lease.tick(asked);
        assert_eq!(
            (lease.phase(), lease.stop_cause()),
            (Phase::Cancelled, Some(LossCause::LeaseLapsed))
        );
        let ended = lease.wake_at();
        assert!(asked < ended && ended < at(1000));
        lease.tick(ended);
        assert_eq!((lease.phase(), lease.wake_at()), (Phase::Expired, Time::NEVER));
    }

    #[test]
    fn draining_ends_at_its_limit_and_keeps_the_first_cause() {
        let lease = lease(1000);
        lease.revoke_at(at(100), LossCause::Resigning);
        lease.revoke_at(at(200), LossCause::Ended(LeadershipEnd::LeaseLapsed));
        assert_eq!((lease.wake_at(), lease.stop_cause()), (at(300), Some(LossCause::Resigning)));
        lease.tick(at(300));
        assert_eq!(lease.phase(), Phase::Expired);
        let lease_max = Timing::default().election_timeout_min + Timing::default().promise;
        assert_eq!(
            lease.abandoned_at(),
            at(1000).min(at(300) + lease_max),
            "not before the lease is over"
        );
    }

    /// E11: the deadline that work was given is final.
    #[test]
    fn an_acknowledgement_that_comes_too_late_gives_work_no_more_time() {
        let lease = lease(1000);
        let asked = lease.wake_at();
        lease.tick(asked);
        let ends = lease.wake_at();
        lease.publish(
            &Lease { barrier: at(0), end: at(5000), committed_at: at(1), revoked: true },
            margin(),
        );
        assert_eq!(lease.wake_at(), ends);
        lease.tick(ends);
        assert_eq!(lease.phase(), Phase::Expired);
    }

    fn renew(lease: &LeaseCell, end: u64) {
        let renewed = Lease { barrier: at(0), end: at(end), committed_at: at(1), revoked: true };
        lease.publish(&renewed, margin());
    }

    #[test]
    fn a_draining_lease_is_held_and_renewed_until_the_drain_limit() {
        let lease = lease(150);
        lease.revoke_at(at(100), LossCause::ShuttingDown);
        renew(&lease, 1000);
        assert!(!lease.holds(at(299)) && lease.is_held(at(299)));
        assert!(!lease.is_held(at(300)), "by the clock alone");
        assert_eq!(lease.loss(), Some(LossCause::DrainLimit));
        assert_eq!(lease.stop_cause(), Some(LossCause::ShuttingDown));
    }

    #[test]
    fn a_lease_that_lapses_during_the_drain_stays_lost() {
        for is_watched in [false, true] {
            let lease = lease(150);
            lease.revoke_at(at(100), LossCause::ShuttingDown);
            if is_watched {
                lease.tick(lease.wake_at());
                assert_eq!(lease.phase(), Phase::Cancelled, "told before it is dropped");
            } else {
                assert!(!lease.is_held(at(150)));
            }
            assert!(lease.loss_token().is_cancelled());
            renew(&lease, 1000);
            assert!(!lease.is_held(at(151)));
            assert_eq!(lease.loss(), Some(LossCause::LeaseLapsed));
            assert!(lease.wake_at() < at(150), "the work gets no more time");
        }
    }

    #[test]
    fn work_does_not_begin_when_it_would_be_asked_to_end_at_once() {
        let lease = lease(1000);
        let asked = lease.wake_at();
        assert!(lease.holds(asked) && !lease.may_begin(asked));
        assert!(lease.may_begin(at(500)));
    }
}
