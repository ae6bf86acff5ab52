//! Finds the fault that prolonged an outage, if it accounts for most of the time.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::Fact;
use crate::explain::diagnosis::cause::Cause;
use crate::explain::diagnosis::context::IncidentContext;
use crate::explain::diagnosis::fault::{Check, Fault, take};
use crate::explain::diagnosis::sign::Sign;
use crate::explain::timeline::{
    ESTABLISHMENT, ElectionOutcome, Event, Moment, Problem, VOTES_ON_DISK, phases,
};

/// The course of the elections in one outage.
struct Elections {
    /// The length of the outage.
    outage: Duration,
    /// When the leader's loss was noticed.
    began: Moment,
    /// The time from `began` to the winning campaign.
    time_lost: Duration,
    failures: BTreeMap<ElectionOutcome, u64>,
    /// The sum of `failures`.
    failed: u64,
}

impl Elections {
    fn count(&self, outcomes: &[ElectionOutcome]) -> u64 {
        outcomes.iter().filter_map(|outcome| self.failures.get(outcome)).sum()
    }
}

impl IncidentContext<'_> {
    /// Returns the obstacle, and removes it from `found`. `first` is the fault that began the
    /// outage.
    pub(super) fn obstacle(
        &self,
        found: &mut Vec<Fault>,
        first: Option<&Fault>,
        no_quorum: Option<Fault>,
    ) -> Option<Fault> {
        if !self.is_change() {
            return None;
        }
        let first_cause = first.map(|first| first.cause);

        // No election can succeed while the disks that a quorum needs cannot be admitted.
        if self.has_alarm(&Problem::DiskAdmissionImpossible) {
            let lost_disk = take(found, |it| it.cause == Cause::LostDisk);
            if first_cause == Some(Cause::LostDisk) {
                return lost_disk;
            }
            return lost_disk.or(no_quorum);
        }

        // A misconfiguration comes before the lack of a quorum, which it may have caused.
        let elections = self.elections();
        let is_prolonged = self.is_prolonged(&elections);
        if is_prolonged && let Some(fault) = take(found, is_of_configuration) {
            return Some(fault);
        }
        if no_quorum.is_some() {
            return no_quorum;
        }

        if first_cause != Some(Cause::SlowDisk)
            && let Some(slow_write) = self.slow_write_obstacle(&elections)
        {
            return take(found, |it| it.cause == Cause::SlowDisk).or(Some(slow_write));
        }

        if is_prolonged && first_cause != Some(Cause::FailedDisk) {
            let sign = Sign::ElectionsFailed(elections.time_lost);
            return take(found, can_block_election)
                .or_else(|| self.split_votes(&elections, first))
                .or_else(|| self.hidden_obstacle(elections.began, sign));
        }
        self.slow_election(&elections)
    }

    fn elections(&self) -> Elections {
        let events = self.history.during(self.from, self.until);
        let began = events.iter().find(|it| notices_loss(it)).map_or(self.until, |it| it.at);

        let winner = self.after.map(|era| &era.leader);
        let winning = events.iter().rfind(|it| is_campaign(it) && Some(it.node()) == winner);
        let time_lost = winning.map_or(self.until, |it| it.at).since(began);

        let failures = self.failures();
        let failed = failures.values().sum();
        let outage = self.until.since(self.incident.from);
        Elections { outage, began, time_lost, failures, failed }
    }

    /// Whether the outage is not over, or half of it passed before the winning campaign.
    fn is_prolonged(&self, elections: &Elections) -> bool {
        let Elections { outage, time_lost, failed, .. } = *elections;
        self.incident.until.is_none()
            || (time_lost * 2 >= outage && (failed > 0 || time_lost >= self.timeout))
    }

    /// Blames the slowest write if it took half of an outage without failed elections, if the
    /// winner waited for it, or if elections failed on late votes or an uncommitted no-op.
    fn slow_write_obstacle(&self, elections: &Elections) -> Option<Fault> {
        // No election follows the last member's shutdown.
        if elections.failed == 0 && self.incident.until.is_none() && self.history.is_stopped() {
            return None;
        }

        // The writes of a stalled process are slow whatever its disk does.
        let mut slow = self.slow_writes();
        slow.retain(|node, _| self.members.stalls(node, self.from, self.until).is_empty());
        let (node, took) = slow.into_iter().max_by_key(|(_, took)| *took)?;

        let late = elections.count(&[ElectionOutcome::VotesLate, ElectionOutcome::NotEstablished]);
        let is_to_blame = (elections.failed == 0 && took * 2 >= elections.outage)
            || self.has_waited_for_writes(took, elections.outage)
            || (late > 0 && self.is_prolonged(elections));
        if !is_to_blame {
            return None;
        }

        let sign = Sign::ElectionWaitedForDisk { node: node.clone(), took };
        Some(Fault::new(Cause::SlowDisk, &[node], elections.began, sign))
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

    /// Blames split votes if they account for half of the failed elections.
    fn split_votes(&self, elections: &Elections, first: Option<&Fault>) -> Option<Fault> {
        // Short timeouts explain a split. A brief one is normal after a start or a planned change.
        if let Some(first) = first {
            let is_normal = first.is_routine() && elections.time_lost < 2 * self.timeout;
            if is_normal || first.cause == Cause::ShortTimeouts {
                return None;
            }
        }

        // One `Lost` is no split vote, since a lone candidate also loses while voters hear their
        // leader.
        let split = elections.count(&[ElectionOutcome::SplitVote, ElectionOutcome::Lost]);
        let is_split = split > 1 || elections.failures.contains_key(&ElectionOutcome::SplitVote);
        if !is_split || split * 2 < elections.failed {
            return None;
        }

        let sign = Sign::SplitVotes { split, failed: elections.failed };
        Some(Fault::new(Cause::SplitVote, &[], elections.began, sign))
    }

    /// On a slow disk no election fails, but the one that is won takes long.
    fn slow_election(&self, elections: &Elections) -> Option<Fault> {
        let campaigned = elections.began.after(elections.time_lost);
        let won_in = self.after?.established?.since(campaigned);
        if won_in < self.timeout || won_in * 2 < elections.outage {
            return None;
        }
        self.hidden_obstacle(elections.began, Sign::SlowElection(won_in))
    }

    /// Reports an unknown cause for a prolonged election, if a participating voter has no records.
    fn hidden_obstacle(&self, began: Moment, sign: Sign) -> Option<Fault> {
        if self.after.is_none() || self.is_prompt_start() {
            return None;
        }

        // A voter that refuses connections was down, and took no part.
        let silent = self.history.silent();
        if silent.iter().all(|node| self.is_refusing(node)) {
            return None;
        }

        let candidates = [Cause::SlowDisk, Cause::Paused, Cause::Cut, Cause::SplitVote];
        let fault = Fault::new(Cause::Unknown, &[], began, sign);
        Some(fault.one_of(&candidates, Check::JournalsOf(silent)))
    }
}

fn is_of_configuration(fault: &Fault) -> bool {
    matches!(fault.cause, Cause::Misconfigured | Cause::CertificateExpired)
}

/// A member that has merely exited blocks no election while a quorum runs.
fn can_block_election(fault: &Fault) -> bool {
    !matches!(fault.cause, Cause::Planned | Cause::Crash | Cause::RestartLoop)
}

fn is_campaign(event: &Event) -> bool {
    matches!(event.record.fact, Fact::ElectionStarted { .. })
}

/// Where the journal of a candidate is missing, its voters show that it campaigned.
fn notices_loss(event: &Event) -> bool {
    match &event.record.fact {
        Fact::LeaderLost { leader, .. } => leader != event.node(),
        _ => is_campaign(event),
    }
}
