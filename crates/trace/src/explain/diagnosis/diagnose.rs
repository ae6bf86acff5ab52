//! Finds the faults of an incident: the one that opened it, an obstacle that prolonged it, and the
//! others. `verdict.rs` chooses the cause among them. An *era* is one leadership.

mod obstacle;

use std::time::Duration;

use super::cause::{Cause, HANDOVER_CAUSES};
use super::context::IncidentContext;
use super::fault::{Check, Fault, Remedy, owned, take};
use super::quorum::no_quorum;
use super::sign::Sign;
use crate::explain::timeline::{Event, Moment, Reason, Trigger};
use crate::{Fact, Name, OrderBy, legacy};

#[derive(Debug)]
pub(crate) struct Findings {
    pub(crate) opening: Fault,
    pub(crate) obstacle: Option<Fault>,
    pub(crate) others: Vec<Fault>,
}

impl IncidentContext<'_> {
    pub(crate) fn diagnose(&self) -> Findings {
        let mut found = self.faults();
        let no_quorum = if self.is_prompt_start() { None } else { no_quorum(self) };

        let first = self.take_first_fault(&mut found);
        let mut obstacle = self.obstacle(&mut found, first.as_ref(), no_quorum);

        // Without a first fault, the obstacle or any other fault opens the incident.
        let mut opening = first
            .or_else(|| obstacle.take())
            .or_else(|| take(&mut found, |_| true))
            .unwrap_or_else(|| self.unexplained());

        if obstacle.is_none()
            && opening.cause == Cause::Planned
            && let Some(sign) = self.early_stop()
        {
            opening = opening.and(sign).with_remedy(Remedy::WaitUntilReady);
        }
        Findings { opening, obstacle, others: found }
    }

    /// Returns the fault that began the incident, and removes it from `found`.
    fn take_first_fault(&self, found: &mut Vec<Fault>) -> Option<Fault> {
        // Look at the incident's member, or else at the leader before it.
        let subject = self.incident.member().or(self.before.map(|era| &era.leader));
        let Some(subject) = subject else { return self.cold_start() };

        take(found, |it| it.members.contains(subject) && !self.is_late(it))
            .or_else(|| self.requested_election())
            // A leader that had no fault of its own lost its followers.
            .or_else(|| take(found, |it| !self.is_late(it)))
            .or_else(|| self.cold_start())
    }

    /// Whether the fault came after the leader was lost, as an operator's restart does.
    fn is_late(&self, fault: &Fault) -> bool {
        let Some(era) = self.before else { return false };
        let paused_leader = fault.cause == Cause::Paused && fault.members.contains(&era.leader);
        match era.lapsed {
            Some(lapsed) if fault.cause == Cause::Planned => fault.at > lapsed,
            // A pause that ended the leadership can begin seconds after the leader's last record.
            _ if paused_leader && era.step_down == Some(Reason::Paused) => false,
            // A member that hands over needs a moment to stop, and other faults to be noticed.
            _ => fault.at.since(self.incident.from) > self.timeout.max(Duration::from_secs(1)),
        }
    }

    /// Finds a member that stopped in a long outage while another could not vote yet.
    fn early_stop(&self) -> Option<Sign> {
        let from = self.incident.from;
        let is_long = self.after.is_some() && self.until.since(from) > self.timeout / 2;
        if !self.is_change() || !is_long {
            return None;
        }

        let during = from..self.until;
        let mut stops =
            self.history.processes().filter(|it| it.is_stopped && during.contains(&it.last));
        stops.find_map(|stop| {
            let mut others = self.voters().iter().filter(|node| **node != stop.node);
            let unready = others.find(|node| self.has_just_restarted(node, stop.last))?;
            Some(Sign::StoppedEarly { node: stop.node.clone(), unready: unready.clone() })
        })
    }

    /// Whether `node` restarted within an election timeout before `at`, and did not stop then too.
    fn has_just_restarted(&self, node: &Name, at: Moment) -> bool {
        self.members.process(node, at).is_some_and(|process| {
            let is_restart = process.has_start && process.incarnation > 1;
            let keeps_running = process.last > at.after(self.timeout / 2);
            is_restart && keeps_running && at.since(process.first) < self.timeout
        })
    }

    /// Returns the faults of configuration, members and network: known causes first, then by time.
    fn faults(&self) -> Vec<Fault> {
        let mut found: Vec<Fault> = self.misconfiguration().into_iter().collect();
        let misconfigured =
            found.first().map(|finding| finding.members.clone()).unwrap_or_default();

        for fault in self.voters().iter().flat_map(|node| self.member_faults(node)) {
            // A misconfiguration explains its members' silence.
            if fault.cause == Cause::Unknown && misconfigured.contains(&fault.members[0]) {
                continue;
            }

            // Join faults with one cause, unless only one of them came after the leader's loss.
            let is_late = self.is_late(&fault);
            match found.iter_mut().find(|it| it.cause == fault.cause && self.is_late(it) == is_late)
            {
                Some(known) => known.join(fault),
                None => found.push(fault),
            }
        }

        found.extend(self.network_fault(&found));
        found.order_by_key(|fault| (fault.cause == Cause::Unknown, fault.at));
        found
    }

    /// Returns a fault of the network that the faults in `found` do not explain.
    fn network_fault(&self, found: &[Fault]) -> Option<Fault> {
        // Stalls lengthen round trips too, which then say nothing about the network.
        let is_stalling =
            found.iter().any(|it| matches!(it.cause, Cause::Paused | Cause::StarvedCpu));
        if !is_stalling && let Some(slow) = self.slow_network() {
            return Some(slow);
        }

        let hindering = found.iter().filter(|it| hinders_calls(it));
        let mut faulty: Vec<&Name> = hindering.flat_map(|it| &it.members).collect();
        faulty.extend(self.slow_writes().into_keys());
        self.cut(&faulty)
    }

    /// Explains an election that a transfer or a manual campaign started.
    fn requested_election(&self) -> Option<Fault> {
        let candidate = self.events.iter().find(|event| is_requested_campaign(event))?.node();

        // A lone member campaigns in this way after its lease has lapsed.
        let before = self.before.filter(|era| era.lapsed.is_none())?;
        let leader = &before.leader;

        // Without the leader's own record of its end, the transfer may also be due to failed work.
        let is_planned = legacy::transfers_only_as_planned(self.members.interval());
        if before.end.is_none() && !is_planned && self.has_resigned() {
            let sign = Sign::UnrecordedHandover { leader: leader.clone(), to: candidate.clone() };
            let finding = self.finding(Cause::Unknown, &[leader], sign);
            return Some(finding.one_of(&HANDOVER_CAUSES, Check::JournalOrLog));
        }
        Some(self.finding(Cause::Planned, &[leader], Sign::CampaignedOnRequest(candidate.clone())))
    }

    /// Returns a finding if this is the first election after the members started.
    fn cold_start(&self) -> Option<Fault> {
        let era = self.after?;
        let started: Vec<&Name> = self.voters().iter().filter(|it| self.has_started(it)).collect();
        if started.is_empty() || !self.incident.is_start(self.history) {
            return None;
        }

        // In a later term, no quorum may have run before these members started. A member that ran
        // before the evidence begins has seen an earlier leader go.
        if era.term != 1 {
            let mut processes = self.history.processes();
            let ran_before = processes.any(|it| !it.has_start && it.first <= self.until);
            if ran_before || !self.members.blocks_quorum(started.len(), self.from) {
                return None;
            }
        }
        Some(self.finding(Cause::ColdStart, &[], Sign::FirstStart(owned(&started))))
    }

    /// Whether the records of `node` begin with a start, by the end of the incident.
    fn has_started(&self, node: &Name) -> bool {
        let first = self.members.processes(node).first();
        first.is_some_and(|process| process.has_start && process.first <= self.until)
    }

    /// Whether this is a cold start that soon had a leader. Members never start at the same moment,
    /// so the first refusals and failed elections are no fault.
    fn is_prompt_start(&self) -> bool {
        self.until.since(self.incident.from) < 2 * self.timeout && self.cold_start().is_some()
    }

    /// Returns the cause of an incident without findings: mostly unknown, with the possible causes.
    fn unexplained(&self) -> Fault {
        if let Some(node) = self.incident.member() {
            let sign = Sign::OutOfContact(node.clone());
            let candidates =
                [Cause::Cut, Cause::FlappingLink, Cause::Paused, Cause::Crash, Cause::Planned];
            let check = Check::JournalsOrLoad;
            return self.finding(Cause::Unknown, &[node], sign).one_of(&candidates, check);
        }

        if let Some(era) = self.before
            && self.incident.is_runoff(self.history)
        {
            let sign = Sign::Deposed(era.leader.clone());
            return self.finding(Cause::SplitVote, &[], sign);
        }

        if let Some(era) = self.before
            && self.has_resigned()
        {
            if matches!(era.revoked, Some((_, Reason::StorageStalled))) {
                let sign = Sign::ResignedForDisk(era.leader.clone());
                return self
                    .finding(Cause::Unknown, &[&era.leader], sign)
                    .one_of(&[Cause::SlowDisk, Cause::FailedDisk], Check::Log);
            }
            let sign = Sign::ResignedWithoutReason(era.leader.clone());
            let finding = self.finding(Cause::Unknown, &[&era.leader], sign);
            let remedy = Remedy::ReadMemberLog(era.leader.clone());
            return finding.one_of(&HANDOVER_CAUSES, Check::Log).with_remedy(remedy);
        }

        let others = [Cause::Crash, Cause::Paused, Cause::Cut, Cause::ColdStart];
        self.finding(Cause::Unknown, &[], Sign::NoElectionRecorded)
            .one_of(&[&HANDOVER_CAUSES[..], &others].concat(), Check::EarlierJournals)
    }
}

/// Whether this fault makes calls fail although the process runs.
fn hinders_calls(fault: &Fault) -> bool {
    use Cause::{CertificateExpired, FailedDisk, Misconfigured, SlowDisk, StarvedCpu};
    matches!(fault.cause, Misconfigured | CertificateExpired | SlowDisk | FailedDisk | StarvedCpu)
}

fn is_requested_campaign(event: &Event) -> bool {
    let Fact::ElectionStarted { trigger, .. } = &event.record.fact else { return false };
    matches!(Trigger::of(trigger), Trigger::Transfer | Trigger::Manual)
}
