//! Delays a follower's shutdown while the leader's work needs its lease grants. When all members
//! are stopped together, the work can then finish instead of losing its lease.
//!
//! For example, `a`, `b` and `c` are stopped together, and the work on the leader `a` needs 5 s to
//! finish. If `b` and `c` exited at once, nobody would renew `a`'s lease. At the default tolerance,
//! it would lapse within 2.6 s. So a follower that `a` needs for its quorum stays, and keeps
//! answering heartbeats.
//!
//! The follower keeps asking the leader whether it may leave, with a pre-vote that has no record and
//! term 0. That needs no new message type. The reason of the refusal is the answer:
//!
//! | reason | meaning | the follower |
//! |---|---|---|
//! | `WorkRunning` | The quorum needs it, and the work is stopping. | stays, up to its own drain limit |
//! | `LeaderAlive` | The quorum needs it, and the work goes on. | stays until the leader's own signal is overdue |
//! | any other | It is not needed. | leaves |
//!
//! Members that are stopped together get their signals at slightly different times. So
//! `LeaderAlive` is final only in reply to a question sent after `SIGNAL_SPREAD`: the leader is
//! then not stopping, and there is no end of its work to wait for. The leader's side is in
//! node/leader/leaving.rs.

use std::time::Duration;

use super::common::Common;
use crate::raft::message::{Reason, Reply, RequestBody, RequestId, Verdict};
use crate::raft::types::{Term, Time};

/// How much later the leader may get its stop signal: 500 ms, and time to act on it.
const SIGNAL_SPREAD: Duration = Duration::from_millis(600);
/// The wait for a silent leader, unless it is far away. With [`SIGNAL_SPREAD`] it stays below a
/// second.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(200);
/// The bounds of the interval between two questions, which doubles. The first is short because the
/// leader usually needs just one round of heartbeats to decide.
const ASK_INTERVAL_MIN: Duration = Duration::from_millis(5);
const ASK_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// The state of a follower that has been told to stop, and asks its leader whether it may.
#[derive(Debug)]
pub(super) struct Linger {
    /// When a leader that stops together with this node must have begun to stop.
    signal_due_at: Time,
    /// The end of this node's own drain limit.
    limit: Time,
    /// When this node leaves, unless an answer changes that. `None` before the first question.
    leave_at: Option<Time>,
    ask_at: Time,
    ask_interval: Duration,
    /// The first question that was sent after `signal_due_at`.
    deciding_question: Option<RequestId>,
}

impl Common {
    /// When a lingering follower next asks or leaves.
    pub(super) fn linger_deadline(&self, is_follower: bool) -> Time {
        let Some(linger) = &self.linger else { return Time::NEVER };
        let follows = is_follower && self.leader.is_some();
        let is_needed = follows && self.is_member(&self.config.node);
        match linger.leave_at {
            Some(leave_at) if is_needed && self.now < leave_at => leave_at.min(linger.ask_at),
            // A control has come after the shutdown, and no step has acted on it yet.
            None if is_needed && self.stopping => self.now,
            _ => Time::NEVER,
        }
    }

    /// Returns whether this stopping follower must stay for now, and asks its leader if that is due.
    pub(super) fn keep_lingering(&mut self) -> bool {
        // No quorum needs a removed member, and the leader would not answer it.
        if !self.is_member(&self.config.node) {
            return false;
        }

        let Some(linger) = &mut self.linger else { return false };
        let Some(leader) = &self.leader else { return false };

        let timeout = ANSWER_TIMEOUT.max(self.timing.round_trip_max * 2);
        let unanswered_at = linger.signal_due_at.max(self.now) + timeout;
        let leave_at = *linger.leave_at.get_or_insert(unanswered_at.min(linger.limit));
        if self.now >= leave_at {
            return false;
        }

        if self.now >= linger.ask_at {
            linger.schedule_question(self.now, self.next_request);
            self.send(leader.clone(), Term(0), RequestBody::PreVote { last: None });
        }
        true
    }

    /// Handles a pre-vote reply if it is the leader's answer. Returns whether it was.
    pub(super) fn receive_leave_reply(&mut self, reply: &Reply) -> bool {
        let Some(linger) = &mut self.linger else { return false };
        if linger.leave_at.is_none() || self.leader.as_ref() != Some(&reply.from.node) {
            return false;
        }

        let is_deciding = linger.deciding_question.is_some_and(|first| reply.id >= first);
        match reply.verdict {
            Verdict::Refused(Reason::WorkRunning) => linger.leave_at = Some(linger.limit),
            Verdict::Refused(Reason::LeaderAlive) if !is_deciding => {}
            // The question did not get past the leader's inbox.
            Verdict::Refused(Reason::Overloaded) => {}
            _ => linger.leave_at = Some(self.now),
        }
        true
    }
}

impl Linger {
    pub(super) fn new(signalled_at: Time, limit: Time) -> Linger {
        Linger {
            signal_due_at: signalled_at + SIGNAL_SPREAD,
            limit,
            leave_at: None,
            ask_at: Time::ZERO,
            ask_interval: ASK_INTERVAL_MIN,
            deciding_question: None,
        }
    }

    pub(super) fn leave_by(&mut self, limit: Time) {
        self.limit = self.limit.min(limit);
        self.leave_at = self.leave_at.map(|at| at.min(limit));
    }

    /// Schedules the question that follows the one with this id.
    fn schedule_question(&mut self, now: Time, id: RequestId) {
        self.ask_at = now + self.ask_interval;
        self.ask_interval = ASK_INTERVAL_MAX.min(self.ask_interval * 2);

        if now < self.signal_due_at {
            self.ask_at = self.ask_at.min(self.signal_due_at);
        } else {
            self.deciding_question.get_or_insert(id);
        }
    }
}
