//! A voter that is about to learn whether its leader is dead lets a candidate wait for that.
//!
//! All followers lose their connections to a dead leader at one moment, and the first whose reconnect
//! is refused asks the others (E2). One whose own reconnect is still under way would answer that the
//! leader lives, and the election would begin again. To answer later is always safe.

use crate::event::Ballot;
use crate::message::Request;
use crate::node::{Input, Node};
use crate::transport::InboundRequest;
use crate::types::{NodeId, Time};

/// The newest reconnect, and who waits for its outcome.
#[derive(Debug, Default)]
pub(crate) struct Reconnect {
    /// To whom and since when, while it is under way.
    to: Option<(NodeId, Time)>,
    /// Each still has its place in the lane of members, which bounds them.
    held: Vec<(InboundRequest, Time)>,
}

impl Reconnect {
    /// A connection was made or lost.
    pub(crate) fn record_input(&mut self, now: Time, input: &Input) {
        match input {
            Input::PeerClosed(peer) => self.to = Some((peer.clone(), now)),
            Input::PeerConnected(peer) | Input::PeerLost { peer, .. } => {
                self.to.take_if(|(to, _)| to == peer);
            }
            _ => {}
        }
    }

    /// Until when a request to that node waits, if the outcome decides it: for one succession slot,
    /// which is what a refusal costs.
    pub(crate) fn holds_until(&self, node: &Node, request: &Request) -> Option<Time> {
        let (to, since) = self.to.as_ref()?;
        let decides = node.leader() == Some(to) && Ballot::of(request.body.kind()).is_some();
        decides.then(|| *since + node.timing().succession_slot)
    }

    pub(crate) fn hold(&mut self, request: InboundRequest, until: Time) {
        self.held.push((request, until));
    }

    /// When the first request has waited long enough.
    pub(crate) fn deadline(&self) -> Time {
        self.held.first().map_or(Time::NEVER, |(_, until)| *until)
    }

    /// All that wait, in the order in which they came.
    pub(crate) fn release(&mut self) -> impl Iterator<Item = InboundRequest> + use<> {
        std::mem::take(&mut self.held).into_iter().map(|(request, _)| request)
    }
}
