//! Logs why a lease was lost, and for a stall of this process the pause tolerance that covers it.
//! `crates/trace/src/explain/diagnosis/pauses.rs` derives the same tolerance for `why` and `stats`.
//!
//! A lease lapses either because this process stalled, or because no quorum answered. The first is
//! logged at the lapse. The second is logged once there is a leader again, which gives its length.
//! It gets no advice: the others may have been down, and then a longer lease only slows failovers.

use std::time::Duration;

use crate::observe::conditions::table::{PAUSE_TOO_LONG, pause_advice};
use crate::raft::config::Timing;
use crate::raft::event::{Event, EventKind, LeadershipEnd, Revocation};
use crate::raft::node::Node;
use crate::raft::types::{Millis, Term, Time};

#[derive(Debug, Default)]
pub(crate) struct Stalls {
    /// When the driver last resumed after a stall, and how late it was.
    resumed: Option<(Time, Duration)>,
    /// The last term whose lease lapsed.
    lapsed: Option<Term>,
    /// The earliest time at which a quorum can have gone silent, until the silence ends.
    silent_since: Option<Time>,
}

impl Stalls {
    /// Returns a closure that logs a lost lease, once the length of its stall is known.
    pub(crate) fn record_output(
        &mut self,
        now: Time,
        node: &Node,
        events: &[Event],
    ) -> Option<impl FnOnce() + Send + use<>> {
        let mut lapse = None;
        for event in events {
            match event.kind {
                EventKind::Paused { duration } => self.resumed = Some((now, duration)),
                EventKind::GuardRevoked { cause: Revocation::LeaseLapsed, .. }
                | EventKind::LeadershipEnded {
                    cause: LeadershipEnd::LeaseLapsed | LeadershipEnd::Paused,
                    ..
                } => lapse = self.record_lapse(now, node, event.term).or(lapse),
                // A leader shows that a quorum answers again.
                EventKind::LeaderChanged { .. } | EventKind::Elected { .. } => {
                    if let Some(silence) = self.silent_since.take().map(|since| now.since(since)) {
                        lapse = Some(format!("no quorum answered for up to {}", rounded(silence)));
                    }
                }
                _ => {}
            }
        }

        let summary = lapse?;
        let who = node.identity().clone();
        let term = self.lapsed.map(|term| term.0);
        Some(move || {
            tracing::warn!(
                target: "hustings::election", group = %who.group, node = %who.node, term,
                "the lease was lost: {summary}"
            );
        })
    }

    /// Records the first lapse of a term. If this process stalled, returns a description with
    /// advice. Otherwise starts to time the quorum's silence.
    fn record_lapse(&mut self, now: Time, node: &Node, term: Term) -> Option<String> {
        if self.lapsed.replace(term) == Some(term) {
            return None;
        }

        // Estimate the lease and the heartbeat interval from the election timeout alone, and use at
        // least the default one. `hustings why` and `stats` must give the same advice from a
        // journal, which has neither the other timings nor each adaptive change.
        let timeout =
            node.timing().election_timeout_min.max(Timing::default().election_timeout_min);
        let interval = timeout / 3;
        // Without a stall of this process just before the lapse, the quorum was silent.
        let Some((_, late)) = self.resumed.filter(|(at, _)| now.since(*at) < interval) else {
            self.silent_since = Some(now.before(timeout));
            return None;
        };

        // The stall began up to one heartbeat interval before the deadline that it missed.
        let longest = late + interval;
        let from = rounded(late);
        let to = rounded(longest);
        Some(format!("this process stalled for {from} to {to}; {}", remedy(longest)))
    }
}

/// Returns the advice for a pause of this length.
pub(super) fn remedy(pause: Duration) -> String {
    pause_advice(pause).unwrap_or_else(|| PAUSE_TOO_LONG.to_owned())
}

fn rounded(duration: Duration) -> Millis {
    Millis(Duration::new(duration.as_secs(), duration.subsec_millis() * 1_000_000))
}
