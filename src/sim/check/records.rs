//! Checks membership records and disk admission: L1 to L6, A1, D2 and S13 of `src/properties.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::arithmetic::majority;
use super::{CheckResult, OutgoingReply, Step, hold, term_of};
use crate::raft::event::{EventKind, RecordCause, Role};
use crate::raft::message::{Reply, ReplyBody, Request, RequestBody};
use crate::raft::node::Input;
use crate::raft::record::{HardState, Member, Record, RecordId};
use crate::raft::types::{DiskId, NodeId, Term};
use crate::sim::host::disk::Disk;

/// The first record, which the bootstrap creates: committed by definition.
const FIRST: RecordId = RecordId { term: Term(0), index: 0 };

/// Every record that ever existed, where it was durable, and what was committed.
#[derive(Debug, Default)]
pub(crate) struct Records {
    contents: BTreeMap<RecordId, Arc<Record>>,
    /// The records that leaders of this cluster created.
    created: BTreeSet<RecordId>,
    /// Every record that each disk has held, and whether the disk was admitted at the time.
    held: BTreeMap<(NodeId, DiskId), BTreeSet<(RecordId, bool)>>,
    newest_held: BTreeMap<(NodeId, DiskId), RecordId>,
    committed: BTreeSet<RecordId>,
    /// The record with which each leader was elected.
    elected_with: BTreeMap<Term, RecordId>,
    /// The record that each host has adopted most recently.
    adopted: BTreeMap<usize, RecordId>,
    /// The non-voters that have acknowledged a heartbeat: leader, term, non-voter and its disk.
    non_voters: BTreeSet<(usize, Term, NodeId, DiskId)>,
}

impl Records {
    /// The number of committed records.
    pub(crate) fn total(&self) -> usize {
        self.committed.len()
    }

    /// Call after a backup of the disk was restored: its record may then be older than before.
    pub(crate) fn forget(&mut self, name: &NodeId, disk: DiskId) {
        self.newest_held.remove(&(name.clone(), disk));
    }

    /// Records a durable state. L2: the record on a disk never decreases.
    pub(crate) fn written(&mut self, name: &NodeId, state: &HardState) -> CheckResult {
        let Some(id) = state.last() else { return Ok(()) };
        let disk = (name.clone(), state.disk);
        self.held.entry(disk.clone()).or_default().insert((id, state.votes_above.is_some()));
        let newest = self.newest_held.entry(disk).or_insert(id);
        hold!(id >= *newest, "L2", "{name}'s stored record drops from {newest} to {id}");
        *newest = id;
        Ok(())
    }

    /// Checks all that one step did to the node's record. `disk` is that node's disk.
    pub(crate) fn step(&mut self, step: &Step<'_>, disk: &Disk) -> CheckResult {
        let (before, after) = (&step.before, step.node.hard_state());
        self.check_origin(step)?;
        if let Some(record) = &after.record {
            self.check_content(record)?;
        }
        if let Input::Reply(Reply { body: ReplyBody::Vote { record: Some(record), .. }, .. }) =
            step.input
        {
            self.check_content(record)?;
        }

        if let Input::Reply(reply) = step.input {
            self.record_non_voter(step, reply);
        }
        let (last, next) = (before.state.last(), after.last());
        hold!(next >= last, "L2", "its record goes back from {last:?} to {next:?}");
        self.check_admission(step, disk)?;

        for event in &step.out.events {
            match &event.kind {
                EventKind::RecordAdopted { id, .. } => self.adopt(step, *id)?,
                EventKind::RecordAppended { id, parent, cause } => {
                    self.append(step, *id, *parent, *cause)?;
                }
                _ => {}
            }
        }
        if step.entered(Role::Leader) {
            self.check_leader_completeness(step)?;
        }

        let committed = step.node.committed().map(|record| record.id);
        if committed != before.committed
            && let Some(id) = committed
        {
            self.commit(step, id)?;
        }
        Ok(())
    }

    /// S13: a node holds only the first record, or one that a leader of this cluster created.
    fn check_origin(&mut self, step: &Step<'_>) -> CheckResult {
        for event in &step.out.events {
            if let EventKind::RecordAppended { id, .. } = &event.kind {
                self.created.insert(*id);
            }
        }
        let held = step.node.hard_state().last().filter(|id| *id != FIRST);
        hold!(
            held.is_none_or(|id| self.created.contains(&id)),
            "S13",
            "holds {held:?}, which no leader has created"
        );
        Ok(())
    }

    /// L1: records with the same id have the same content.
    fn check_content(&mut self, record: &Arc<Record>) -> CheckResult {
        let known = self.contents.entry(record.id).or_insert_with(|| record.clone());
        if Arc::ptr_eq(known, record) {
            return Ok(());
        }
        hold!(known == record, "L1", "{} is both {known:?} and {record:?}", record.id);
        Ok(())
    }

    /// Whether the record `id` is `ancestor`, or descends from it through known records.
    fn contains(&self, mut id: RecordId, ancestor: RecordId) -> bool {
        while id > ancestor {
            let Some(record) = self.contents.get(&id) else { return false };
            if record.parent >= id {
                return false;
            }
            id = record.parent;
        }
        id == ancestor
    }

    /// L3: a leader's record contains everything that was committed before its term.
    fn check_leader_completeness(&mut self, step: &Step<'_>) -> CheckResult {
        let term = step.node.term();
        let Some(with) = step.before.state.last() else { return Ok(()) };
        self.elected_with.insert(term, with);
        let earlier = self.committed.iter().rev().find(|id| id.term < term);
        hold!(
            earlier.is_none_or(|id| self.contains(with, *id)),
            "L3",
            "leads in {term} with record {with}, which does not descend from committed {earlier:?}"
        );
        Ok(())
    }

    /// Checks and records that the node now treats `id` as committed. A follower may do so only
    /// after a leader has.
    fn commit(&mut self, step: &Step<'_>, id: RecordId) -> CheckResult {
        let newest = self.committed.last().copied();
        // A leader may commit its last record and step down in one step.
        let has_led = step.before.lease.is_some() && step.before.state.term == step.node.term();
        if step.node.role() != Role::Leader && !has_led {
            let known = id == FIRST || self.committed.contains(&id);
            hold!(known, "L5", "treats {id} as committed, but no leader committed it");
            self.committed.insert(id);
            return Ok(());
        }

        // A leader commits only in its own term (L4), and all commits form one chain (L3).
        let term = step.node.term();
        hold!(id.term == term || id == FIRST, "L4", "commits {id} as leader of {term}");
        hold!(
            newest.is_none_or(|other| self.contains(id.max(other), id.min(other))),
            "L3",
            "commits {id}, which conflicts with committed {newest:?}"
        );
        if id != FIRST {
            self.check_durable_on_quorum(id)?;
        }

        // L3: every leader of a later term must have been elected with this record.
        let lost = self
            .elected_with
            .iter()
            .find(|(term, with)| **term > id.term && !self.contains(**with, id));
        hold!(
            lost.is_none(),
            "L3",
            "commits {id}, but a later leader was elected without it: {lost:?}"
        );
        self.committed.insert(id);
        Ok(())
    }

    /// L5 and D2: a committed record is durable on a quorum, counting only admitted disks.
    fn check_durable_on_quorum(&self, id: RecordId) -> CheckResult {
        let Some(record) = self.contents.get(&id) else {
            return Err(("L1", format!("commits the unknown record {id}")));
        };
        let holds = |node: &NodeId, disk: DiskId| {
            let held = self.held.get(&(node.clone(), disk));
            held.is_some_and(|held| {
                held.iter().any(|(one, admitted)| *admitted && self.contains(*one, id))
            })
        };
        let voters = record.members.iter().filter(|member| member.voter);
        let holding = voters.filter(|member| holds(&member.node, member.disk)).count();
        let needed = majority(record.voters());
        hold!(
            holding >= needed,
            "L5",
            "commits {id}, which only {holding} of the required {needed} disks hold"
        );
        Ok(())
    }

    /// L6: only an exclusive leader that has committed in its term changes members, one at a time.
    fn append(
        &mut self,
        step: &Step<'_>,
        id: RecordId,
        parent: RecordId,
        cause: RecordCause,
    ) -> CheckResult {
        let Some(record) = self.contents.get(&id) else { return Ok(()) };
        hold!(
            record.parent == parent && id.index == parent.index + 1,
            "L1",
            "record {id} is not the successor of {parent}"
        );
        hold!(id.term == step.node.term(), "L4", "appends {id} in {}", step.node.term());

        let old = self.contents.get(&parent).map(|record| &record.members[..]);
        let Some(old) = old else {
            return Err(("L1", format!("{id} replaces {parent}, which is unknown")));
        };
        let voters = check_single_change(id, cause, old, &record.members)?;
        hold!(
            majority(voters.before) + majority(voters.after) > voters.all,
            "L6",
            "the quorums of {id} and {parent} may not overlap: {voters:?}"
        );
        if matches!(cause, RecordCause::NoOp | RecordCause::Proclaim) {
            return Ok(());
        }

        let exclusive = was_exclusive_at_append(step, id);
        let committed = step.before.committed.max(step.node.committed().map(|record| record.id));
        hold!(exclusive, "L6", "changes a member in {id}, but is not exclusive");
        hold!(
            term_of(committed) == id.term,
            "L6",
            "changes a member in {id}, but its term has no commit: {committed:?}"
        );
        hold!(
            committed == Some(parent),
            "L6",
            "changes a member in {id} while {parent} is not committed"
        );
        match cause {
            RecordCause::AddVoter => self.check_voter(step, id, old, &record.members),
            RecordCause::DiskAdmission => self.check_new_disk(id, old, &record.members),
            _ => Ok(()),
        }
    }

    /// D2: a record replaces a disk only with one that was never admitted before.
    fn check_new_disk(&self, id: RecordId, old: &[Member], new: &[Member]) -> CheckResult {
        let Some(member) = new.iter().find(|member| !old.contains(member)) else { return Ok(()) };
        let held = self.held.get(&(member.node.clone(), member.disk));
        hold!(
            held.is_none_or(|held| held.iter().all(|(_, admitted)| !admitted)),
            "D2",
            "{id} readmits a former disk of {} under its old id",
            member.node
        );
        Ok(())
    }

    /// L6: a new voter has acknowledged this leader's heartbeats as a non-voter, its disk is
    /// admitted, and it holds a record of this term with the members so far.
    fn check_voter(
        &self,
        step: &Step<'_>,
        id: RecordId,
        old: &[Member],
        new: &[Member],
    ) -> CheckResult {
        let Some(voter) = new.iter().find(|member| !old.contains(member)) else { return Ok(()) };
        let key = (step.host, step.node.term(), voter.node.clone(), voter.disk);
        hold!(
            self.non_voters.contains(&key),
            "L6",
            "{} becomes a voter in {id}, but acknowledged no heartbeat as a non-voter",
            voter.node
        );

        let held = self.held.get(&(voter.node.clone(), voter.disk));
        let is_current = |one: &RecordId| {
            let has_members = self.contents.get(one).is_some_and(|record| record.members == old);
            one.term == id.term && has_members
        };
        let ready = held
            .is_some_and(|held| held.iter().any(|(one, admitted)| *admitted && is_current(one)));
        hold!(ready, "L6", "{} becomes a voter in {id}, but does not hold the members", voter.node);
        Ok(())
    }

    /// Records that a listed non-voter has accepted a heartbeat and granted a lease.
    fn record_non_voter(&mut self, step: &Step<'_>, reply: &Reply) {
        let promises =
            matches!(reply.body, ReplyBody::Append { promised, .. } if !promised.is_zero());
        let listed = |record: &Arc<Record>| {
            record
                .member(&reply.from.node)
                .is_some_and(|member| !member.voter && member.disk == reply.from.disk)
        };
        if promises
            && reply.verdict.is_granted()
            && step.before.state.record.as_ref().is_some_and(listed)
        {
            let key = (step.host, step.before.state.term, reply.from.node.clone(), reply.from.disk);
            self.non_voters.insert(key);
        }
    }

    /// A1: only a node without a leader adopts a record from a peer, and only a newer one.
    fn adopt(&mut self, step: &Step<'_>, id: RecordId) -> CheckResult {
        let before = &step.before;
        hold!(before.role != Role::Leader, "A1", "a leader adopts {id}");
        hold!(before.leader.is_none(), "A1", "adopts {id} while it follows {:?}", before.leader);
        hold!(
            Some(id) > before.state.last(),
            "A1",
            "adopts {id}, which is not newer than its own record {:?}",
            before.state.last()
        );
        if let Input::Reply(reply) = step.input {
            hold!(
                step.node.term() >= reply.term,
                "A1",
                "adopts {id} from a reply of {}, but stays in {}",
                reply.term,
                step.node.term()
            );
        }
        let committed = step.node.committed().map(|record| record.id);
        hold!(
            committed == before.committed || committed == Some(FIRST),
            "A1",
            "adopts {id} as committed"
        );
        self.adopted.insert(step.host, id);
        Ok(())
    }

    /// A1: an adopted record is durable before a request names it.
    pub(crate) fn on_request_sent(
        &mut self,
        at: usize,
        request: &Request,
        durable: Option<&HardState>,
    ) -> CheckResult {
        let (RequestBody::PreVote { last, .. } | RequestBody::RequestVote { last, .. }) =
            &request.body
        else {
            return Ok(());
        };
        let Some(adopted) = self.adopted.get(&at).filter(|adopted| *last == Some(**adopted)) else {
            return Ok(());
        };
        let held = durable.and_then(HardState::last);
        hold!(
            held >= Some(*adopted),
            "A1",
            "{} campaigns with the adopted record {adopted} before it is durable",
            request.from.node
        );
        Ok(())
    }

    /// S3 and L5: a record that a reply reports as durable is on the disk.
    pub(crate) fn on_reply_sent(&self, outgoing: &OutgoingReply<'_>) -> CheckResult {
        let ReplyBody::Append { durable, .. } = &outgoing.reply.body else { return Ok(()) };
        let held = outgoing.durable.and_then(HardState::last);
        hold!(
            *durable <= held,
            "S3",
            "reports {durable:?} as durable, but its disk holds {held:?}"
        );
        Ok(())
    }

    /// D2: a disk that is not admitted does not campaign, and only a committed record admits it.
    fn check_admission(&self, step: &Step<'_>, disk: &Disk) -> CheckResult {
        let (before, after) = (&step.before.state, step.node.hard_state());
        let Some(floor) = after.votes_above else {
            let active = matches!(step.node.role(), Role::Candidate | Role::Leader);
            hold!(!active, "D2", "is {:?} although its disk is not admitted", step.node.role());
            return Ok(());
        };
        if before.votes_above == Some(floor) {
            return Ok(());
        }

        // The disk was admitted in this step: it may now vote, in terms above `floor`.
        let (name, last) = (&step.node.config().node, term_of(after.last()));
        hold!(
            before.votes_above.is_none(),
            "D2",
            "has its voting floor set again, to {floor} after {:?}",
            before.votes_above
        );
        hold!(floor >= last, "D2", "may vote above {floor}, but holds a record of {last}");
        let lists_disk = |record: &Arc<Record>| {
            record.members.iter().any(|m| m.node == *name && m.disk == after.disk)
        };
        let is_listed = after.record.as_ref().is_some_and(lists_disk);
        hold!(
            is_listed,
            "D2",
            "considers itself listed, but its membership record does not list it"
        );
        if after.last() == Some(FIRST) {
            return Ok(());
        }

        // After bootstrap, a record of that term that lists the disk must be committed, and durable here.
        let held = disk.durable().and_then(HardState::last);
        let admits =
            |id: &&RecordId| id.term == floor && self.contents.get(id).is_some_and(lists_disk);
        let first = self.committed.iter().filter(admits).min().copied();
        hold!(
            first.is_some(),
            "D2",
            "is admitted, but no committed record of {floor} lists its disk"
        );
        hold!(held >= first, "D2", "is admitted by {first:?}, but its disk holds only {held:?}");
        Ok(())
    }
}

/// The number of voters before a change, after it, and in either membership.
#[derive(Debug)]
struct Voters {
    before: usize,
    after: usize,
    all: usize,
}

/// Whether the leader was exclusive when it appended `id`. It may revoke its lease later in the step.
fn was_exclusive_at_append(step: &Step<'_>, id: RecordId) -> bool {
    let Some(mut lease) = step.node.lease().cloned() else { return false };

    let kinds = step.out.events.iter().map(|event| &event.kind);
    let mut later = kinds.skip_while(
        |kind| !matches!(kind, EventKind::RecordAppended { id: appended, .. } if *appended == id),
    );
    lease.revoked &= !later.any(|kind| matches!(kind, EventKind::GuardRevoked { .. }));
    lease.is_exclusive(step.now)
}

/// L6: at most one member changes, in the way that `cause` states.
fn check_single_change(
    id: RecordId,
    cause: RecordCause,
    old: &[Member],
    new: &[Member],
) -> Result<Voters, (&'static str, String)> {
    let removed: Vec<&Member> = old.iter().filter(|member| !new.contains(member)).collect();
    let added: Vec<&Member> = new.iter().filter(|member| !old.contains(member)).collect();
    let replaces_one = |was_voter: bool, is_voter: bool| {
        removed.len() == 1
            && added.len() == 1
            && removed[0].node == added[0].node
            && removed[0].voter == was_voter
            && added[0].voter == is_voter
    };
    let fits = match cause {
        RecordCause::NoOp | RecordCause::Proclaim => removed.is_empty() && added.is_empty(),
        RecordCause::DiskAdmission => replaces_one(true, true) || replaces_one(false, false),
        RecordCause::AddNonVoter => removed.is_empty() && added.len() == 1 && !added[0].voter,
        RecordCause::AddVoter => replaces_one(false, true) && removed[0].disk == added[0].disk,
        RecordCause::Remove => removed.len() == 1 && added.is_empty(),
    };
    hold!(fits, "L6", "{id} ({cause}) changes {removed:?} into {added:?}");
    let voters = |members: &[Member]| members.iter().filter(|member| member.voter).count();
    let all: BTreeSet<&NodeId> =
        old.iter().chain(new).filter(|member| member.voter).map(|m| &m.node).collect();
    Ok(Voters { before: voters(old), after: voters(new), all: all.len() })
}
