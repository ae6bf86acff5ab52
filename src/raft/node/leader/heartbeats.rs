//! Sends heartbeats: to all followers once per interval, and again to those that do not reply.

use std::sync::Arc;

use super::Leader;
use super::followers::Progress;
use crate::raft::message::RequestBody;
use crate::raft::node::common::Common;
use crate::raft::record::Record;
use crate::raft::types::{NodeId, Time, TraceContext};

/// The number of heartbeats per interval to a follower that does not reply.
const REPEATS: u32 = 4;

impl Leader {
    /// Starts a round of heartbeats. They carry no record, so a dead follower costs little. A
    /// follower that lacks the record shows that in its reply.
    pub(crate) fn send_heartbeats(&mut self, common: &mut Common) {
        // With `TimeoutNow`, this leader has given up its lease for the rest of the term.
        if self.has_handed_over() {
            return;
        }

        self.follow_distance(common);

        let interval = common.timing.heartbeat;
        self.next_heartbeat = common.now + interval;
        if common.config.volatile && self.lease.barrier > common.now {
            // Followers without a disk grant a lease only once former leases end, at the barrier.
            self.next_heartbeat = self.next_heartbeat.min(self.lease.barrier);
        }
        self.repeat_at = common.now + interval / REPEATS;

        // Note the round's first request id and its time, to date the lease grants in the replies.
        self.rounds.begin(common.next_request, common.now, self.promise);
        // A follower that has been silent for an election timeout gets no resends.
        let cutoff = common.now.before(common.timing.election_timeout_max);
        for follower in self.followers.iter_mut() {
            follower.awaited = common.config.repeat_heartbeats && follower.replied_at >= cutoff;
        }

        for follower in self.followers.iter() {
            self.send_heartbeat(common, follower);
        }
    }

    /// Resends unanswered heartbeats, so that a lost one delays renewal by only a quarter of an
    /// interval. For the lease, a resent heartbeat counts as sent at the start of its round.
    fn repeat_heartbeats(&mut self, common: &mut Common) {
        let interval = common.timing.heartbeat;
        self.repeat_at = common.now + interval / REPEATS;

        // A distant follower's reply may be on its way. A needless heartbeat would extend its lease
        // grant but not the lease, and so delay a failover. Its replies come an interval apart.
        let is_near = common.known_distance().is_zero();
        let cutoff = common.now.before(interval + interval / 8);
        let is_overdue = |it: &&Progress| it.awaited && (is_near || it.replied_at < cutoff);

        for follower in self.followers.iter().filter(is_overdue) {
            self.send_heartbeat(common, follower);
        }
    }

    pub(super) fn send_due_heartbeats(&mut self, common: &mut Common) {
        if common.now >= self.next_heartbeat {
            self.send_heartbeats(common);
        } else if common.now >= self.repeat_at && !self.has_handed_over() {
            self.repeat_heartbeats(common);
        }
    }

    /// When the next round is due, or the next resend if a follower's reply is still `awaited`.
    pub(super) fn heartbeat_due(&self) -> Time {
        let awaits = self.followers.iter().any(|follower| follower.awaited);
        if awaits { self.next_heartbeat.min(self.repeat_at) } else { self.next_heartbeat }
    }

    pub(super) fn send_heartbeat(&self, common: &mut Common, to: &Progress) {
        let body = self.append_entries(common, to, None);
        common.send(to.node.clone(), common.hard.term, body);
    }

    /// Sends the newest record in a separate request, which unlike a heartbeat has an event. The
    /// follower's `append` remembers that request while it is unanswered.
    pub(super) fn send_record(&mut self, common: &mut Common, to: &NodeId) {
        let Some(follower) = self.followers.get(to) else { return };
        let body = self.append_entries(common, follower, common.hard.record.clone());
        let id = common.send_announced(to, common.hard.term, body);
        if let Some(follower) = self.followers.get_mut(to) {
            follower.append = Some((id, common.now));
        }
    }

    /// Builds the request. `promise` is the length of the lease grant that it asks for, and `rank`
    /// the number of followers that campaign before this one if the leader is lost. The driver
    /// fills in `election` and `advertised`.
    fn append_entries(
        &self,
        common: &Common,
        to: &Progress,
        record: Option<Arc<Record>>,
    ) -> RequestBody {
        // A follower needs the timing only if it may differ from its configured one.
        let needs_timing = !to.has_same_timing || *common.timing != common.config.timing;
        let timing = if needs_timing { Some(common.timing.clone()) } else { None };

        RequestBody::AppendEntries {
            promise: self.promise,
            record,
            committed: self.committed,
            rank: self.followers.rank_of(to, common.hard.last(), common.now),
            election: TraceContext::NONE,
            advertised: None,
            timing,
        }
    }
}
