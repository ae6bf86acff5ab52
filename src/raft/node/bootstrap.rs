//! Bootstrap: creates the cluster's first record.
//!
//! A node without a record probes every configured member: it sends `PreVote { last: None }`, which
//! asks for the receiver's record. Either it learns the record of an existing cluster, or all
//! members reply that they have none, and each builds the same first record from their disk ids.
//!
//! A majority of empty members is not enough. For example, `a` and `b` lose their disks while `c`
//! is unreachable. If the two could bootstrap, they would form a second cluster, which would use
//! the terms of the first again, and so its fencing tokens. Instead they wait for `c`, whose reply
//! carries the existing record.
//!
//! The configured list may be outdated, and unlisted nodes may hold a record. Only the driver can
//! find those, so it decides when a node consents to a bootstrap.
//!
//! Without a record, a member sends the `cluster_hash` 0, since that hash is derived from the
//! first record.

use std::sync::Arc;
use std::time::Duration;

use super::Node;
use super::common::Common;
use super::io::Consent;
use crate::raft::event::{Alarm, EventKind, PersistCause};
use crate::raft::message::{Identity, Reason, Reply, ReplyBody, RequestBody, RequestId, Verdict};
use crate::raft::record::{Member, Record, RecordId};
use crate::raft::types::{ClusterHash, DiskId, NodeId, Term, Time};

/// The number of probe rounds whose replies are accepted: two round timeouts.
const ROUNDS_KEPT: usize = 8;

/// The probing state of a node without a record.
#[derive(Debug)]
pub(super) struct Bootstrap {
    consent: Consent,
    /// Members that recently replied that they have no record.
    empty: Vec<EmptyMember>,
    /// Members probed back in this round. Once each, or two nodes would probe each other forever.
    probed_back: Vec<(NodeId, DiskId)>,
    next_round: Time,
    /// Replies to requests before this one are ignored.
    first_request: RequestId,
    /// The first request of each recent round, oldest first. On a slow link, replies arrive during
    /// a later round.
    rounds: [RequestId; ROUNDS_KEPT],
    /// The members that the last `MembersAwaited` event listed.
    missing: Vec<NodeId>,
}

/// A member that has no record on this disk.
#[derive(Debug)]
struct EmptyMember {
    node: NodeId,
    disk: DiskId,
    replied_at: Time,
}

impl Bootstrap {
    pub(super) fn new() -> Bootstrap {
        Bootstrap {
            consent: Consent::Given { keeps_quarantine: false },
            empty: Vec::new(),
            probed_back: Vec::new(),
            next_round: Time::NEVER,
            first_request: RequestId(0),
            rounds: [RequestId(0); ROUNDS_KEPT],
            missing: Vec::new(),
        }
    }

    pub(super) fn without_consent() -> Bootstrap {
        Bootstrap { consent: Consent::Withheld(Vec::new()), ..Bootstrap::new() }
    }

    pub(super) fn lacks_consent(&self, common: &Common) -> bool {
        matches!(self.consent, Consent::Withheld(_)) && common.hard.record.is_none()
    }

    pub(super) fn set_consent(&mut self, common: &mut Common, now: Time, consent: Consent) {
        if common.hard.record.is_some() || self.consent == consent {
            return;
        }

        if let Consent::With(members) = &consent {
            common.config.members.clone_from(members);
            common.config.join_existing = false;
        }
        common.unlisted = match &consent {
            Consent::Withheld(unlisted) => unlisted.clone(),
            Consent::Given { .. } | Consent::With(_) => Vec::new(),
        };

        self.consent = consent;
        self.empty.clear();
        self.next_round = now;
    }

    pub(super) fn begin(&mut self, common: &mut Common) {
        if common.config.volatile {
            // Volatile members each build the same record alone. The quarantine still applies (E3).
            let member =
                |node: &NodeId| Member { node: node.clone(), disk: DiskId::NONE, voter: true };
            let members = common.config.members.iter().map(member).collect();
            self.form_cluster(common, Arc::new(Record::first(members)));
        } else {
            self.probe_all(common);
        }
    }

    pub(super) fn deadline(&self, common: &Common) -> Time {
        if common.hard.record.is_none() { self.next_round } else { Time::NEVER }
    }

    pub(super) fn tick(&mut self, common: &mut Common) {
        if common.now >= self.deadline(common) {
            if !common.config.join_existing && !self.lacks_consent(common) {
                self.announce_missing(common);
            }
            self.probe_all(common);
        }
    }

    fn probe_all(&mut self, common: &mut Common) {
        self.next_round = common.now + common.probe_interval();
        self.rounds.rotate_left(1);
        self.rounds[ROUNDS_KEPT - 1] = common.next_request;
        self.probed_back.clear();

        let Some(term) = common.hard.term.next() else { return };
        for node in common.others() {
            common.send(node, term, RequestBody::PreVote { last: None });
        }
        self.form_cluster_if_all_empty(common);
    }

    /// Probes an empty member that has sent a probe. Its request may predate a record that it has
    /// since received, so only a reply proves that it has none now.
    pub(super) fn probe_back(&mut self, common: &mut Common, from: &Identity) {
        if !may_form_cluster_with(common, from) {
            return;
        }
        common.defer_first_campaign_to(from);

        let asked = (from.node.clone(), from.disk);
        if self.probed_back.contains(&asked) {
            return;
        }
        self.probed_back.push(asked);

        // A reply from the member's previous disk no longer counts.
        self.empty.retain(|empty| empty.node != from.node || empty.disk == from.disk);
        common.send_probe(&from.node);
    }

    /// Whether the reply is to a probe sent before this node had a record.
    pub(super) fn is_obsolete_reply(&self, common: &Common, reply: &Reply) -> bool {
        common.hard.record.is_some() && reply.id < self.first_request
    }

    /// Handles a probe's reply: adopts the record in it, or notes whether its sender is empty.
    pub(super) fn receive_reply(&mut self, common: &mut Common, reply: &Reply) {
        if reply.id < self.rounds[0] {
            // The sender is too far away for this timing. Longer rounds outlast its next reply.
            return common.allow_for(common.timing.round_timeout() * 2);
        }

        // A member with a clearly higher priority should campaign first.
        common.defer_first_campaign_to(&reply.from);

        // `NotAMember` counts only from a node with a record; others have just a configured list.
        let has_record = reply.from.cluster_hash != ClusterHash(0);
        if has_record && reply.verdict == Verdict::Refused(Reason::NotAMember) {
            common.alarm(Alarm::NotAMember, Some(common.config.node.clone()));
        }

        // A1: a node with a leader adopts no record from others. The leader sends its own.
        if let ReplyBody::Vote { record: Some(record), .. } = &reply.body
            && common.leader.is_none()
        {
            return self.learn_record(common, record, reply.term, &reply.from);
        }

        // An empty member has no admitted disk, so it refuses a probe with one of these reasons.
        let may_be_empty =
            matches!(reply.verdict, Verdict::Refused(Reason::Amnesiac | Reason::StorageError));
        if !may_be_empty {
            // The sender does not list this node, does not consent yet, or rejected the probe.
            self.empty.retain(|empty| empty.node != reply.from.node);
        } else if may_form_cluster_with(common, &reply.from) {
            self.receive_empty_reply(common, reply);
        }
    }

    /// Handles a configured member's reply that it has no record.
    fn receive_empty_reply(&mut self, common: &mut Common, reply: &Reply) {
        let from = &reply.from;
        let is_late = reply.id < self.rounds[ROUNDS_KEPT - 1];
        if is_late && self.empty_disk_of(&from.node).is_some_and(|disk| disk != from.disk) {
            // The late reply may come from the member's previous disk.
            return;
        }

        let member =
            EmptyMember { node: from.node.clone(), disk: from.disk, replied_at: common.now };
        self.empty.retain(|empty| empty.node != from.node);
        self.empty.push(member);
        self.form_cluster_if_all_empty(common);
    }

    /// The disk from which `node` replied that it has no record, if it did.
    fn empty_disk_of(&self, node: &NodeId) -> Option<DiskId> {
        self.empty.iter().find(|empty| empty.node == *node).map(|empty| empty.disk)
    }

    /// Adopts the record that came with a refusal. A node without one thereby joins the cluster.
    pub(super) fn learn_record(
        &mut self,
        common: &mut Common,
        record: &Arc<Record>,
        term: Term,
        from: &Identity,
    ) {
        if common.hard.record.is_none() {
            // The sender has finished the bootstrap first. Install its record as if built here.
            let is_first = record.id == RecordId::default();
            if is_first && record.cluster_hash() == from.cluster_hash {
                return self.form_cluster(common, record.clone());
            }
            self.first_request = common.next_request;
            common.join_cluster(from.cluster_hash);
        }

        common.adopt_record(record, term, from);
    }

    /// Creates the first record once every configured member has replied that it has none.
    fn form_cluster_if_all_empty(&mut self, common: &mut Common) {
        if common.config.join_existing || self.lacks_consent(common) {
            return;
        }

        // Only recent replies count: a member may have received a record since.
        let cutoff = common.now.before(common.probe_interval() * 2);
        self.empty.retain(|empty| empty.replied_at >= cutoff);

        let mut members = Vec::new();
        for node in &common.config.members {
            let disk = if *node == common.config.node {
                Some(common.identity.disk)
            } else {
                self.empty_disk_of(node)
            };
            let Some(disk) = disk else { return };
            members.push(Member { node: node.clone(), disk, voter: true });
        }
        self.form_cluster(common, Arc::new(Record::first(members)));
    }

    /// Emits `MembersAwaited` if the set of members that have not replied has changed.
    fn announce_missing(&mut self, common: &mut Common) {
        let others = common.config.members.iter().filter(|node| **node != common.config.node);
        let missing: Vec<NodeId> =
            others.filter(|node| self.empty_disk_of(node).is_none()).cloned().collect();
        if missing != self.missing && !missing.is_empty() {
            self.missing = missing.clone();
            common.emit(EventKind::MembersAwaited { missing });
        }
    }

    /// Installs the first record, which counts as committed. Each listed disk may vote once it has
    /// stored the record.
    fn form_cluster(&mut self, common: &mut Common, record: Arc<Record>) {
        let cluster_hash = record.cluster_hash();
        self.first_request = common.next_request;
        common.join_cluster(cluster_hash);

        if record.has_voter(&common.config.node, common.identity.disk) {
            // This admits the disk: it may vote in every term.
            common.hard.votes_above = Some(Term(0));
            self.end_quarantine(common, record.members.len());
        }
        common.formed_at = Some(common.now);

        // F1: `fence_floor`, the lower bound on terms, applies at bootstrap and not at startup,
        // because a node that joins a running cluster must not exceed its leader's term.
        let floor = Term(common.config.fence_floor);
        if floor > common.hard.term {
            common.advance_term(floor);
        }

        let members = record.members.len();
        common.hard.record = Some(record.clone());
        common.committed = Some(record);
        common.storage.changed(PersistCause::Bootstrap);
        common.emit(EventKind::Bootstrapped { cluster_hash, members });
        common.warn_if_not_voting();
    }

    /// E3: these empty disks may replace those of a cluster whose leader still has a lease. So the
    /// first lease waits, unless a sole member has replaced only itself. A fence floor means that
    /// there was such a cluster, and a volatile member cannot tell: then the votes wait too.
    fn end_quarantine(&self, common: &mut Common, members: usize) {
        if common.config.fence_floor > 0 {
            return;
        }

        let is_plain = self.consent == (Consent::Given { keeps_quarantine: false });
        if members == 1 && (is_plain || common.config.volatile) {
            common.promises.forget_earlier_life();
        } else if is_plain && !common.config.volatile {
            common.promises.clear_quarantine();
        }
    }
}

impl Node {
    /// Whether this process has bootstrapped the cluster less than a lease ago. The fencing tokens of
    /// a cluster that it has replaced are then no lower than its own.
    pub(crate) fn is_in_new_cluster(&self, now: Time) -> bool {
        self.common.formed_at.is_some_and(|at| now < at + self.common.config.timing.promise_max)
    }

    /// Whether the reply withholds the cluster hash because the request was sent before this node
    /// joined. Such a reply does not indicate another cluster, and the core ignores it.
    pub(crate) fn is_outdated_refusal(&self, reply: &Reply) -> bool {
        reply.from.cluster_hash == ClusterHash::WITHHELD && reply.id < self.common.joined_at
    }
}

/// Whether both nodes hold no record, and may form the first one together.
fn may_form_cluster_with(common: &Common, from: &Identity) -> bool {
    let both_empty = common.hard.record.is_none() && from.cluster_hash == ClusterHash(0);
    both_empty && !common.config.join_existing && common.config.members.contains(&from.node)
}

impl Common {
    /// The time between two rounds of probes.
    pub(super) fn probe_interval(&self) -> Duration {
        self.timing.round_timeout() / 4
    }
}
