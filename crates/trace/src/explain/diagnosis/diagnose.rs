//! Finds the faults of an incident: the one that opened it, an obstacle that prolonged it, and the
//! others. `verdict.rs` chooses the cause among them. An *era* is one leadership.

use std::time::Duration;

use super::cause::{Cause, HANDOVER_CAUSES};
use super::context::IncidentContext;
use super::fault::{Check, Fault, Remedy, owned};
use super::quorum::no_quorum;
use super::sign::Sign;
use crate::explain::timeline::{
    ESTABLISHMENT, ElectionOutcome, Event, Moment, Problem, Reason, Trigger, VOTES_ON_DISK, phases,
};
use crate::{Fact, Name, OrderBy};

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

        // Look for the first fault at the incident's member, or else at the leader `before` it.
        let subject = self.incident.member().or(self.before.map(|era| &era.leader));
        let own = subject
            .and_then(|node| take(&mut found, |it| it.members.contains(node) && !self.is_late(it)));
        // A leader that had no fault of its own lost its followers.
        let first = own
            .or_else(|| self.requested_election())
            .or_else(|| subject.and_then(|_| take(&mut found, |it| !self.is_late(it))));
        let first = first.or_else(|| self.cold_start());

        let mut obstacle = self.obstacle(&mut found, first.as_ref(), no_quorum);
        let opening = first.or_else(|| obstacle.take()).or_else(|| take(&mut found, |_| true));
        let opening = opening.unwrap_or_else(|| self.unexplained());
        let opening = if obstacle.is_none() { self.with_early_restart(opening) } else { opening };
        Findings { opening, obstacle, others: found }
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

    /// Adds to a long planned outage that a member stopped while another could not vote yet.
    fn with_early_restart(&self, finding: Fault) -> Fault {
        let from = self.incident.from;
        let is_long = self.after.is_some() && self.until.since(from) > self.timeout / 2;
        if finding.cause != Cause::Planned || !self.is_change() || !is_long {
            return finding;
        }
        let during = from..self.until;
        let mut stops =
            self.history.processes().filter(|it| it.is_stopped && during.contains(&it.last));
        let early = stops.find_map(|stop| {
            let mut others = self.voters().iter().filter(|node| **node != stop.node);
            let unready = others.find(|node| self.has_just_restarted(node, stop.last))?;
            Some(Sign::StoppedEarly { node: stop.node.clone(), unready: unready.clone() })
        });
        let Some(sign) = early else { return finding };
        finding.and(sign).with_remedy(Remedy::WaitUntilReady)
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

        // Faults with one cause are joined. A misconfiguration explains its members' silence.
        for finding in self.voters().iter().flat_map(|node| self.member_faults(node)) {
            match found
                .iter_mut()
                .find(|it| it.cause == finding.cause && self.is_late(it) == self.is_late(&finding))
            {
                _ if finding.cause == Cause::Unknown
                    && misconfigured.contains(&finding.members[0]) => {}
                Some(known) => known.join(finding),
                None => found.push(finding),
            }
        }

        // These faults make calls fail although the process runs.
        let hinders = |finding: &&Fault| {
            use Cause::{CertificateExpired, FailedDisk, Misconfigured, SlowDisk, StarvedCpu};
            let cause = finding.cause;
            matches!(cause, Misconfigured | CertificateExpired | SlowDisk | FailedDisk | StarvedCpu)
        };
        let slow = self.slow_writes();
        let faulty: Vec<&Name> =
            found.iter().filter(hinders).flat_map(|f| &f.members).chain(slow.into_keys()).collect();

        // Stalls lengthen round trips too, which then say nothing about the network.
        let is_stalling =
            found.iter().any(|f| matches!(f.cause, Cause::Paused | Cause::StarvedCpu));
        let network = if is_stalling { None } else { self.slow_network() };
        found.extend(network.or_else(|| self.cut(&faulty)));

        found.order_by_key(|finding| (finding.cause == Cause::Unknown, finding.at));
        found
    }

    /// Explains an election that a transfer or a manual campaign started.
    fn requested_election(&self) -> Option<Fault> {
        let candidate = self.events.iter().find_map(|event| match &event.record.fact {
            Fact::ElectionStarted { trigger, .. }
                if matches!(Trigger::of(trigger), Trigger::Transfer | Trigger::Manual) =>
            {
                Some(event.node())
            }
            _ => None,
        })?;
        // A lone member campaigns in this way after its lease has lapsed.
        let before = self.before.filter(|era| era.lapsed.is_none())?;
        let leader = &before.leader;

        // Without the leader's own record of its end, the transfer may also be due to failed work.
        // That does not hold for releases without signs of life: they resigned after a failure, so
        // their transfers were planned.
        if before.end.is_none() && self.members.interval().is_some() && self.has_resigned() {
            let sign = Sign::UnrecordedHandover { leader: leader.clone(), to: candidate.clone() };
            let finding = self.finding(Cause::Unknown, &[leader], sign);
            return Some(finding.one_of(&HANDOVER_CAUSES, Check::JournalOrLog));
        }
        Some(self.finding(Cause::Planned, &[leader], Sign::CampaignedOnRequest(candidate.clone())))
    }

    /// Returns a finding if this is the first election after the members started.
    fn cold_start(&self) -> Option<Fault> {
        let has_started = |node: &&Name| {
            let first = self.members.processes(node).first();
            first.is_some_and(|process| process.has_start && process.first <= self.until)
        };
        let started: Vec<&Name> = self.voters().iter().filter(has_started).collect();
        // A member that ran before the evidence begins has seen an earlier leader go.
        let ran_before =
            || self.history.processes().any(|it| !it.has_start && it.first <= self.until);
        let is_first = self.incident.is_start(self.history)
            && self.after.is_some_and(|era| {
                era.term == 1
                    || (!ran_before() && self.members.blocks_quorum(started.len(), self.from))
            });
        let sign = Sign::FirstStart(owned(&started));
        (is_first && !started.is_empty()).then(|| self.finding(Cause::ColdStart, &[], sign))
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

        if let Some(era) = self.before.filter(|_| self.incident.is_runoff(self.history)) {
            let sign = Sign::Deposed(era.leader.clone());
            return self.finding(Cause::SplitVote, &[], sign);
        }

        if let Some(era) = self.before.filter(|_| self.has_resigned()) {
            if era.revoked.as_ref().is_some_and(|(_, cause)| *cause == Reason::StorageStalled) {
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

    /// Returns the fault that prolonged the outage, if it accounts for most of the time.
    fn obstacle(
        &self,
        found: &mut Vec<Fault>,
        first: Option<&Fault>,
        no_quorum: Option<Fault>,
    ) -> Option<Fault> {
        if !self.is_change() {
            return None;
        }

        // No election can succeed while the disks that a quorum needs cannot be admitted.
        if self.alarms().any(|(_, alarm, _)| alarm == Problem::DiskAdmissionImpossible) {
            let is_lost = |finding: &Fault| finding.cause == Cause::LostDisk;
            return take(found, is_lost)
                .or_else(|| no_quorum.filter(|_| !first.is_some_and(is_lost)));
        }

        // The outage is prolonged if it is not over, or if half of it passed between noticing the
        // loss and the winning campaign.
        let (failures, outage) = (self.failures(), self.until.since(self.incident.from));
        let failed: u64 = failures.values().sum();
        let (began, lost) = self.time_lost();
        let is_prolonged = self.incident.until.is_none()
            || (lost * 2 >= outage && (failed > 0 || lost >= self.timeout));
        let is_setup =
            |f: &Fault| matches!(f.cause, Cause::Misconfigured | Cause::CertificateExpired);
        let misconfigured = if is_prolonged { take(found, is_setup) } else { None };
        if let Some(finding) = misconfigured.or(no_quorum) {
            return Some(finding);
        }

        // A slow disk is next. The writes of a stalled process are slow whatever its disk does.
        let count = |outcomes: [ElectionOutcome; 2]| -> u64 {
            outcomes.iter().filter_map(|o| failures.get(o)).sum()
        };
        let late = count([ElectionOutcome::VotesLate, ElectionOutcome::NotEstablished]);
        let mut slow = self.slow_writes();
        slow.retain(|node, _| self.members.stalls(node, self.from, self.until).is_empty());
        // No election follows the last member's shutdown.
        if failed == 0 && self.incident.until.is_none() && self.history.is_stopped() {
            slow.clear();
        }
        // Blame the slowest write if it took half of an outage without failed elections, if the
        // winner waited for it, or if elections failed on late votes or an uncommitted no-op.
        if let Some((node, took)) = slow.into_iter().max_by_key(|(_, took)| *took)
            && first.is_none_or(|first| first.cause != Cause::SlowDisk)
            && ((failed == 0 && took * 2 >= outage)
                || self.has_waited_for_writes(took, outage)
                || (is_prolonged && late > 0))
        {
            let sign = Sign::ElectionWaitedForDisk { node: node.clone(), took };
            let finding = Fault::new(Cause::SlowDisk, &[node], began, sign);
            return take(found, |f| f.cause == Cause::SlowDisk).or(Some(finding));
        }

        // Then comes any other fault that can block an election, or else split votes.
        let split = count([ElectionOutcome::SplitVote, ElectionOutcome::Lost]);
        let sign = Sign::SplitVotes { split, failed };
        // One `Lost` is no split vote, since a lone candidate also loses while voters hear their
        // leader. A brief split is normal after a routine fault: a start or a planned change.
        let is_routine = first.is_some_and(Fault::is_routine);
        let is_split = !(is_routine && lost < 2 * self.timeout)
            && (split > 1 || failures.contains_key(&ElectionOutcome::SplitVote))
            && split * 2 >= failed
            && first.is_none_or(|first| first.cause != Cause::ShortTimeouts);
        let blocks =
            |f: &Fault| !matches!(f.cause, Cause::Planned | Cause::Crash | Cause::RestartLoop);
        if is_prolonged && first.is_none_or(|first| first.cause != Cause::FailedDisk) {
            return take(found, blocks)
                .or(is_split.then(|| Fault::new(Cause::SplitVote, &[], began, sign)))
                .or_else(|| self.hidden_obstacle(began, Sign::ElectionsFailed(lost)));
        }

        // On a slow disk no election fails, but the one that is won takes long.
        let won_in = self.after?.established?.since(began.after(lost));
        if won_in < self.timeout || won_in * 2 < outage {
            return None;
        }
        self.hidden_obstacle(began, Sign::SlowElection(won_in))
    }

    /// Reports an unknown cause for a prolonged election, if a participating voter has no records.
    fn hidden_obstacle(&self, began: Moment, sign: Sign) -> Option<Fault> {
        let silent = self.history.silent();
        self.after.filter(|_| !self.is_prompt_start())?;
        // A voter that refuses connections was down, and took no part.
        silent.iter().find(|node| !self.is_refusing(node))?;
        let candidates = [Cause::SlowDisk, Cause::Paused, Cause::Cut, Cause::SplitVote];
        let check = Check::JournalsOf(silent);
        Some(Fault::new(Cause::Unknown, &[], began, sign).one_of(&candidates, check))
    }

    /// Returns when the leader's loss was noticed, and the time from then to the winning campaign.
    fn time_lost(&self) -> (Moment, Duration) {
        let events = self.history.during(self.from, self.until);
        let campaigns = |event: &&Event| matches!(event.record.fact, Fact::ElectionStarted { .. });
        // Where the journal of a candidate is missing, its voters show that it campaigned.
        let notices = |event: &&Event| {
            campaigns(event)
                || matches!(&event.record.fact, Fact::LeaderLost { leader, .. } if leader != event.node())
        };
        let began = events.iter().find(notices).map_or(self.until, |event| event.at);
        let wins = |event: &&Event| self.after.is_some_and(|era| era.leader == *event.node());
        let won = events.iter().filter(campaigns).rfind(wins);
        (began, won.map_or(self.until, |event| event.at).since(began))
    }

    /// Whether the winner's votes and no-op took half of the incident, and writes of this length
    /// account for that. Each of the two may queue behind another write.
    fn has_waited_for_writes(&self, write: Duration, outage: Duration) -> bool {
        let waited: Duration = phases(self.history, self.incident)
            .into_iter()
            .filter(|(phase, _)| [VOTES_ON_DISK, ESTABLISHMENT].contains(phase))
            .map(|(_, took)| took)
            .sum();
        waited * 2 >= outage && write * 4 >= waited
    }
}

/// Removes and returns the first fault that matches.
fn take(found: &mut Vec<Fault>, is_wanted: impl FnMut(&Fault) -> bool) -> Option<Fault> {
    found.iter().position(is_wanted).map(|at| found.remove(at))
}
