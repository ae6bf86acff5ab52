//! Logs how long the stall was that cost a lease, and which tolerance would have borne it.

use std::time::Duration;

use super::observers::Observers;
use crate::config::tolerance_for;
use crate::event::{Event, EventKind, LeadershipEnd, Revocation};
use crate::node::Node;
use crate::types::{Millis, Term, Time};

/// What one group knows of its last stall.
#[derive(Debug, Default)]
pub(super) struct Stalls {
    /// When the driver last resumed after a stall, and how late it was.
    resumed: Option<(Time, Duration)>,
    /// The last term whose lease lapsed.
    lapsed: Option<Term>,
    /// The earliest start of a quorum's silence whose end is not known yet.
    silent_since: Option<Time>,
}

impl Stalls {
    /// After a step.
    pub(super) fn record_output(
        &mut self,
        now: Time,
        node: &Node,
        events: &[Event],
        observers: &mut Observers,
    ) {
        for event in events {
            match event.kind {
                EventKind::Paused { duration } => self.resumed = Some((now, duration)),
                EventKind::GuardRevoked { cause: Revocation::LeaseLapsed, .. }
                | EventKind::LeadershipEnded {
                    cause: LeadershipEnd::LeaseLapsed | LeadershipEnd::Paused,
                    ..
                } => self.record_lapse(now, node, event.term, observers),
                EventKind::LeaderChanged { .. } | EventKind::Elected { .. } => {
                    if let Some(silence) = self.silent_since.take().map(|since| now.since(since)) {
                        let what = format!("no quorum answered for up to {}", rounded(silence));
                        self.warn(node, what, silence, observers);
                    }
                }
                _ => {}
            }
        }
    }

    fn record_lapse(&mut self, now: Time, node: &Node, term: Term, observers: &mut Observers) {
        if self.lapsed.replace(term) == Some(term) {
            return;
        }
        let timing = node.timing();
        match self.resumed.filter(|(at, _)| now.since(*at) < timing.heartbeat) {
            Some((_, late)) => {
                // The stall began up to one interval before the deadline that it missed.
                let longest = late + timing.heartbeat;
                let (from, to) = (rounded(late), rounded(longest));
                let what = format!("this process stalled for {from} to {to}");
                self.warn(node, what, longest, observers);
            }
            None => self.silent_since = Some(now.before(timing.promise)),
        }
    }

    fn warn(&self, node: &Node, what: String, stall: Duration, observers: &mut Observers) {
        let (who, term) = (node.identity().clone(), self.lapsed.map(|term| term.0));
        let remedy = match tolerance_for(stall).map(|tolerance| tolerance.as_millis()) {
            Some(ms) => format!(
                ".tolerate_pauses(Duration::from_millis({ms})) on all members would have borne a pause of that length"
            ),
            None => "no setting of tolerate_pauses bears a pause of that length".to_owned(),
        };
        observers.log(move || {
            tracing::warn!(
                target: "hustings::election", group = %who.group, node = %who.node, term,
                "the lease was lost: {what}; {remedy}"
            );
        });
    }
}

fn rounded(duration: Duration) -> Millis {
    Millis(Duration::new(duration.as_secs(), duration.subsec_millis() * 1_000_000))
}
