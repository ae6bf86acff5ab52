//! Spreads the leader's advertised value, such as its URL, on heartbeats until each member has it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::raft::message::{Reply, Request, RequestBody, RequestId, RequestKind};
use crate::raft::node::{Input, Node};
use crate::raft::types::{NodeId, StartId, Term};

#[derive(Debug, Default)]
pub(crate) struct Advertisement {
    /// The value that this node advertises while it leads.
    own: Option<Arc<str>>,
    /// The value last received from a leader.
    received: Option<Announcement>,
    /// The term that `deliveries` is for.
    term: Term,
    deliveries: BTreeMap<NodeId, DeliveryState>,
}

/// A value that another node advertised as leader.
#[derive(Debug)]
pub(crate) struct Announcement {
    from: NodeId,
    term: Term,
    text: Arc<str>,
}

#[derive(Debug, Default)]
struct DeliveryState {
    /// The first request that carried the value.
    first_request: Option<RequestId>,
    /// The run of the member's process that has acknowledged the value. A restart changes it.
    confirmed_by: Option<StartId>,
}

/// Where a member that does not admit a request should send it.
#[cfg(feature = "jobs")]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Redirect {
    /// No other member is known to lead, or its process appears to be gone.
    #[default]
    Nowhere,
    To(Arc<str>),
    /// The leader has advertised no value.
    NotAdvertised,
    /// The leader advertises the same value as this member.
    OwnAddress,
}

impl Advertisement {
    pub(crate) fn new(own: Option<Arc<str>>) -> Advertisement {
        Advertisement { own, ..Advertisement::default() }
    }

    /// Adds the value to an `AppendEntries`, if the receiver may lack it.
    pub(crate) fn attach(&mut self, request: &mut Request) {
        let RequestBody::AppendEntries { advertised, .. } = &mut request.body else { return };
        let Some(own) = &self.own else { return };

        if self.term != request.term {
            self.term = request.term;
            self.deliveries = BTreeMap::new();
        }
        let delivery = self.deliveries.entry(request.to.clone()).or_default();
        if delivery.confirmed_by.is_none() {
            delivery.first_request.get_or_insert(request.id);
            *advertised = Some(own.clone());
        }
    }

    /// Returns the value that `input` advertises. Call before the step, which consumes the input.
    pub(crate) fn announced_in(input: &Input) -> Option<Announcement> {
        let Input::Request { request, .. } = input else { return None };
        let RequestBody::AppendEntries { advertised: Some(text), .. } = &request.body else {
            return None;
        };
        Some(Announcement {
            from: request.from.node.clone(),
            term: request.term,
            text: text.clone(),
        })
    }

    /// Keeps the value if its sender is the leader after the step.
    pub(crate) fn accept(&mut self, node: &Node, announcement: Option<Announcement>) {
        if let Some(announcement) = announcement
            && (node.leader(), node.term()) == (Some(&announcement.from), announcement.term)
        {
            self.received = Some(announcement);
        }
    }

    /// Records whether the sender has the value. A restarted member has lost it.
    pub(crate) fn record_reply(&mut self, reply: &Reply) {
        if self.own.is_none() || reply.kind != RequestKind::AppendEntries {
            return;
        }

        let start = reply.from.start_id;
        let Some(delivery) = self.deliveries.get_mut(&reply.from.node) else { return };
        match delivery.confirmed_by {
            Some(confirmed_by) if confirmed_by != start => *delivery = DeliveryState::default(),
            None if reply.verdict.is_granted() => {
                // Request ids rise, and every request since the first has carried the value.
                let carried = delivery.first_request.is_some_and(|first| reply.id >= first);
                delivery.confirmed_by = carried.then_some(start);
            }
            _ => {}
        }
    }

    #[cfg(feature = "jobs")]
    pub(crate) fn redirect(&self, node: &Node) -> Redirect {
        let follows = node.leader().is_some_and(|leader| *leader != node.config().node);
        if !follows || node.suspects_leader() {
            return Redirect::Nowhere;
        }

        match self.of_leader(node) {
            None => Redirect::NotAdvertised,
            address if address == self.own.as_ref() => Redirect::OwnAddress,
            Some(address) => Redirect::To(address.clone()),
        }
    }

    /// The value that the current leader advertises, if this node has it.
    pub(crate) fn of_leader(&self, node: &Node) -> Option<&Arc<str>> {
        let leader = node.leader()?;
        if *leader == node.config().node {
            return self.own.as_ref();
        }
        let received = self.received.as_ref()?;
        ((&received.from, received.term) == (leader, node.term())).then_some(&received.text)
    }
}
