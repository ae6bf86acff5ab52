//! Checks votes and terms: rules S1 to S11 of `src/properties.md`.
//!
//! The simulator calls this after every `Node::step`, and for every message that leaves. Votes are
//! counted here from the messages, so that the check does not rely on the node's own tally.

use std::collections::BTreeMap;

use super::arithmetic::majority;
use super::promises::Grants;
use super::{CheckResult, OutgoingReply, Snapshot, Step, hold};
use crate::raft::event::{Ballot, EventKind, Role};
use crate::raft::message::{
    Instance, Reason, Reply, ReplyBody, Request, RequestBody, RequestId, RequestKind, Verdict,
};
use crate::raft::node::Input;
use crate::raft::record::HardState;
use crate::raft::types::{DiskId, NodeId, Term, Time};
use crate::sim::host::disk::Disk;

/// A term that jumps by more than this is implausible.
const TERM_JUMP_MAX: u64 = 1 << 32;

/// The requests and grants of one process's current pre-vote and vote rounds.
#[derive(Debug, Default)]
struct Campaign {
    /// The proposed term of the pre-vote round.
    round: Term,
    pre_vote_ids: Vec<RequestId>,
    pre_votes: Vec<NodeId>,
    /// The term of the vote round.
    term: Term,
    vote_ids: Vec<RequestId>,
    /// For each vote received, when the voter's lease grants end, on the candidate's clock.
    granted: BTreeMap<(NodeId, DiskId), Time>,
    /// Request ids must increase within one process.
    last_request: RequestId,
}

#[derive(Debug, Default)]
pub(crate) struct Elections {
    /// The candidate for which each disk voted in each term.
    votes: BTreeMap<(NodeId, DiskId, Term), NodeId>,
    /// The process that led each term.
    led: BTreeMap<Term, Instance>,
    /// The highest term in which a disk voted or led.
    floors: BTreeMap<(NodeId, DiskId), Term>,
    /// By the index of the host: `at`, or `step.host`.
    campaigns: Vec<Campaign>,
}

impl Elections {
    pub(crate) fn new(nodes: usize) -> Elections {
        let campaigns = (0..nodes).map(|_| Campaign::default()).collect();
        Elections { campaigns, ..Elections::default() }
    }

    /// Forgets the votes of a disk that was restored from a backup.
    pub(crate) fn forget(&mut self, name: &NodeId, disk: DiskId) {
        self.votes.retain(|(node, on, _), _| node != name || *on != disk);
        self.floors.remove(&(name.clone(), disk));
    }

    /// The number of terms that had a leader.
    pub(crate) fn total(&self) -> usize {
        self.led.len()
    }

    /// S4: a process starts in no lower term than one in which its disk voted or led.
    pub(crate) fn started(&mut self, at: usize, name: &NodeId, state: &HardState) -> CheckResult {
        self.campaigns[at] = Campaign::default();
        let floor = self.floors.get(&(name.clone(), state.disk)).copied().unwrap_or_default();
        hold!(
            state.term >= floor,
            "S4",
            "{name} restarts in {}, but had voted or led in {floor}",
            state.term
        );
        Ok(())
    }

    /// Checks one step. `disk` is the node's simulated disk, and `grants` the lease grants it gave.
    pub(crate) fn step(&mut self, step: &Step<'_>, disk: &Disk, grants: &Grants) -> CheckResult {
        check_terms_and_votes(step)?;
        check_rejected_requests(step)?;
        check_pre_vote_is_pure(step)?;
        if let Input::Reply(reply) = step.input {
            self.record_grant(step, reply);
        }
        // A cluster of one begins a round and wins it in one step.
        self.record_rounds(step);
        if step.entered(Role::Candidate) {
            self.check_new_candidate(step)?;
        }
        if step.entered(Role::Leader) {
            self.check_new_leader(step, disk, grants)?;
        }
        self.record_requests(step);
        Ok(())
    }

    /// Records a grant to this process in its current round. With a vote it records when the
    /// voter's lease grants to other nodes end.
    fn record_grant(&mut self, step: &Step<'_>, reply: &Reply) {
        let campaign = &mut self.campaigns[step.host];
        if !reply.verdict.is_granted() || reply.to != step.instance() {
            return;
        }
        match (reply.kind, &reply.body) {
            (RequestKind::PreVote, _) if campaign.pre_vote_ids.contains(&reply.id) => {
                campaign.pre_votes.push(reply.from.node.clone());
            }
            (RequestKind::RequestVote, ReplyBody::Vote { remainder, .. })
                if campaign.vote_ids.contains(&reply.id) =>
            {
                let voter = (reply.from.node.clone(), reply.from.disk);
                campaign.granted.entry(voter).or_insert(step.now + *remainder);
            }
            _ => {}
        }
    }

    /// S10: a candidacy follows a successful pre-vote or `TimeoutNow`.
    fn check_new_candidate(&mut self, step: &Step<'_>) -> CheckResult {
        let term = step.node.term();
        let is_transfer = matches!(step.input, Input::Request { request, .. } if request.body == RequestBody::TimeoutNow);
        let campaign = &mut self.campaigns[step.host];
        campaign.term = term;
        campaign.vote_ids.clear();
        campaign.granted.clear();
        if is_transfer {
            return Ok(());
        }

        let Some(record) = &step.before.state.record else {
            return Err(("S10", format!("campaigns in {term} without a membership record")));
        };
        let own = &step.node.config().node;
        let pre_votes = record
            .members
            .iter()
            .filter(|m| m.voter && (m.node == *own || campaign.pre_votes.contains(&m.node)));
        let (pre_votes, needed) = (pre_votes.count(), majority(record.voters()));
        hold!(
            (campaign.round == term || needed == 1) && pre_votes >= needed,
            "S10",
            "campaigns in {term} with {pre_votes} of the required {needed} pre-votes for {}",
            campaign.round
        );
        Ok(())
    }

    /// S1, S3 and S7. E1: the new leader's barrier covers the lease grants that voters reported.
    fn check_new_leader(&mut self, step: &Step<'_>, disk: &Disk, grants: &Grants) -> CheckResult {
        let (term, own) = (step.node.term(), step.instance());

        // S1: a term has at most one leader.
        if let Some(other) = self.led.insert(term, own.clone()) {
            hold!(other == own, "S1", "{own} leads in {term}, which {other} also led");
        }
        self.record_vote(&own.node, own.disk, term, &own.node)?;

        // S3: the leader's vote for itself is on its disk.
        let durable = disk.durable().is_some_and(|state| {
            state.term == term
                && state.voted_for.as_ref() == Some(&own.node)
                && state.disk == own.disk
        });
        hold!(durable, "S3", "leads in {term}, but its own vote is not durable");

        // S7: a quorum of voters has voted for it.
        let Some(record) = &step.before.state.record else {
            return Err(("S7", format!("leads in {term} without a membership record")));
        };
        let campaign = &self.campaigns[step.host];
        let granted = |node: &NodeId, disk: DiskId| campaign.granted.get(&(node.clone(), disk));
        let voters = record.members.iter().filter(|m| m.voter && m.node != own.node);
        let mut ends: Vec<Time> =
            voters.filter_map(|m| granted(&m.node, m.disk).copied()).collect();
        let needed = majority(record.voters());
        let votes_needed = needed - usize::from(record.has_voter(&own.node, own.disk));
        hold!(
            campaign.term == term && ends.len() >= votes_needed,
            "S7",
            "leads in {term} with the votes of {} others, but needs {votes_needed}",
            ends.len()
        );

        // E1: any quorum will do, so take the voters whose grants end first. The leader's own
        // grants to other nodes count too. It does not become exclusive before its `barrier`.
        ends.sort_unstable();
        let grants_end = ends
            .get(votes_needed.saturating_sub(1))
            .copied()
            .unwrap_or_default()
            .max(grants.granted_until(step.now, &own));
        let barrier = step.node.lease().map(|lease| lease.barrier).unwrap_or(Time::NEVER);
        hold!(
            barrier >= grants_end || grants_end <= step.now,
            "E1",
            "the barrier of {term} is {barrier}, but its voters' lease grants last until {grants_end}"
        );
        Ok(())
    }

    fn record_rounds(&mut self, step: &Step<'_>) {
        for event in &step.out.events {
            if let EventKind::RoundStarted { ballot: Ballot::PreVote, asked_term, .. } = event.kind
            {
                let campaign = &mut self.campaigns[step.host];
                campaign.round = asked_term;
                campaign.pre_vote_ids.clear();
                campaign.pre_votes.clear();
            }
        }
    }

    fn record_requests(&mut self, step: &Step<'_>) {
        for request in &step.out.requests {
            let campaign = &mut self.campaigns[step.host];
            match request.body {
                RequestBody::PreVote { .. } if request.term == campaign.round => {
                    campaign.pre_vote_ids.push(request.id);
                }
                RequestBody::RequestVote { .. } if request.term == campaign.term => {
                    campaign.vote_ids.push(request.id);
                }
                _ => {}
            }
        }
    }

    /// S2: a disk votes at most once in a term.
    fn record_vote(
        &mut self,
        node: &NodeId,
        disk: DiskId,
        term: Term,
        candidate: &NodeId,
    ) -> CheckResult {
        let floor = self.floors.entry((node.clone(), disk)).or_default();
        *floor = (*floor).max(term);
        let first =
            self.votes.entry((node.clone(), disk, term)).or_insert_with(|| candidate.clone());
        hold!(
            first == candidate,
            "S2",
            "{node} votes for {candidate} in {term}, but had voted for {first}"
        );
        Ok(())
    }

    /// S3: request ids increase, so that a reply cannot be taken for one of another round.
    pub(crate) fn on_request_sent(&mut self, at: usize, request: &Request) -> CheckResult {
        let last = &mut self.campaigns[at].last_request;
        let name = &request.from.node;
        hold!(request.id > *last, "S3", "{name} sends request id {} after {last}", request.id);
        *last = request.id;
        Ok(())
    }

    /// S2 and S3: a vote is durable before it is sent.
    pub(crate) fn on_reply_sent(&mut self, outgoing: &OutgoingReply<'_>) -> CheckResult {
        let reply = outgoing.reply;
        if reply.kind != RequestKind::RequestVote || !reply.verdict.is_granted() {
            return Ok(());
        }

        let term = outgoing.asked;
        let Some(disk) = outgoing.durable else {
            return Err(("S3", format!("a vote in {term} is sent from an empty disk")));
        };
        // A higher term on the disk is as safe: the node can never vote in `term` again.
        let kept = disk.term == term && disk.voted_for.as_ref() == Some(&reply.to.node);
        hold!(
            kept || disk.term > term,
            "S3",
            "a vote for {} in {term} is sent while the disk holds {:?} in {}",
            reply.to.node,
            disk.voted_for,
            disk.term
        );

        // D2: only an admitted disk votes, and only above the term stored at its admission.
        let floor = disk.votes_above;
        hold!(
            floor.is_some_and(|floor| term > floor),
            "D2",
            "votes in {term}, but may vote only above {floor:?}"
        );
        self.record_vote(outgoing.name, outgoing.state.disk, term, &reply.to.node)
    }
}

/// Terms never fall (S4) or lag the record (S8). A vote is final (S5), and goes only to a candidate
/// whose record is at least as new as the voter's (S6).
fn check_terms_and_votes(step: &Step<'_>) -> CheckResult {
    let (before, after) = (&step.before.state, step.node.hard_state());
    hold!(after.term >= before.term, "S4", "the term falls from {} to {}", before.term, after.term);
    hold!(
        super::term_of(after.last()) <= after.term,
        "S8",
        "its record {:?} has a higher term than its own, {}",
        after.last(),
        after.term
    );
    if after.term == before.term && after.voted_for == before.voted_for {
        return Ok(());
    }

    let changed = after.term == before.term && before.voted_for.is_some();
    hold!(
        !changed,
        "S5",
        "the vote in {} changes from {:?} to {:?}",
        after.term,
        before.voted_for,
        after.voted_for
    );

    let Some(candidate) =
        after.voted_for.as_ref().filter(|candidate| **candidate != step.node.config().node)
    else {
        return Ok(());
    };
    let Input::Request { request, .. } = step.input else {
        return Err(("S6", format!("votes for {candidate} in {} without a request", after.term)));
    };
    let RequestBody::RequestVote { last, .. } = request.body else {
        return Err(("S6", format!("votes for {candidate} after {}", request.body.kind())));
    };
    hold!(
        request.from.node == *candidate && request.term == after.term,
        "S6",
        "votes for {candidate} in {}, but the request is from {} for {}",
        after.term,
        request.from.node,
        request.term
    );
    hold!(
        last >= before.last(),
        "S6",
        "votes for {candidate}, whose record {last:?} is older than its own, {:?}",
        before.last()
    );
    Ok(())
}

/// S11: a request from another cluster, an unknown node or an implausible term changes no state.
fn check_rejected_requests(step: &Step<'_>) -> CheckResult {
    let Input::Request { request, .. } = step.input else { return Ok(()) };
    let config = step.node.config();
    let wrong_cluster =
        request.from.cluster != config.cluster || request.from.group != config.group;
    let unknown = !is_known(step, request) || request.to != config.node;
    // A node without a record has yet to learn the cluster's term, so it accepts a larger jump.
    let limit = if step.before.state.record.is_some() { TERM_JUMP_MAX } else { 1 << 48 };
    let implausible = request.term.0.saturating_sub(step.before.state.term.0) > limit;
    if wrong_cluster || unknown || implausible {
        check_unchanged(step, "S11")?;
    }
    Ok(())
}

/// Whether the node's own record lists the sender, whatever the message claims (S13). Without a
/// record, the configured members count.
fn is_known(step: &Step<'_>, request: &Request) -> bool {
    match &step.before.state.record {
        Some(mine) => mine.member(&request.from.node).is_some(),
        None => step.node.config().members.contains(&request.from.node),
    }
}

/// S9: answering a pre-vote changes no state, and a temporary refusal does not raise the term.
fn check_pre_vote_is_pure(step: &Step<'_>) -> CheckResult {
    match step.input {
        Input::Request { request, .. }
            if request.body.kind() == RequestKind::PreVote
                && step.before.state.record.is_some()
                && step.now < step.before.deadline =>
        {
            check_unchanged(step, "S9")?;
        }
        Input::Reply(reply) if reply.kind == RequestKind::PreVote => {
            let temporary_refusals = [
                Verdict::Refused(Reason::LeaderAlive),
                Verdict::Refused(Reason::RestartQuarantine),
            ];
            let raised =
                step.node.term() > step.before.state.term && step.node.role() != Role::Candidate;
            hold!(
                !(temporary_refusals.contains(&reply.verdict) && raised),
                "S9",
                "the pre-vote reply {:?} raises the term",
                reply.verdict
            );
        }
        _ => {}
    }
    Ok(())
}

/// Reports `property` if the step changed the node's hard state, role or leader, or moved a
/// deadline that was not due yet.
fn check_unchanged(step: &Step<'_>, property: &'static str) -> CheckResult {
    let (before, node) = (&step.before, step.node);
    let Snapshot { role, leader, deadline, state, .. } = before;
    let same =
        node.hard_state() == state && node.role() == *role && node.leader() == leader.as_ref();
    // A draining leader stops waiting for its successor when that one's lease grant has expired.
    let has_drained = node.lease().is_some_and(|it| it.revoked) && node.deadline() == step.now;
    // A leader that a member asks for leave sends its next heartbeats at once (`leader/leaving.rs`).
    let has_sent_early = node.heartbeats_sent_at() == Some(step.now)
        && matches!(step.input, Input::Request { request, .. }
            if request.asks_to_leave() && is_known(step, request));
    if same
        && (node.deadline() == *deadline || step.now >= *deadline || has_drained || has_sent_early)
    {
        return Ok(());
    }
    let after = (node.role(), node.leader(), node.deadline(), node.hard_state());
    Err((
        property,
        format!(
            "{:?} wrongly changes {:?} to {after:?}",
            step.input,
            (role, leader, deadline, state)
        ),
    ))
}
