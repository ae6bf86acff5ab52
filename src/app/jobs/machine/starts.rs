//! Chooses the attempts that start now, and records them in the table.

use std::time::Duration;

use super::backlog::{self, CatchUp};
use super::{End, Lane, Machine, Now, Phase, Slot, Start, Started, entry_of};
use crate::app::jobs::isolation::Risk;
use crate::member::work::session::own_time::OWN_TIME_DEFAULT;
use crate::observe::job_table::{AttemptDetails, Entry, Outcome, Reason};
use crate::raft::types::{Time, TraceContext};

/// A continuous job has recovered after twice the length of its failed attempt, within these bounds.
const RECOVERY_MIN: Duration = Duration::from_secs(15);
const RECOVERY_MAX: Duration = Duration::from_mins(10);

/// The attempts that may start. Other scheduled jobs are *held*: their due times are made up later.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(in crate::app::jobs) enum Admission {
    All,
    /// The lease is not exclusive yet, the table is unusable, or the socket's client is blocked. That
    /// is downtime, and holds no job.
    NotReady,
    /// Only the job that serves requests starts, since its set-up has not ended. Unless it `holds`
    /// the others, that is downtime too.
    SetUp {
        holds: bool,
    },
    /// A move (a handover that can wait) waits. Continuous jobs start, and runs that usually take less.
    ShorterThan(Duration),
    /// The member was told to stop, and leads only because nobody else wants to.
    Requests,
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
            self.took_over.wall = self.took_over.wall.min(now.wall);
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
            // A backoff is no part of the wait for a turn.
            let slot = &self.slots[job];
            let since_backoff = now.monotonic.since(slot.retry_at[lane as usize]);
            let waited = if is_new_run {
                Duration::ZERO
            } else {
                self.idle_for(slot, now).min(since_backoff)
            };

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
        self.record_overrun(job, now);

        let is_admitted = self.admits(job, admission);
        let slot = &mut self.slots[job];
        let entry = self.table.jobs.get_mut(&slot.spec.name)?;
        if let Some(schedule) = &slot.spec.schedule {
            self.is_dirty |= entry.skip_paused(schedule, now.wall, self.term);
            slot.catch_up.take_if(|_| entry.paused.is_some());

            // A job that causes the handover is behind by its own fault, and is not made up.
            let caused_move = self.is_moving && slot.streak.is_some();
            let may_hold = slot.started().is_none() && !caused_move && entry.paused.is_none();
            let is_downtime =
                matches!(admission, Admission::NotReady | Admission::SetUp { holds: false });
            if may_hold && !is_admitted && !is_downtime {
                let was_held = slot.catch_up.is_some_and(|it| it.is_still_held(now));
                if entry.hold(schedule, now.wall, was_held) {
                    slot.catch_up = Some(CatchUp::during_hold(entry, now));
                    self.is_dirty = true;
                }
            }

            // The clock may have stepped forward into due times that have run.
            slot.ready(entry, now)?;
            let next = entry.next;
            backlog::align(entry, &mut slot.catch_up, schedule, now.wall);
            self.is_dirty |= entry.next != next;
        }

        let lane = slot.ready(entry, now)?;
        (is_admitted && !self.waits_for_member(&self.slots[job], lane, now)).then_some(lane)
    }

    pub(in crate::app::jobs) fn admits(&self, job: usize, admission: Admission) -> bool {
        let slot = &self.slots[job];
        let is_continuous = slot.spec.schedule.is_none();
        match admission {
            _ if slot.is_held => false,
            Admission::All => true,
            Admission::NotReady => is_continuous,
            Admission::Requests | Admission::SetUp { .. } => slot.spec.serving.is_some(),
            Admission::ShorterThan(limit) => is_continuous || self.usual_length(slot) < limit,
            // A continuous job that ended without failing stays stopped: its process is leaving.
            Admission::Fitting { may_restart, .. } if is_continuous => {
                may_restart && (slot.streak.is_some() || slot.last_end.is_none())
            }
            Admission::Fitting { left, .. } => slot.spec.timeout.is_some_and(|it| it <= left),
            Admission::Nothing => false,
        }
    }

    /// Whether a run is in progress that has taken longer than `limit`, or usually does.
    pub(in crate::app::jobs) fn has_long_run(&self, now: Now, limit: Duration) -> bool {
        self.slots.iter().filter(|slot| slot.spec.schedule.is_some()).any(|slot| {
            let elapsed = slot.started().map(|started| now.monotonic.since(started.at));
            elapsed.is_some_and(|elapsed| elapsed.max(self.usual_length(slot)) > limit)
        })
    }

    /// The length of the job's last success, or of its last attempt if that took longer.
    fn usual_length(&self, slot: &Slot) -> Duration {
        let success = self.table.jobs.get(&slot.spec.name).and_then(|entry| entry.success);
        let known = success.and_then(|success| success.ran_ms).map(Duration::from_millis);
        let presumed = slot.spec.timeout.unwrap_or(OWN_TIME_DEFAULT).min(slot.period);

        // The attempts of jobs that have begun to hang could overlap, and block a move for ever.
        known.unwrap_or(presumed).max(slot.last_duration())
    }

    pub(in crate::app::jobs) fn record_progress(&mut self, job: usize, alive_at: Option<Time>) {
        if let Phase::Started(started) = &mut self.slots[job].phase {
            started.alive_at = alive_at;
        }
    }

    fn record_recoveries(&mut self, now: Now) {
        // For the job that serves requests, `record_check` decides.
        for slot in self.slots.iter_mut().filter(|slot| slot.spec.schedule.is_none()) {
            let (Some(started), None) = (slot.started(), slot.spec.serving) else { continue };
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
        let is_new_run = before.unfinished().is_none();
        let missed = if is_new_run { self.begin_run(job, now.wall) } else { Vec::new() };

        let slot = &mut self.slots[job];
        let run = lane.of_mut(entry_of(&mut self.table, slot));
        run.outcome = Some(Outcome::Running);
        run.term = self.term;
        run.at = Some(now.wall);
        if let Some(schedule) = &slot.spec.schedule {
            // The retries of an ordered run end at the next due time, too.
            run.next.get_or_insert_with(|| schedule.after(now.wall));
            let node = Some(self.node.clone());
            run.details_mut().last = AttemptDetails { term: self.term, node, ..Default::default() };
            run.attempt = run.attempt.saturating_add(1);
        } else if slot.spec.serving.is_some() {
            // Its `failures` include those of checks, which end no attempt.
            run.attempt = 1;
        } else {
            run.attempt = run.failures.saturating_add(1);
        }

        slot.phase = Phase::Started(Box::new(Started {
            at: now.monotonic,
            lane,
            risk,
            before,
            missed,
            is_confirmed: false,
            overruns_at: Time::NEVER,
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
            started.is_confirmed = true;
            if slot.spec.schedule.is_some() {
                started.overruns_at = now.monotonic + slot.period;
            }

            let losses = started.missed.iter().map(|loss| (slot.spec.name.clone(), loss.clone()));
            self.losses.extend(losses);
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
