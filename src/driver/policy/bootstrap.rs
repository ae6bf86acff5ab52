//! Decides whether a group that has no record (the replicated log entry that lists the members)
//! takes part in a bootstrap, which creates the first one.
//!
//! The core asks only the listed nodes, and the list may be older than the cluster. So a member
//! first listens for other nodes, and never bootstraps once one has shown a record. A new group
//! beside existing ones takes their members instead of the list's.

use std::time::Duration;

use super::addresses::{Addresses, LISTEN_TIME_WITH_RULE};
use crate::config::Timing;
use crate::node::{Consent, Node};
use crate::record::Record;
use crate::types::{NodeId, Time};

/// The longest time to listen. An added member redials often enough to be heard within it.
const LISTEN_TIME_MAX: Duration = Duration::from_secs(1);

/// The bootstrap state that all groups of a member share.
#[derive(Debug)]
pub(crate) struct Bootstrap {
    listen_until: Time,
    /// An `AddressRule` (from `admit` or a `StatefulSet`) maps unlisted nodes to addresses, so they
    /// may have joined an earlier cluster. Finding them needs DNS lookups, so listening takes
    /// longer. One may still lead on lease grants from disks that are now lost, so a bootstrap
    /// keeps the restart quarantine (the time after a start in which a member does not vote).
    has_rule: bool,
    /// The voters of a local group that has a record.
    sibling: Option<Sibling>,
    /// No local group has a record, and one has seen a node that has. Shared because requests from
    /// such nodes are rate limited, so that not every group sees one.
    has_holder: bool,
    /// Some local group had no record at the last `review`. Once false, reviews stop for good.
    pub(crate) is_open: bool,
    /// A `review` is due: since the last, a group has emitted an event or stepped without a record.
    pub(crate) is_stale: bool,
}

#[derive(Debug)]
struct Sibling {
    voters: Vec<NodeId>,
    is_committed: bool,
}

impl Bootstrap {
    /// Starts the listening period. Call when the transport has started.
    pub(crate) fn new(now: Time, timing: &Timing, has_rule: bool) -> Bootstrap {
        Bootstrap {
            listen_until: now + Bootstrap::listen_time(timing, has_rule),
            has_rule,
            sibling: None,
            has_holder: false,
            is_open: true,
            is_stale: true,
        }
    }

    /// Returns the length of the listening period.
    pub(crate) fn listen_time(timing: &Timing, has_rule: bool) -> Duration {
        match has_rule {
            true => LISTEN_TIME_WITH_RULE,
            false => timing.election_timeout_min.min(LISTEN_TIME_MAX),
        }
    }

    /// The end of the listening period, while it matters to that node.
    pub(crate) fn deadline(&self, now: Time, node: &Node) -> Time {
        let listens = now < self.listen_until && node.hard_state().record.is_none();
        if listens { self.listen_until } else { Time::NEVER }
    }

    /// Decides whether `node`, which has no record, may bootstrap. `holders` have shown it one.
    /// - `Withheld`: no, only probe, including any unlisted `holders` whose address is known. The
    ///   member still listens, has seen a record, or waits for the sibling's record to commit.
    /// - `With`: yes, with the voters of the sibling (a local group that has a record), because
    ///   they differ from the listed members or `join_existing` is set.
    /// - `Given`: otherwise yes, with the listed members, unless `join_existing` is set.
    pub(crate) fn consent(
        &self,
        now: Time,
        node: &Node,
        holders: &[NodeId],
        addresses: &Addresses,
    ) -> Consent {
        let config = node.config();
        if now < self.listen_until || self.has_holder || !holders.is_empty() {
            let is_known =
                |node: &&NodeId| !config.members.contains(node) && addresses.of(node).is_some();
            return Consent::Withheld(holders.iter().filter(is_known).cloned().collect());
        }
        let is_as_listed = |voters: &[NodeId]| {
            voters.len() == config.members.len()
                && voters.iter().all(|voter| config.members.contains(voter))
        };
        match &self.sibling {
            Some(sibling) if config.join_existing || !is_as_listed(&sibling.voters) => {
                match sibling.is_committed {
                    true => Consent::With(sibling.voters.clone()),
                    false => Consent::Withheld(Vec::new()),
                }
            }
            _ => Consent::Given { keeps_quarantine: self.has_rule },
        }
    }

    /// Chooses the group whose members a new group gets. Every member chooses the same: the first
    /// by name of those whose record is known to be committed.
    pub(crate) fn review<'a>(
        &mut self,
        mut groups: impl Iterator<Item = (&'a Node, &'a [NodeId])> + Clone,
    ) {
        self.is_stale = false;
        let is_blank = |node: &Node| node.hard_state().record.is_none();
        self.is_open = groups.clone().any(|(node, _)| is_blank(node));
        let records = groups.clone().filter_map(|(node, _)| {
            let committed = node.committed();
            let record: &Record = committed.or(node.hard_state().record.as_deref())?;
            let votes = record.member(&node.config().node).is_some_and(|me| me.voter);
            votes.then_some(((committed.is_none(), &node.config().group), record))
        });
        self.sibling = records.min_by_key(|(key, _)| *key).map(|((is_unknown, _), record)| {
            let voters = record.members.iter().filter(|member| member.voter);
            let voters = voters.map(|member| member.node.clone()).collect();
            Sibling { voters, is_committed: !is_unknown }
        });
        self.has_holder = self.sibling.is_none()
            && groups.any(|(node, holders)| is_blank(node) && !holders.is_empty());
    }
}
