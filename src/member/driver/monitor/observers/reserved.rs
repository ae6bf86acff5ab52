//! Derives the trace contexts of an election's requests from its [`Reservation`], on the driver's
//! loop. `telemetry/spans/requests.rs` later gives their spans the same ids.

use std::collections::BTreeMap;

use crate::observe::observer::{Reservation, Reserver};
use crate::raft::event::{Ballot, Event, EventKind};
use crate::raft::message::{RequestId, RequestKind};
use crate::raft::types::{NodeId, TraceContext};

/// The ids of a group's newest election.
#[derive(Clone, Default)]
pub(super) struct ReservedIds {
    pub(super) reservation: Option<Reservation>,
    /// The kind of request that the election sends at present.
    phase: Option<RequestKind>,
    /// The newest of those requests to each peer.
    requests: BTreeMap<NodeId, Sent>,
}

#[derive(Clone, Copy)]
struct Sent {
    id: RequestId,
    context: TraceContext,
    /// The retry of a failed vote request continues its span.
    is_failed_vote: bool,
}

impl ReservedIds {
    /// Reserves ids when an election starts, and assigns a context to each request that it sends.
    pub(super) fn follow(&mut self, event: &Event, reserver: &dyn Reserver) {
        match event.kind {
            EventKind::ElectionStarted { .. } => self.reservation = reserver.reserve(event),
            EventKind::LeaderChanged { .. } | EventKind::Elected { .. } => {
                reserver.record_leader(event);
            }
            _ => {}
        }
        let Some(reservation) = &mut self.reservation else { return };

        match &event.kind {
            EventKind::TermAdvanced { .. } if !reservation.is_sampled => {
                reservation.is_sampled = reserver.samples_term(event);
            }
            EventKind::RoundStarted { ballot, .. } => self.begin_phase(ballot.kind()),
            EventKind::Elected { .. } => {
                reservation.is_sampled = true;
                self.begin_phase(RequestKind::AppendEntries);
            }
            EventKind::RoundEnded { .. }
            | EventKind::Established { .. }
            | EventKind::ElectionEnded { .. } => self.phase = None,
            EventKind::RequestSent { id, to, kind, .. } if self.phase == Some(*kind) => {
                let failed = self.requests.get(to).filter(|sent| sent.is_failed_vote);
                let context = failed.map_or(reservation.request(*id), |sent| sent.context);
                self.requests.insert(to.clone(), Sent { id: *id, context, is_failed_vote: false });
            }
            EventKind::CallFailed { id, kind, .. } => {
                if let Some(sent) = self.requests.values_mut().find(|sent| sent.id == *id) {
                    sent.is_failed_vote = Ballot::of(*kind).is_some();
                }
            }
            _ => {}
        }
    }

    /// Returns the context of a request of the election, once `follow` has seen its `RequestSent`.
    pub(super) fn request(&self, id: RequestId) -> Option<TraceContext> {
        self.requests.values().find(|sent| sent.id == id).map(|sent| sent.context)
    }

    fn begin_phase(&mut self, phase: RequestKind) {
        self.phase = Some(phase);
        self.requests.clear();
    }
}
