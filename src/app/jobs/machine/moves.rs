//! Decides when failing jobs make the leader hand over (a *move*), and when a job that keeps
//! crashing may try again. A *victim* is a member on which it crashed. A *rare* job has a period of
//! at least `RARE_PERIOD`.
//!
//! A rare job's last attempt waits for the move, so that it runs on another member. Long runs of
//! other jobs can delay the move, and so that attempt, by up to an hour.

use std::time::Duration;

use super::{Lane, Machine, Now, Slot, entry_of};
use crate::app::jobs::due_times::FAR;
use crate::app::jobs::history::VICTIMS_MAX;
use crate::app::jobs::plan::RARE_PERIOD;
use crate::app::jobs::policy::{ATTEMPTS_DEFAULT, Budget};
use crate::observe::job_table::{Entry, MOVE_WAIT_MAX, Reason, VICTIM_WAIT_MAX};

/// A job that is due this soon will show whether the host is at fault.
const DUE_SOON: Duration = Duration::from_secs(10);
/// One failure may be chance, so a rare run is retried in place if it can afford that.
const FAILURES_BEFORE_MOVE: u32 = 2;
/// The shortest wait for a victim to return. Just after its crash, it still looks available.
const VICTIM_WAIT_MIN: Duration = Duration::from_secs(1);

/// A reason to give the jobs to another member, with the job that has failed.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(in crate::app::jobs) enum Move {
    /// Every job that has run since the failures began is failing.
    AllFailing(usize),
    /// A rare run keeps failing here.
    RareRun(usize),
    /// The set-up of the job that serves requests has failed.
    SetUp { job: usize, is_repeated: bool },
}

impl Machine {
    /// Returns the reason to move leadership once no scheduled run is in progress.
    pub(in crate::app::jobs) fn wanted_move(&self, now: Now) -> Option<Move> {
        // A stuck attempt has its own handover. While that is deferred, the others retry.
        if self.slots.iter().any(|slot| slot.is_stuck) {
            return None;
        }

        if let Some(cause) = self.failed_set_up().filter(|_| self.has_willing_member) {
            return Some(cause);
        }

        let rare = || self.slots.iter().position(|slot| self.wants_other_member(slot, now));
        // Each move interrupts the requests, so then each member gets only one try.
        let has_target = self.has_willing_member || !self.serves_requests();
        let all_failing = self.all_failing(now).filter(|_| has_target);
        all_failing.map(Move::AllFailing).or_else(|| rare().map(Move::RareRun))
    }

    /// Records that this member hands over because of its failing jobs.
    pub(in crate::app::jobs) fn record_move(&mut self, cause: Move) {
        self.is_moving = true;
        for slot in self.slots.iter().filter(|slot| slot.streak.is_some()) {
            let entry = entry_of(&mut self.table, slot);

            // Due times that a handover delayed are not made up after this many failures, which
            // suggest an outage rather than one broken host.
            if entry.failures > ATTEMPTS_DEFAULT {
                entry.held = None;
            }

            let run = Lane::next(entry).unwrap_or(Lane::Schedule).of_mut(entry);
            if run.unfinished().is_some() && matches!(cause, Move::RareRun(_)) {
                run.details_mut().moves += 1;
            }
            self.is_dirty = true;
        }
    }

    /// Whether a decision depends on `able_members` or `has_willing_member`.
    pub(in crate::app::jobs) fn needs_members(&self, now: Now) -> bool {
        let all_fail = self.serves_requests() && self.all_failing(now).is_some();
        if all_fail || self.failed_set_up().is_some() {
            return true;
        }

        self.jobs().any(|(slot, entry)| {
            let is_suspect = |lane: Lane| is_crash_looping(lane.of(entry));
            failing_rare_run(slot, entry).is_some()
                || slot.ready(entry, now).is_some_and(is_suspect)
        })
    }

    /// Whether a ready job waits: to leave its last attempt to another member, or for a victim.
    pub(super) fn waits_for_member(&self, slot: &Slot, lane: Lane, now: Now) -> bool {
        let run = lane.of(&self.table.jobs[&slot.spec.name]);
        let waited = self.idle_for(slot, now).max(now.wall.since(run.at.unwrap_or(now.wall)));

        // A third crash in a row could leave the service without any replica.
        if is_crash_looping(run) {
            let mut victims = run.run_details().into_iter().flat_map(|details| &details.victims);
            let is_back =
                victims.any(|node| *node == self.node || self.able_members.contains(node));
            return waited < if is_back { VICTIM_WAIT_MIN } else { VICTIM_WAIT_MAX };
        }

        let has_time = waited < MOVE_WAIT_MAX && run.next > Some(now.wall + FAR);
        has_time && self.wants_other_member(slot, now) && is_last_chance(slot, run, now)
    }

    /// Returns the job that failed last, unless some job suggests that this host is healthy.
    fn all_failing(&self, now: Now) -> Option<usize> {
        // Use the newest streak: with a permanently broken job, old successes would count too.
        let failing_since = self.slots.iter().filter_map(|slot| Some(slot.streak?.since)).max()?;
        let is_urgent = self.jobs().any(|(slot, entry)| is_about_to_lose(slot, entry, now));

        let may_be_healthy = self.jobs().any(|(slot, entry)| match (slot.started(), slot.streak) {
            // A retry that lasts much longer than the attempt before has got past its fault.
            (Some(retry), Some(_)) => now.monotonic.since(retry.at) > slot.last_duration() * 2,
            // Requests without a check prove nothing. With one, the member's fitness decides.
            (Some(_), None) => slot.spec.serving.is_none_or(|serving| serving.has_check),
            (None, Some(_)) => false,
            (None, None) => {
                let has_run = slot.last_end.is_some_and(|(at, _)| at >= failing_since);
                let wait = slot.next_start(entry, now).map_or(Duration::MAX, |(_, wait)| wait);
                has_run || (wait <= DUE_SOON && !is_urgent)
            }
        });
        if may_be_healthy {
            return None;
        }

        // Only a job that is not running can cause a move.
        let failed = self.slots.iter().enumerate().filter(|(_, slot)| slot.streak.is_some());
        let idle = failed.filter(|(_, slot)| slot.started().is_none());
        idle.max_by_key(|(_, slot)| slot.last_end).map(|(job, _)| job)
    }

    /// The job that serves requests fails only in its set-up.
    fn failed_set_up(&self) -> Option<Move> {
        let job = self.slots.iter().position(|slot| slot.spec.serving.is_some())?;
        let slot = &self.slots[job];
        let is_repeated = slot.streak?.in_run >= FAILURES_BEFORE_MOVE;
        slot.started().is_none().then_some(Move::SetUp { job, is_repeated })
    }

    fn serves_requests(&self) -> bool {
        self.slots.iter().any(|slot| slot.spec.serving.is_some())
    }

    fn wants_other_member(&self, slot: &Slot, now: Now) -> bool {
        let entry = self.table.jobs.get(&slot.spec.name);
        let Some(run) = entry.and_then(|entry| failing_rare_run(slot, entry)) else { return false };

        // Members take over in rotation. The move that completes the round is kept for the last
        // attempt, because an outage or a deploy may leave the run on the one broken host.
        let moves = run.run_details().map_or(0, |details| details.moves);
        let others = self.able_members.len();
        if is_last_chance(slot, run, now) {
            return others > 0 && moves <= others;
        }
        moves < others && slot.streak.is_some_and(|streak| streak.in_run >= FAILURES_BEFORE_MOVE)
    }
}

/// Returns the run of a rare job, if it has failed on this member and waits for its retry.
fn failing_rare_run<'a>(slot: &Slot, entry: &'a Entry) -> Option<&'a Entry> {
    let is_failing = slot.streak?.in_run > 0 && slot.started().is_none();
    let run = Lane::next(entry)?.of(entry);
    (is_failing && slot.period >= RARE_PERIOD && run.unfinished().is_some()).then_some(run)
}

/// Whether a failing run has only one attempt left.
fn is_about_to_lose(slot: &Slot, entry: &Entry, now: Now) -> bool {
    let is_waiting = slot.streak.is_some() && slot.started().is_none();
    is_waiting && entry.unfinished().is_some() && is_last_chance(slot, entry, now)
}

/// Whether the run gives up if its next attempt fails like the last.
fn is_last_chance(slot: &Slot, run: &Entry, now: Now) -> bool {
    let ended = now.wall + slot.last_duration();
    Budget::of(&slot.spec, run).is_last(Reason::Failed, ended, slot.period)
}

fn is_crash_looping(run: &Entry) -> bool {
    let is_repeated = run.run_details().is_some_and(|it| it.victims.len() >= VICTIMS_MAX);
    is_repeated && run.reason() == Some(Reason::Crashed)
}
