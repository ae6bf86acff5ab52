//! The advice that `hustings why` and `explain` print for a diagnosed `Fault`.
//!
//! Each `Cause` has general advice. The diagnosis sets a `Remedy` other than `General` if the
//! evidence supports something more specific, which then replaces it.

use std::time::Duration;

use super::words::list;
use crate::Name;
use crate::explain::diagnosis::cause::Cause;
use crate::explain::diagnosis::fault::{Doubt, Fault, Remedy};
use crate::explain::diagnosis::lost_steps::LostStep;
use crate::explain::diagnosis::pauses::TOLERANCE_RECOMMENDED;
use hustings::internal::conditions::{ConditionKind, REQUESTS_ADVICE, REQUESTS_JOB};

/// The upper limit of the setting `tolerate_pauses`.
const TOLERANCE_MAX: Duration = Duration::from_secs(300);

pub(super) const LET_RUNS_FINISH: &str = "to let a run finish at a deploy, set `drain_limit` above its length \
    and the platform's grace period above that, and signal only the member's own process.";
const ADD_VOTER: &str = "add a third voter, which can be a witness: with two, stopping either \
    stops the work.";
const SHORTEN_DOWNTIME: &str = "restart one member at a time, and wait for its `/ready/work` \
    before the next.";
pub(super) const FINISH_REQUESTS_SOONER: &str = "to shorten a handover's wait for open requests, \
    lower `Requests::finish_within`, and end long streams when their guard's `lost` returns.";
const USE_SCHEDULE: &str = "read the work's log if it should keep running, or else declare it \
    as a scheduled job.";
const ADD_EVIDENCE: &str = "add journals or spans of that time, or check the time: it is read \
    as UTC.";
const CHECK_TRANSPORT: &str = "the transport is the application's own: check its broker or \
    server, and the members' logs for a blocked runtime. Then check the network.";
const WAIT_UNTIL_READY: &str = "wait until a restarted member is ready before you stop the \
    next.";

impl Cause {
    /// Returns the advice for the members `about`, which `who` names in a sentence.
    pub(crate) fn advice(self, about: &[Name], who: &str) -> String {
        let advice = match self {
            Cause::ColdStart | Cause::Planned => "this event needs no action.",
            Cause::Crash => {
                "find out why {} exited: check the process log, the kernel log (out of memory) and \
                 the orchestrator's events."
            }
            Cause::RestartLoop => {
                "find out why {} keeps exiting: check its log, exit code, memory limit and liveness \
                 probe."
            }
            Cause::Paused => {
                "find out what paused {}: a suspended VM, a debugger, a snapshot, a long garbage \
                 collection or CPU throttling."
            }
            Cause::StarvedCpu => {
                "give {} more CPU, or move other workloads off the host: check throttling and steal time."
            }
            Cause::OneWayCut => "check firewalls, security groups and routes {}.",
            Cause::Cut => "check the network of {}: interface, switch, firewall and routes.",
            Cause::FlappingLink => {
                "look for an intermittent fault in the network of {}: cable, interface or overloaded \
                 proxy. Meanwhile, `hustings transfer` moves leadership off that link."
            }
            Cause::ShortTimeouts => {
                "raise `tolerate_pauses` on all members, or `heartbeat` if you set the timing \
                 yourself: `hustings stats` suggests a value. Or reduce the latency between them."
            }
            Cause::SplitVote => {
                "if this happens often, compare the round trips and the disk writes in `hustings stats`."
            }
            Cause::NoQuorum => "bring {} back: an election starts as soon as a quorum is running.",
            Cause::Unknown => {
                "check whether {} can be reached (`hustings status`), and run this command again \
                 with the journals of all members."
            }
            Cause::LostDisk => {
                "find out why the data directory of {} did not survive the restart, and keep it on a \
                 persistent volume."
            }
            Cause::Misconfigured => {
                "compare the cluster name, peer addresses, certificates and timing of {} with those of \
                 the other members."
            }
            Cause::WorkStalled => {
                "find out what the work on {} waited for. If a step may take that long, set a \
                 higher `work_timeout`."
            }
            Cause::WorkFinished => {
                "to run a command again, use `hustings resign`, or `--restart always` for every \
                 exit. A program that embeds the member must start its work again."
            }
            Cause::Drained => "run `hustings undrain` on a member that is up and drained: {}.",
            Cause::NoWorker => return table_advice(ConditionKind::WorkAbsent, about),
            Cause::WorkFailed => return table_advice(ConditionKind::WorkFailing, about),
            Cause::SlowDisk => return table_advice(ConditionKind::StorageSlow, about),
            Cause::FailedDisk => return table_advice(ConditionKind::StorageFailed, about),
            Cause::CommitStalled => return table_advice(ConditionKind::CommitStalled, about),
            Cause::CertificateExpired => {
                return table_advice(ConditionKind::CertificateExpiring, about);
            }
            Cause::WorkSilent => return table_advice(ConditionKind::WorkSilent, about),
            Cause::JobLost => return table_advice(ConditionKind::JobMissed, about),
            Cause::JobUndeclared => return table_advice(ConditionKind::JobUndeclared, about),
            Cause::JobPaused => return resume_advice(REQUESTS_JOB),
            Cause::StartFailed => "correct what the error of {} names, and start it again.",
        };
        advice.replace("{}", who)
    }
}

impl Fault {
    /// Returns the advice for this fault. `general` is that of its cause, with the members filled
    /// in.
    pub(crate) fn advice(&self, general: String) -> String {
        let members = list(&self.members);
        match &self.remedy {
            Remedy::General => {
                let check = self.doubts.first().and_then(Doubt::describe_check);
                let check = check.map(|check| match &*self.members {
                    [] => format!("to find the cause, {check}."),
                    _ => format!("to find out what happened to {members}, {check}."),
                });
                check.or_else(|| self.advice_for_next_time()).unwrap_or(general)
            }
            Remedy::AddVoter => ADD_VOTER.to_owned(),
            Remedy::ShortenDowntime => SHORTEN_DOWNTIME.to_owned(),
            Remedy::LetRunsFinish => LET_RUNS_FINISH.to_owned(),
            Remedy::RepairCheck => check_advice(),
            Remedy::FinishRequestsSooner => FINISH_REQUESTS_SOONER.to_owned(),
            Remedy::UseSchedule => USE_SCHEDULE.to_owned(),
            Remedy::AddEvidence => ADD_EVIDENCE.to_owned(),
            Remedy::WaitUntilReady => WAIT_UNTIL_READY.to_owned(),
            Remedy::ReadMemberLog(node) => format!("read the log of {node} at that time."),
            Remedy::ReadUnfitLog(node) => format!(
                "read the application's log on {node}: its work stalled, or it reported itself \
                 unfit."
            ),
            Remedy::FindProgram => format!(
                "check that the command exists on {members}: status 127 usually means that a \
                 program was not found or could not be started. If this began with a deploy, \
                 roll it back."
            ),
            Remedy::InspectTask(LostStep { task, step, .. }) => format!(
                "find out whether step {step} of task {task} kills its process: check its input, \
                 and its memory use against the limit."
            ),
            Remedy::FindFreeze => format!(
                "find out why the application on {members} stopped renewing its lease: it was \
                 frozen, or its event loop was blocked."
            ),
            Remedy::FindJobWait => format!(
                "find out what the job on {members} waited for, and roll back if a deploy caused \
                 that. Its `timeout` should be several times its longest step."
            ),
            Remedy::FindKiller => format!(
                "find out what ended the work's process on {members}: check its log and the \
                 kernel log (out of memory). If the failures began with a deploy, roll it back."
            ),
            Remedy::StopCopies(node) => format!(
                "stop every process of {node}, and start one at the address that the other \
                 members have for it. Never start a copy of a data directory."
            ),
            Remedy::RestoreNoBackup(node) => format!(
                "do not restore the data directory of {node} from a backup or snapshot: a copy \
                 lacks the later votes."
            ),
            Remedy::KeepOneDirectory(node) => format!(
                "find out why {node} ran on another data directory before, such as a late mount \
                 or a wrong `data` path: a disk loses its vote when another is admitted."
            ),
            Remedy::CheckHost(node) => format!(
                "check on the host of {node} why its process ended. If it still runs, look for a \
                 firewall or proxy that refuses connections."
            ),
            Remedy::CheckAddresses => format!(
                "check the peer addresses and ports of {members}, and any firewall that rejects \
                 connections."
            ),
            Remedy::StoreState => format!(
                "start {members} with a data directory (`--data`) in place of `--volatile`."
            ),
            Remedy::CheckTransport => CHECK_TRANSPORT.to_owned(),
            Remedy::Of(kind, nodes) => table_advice(*kind, nodes),
            Remedy::AlreadyRemoved => format!(
                "check the host of {members} if you need to know why it went: it has been \
                 removed since."
            ),
        }
    }

    /// Whether its advice is only a way to find the cause.
    pub(super) fn is_doubtful(&self) -> bool {
        matches!(self.remedy, Remedy::General) && !self.doubts.is_empty()
    }

    /// Returns advice for a fault that is over, if the general advice only says how to end it.
    fn advice_for_next_time(&self) -> Option<String> {
        let advice = match self.cause {
            _ if !self.is_past => return None,
            Cause::NoQuorum => {
                "keep a majority running: stop a member only while `hustings status` shows a \
                 spare voter."
            }
            Cause::Drained => {
                "keep one member undrained: run `hustings undrain` on the last before you drain \
                 the next."
            }
            Cause::NoWorker => {
                "read in the application's log why it did not ask for leadership at that time."
            }
            Cause::WorkSilent => {
                "look in the work's log for errors that it caught, and set a timeout."
            }
            Cause::JobUndeclared => "declare all jobs in one list, in every process.",
            Cause::JobPaused => "avoid pausing job requests: no member admits requests meanwhile.",
            Cause::StartFailed => "check what the error names before the next restart.",
            _ => return None,
        };
        Some(advice.to_owned())
    }
}

/// Returns the remedy in the table of conditions, as a step for these members.
pub(crate) fn table_advice(kind: ConditionKind, nodes: &[Name]) -> String {
    as_step(kind.advice(), nodes)
}

pub(super) fn resume_advice(job: &str) -> String {
    // The table's other remedy is to remove the job.
    if job == REQUESTS_JOB {
        return format!("run `hustings job resume ADDRESS {job}`.");
    }
    table_advice(ConditionKind::JobPaused, &[]).replace("NAME", job)
}

pub(super) fn check_advice() -> String {
    as_step(REQUESTS_ADVICE.to_owned(), &[])
}

pub(super) fn as_step(mut advice: String, nodes: &[Name]) -> String {
    advice.get_mut(..1).into_iter().for_each(str::make_ascii_lowercase);
    if nodes.is_empty() { advice } else { format!("on {}: {advice}", list(nodes)) }
}

pub(crate) fn pause_advice(pause: Duration) -> String {
    if pause >= TOLERANCE_MAX {
        return "no value of `tolerate_pauses` covers such a pause".to_owned();
    }
    let seconds = (pause.as_secs() + 1).max(TOLERANCE_RECOMMENDED.as_secs());
    format!(
        "to keep the leader through such a pause, set `tolerate_pauses` to {seconds}s on all members"
    )
}
