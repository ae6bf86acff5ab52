//! The state of this member's connection to each peer, as its transport reports it. All groups share
//! the connections.
//!
//! A transport reports neither why it cannot connect, nor who has accepted a connection. A follower
//! calls nobody, so it finds that out with a *check*: a probe of the peer.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::observe::conditions::PeerCause;
use crate::observe::observer::Connection;
use crate::raft::node::Input;
use crate::raft::types::{NodeId, Time};

pub(super) const CHECK_EVERY: Duration = Duration::from_secs(5);
/// The time that the transport has to reconnect before the first check.
const RECONNECT_TIME: Duration = Duration::from_secs(1);
/// The least time between two requests for a new connection. The process that answers may be the
/// right one, on a disk that is about to be admitted.
const REDIAL_EVERY: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Connections {
    rows: BTreeMap<NodeId, Row>,
    /// The transport reports its connections. If not, nothing is known of them, or checked.
    pub(super) is_reported: bool,
}

#[derive(Debug, Default)]
struct Row {
    is_open: bool,
    /// The intended peer has answered a call.
    is_verified: bool,
    /// Since when the peer cannot be reached, and the latest reason.
    fault: Option<(Time, PeerCause)>,
    check_at: Option<Time>,
    next_redial_at: Time,
}

impl Connections {
    pub(super) fn record_event(&mut self, now: Time, input: &Input) {
        let (Input::PeerConnected(peer) | Input::PeerClosed(peer) | Input::PeerLost { peer, .. }) =
            input
        else {
            return;
        };
        self.is_reported = true;

        let row = self.rows.entry(peer.clone()).or_default();
        row.is_open = matches!(input, Input::PeerConnected(_));
        match input {
            // A wrong address accepts every connection, so only a check ends that fault.
            Input::PeerConnected(_) => drop(row.fault.take_if(|(_, cause)| !is_stranger(cause))),
            Input::PeerLost { refused: true, .. } => row.fail(now, PeerCause::Refused),
            Input::PeerLost { .. } => row.fail(now, PeerCause::Closed),
            _ if row.fault.is_none() => row.check_at = Some(now + RECONNECT_TIME),
            _ => {}
        }
    }

    /// Returns whether to check `peer` now, and notes that. `has_answered`: it has answered a call.
    pub(super) fn take_check(&mut self, now: Time, peer: &NodeId, has_answered: bool) -> bool {
        if !self.is_reported {
            return false;
        }

        let row = self.rows.entry(peer.clone()).or_default();
        let is_sound = row.is_open && row.fault.is_none() && (row.is_verified || has_answered);
        if is_sound || now < *row.check_at.get_or_insert(now + CHECK_EVERY) {
            return false;
        }
        row.check_at = Some(now + CHECK_EVERY);
        true
    }

    /// Returns whether to ask for a new connection to `peer` now, and notes that.
    pub(super) fn take_redial(&mut self, now: Time, peer: &NodeId) -> bool {
        let Some(row) = self.rows.get_mut(peer) else { return false };
        let is_due = now >= row.next_redial_at;
        if is_due {
            row.next_redial_at = now + REDIAL_EVERY;
        }
        is_due
    }

    /// Records the outcome of a check, or of another call.
    pub(super) fn record_call(&mut self, now: Time, peer: &NodeId, outcome: PeerCause) {
        if self.is_reported && outcome != PeerCause::Answers && !self.rows.contains_key(peer) {
            self.rows.insert(peer.clone(), Row::default());
        }
        let Some(row) = self.rows.get_mut(peer) else { return };

        match outcome {
            PeerCause::Answers | PeerCause::NoSuchGroup => {
                row.is_verified = true;
                row.fault = None;
            }
            PeerCause::Untried => {}
            // A peer that is slow or stopping has not lost its connection.
            cause if row.is_open && !is_stranger(&cause) => {}
            cause => row.fail(now, cause),
        }
    }

    /// Ends the fault of an open connection to the leader, which is never checked: it takes a probe
    /// from a member on standby as a sign of a broken link.
    pub(super) fn trust(&mut self, leader: &NodeId) {
        if let Some(row) = self.rows.get_mut(leader).filter(|row| row.is_open) {
            row.fault = None;
        }
    }

    pub(super) fn forget(&mut self, peer: &NodeId) {
        self.rows.remove(peer);
    }

    /// Returns `None` if the transport has not reported on that peer, or is about to reconnect.
    pub(super) fn state(&self, peer: &NodeId) -> Option<Connection> {
        let row = self.rows.get(peer)?;
        match &row.fault {
            Some((_, cause)) => Some(Connection::Lost(cause.clone())),
            None => row.is_open.then_some(Connection::Open),
        }
    }

    /// Returns why `peer` cannot be reached, if that has `lasted` so long.
    pub(super) fn fault(&self, now: Time, peer: &NodeId, lasted: Duration) -> Option<&PeerCause> {
        let (since, cause) = self.rows.get(peer)?.fault.as_ref()?;
        (now.since(*since) >= lasted).then_some(cause)
    }
}

impl Row {
    fn fail(&mut self, now: Time, cause: PeerCause) {
        let since = self.fault.as_ref().map_or(now, |(since, _)| *since);
        self.fault = Some((since, cause));
    }
}

/// Whether something other than the intended peer answers at its address.
fn is_stranger(cause: &PeerCause) -> bool {
    matches!(cause, PeerCause::AnsweredBy(_) | PeerCause::OtherCluster { .. })
}
