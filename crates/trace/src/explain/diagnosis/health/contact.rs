//! Finds out which members run at the end of the evidence, and which are in contact with the leader.

use std::collections::BTreeSet;

use hustings::internal::conditions::ConditionKind::StorageSlow;

use crate::explain::timeline::{Era, Event, History, Problem, SILENCE_MAX};
use crate::judge::{Absence, Presence};
use crate::{Fact, Name, SignOfLife};

pub(super) struct Contact<'h> {
    pub(super) history: &'h History,
    /// The present leadership.
    pub(super) era: Option<&'h Era>,
    /// The last records. They have a sign of life from each member that runs.
    pub(super) recent: &'h [Event],
    /// The voters that are down or out of contact.
    pub(super) missing: BTreeSet<&'h Name>,
    /// Those of `missing` that run, and know no leader.
    pub(super) apart: BTreeSet<&'h Name>,
    /// The members that recent records show in contact with the leader.
    pub(super) in_contact: BTreeSet<&'h Name>,
}

impl<'h> Contact<'h> {
    pub(super) fn of(history: &'h History) -> Contact<'h> {
        let at = history.span().1;
        let window = history.members.interval().map_or(SILENCE_MAX, |interval| 2 * interval);
        let recent = history.during(at.before(window), at);
        let era = history.eras().last().filter(|era| era.until.is_none() && era.is_established());

        let mut contact = Contact {
            history,
            era,
            recent,
            missing: BTreeSet::new(),
            apart: BTreeSet::new(),
            in_contact: era.map(|era| in_contact(era, recent)).unwrap_or_default(),
        };
        contact.missing = contact.missing_voters();
        if era.is_some() {
            let missing = contact.missing.iter().copied();
            contact.apart = missing.filter(|node| contact.runs_apart(node)).collect();
        }
        contact
    }

    pub(super) fn presence(&self, node: &Name) -> Presence {
        let has_records = self.has_recent_records(node);
        let is_voter = self.history.members.voters(self.history.span().1).contains(node);

        if self.missing.contains(node) {
            return match self.absence(node) {
                // A process that was killed a moment ago has recent records too.
                Absence::Silent | Absence::Certificate
                    if has_records && self.has_outlived_misses(node) =>
                {
                    Presence::Reports
                }
                absence => Presence::Absent(absence, format!("{node} is missing")),
            };
        }

        let is_unconfirmed = match self.era {
            // The records may only end before the leader misses the voter.
            Some(_) => is_voter && !self.in_contact.contains(node),
            // Records of the work, or summaries of omitted ones, do not show that the member knows no leader.
            None => self.recent.iter().all(|it| it.node() != node || hides_role(it)),
        };
        match has_records {
            true if !is_unconfirmed => Presence::Reports,
            false if self.in_contact.contains(node) => Presence::Heard,
            _ => Presence::Unknown,
        }
    }

    /// Returns the last sign of life of the member's present process, if it is recent.
    pub(super) fn last_sign(&self, node: &Name) -> Option<&'h SignOfLife> {
        let process = self.history.members.processes(node).last()?;
        let own = self.recent.iter().rev().filter(|it| it.node() == node && it.at >= process.first);
        own.into_iter().find_map(|event| match &event.record.fact {
            Fact::Alive(sign) => Some(&**sign),
            _ => None,
        })
    }

    fn missing_voters(&self) -> BTreeSet<&'h Name> {
        let history = self.history;
        let at = history.span().1;
        let Some(era) = self.era else {
            return history.members.voters(at).iter().filter(|it| self.is_down(it)).collect();
        };

        // A voter with a slow disk is shown by its condition instead.
        let slow = Vec::from_iter(history.reports(StorageSlow, at, at).map(|it| &it.node));
        let absent = history.absent.iter().map(|(node, _)| node);
        let absent = absent.filter(|node| **node != era.leader && !slow.contains(node));

        // Only the leader records a follower's return. Without its records, ask for fresh evidence.
        let has_leader_records = !history.silent().contains(&era.leader);
        absent.filter(|node| has_leader_records || self.is_down(node)).collect()
    }

    /// Whether `node` runs, and its last sign of life shows that it knows no leader.
    fn runs_apart(&self, node: &Name) -> bool {
        self.has_recent_records(node) && self.last_sign(node).is_some_and(|it| it.leader.is_none())
    }

    fn has_recent_records(&self, node: &Name) -> bool {
        let process = self.history.members.processes(node).last();
        process.is_some_and(|it| !it.has_exited() && !it.is_overdue(self.history.span().1))
    }

    /// Whether `node` has recorded anything since the others began to miss it.
    fn has_outlived_misses(&self, node: &Name) -> bool {
        let Some(process) = self.history.members.processes(node).last() else { return false };
        let mut absent = self.history.absent.iter().filter(|(absent, _)| absent == node);
        let timeout = self.history.members.timeout(process.last);
        self.apart.contains(node) || absent.any(|(_, since)| process.last > since.after(timeout))
    }

    /// Whether `node` has exited, or a peer failed to reach it while it recorded nothing.
    fn is_down(&self, node: &Name) -> bool {
        let process = self.history.members.processes(node).last();
        if process.is_some_and(|process| process.has_exited()) {
            return true;
        }

        let mut silent =
            self.recent.iter().filter(|it| process.is_none_or(|p| p.is_overdue(it.at)));
        silent.any(|event| miss_of(event, node).is_some())
    }

    /// Tells the kind of absence from the last attempt to reach `node`.
    fn absence(&self, node: &Name) -> Absence {
        use Problem::{AnsweredByAnother, Closed, MalformedReply, OtherCluster, Refused, Tls};

        let has_exited =
            self.history.members.processes(node).last().is_some_and(|it| it.has_exited());

        // A failed call says only `unreachable` where a sign of life has the exact cause.
        let mut misses = self.recent.iter().rev().filter_map(|event| miss_of(event, node));
        match misses.find(|cause| *cause != Problem::Unreachable) {
            Some(AnsweredByAnother | MalformedReply | OtherCluster)
                if !self.has_recent_records(node) =>
            {
                Absence::Displaced
            }
            Some(Tls) => Absence::Certificate,
            _ if has_exited => Absence::Exited,
            Some(Refused | Closed) if !self.has_recent_records(node) => Absence::Exited,
            _ => Absence::Silent,
        }
    }
}

/// Returns why the member that recorded `event` did not reach `node`, if it says so.
fn miss_of(event: &Event, node: &Name) -> Option<Problem> {
    let mut found = None;
    event.record.fact.misses(|peer, cause| {
        if peer == node {
            found = Some(cause);
        }
    });
    found
}

fn hides_role(event: &Event) -> bool {
    use Fact::{CollectiveState, StepLost, Thinned};
    matches!(event.record.fact, CollectiveState { .. } | StepLost { .. } | Thinned { .. })
}

fn in_contact<'h>(era: &Era, recent: &'h [Event]) -> BTreeSet<&'h Name> {
    let mut nodes = BTreeSet::new();
    for event in recent {
        match &event.record.fact {
            Fact::Alive(sign) if event.at >= era.since && sign.leader.is_some() => {
                let peers = sign.peers.iter().filter(|peer| peer.in_contact == Some(true));
                nodes.extend(peers.map(|peer| &peer.node).chain([event.node()]));
            }
            // The first signs of life come a second after an election.
            Fact::LeaderKnown { leader, .. } if event.record.term == Some(era.term) => {
                nodes.extend([event.node(), leader]);
            }
            _ => {}
        }
    }
    nodes
}
