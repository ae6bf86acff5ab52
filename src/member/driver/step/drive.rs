//! Serves a group's deadline, starts its work, reports its willingness to lead, and sends probes.

use super::{GroupMut, HasLeft};
use crate::member::driver::group::Group;
use crate::member::driver::peers::{is_member, links, other_members};
use crate::raft::message::{Request, RequestBody, RequestId};
use crate::raft::node::Input;
use crate::raft::types::{NodeId, Time};

/// The request id of every probe. The core never uses it.
const PROBE: RequestId = RequestId(u64::MAX);

impl GroupMut<'_> {
    /// Does everything that is due in this group, and sets its next deadline.
    pub(in crate::member::driver) fn drive_deadline(&mut self) -> Result<(), HasLeft> {
        let now = self.io.clock.now();
        self.group.tick(now, &mut self.io.observers);

        if self.group.shutdown_deadline <= now {
            let group = self.group.id.clone();
            self.io.observers.log(move || {
                tracing::error!(target: "hustings::election", %group, "the work did not end in time: shutting down anyway");
            });
            return Err(HasLeft);
        }

        // A deadline that is served much too late shows that this process was paused.
        // `notice_pause` tells the core.
        let deadline = self.io.deadlines.get(self.group.index);
        if self.group.notice_pause(now, deadline, &mut self.io.out) {
            self.io.has_paused = true;
            self.process_output(now)?;
        }

        // If too many groups campaign at once, every reply comes too late. So a follower without
        // work is queued while many groups await their first reply.
        if self.group.can_wait() && self.io.calls.is_saturated() {
            self.io.deadlines.enqueue(self.group.index);
            return Ok(());
        }

        if self.group.drain_expired(now) {
            self.step(Input::DrainExpired)?;
        }
        // A core without a record must know before the tick whether it may bootstrap.
        self.update_consent(now);
        // Only a step completes a shutdown that has stopped waiting for stuck work.
        if self.group.node_deadline() <= now || self.group.survey.is_some() {
            self.step(Input::Tick)?;
        }

        // Forget old failures of the work before `drive_maintenance` decides on a handover.
        self.group.lifecycle.expire(now);
        self.expire_provisional_drain()?;
        self.drive_maintenance()?;
        self.drive_willingness()?;
        self.drive_work()?;

        // Publishes readiness and conditions.
        self.drive_diagnosis(now);
        self.schedule(now);
        Ok(())
    }

    /// Gives the leadership to the waiting API calls, and tells the core if that starts the work.
    /// If work already runs, a call joins it: all work of a term shares one *guard*, whose drop
    /// reports the end of the work (`work/guard.rs`).
    pub(in crate::member::driver) fn drive_work(&mut self) -> Result<(), HasLeft> {
        let now = self.io.clock.now();
        // A shutdown may have been put off while this node was admitting a disk.
        if self.group.resumes_shutdown(now) {
            self.step(Input::Shutdown)?;
        }

        let starts = self.group.can_start_work(now);
        if !starts && !self.group.can_join_work(now) {
            return Ok(());
        }

        if starts {
            self.step(Input::WorkStarted)?;
        }
        self.group.deliver_guard(now, &self.io.mail);
        self.schedule(now);
        Ok(())
    }

    /// Tells the core if this member's willingness to lead has changed.
    pub(in crate::member::driver) fn drive_willingness(&mut self) -> Result<(), HasLeft> {
        let now = self.io.clock.now();
        match self.group.willingness_input(now) {
            Some(input) => self.step(input),
            None => {
                self.update_lifecycle(now);
                self.schedule(now);
                Ok(())
            }
        }
    }

    /// Probes all known members. The leader takes a non-member's probe as a request to join.
    pub(in crate::member::driver) fn ask_to_join(&mut self) {
        for other in other_members(&self.group.node).cloned().collect::<Vec<_>>() {
            self.probe(&other);
        }
    }

    /// Probes a newly connected member, if this one was added or moved and follows no leader. That
    /// peer may have lost its disk, and with a list that lacks this member it might bootstrap anew.
    pub(in crate::member::driver) fn probe_if_added(&mut self, peer: &NodeId) {
        let node = &self.group.node;
        // `has_own`: this member's address is among those learned from membership changes.
        let is_added = node.config().join_existing || self.io.addresses.has_own();
        let lists_peer =
            node.hard_state().record.as_ref().is_some_and(|record| record.member(peer).is_some());

        if is_added
            && lists_peer
            && is_member(node, &node.config().node)
            && self.group.other_leader().is_none()
        {
            self.probe(peer);
        }
    }

    /// On a follower: checks the connections to the other followers that are in doubt, and updates
    /// its report to the leader. Runs with each reply to a heartbeat, and acts once a second.
    pub(super) fn review_links(&mut self, now: Time) {
        if !self.group.members.take_link_review(now) {
            return;
        }
        let node = &self.group.node;
        let Some(leader) = node.leader() else { return };

        self.io.connections.trust(leader);
        for peer in links::other_followers(node) {
            if self.io.connections.take_check(now, peer, self.group.peers.has_answered(peer))
                && let Some(request) = self.probe_request(peer)
            {
                self.io.calls.check_connection(self.group.index, request, &node.config().timing);
            }
        }

        for peer in self.group.peers.take_disk_probes(now, node) {
            self.probe(&peer);
        }

        let Group { node, peers, members, .. } = &mut *self.group;
        members.set_unreached(links::unreached(now, node, peers, &self.io.connections));
        members.review_quarantine(now, node);
    }

    pub(super) fn probe(&mut self, to: &NodeId) {
        if let Some(request) = self.probe_request(to) {
            self.io.calls.probe(self.group.index, request, self.group.node.timing());
        }
    }

    pub(super) fn probe_request(&self, to: &NodeId) -> Option<Request> {
        let term = self.group.node.term().next()?;
        // This changes no state, and is not part of an election.
        let body = RequestBody::PreVote { last: None };
        let from = self.group.node.identity().clone();
        Some(Request::new(from, to.clone(), PROBE, term, body))
    }
}
