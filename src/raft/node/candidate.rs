//! The candidate role: requests votes in a new term (paper §5.2).
//!
//! A vote waits for the voter's disk, so a late vote may come from a slow voter or a dead one. The
//! candidate tells them apart with a probe, which is answered from memory. It stays in its term
//! while the voters that answer can still make a quorum (V1).
//!
//! For example, `b` needs the vote of `c`, whose writes take 2 s. If `b` gave up and started
//! another term, `c` would have to write another vote, which would be late too. But `c` answers the
//! probe that it is still writing, so `b` waits.
//!
//! `Campaign` (`campaign.rs`) sends the requests and keeps each voter's `Answer`. A granted vote
//! has `free_at`, the end of the voter's lease grants to others. From those the winner computes its
//! barrier, before which it leads but is not exclusive.

use std::collections::BTreeSet;
use std::time::Duration;

use super::campaign::{Answer, Campaign};
use super::common::Common;
use super::next::{Next, Victory};
use super::split_vote::Rivals;
use crate::raft::event::{Ballot, Outcome, PersistCause, RoundOutcome};
use crate::raft::message::{
    CallError, Identity, Reason, Reply, ReplyBody, RequestBody, RequestId, Verdict,
};
use crate::raft::quorum::{Tally, within};
use crate::raft::types::{NodeId, Time};

/// The number of probes in each extension of the deadline, so that one lost probe costs no term.
const PROBES_PER_EXTENSION: u32 = 3;

#[derive(Debug)]
pub(super) struct Candidate {
    campaign: Campaign,
    /// The deadline of the candidacy. It is extended while votes are being written.
    until: Time,
    /// An earlier deadline, set when the reachable voters cannot make a quorum.
    give_up_at: Time,
    /// When to repeat the requests whose calls failed.
    ask_again_at: Time,
    /// When to probe the voters whose votes are missing.
    probe_at: Time,
    /// The probes in flight.
    probes: BTreeSet<RequestId>,
    /// The voters that have answered a probe since the deadline was set.
    alive: Vec<NodeId>,
    rivals: Rivals,
    /// When this node knew that it has not won, if it then waited to learn whether a rival has.
    lost_at: Option<Time>,
}

impl Candidate {
    /// Paper §5.2: increments its term and votes for itself.
    pub(super) fn new(mut campaign: Campaign, common: &mut Common) -> Candidate {
        if let Some(term) = common.hard.term.next() {
            common.advance_term(term);
        }
        common.hard.voted_for = Some(common.config.node.clone());
        common.voted_instance = Some(common.instance());

        // E3: work can outlive this process until its lease ends, so a restart must wait that long.
        common.hard.promise_max = common.hard.promise_max.max(common.config.timing.promise_max);
        common.storage.changed(PersistCause::OwnVote);
        common.time_vote();

        // The deadline is random, so that rival candidates do not retry together (§5.2). Its
        // minimum doubles with each attempt, up to an election timeout.
        let min = common.attempt_timeout();
        let is_short = min < common.timing.election_timeout_min;
        let max = if is_short { min * 2 } else { common.timing.election_timeout_max };
        let drawn = common.draw(min, max);

        campaign.votes_requested = common.now;
        Candidate {
            campaign,
            until: common.now + drawn,
            give_up_at: Time::NEVER,
            ask_again_at: Time::NEVER,
            probe_at: common.now + min / 2,
            probes: BTreeSet::new(),
            alive: Vec::new(),
            rivals: Rivals::default(),
            lost_at: None,
        }
    }

    pub(super) fn deadline(&self) -> Time {
        self.until.min(self.give_up_at).min(self.ask_again_at).min(self.probe_at)
    }

    /// Sends the requests, which need not wait for the write of this node's own vote (S3).
    pub(super) fn request_votes(&mut self, common: &mut Common) -> Next {
        self.campaign.start_round(common, Ballot::Vote, common.hard.term);
        Next::Stay
    }

    pub(super) fn receive_reply(&mut self, common: &mut Common, reply: &Reply) -> Next {
        self.campaign.record_reply(common, reply);
        // §5.1: a candidate that discovers a later term becomes a follower in it.
        if reply.term > common.hard.term && !reply.verdict.is_granted() {
            return Next::EnterTerm(reply.term);
        }

        if let ReplyBody::Vote { voted_for: Some(rival), .. } = &reply.body
            && reply.term == common.hard.term
            && *rival != common.config.node
        {
            self.rivals.record(rival, None);
        }
        self.count(common)
    }

    /// Records another candidate of this term, whose request this node has refused.
    pub(super) fn record_rival(&mut self, rival: &Identity) {
        self.rivals.record(&rival.node, Some(rival.priority));
    }

    /// Records a late pre-vote reply, which shows that its sender is reachable.
    pub(super) fn record_reachable(&mut self, node: &NodeId) {
        self.campaign.record_reachable(node);
    }

    pub(super) fn awaits_probe(&self, id: RequestId) -> bool {
        self.probes.contains(&id)
    }

    /// Notes that a voter whose vote is missing is alive, and may ask it again.
    pub(super) fn receive_probe_reply(&mut self, common: &mut Common, reply: &Reply) {
        self.probes.remove(&reply.id);

        let voter = &reply.from.node;
        let is_open = self.campaign.round.answer_of(voter).is_some_and(|answer| answer.is_open());
        if !is_open || self.alive.contains(voter) {
            return;
        }
        self.alive.push(voter.clone());

        // Unless the voter says that it is writing, the request or its reply may have been lost.
        if reply.verdict != Verdict::Refused(Reason::StorageStalled) {
            self.campaign.ask(common, voter, common.hard.term);
        }
    }

    pub(super) fn receive_call_failed(
        &mut self,
        common: &mut Common,
        id: RequestId,
        to: &NodeId,
        error: CallError,
    ) {
        if self.probes.remove(&id) {
            return;
        }

        // Repeat a call that timed out soon: a slow voter needs an open call to answer on. In a
        // long wait, other failed calls are repeated only with the probes, or a dead voter would
        // flood the journal.
        let is_urgent =
            error == CallError::Timeout || self.waited(common) < common.attempt_timeout();
        if self.campaign.record_failure(common, id, to, error) && is_urgent {
            let soon = common.now + common.timing.round_timeout() / 8;
            self.ask_again_at = self.ask_again_at.min(soon);
        }
    }

    /// Counts the votes, after each reply and each finished write.
    pub(super) fn count(&mut self, common: &mut Common) -> Next {
        let me = &common.config.node;
        let durable = &common.storage.durable;
        // S3: this node leads no term that it could forget in a restart.
        let own_is_durable =
            durable.term == common.hard.term && durable.voted_for.as_ref() == Some(me);
        if own_is_durable && let Some(own @ Answer::Awaited) = self.campaign.round.answer_of(me) {
            *own = Answer::Granted { free_at: common.own_barrier() };
        }

        match self.campaign.round.tally() {
            Tally::Won if own_is_durable => {
                let barrier = self.barrier(common);
                self.campaign.end_round(common, RoundOutcome::Won);
                Next::Lead(Victory { campaign: self.campaign.clone(), barrier })
            }
            Tally::Lost if self.awaits_last_refusals(common) => Next::Stay,
            Tally::Lost => self.lose(common, Campaign::retry_at),
            Tally::Won | Tally::Open => {
                self.schedule_give_up(common);
                Next::Stay
            }
        }
    }

    /// When the grants to former leaders have ended on a quorum that includes this node. Every
    /// quorum that granted a lease shares a voter with this one (E1). `within` returns the n-th
    /// smallest time.
    fn barrier(&self, common: &Common) -> Time {
        let free_at = |(node, answer): (&NodeId, &Answer)| match answer {
            Answer::Granted { free_at } if *node != common.config.node => Some(*free_at),
            _ => None,
        };
        let mut others: Vec<Time> = self.campaign.round.answers().filter_map(free_at).collect();
        let others = within(&mut others, common.quorum() - 1).unwrap_or(Time::ZERO);
        others.max(common.own_barrier())
    }

    /// Shortens a candidacy that cannot win. If two candidates each reach a bare quorum, the first
    /// refusal splits the vote and the other voters are unreachable. Waiting for them would cost an
    /// election timeout, while a new pre-vote is free.
    ///
    /// Stories: `scenario_51_distant_split_vote`, `campaign_rivals_give_up_together`.
    fn schedule_give_up(&mut self, common: &mut Common) {
        if self.cannot_win(common) && self.give_up_at == Time::NEVER {
            // Rivals are put in order when they lose, and a random wait here would upset that.
            let timeout = common.timing.round_timeout();
            let longest = if self.rivals.is_empty() { timeout * 3 / 5 } else { timeout / 5 };
            self.give_up_at = self.campaign.votes_requested + common.draw(timeout / 5, longest);
        }
    }

    /// Whether to wait briefly for the answers that show if a rival has won. They arrive nearly
    /// together, and without them every candidate of a split vote would stand back for a winner.
    ///
    /// Story: `scenario_65_split_vote_before_the_last_refusals`.
    fn awaits_last_refusals(&mut self, common: &Common) -> bool {
        let is_unclear = self.campaign.why_lost(common) == (Outcome::Lost, None);
        if !is_unclear || self.rivals.is_empty() || self.campaign.transfer.is_some() {
            return false;
        }

        let lost_at = *self.lost_at.get_or_insert(common.now);
        self.give_up_at = lost_at + lost_at.since(self.campaign.votes_requested) / 8;
        common.now < self.give_up_at
    }

    /// Whether the voters that answered the pre-vote can no longer make a quorum.
    fn cannot_win(&self, common: &Common) -> bool {
        let Campaign { round, transfer, .. } = &self.campaign;
        let open = round.answers().filter(|(_, answer)| answer.is_open());
        let may_grant = open
            .filter(|(voter, _)| **voter == common.config.node || self.campaign.has_reached(voter))
            .count();

        // A transfer skips the pre-vote, so reachability is unknown.
        transfer.is_none() && round.granted() + may_grant < common.quorum()
    }

    /// Extends or ends the candidacy at its deadline, and sends the probes and repeats that are
    /// due.
    pub(super) fn tick(&mut self, common: &mut Common) -> Next {
        if common.now >= self.until && (self.awaits_disks(common) || self.may_be_far(common)) {
            self.until = common.now + self.extension(common);
            self.alive.clear();
        }

        let gives_up = common.now >= self.give_up_at && self.cannot_win(common);
        if gives_up && !self.awaits_last_refusals(common) {
            // A node that gave up has waited already.
            return self.lose(common, |_, common| common.now);
        }
        if common.now >= self.until {
            return self.lose(common, Campaign::retry_at);
        }
        if common.now >= self.give_up_at {
            // A late pre-vote reply has made a quorum possible again.
            self.give_up_at = Time::NEVER;
        }

        if common.now >= self.probe_at {
            self.probe(common);
            self.ask_again_at = common.now;
        }
        if common.now >= self.ask_again_at {
            self.ask_again_at = Time::NEVER;
            self.campaign.ask_again(common, common.hard.term);
        }
        Next::Stay
    }

    fn probe(&mut self, common: &mut Common) {
        self.probe_at = common.now + self.extension(common) / PROBES_PER_EXTENSION;
        for (voter, answer) in self.campaign.round.answers() {
            if answer.is_open() && *voter != common.config.node {
                let probe = RequestBody::PreVote { last: None };
                self.probes.insert(common.send(voter.clone(), common.hard.term, probe));
            }
        }
    }

    /// Whether the votes that live members are still writing would complete a quorum.
    ///
    /// The candidate then stays in its term, for at most `slow_disk_timeout`, because a new term
    /// would repeat those writes. Story: `scenario_54_split_vote_on_slow_disks`.
    fn awaits_disks(&self, common: &Common) -> bool {
        let round = &self.campaign.round;
        let open = round.answers().filter(|(_, answer)| answer.is_open());
        let writing = open
            .filter(|(voter, _)| **voter == common.config.node || self.alive.contains(voter))
            .count();

        round.granted() + writing >= common.quorum()
            && self.waited(common) < common.slow_disk_timeout()
    }

    /// Whether the votes of a transfer may still be on their way. It has no pre-vote that would
    /// have measured the distance, and the former leader waits this long for it.
    ///
    /// Story: `scenario_59_transfer_at_unknown_distance`.
    fn may_be_far(&self, common: &Common) -> bool {
        self.campaign.transfer.is_some()
            && self.campaign.round.refused() == 0
            && self.waited(common) < common.handover_timeout()
    }

    /// The time by which the deadline is extended. It grows with the time waited, because a new
    /// term would have to repeat the slow writes.
    fn extension(&self, common: &Common) -> Duration {
        self.waited(common).clamp(common.attempt_timeout(), common.timing.election_timeout_min)
    }

    fn waited(&self, common: &Common) -> Duration {
        common.now.since(self.campaign.votes_requested)
    }

    /// Ends the candidacy. `retry_at` gives the time of the next one, unless there are rivals.
    fn lose(&mut self, common: &mut Common, retry_at: fn(&Campaign, &mut Common) -> Time) -> Next {
        let (outcome, winner) = self.campaign.why_lost(common);
        let retry_at = if self.rivals.is_empty() {
            retry_at(&self.campaign, common)
        } else {
            self.retry_among_rivals(common, outcome == Outcome::Lost)
        };

        self.campaign.end_round(common, RoundOutcome::NotWon);
        Next::Wait(self.campaign.end(common, outcome, winner, Some(retry_at)))
    }

    /// When to campaign again after a split vote (`split_vote.rs`). Every candidate counts from the
    /// time at which it would have given up, however soon its refusals have arrived.
    fn retry_among_rivals(&self, common: &mut Common, may_have_lost: bool) -> Time {
        let waited = self.lost_at.unwrap_or(common.now).since(self.campaign.votes_requested);
        let took = waited.max(common.timing.round_timeout() / 5);
        let delay = self.rivals.delay(common, took, may_have_lost);
        if !delay.is_zero() {
            common.history.yielded = Some((common.hard.term, delay));
        }
        (self.campaign.votes_requested + took + delay).max(common.now)
    }

    /// §5.2: another candidate has won this term.
    pub(super) fn lose_to(&mut self, common: &mut Common, leader: NodeId) -> Next {
        self.campaign.end_round(common, RoundOutcome::NotWon);
        Next::Wait(self.campaign.end(common, Outcome::Lost, Some(leader), None))
    }

    /// Ends the election with this outcome, regardless of the votes.
    pub(super) fn end(&mut self, common: &mut Common, outcome: Outcome) -> Next {
        self.campaign.end_round(common, RoundOutcome::NotWon);
        Next::Wait(self.campaign.end(common, outcome, None, None))
    }
}
