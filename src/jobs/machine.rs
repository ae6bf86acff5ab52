//! Decides which attempt starts when, and what its end means. A pure state machine for one term:
//! it reads no clock and does no I/O. Jobs are identified by their position in the plan.
//!
//! The caller commits the value from `take_write` before it starts what `propose` has returned, and
//! calls neither while a write is in flight. It then reports each attempt to `end` or `withdraw`.
//!
//! The *plan* lists the jobs that this leader declares. The *table* (src/job_table.rs) is their
//! replicated state, with an `Entry` for each. A scheduled job has one *run* for each due time,
//! which is *unfinished* until an attempt succeeds or the run gives up. `entry.due` is the last
//! run's due time, and `entry.next` the earliest that has not started. A *continuous* job has
//! neither. The methods of `Entry` that move due times are in due_times.rs.

use std::time::Duration;

use bytes::Bytes;

use super::due_times::FAR;
use super::isolation::Risk;
use super::plan::{Plan, Spec};
use crate::elector::{RETRY_MAX, RETRY_MIN};
use crate::job_table::{
    BACKOFF_MAX, ClockFault, Entry, FIRST_BACKOFF_MAX, Outcome, Table, WallTime,
};
use crate::message::STATUS_LEN_MAX;
use crate::types::{Time, TraceContext, error_text};

/// A continuous job has recovered after twice the length of its failed attempt, within these bounds.
const RECOVERY_MIN: Duration = Duration::from_secs(15);
const RECOVERY_MAX: Duration = Duration::from_secs(600);
/// A clock fault is reported for at least this long, so that an alert sees it.
const CLOCK_FAULT_MIN: Duration = Duration::from_secs(600);

/// Due times follow the wall clock. Backoffs follow the monotonic clock, which does not step.
#[derive(Debug, Clone, Copy)]
pub(super) struct Now {
    pub(super) wall: WallTime,
    pub(super) monotonic: Time,
}

#[derive(Debug)]
pub(super) struct Machine {
    table: Table,
    term: u64,
    slots: Vec<Slot>,
    /// The table has changed since the last `take_write`.
    is_dirty: bool,
    took_over: WallTime,
    last_wall: WallTime,
    /// A new clock fault suggests that this leader's clock is the wrong one.
    pub(super) should_hand_over: bool,
    /// Decided outcomes, which the caller takes.
    pub(super) reports: Vec<Report>,
}

/// This leader's state of one declared job.
#[derive(Debug)]
struct Slot {
    spec: Spec,
    /// Zero for a continuous job.
    period: Duration,
    phase: Phase,
    /// Its last attempt in this term has failed.
    has_failed: bool,
    /// Its last attempt has an outcome, but its code still runs.
    is_stuck: bool,
    /// The time that a continuous job must run until its failures are forgotten.
    recovery: Duration,
}

#[derive(Debug)]
enum Phase {
    /// No attempt runs. `until` is the end of the backoff.
    Idle {
        until: Time,
    },
    Started(Box<Started>),
    /// The table has no room for the job.
    Excluded,
}

#[derive(Debug)]
struct Started {
    at: Time,
    /// The entry without this attempt, for `withdraw`.
    before: Entry,
    missed: u64,
}

/// An attempt that may start once the table is committed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Start {
    pub(super) job: usize,
    pub(super) due: Option<WallTime>,
    pub(super) attempt: u32,
    /// The span of the attempt before.
    pub(super) previous: TraceContext,
}

/// The end of an attempt.
#[derive(Debug, Clone)]
pub(super) struct End {
    pub(super) outcome: Outcome,
    pub(super) error: Option<String>,
    /// The job asks not to be retried.
    pub(super) is_final: bool,
}

/// An attempt's outcome, for the log and the observers.
#[derive(Debug, Clone)]
pub(super) struct Report {
    pub(super) job: String,
    pub(super) due: Option<WallTime>,
    pub(super) attempt: u32,
    pub(super) outcome: Outcome,
    pub(super) error: Option<String>,
    pub(super) gave_up: bool,
    /// The due times that were missed just before this one.
    pub(super) missed: u64,
    /// `None` for an attempt of an earlier leader.
    pub(super) duration: Option<Duration>,
}

impl Machine {
    /// Takes over the table from the leaders before.
    pub(super) fn new(plan: &Plan, table: &Table, term: u64, now: Now) -> Machine {
        let mut machine = Machine {
            table: table.clone(),
            term,
            slots: Vec::new(),
            is_dirty: false,
            took_over: now.wall,
            last_wall: now.wall,
            should_hand_over: false,
            reports: Vec::new(),
        };

        machine.settle_earlier_attempts(plan, now.wall);
        machine.slots = plan.jobs.iter().map(|spec| machine.declare(spec, now)).collect();
        machine.align(now.wall);

        machine.is_dirty = machine.table != *table;
        machine
    }

    /// Marks undeclared jobs, gives attempts that earlier leaders left running the outcome
    /// `Unknown`, and gives up the runs that have no attempt left.
    fn settle_earlier_attempts(&mut self, plan: &Plan, now: WallTime) {
        for (name, entry) in &mut self.table.jobs {
            let spec = plan.jobs.iter().find(|spec| spec.name == *name);
            entry.undeclared = if spec.is_some() { None } else { entry.undeclared.or(Some(now)) };

            let was_running = entry.outcome == Some(Outcome::Running);
            if was_running {
                entry.outcome = Some(Outcome::Unknown);
                entry.at = Some(now);
            }
            if entry.unfinished().is_none() {
                continue;
            }

            entry.failures = entry.failures.saturating_add(u32::from(was_running));
            let gives_up = spec.is_some_and(|spec| entry.attempt >= spec.attempts.unwrap_or(3));
            if gives_up {
                entry.gave_up = entry.due;
            }
            if was_running || gives_up {
                self.reports.push(Report::of(name, entry));
            }
        }
    }

    /// Enters a job in the table if there is room, and returns its slot.
    fn declare(&mut self, spec: &Spec, now: Now) -> Slot {
        let schedule = spec.schedule.as_ref();
        let mut slot = Slot {
            spec: spec.clone(),
            period: schedule.map_or(Duration::ZERO, |schedule| schedule.period_at(now.wall)),
            phase: Phase::Excluded,
            has_failed: false,
            is_stuck: false,
            recovery: RECOVERY_MIN,
        };
        if !self.table.admit(&spec.name, now.wall) {
            return slot;
        }

        let entry = entry_of(&mut self.table, &slot);
        entry.schedule = schedule.map(|schedule| schedule.text.clone());
        let mut wait = Duration::ZERO;
        if schedule.is_some() {
            // A backoff continues across a handover, or a single job would use its attempts at once.
            let waited = now.wall.since(entry.at.unwrap_or(now.wall));
            wait = slot.backoff(entry).saturating_sub(waited);
        } else {
            // Another release may have scheduled a job of this name.
            entry.next = None;
            entry.due = None;
            entry.gave_up = None;
        }

        slot.phase = Phase::Idle { until: now.monotonic + wait };
        slot
    }

    /// Adapts all due times to this leader's clock. Records a *clock fault* if a job has run for a
    /// time that is more than `FAR` (a minute) ahead of it.
    fn align(&mut self, now: WallTime) {
        self.table.clock_fault.take_if(|fault| now >= fault.until || now + FAR < fault.found);
        let is_known = self.table.clock_fault.is_some();

        for slot in &self.slots {
            let Some(schedule) = &slot.spec.schedule else { continue };
            let Some(entry) = self.table.jobs.get_mut(&slot.spec.name) else { continue };
            let Some(due) = entry.due.filter(|due| due.since(now) > FAR) else {
                entry.align(schedule, now);
                continue;
            };

            // Either this clock is wrong, or that of the leader that started the run. If that one
            // had jumped forward, its runs are forgotten, so that they run at their real time.
            entry.undo_jump(schedule, due.since(now), now);
            entry.align(schedule, now);

            // The job is paused if its coming due times have all started before.
            let is_paused = entry.next > Some(schedule.after(now + FAR));
            // If this clock may be the wrong one, let another member try, but only once per fault.
            let may_be_behind = is_paused || entry.contradicts_several_leaders(now);
            self.should_hand_over |= may_be_behind && !is_known;

            let until = if is_paused { due } else { now + CLOCK_FAULT_MIN };
            if self.table.clock_fault.as_ref().is_none_or(|fault| fault.until < until) {
                let job = slot.spec.name.clone();
                let unknown = serde_json::Map::new();
                self.table.clock_fault = Some(ClockFault { job, due, found: now, until, unknown });
            }
        }
        self.is_dirty = true;
    }

    /// Records the attempts that are to start now. Scheduled ones wait unless `may_schedule`.
    pub(super) fn propose(&mut self, now: Now, may_schedule: bool) -> Vec<Start> {
        // The wall clock has stepped back.
        if now.wall < std::mem::replace(&mut self.last_wall, now.wall) {
            self.align(now.wall);
        }
        self.record_recoveries(now);

        let mut ready = Vec::new();
        for (job, slot) in self.slots.iter().enumerate() {
            let Some(entry) = self.table.jobs.get_mut(&slot.spec.name) else { continue };
            if slot.wait(entry, now) != Some(Duration::ZERO) {
                continue;
            }
            if let Some(schedule) = &slot.spec.schedule {
                // The clock may have stepped forward into due times that have run.
                let next = entry.next;
                entry.align(schedule, now.wall);
                self.is_dirty |= entry.next != next;
                if !may_schedule || slot.wait(entry, now) != Some(Duration::ZERO) {
                    continue;
                }
            }
            ready.push((entry.next.is_none(), entry.unfinished().is_none(), slot.period, job));
        }

        // Jobs that a crash interrupted may have caused it, so they take turns (`Risk`, in
        // isolation.rs). Then continuous ones go last and retries first. Among the rest, frequent
        // jobs, which tend to be short, go before rare ones.
        ready.sort_unstable();
        let mut starts = Vec::new();
        for (.., job) in ready {
            let slot = &self.slots[job];
            let risk = Risk::of(&slot.spec, entry_of(&mut self.table, slot));
            if !self.slots.iter().any(|other| other.holds_up(risk, now)) {
                starts.push(self.start(job, now));
            }
        }
        starts
    }

    fn record_recoveries(&mut self, now: Now) {
        for slot in self.slots.iter().filter(|slot| slot.spec.schedule.is_none()) {
            let Phase::Started(started) = &slot.phase else { continue };
            let entry = entry_of(&mut self.table, slot);
            if entry.failures > 0 && now.monotonic.since(started.at) >= slot.recovery {
                entry.failures = 0;
                entry.error = None;
                self.is_dirty = true;
            }
        }
    }

    fn start(&mut self, job: usize, now: Now) -> Start {
        let job_count = self.slots.len();
        let slot = &mut self.slots[job];
        let entry = entry_of(&mut self.table, slot);
        let mut started = Started { at: now.monotonic, before: entry.clone(), missed: 0 };

        match &slot.spec.schedule {
            None => entry.attempt = entry.failures,
            Some(_) if entry.unfinished().is_some() => entry.expire_hold(now.wall),
            Some(schedule) => {
                started.missed = entry.begin_run(schedule, now.wall, self.term, job_count);
                // After a clock jump was undone, a run that gave up can come again.
                entry.gave_up.take_if(|due| Some(*due) == entry.due);
            }
        }
        entry.attempt = entry.attempt.saturating_add(1);
        entry.outcome = Some(Outcome::Running);
        entry.term = self.term;
        entry.at = Some(now.wall);

        slot.phase = Phase::Started(Box::new(started));
        self.is_dirty = true;
        let previous = entry.span.take().and_then(|span| TraceContext::from_traceparent(&span));
        Start {
            job,
            due: entry.due,
            attempt: entry.attempt,
            previous: previous.unwrap_or_default(),
        }
    }

    /// Stores the span of a proposed attempt, so that a retry on another member can link to it.
    pub(super) fn set_span(&mut self, job: usize, span: TraceContext) {
        entry_of(&mut self.table, &self.slots[job]).span = span.to_traceparent();
    }

    /// Takes back a proposed attempt that has not run, so that it does not count.
    pub(super) fn withdraw(&mut self, job: usize) {
        let slot = &mut self.slots[job];
        let idle = Phase::Idle { until: Time::ZERO };
        if let Phase::Started(started) = std::mem::replace(&mut slot.phase, idle) {
            *entry_of(&mut self.table, slot) = started.before;
            self.is_dirty = true;
        }
    }

    /// Records the end of an attempt. Returns whether its run gave up.
    pub(super) fn end(&mut self, job: usize, end: End, now: Now) -> bool {
        let slot = &mut self.slots[job];
        let Phase::Started(started) = &slot.phase else { return false };
        let duration = now.monotonic.since(started.at);

        let entry = entry_of(&mut self.table, slot);
        entry.outcome = Some(end.outcome);
        entry.at = Some(now.wall);
        match end.outcome {
            Outcome::Succeeded => {
                entry.failures = 0;
                entry.error = None;
                entry.gave_up = None;
                entry.span = None;
            }
            Outcome::Stopped => {}
            _ => {
                entry.failures = entry.failures.saturating_add(1);
                entry.error = end.error.as_deref().map(short_error);
                if end.is_final || entry.attempt >= slot.spec.attempts.unwrap_or(3) {
                    entry.gave_up = entry.due;
                }
            }
        }

        // While `held` is set, past due times are run late instead of counting as missed. A
        // handover sets it (see `hold`), and it stays until the due times up to the takeover have
        // run. Later ones are made up only while runs succeed in less than a period, or the job
        // might never catch up.
        let gains = end.outcome == Outcome::Succeeded && duration < slot.period;
        let owed_until = if gains { now.wall } else { self.took_over };
        let has_overrun = end.outcome == Outcome::TimedOut;
        let catches_up = entry.held.is_some() && entry.next <= Some(owed_until) && !has_overrun;
        entry.held = catches_up.then_some(now.wall);

        // The log gets the whole error.
        let report = Report { error: end.error, ..Report::of(&slot.spec.name, entry) };
        let gave_up = report.gave_up;
        self.reports.push(Report { missed: started.missed, duration: Some(duration), ..report });

        slot.has_failed = matches!(end.outcome, Outcome::Failed | Outcome::TimedOut);
        slot.recovery = (duration * 2).clamp(RECOVERY_MIN, RECOVERY_MAX);
        slot.phase = Phase::Idle { until: now.monotonic + slot.backoff(entry) };
        self.is_dirty = true;
        gave_up
    }

    /// A stuck job starts no attempt.
    pub(super) fn set_stuck(&mut self, job: usize, is_stuck: bool) {
        self.slots[job].is_stuck = is_stuck;
    }

    /// Replaces `propose` while the leader hands over: starts nothing, and marks the jobs that come
    /// due as `held`, so that the successor makes up their runs.
    pub(super) fn hold(&mut self, now: Now) {
        for slot in &self.slots {
            if let (Phase::Idle { .. }, Some(schedule)) = (&slot.phase, &slot.spec.schedule) {
                self.is_dirty |= entry_of(&mut self.table, slot).hold(schedule, now.wall);
            }
        }
    }

    /// Returns the table if it has changed since the last call.
    pub(super) fn take_write(&mut self) -> Option<Bytes> {
        std::mem::take(&mut self.is_dirty).then(|| self.table.encode())
    }

    /// The time until the next job becomes ready. A job that is ready now waits for an event.
    pub(super) fn next_ready_in(&self, now: Now) -> Option<Duration> {
        let wait = |slot: &Slot| slot.wait(self.table.jobs.get(&slot.spec.name)?, now);
        self.slots.iter().filter_map(wait).filter(|wait| !wait.is_zero()).min()
    }

    /// The earliest due time that has not started, and its job.
    pub(super) fn next_due(&self) -> Option<(WallTime, &str)> {
        let declared = self.table.jobs.iter().filter(|(_, entry)| entry.undeclared.is_none());
        declared.filter_map(|(name, entry)| Some((entry.next?, name.as_str()))).min()
    }

    /// Whether no job is recovering from a failure, or is ready and kept waiting.
    pub(super) fn is_steady(&self, now: Now) -> bool {
        self.slots.iter().all(|slot| {
            let entry = self.table.jobs.get(&slot.spec.name);
            entry.is_none_or(|entry| {
                entry.failures == 0 && slot.wait(entry, now) != Some(Duration::ZERO)
            })
        })
    }

    /// Whether no job runs, and each one's last attempt in this term has failed.
    pub(super) fn have_all_failed(&self) -> bool {
        self.slots.iter().all(|slot| slot.has_failed && matches!(slot.phase, Phase::Idle { .. }))
    }

    /// The jobs for which the table has no room.
    pub(super) fn excluded(&self) -> Vec<&str> {
        let excluded = self.slots.iter().filter(|slot| matches!(slot.phase, Phase::Excluded));
        excluded.map(|slot| slot.spec.name.as_str()).collect()
    }
}

impl Slot {
    /// The time until the job's next attempt; `None` while it runs.
    fn wait(&self, entry: &Entry, now: Now) -> Option<Duration> {
        let Phase::Idle { until } = self.phase else { return None };
        match entry.next {
            _ if self.is_stuck => None,
            Some(next) if entry.unfinished().is_none() => Some(next.since(now.wall)),
            _ => Some(until.since(now.monotonic)),
        }
    }

    fn backoff(&self, entry: &Entry) -> Duration {
        if !matches!(entry.outcome, Some(Outcome::Failed | Outcome::TimedOut)) {
            return Duration::ZERO;
        }

        // A rare job can afford to wait out a short outage, and loses most by giving up.
        let first = (self.period / 20).clamp(RETRY_MIN, FIRST_BACKOFF_MAX);
        let (failures, max) = match self.spec.schedule {
            Some(_) => (entry.attempt, BACKOFF_MAX),
            None => (entry.failures, RETRY_MAX),
        };
        first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(max)
    }

    /// Whether this job's running attempt keeps one with that risk from starting.
    fn holds_up(&self, risk: Risk, now: Now) -> bool {
        let Phase::Started(started) = &self.phase else { return false };
        risk.waits_for(Risk::of(&self.spec, &started.before), now.monotonic.since(started.at))
    }
}

impl Report {
    fn of(name: &str, entry: &Entry) -> Report {
        let outcome = entry.outcome.unwrap_or(Outcome::Unknown);
        let has_error =
            matches!(outcome, Outcome::Failed | Outcome::TimedOut | Outcome::Interrupted);
        Report {
            job: name.to_owned(),
            due: entry.due,
            attempt: entry.attempt,
            outcome,
            error: if has_error { entry.error.clone() } else { None },
            gave_up: entry.due.is_some() && entry.gave_up == entry.due,
            missed: 0,
            duration: None,
        }
    }
}

/// Shortens an error for the job table, the journal and spans.
pub(super) fn short_error(text: &str) -> String {
    error_text::shortened(text, STATUS_LEN_MAX)
}

fn entry_of<'a>(table: &'a mut Table, slot: &Slot) -> &'a mut Entry {
    table.jobs.get_mut(&slot.spec.name).expect("only an excluded job has no entry")
}
