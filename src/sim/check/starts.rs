//! Checks that each start and each fencing token is unique (D1, F1), that a new disk outwaits the
//! leases that the lost one granted (D2), and the age of leader hints (V6). Ids refer to
//! `src/properties.md`. A *leader hint* in a vote reply says how long ago a leader was heard.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{CheckResult, OutgoingReply, Step, hold};
use crate::raft::event::Role;
use crate::raft::message::{ReplyBody, RequestBody};
use crate::raft::node::Input;
use crate::raft::record::HardState;
use crate::raft::types::{DiskId, Incarnation, NodeId, Term, Time};

#[derive(Debug)]
pub(crate) struct Starts {
    incarnations: BTreeMap<(NodeId, DiskId), Incarnation>,
    tokens: BTreeSet<Term>,
    /// For each process, the last direct contact with each leader, by the process itself or by the
    /// source of a hint. Times are on the process's clock.
    contacts: Vec<BTreeMap<(NodeId, Term), Time>>,
}

impl Starts {
    pub(crate) fn new(nodes: usize) -> Starts {
        let contacts = vec![BTreeMap::new(); nodes];
        Starts { incarnations: BTreeMap::new(), tokens: BTreeSet::new(), contacts }
    }

    /// Forgets the incarnation of a disk that was restored from a backup.
    pub(crate) fn forget(&mut self, name: &NodeId, disk: DiskId) {
        self.incarnations.insert((name.clone(), disk), Incarnation(0));
    }

    /// D1: each start has a higher incarnation. D2: a new disk waits at least `least`, the longest
    /// lease grant that the lost one may have given.
    pub(crate) fn started(
        &mut self,
        at: usize,
        name: &NodeId,
        state: &HardState,
        least: Duration,
    ) -> CheckResult {
        self.contacts[at].clear();
        // A disk is new if it has no earlier start and no record. `promise_max` is the time for
        // which the node refuses votes after its start.
        let started = self.incarnations.insert((name.clone(), state.disk), state.incarnation);
        hold!(
            started.is_none_or(|before| before < state.incarnation),
            "D1",
            "{name} starts with incarnation {}, which is not above the earlier {started:?}",
            state.incarnation
        );
        hold!(
            started.is_some() || state.record.is_some() || state.promise_max >= least,
            "D2",
            "the new disk of {name} waits {:?}, but an earlier lease grant may last {least:?}",
            state.promise_max
        );
        Ok(())
    }

    /// F1: no two leaderships share a fencing token. Also records contacts with leaders.
    pub(crate) fn step(&mut self, step: &Step<'_>) -> CheckResult {
        if step.entered(Role::Leader) {
            let term = step.node.term();
            hold!(self.tokens.insert(term), "F1", "two leaderships share the fence {term}");
        }
        match step.input {
            Input::Reply(reply) => {
                if let ReplyBody::Vote { leader_hint: Some(hint), .. } = &reply.body {
                    self.record_contact(
                        step.host,
                        hint.leader.clone(),
                        hint.term,
                        step.now.before(hint.age),
                    );
                }
            }
            Input::Request { request, .. }
                if matches!(request.body, RequestBody::AppendEntries { .. }) =>
            {
                let (leader, term) = (&request.from.node, step.node.term());
                if step.node.leader() == Some(leader) && request.term == term {
                    self.record_contact(step.host, leader.clone(), term, step.now);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn record_contact(&mut self, at: usize, leader: NodeId, term: Term, when: Time) {
        let known = self.contacts[at].entry((leader, term)).or_default();
        *known = when.max(*known);
    }

    /// V6: the age of a leader hint counts from the last direct contact, even if it is relayed.
    pub(crate) fn on_reply_sent(&self, at: usize, outgoing: &OutgoingReply<'_>) -> CheckResult {
        let ReplyBody::Vote { leader_hint: Some(hint), .. } = &outgoing.reply.body else {
            return Ok(());
        };
        if hint.leader == *outgoing.name {
            return Ok(());
        }
        let known =
            self.contacts[at].get(&(hint.leader.clone(), hint.term)).copied().unwrap_or_default();
        let claimed = outgoing.now.before(hint.age);
        hold!(
            claimed <= known,
            "V6",
            "its leader hint dates contact with {} to {claimed}, but the last was at {known}",
            hint.leader
        );
        Ok(())
    }
}
