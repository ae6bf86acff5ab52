//! Takes over the job table from the leaders before, which may have crashed, or have had other
//! clocks or other jobs.

use std::time::Duration;

use humantime::format_duration;

use super::backlog::{self, CatchUp};
use super::{End, Lane, Machine, Now, Phase, Report, Slot, entry_of};
use crate::app::jobs::due_times::FAR;
use crate::app::jobs::plan::{Plan, Spec};
use crate::observe::job_table::{ClockFault, Entry, Loss, Outcome, Reason, Table, WallTime};
use crate::raft::types::{NodeId, Time};

/// A clock fault is reported for at least this long, so that an alert sees it.
const CLOCK_FAULT_MIN: Duration = Duration::from_mins(10);
/// An ordered run is dropped if no leader has touched it for this long, as after a rollback.
const ORDER_LIFETIME: Duration = Duration::from_hours(24);

impl Machine {
    pub(in crate::app::jobs) fn new(
        plan: &Plan,
        table: &Table,
        node: NodeId,
        term: u64,
        now: Now,
    ) -> Machine {
        let mut machine = Machine {
            table: table.clone(),
            node,
            term,
            slots: Vec::new(),
            is_dirty: false,
            took_over: now,
            last_wall: now.wall,
            is_moving: false,
            should_hand_over: false,
            able_members: Vec::new(),
            has_willing_member: false,
            reports: Vec::new(),
            losses: Vec::new(),
        };

        machine.mark_undeclared(plan, now.wall);
        machine.slots = plan.jobs.iter().map(|spec| machine.declare(spec, now)).collect();
        machine.align(now.wall);
        for job in 0..machine.slots.len() {
            machine.resume_job(job, now);
        }
        machine.close_orphaned_orders();

        machine.is_dirty = machine.table != *table;
        machine
    }

    /// Marks the jobs that this leader lacks. Their runs wait for a leader that has them.
    fn mark_undeclared(&mut self, plan: &Plan, now: WallTime) {
        for (name, entry) in &mut self.table.jobs {
            if plan.names().any(|own| own == name) {
                entry.undeclared = None;
                continue;
            }

            entry.undeclared.get_or_insert(now);
            if entry.close_running(now) && entry.due.is_some() {
                self.reports.push(Report::of(name, entry, entry.stored_end()));
            }
            entry.ordered.take_if(|run| has_expired(run, now));
            if let Some(run) = &mut entry.ordered {
                run.close_running(now);
            }
        }
    }

    /// Enters a job in the table if there is room, and returns its slot.
    fn declare(&mut self, spec: &Spec, now: Now) -> Slot {
        let schedule = spec.schedule.as_ref();
        let is_admitted = self.table.admit(&spec.name, now.wall);
        let mut slot = Slot {
            spec: spec.clone(),
            period: schedule.map_or(Duration::ZERO, |schedule| schedule.period_at(now.wall)),
            phase: if is_admitted { Phase::Idle } else { Phase::Excluded },
            retry_at: [Time::ZERO; 2],
            last_end: None,
            streak: None,
            is_stuck: false,
            is_held: false,
            catch_up: None,
            busy_before: None,
        };
        let Some(entry) = self.table.jobs.get_mut(&spec.name) else { return slot };

        slot.busy_before = entry.busy_until(slot.period, now.wall);
        slot.catch_up = CatchUp::after_takeover(entry, now.wall);
        match slot.catch_up {
            None => entry.held = None,
            // The held runs are late, but are not what has kept the job from the later ones.
            Some(catch_up) if catch_up.precedes_downtime() => {
                slot.busy_before.take_if(|(_, reason)| *reason == Reason::Delayed);
            }
            Some(_) => {}
        }

        entry.schedule = schedule.map(|schedule| schedule.text.clone());
        if let Some(pause) = &mut entry.paused {
            pause.term = self.term;
        }
        if schedule.is_none() {
            // Another release may have scheduled a job of this name.
            entry.next = None;
            entry.due = None;
            entry.gave_up = None;
            entry.run = None;
            entry.ordered = None;
            entry.close_running(now.wall);
        }
        slot
    }

    /// Brings a scheduled job's history up to date, and decides what follows its last attempts.
    fn resume_job(&mut self, job: usize, now: Now) {
        let Some(entry) = self.table.jobs.get_mut(&self.slots[job].spec.name) else { return };

        // A stored table may lack the history.
        entry.success = entry.last_success();
        if let Some(due) = entry.given_up()
            && entry.loss_of(due).is_none()
        {
            let reason = if entry.due == Some(due) { entry.reason() } else { None };
            let loss = Loss::of(due, reason.unwrap_or(Reason::Unknown), entry.term);
            entry.insert_loss(Loss { uncertain: reason != Some(Reason::Failed), ..loss });
        }

        let is_blocked = entry.unfinished().is_some();
        entry.ordered.take_if(|run| !is_blocked && has_expired(run, now.wall));
        let has_order = entry.ordered.is_some();

        self.resume_run(job, Lane::Schedule, now);
        if has_order {
            self.resume_run(job, Lane::Order, now);
        }
    }

    fn resume_run(&mut self, job: usize, lane: Lane, now: Now) {
        let run = lane.of_mut(entry_of(&mut self.table, &self.slots[job]));
        if run.due.is_none() || run.outcome.is_none() {
            return;
        }

        let is_counted = run.details_mut().last.reason.is_some();
        let was_running = run.close_running(now.wall);
        let end = run.stored_end();
        let is_open = run.unfinished().is_some() || (run.is_cancelled() && !is_counted);
        if !is_open {
            return;
        }

        if !is_counted {
            run.count_end(end.reason);
        }
        let report = self.follow_up(job, lane, end, None, now);
        if was_running || report.gave_up {
            self.reports.push(report);
        }
    }

    /// Adapts all due times to this leader's clock. Records a *clock fault* if a job has run for a
    /// time that is more than `FAR` (a minute) ahead of it.
    pub(super) fn align(&mut self, now: WallTime) {
        self.table.clock_fault.take_if(|fault| now >= fault.until || now + FAR < fault.found);
        let is_known = self.table.clock_fault.is_some();

        for slot in &mut self.slots {
            let Some(schedule) = &slot.spec.schedule else { continue };
            let Some(entry) = self.table.jobs.get_mut(&slot.spec.name) else { continue };
            backlog::align(entry, &mut slot.catch_up, schedule, now);

            // Either this clock is wrong, or that of the leader that started the run.
            let Some(due) = entry.due.filter(|due| due.since(now) > FAR) else { continue };

            // The job is stalled if its coming due times have all started before.
            let is_stalled = entry.next > Some(schedule.after(now + FAR));
            // If this clock may be the wrong one, let another member try, but only once per fault.
            let may_be_behind = is_stalled || entry.contradicts_several_leaders(now);
            self.should_hand_over |= may_be_behind && !is_known;

            let until = if is_stalled { due } else { now + CLOCK_FAULT_MIN };
            if self.table.clock_fault.as_ref().is_none_or(|fault| fault.until < until) {
                let job = slot.spec.name.clone();
                let unknown = serde_json::Map::new();
                self.table.clock_fault = Some(ClockFault { job, due, found: now, until, unknown });
            }
        }
        self.is_dirty = true;
    }
}

impl Entry {
    /// Gives an outcome to an attempt whose leader committed none. Returns whether there was one.
    fn close_running(&mut self, now: WallTime) -> bool {
        if self.outcome != Some(Outcome::Running) {
            return false;
        }

        self.at = Some(now);
        self.end_overrun(now);
        if let Some(limit) = self.attempt_details().and_then(|last| last.drain_ms) {
            let limit = format_duration(Duration::from_millis(limit));
            self.outcome = Some(Outcome::Interrupted);
            self.error =
                Some(format!("it reported no end in a handover with a drain_limit of {limit}"));
        } else {
            self.outcome = Some(Outcome::Unknown);
            self.failures = self.failures.saturating_add(u32::from(self.unfinished().is_some()));
        }
        true
    }

    /// Reads the end of the last attempt. Unless a planned stop was committed, one without a
    /// recorded reason has crashed.
    pub(super) fn stored_end(&self) -> End {
        let last = self.attempt_details();
        let was_stopping = last.is_some_and(|last| last.drain_ms.is_some());
        let presumed = if was_stopping { Reason::PlannedStop } else { Reason::Crashed };

        let outcome = self.outcome.unwrap_or(Outcome::Unknown);
        End {
            error: if outcome == Outcome::Unknown { None } else { self.error.clone() },
            is_late: last.is_some_and(|last| last.late),
            is_unseen: matches!(outcome, Outcome::Unknown | Outcome::Interrupted),
            ..End::new(outcome, self.reason().unwrap_or(presumed))
        }
    }
}

fn has_expired(ordered: &Entry, now: WallTime) -> bool {
    let is_old = ordered.at.is_some_and(|at| now.since(at) > ORDER_LIFETIME);
    is_old && ordered.outcome != Some(Outcome::Running)
}
