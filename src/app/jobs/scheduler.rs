//! Drives the state machine under one leadership: commits its table, hands out attempts, and times
//! them out. Rust tasks, a command and a socket's client all receive their attempts from here.
//!
//! If commits stall, the scheduler keeps trying to record an outcome while any run is in progress,
//! and then for 8 s more at the default `tolerate_pauses`. After that, or if the leadership ends
//! first, the next leader counts the attempt as crashed.

mod handover;
mod orders;
mod requests;
mod waiting_move;
mod waits;

use std::collections::BTreeMap;
use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::watch;

pub use handover::defers_stop;

use super::attempt::{Attempt, Ending, Running, Stage};
use super::health::HealthWatch;
use super::machine::{Admission, End, Machine, Now, Start};
use super::plan::Plan;
use super::span::AttemptSpan;
use super::store::Store;
use super::{log, short_error};
use crate::member::driver::ProclaimError;
use crate::member::elector::{Leadership, WorkFailure};
use crate::member::work::watchdog;
use crate::observe::job_table::{Outcome, Reason};
use crate::raft::types::Time;

/// Timers follow the monotonic clock, so the wall clock is read this often to notice its steps.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A wake-up each second adds more than a tenth to an idle member's CPU time. So on a real clock, a
/// leader that only waits for due times reads it less often.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// With `StartWhen::Elected`, scheduled jobs check this often whether the lease is exclusive yet.
const EXCLUSIVE_CHECK_INTERVAL: Duration = Duration::from_millis(10);

type Write = Pin<Box<dyn Future<Output = Result<(), ProclaimError>> + Send>>;

struct Scheduler<'a> {
    lead: &'a Leadership,
    plan: &'a Plan,
    machine: Machine,
    store: Store,
    write: Option<Write>,
    /// The attempts that wait for the write in flight.
    proposed: Vec<(Start, AttemptSpan)>,
    running: BTreeMap<usize, Running>,
    attempts: UnboundedSender<Attempt>,
    endings: UnboundedSender<(usize, Ending)>,
    /// The orders that wait for the write in flight.
    accepted: Vec<orders::Accepted>,
    last_failures: BTreeMap<usize, WorkFailure>,
    waiting_move: Option<waiting_move::WaitingMove>,
    /// The job that serves requests has a set-up, which has not ended yet.
    awaits_set_up: bool,
    /// The attempts that the last proposal allowed, and whether a move or a stop was ordered.
    admitted: (Admission, bool),
    waits: Vec<waits::Tracked>,
    has_seen_handover: bool,
    health: Option<HealthWatch>,
    gate_changes: Option<watch::Receiver<()>>,
    /// Whether the socket's client is blocked, so that it could not begin a run.
    is_blocked: watch::Receiver<bool>,
    /// The reason to move leadership, once that is decided.
    failure: Option<WorkFailure>,
}

/// Records that attempts may still be running in a client process after the scheduler ends them.
/// `lead` then counts as running work for as long as it is held.
pub fn record_orphaned_attempts(lead: &Leadership) {
    lead.session.return_to_application();
}

/// Sends each attempt to `attempts` when it is to start, until the work is asked to stop or that
/// channel closes. Returns when every attempt has ended or is stuck, and its outcome is committed
/// if it can be.
///
/// # Errors
/// A job's failure, if another member should try it.
pub async fn schedule(
    lead: &Leadership,
    plan: &Plan,
    attempts: UnboundedSender<Attempt>,
) -> Result<(), WorkFailure> {
    let (endings, mut ended) = unbounded_channel();
    let mut scheduler = Scheduler::new(lead, plan, attempts.clone(), endings)?;

    loop {
        // Take all endings first: they share a commit, and none of them has timed out.
        while let Ok((job, ending)) = ended.try_recv() {
            scheduler.end(job, ending);
        }

        scheduler.survey_members().await;

        let now = read_clocks(lead);
        let was_valid = lead.is_valid();
        let was_open = !attempts.is_closed();
        let was_cut_off = scheduler.cancel_if_cut_off(now);
        scheduler.time_out(now);
        scheduler.hand_over_if_stuck(now);
        if scheduler.write.is_none() {
            scheduler.propose(now);
        }
        scheduler.drive_handover(now);
        scheduler.report();
        scheduler.publish_runs(now);
        scheduler.publish_waits(now);

        let is_stopping = !was_valid || !was_open || scheduler.failure.is_some();
        if is_stopping && scheduler.write.is_none() && scheduler.finish_drain() {
            return scheduler.failure.take().map_or(Ok(()), Err);
        }

        let wake_at = scheduler.wake_at(now);
        tokio::select! {
            biased;
            result = written(&mut scheduler.write) => scheduler.finish_write(result),
            Some((job, ending)) = ended.recv() => scheduler.end(job, ending),
            _ = lead.lost(), if was_valid => {}
            () = attempts.closed(), if was_open => {}
            () = lead.session.lease.cut_off.cancelled(), if !was_cut_off => {}
            () = lead.handle.orders.arrival() => {}
            () = lead.handle.run_gate.move_requested() => {}
            () = requests::health_changed(&mut scheduler.health) => {}
            () = requests::gate_changed(&mut scheduler.gate_changes) => {}
            Ok(()) = scheduler.is_blocked.changed() => {}
            () = watchdog::until(wake_at, lead.session.lease.clock()) => {}
        }
    }
}

impl<'a> Scheduler<'a> {
    fn new(
        lead: &'a Leadership,
        plan: &'a Plan,
        attempts: UnboundedSender<Attempt>,
        endings: UnboundedSender<(usize, Ending)>,
    ) -> Result<Scheduler<'a>, WorkFailure> {
        let session = &lead.session;
        session.lease.reserve_cleanup(plan.cleanup);
        let mut store = Store::open(lead).ok_or_else(|| {
            WorkFailure::of_error("other jobs run under this leadership: put all jobs in one list")
        })?;

        let table = store.load();
        log::dropped_jobs(session, &table, plan);
        log::changed_schedules(session, &table, plan);
        let machine = Machine::new(
            plan,
            &table,
            session.who.node.clone(),
            session.lease.term.0,
            read_clocks(lead),
        );
        if let [first, others @ ..] = machine.excluded().as_slice() {
            let others = match others {
                [] => String::new(),
                [other] => format!(" and job {other}"),
                _ => format!(" and {} more", others.len()),
            };
            let problem = format!(
                "the job table has no room for job {first}{others}, because ordered runs and pauses filled it"
            );
            session.set_job_table_problem(Some(problem));
        }
        if let (Some((due, job)), true) = (machine.next_due(), store.is_usable) {
            log::info(
                session,
                format!("this member runs the jobs; job {job} is due next, at {due}"),
            );
        }

        Ok(Scheduler {
            lead,
            plan,
            machine,
            store,
            write: None,
            proposed: Vec::new(),
            running: BTreeMap::new(),
            attempts,
            endings,
            accepted: Vec::new(),
            last_failures: BTreeMap::new(),
            waiting_move: None,
            awaits_set_up: plan.jobs.iter().any(|it| it.serving.is_some_and(|it| it.has_set_up)),
            admitted: (Admission::All, false),
            waits: vec![waits::Tracked::default(); plan.jobs.len()],
            has_seen_handover: false,
            health: plan.health.clone(),
            gate_changes: plan.gate.as_ref().map(|gate| gate.changes()),
            is_blocked: session.watch_blocked(),
            failure: None,
        })
    }

    fn is_stopping(&self) -> bool {
        !self.lead.is_valid() || self.attempts.is_closed() || self.failure.is_some()
    }

    /// Decides what starts next, and begins to commit that together with the latest outcomes.
    fn propose(&mut self, now: Now) {
        if self.store.is_outdated() {
            self.abandon_table();
        }
        if self.machine.should_hand_over {
            self.resign();
        }

        self.accept_orders(now);
        self.record_health();
        self.record_set_up();

        for start in self.admit(now) {
            let span = AttemptSpan::begin(self.lead, &self.plan.jobs[start.job].name, &start);
            self.machine.set_span(start.job, span.context());
            self.proposed.push((start, span));
        }
        self.record_planned_stop();

        // Without a usable table, only continuous jobs are proposed, and they need no commit.
        match self.machine.take_write().filter(|_| self.store.is_usable) {
            Some(value) => self.write = Some(Box::pin(self.store.write(value))),
            None => self.act_on_proposals(now),
        }
    }

    fn finish_write(&mut self, result: Result<(), ProclaimError>) {
        self.write = None;
        match result {
            Ok(()) => {}
            Err(error @ ProclaimError::TooLong { .. }) => {
                self.store.is_usable = false;
                self.lead.session.set_job_table_problem(Some(error.to_string()));
            }
            Err(_) => self.abandon_table(),
        }
        self.act_on_proposals(read_clocks(self.lead));
    }

    /// Starts the attempts that waited for a commit, or withdraws those that may no longer run.
    fn act_on_proposals(&mut self, now: Now) {
        self.acknowledge_orders(now);

        for (start, span) in std::mem::take(&mut self.proposed) {
            // The commit may have outlasted the lease, or a handover may have begun.
            let job = start.job;
            let admission = self.admission(now);
            if self.machine.admits(job, admission) && self.start(start, &span) {
                self.machine.confirm(job, now);
            } else {
                self.withdraw(job, &span);
            }
        }
    }

    /// Ends a leadership whose table is no longer the stored value. The next leader reads that anew.
    fn abandon_table(&mut self) {
        self.store.is_usable = false;
        self.resign();
    }

    fn resign(&self) {
        if self.lead.is_valid() {
            self.lead.resign();
        }
    }

    /// Hands out the attempt. Returns `false` if the leadership has ended.
    fn start(&mut self, start: Start, span: &AttemptSpan) -> bool {
        let claim = self.store.claim.clone();
        let begun = Running::begin(self.lead, self.plan, start, span, claim, self.endings.clone());
        let Some((running, attempt)) = begun else { return false };

        // A handover may begin as soon as the run does.
        if running.is_live_run() && !self.has_seen_handover {
            self.lead.session.lease.set_awaits_runs(true);
        }
        self.running.insert(attempt.job, running);
        if let Err(refused) = self.attempts.send(attempt) {
            refused.0.end(Ending::NotStarted);
        }
        true
    }

    fn withdraw(&mut self, job: usize, span: &AttemptSpan) {
        self.machine.withdraw(job, read_clocks(self.lead));
        span.end(&End::new(Outcome::Stopped, Reason::PlannedStop), false);
    }

    /// Handles the end of an attempt's code. A stuck attempt already has its outcome.
    fn end(&mut self, job: usize, ending: Ending) {
        let Some(running) = self.running.get(&job) else { return };
        match ending {
            _ if running.stuck_since().is_some() => self.machine.set_stuck(job, false),
            Ending::NotStarted => self.withdraw(job, &running.span.clone()),
            ending => self.record(job, ending),
        }
        self.running.remove(&job);
    }

    /// Records the outcome of a job's attempt.
    fn record(&mut self, job: usize, ending: Ending) {
        let is_planned = self.record_planned_stop();
        let running = &self.running[&job];
        let (end, failure) = running.judge(ending, is_planned);

        let now = read_clocks(self.lead);
        self.publish_own_attempt(job, &end, now);
        let gave_up = self.machine.end(job, end.clone(), now);
        if let Some(report) = self.machine.reports.last() {
            running.span.describe(report);
        }
        running.span.end(&End { error: end.error.as_deref().map(short_error), ..end }, gave_up);
        if let Some(failure) = failure {
            self.last_failures.insert(job, name_attempt(self.plan, running, failure));
        }
    }

    fn publish_own_attempt(&self, job: usize, end: &End, now: Now) {
        let work = &self.lead.session.link.running_work;
        let name = &self.plan.jobs[job].name;
        if end.reason == Reason::Crashed || end.has_died {
            work.record_cut_off(name);
        }

        let mut all = work.own_attempts();
        let own = all.entry(name.clone()).or_default();
        if end.reason == Reason::Failed {
            own.block = None;
        }
        match end.reason {
            Reason::Succeeded => own.succeeded = Some(now.monotonic),
            Reason::Failed | Reason::TimedOut => {
                let error = short_error(end.error.as_deref().unwrap_or_default());
                own.failed = Some((now.monotonic, error));
            }
            _ => {}
        }
    }

    fn report(&mut self) {
        let session = &self.lead.session;

        // Without the lease, the end of a run that was cut off cannot be committed. The next leader
        // finds that run and reports it, so it would count twice.
        let can_commit = session.lease.is_held(session.lease.now());
        for report in self.machine.reports.drain(..) {
            log::outcome(session, &report);
            if can_commit || report.due.is_none() || report.reason != Reason::PlannedStop {
                log::attempt(session, &report);
            }
        }
        for (job, loss) in self.machine.losses.drain(..) {
            if can_commit || !matches!(loss.reason, Reason::PlannedStop | Reason::Crashed) {
                log::loss(session, &job, &loss);
            }
        }
    }

    /// Cancels the attempts that are past their limit, and gives up on those that do not end.
    fn time_out(&mut self, now: Now) {
        let is_stopping = self.is_stopping();
        let is_due = |it: &&mut Running| now.monotonic >= it.deadline(is_stopping);

        let mut stuck = Vec::new();
        for running in self.running.values_mut().filter(is_due) {
            if let Stage::Cancelled { at } = running.stage {
                running.mark_stuck(at, now.monotonic);
                stuck.push(running.start.job);
            } else {
                let name = &self.plan.jobs[running.start.job].name;
                self.lead.session.link.running_work.record_job_timeout(name);
                running.time_out(now.monotonic);
            }
        }

        for job in stuck {
            self.record(job, Ending::Interrupted);
            self.machine.set_stuck(job, true);
        }
    }

    /// Hands over, or records a deferred hang: only another process can retry a stuck attempt.
    fn hand_over_if_stuck(&self, now: Now) {
        let session = &self.lead.session;
        let stuck = self.stuck_attempt(now).map(|(stuck_at, running)| {
            session.link.running_work.record_failed_job(&self.plan.jobs[running.start.job].name);
            (stuck_at, name_attempt(self.plan, running, running.timeout_failure()))
        });

        if let Some(mut hangs) = session.deferred_hangs() {
            hangs.stuck_attempt = stuck;
        } else if let Some((_, failure)) = stuck
            && session.work_end().is_none()
        {
            session.hand_over_stalled(failure);
        }
    }

    /// Returns the attempt that got stuck first, and when. `None` also while a handover would
    /// cost the runs of other jobs an attempt.
    fn stuck_attempt(&self, now: Now) -> Option<(Time, &Running)> {
        // An attempt that has time left must not turn a handover that has begun into a failure.
        let has_begun = self.lead.session.lease.stop_cause().is_some();
        let suspects = self.running.values().filter(|it| !(has_begun && it.is_overdue()));

        let stuck = suspects.filter_map(|it| Some((it.stuck_since()?, it)));
        let (stuck_at, stuck) = stuck.min_by_key(|(since, _)| *since)?;

        let must_wait = self.running.values().any(|it| it.delays_handover(stuck_at, now.monotonic));
        (!must_wait).then_some((stuck_at, stuck))
    }

    /// Returns whether the drain is over. Stuck attempts are abandoned, or no job would run again.
    fn finish_drain(&self) -> bool {
        if self.running.values().any(|running| running.stuck_since().is_none()) {
            return false;
        }
        self.running.is_empty() || self.lead.session.abandon_attempts(self.running.len())
    }

    fn is_steady(&self, now: Now) -> bool {
        let is_leaving = self.is_stopping() || self.waiting_move.is_some();
        !is_leaving && self.machine.is_steady(now) && !self.has_unusual_wait()
    }

    fn wake_at(&self, now: Now) -> Time {
        let lease = &self.lead.session.lease;
        let interval = if !lease.has_begun(now.monotonic) {
            EXCLUSIVE_CHECK_INTERVAL
        } else if lease.clock().is_real() && self.is_steady(now) {
            IDLE_CHECK_INTERVAL
        } else {
            CLOCK_CHECK_INTERVAL
        };

        let wait = self.machine.next_ready_in(now).map_or(interval, |wait| wait.min(interval));
        let stop_at = lease.defers_stop().then(|| self.continuous_stop_at());
        let is_stopping = self.is_stopping();
        let deadlines = self.running.values().map(|it| it.deadline(is_stopping)).chain(stop_at);
        let deadlines =
            deadlines.chain(Some(self.requests_stop_at()).filter(|at| *at > now.monotonic));
        deadlines.fold(now.monotonic + wait, Time::min)
    }
}

impl Drop for Scheduler<'_> {
    fn drop(&mut self) {
        let session = &self.lead.session;
        session.lease.set_awaits_runs(false);
        self.lead.handle.run_gate.release();
        self.withdraw_waits();

        // At the drain limit, the scheduler is dropped before its attempts can report.
        if session.lease.is_stop_planned() {
            let end = End::new(Outcome::Interrupted, Reason::PlannedStop);
            self.running.values().for_each(|running| running.span.end(&end, false));
        } else {
            for job in self.running.keys() {
                session.link.running_work.record_cut_off(&self.plan.jobs[*job].name);
            }
        }
    }
}

/// Puts the job and the attempt before the text of an error.
fn name_attempt(plan: &Plan, running: &Running, failure: WorkFailure) -> WorkFailure {
    let WorkFailure::Error(text) = failure else { return failure };
    let Start { job, due, attempt, .. } = running.start;
    let attempt = log::describe(&plan.jobs[job].name, due, attempt);
    WorkFailure::of_error(format!("{attempt}: {text}"))
}

fn read_clocks(lead: &Leadership) -> Now {
    let clock = lead.session.lease.clock();
    Now { wall: clock.date().into(), monotonic: clock.now() }
}

async fn written(write: &mut Option<Write>) -> Result<(), ProclaimError> {
    match write {
        Some(write) => write.await,
        None => pending().await,
    }
}
