//! Delays vote requests while this voter's reconnect to its leader is in progress.
//!
//! All followers lose their connections to a dead leader at once, and the first whose reconnect is
//! refused campaigns (rule E2). A voter that is still reconnecting would reply that the leader is
//! alive, and the election would have to start again. Replying later is always safe.
//!
//! Rule E2 (src/properties.md) lets a voter vote before its lease grant expires, once its own
//! reconnect has failed. The loop in driver/run.rs calls `release` at the `deadline` and after each
//! change of a connection, and handles the requests as if they had just arrived.

use crate::net::transport::InboundRequest;
use crate::raft::event::Ballot;
use crate::raft::message::Request;
use crate::raft::node::{Input, Node};
use crate::raft::types::{NodeId, Time};

#[derive(Debug, Default)]
pub(crate) struct Reconnect {
    /// The peer and the start time of the reconnect in progress.
    to: Option<(NodeId, Time)>,
    /// Delayed requests and their deadlines. Bounded: they still count against the inbox's limit.
    held: Vec<(InboundRequest, Time)>,
}

impl Reconnect {
    /// A reconnect begins with `PeerClosed`, and ends with `PeerConnected` or `PeerLost`.
    pub(crate) fn record_input(&mut self, now: Time, input: &Input) {
        match input {
            Input::PeerClosed(peer) => self.to = Some((peer.clone(), now)),
            Input::PeerConnected(peer) | Input::PeerLost { peer, .. } => {
                self.to.take_if(|(to, _)| to == peer);
            }
            _ => {}
        }
    }

    /// Returns the end of the delay, if `request` asks for a vote or pre-vote during a reconnect to
    /// the leader. The limit is one succession slot (the gap between two followers' campaigns):
    /// after a refusal, the next follower would campaign that much later anyway.
    pub(crate) fn holds_until(&self, node: &Node, request: &Request) -> Option<Time> {
        let (to, since) = self.to.as_ref()?;
        let must_hold = node.leader() == Some(to) && Ballot::of(request.body.kind()).is_some();
        if must_hold { Some(*since + node.timing().succession_slot) } else { None }
    }

    pub(crate) fn hold(&mut self, request: InboundRequest, until: Time) {
        self.held.push((request, until));
    }

    pub(crate) fn deadline(&self) -> Time {
        self.held.first().map_or(Time::NEVER, |(_, until)| *until)
    }

    /// Returns all delayed requests, in order of arrival.
    pub(crate) fn release(&mut self) -> impl Iterator<Item = InboundRequest> + use<> {
        std::mem::take(&mut self.held).into_iter().map(|(request, _)| request)
    }
}
