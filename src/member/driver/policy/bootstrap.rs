//! Decides whether a group that has no membership record takes part in forming a new cluster.
//!
//! The core asks only the listed nodes, and the list may be older than the cluster. So a member
//! first listens for other nodes, and never bootstraps once one has shown a record. A new group
//! beside existing ones takes their members instead of the list's.

use std::time::Duration;

use super::addresses::Addresses;
use crate::raft::config::Timing;
use crate::raft::node::{Consent, Node};
use crate::raft::record::Record;
use crate::raft::types::{NodeId, Time};

/// The longest time to listen for connections. An added member redials often enough to connect
/// within it.
const LISTEN_TIME_MAX: Duration = Duration::from_secs(1);
/// The least time to listen if an `AddressRule` is set, which needs DNS lookups.
const LISTEN_TIME_WITH_RULE: Duration = Duration::from_secs(2);
/// The round trips until a probe is answered: one each for TCP, TLS and the probe.
const PROBE_ROUND_TRIPS: u32 = 3;
/// The listening is extended in steps of this length.
const EXTENSION_STEP: Duration = Duration::from_millis(10);

/// The bootstrap state that all groups of a member share.
#[derive(Debug)]
pub(crate) struct Bootstrap {
    listen_until: Time,
    /// The latest end of an extended listening period.
    listen_limit: Time,
    /// An `AddressRule` (from `admit` or a `StatefulSet`) maps unlisted nodes to addresses, so they
    /// may have joined an earlier cluster. Finding them needs DNS lookups, so listening takes
    /// longer. One may still lead on lease grants from disks that are now lost, so a bootstrap
    /// keeps the restart quarantine.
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
        let listen_until = now + Bootstrap::listen_time(timing, has_rule);
        Bootstrap {
            listen_until,
            // One election timeout for a caller's handshakes, and one until it campaigns.
            listen_limit: listen_until + timing.election_timeout_min * 2,
            has_rule,
            sibling: None,
            has_holder: false,
            is_open: true,
            is_stale: true,
        }
    }

    /// Returns the length of the listening period.
    pub(crate) fn listen_time(timing: &Timing, has_rule: bool) -> Duration {
        // With a rule, this member probes the unlisted nodes, however far they are. Their replies
        // take less time than the restart quarantine, which such a bootstrap keeps anyway.
        let probes =
            if has_rule { timing.distance_max() * PROBE_ROUND_TRIPS } else { Duration::ZERO };
        Bootstrap::contact_time(timing, has_rule).max(probes)
    }

    /// Returns the time within which an added member must connect to one with an empty disk.
    pub(crate) fn contact_time(timing: &Timing, has_rule: bool) -> Duration {
        if has_rule {
            LISTEN_TIME_WITH_RULE
        } else {
            timing.election_timeout_min.min(LISTEN_TIME_MAX)
        }
    }

    /// Goes on listening while a caller has connected and not sent a request: a distant member
    /// needs several round trips for that. Once the period has ended, it does not begin again.
    pub(crate) fn extend_listening(&mut self, now: Time, has_unheard_caller: bool) {
        if now < self.listen_until {
            return;
        }

        // A member that has a sibling knows its cluster, whose followers connect and send nothing.
        if has_unheard_caller && self.sibling.is_none() && now < self.listen_limit {
            self.listen_until = now + EXTENSION_STEP;
        } else {
            self.listen_limit = Time::ZERO;
        }
    }

    /// The end of the listening period, while it matters to that node.
    pub(crate) fn deadline(&self, now: Time, node: &Node) -> Time {
        let listens = now < self.listen_until && lacks_record(node);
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

        match &self.sibling {
            Some(sibling) if config.join_existing || !sibling.has_voters(&config.members) => {
                if sibling.is_committed {
                    Consent::With(sibling.voters.clone())
                } else {
                    Consent::Withheld(Vec::new())
                }
            }
            _ => Consent::Given { keeps_quarantine: self.has_rule },
        }
    }

    /// Whether the record of `node` shows that this member needs `join`: it has lost a disk, or the
    /// cluster has outgrown its list. With an address rule, it finds later members by itself.
    pub(crate) fn needs_join(&self, node: &Node) -> bool {
        let config = node.config();
        let Some(record) = &node.hard_state().record else { return false };
        if config.join_existing || config.volatile || self.has_rule {
            return false;
        }

        // In a bootstrap, too, a disk has no vote until the first record is stored.
        let has_lost_disk = node.is_amnesiac() && record.id.index > 0;
        has_lost_disk || record.members.iter().any(|member| !config.members.contains(&member.node))
    }

    /// Updates the shared state from each local group's core and the holders that it has seen.
    pub(crate) fn review<'a>(
        &mut self,
        mut groups: impl Iterator<Item = (&'a Node, &'a [NodeId])> + Clone,
    ) {
        self.is_stale = false;
        self.is_open = groups.clone().any(|(node, _)| lacks_record(node));
        self.sibling = Sibling::choose(groups.clone().map(|(node, _)| node));
        self.has_holder = self.sibling.is_none()
            && groups.any(|(node, holders)| lacks_record(node) && !holders.is_empty());
    }
}

impl Sibling {
    /// Chooses the group whose members a new group gets. Every member chooses the same: the first
    /// by name of those whose record is known to be committed.
    fn choose<'a>(groups: impl Iterator<Item = &'a Node>) -> Option<Sibling> {
        let (node, record) = groups
            .filter_map(|node| Some((node, record_as_voter(node)?)))
            .min_by_key(|&(node, _)| (node.committed().is_none(), &node.config().group))?;

        let voters = record.members.iter().filter(|member| member.voter);
        let voters = voters.map(|member| member.node.clone()).collect();
        Some(Sibling { voters, is_committed: node.committed().is_some() })
    }

    /// Whether its voters are exactly these nodes, in any order.
    fn has_voters(&self, nodes: &[NodeId]) -> bool {
        self.voters.len() == nodes.len() && self.voters.iter().all(|voter| nodes.contains(voter))
    }
}

/// Returns the committed record, or else the latest, if it gives this node a vote.
fn record_as_voter(node: &Node) -> Option<&Record> {
    let record: &Record = node.committed().or(node.hard_state().record.as_deref())?;
    let me = record.member(&node.config().node)?;
    me.voter.then_some(record)
}

fn lacks_record(node: &Node) -> bool {
    node.hard_state().record.is_none()
}
