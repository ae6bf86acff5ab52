//! Adds to the diagnosis (`Verdict`) of an outage or fault (`Episode`) what happened around it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::cause::Cause;
use super::dropped::DroppedWork;
use super::episode::Episode;
use super::fault::{Fault, Remedy};
use super::idle_jobs::{IdleJob, idle_jobs};
use super::member_faults::REPEATED;
use super::pauses;
use super::ranking::NEAR;
use super::selection::nearest;
use super::sign::Sign;
use super::verdict::Verdict;
use crate::explain::timeline::{Event, History, JobOutcome, Maintenance, Members, Moment};
use crate::{Fact, JobAttempt, Name, OrderBy};
use hustings::internal::conditions::ConditionKind;

/// The most episodes, and the most changes by operators, that are shown around one.
const NEAR_MAX: usize = 16;
/// How far from the gap the record of a run that it cut off may be.
const REPORT_DELAY: Duration = Duration::from_secs(1);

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
        // A member can be absent for weeks, which would be near everything. So an ongoing episode
        // counts only at its start, unless the group is without work or a leader.
        let end = |it: &Episode<'_>| if it.is_over || it.is_outage() { it.until } else { it.from };
        let from = episode.from.before(NEAR);
        let until = end(episode).after(NEAR);

        // Select the most severe episodes nearby.
        let mut near =
            Vec::from_iter(episodes.iter().filter(|it| it.from <= until && from <= end(it)));
        near.retain(|it| !matches!(*it.incidents, [only] if only.is_runoff(history)));
        near.order_by_key(|it| (Reverse(it.severity), it.distance(episode.from, episode.from)));
        near.truncate(NEAR_MAX);
        if until_now {
            near.extend(history.absent.iter().filter_map(|(_, since)| nearest(episodes, *since)));
        }
        // `remove_repeats` keeps the first of equal faults, so put the nearest episodes first.
        near.order_by_key(|it| (it.distance(episode.from, episode.from), it.from));
        near.dedup_by(|one, other| std::ptr::eq(*one, *other));
        near.retain(|it| !std::ptr::eq(*it, episode));

        // Add their faults after the episode's own.
        let own = self.others.clone();
        for other in &near {
            let Verdict { causes, others, .. } = Verdict::of(history, other);
            self.others.extend(causes.into_iter().chain(others));
        }
        self.join_cuts(&history.members);
        self.remove_repeats();
        self.others.sort_by_cached_key(|fault| (!own.contains(fault), fault.at));
        self.settle_remedies(history, episode);
        self.causes.iter_mut().for_each(|fault| name_running_jobs(fault, history, episode));

        let incidents = [episode].into_iter().chain(near).flat_map(|it| &it.incidents);
        let mut maintenance =
            history.members.maintenance(from, if until_now { history.span().1 } else { until });
        maintenance.drain(..maintenance.len().saturating_sub(NEAR_MAX / 2));
        Surroundings {
            dropped: incidents
                .filter_map(|it| DroppedWork::of(history, it))
                .take(NEAR_MAX / 2)
                .collect(),
            idle_jobs: idle_jobs(history, episode),
            pause: pauses::costly(history, from, until).max(),
            maintenance,
        }
    }

    /// Reports the repeated breaks of a link as one fault, whether or not that is the cause.
    fn join_cuts(&mut self, members: &Members) {
        if let Some(first) = self.causes.iter_mut().find(|fault| is_cut(fault)) {
            join_breaks(first, &mut self.others, members);
            return;
        }

        // Other faults can divide one long cut into several episodes. So the breaks around another
        // cause are joined only if something else points to a flapping link too.
        let may_flap = self.causes.iter().any(|it| it.candidates().contains(&Cause::FlappingLink));
        let is_break = |it: &Fault| it.cause == Cause::FlappingLink || (may_flap && is_cut(it));
        if let Some(at) = self.others.iter().position(is_break) {
            let mut first = self.others.remove(at);
            join_breaks(&mut first, &mut self.others, members);
            self.others.insert(at.min(self.others.len()), first);
        }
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

/// Adds the jobs that ran when a leader or its program died, since one of them may have killed it.
fn name_running_jobs(fault: &mut Fault, history: &History, episode: &Episode<'_>) {
    let has_died = match &fault.signs[0] {
        Sign::WorkFailed(runs) => runs.last.has_died && runs.jobs.is_empty(),
        _ => matches!(fault.cause, Cause::Crash | Cause::RestartLoop),
    };
    if !has_died {
        return;
    }

    // The jobs that each death has cut off, by the term in which that was recorded.
    let mut deaths = BTreeMap::<Option<u64>, BTreeSet<&Name>>::new();
    let mut scheduled = BTreeSet::new();
    let from = if fault.cause == Cause::RestartLoop { episode.from } else { fault.at };
    for event in history.during(from.before(REPORT_DELAY), episode.until.after(REPORT_DELAY)) {
        let Some(attempt) = cut_off_attempt(fault, history, event) else { continue };
        deaths.entry(event.record.term).or_default().insert(&attempt.job);
        if attempt.due.is_some() {
            scheduled.insert(attempt.job.clone());
        }
    }
    if scheduled.is_empty() {
        return;
    }

    let mut suspects = BTreeSet::from_iter(deaths.values().flatten().copied());
    suspects.retain(|job| deaths.len() > 1 && deaths.values().all(|jobs| jobs.contains(job)));
    let suspects = suspects.into_iter().cloned().collect();
    fault.signs.push(Sign::JobsRunning { jobs: scheduled.into_iter().collect(), suspects });
}

/// Returns the attempt that `event` reports, if it ended with a process of the fault's members.
fn cut_off_attempt<'h>(
    fault: &Fault,
    history: &History,
    event: &'h Event,
) -> Option<&'h JobAttempt> {
    let Fact::JobAttempt(attempt) = &event.record.fact else { return None };

    // A member reports the runs of its dead program, and the next leader those of a dead member.
    let ran_on = match attempt.ending() {
        JobOutcome::Interrupted if fault.is_of_work() => event.node(),
        JobOutcome::Unknown => &history.eras_until(event.at).iter().nth_back(1)?.leader,
        _ => return None,
    };
    fault.members.contains(ran_on).then_some(attempt)
}

/// If `REPEATED` or more cuts share a member with the cut `first`, turns it into a flapping link
/// and removes the rest from `others`.
fn join_breaks(first: &mut Fault, others: &mut Vec<Fault>, members: &Members) {
    let mut common = first.members.clone();
    // An election and a member's report may show the same break, so breaks within one election
    // timeout count once.
    let mut breaks = vec![first.at];
    let timeout = members.timeout(first.at);
    for other in others.iter().filter(|other| is_cut(other)) {
        // A member that resumes from a stall during a cut reads old heartbeats, and then loses
        // its leader once more. That is no new break.
        let has_woken = other
            .members
            .iter()
            .any(|node| !members.stalls(node, other.at.before(timeout), other.at).is_empty());
        if !has_woken && common.iter().any(|node| other.members.contains(node)) {
            common.retain(|node| other.members.contains(node));
            breaks.push(other.at);
        }
    }
    breaks.sort();
    breaks.dedup_by(|next, last| next.since(*last) <= timeout);
    let count = breaks.len();

    // `common` now has the members that every break affected.
    if count >= REPEATED {
        let sign = Sign::Flapped { nodes: common.clone(), count };
        *first = Fault::new(Cause::FlappingLink, &Vec::from_iter(&common), first.at, sign);
        let shares_member = |it: &Fault| common.iter().any(|node| it.members.contains(node));
        others.retain(|other| !(is_cut(other) && shares_member(other)));
    }

    // A link that flaps accounts for the brief losses of contact around it.
    if first.cause == Cause::FlappingLink {
        others.retain(|other| !other.candidates().contains(&Cause::FlappingLink));
    }
}

fn may_be_cut(fault: &Fault) -> bool {
    let links = [Cause::Cut, Cause::OneWayCut, Cause::FlappingLink];
    let has_candidate = fault.candidates().iter().any(|cause| links.contains(cause));
    is_cut(fault) || (fault.cause == Cause::Unknown && has_candidate)
}

fn is_cut(fault: &Fault) -> bool {
    matches!(fault.cause, Cause::Cut | Cause::OneWayCut | Cause::FlappingLink)
}

/// Whether `fault` says nothing that `known` does not.
fn repeats(fault: &Fault, known: &Fault) -> bool {
    let is_same = match fault.cause {
        // An unexplained fault of a member adds nothing to any other fault of that member.
        Cause::Unknown => !fault.members.is_empty() || known.cause == Cause::Unknown,
        Cause::Cut => is_cut(known),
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
