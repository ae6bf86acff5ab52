//! The part of a history that is computed first, and from which the rest is derived.

use super::conditions::Conditions;
use super::eras::Era;
use super::members::Members;
use crate::event::Event;
use crate::moment::Moment;

/// The ordered events of a group, with its members and the terms that had a leader.
#[derive(Clone, Copy)]
pub(crate) struct Leaderships<'h> {
    pub(crate) events: &'h [Event],
    pub(crate) members: &'h Members,
    pub(crate) eras: &'h [Era],
    pub(crate) conditions: &'h Conditions,
}

impl<'h> Leaderships<'h> {
    /// Returns the times of the first and the last event; zero if there is none.
    pub(crate) fn span(self) -> (Moment, Moment) {
        let at = |event: Option<&Event>| event.map_or(Moment(0), |event| event.at);
        (at(self.events.first()), at(self.events.last()))
    }

    /// Returns the eras that had begun by `at`.
    pub(crate) fn eras_until(self, at: Moment) -> &'h [Era] {
        &self.eras[..self.eras.partition_point(|era| era.since <= at)]
    }

    /// Returns the events in that time, both ends included.
    pub(crate) fn during(self, from: Moment, until: Moment) -> &'h [Event] {
        let start = self.events.partition_point(|event| event.at < from);
        let end = self.events.partition_point(|event| event.at <= until);
        self.events.get(start..end).unwrap_or_default()
    }
}
