//! Decides which attempt starts when, and what its end means. A pure state machine for one term:
//! it reads no clock and does no I/O. Jobs are identified by their position in the plan.
//!
//! The caller commits the value from `take_write` before it starts what `propose` has returned, or
//! acknowledges an `order`, and calls none of them while a write is in flight. It then reports each
//! attempt to `confirm` and `end`, or to `withdraw`.

mod backlog;
mod ends;
mod moves;
mod orders;
mod starts;
mod takeover;
mod waits;

use std::time::Duration;

use bytes::Bytes;

pub(super) use moves::Move;
pub(super) use starts::Admission;

use self::backlog::CatchUp;
use super::isolation::Risk;
use super::plan::Spec;
use crate::observe::job_table::{Entry, Loss, Outcome, Reason, Table, WallTime};
use crate::raft::types::{NodeId, Time, TraceContext};

/// Due times follow the wall clock. Backoffs follow the monotonic clock, which does not step.
#[derive(Debug, Clone, Copy)]
pub(super) struct Now {
    pub(super) wall: WallTime,
    pub(super) monotonic: Time,
}

#[derive(Debug)]
pub(super) struct Machine {
    table: Table,
    node: NodeId,
    term: u64,
    slots: Vec<Slot>,
    /// The table has changed since the last `take_write`.
    is_dirty: bool,
    took_over: Now,
    last_wall: WallTime,
    /// This member hands over because of its failing jobs.
    is_moving: bool,
    /// A new clock fault suggests that this leader's clock is the wrong one.
    pub(super) should_hand_over: bool,
    /// The other members that could run the jobs. The caller updates it while `needs_members`.
    pub(super) able_members: Vec<NodeId>,
    /// One of them has had no failure recently.
    pub(super) has_willing_member: bool,
    /// Decided outcomes, which the caller takes.
    pub(super) reports: Vec<Report>,
    /// New losses with their jobs, which the caller takes.
    pub(super) losses: Vec<(String, Loss)>,
}

/// This leader's state of one declared job.
#[derive(Debug)]
struct Slot {
    spec: Spec,
    /// Zero for a continuous job.
    period: Duration,
    phase: Phase,
    /// The end of the backoff in each `Lane`.
    retry_at: [Time; 2],
    /// When its last attempt in this term ended, and how long that took.
    last_end: Option<(Time, Duration)>,
    /// Set if its last attempt in this term has failed.
    streak: Option<FailureStreak>,
    /// Its last attempt has an outcome, but its code still runs.
    is_stuck: bool,
    /// A waiting move has asked this consumer to stop, and it does not start again.
    is_held: bool,
    /// Set while its past due times are made up.
    catch_up: Option<CatchUp>,
    /// Until when a run under an earlier leader kept it from its due times, and the reason.
    busy_before: Option<(WallTime, Reason)>,
}

#[derive(Debug, Clone, Copy)]
struct FailureStreak {
    /// When the failures began. For a scheduled job, that is the start of the first failed attempt.
    since: Time,
    /// The failures of the latest run.
    in_run: u32,
}

/// Which of a job's two runs is meant: that of its schedule, or the one that was ordered.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Lane {
    Schedule,
    Order,
}

#[derive(Debug)]
enum Phase {
    Idle,
    Started(Box<Started>),
    /// The table has no room for the job.
    Excluded,
}

#[derive(Debug)]
struct Started {
    at: Time,
    lane: Lane,
    risk: Risk,
    /// The lane's entry without this attempt, for `withdraw`.
    before: Entry,
    /// The due times that this run has passed over.
    missed: Vec<Loss>,
    /// Its start is committed.
    is_confirmed: bool,
    /// When `record_overrun` next has something to record.
    overruns_at: Time,
    /// The last progress of an attempt that must report some, or else its start.
    alive_at: Option<Time>,
}

/// An attempt that may start once the table is committed.
#[derive(Debug, Clone)]
pub(super) struct Start {
    pub(super) job: usize,
    pub(super) due: Option<WallTime>,
    pub(super) attempt: u32,
    /// Its run gives up if it crashes.
    pub(super) is_last_attempt: bool,
    /// The id of the order that asked for its run.
    pub(super) order: Option<String>,
    /// The span of the attempt before.
    pub(super) previous: TraceContext,
}

/// The end of an attempt.
#[derive(Debug, Clone)]
pub(super) struct End {
    pub(super) outcome: Outcome,
    pub(super) reason: Reason,
    pub(super) error: Option<String>,
    /// The job asks not to be retried.
    pub(super) is_final: bool,
    /// It returned without an error after it was cancelled.
    pub(super) is_late: bool,
    /// Nobody has seen all of its code end, so it may have done all its work.
    pub(super) is_unseen: bool,
    /// It failed because its process died.
    pub(super) has_died: bool,
    /// The time since its last progress, if it timed out or is a run that failed.
    pub(super) silent_for: Option<Duration>,
}

/// An attempt's outcome, for the log and the observers.
#[derive(Debug, Clone)]
pub(super) struct Report {
    pub(super) job: String,
    pub(super) due: Option<WallTime>,
    pub(super) attempt: u32,
    pub(super) outcome: Outcome,
    pub(super) reason: Reason,
    pub(super) is_late: bool,
    /// The id of the order that asked for its run.
    pub(super) order: Option<String>,
    pub(super) error: Option<String>,
    pub(super) has_died: bool,
    pub(super) silent_for: Option<Duration>,
    pub(super) gave_up: bool,
    /// The due times that were missed just before this one.
    pub(super) missed: u64,
    /// `None` for an attempt of an earlier leader.
    pub(super) duration: Option<Duration>,
}

impl Machine {
    /// Marks a job as stuck or not. Clears its failure streak: a stuck job has its own handover.
    pub(super) fn set_stuck(&mut self, job: usize, is_stuck: bool) {
        self.slots[job].is_stuck = is_stuck;
        self.slots[job].streak = None;
    }

    /// Returns the table if it has changed since the last call.
    pub(super) fn take_write(&mut self) -> Option<Bytes> {
        std::mem::take(&mut self.is_dirty).then(|| self.table.encode(self.last_wall))
    }

    /// The time until the next job becomes ready, or a run outlasts its period. Ignores jobs that
    /// are ready but held back.
    pub(super) fn next_ready_in(&self, now: Now) -> Option<Duration> {
        let waits = self.jobs().filter_map(|(slot, entry)| match slot.started() {
            Some(started) => Some(started.overruns_at.since(now.monotonic)),
            None => Some(slot.next_start(entry, now)?.1),
        });
        waits.filter(|wait| !wait.is_zero()).min()
    }

    /// The earliest due time that has not started, and its job.
    pub(super) fn next_due(&self) -> Option<(WallTime, &str)> {
        let active = self.jobs().filter(|(_, entry)| entry.paused.is_none());
        active.filter_map(|(slot, entry)| Some((entry.next?, slot.spec.name.as_str()))).min()
    }

    /// Whether no job is recovering from a failure, or is ready and kept waiting.
    pub(super) fn is_steady(&self, now: Now) -> bool {
        self.jobs().all(|(slot, entry)| entry.failures == 0 && slot.ready(entry, now).is_none())
    }

    /// Whether a scheduled run is in progress, or its start is being committed.
    pub(super) fn has_runs(&self) -> bool {
        self.slots.iter().any(|slot| slot.spec.schedule.is_some() && slot.started().is_some())
    }

    /// Whether a consumer runs, or its start is being committed.
    pub(super) fn has_consumers(&self) -> bool {
        self.slots.iter().any(|it| it.spec.consumer_timeout().is_some() && it.started().is_some())
    }

    pub(super) fn hold_consumer(&mut self, job: usize) {
        self.slots[job].is_held = true;
    }

    pub(super) fn release_consumers(&mut self) {
        self.slots.iter_mut().for_each(|slot| slot.is_held = false);
    }

    /// The jobs for which the table has no room.
    pub(super) fn excluded(&self) -> Vec<&str> {
        let excluded = self.slots.iter().filter(|slot| matches!(slot.phase, Phase::Excluded));
        excluded.map(|slot| slot.spec.name.as_str()).collect()
    }

    /// The time since the job's last attempt in this term, or else since the takeover.
    fn idle_for(&self, slot: &Slot, now: Now) -> Duration {
        now.monotonic.since(slot.last_end.map_or(self.took_over.monotonic, |(at, _)| at))
    }

    /// The declared jobs that are not excluded.
    fn jobs(&self) -> impl Iterator<Item = (&Slot, &Entry)> {
        self.slots.iter().filter_map(|slot| Some((slot, self.table.jobs.get(&slot.spec.name)?)))
    }
}

impl Slot {
    fn started(&self) -> Option<&Started> {
        match &self.phase {
            Phase::Started(started) => Some(started),
            Phase::Idle | Phase::Excluded => None,
        }
    }

    fn last_duration(&self) -> Duration {
        self.last_end.map_or(Duration::ZERO, |(_, duration)| duration)
    }

    /// The lane of the job's next attempt, and the time until it. `None` while it runs or is paused.
    fn next_start(&self, entry: &Entry, now: Now) -> Option<(Lane, Duration)> {
        if !matches!(self.phase, Phase::Idle) || self.is_stuck {
            return None;
        }

        let lane = Lane::next(entry)?;
        let wait = match entry.next {
            Some(next) if lane.of(entry).unfinished().is_none() => next.since(now.wall),
            _ => self.retry_at[lane as usize].since(now.monotonic),
        };
        Some((lane, wait))
    }

    fn ready(&self, entry: &Entry, now: Now) -> Option<Lane> {
        self.next_start(entry, now).filter(|(_, wait)| wait.is_zero()).map(|(lane, _)| lane)
    }
}

impl Lane {
    /// The lane of the next attempt: that of an unfinished run, or else the one that was due first.
    fn next(entry: &Entry) -> Option<Lane> {
        let is_paused = entry.paused.is_some();
        let Some(ordered) = &entry.ordered else { return (!is_paused).then_some(Lane::Schedule) };

        let was_due_first = ordered.outcome.is_none() && entry.next <= ordered.at;
        let must_wait = !is_paused && (entry.unfinished().is_some() || was_due_first);
        Some(if must_wait { Lane::Schedule } else { Lane::Order })
    }

    /// The entry that holds this lane's run.
    fn of(self, entry: &Entry) -> &Entry {
        match self {
            Lane::Schedule => entry,
            Lane::Order => entry.ordered.as_deref().expect("the lane has an ordered run"),
        }
    }

    fn of_mut(self, entry: &mut Entry) -> &mut Entry {
        match self {
            Lane::Schedule => entry,
            Lane::Order => entry.ordered.as_deref_mut().expect("the lane has an ordered run"),
        }
    }
}

impl End {
    pub(super) fn new(outcome: Outcome, reason: Reason) -> End {
        End {
            outcome,
            reason,
            error: None,
            is_final: false,
            is_late: false,
            is_unseen: false,
            has_died: false,
            silent_for: None,
        }
    }
}

fn entry_of<'a>(table: &'a mut Table, slot: &Slot) -> &'a mut Entry {
    table.jobs.get_mut(&slot.spec.name).expect("only an excluded job has no entry")
}
