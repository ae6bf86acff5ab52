//! Completes each process by what its peers recorded: whether it ran on after its last record, or
//! had exited.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{CLOCK_ERROR, Members};
use crate::event::Event;
use crate::explain::timeline::codes::Problem;
use crate::explain::timeline::contact::tolerated_refusals;
use crate::explain::timeline::process::{Process, SILENCE_MAX};
use crate::moment::Moment;
use crate::{Fact, Name};

/// When a connection was last refused although the peer ran, by caller and peer.
type FalseRefusals<'h> = BTreeMap<(&'h Name, &'h Name), Moment>;

impl Members {
    /// Sets `heard_at`, `refused_at` and `is_incomplete` of each process.
    pub(super) fn apply_views_of_peers(&mut self, events: &[Event]) {
        // Contact comes first, because a refusal says nothing of a process that lacks records.
        for event in events {
            self.apply_contact(event);
        }
        self.apply_refusals(events);

        for processes in self.processes.values_mut() {
            mark_missing_restarts(processes);
        }
    }

    fn apply_contact(&mut self, event: &Event) {
        match &event.record.fact {
            Fact::PeerLost { peer, silent_for: Some(silence), .. } => {
                self.apply_heard(peer, event.at.before(*silence), Duration::ZERO);
            }
            Fact::Alive(sign) => {
                for peer in &sign.peers {
                    if peer.in_contact == Some(true) && peer.round_trip.is_some() {
                        self.apply_heard(&peer.node, event.at, sign.election_timeout);
                    }
                }
            }
            _ => {}
        }
    }

    /// Notes that `peer` was heard in the time `within` before `at`. If that is well after its last
    /// record, its records are incomplete.
    fn apply_heard(&mut self, peer: &Name, at: Moment, within: Duration) {
        let Some(process) = self.process_mut(peer, at) else { return };
        let earliest = at.before(within);
        process.is_incomplete |= process.is_overdue(earliest);
        process.heard_at = process.heard_at.max(earliest);
    }

    fn apply_refusals(&mut self, events: &[Event]) {
        let tolerated = tolerated_refusals(events);
        let mut false_refusals = FalseRefusals::new();

        for (index, event) in events.iter().enumerate() {
            if tolerated.contains(&index) {
                continue;
            }
            event.record.fact.misses(|peer, cause| {
                if cause == Problem::Refused {
                    self.apply_refusal(event, peer, &mut false_refusals);
                }
            });
        }
    }

    /// Sets the peer's `refused_at`, if this is the first refusal that shows its exit.
    fn apply_refusal<'h>(
        &mut self,
        event: &'h Event,
        peer: &'h Name,
        false_refusals: &mut FalseRefusals<'h>,
    ) {
        let (caller, at) = (event.node(), event.at);
        let timeout = self.timeout(at);
        let Some(process) = self.process_mut(peer, at) else { return };

        if at.after(CLOCK_ERROR) < process.last {
            // The process still ran. Just after its start, its port may not be open yet.
            let is_starting = process.has_start && at <= process.first.after(2 * timeout);
            if !is_starting {
                false_refusals.insert((caller, peer), at);
            }
            return;
        }

        // A sign of life repeats the outcome of an earlier attempt.
        let is_repeated = matches!(event.record.fact, Fact::Alive(_)) && !process.is_overdue(at);
        // A caller that was also refused shortly before, while the process ran, has a wrong address
        // or is behind a firewall.
        let is_unreliable = false_refusals.get(&(caller, peer)).is_some_and(|refused| {
            let is_of_this_process = *refused >= process.first || !process.has_start;
            is_of_this_process && process.last.since(*refused) <= SILENCE_MAX
        });

        if !is_repeated && !is_unreliable && !process.is_incomplete {
            process.refused_at.get_or_insert(at);
        }
    }

    /// Returns the newest process of `node` that had begun by `at`.
    fn process_mut(&mut self, node: &Name, at: Moment) -> Option<&mut Process> {
        let processes = self.processes.get_mut(node)?;
        match processes.partition_point(|process| process.first <= at) {
            // A process whose start is not in the evidence may have run long before its records.
            0 => processes.first_mut().filter(|process| !process.has_start),
            begun => processes.get_mut(begun - 1),
        }
    }
}

/// Marks a process as incomplete if neither its end nor the next start is recorded. The records of
/// that time are missing, so the restart may have been clean and quick.
fn mark_missing_restarts(processes: &mut [Process]) {
    for at in 1..processes.len() {
        let Process { has_start, first, .. } = processes[at];
        let former = &mut processes[at - 1];
        former.is_incomplete |= !has_start && !former.has_exited() && former.is_overdue(first);
    }
}
