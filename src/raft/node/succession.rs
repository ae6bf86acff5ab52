//! Whether a node may campaign, and the delays that keep campaigns apart. Each role applies them.
//!
//! Each heartbeat gives every member a rank. When the leader is gone, rank 0 campaigns at once and
//! each further rank one slot later, so that votes seldom split. Without a rank the slot is random.
//! Rank, priority and unwillingness delay a campaign but never forbid one.
//!
//! For example, `a` is lost, and has given `b` rank 0 and `c` rank 1. If both campaigned at once,
//! each would vote for itself, and neither would win. With ranks, `b`'s request normally reaches
//! `c` before `c`'s slot begins. If `b` does not campaign, `c` does so one slot later.
//!
//! A new cluster has no ranks yet. If its members run several groups, each has a place in every
//! group's order of first campaigns. That order rotates from group to group, to spread the leaders
//! (`member/driver/policy/spread.rs`).
//!
//! # The rules of a campaign
//!
//! These rules decide how soon an election ends, and in how many terms. Safety depends on none of
//! them. Each is a comment beside its code, with its reason and its *story*: a script in
//! `tests/stories/` that fails without the rule. Where a script cannot show a rule, the comment
//! names a Rust test. A new rule needs such a comment and such a story.
//!
//! | rules for | are in |
//! |---|---|
//! | starting a campaign, and holding back | this file, `follower`, `receive`, `role`, `vote` |
//! | a retry after a refusal | `campaign`, `pre_candidate` |
//! | a split vote | `candidate`, `split_vote` |
//! | slow disks | `candidate`, `slow_vote` |
//! | distant members | `leader/distance`, `timing`, and each use of `known_distance` |
//!
//! Two rules for a former leader are in `node.rs`:
//! - It campaigns at once after a failed handover, and after failed work that no other member can
//!   run. Otherwise a member without work may win, only to hand back. Story:
//!   `campaign_failed_handover`. Test: `tests/integration/tests/testing/lifecycle.rs`.
//! - If it could not commit, it waits twice the longest election timeout. With the newest record,
//!   it would win again. Test: `tests/elector/stalled_commits.rs`.
//!
//! Three more rules are in the driver, so a bare `Node` lacks them. "When a member campaigns" in
//! `docs/internals/protocol.md` lists those.

use std::time::Duration;

use super::common::Common;
use crate::raft::config::Timing;
use crate::raft::event::CampaignTiming;
use crate::raft::event::{Role, Trigger};
use crate::raft::message::{Identity, Reason, Willingness};
use crate::raft::types::{Term, Time};

/// The time and trigger of a leaderless follower's next campaign.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wait {
    pub(super) trigger: Trigger,
    pub(super) until: Time,
}

impl Wait {
    pub(super) fn until(trigger: Trigger, until: Time) -> Wait {
        Wait { trigger, until }
    }

    /// Waits without a deadline, until a leader makes contact.
    pub(super) fn for_leader(trigger: Trigger) -> Wait {
        Wait { trigger, until: Time::NEVER }
    }
}

impl Common {
    pub(super) fn campaign_timing(&self) -> CampaignTiming {
        // While a rolling restart changes the timing, a member follows that of its leader.
        let is_own = self.timing.election_timeout_min == self.config.timing.election_timeout_min;
        CampaignTiming {
            heartbeat: self.timing.heartbeat,
            timeout_min: self.timing.election_timeout_min,
            timeout_max: self.timing.election_timeout_max,
            tolerance: self.config.timing.tolerance.filter(|_| is_own),
            waited: self.history.waited,
        }
    }

    /// Whether this node is eligible to campaign (etcd: `promotable`). Temporary delays, such as a
    /// quarantine or an [`obstacle`](Common::obstacle), are not considered.
    pub(super) fn is_promotable(&self) -> bool {
        let record = self.hard.record.as_ref();
        let is_voter =
            record.is_some_and(|record| record.has_voter(&self.config.node, self.identity.disk));
        is_voter && !self.is_amnesiac() && !self.storage.has_failed() && !self.stopping
    }

    pub(super) fn can_campaign(&self) -> bool {
        self.is_promotable() && self.obstacle().is_none() && self.hard.term.next().is_some()
    }

    /// Whether this node wants to lead, or the strongest reason why it does not.
    pub(super) fn willingness(&self) -> Willingness {
        if self.storage.is_stalled() {
            return Willingness::StorageStalled;
        }

        let is_quarantined = self.promises.quarantine_until() > self.now;
        // `working` is the term of the work that runs here, which may outlive its leadership.
        // `wants_to_lead` is the willingness that the driver last set.
        match (self.working, self.wants_to_lead) {
            (Some(term), _) if !self.leads(term) => Willingness::WorkRunning,
            (_, standby @ (Willingness::Drained | Willingness::Witness)) => standby,
            _ if self.stopping && self.role != Role::Leader => Willingness::Idle,
            _ if is_quarantined && self.role != Role::Leader => Willingness::Quarantined,
            (_, wanted) => wanted,
        }
    }

    /// A temporary reason not to campaign: earlier work still runs, so that a leader could start
    /// none, or the disk is stalled, so that the node could not persist its own vote.
    ///
    /// A slow vote that is still being written counts as a stalled disk. Stories:
    /// `campaign_stalled_disk`, `campaign_slow_voter_waits`. Test:
    /// `tests/protocol/rules/contention.rs`.
    pub(super) fn obstacle(&self) -> Option<Reason> {
        match self.willingness() {
            Willingness::WorkRunning => Some(Reason::WorkRunning),
            Willingness::StorageStalled => Some(Reason::StorageStalled),
            _ if self.is_writing_slow_vote() => Some(Reason::StorageStalled),
            _ => None,
        }
    }

    pub(super) fn is_leaderless(&self) -> bool {
        self.role == Role::Follower && self.leader.is_none()
    }

    pub(super) fn leads(&self, term: Term) -> bool {
        self.role == Role::Leader && self.hard.term == term
    }
}

impl Common {
    /// Paper §5.2: a fresh random election timeout for each wait. It also outlasts the restart
    /// quarantine (E3).
    ///
    /// Without ranks, only chance keeps the campaigns apart. Story: `campaign_random_timeout`.
    pub(super) fn election_timeout(&mut self, trigger: Trigger) -> Wait {
        let mut timeout = self.draw_election_timeout();
        // The range of that draw is too narrow to keep distant members apart.
        // Story: `campaign_distant_timeouts`.
        if !self.known_distance().is_zero() {
            timeout += self.timing.succession_slot * self.place_by_name();
        }
        Wait { trigger, until: (self.now + timeout).max(self.after_quarantine()) }
    }

    pub(super) fn draw_election_timeout(&mut self) -> Duration {
        self.draw(self.timing.election_timeout_min, self.timing.election_timeout_max)
    }

    /// Schedules the first campaign of a newly admitted disk. A new cluster has no ranks yet, so
    /// its members campaign in the order of their names, a slot apart.
    ///
    /// Story: `rule_first_start`.
    pub(super) fn first_campaign(&mut self) -> Wait {
        // `votes_above` is the term in which the disk was admitted: 0 at the bootstrap.
        let is_new_cluster = self.storage.durable.votes_above == Some(Term(0));
        if is_new_cluster && let Some(place) = self.first_place {
            return self.first_campaign_in_place(place);
        }
        if !is_new_cluster || self.config.volatile {
            return self.election_timeout(Trigger::Startup);
        }

        let slots = self.place_by_name() + 1;
        Wait::until(Trigger::Startup, self.now + self.timing.succession_slot * slots)
    }

    /// This node's position in the record, from 0.
    fn place_by_name(&self) -> u32 {
        let place = self.members().iter().position(|member| member.node == self.config.node);
        u32::try_from(place.unwrap_or(0)).unwrap_or(0)
    }

    /// Schedules the first campaign of one of several groups, whose orders differ.
    ///
    /// The leaders then spread without a restart of any work. Test:
    /// `tests/elector/spread/first_start.rs`.
    fn first_campaign_in_place(&self, place: usize) -> Wait {
        // A volatile node cannot tell a first start from a restart, so it has a quarantine.
        let earliest = self.now.max(self.promises.quarantine_until());

        // Members become ready more than a slot apart, and the first to be ready would win every
        // group. So all places but 0 wait an extra round timeout.
        let head_start = if place == 0 { Duration::ZERO } else { self.timing.round_timeout() };
        let slots = u32::try_from(place + 1).unwrap_or(u32::MAX);
        Wait::until(Trigger::Startup, earliest + head_start + self.timing.succession_slot * slots)
    }

    /// Moves this node behind all regular places, once, if the user has given `other` a higher
    /// priority. To spread the groups, `start_groups` (`member/elector/builder/start.rs`) adds up to
    /// `count - 1` to each priority, so only a difference of `count` or more shows that.
    pub(super) fn defer_first_campaign_to(&mut self, other: &Identity) {
        let count = self.config.members.len();
        if let Some(place) = &mut self.first_place
            && *place < count
            && usize::from(other.priority) >= usize::from(self.config.priority) + count
        {
            *place += count;
        }
    }

    /// When to campaign if the leader is known to be gone, without an election timeout: in the slot
    /// of this node's rank, or without a rank after a random delay of at most `within`.
    pub(super) fn next_campaign_time(&mut self, within: Duration) -> Time {
        let delay = match self.rank() {
            Some(rank) => self.timing.succession_slot * u32::from(rank),
            None => self.draw(Duration::ZERO, within),
        };
        (self.now + delay).max(self.after_quarantine())
    }

    /// A random slot after the quarantine, so that nodes that restart together do not collide.
    ///
    /// No campaign starts within the quarantine, because the node would refuse its own vote.
    /// Stories: `campaign_quarantine`, `campaign_restart_together`.
    fn after_quarantine(&mut self) -> Time {
        let until = self.promises.quarantine_until();
        if until <= self.now {
            return Time::ZERO;
        }
        until + self.random_slot()
    }

    /// The delay that lets nodes of a better rank campaign first.
    pub(super) fn succession_delay(&mut self) -> Duration {
        match self.rank() {
            Some(rank) => self.timing.succession_slot * u32::from(rank),
            None => self.random_slot(),
        }
    }

    /// A random delay of up to one slot per voter.
    pub(super) fn random_slot(&mut self) -> Duration {
        self.draw(Duration::ZERO, self.all_slots())
    }

    /// The extra delay of an unwilling node, which lets willing ones campaign first: a round
    /// timeout for the first attempt, and one slot per voter for later ones. Distance adds at most
    /// two round trips, since this node may be the only one that can win.
    ///
    /// A willing winner needs no handover. Stories: `campaign_unwilling`,
    /// `campaign_unwilling_retry`, `scenario_60_only_a_distant_witness_can_win`.
    pub(super) fn unwilling_delay(&self) -> Duration {
        if self.wants_to_lead.is_willing() {
            return Duration::ZERO;
        }

        let voters = u32::try_from(self.voters()).unwrap_or(u32::MAX);
        let delay = |timing: &Timing| match self.history.attempts {
            0 => timing.round_timeout(),
            _ => timing.succession_slot * voters,
        };
        delay(&self.timing).min(delay(&self.config.timing) + self.known_distance() * 2)
    }

    pub(super) fn all_slots(&self) -> Duration {
        self.timing.succession_slot * u32::try_from(self.voters()).unwrap_or(u32::MAX)
    }

    /// Whether this node is the first successor, or was a candidate of this term and has not
    /// yielded to a rival.
    pub(super) fn has_first_turn(&self) -> bool {
        let was_candidate = self.hard.voted_for.as_ref() == Some(&self.config.node);
        self.rank() == Some(0) || (was_candidate && self.yielded_for().is_none())
    }

    /// This node's rank. It is valid only in the term of the leader that assigned it.
    ///
    /// A later leader may have given other ranks. Story: `campaign_rank_expires`.
    fn rank(&self) -> Option<u8> {
        let lost = self.history.lost.as_ref()?;
        if lost.term == self.hard.term { self.history.rank } else { None }
    }
}
