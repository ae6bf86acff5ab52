//! Diagnoses the faults of each process and its disk. Each finding needs a record that only its
//! cause produces; a member that is merely silent gets an unknown cause. An *era* is one
//! leadership: in a leader change, `self.before` is the one that ended, and `self.after` the next.

use std::time::Duration;

use super::applications::DownApplications;
use super::cause::{Cause, HANDOVER_CAUSES};
use super::context::IncidentContext;
use super::fault::{Check, Fault, Remedy};
use super::sign::{Disk, OwnRecords, Sign, Silence};
use super::work_causes::fault_of_runs;
use crate::explain::timeline::{
    CLOCK_ERROR, Era, Moment, Problem, Process, Reason, Standby, Trigger,
};
use crate::{Fact, Name, legacy};
use hustings::internal::conditions::ConditionKind;

/// The number of crashes that make a restart loop, and of stalls that make CPU starvation.
pub(crate) const REPEATED: usize = 3;
/// The window for counting restarts. Orchestrators wait up to five minutes before one.
const RESTARTS_WITHIN: Duration = Duration::from_mins(15);
const STALLS_WITHIN: Duration = Duration::from_mins(1);

impl<'h> IncidentContext<'h> {
    /// Returns the faults of `node` in this incident. Its silence counts only if there is no other.
    pub(crate) fn member_faults(&self, node: &Name) -> Vec<Fault> {
        let copy = match self.copy_finding(node) {
            // The earlier process steps down and exits, which would read as a planned restart.
            Some((finding, true)) => return vec![finding],
            copy => copy.map(|(finding, _)| finding),
        };
        let found = [
            self.handover_finding(node).or_else(|| self.received_handover_finding(node)),
            self.disk_finding(node),
            self.stall_finding(node),
            self.exit_finding(node),
            copy,
        ];
        let mut found: Vec<Fault> = found.into_iter().flatten().collect();
        if found.is_empty() {
            found.extend(self.silence_finding(node));
        }
        found
    }

    /// The process that ran when the incident began, or else the first one in it; and the next.
    fn process(&self, node: &Name) -> Option<(&'h Process, Option<&'h Process>)> {
        let processes = self.members.processes(node);
        let at = processes.partition_point(|process| process.first < self.from).saturating_sub(1);
        let process =
            processes.get(at).filter(|process| process.first <= self.until.after(self.timeout))?;
        Some((process, processes.get(at + 1)))
    }

    /// Whether peers were refused connections to `node` after its last record, if it has any.
    pub(crate) fn is_refusing(&self, node: &Name) -> bool {
        let refusals =
            || self.failures_to_reach(node).filter(|miss| miss.cause == Problem::Refused);
        match self.process(node) {
            Some((process, _)) => {
                process.refused_at.is_some_and(|at| refusals().any(|miss| miss.at >= at))
            }
            None => refusals().next().is_some(),
        }
    }

    /// Finds two processes on copies of one data directory, and whether both ran during the
    /// incident. Afterwards, the later one matters only if it is not at the member's address.
    fn copy_finding(&self, node: &Name) -> Option<(Fault, bool)> {
        let processes = self.members.processes(node);
        let begun = &processes[..processes.partition_point(|it| it.first <= self.until)];
        // The earlier process learned of the later one, and then shut down.
        let at = begun.iter().rposition(|it| it.is_outlived && it.is_duplicate && it.is_stopped)?;
        let (earlier, later) = (&processes[at], processes.get(at + 1));
        let later = later.filter(|later| later.first < earlier.last);
        let since = later.map_or(earlier.last.before(2 * self.timeout), |later| later.first);
        let both_ran = since <= self.until && self.from <= earlier.last.after(CLOCK_ERROR);
        let is_elsewhere = later.is_some_and(|later| {
            let alone = earlier.last..later.last.before(CLOCK_ERROR);
            self.failures_to_reach(node)
                .any(|it| it.cause == Problem::Refused && alone.contains(&it.at))
        });
        let sign = Sign::DirectoryCopied { node: node.clone(), stopped: earlier.last };
        let finding = self
            .finding(Cause::Misconfigured, &[node], sign)
            .with_remedy(Remedy::StopCopies(node.clone()));
        (both_ran || is_elsewhere).then_some((finding, both_ran))
    }

    /// Explains from its own records why the leader `node` stepped down voluntarily.
    fn handover_finding(&self, node: &Name) -> Option<Fault> {
        let era = self.before.filter(|era| era.leader == *node)?;
        if let Some(reason @ Reason::CommitStalled) = era.handover.clone() {
            let sign = Sign::HandedOver { node: node.clone(), to: None, reason };
            return Some(self.finding(Cause::CommitStalled, &[node], sign));
        }
        if !era.ended_voluntarily() {
            return None;
        }

        if let Some(run) = era.runs.all.last().filter(|run| run.has_failed()) {
            return fault_of_runs(&[(node, run)], false);
        }
        if self.has_resigned_at_lapse(era) {
            return None;
        }

        if era.handover == Some(Reason::Failure) {
            // A member that is still backing off passes leadership on without a run of its own.
            let earlier =
                self.history.eras_until(era.since).iter().rev().filter(|it| it.leader == *node);
            let run = earlier.filter_map(|it| it.runs.all.last()).next();
            if let Some(run) = run.filter(|run| run.has_failed() && !era.hides_failure()) {
                return fault_of_runs(&[(node, run)], false);
            }

            let sign = Sign::HandedOverForFailure(node.clone());
            return Some(
                self.finding(Cause::Unknown, &[node], sign)
                    .one_of(&[Cause::WorkFailed, Cause::WorkStalled], Check::EarlierRecords),
            );
        }

        let revoked = era.revoked.clone().map(|(_, cause)| cause);
        let has_stalled = revoked == Some(Reason::WorkStalled);
        let (to, cause) = era.transfer.clone().unzip();
        let standby = self.members.standby(node, era.led_until()).map(|standby| match standby {
            Standby::Drained => Reason::Drained,
            Standby::Witness => Reason::Witness,
        });
        let reason =
            era.handover.clone().or(legacy::handover_reason(standby, cause.flatten(), revoked));
        let reason = reason.or(era.step_down.clone())?;

        let is_unfit = has_stalled || matches!(reason, Reason::Unfit | Reason::WorkStalled);
        let is_application_down = reason == Reason::Idle
            && DownApplications::at(self.history, era.led_until()).0.contains_key(node);
        let sign = Sign::HandedOver { node: node.clone(), to, reason };
        if is_application_down {
            return Some(self.finding(Cause::NoWorker, &[node], sign));
        }

        let mut finding = self.finding(Cause::Planned, &[node], sign);
        if is_unfit {
            finding.remedy = Remedy::ReadUnfitLog(node.clone());
        }
        Some(finding)
    }

    /// Whether the leader had lost its quorum when it resigned, so that this was no planned
    /// handover.
    fn has_resigned_at_lapse(&self, era: &Era) -> bool {
        let earlier = era.led_until().before(self.timeout / 2);
        let was_down = |node: &&Name| {
            self.members
                .process(node, earlier)
                .is_some_and(|it| it.last <= earlier && it.has_exited())
        };
        let is_unheard = era.last_contact.is_some_and(|contact| contact < earlier);
        let down = self.voters().iter().filter(|node| {
            was_down(node) || (self.members.processes(node).is_empty() && self.is_refusing(node))
        });

        era.handover
            .as_ref()
            .is_some_and(|it| legacy::may_hide_lapse(it.code(), era.transfer.is_some()))
            && (is_unheard || self.members.blocks_quorum(down.count(), earlier))
    }

    /// Uses the reason that the leader sent to a follower, if its own records lack the handover.
    fn received_handover_finding(&self, node: &Name) -> Option<Fault> {
        let era = self.before.filter(|era| era.leader == *node && era.end.is_none())?;
        let (reason, has_stalled) = era.received_handover.clone()?;
        let cause = match reason {
            Reason::Failure if has_stalled => Cause::WorkStalled,
            Reason::Failure => Cause::WorkFailed,
            Reason::CommitStalled => Cause::CommitStalled,
            // The disk may be slow or failed.
            Reason::Storage => return None,
            _ => Cause::Planned,
        };
        let sign = Sign::HandoverReceived { node: node.clone(), reason, has_stalled };
        Some(self.finding(cause, &[node], sign))
    }

    /// Finds a shutdown, a crash, a restart loop or a start on a lost disk.
    fn exit_finding(&self, node: &Name) -> Option<Fault> {
        let horizon = self.until.after(self.timeout);
        let is_refusing = self.is_refusing(node);
        let refused = is_refusing.then(|| Sign::ConnectionsRefused(node.clone()));
        let Some((process, next)) = self.process(node) else {
            // In a recording without signs of life, an idle leader leaves no record.
            let is_evident = self.is_lost_leader(node)
                && self.members.interval().is_none()
                && !self.has_resigned();
            let finding = self.finding(Cause::Crash, &[node], refused.filter(|_| is_evident)?);
            return Some(finding.and(Sign::DidNotResign(node.clone())));
        };

        // The end of its records is an exit only with a recorded shutdown, a refused connection or
        // a next process.
        let was_missed = self.is_lost_leader(node)
            || self.failures_to_reach(node).any(|miss| miss.at >= process.last);
        let was_replaced = next.is_some_and(|next| next.first <= horizon || was_missed);
        let has_ended = process.last <= self.until.after(CLOCK_ERROR)
            && (process.is_stopped || is_refusing || was_replaced);

        // Date the exit. Followers may have heard a leader after its own last record.
        let led = self.before.filter(|era| era.leader == *node && era.end.is_none());
        let noticed = process.refused_at.map_or(self.from, |refused| refused.min(self.from));
        let at = process.last.max(led.map_or(noticed, Era::led_until));

        // The next process, or one that still runs, may have started without its stored state.
        if let Some(new) = next.filter(|next| has_ended && next.has_lost_disk) {
            let sign = Sign::RestartedOn { node: node.clone(), at: new.first, disk: Disk::of(new) };
            return Some(lost_disk(node, new, at, sign));
        }
        if !has_ended {
            let sign =
                Sign::StartedOn { node: node.clone(), at: process.first, disk: Disk::of(process) };
            let is_relevant = process.first >= self.from
                || self.alarms().any(|(_, alarm, _)| alarm == Problem::DiskAdmissionImpossible);
            return (process.has_lost_disk && is_relevant)
                .then(|| lost_disk(node, process, process.first, sign));
        }

        let stop = process.stop.clone().filter(|(reason, _)| *reason != Reason::Shutdown);
        let stop =
            stop.map(|(reason, detail)| Sign::StopReason { node: node.clone(), reason, detail });
        let back = next.map(|next| next.first);
        match stop {
            Some(sign @ Sign::StopReason { reason: Reason::WorkFailed, .. }) => {
                Some(Fault::new(Cause::WorkFailed, &[node], at, sign))
            }
            Some(sign) if process.has_failed() => Some(Fault::new(Cause::Crash, &[node], at, sign)),
            stop => Some(self.end_finding(process, at, back).and(stop)),
        }
    }

    /// Tells a shutdown from a crash. `back` is the time of the member's next start.
    fn end_finding(&self, process: &Process, at: Moment, back: Option<Moment>) -> Fault {
        let node = &process.node;
        let fails_again = !self.is_change() && self.incident.has_failed_restart(self.members, node);
        if process.is_stopped && !fails_again {
            let sign = Sign::ShutDown { node: node.clone(), back };
            return Fault::new(Cause::Planned, &[node], at, sign);
        }
        if !fails_again && self.has_handed_over_to_stop(process) {
            let sign = Sign::ShutdownUnfinished { node: node.clone(), back };
            return Fault::new(Cause::Planned, &[node], at, sign)
                .with_remedy(Remedy::ReadMemberLog(node.clone()));
        }

        // The record of a shutdown may be missing: if followers saw the leader resign, if the next
        // start is missing too, or if a follower was still heard well after its last record.
        let (_, next) = self.members.process_at(node, process.last);
        let lacks_restart = process.is_incomplete && next.is_some_and(|next| !next.has_start);
        let may_have_stopped = match self.is_lost_leader(node) {
            true => self.has_resigned() || lacks_restart,
            false => process.is_incomplete,
        };
        if may_have_stopped {
            let sign = Sign::ExitUnrecorded { node: node.clone(), back, last: process.last };
            let finding = Fault::new(Cause::Unknown, &[node], at, sign);
            return finding.one_of(&[Cause::Crash, Cause::Planned], Check::CompleteJournal);
        }
        let sign = Sign::Crashed { node: node.clone(), back };
        let crash = Fault::new(Cause::Crash, &[node], at, sign);
        let refused = self.is_refusing(node).then(|| Sign::ConnectionsRefused(node.clone()));
        self.restart_loop(node).unwrap_or_else(|| crash.and(refused))
    }

    fn has_handed_over_to_stop(&self, process: &Process) -> bool {
        let eras = self.history.eras_until(process.last).iter().rev();
        let last_led = eras
            .take_while(|era| era.since >= process.first)
            .find(|era| era.leader == process.node);
        last_led
            .is_some_and(|era| era.handover == Some(Reason::Shutdown) && era.ended_voluntarily())
    }

    /// Whether the followers saw a resignation or transfer, which rules out a crash.
    pub(crate) fn has_resigned(&self) -> bool {
        // Later terms are ignored: a successor that is a witness resigns at once.
        let is_later = |term: &u64| self.before.is_some_and(|era| era.term < *term);
        self.events.iter().any(|event| match &event.record.fact {
            Fact::LeaderLost { cause, term, .. } => {
                Trigger::of(cause) == Trigger::Resigned && !is_later(term)
            }
            Fact::ElectionStarted { previous: Some((_, term)), .. } if is_later(term) => false,
            Fact::ElectionStarted { trigger, .. } => {
                matches!(Trigger::of(trigger), Trigger::Transfer | Trigger::LeaderResigned)
            }
            _ => false,
        })
    }

    /// Finds `REPEATED` or more restarts without a shutdown around the incident.
    fn restart_loop(&self, node: &Name) -> Option<Fault> {
        let processes = self.members.processes(node);
        let first =
            processes.partition_point(|process| process.last < self.from.before(RESTARTS_WITHIN));
        let horizon = self.until.after(RESTARTS_WITHIN);
        let near = processes[first..].windows(2).take_while(|pair| pair[1].first <= horizon);
        let starts: Vec<_> =
            near.filter(|pair| !pair[0].is_stopped).map(|pair| pair[1].first).collect();
        let within = starts.last()?.since(starts[0]);
        let is_partial = self
            .members
            .thinned
            .iter()
            .any(|it| it.has_restarts && it.overlaps(starts[0], starts[0].after(within)));
        let sign =
            Sign::RestartLoop { is_partial, node: node.clone(), count: starts.len(), within };
        (starts.len() >= REPEATED).then(|| self.finding(Cause::RestartLoop, &[node], sign))
    }

    /// Finds a failed disk, or else a slow one.
    fn disk_finding(&self, node: &Name) -> Option<Fault> {
        let own = || self.events.iter().filter(|event| event.node() == node);
        let failure = own().find_map(|event| match &event.record.fact {
            Fact::PersistEnded { error: Some(error), .. } => {
                Some(Sign::WriteFailed { node: node.clone(), error: error.clone() })
            }
            _ => None,
        });
        let mut reports = self.history.reports(ConditionKind::StorageFailed, self.from, self.until);
        let report = reports.find(|it| it.node == *node);
        if let Some(sign) = failure.or(report.map(|it| Sign::Condition(it.clone(), self.until))) {
            return Some(self.finding(Cause::FailedDisk, &[node], sign));
        }

        // A disk that fails may keep the member's own records out of its journal too.
        if self.history.refuses_for_storage(node, self.from, self.until) {
            let sign = Sign::RefusedForStorage(node.clone());
            return Some(self.finding(Cause::FailedDisk, &[node], sign));
        }

        let stall = own().find(|event| matches!(event.record.fact, Fact::PersistStalled { .. }));
        let took = self.slow_writes().remove(node);
        let took = took.filter(|took| stall.is_some() || *took >= self.timeout)?;
        // A write also takes long while its process stalls.
        let stalls = self.members.stalls(node, self.from, self.until);
        let sign = Sign::WritePending { node: node.clone(), took };
        let is_running = stalls.iter().all(|stall| stall.lag < took / 2);
        is_running.then(|| self.finding(Cause::SlowDisk, &[node], sign))
    }

    /// Finds a pause of the process, or CPU starvation if similar stalls repeat.
    fn stall_finding(&self, node: &Name) -> Option<Fault> {
        // A follower's timers are late only once its election timeout has run out.
        let stalls = self.members.stalls(node, self.from, self.until.after(self.timeout));

        // A stall that only a sign of life reports has no exact time. It counts only if the member
        // led or was missed.
        let is_involved = self.failures_to_reach(node).next().is_some()
            || self.before.is_some_and(|era| era.leader == *node);
        let stalls = stalls.iter().filter(|stall| stall.is_exact || is_involved);
        let stall = stalls.max_by_key(|stall| stall.lag)?;

        let (from, until) = (self.from.before(STALLS_WITHIN), self.until.after(STALLS_WITHIN));
        let near = self.members.stalls(node, from, until);
        let longest = near.iter().map(|stall| stall.lag).max()?;
        // Brief stalls of a busy host do not turn one long pause into starvation.
        let (cause, sign) = match near.iter().filter(|other| other.lag * 4 >= stall.lag).count() {
            count @ REPEATED.. => {
                (Cause::StarvedCpu, Sign::TimersOftenLate { node: node.clone(), count, longest })
            }
            _ => (Cause::Paused, Sign::TimersLate { node: node.clone(), lag: stall.lag }),
        };
        Some(Fault::new(cause, &[node], stall.from, sign))
    }

    /// Whether so many voters stalled that no leader could keep its lease.
    fn has_quorum_stalled(&self) -> bool {
        let has_stalled = |node: &&Name| {
            self.members.stalls(node, self.from, self.until).iter().any(|stall| stall.is_exact)
        };
        self.members.blocks_quorum(self.voters().iter().filter(has_stalled).count(), self.from)
    }

    /// Reports an unknown cause for a member that recorded nothing while others could not reach it.
    fn silence_finding(&self, node: &Name) -> Option<Fault> {
        let process = self.process(node).map(|(process, _)| process);
        let mut missed = self.failures_to_reach(node).map(|miss| miss.at);
        let first_miss = missed.next().or(self.is_lost_leader(node).then_some(self.until))?;
        let is_silent = process.is_none_or(|process| match process.interval {
            Some(_) => process.last < first_miss || missed.any(|at| process.is_overdue(at)),
            // Without signs of life, healthy members record nothing under a leader.
            None => process.last < first_miss && self.is_change(),
        });

        // A member without records is not blamed if it won the election, which shows that it ran.
        // Nor is it at the first election, if it was reached in the end: it may have started late.
        let has_won = self.after.is_some_and(|era| era.leader == *node)
            && (!self.is_lost_leader(node)
                || (self.has_quorum_stalled() && !self.is_refusing(node)));
        let absent = self.history.absent.iter().find(|(absent, _)| absent == node);
        let is_absent = absent.is_some_and(|(_, since)| *since <= self.until.after(self.timeout));
        let is_start = self.is_change() && self.before.is_none() && self.after.is_some();
        if process.is_none() && (has_won || (is_start && !is_absent && self.was_reached(node))) {
            return None;
        }

        // Describe what the others last saw of it, and which records it has.
        let gave_up = self.is_lost_leader(node) && self.has_resigned();
        // Nobody recorded how its leadership ended, as when the journals were rotated just then.
        let is_unseen = !gave_up && self.failures_to_reach(node).next().is_none();
        let records = match (process, self.members.processes(node).first()) {
            (Some(process), _) => OwnRecords::EndAt(process.last),
            (None, Some(later)) => {
                OwnRecords::BeginAt(later.first, later.has_lost_disk.then(|| Disk::of(later)))
            }
            (None, None) => OwnRecords::Missing,
        };
        let how = match process {
            None if gave_up => Silence::GaveUpLeadership,
            None if self.is_refusing(node) => Silence::ConnectionsRefused,
            None if is_unseen => Silence::StoppedLeading,
            _ => Silence::NoAnswer,
        };
        let sign = Sign::Vanished { node: node.clone(), how, records };

        let check = match self.members.processes(node).first() {
            Some(later) if process.is_none() && !later.has_lost_disk => Check::EarlierRecordsOrHost,
            _ => Check::Host,
        };

        // List the causes that remain possible. A paused process still accepts connections, and a
        // leader that stops in order resigns.
        let is_lost = self.is_lost_leader(node) && !gave_up;
        let after_handover = [&HANDOVER_CAUSES[..], &[Cause::Crash, Cause::Cut]].concat();
        let any_end = [&after_handover[..], &[Cause::Paused]].concat();
        let candidates: &[Cause] = match process {
            None if is_unseen => &any_end,
            _ if is_lost && self.is_refusing(node) => &[Cause::Crash, Cause::Cut],
            _ if is_lost => &[Cause::Crash, Cause::Paused, Cause::Cut],
            None if gave_up => &after_handover,
            None if self.is_refusing(node) && self.was_reached(node) => {
                &[Cause::Crash, Cause::Planned, Cause::Cut]
            }
            Some(process) if !process.is_incomplete => &[Cause::Crash, Cause::Paused, Cause::Cut],
            _ => &[Cause::Crash, Cause::Planned, Cause::Paused, Cause::Cut, Cause::Misconfigured],
        };

        // With refused connections and few possible causes, the member's host has the answer.
        let mut finding = self.finding(Cause::Unknown, &[node], sign);
        if self.is_refusing(node) && candidates.len() <= 3 {
            // A member that goes on campaigning has not ended, but listens somewhere else.
            let later = self.history.during(self.incident.from.after(self.timeout), self.until);
            let campaigns = later.iter().any(|event| match &event.record.fact {
                Fact::VoteCast { candidate, .. } => candidate == node,
                _ => false,
            });
            let runs_elsewhere = campaigns && self.incident.until.is_none();
            finding.remedy = if runs_elsewhere {
                Remedy::CheckAddresses
            } else {
                Remedy::CheckHost(node.clone())
            };
        }
        is_silent.then(|| finding.one_of(candidates, check))
    }

    /// Whether the process of any voter has ever heard from `node`.
    pub(crate) fn was_reached(&self, node: &Name) -> bool {
        let mut processes = self.voters().iter().filter_map(|other| Some(self.process(other)?.0));
        processes.any(|process| process.reached.contains(node))
    }

    /// Returns each alarm and condition as (reporter, code, peer).
    pub(crate) fn alarms(&self) -> impl Iterator<Item = (&'h Name, Problem, Option<&'h Name>)> {
        self.events.iter().flat_map(|event| {
            let raised: Vec<(&Name, Option<&Name>)> = match &event.record.fact {
                Fact::Alarm { alarm, about } => vec![(alarm, about.as_ref())],
                Fact::Condition(it) if it.holds => vec![(&it.condition, None)],
                Fact::Alive(sign) => sign.conditions.iter().map(|code| (code, None)).collect(),
                _ => Vec::new(),
            };
            raised.into_iter().map(|(code, about)| (event.node(), Problem::of(code), about))
        })
    }
}

fn lost_disk(node: &Name, process: &Process, at: Moment, sign: Sign) -> Fault {
    let remedy = match Disk::of(process) {
        Disk::Empty => Remedy::General,
        Disk::OldCopy => Remedy::RestoreNoBackup(node.clone()),
        Disk::Replaced => Remedy::KeepOneDirectory(node.clone()),
    };
    Fault::new(Cause::LostDisk, &[node], at, sign).with_remedy(remedy)
}
