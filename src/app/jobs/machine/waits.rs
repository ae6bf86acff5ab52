//! Reports why a job is not running. It checks the causes in the same order as `propose` does.

use super::{Admission, Lane, Machine, Now, Phase};
use crate::app::jobs::due_times::FAR;
use crate::observe::codes::WaitCode;
use crate::observe::job_table::WallTime;

impl Machine {
    /// Whether the job has run for a due time that is further ahead than skew explains.
    pub(in crate::app::jobs) fn has_run_far_ahead(&self, job: usize, now: Now) -> bool {
        let entry = self.table.jobs.get(&self.slots[job].spec.name);
        entry.and_then(|entry| entry.ran.last()).is_some_and(|it| it.last.since(now.wall) > FAR)
    }

    /// Returns what the job waits for, and until when if that is known. `None` while it runs.
    pub(in crate::app::jobs) fn wait_of(
        &self,
        job: usize,
        now: Now,
        admission: Admission,
        is_committing: bool,
    ) -> Option<(WaitCode, Option<WallTime>)> {
        let slot = &self.slots[job];
        let entry = match &slot.phase {
            Phase::Started(started) if started.is_confirmed => return None,
            Phase::Started(_) => return Some((WaitCode::Commit, None)),
            Phase::Excluded => return Some((WaitCode::Table, None)),
            Phase::Idle if slot.is_stuck => return Some((WaitCode::StuckAttempt, None)),
            Phase::Idle => &self.table.jobs[&slot.spec.name],
        };
        let Some((lane, wait)) = slot.next_start(entry, now) else {
            return Some((WaitCode::Resume, None));
        };

        let is_new_run = lane == Lane::Schedule && entry.unfinished().is_none();
        if let Some(next) = entry.next.filter(|_| is_new_run && !wait.is_zero()) {
            // Such a run is still ahead of the clock, or else of a run that came after it.
            let reached = entry.due.map_or(now.wall, |due| due.min(now.wall));
            let has_run_early = entry.ran.iter().any(|it| reached < it.last && it.last < next);
            let code = if has_run_early { WaitCode::Clock } else { WaitCode::DueTime };
            return Some((code, Some(next)));
        }

        Some(match admission {
            _ if !wait.is_zero() => (WaitCode::Backoff, Some(now.wall + wait)),
            _ if self.admits(job, admission) => match self.waits_for_member(slot, lane, now) {
                true => (WaitCode::Member, None),
                false if is_committing => (WaitCode::Commit, None),
                false => (WaitCode::Turn, None),
            },
            Admission::NotReady => (WaitCode::Lease, None),
            Admission::Fitting { left, .. } => (WaitCode::Handover, Some(now.wall + left)),
            Admission::Requests | Admission::Nothing => (WaitCode::Handover, None),
            Admission::SetUp { .. } => (WaitCode::SetUp, None),
            Admission::All | Admission::ShorterThan(_) => (WaitCode::Move, None),
        })
    }
}
