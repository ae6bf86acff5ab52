//! Chooses the attempts that start now, and records them in the table.

use std::time::Duration;

use super::{End, Lane, Machine, Now, Phase, Slot, Start, Started, entry_of};
use crate::app::jobs::isolation::Risk;
use crate::observe::job_table::{AttemptDetails, Entry, Loss, Outcome, Reason, WallTime};
use crate::raft::types::{Time, TraceContext};

/// A continuous job has recovered after twice the length of its failed attempt, within these bounds.
const RECOVERY_MIN: Duration = Duration::from_secs(15);
const RECOVERY_MAX: Duration = Duration::from_secs(600);
/// A run that takes at most this long does not noticeably delay a move.
const SHORT_RUN: Duration = Duration::from_secs(10);

/// The attempts that may start. Other scheduled jobs are *held*: their due times are made up later.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(in crate::app::jobs) enum Admission {
    All,
    /// The lease is not exclusive yet, or the table is unusable. That is downtime, and holds no job.
    NotReady,
    /// A move (a handover that can wait) awaits a long run. Continuous jobs and short runs start.
    Short,
    /// A move is about to begin. Only continuous jobs start.
    Continuous,
    /// A handover waits for runs, for at most `left`. Runs whose timeout fits in that may start.
    Fitting {
        left: Duration,
        may_restart: bool,
    },
    Nothing,
}

impl Machine {
    /// Records the attempts that are to start now.
    pub(in crate::app::jobs) fn propose(&mut self, now: Now, admission: Admission) -> Vec<Start> {
        // The wall clock has stepped back.
        if now.wall < std::mem::replace(&mut self.last_wall, now.wall) {
            self.align(now.wall);
        }
        self.record_recoveries(now);

        let mut ready = Vec::new();
        for job in 0..self.slots.len() {
            let Some(lane) = self.prepare(job, now, admission) else { continue };
            let slot = &self.slots[job];
            let run = lane.of(&self.table.jobs[&slot.spec.name]);
            let rank = (slot.spec.schedule.is_none(), run.unfinished().is_none(), slot.period);
            ready.push((rank, job, lane, Risk::of(&slot.spec, slot.period, run, now.wall)));
        }

        // Jobs that a crash interrupted may have caused it, so they take turns (`Risk`, in
        // isolation.rs). Then continuous ones go last and retries first. Among the rest, frequent
        // jobs, which tend to be short, go before rare ones.
        ready.sort_by_key(|(rank, ..)| *rank);
        let mut starts = Vec::new();
        for ((_, is_new_run, _), job, lane, risk) in ready {
            let waited =
                if is_new_run { Duration::ZERO } else { self.idle_for(&self.slots[job], now) };
            let mut others = self.slots.iter().filter_map(Slot::started);
            if !others
                .any(|other| risk.waits_for(other.risk, now.monotonic.since(other.at), waited))
            {
                starts.push(self.start(job, lane, risk, now));
            }
        }
        starts
    }

    /// Brings a job's due times up to date. Returns the lane in which it may start now, if any.
    fn prepare(&mut self, job: usize, now: Now, admission: Admission) -> Option<Lane> {
        self.expire_retries(job, now);

        let is_admitted = self.admits(job, admission);
        let slot = &self.slots[job];
        let entry = self.table.jobs.get_mut(&slot.spec.name)?;
        if let Some(schedule) = &slot.spec.schedule {
            self.is_dirty |= entry.skip_paused(schedule, now.wall, self.term);

            // A job that causes the handover is behind by its own fault, and is not made up.
            let caused_move = self.is_moving && slot.streak.is_some();
            let may_hold = slot.started().is_none() && !caused_move && entry.paused.is_none();
            if may_hold && !is_admitted && admission != Admission::NotReady {
                self.is_dirty |= entry.hold(schedule, now.wall);
            }

            // The clock may have stepped forward into due times that have run.
            slot.ready(entry, now)?;
            let next = entry.next;
            entry.align(schedule, now.wall);
            self.is_dirty |= entry.next != next;
        }

        let lane = slot.ready(entry, now)?;
        (is_admitted && !self.waits_for_member(slot, lane, now)).then_some(lane)
    }

    pub(in crate::app::jobs) fn admits(&self, job: usize, admission: Admission) -> bool {
        let slot = &self.slots[job];
        let is_continuous = slot.spec.schedule.is_none();
        match admission {
            Admission::All => true,
            Admission::NotReady | Admission::Continuous => is_continuous,
            Admission::Short => is_continuous || self.is_short(slot),
            // A continuous job that ended without failing stays stopped: its process is leaving.
            Admission::Fitting { may_restart, .. } if is_continuous => {
                may_restart && (slot.streak.is_some() || slot.last_end.is_none())
            }
            Admission::Fitting { left, .. } => slot.spec.timeout.is_some_and(|it| it <= left),
            Admission::Nothing => false,
        }
    }

    /// Whether a run is in progress that is not expected to end soon.
    pub(in crate::app::jobs) fn has_long_run(&self, now: Now) -> bool {
        self.slots.iter().filter(|slot| slot.spec.schedule.is_some()).any(|slot| {
            let elapsed = slot.started().map(|started| now.monotonic.since(started.at));
            elapsed.is_some_and(|elapsed| elapsed > SHORT_RUN || !self.is_short(slot))
        })
    }

    fn is_short(&self, slot: &Slot) -> bool {
        let success = self.table.jobs.get(&slot.spec.name).and_then(|entry| entry.success);
        let usual = success.and_then(|success| success.ran_ms).map(Duration::from_millis);
        usual.or(slot.spec.timeout).is_some_and(|duration| duration <= SHORT_RUN)
    }

    pub(in crate::app::jobs) fn record_progress(&mut self, job: usize, alive_at: Option<Time>) {
        if let Phase::Started(started) = &mut self.slots[job].phase {
            started.alive_at = alive_at;
        }
    }

    fn record_recoveries(&mut self, now: Now) {
        for slot in self.slots.iter_mut().filter(|slot| slot.spec.schedule.is_none()) {
            let Some(started) = slot.started() else { continue };
            let recovery = (slot.last_duration() * 2).clamp(RECOVERY_MIN, RECOVERY_MAX);

            // Count only until the last progress, so that a hung attempt is no recovery.
            let worked = started.alive_at.unwrap_or(now.monotonic).since(started.at);

            let entry = entry_of(&mut self.table, slot);
            if entry.failures > 0 && worked >= recovery {
                entry.failures = 0;
                entry.error = None;
                slot.streak = None;
                self.is_dirty = true;
            }
        }
    }

    fn start(&mut self, job: usize, lane: Lane, risk: Risk, now: Now) -> Start {
        let order = self.order_of(job, lane);
        let before = lane.of(entry_of(&mut self.table, &self.slots[job])).clone();
        let missed = if before.unfinished().is_none() { self.begin_run(job, now) } else { None };

        let slot = &mut self.slots[job];
        let run = lane.of_mut(entry_of(&mut self.table, slot));
        run.expire_hold(now.wall);
        run.outcome = Some(Outcome::Running);
        run.term = self.term;
        run.at = Some(now.wall);
        if let Some(schedule) = &slot.spec.schedule {
            // The retries of an ordered run end at the next due time, too.
            run.next.get_or_insert_with(|| schedule.after(now.wall));
            let node = Some(self.node.clone());
            run.details_mut().last = AttemptDetails { term: self.term, node, ..Default::default() };
            run.attempt = run.attempt.saturating_add(1);
            run.charge(&slot.spec);
        } else {
            run.attempt = run.failures.saturating_add(1);
        }

        slot.phase = Phase::Started(Box::new(Started {
            at: now.monotonic,
            lane,
            risk,
            before,
            missed,
            alive_at: None,
        }));
        self.is_dirty = true;
        let previous = run.span.take().and_then(|span| TraceContext::from_traceparent(&span));
        Start {
            job,
            due: run.due,
            attempt: run.starts(),
            is_last_attempt: risk.is_last_attempt,
            order,
            previous: previous.unwrap_or_default(),
        }
    }

    /// Moves a scheduled job on to its next run. Returns the due times that this passes over.
    fn begin_run(&mut self, job: usize, now: Now) -> Option<Loss> {
        let slot = &self.slots[job];
        let schedule = slot.spec.schedule.as_ref()?;
        let entry = entry_of(&mut self.table, slot);
        let first = entry.next?;
        let reason = miss_reason(entry, schedule.after(first), slot.period, self.took_over.wall);

        let given_up = entry.given_up();
        let victims = entry.run.take().map(|details| details.victims).unwrap_or_default();
        let count = entry.begin_run(schedule, now.wall, self.term, self.slots.len());
        let due = entry.due?;
        entry.details_mut().victims = victims;

        // After a clock jump was undone, a lost run can come again.
        entry.gave_up = given_up.filter(|given_up| *given_up != due);
        entry.forget_loss(due, schedule);
        if count == 0 {
            return None;
        }

        let missed =
            Loss { first, count, ..Loss::of(schedule.before(due).max(first), reason, self.term) };
        entry.record_loss(missed.clone(), schedule);
        Some(missed)
    }

    /// Records the due times that a job has missed so far, so that a pause is not blamed for them.
    pub(super) fn record_missed(&mut self, job: usize, now: WallTime) {
        let slot = &self.slots[job];
        let entry = entry_of(&mut self.table, slot);
        let (Some(schedule), Some(first)) = (&slot.spec.schedule, entry.next) else { return };
        let newest = schedule.newest(now);
        if newest <= first || entry.held.is_some() || entry.paused.is_some() {
            return;
        }

        let reason = match entry.unfinished() {
            Some(_) if entry.starts() == 1 && entry.reason().is_none() => Reason::Overrun,
            Some(_) => Reason::Retrying,
            None => miss_reason(entry, schedule.after(first), slot.period, self.took_over.wall),
        };
        let missed = Loss::between(first, schedule.before(newest), schedule, reason, self.term);
        entry.missed = entry.missed.saturating_add(missed.count);
        entry.next = Some(newest);
        entry.record_loss(missed.clone(), schedule);
        self.losses.push((slot.spec.name.clone(), missed));
    }

    /// Stores the span of a proposed attempt, so that a retry on another member can link to it.
    pub(in crate::app::jobs) fn set_span(&mut self, job: usize, span: TraceContext) {
        let slot = &self.slots[job];
        if let Some(started) = slot.started() {
            started.lane.of_mut(entry_of(&mut self.table, slot)).span = span.to_traceparent();
        }
    }

    /// Resets the start time of a committed attempt, so that its duration excludes the commit.
    pub(in crate::app::jobs) fn confirm(&mut self, job: usize, now: Now) {
        let slot = &mut self.slots[job];
        if let Phase::Started(started) = &mut slot.phase {
            started.at = now.monotonic;
            self.losses.extend(started.missed.clone().map(|loss| (slot.spec.name.clone(), loss)));
        }
    }

    /// Takes back a proposed attempt that has not run, so that it does not count.
    pub(in crate::app::jobs) fn withdraw(&mut self, job: usize, now: Now) {
        if self.is_cancelled(job) {
            self.end(job, End::new(Outcome::Interrupted, Reason::Cancelled), now);
            return;
        }

        let slot = &mut self.slots[job];
        if let Phase::Started(started) = std::mem::replace(&mut slot.phase, Phase::Idle) {
            // Keep any pause or ordered run that has arrived since the proposal.
            let run = started.lane.of_mut(entry_of(&mut self.table, slot));
            *run =
                Entry { paused: run.paused.take(), ordered: run.ordered.take(), ..started.before };
            self.is_dirty = true;
        }
    }
}

/// Why the job did not start a run before the following one became due.
fn miss_reason(
    entry: &Entry,
    following_due: WallTime,
    period: Duration,
    took_over: WallTime,
) -> Reason {
    let was_busy = entry.at >= Some(following_due);
    let has_failed = entry.run_details().is_some_and(|details| details.first_failure.is_some());
    let success = entry.success.filter(|success| success.at >= following_due);
    let ran = success.and_then(|success| success.ran_ms).map(Duration::from_millis);

    if was_busy && has_failed {
        Reason::Retrying
    } else if ran > Some(period) || (was_busy && entry.is_cancelled()) {
        Reason::Overrun
    } else if took_over + period >= following_due {
        Reason::Downtime
    } else {
        Reason::Delayed
    }
}
