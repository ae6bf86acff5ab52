//! What a leader's application wants others to know, such as its address: it goes with the heartbeats
//! to each member until that has it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::message::{Reply, Request, RequestBody, RequestId, RequestKind};
use crate::node::{Input, Node};
use crate::types::{NodeId, StartId, Term};

#[derive(Debug, Default)]
pub(crate) struct Advertisement {
    own: Option<Arc<str>>,
    /// What the leader of this term says.
    heard: Option<Announcement>,
    /// The term that `deliveries` is for.
    term: Term,
    deliveries: BTreeMap<NodeId, Told>,
}

/// A value that another node advertised as leader.
#[derive(Debug)]
pub(crate) struct Announcement {
    from: NodeId,
    term: Term,
    text: Arc<str>,
}

#[derive(Debug, Default)]
struct Told {
    /// The first request that carried it.
    since: Option<RequestId>,
    /// The start of the member that has it.
    knows: Option<StartId>,
}

impl Advertisement {
    pub(crate) fn new(own: Option<Arc<str>>) -> Advertisement {
        Advertisement { own, ..Advertisement::default() }
    }

    /// Adds it to a heartbeat, if the receiver may lack it.
    pub(crate) fn attach(&mut self, request: &mut Request) {
        let RequestBody::AppendEntries { advertised, .. } = &mut request.body else { return };
        let Some(own) = &self.own else { return };
        if self.term != request.term {
            (self.term, self.deliveries) = (request.term, BTreeMap::new());
        }
        if !self.deliveries.contains_key(&request.to) {
            self.deliveries.insert(request.to.clone(), Told::default());
        }
        let Some(told) = self.deliveries.get_mut(&request.to) else { return };
        if told.knows.is_none() {
            told.since.get_or_insert(request.id);
            *advertised = Some(own.clone());
        }
    }

    /// What another leader says in that input. Before a step, which takes the input.
    pub(crate) fn said(input: &Input) -> Option<Announcement> {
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

    /// After the step: it counts if its sender is the leader.
    pub(crate) fn hear(&mut self, node: &Node, said: Option<Announcement>) {
        if let Some(said) = said
            && (node.leader(), node.term()) == (Some(&said.from), said.term)
        {
            self.heard = Some(said);
        }
    }

    /// Notes whether the answering member has it. One that started anew has lost it.
    pub(crate) fn record_reply(&mut self, reply: &Reply) {
        if self.own.is_none() || reply.kind != RequestKind::AppendEntries {
            return;
        }
        let start = reply.from.start_id;
        match self.deliveries.get_mut(&reply.from.node) {
            Some(told) if told.knows == Some(start) => {}
            Some(told) if told.knows.is_some() => *told = Told::default(),
            Some(told) if reply.verdict.is_granted() => {
                let carried = told.since.is_some_and(|since| reply.id >= since);
                told.knows = carried.then_some(start);
            }
            _ => {}
        }
    }

    /// What the present leader says.
    pub(crate) fn of_leader(&self, node: &Node) -> Option<&Arc<str>> {
        let leader = node.leader()?;
        if *leader == node.config().node {
            return self.own.as_ref();
        }
        let heard = self.heard.as_ref()?;
        ((&heard.from, heard.term) == (leader, node.term())).then_some(&heard.text)
    }
}
