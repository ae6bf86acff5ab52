//! The advice that `hustings why` and `explain` print for a diagnosed `Fault`.
//!
//! Each `Cause` has general advice. The diagnosis sets a `Remedy` other than `General` if the
//! evidence supports something more specific, which then replaces it.

use std::collections::BTreeSet;

use super::words::list;
use crate::Name;
use crate::advice::{self, Advice, Case, Command, Situation};
use crate::explain::diagnosis::cause::Cause;
use crate::explain::diagnosis::fault::{Doubt, Fault, Remedy};
use crate::explain::diagnosis::lost_steps::LostStep;
use crate::explain::diagnosis::sign::Sign;
use hustings::internal::conditions::{ConditionKind, REQUESTS_JOB};

pub(super) const LET_RUNS_FINISH: &str = "to let a run finish at a deploy, set `drain_limit` above its length \
    and the platform's grace period above that, and signal only the member's own process. \
    A deploy may then wait that long.";
const ADD_VOTER: &str = "add a third voter, which can be a witness: with two, stopping either \
    stops the work.";
const SHORTEN_DOWNTIME: &str = "restart one member at a time, and wait for its `/ready/work` \
    before the next.";
const FINISH_REQUESTS_SOONER: &str = "to shorten a handover's wait for open requests, \
    lower `Requests::finish_within`, which cuts off longer ones, and end long streams when their \
    guard's `lost` returns.";
const SHORTEN_SET_UP: &str = "find out what the set-up waits for, and shorten it. \
    Requests wait for it at every change of the leader.";
const USE_SCHEDULE: &str = "read the work's log if it should keep running, or else declare it \
    as a scheduled job.";
const ADD_EVIDENCE: &str = "add journals or spans of that time, or check the time: it is read \
    as UTC.";
const CHECK_TRANSPORT: &str = "the transport is the application's own: check its broker or \
    server, and the members' logs for a blocked runtime. Then check the network.";
const RAISE_TIMEOUTS: &str = "raise `tolerate_pauses` on all members, or `heartbeat` if you set \
    the timing yourself: `hustings stats` suggests a value. Each failover then takes longer. Or \
    reduce the latency between the members.";
const COMPARE_ROUND_TRIPS: &str = "if this happens often, compare the round trips and the disk \
    writes in `hustings stats`.";
const WAIT_UNTIL_READY: &str = "wait until a restarted member is ready before you stop the \
    next.";

impl Cause {
    /// Returns the advice for the members `about`, which `who` names in a sentence.
    pub(crate) fn advice(self, about: &[Name], who: &str) -> Advice {
        let of = |kind, case| advice::remedy(&Situation { case, ..situation(kind, about) });
        let words = match self {
            Cause::ColdStart | Cause::Planned => "this event needs no action.".to_owned(),
            Cause::Crash => format!(
                "find out why {who} exited: check the process log, the kernel log (out of memory) \
                 and the orchestrator's events."
            ),
            Cause::RestartLoop => format!(
                "find out why {who} exited each time: check its log, exit code, memory limit and \
                 liveness probe."
            ),
            Cause::Paused => format!(
                "find out what paused {who}: a suspended VM, a debugger, a snapshot, a long \
                 garbage collection or CPU throttling."
            ),
            Cause::StarvedCpu => format!(
                "give {who} more CPU, or move other workloads off the host: check throttling and \
                 steal time."
            ),
            Cause::OneWayCut => format!("check firewalls, security groups and routes {who}."),
            Cause::Cut => {
                format!("check the network of {who}: interface, switch, firewall and routes.")
            }
            Cause::FlappingLink => format!(
                "look for an intermittent fault in the network of {who}: cable, interface or \
                 overloaded proxy. Meanwhile, keep leadership off that link with `hustings drain`."
            ),
            Cause::ShortTimeouts => RAISE_TIMEOUTS.to_owned(),
            Cause::SplitVote => COMPARE_ROUND_TRIPS.to_owned(),
            Cause::NoQuorum => {
                format!("bring {who} back: an election starts as soon as a quorum is running.")
            }
            Cause::Unknown => format!(
                "check whether {who} can be reached (`hustings status`), and run this command \
                 again with the journals of all members."
            ),
            Cause::LostDisk => format!(
                "find out why the data directory of {who} did not survive the restart, and keep \
                 it on a persistent volume."
            ),
            Cause::Misconfigured => format!(
                "compare the cluster name, peer addresses, certificates and timing of {who} with \
                 those of the other members."
            ),
            Cause::WorkStalled => format!(
                "find out what the work on {who} waited for. If a step may take that long, set a \
                 higher `work_timeout`; work that hangs is then replaced later."
            ),
            Cause::StartFailed => {
                format!("correct what the error of {who} names, and start it again.")
            }
            Cause::WorkFinished => return of(ConditionKind::LeadsWithoutWork, Case::Finished),
            Cause::Drained => return undrain(about.first()),
            Cause::NoWorker => return of(ConditionKind::WorkAbsent, Case::Usual),
            Cause::WorkFailed => return of(ConditionKind::WorkFailing, Case::Usual),
            Cause::SlowDisk => return of(ConditionKind::StorageSlow, Case::Usual),
            Cause::FailedDisk => return of(ConditionKind::StorageFailed, Case::Usual),
            Cause::CommitStalled => return of(ConditionKind::CommitStalled, Case::Usual),
            Cause::CertificateExpired => {
                return of(ConditionKind::CertificateExpiring, Case::Usual);
            }
            Cause::WorkSilent => return of(ConditionKind::WorkSilent, Case::Usual),
            Cause::JobLost => return of(ConditionKind::JobMissed, Case::Usual),
            Cause::JobUndeclared => return of(ConditionKind::JobUndeclared, Case::Usual),
            Cause::JobPaused => return advice::resume(Some(REQUESTS_JOB), false),
        };
        Advice::new(words)
    }
}

impl Fault {
    /// Returns the advice for this fault. `general` is that of its cause, with the members filled
    /// in.
    pub(crate) fn advice(&self, general: Advice) -> Advice {
        let members = list(&self.members);
        let roll_back = if self.is_past { "" } else { advice::ROLL_BACK };
        let words = match &self.remedy {
            Remedy::General if self.cause == Cause::RestartLoop => {
                return self.with_suspects(general);
            }
            Remedy::General => {
                let check = self.doubts.first().and_then(Doubt::describe_check);
                let check = check.map(|check| match &*self.members {
                    [] => format!("to find the cause, {check}."),
                    _ => format!("to find out what happened to {members}, {check}."),
                });
                return check.or_else(|| self.advice_for_next_time()).map_or(general, Advice::new);
            }
            Remedy::AddVoter => ADD_VOTER.to_owned(),
            Remedy::ShortenDowntime => SHORTEN_DOWNTIME.to_owned(),
            Remedy::LetRunsFinish => LET_RUNS_FINISH.to_owned(),
            Remedy::RepairCheck => return advice::repair_check(),
            Remedy::FinishRequestsSooner => FINISH_REQUESTS_SOONER.to_owned(),
            Remedy::ShortenSetUp => SHORTEN_SET_UP.to_owned(),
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
                 program was not found or could not be started.{roll_back}"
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
                "find out what the job on {members} waited for. Its `timeout` should be several \
                 times its longest step.{roll_back}"
            ),
            Remedy::FindKiller => {
                let members = self.members.iter().map(|node| &**node).collect();
                return self.with_suspects(advice::find_killer(&members) + roll_back);
            }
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
            Remedy::Of(kind, nodes) => return table_advice(*kind, nodes),
            Remedy::FindRestarter(count) => format!(
                "find out what stops each leader: {count} in a row were shut down, and no \
                 follower. Look for a liveness probe that fails while the work runs."
            ),
            Remedy::AlreadyRemoved => format!(
                "check the host of {members} if you need to know why it went: it has been \
                 removed since."
            ),
        };
        Advice::new(words)
    }

    /// A job that was running at each of several deaths may be their cause.
    fn with_suspects(&self, advice: Advice) -> Advice {
        advice + advice::name_suspects(&self.suspects())
    }

    /// Returns the jobs that were in progress at each of several deaths, while those go on.
    pub(super) fn suspects(&self) -> BTreeSet<&str> {
        for sign in &self.signs {
            if let (Sign::JobsRunning { suspects, .. }, false) = (sign, self.is_past) {
                return suspects.iter().map(|job| &**job).collect();
            }
        }
        BTreeSet::new()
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
                "read in the application's log why it did not ask for leadership then."
            }
            Cause::WorkSilent => {
                "look in the work's log for errors that it caught, and set a timeout."
            }
            Cause::FailedDisk => {
                "find out what caused the disk's error, such as a full disk, a lost mount or a \
                 cleanup job."
            }
            Cause::WorkFailed => "if the failures return, repair what the error names.",
            Cause::JobUndeclared => "declare all jobs in one list, in every process.",
            Cause::JobPaused => "avoid pausing job requests: no member admits requests meanwhile.",
            Cause::StartFailed => "check what the error names before the next restart.",
            _ => return None,
        };
        Some(advice.to_owned())
    }
}

/// Returns the remedy for a condition of these members, of which nothing more is known.
pub(crate) fn table_advice(kind: ConditionKind, nodes: &[Name]) -> Advice {
    advice::remedy(&situation(kind, nodes))
}

fn undrain(node: Option<&Name>) -> Advice {
    let case = Case::Standby(node.map(|it| &**it));
    advice::remedy(&Situation { case, ..Situation::new(ConditionKind::LeadsWithoutWork, []) })
}

/// Asks the members, which `reason` continues.
pub(super) fn ask_status(reason: &str) -> Advice {
    Advice::new("run ") + Command::on_cluster("status") + reason
}

fn situation(kind: ConditionKind, reporters: &[Name]) -> Situation<'_> {
    Situation::new(kind, reporters.iter().map(|it| &**it))
}
