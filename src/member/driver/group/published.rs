//! What a group has shown of its core. Only the execution of a step's output changes it.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;

use crate::member::driver::monitor::view::{self, Cause, EventSender, View};
use crate::member::driver::policy::advertisement::Advertisement;
#[cfg(feature = "jobs")]
use crate::member::driver::policy::advertisement::Redirect;
use crate::raft::event::{Change, ChangeOutcome, Event, EventKind};
use crate::raft::node::Node;
use crate::raft::record::{Member, RecordId};
use crate::raft::types::NodeId;

/// The channels through which the elector watches a group, and the records that they show.
#[derive(Debug)]
pub(crate) struct Published {
    pub(crate) view: watch::Sender<View>,
    #[cfg(feature = "jobs")]
    pub(crate) redirect: watch::Sender<Redirect>,
    pub(crate) events: Arc<EventSender>,
    pub(crate) proclaimed: watch::Sender<Option<Bytes>>,
    pub(crate) members: watch::Sender<Vec<Member>>,
    pub(crate) committed: Option<RecordId>,
    /// The record whose members the inbox knows.
    pub(crate) in_inbox: Option<RecordId>,
    /// The members of the latest record.
    listed: Vec<NodeId>,
}

impl Published {
    pub(super) fn new(node: &Node) -> Published {
        let listed = match &node.hard_state().record {
            Some(record) => record.members.iter().map(|member| member.node.clone()).collect(),
            None => node.config().members.clone(),
        };

        Published {
            view: watch::Sender::new(view::of(node, Cause::Started)),
            #[cfg(feature = "jobs")]
            redirect: watch::Sender::default(),
            events: Arc::default(),
            proclaimed: watch::Sender::new(None),
            members: watch::Sender::new(Vec::new()),
            committed: None,
            in_inbox: None,
            listed,
        }
    }

    /// Publishes the view, and the committed value and members.
    pub(super) fn update(&mut self, node: &Node, events: &[Event], advertisement: &Advertisement) {
        view::publish(node, events, advertisement.of_leader(node), &self.view);
        #[cfg(feature = "jobs")]
        self.redirect.send_if_modified(|known| {
            let redirect = advertisement.redirect(node);
            std::mem::replace(known, redirect) != *known
        });

        let committed = node.committed();
        if committed.map(|record| record.id) == self.committed {
            return;
        }
        self.committed = committed.map(|record| record.id);
        self.proclaimed.send_replace(committed.map(|record| record.proclaimed.clone()));

        let members = committed.map(|record| record.members.clone()).unwrap_or_default();
        self.members.send_if_modified(|known| {
            let changed = *known != members;
            *known = members;
            changed
        });
    }

    pub(crate) fn send_events(&self, events: &[Event]) {
        if !events.is_empty()
            && let Some(sender) = self.events.get().filter(|to| to.receiver_count() > 0)
        {
            for event in events {
                let _ = sender.send(Arc::new(event.clone()));
            }
        }
    }

    /// Returns the nodes that were removed, or whose addition failed.
    pub(crate) fn departed(&mut self, events: &[Event]) -> Vec<NodeId> {
        let mut departed = Vec::new();
        for event in events {
            match &event.kind {
                EventKind::MembersChanged { voters, non_voters, .. } => {
                    let listed: Vec<NodeId> = voters.iter().chain(non_voters).cloned().collect();
                    let before = std::mem::replace(&mut self.listed, listed);
                    departed.extend(before.into_iter().filter(|node| !self.listed.contains(node)));
                }
                EventKind::ChangeEnded { change: Change::Add, node, outcome }
                    if *outcome != ChangeOutcome::Completed =>
                {
                    departed.push(node.clone());
                }
                _ => {}
            }
        }
        departed
    }
}
