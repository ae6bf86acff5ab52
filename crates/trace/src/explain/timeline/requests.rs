//! Finds when a leader with a `Requests` admitted requests. Its work counts as running only then,
//! so the time without answers is a gap even if its other jobs worked.

use std::collections::BTreeSet;
use std::time::Duration;

use super::codes::{OrderAction, Reason, RequestsState};
use super::eras::Era;
use super::leaderships::Leaderships;
use super::runs::LOOP_PERIOD_MAX;
use super::thinned::ThinnedLoop;
use crate::event::Event;
use crate::moment::Moment;
use crate::{Fact, Name};
use hustings::internal::conditions::REQUESTS_JOB;

/// A leader that refuses requests for this long has a fault. One failed check costs less.
pub(crate) const REFUSAL_MIN: Duration = Duration::from_secs(1);

/// A time in which one leader admitted requests, or had one reason to admit none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Serving {
    pub(crate) node: Name,
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    pub(crate) state: RequestsState,
    /// The last error of a check that failed or flapped.
    pub(crate) error: Option<Name>,
    /// The followers that were unfit while the check failed.
    pub(crate) unfit: BTreeSet<Name>,
}

/// The states of one era (leadership). The last one lasts until the era's end.
struct EraStates<'h> {
    era: &'h Era,
    all: Vec<Serving>,
}

/// Returns the states of all leaders, in time order. They do not overlap.
pub(crate) fn servings(known: Leaderships<'_>) -> Vec<Serving> {
    let mut eras = Vec::from_iter(known.eras.iter().map(|era| EraStates { era, all: Vec::new() }));
    let mut unfit = BTreeSet::new();

    for event in known.events {
        let (node, fact) = (event.node(), &event.record.fact);
        match fact {
            Fact::WillingnessChanged { willingness: to, .. } if Reason::of(to) == Reason::Unfit => {
                unfit.insert(node.clone());
            }
            Fact::WillingnessChanged { .. } | Fact::Started { .. } | Fact::Stopped { .. } => {
                unfit.remove(node);
            }
            _ => {}
        }

        // A deposed leader reports the end of its job in its successor's term.
        let term =
            if let Fact::Requests { term, .. } = fact { Some(*term) } else { event.record.term };
        let Ok(at) = eras.binary_search_by_key(&term, |it| Some(it.era.term)) else { continue };
        if eras[at].era.leader == *node && event.at <= eras[at].era.led_until() {
            eras[at].apply(event, &unfit);
        }
    }
    eras.into_iter().filter(|it| it.era.is_established()).flat_map(|it| it.all).collect()
}

/// Returns those of `all` that touch the time from `from` to `until`.
pub(crate) fn during(all: &[Serving], from: Moment, until: Moment) -> &[Serving] {
    let later = &all[all.partition_point(|it| it.until < from)..];
    &later[..later.partition_point(|it| it.from <= until)]
}

impl EraStates<'_> {
    /// Applies one of the leader's records.
    fn apply(&mut self, event: &Event, unfit: &BTreeSet<Name>) {
        match &event.record.fact {
            Fact::Requests { state, error, .. } => {
                self.set(event.at, RequestsState::of(state), error.clone());
            }
            Fact::Alive(sign) => {
                let Some((state, error)) = &sign.requests else { return };
                self.set(event.at, RequestsState::of(state), error.clone());
            }
            // Without an earlier state, it is a plain job of that name.
            Fact::JobOrdered { job, action, .. }
                if *job == REQUESTS_JOB
                    && OrderAction::of(action) == OrderAction::Pause
                    && !self.all.is_empty() =>
            {
                self.set(event.at, RequestsState::Paused, None);
            }
            // The job starts again once its open requests have ended.
            Fact::JobOrdered { job, action, .. }
                if *job == REQUESTS_JOB
                    && OrderAction::of(action) == OrderAction::Resume
                    && self.all.last().is_some_and(|last| last.state == RequestsState::Paused) =>
            {
                self.push(event.at, RequestsState::Stopping, None);
            }
            _ => {
                if let Some(thinned) = ThinnedLoop::of(event) {
                    self.apply_thinned(thinned);
                }
            }
        }

        if let Some(last) = self.all.last_mut().filter(|last| last.is_of_check()) {
            last.unfit.extend(unfit.iter().filter(|node| **node != last.node).cloned());
        }
    }

    /// A thinned loop that follows a failed check may hide more of them.
    fn apply_thinned(&mut self, thinned: ThinnedLoop) {
        if let Some(failed) = self.all.iter().rfind(|it| it.is_of_check())
            && thinned.from.since(failed.from) <= LOOP_PERIOD_MAX
        {
            self.set(thinned.from, RequestsState::CheckFlapping, failed.error.clone());
        }
    }

    fn set(&mut self, at: Moment, state: RequestsState, error: Option<Name>) {
        use RequestsState::{Admitted, Ended, Paused, SettingUp, Starting, Stopping};

        // Between its election and its job's start, a leader admits nothing either.
        if self.all.is_empty() && self.era.has_own_beginning {
            self.push(self.era.since, Starting, None);
        }

        match self.all.last_mut() {
            Some(last) if last.state == state => last.error = error,
            // Spans of one instant have no order.
            Some(last) if state == Starting && last.from == at => {}
            Some(last) if state == SettingUp && last.state == Admitted && last.from == at => {}
            Some(last) if last.state == Paused && matches!(state, Stopping | Ended) => {}
            // A new leader shows a pause only in its first sign of life.
            Some(last) if state == Paused && matches!(last.state, Starting | Stopping | Ended) => {
                last.state = Paused;
            }
            _ => self.push(at, state, error),
        }
    }

    fn push(&mut self, at: Moment, state: RequestsState, error: Option<Name>) {
        let from = at.max(self.all.last().map_or(self.era.since, |last| last.from));
        if let Some(last) = self.all.last_mut() {
            last.until = from;
        }

        let node = self.era.leader.clone();
        let until = self.era.led_until();
        self.all.push(Serving { node, from, until, state, error, unfit: BTreeSet::new() });
    }
}

impl Serving {
    pub(crate) fn lasted(&self) -> Duration {
        self.until.since(self.from)
    }

    pub(crate) fn is_of_check(&self) -> bool {
        matches!(self.state, RequestsState::CheckFailing | RequestsState::CheckFlapping)
    }

    /// Whether the leader had a reason of its own to admit no requests, beyond a start or an end.
    pub(crate) fn is_refusal(&self) -> bool {
        match self.state {
            RequestsState::Stopping | RequestsState::Paused => true,
            // A brief set-up is a part of the leader change.
            RequestsState::SettingUp => self.lasted() >= REFUSAL_MIN,
            _ => self.is_of_check(),
        }
    }
}
