//! Adds to the diagnosis (`Verdict`) of an outage or fault (`Episode`) what happened around it.

mod flapping;
mod running_jobs;

use std::cmp::Reverse;
use std::time::Duration;

use self::running_jobs::running_jobs;
use super::cause::Cause;
use super::dropped::DroppedWork;
use super::episode::Episode;
use super::fault::{Fault, Remedy};
use super::idle_jobs::{IdleJob, idle_jobs};
use super::pauses;
use super::ranking::NEAR;
use super::selection::nearest;
use super::sign::Sign;
use super::verdict::Verdict;
use crate::explain::timeline::{History, Maintenance, Moment};
use crate::{Name, OrderBy};
use hustings::internal::conditions::ConditionKind;

/// The most episodes whose faults are shown around one.
const NEAR_MAX: usize = 16;
/// The most cancellations of work, and the most changes by operators, that are shown.
const LISTED_MAX: usize = 8;

/// The cancelled work, stalls and operators' changes around an episode.
#[derive(Debug, Clone, Default)]
pub(crate) struct Surroundings {
    pub(crate) dropped: Vec<DroppedWork>,
    pub(crate) idle_jobs: Vec<IdleJob>,
    /// An upper bound on the longest stall that cost a lease.
    pub(crate) pause: Option<Duration>,
    pub(crate) maintenance: Vec<(Moment, Name, Maintenance)>,
}

impl Verdict {
    /// Adds the faults within a minute (`NEAR`) of `episode` to `others`, without repeats. Returns
    /// the rest of its surroundings. `until_now` adds the faults of members that are still absent.
    pub(crate) fn look_around(
        &mut self,
        history: &History,
        episodes: &[Episode<'_>],
        episode: &Episode<'_>,
        until_now: bool,
    ) -> Surroundings {
        let near = episodes_near(history, episodes, episode, until_now);
        self.add_faults_of(history, &near);
        self.settle_remedies(history, episode);
        for fault in &mut self.causes {
            fault.signs.extend(running_jobs(fault, history, episode));
        }

        let incidents = [episode].into_iter().chain(near).flat_map(|it| &it.incidents);
        let dropped = incidents.filter_map(|it| DroppedWork::of(history, it)).take(LISTED_MAX);

        // Keep the operators' newest changes.
        let (from, until) = window_around(episode);
        let changes_until = if until_now { history.span().1 } else { until };
        let mut maintenance = history.members.maintenance(from, changes_until);
        maintenance.drain(..maintenance.len().saturating_sub(LISTED_MAX));

        Surroundings {
            dropped: dropped.collect(),
            idle_jobs: idle_jobs(history, episode),
            pause: pauses::costly(history, from, until).max(),
            maintenance,
        }
    }

    /// Adds the faults of `episodes` to `others`, after this verdict's own.
    fn add_faults_of(&mut self, history: &History, episodes: &[&Episode<'_>]) {
        let own = self.others.clone();
        for episode in episodes {
            let Verdict { causes, others, .. } = Verdict::of(history, episode);
            self.others.extend(causes.into_iter().chain(others));
        }

        self.join_cuts(&history.members);
        self.remove_repeats();
        self.others.sort_by_cached_key(|fault| (!own.contains(fault), fault.at));
    }

    fn remove_repeats(&mut self) {
        for fault in std::mem::take(&mut self.others) {
            if fault.cause != Cause::ColdStart && !self.all().any(|known| repeats(&fault, known)) {
                self.others.push(fault);
            }
        }
    }

    /// Adapts the remedies to what followed: a member was removed, the fault is over, or no leader
    /// can be elected without recovering disks.
    fn settle_remedies(&mut self, history: &History, episode: &Episode<'_>) {
        let voters = history.members.voters(history.span().1);
        for (at, fault) in self.causes.iter_mut().chain(&mut self.others).enumerate() {
            let is_removed = !fault.members.is_empty()
                && fault.members.iter().all(|node| !voters.contains(node));
            if fault.cause == Cause::Unknown && is_removed {
                fault.remedy = Remedy::AlreadyRemoved;
            } else if history.members.has_custom_transport && may_be_cut(fault) {
                fault.remedy = Remedy::CheckTransport;
            } else if fault.cause == Cause::NoQuorum && voters.len() == 2 {
                fault.remedy = Remedy::AddVoter;
            }

            // Only the main cause can be ongoing. A past fault's remedy is advice for next time.
            fault.is_past = episode.is_over || at > 0;
        }

        let kind = ConditionKind::DiskAdmissionImpossible;
        if !episode.is_over && history.reports(kind, episode.from, episode.until).next().is_some() {
            self.causes[0].remedy = Remedy::Of(kind, Vec::new());
        }
    }
}

/// Returns the other episodes to show with `episode`, the nearest first. `remove_repeats` relies on
/// that order, because it keeps the first of equal faults.
fn episodes_near<'e, 'h>(
    history: &History,
    episodes: &'e [Episode<'h>],
    episode: &Episode<'_>,
    until_now: bool,
) -> Vec<&'e Episode<'h>> {
    let (from, until) = window_around(episode);
    let mut near: Vec<&Episode<'h>> =
        episodes.iter().filter(|it| it.from <= until && from <= counted_until(it)).collect();
    near.retain(|it| !matches!(*it.incidents, [only] if only.is_runoff(history)));

    // Keep the most severe.
    near.order_by_key(|it| (Reverse(it.severity), it.distance(episode.from, episode.from)));
    near.truncate(NEAR_MAX);

    if until_now {
        near.extend(history.absent.iter().filter_map(|(_, since)| nearest(episodes, *since)));
    }

    near.order_by_key(|it| (it.distance(episode.from, episode.from), it.from));
    near.dedup_by(|one, other| std::ptr::eq(*one, *other));
    near.retain(|it| !std::ptr::eq(*it, episode));
    near
}

fn window_around(episode: &Episode<'_>) -> (Moment, Moment) {
    (episode.from.before(NEAR), counted_until(episode).after(NEAR))
}

/// A member can be absent for weeks, which would be near everything. So an ongoing episode counts
/// only at its start, unless the group is without work or a leader.
fn counted_until(episode: &Episode<'_>) -> Moment {
    if episode.is_over || episode.is_outage() { episode.until } else { episode.from }
}

fn may_be_cut(fault: &Fault) -> bool {
    match fault.cause {
        Cause::Unknown => fault.candidates().into_iter().any(Cause::is_cut),
        cause => cause.is_cut(),
    }
}

/// Whether `fault` says nothing that `known` does not.
fn repeats(fault: &Fault, known: &Fault) -> bool {
    let is_same = match fault.cause {
        // An unexplained fault of a member adds nothing to any other fault of that member.
        Cause::Unknown => !fault.members.is_empty() || known.cause == Cause::Unknown,
        Cause::Cut => known.cause.is_cut(),
        // A member's second crash is a new fault.
        Cause::Crash => {
            let mut exits = fault.signs.iter().filter(|sign| matches!(sign, Sign::Crashed { .. }));
            known.cause == Cause::Crash && exits.all(|exit| known.signs.contains(exit))
        }
        // One leader's handover does not say that no member could work.
        Cause::NoWorker if known.members != fault.members => false,
        Cause::JobLost | Cause::WorkSilent => known.signs == fault.signs,
        _ if fault.is_of_requests() != known.is_of_requests() && !fault.is_routine() => false,
        // A drain includes its handover.
        Cause::Planned if known.cause == Cause::Drained => fault.is_handover_only(),
        _ => known.cause == fault.cause,
    };
    is_same && fault.is_about_part_of(known)
}
