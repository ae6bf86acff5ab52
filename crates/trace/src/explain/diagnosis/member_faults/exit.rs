//! Finds a shutdown, a crash, a restart loop or a start on a lost disk.

use std::time::Duration;

use crate::Name;
use crate::explain::diagnosis::cause::{Cause, REPEATED};
use crate::explain::diagnosis::context::IncidentContext;
use crate::explain::diagnosis::fault::{Check, Fault, Remedy};
use crate::explain::diagnosis::sign::{Disk, Sign};
use crate::explain::timeline::{CLOCK_ERROR, Moment, Problem, Process, Reason};

/// The window for counting restarts. Orchestrators wait up to five minutes before one.
const RESTARTS_WITHIN: Duration = Duration::from_mins(15);

impl IncidentContext<'_> {
    pub(super) fn exit_finding(&self, node: &Name) -> Option<Fault> {
        let Some((process, next)) = self.process_and_next(node) else {
            return self.crash_without_records(node);
        };
        if !self.has_ended(process, next) {
            return self.start_on_lost_disk(process);
        }

        let at = self.exit_time(process);
        if let Some(next) = next
            && next.has_lost_disk
        {
            let disk = Disk::of(next);
            let sign = Sign::RestartedOn { node: node.clone(), at: next.first, disk };
            return Some(lost_disk(node, disk, at, sign));
        }

        // A reason for the stop decides the cause if it is a failure, and is evidence otherwise.
        let back = next.map(|next| next.first);
        let stop = process.stop.as_ref().filter(|(reason, _)| *reason != Reason::Shutdown);
        let Some((reason, detail)) = stop else {
            return Some(self.shutdown_or_crash(process, at, back));
        };
        let sign =
            Sign::StopReason { node: node.clone(), reason: reason.clone(), detail: detail.clone() };
        Some(if *reason == Reason::WorkFailed {
            Fault::new(Cause::WorkFailed, &[node], at, sign)
        } else if process.has_failed() {
            Fault::new(Cause::Crash, &[node], at, sign)
        } else {
            self.shutdown_or_crash(process, at, back).and(sign)
        })
    }

    /// In a recording without signs of life, an idle leader leaves no record. It has crashed if it
    /// refuses connections and did not resign.
    fn crash_without_records(&self, node: &Name) -> Option<Fault> {
        let has_crashed = self.is_lost_leader(node)
            && self.members.interval().is_none()
            && self.is_refusing(node)
            && !self.has_resigned();
        if !has_crashed {
            return None;
        }

        let fault = self.finding(Cause::Crash, &[node], Sign::ConnectionsRefused(node.clone()));
        Some(fault.and(Sign::DidNotResign(node.clone())))
    }

    /// Whether `process` exited by the end of the incident. The end of its records is an exit only
    /// with a recorded shutdown, a refused connection or a `next` process.
    fn has_ended(&self, process: &Process, next: Option<&Process>) -> bool {
        if process.last > self.until.after(CLOCK_ERROR) {
            return false;
        }

        let node = &process.node;
        let was_missed = self.is_lost_leader(node)
            || self.failures_to_reach(node).any(|miss| miss.at >= process.last);
        let was_replaced =
            next.is_some_and(|next| was_missed || next.first <= self.until.after(self.timeout));
        process.is_stopped || was_replaced || self.is_refusing(node)
    }

    /// Dates an exit. Followers may have heard a leader after its own last record.
    fn exit_time(&self, process: &Process) -> Moment {
        let noticed = match self.before {
            Some(era) if self.is_lost_leader(&process.node) => era.led_until(),
            _ => process.refused_at.map_or(self.from, |refused| refused.min(self.from)),
        };
        noticed.max(process.last)
    }

    /// Reports a process that still runs, if it started without its stored state: either during
    /// the incident, or earlier and its disk cannot be admitted.
    fn start_on_lost_disk(&self, process: &Process) -> Option<Fault> {
        if !process.has_lost_disk {
            return None;
        }
        if process.first < self.from && !self.has_alarm(&Problem::DiskAdmissionImpossible) {
            return None;
        }

        let disk = Disk::of(process);
        let sign = Sign::StartedOn { node: process.node.clone(), at: process.first, disk };
        Some(lost_disk(&process.node, disk, process.first, sign))
    }

    /// Classifies the exit at `at`. `back` is the time of the member's next start.
    fn shutdown_or_crash(&self, process: &Process, at: Moment, back: Option<Moment>) -> Fault {
        let node = &process.node;
        let fails_again = !self.is_change() && self.incident.has_failed_restart(self.members, node);
        if !fails_again && process.is_stopped {
            let sign = Sign::ShutDown { node: node.clone(), back };
            return Fault::new(Cause::Planned, &[node], at, sign);
        }
        if !fails_again && self.has_handed_over_to_stop(process) {
            let sign = Sign::ShutdownUnfinished { node: node.clone(), back };
            return Fault::new(Cause::Planned, &[node], at, sign)
                .with_remedy(Remedy::ReadMemberLog(node.clone()));
        }

        if self.may_lack_shutdown_record(process) {
            let sign = Sign::ExitUnrecorded { node: node.clone(), back, last: process.last };
            let fault = Fault::new(Cause::Unknown, &[node], at, sign);
            return fault.one_of(&[Cause::Crash, Cause::Planned], Check::CompleteJournal);
        }

        if let Some(restart_loop) = self.restart_loop(node) {
            return restart_loop;
        }
        let sign = Sign::Crashed { node: node.clone(), back };
        let mut crash = Fault::new(Cause::Crash, &[node], at, sign);
        if self.is_refusing(node) {
            crash.signs.push(Sign::ConnectionsRefused(node.clone()));
        }
        crash
    }

    /// Whether the last leadership of `process` ended in a handover for a shutdown.
    fn has_handed_over_to_stop(&self, process: &Process) -> bool {
        let eras = self.history.eras_until(process.last).iter().rev();
        let last_led = eras
            .take_while(|era| era.since >= process.first)
            .find(|era| era.leader == process.node);
        last_led
            .is_some_and(|era| era.handover == Some(Reason::Shutdown) && era.ended_voluntarily())
    }

    /// Whether `process` may have shut down, although no record of that is left.
    fn may_lack_shutdown_record(&self, process: &Process) -> bool {
        // A follower was still heard well after its last record.
        if !self.is_lost_leader(&process.node) {
            return process.is_incomplete;
        }

        // The followers saw the leader resign, or the record of its next start is missing too.
        let (_, next) = self.members.process_at(&process.node, process.last);
        let lacks_restart = process.is_incomplete && next.is_some_and(|next| !next.has_start);
        lacks_restart || self.has_resigned()
    }

    /// Finds `REPEATED` or more restarts without a shutdown around the incident.
    fn restart_loop(&self, node: &Name) -> Option<Fault> {
        let from = self.from.before(RESTARTS_WITHIN);
        let until = self.until.after(RESTARTS_WITHIN);
        let processes = self.members.processes(node);
        let recent = &processes[processes.partition_point(|process| process.last < from)..];

        let restarts: Vec<Moment> = recent
            .array_windows()
            .take_while(|[_, next]| next.first <= until)
            .filter(|[ended, _]| !ended.is_stopped)
            .map(|[_, next]| next.first)
            .collect();
        let count = restarts.len();
        if count < REPEATED {
            return None;
        }

        let first = restarts[0];
        let within = restarts[count - 1].since(first);
        let mut thinned = self.members.thinned.iter();
        let is_partial =
            thinned.any(|it| it.has_restarts && it.overlaps(first, first.after(within)));
        let sign = Sign::RestartLoop { node: node.clone(), is_partial, count, within };
        Some(self.finding(Cause::RestartLoop, &[node], sign))
    }
}

fn lost_disk(node: &Name, disk: Disk, at: Moment, sign: Sign) -> Fault {
    let remedy = match disk {
        Disk::Empty => Remedy::General,
        Disk::OldCopy => Remedy::RestoreNoBackup(node.clone()),
        Disk::Replaced => Remedy::KeepOneDirectory(node.clone()),
    };
    Fault::new(Cause::LostDisk, &[node], at, sign).with_remedy(remedy)
}
