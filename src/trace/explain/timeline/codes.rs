//! Parses the codes and message texts in journals and spans on which the diagnosis in
//! `trace/explain` depends. No other module compares a code with text.
//!
//! The strings repeat what members write, because `trace` imports none of the other modules.

use std::time::Duration;

use crate::trace::{Name, SignOfLife};

/// Declares enums of codes. `Other` keeps a code that no rule needs, or that a later release adds.
macro_rules! codes {
    ($($(#[$doc:meta])* $vis:vis enum $name:ident { $($variant:ident = $code:literal,)* })*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        $vis enum $name {
            $($variant,)*
            Other(Name),
        }

        impl $name {
            $vis fn of(code: &Name) -> $name {
                match &**code {
                    $($code => $name::$variant,)*
                    _ => $name::Other(code.clone()),
                }
            }

            $vis fn code(&self) -> &str {
                match self {
                    $($name::$variant => $code,)*
                    $name::Other(code) => code,
                }
            }
        }

        /// Alphabetical, as reports list them.
        impl Ord for $name {
            fn cmp(&self, other: &$name) -> std::cmp::Ordering {
                self.code().cmp(other.code())
            }
        }

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &$name) -> Option<std::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }
    )*};
}

codes! {
    /// The reason why a leader stopped its work, handed over or stepped down.
    pub(crate) enum Reason {
        Api = "api",
        Balance = "balance",
        CommitStalled = "commit_stalled",
        Drain = "drain",
        DrainLimit = "drain_limit",
        Drained = "drained",
        Failback = "failback",
        Failure = "failure",
        Finished = "finished",
        HigherTerm = "higher_term",
        Idle = "idle",
        LeaseLapsed = "lease_lapsed",
        Paused = "paused",
        QuorumLost = "quorum_lost",
        Released = "released",
        Removal = "removal",
        Removed = "removed",
        Request = "request",
        Resigned = "resigned",
        Resigning = "resigning",
        Shutdown = "shutdown",
        Storage = "storage",
        StorageStalled = "storage_stalled",
        Transferred = "transferred",
        Unfit = "unfit",
        Witness = "witness",
        WorkEnded = "work_ended",
        WorkStalled = "work_stalled",
    }

    /// The reason why a member gave up its leader, or campaigned.
    pub(crate) enum Trigger {
        ConnectionLost = "connection_lost",
        LeaderResigned = "leader_resigned",
        Manual = "manual",
        Resigned = "resigned",
        Timeout = "timeout",
        Transfer = "transfer",
    }

    /// The end of one candidate's election.
    pub(crate) enum ElectionOutcome {
        Cancelled = "cancelled",
        HigherTerm = "higher_term",
        Lost = "lost",
        NotEstablished = "not_established",
        SplitVote = "split_vote",
        Superseded = "superseded",
        VotesLate = "votes_late",
        Won = "won",
    }

    /// The end of one attempt of a job, or the reason for it.
    pub(crate) enum JobOutcome {
        Cancelled = "cancelled",
        Failed = "failed",
        Interrupted = "interrupted",
        PlannedStop = "planned_stop",
        Stopped = "stopped",
        Succeeded = "succeeded",
        TimedOut = "timed_out",
        Unknown = "unknown",
    }

    /// An alarm, a condition, or the reason why a member did not reach a peer.
    pub(crate) enum Problem {
        Amnesiac = "amnesiac",
        AnsweredByAnother = "answered_by_another",
        CertificateExpiring = "certificate_expiring",
        ClocksDiffer = "clocks_differ",
        ClusterExists = "cluster_exists",
        CommandFailing = "command_failing",
        CommitStalled = "commit_stalled",
        Refused = "connection_refused",
        DifferentTiming = "different_timing",
        DiskAdmissionImpossible = "disk_admission_impossible",
        DiskNotAdmitted = "disk_not_admitted",
        DuplicateNode = "duplicate_node",
        JobClock = "job_clock",
        JobFailing = "job_failing",
        JobGaveUp = "job_gave_up",
        JobOverdue = "job_overdue",
        JobTable = "job_table",
        LeadsWithoutWork = "leads_without_work",
        MalformedReply = "malformed_reply",
        Misaddressed = "misaddressed",
        NoAddress = "no_address",
        NoLeader = "no_leader",
        NoSuchGroup = "no_such_group",
        OtherBootstrap = "other_bootstrap",
        OtherCluster = "other_cluster",
        Outlived = "outlived",
        Silent = "silent",
        ReplicationStalled = "replication_stalled",
        StorageFailed = "storage_failed",
        StorageSlow = "storage_slow",
        Tls = "tls",
        TooFar = "too_far",
        Unanswered = "unanswered",
        Unheard = "unheard",
        Unreachable = "unreachable",
        UnsupportedVersion = "unsupported_version",
        Untried = "untried",
        WaitsForMembers = "waits_for_members",
        WorkAbsent = "work_absent",
        WorkStuck = "work_stuck",
        WorkFailing = "work_failing",
        WorkStalled = "work_stalled",
        WrongAddress = "wrong_address",
        WrongCluster = "wrong_cluster",
    }
}

impl SignOfLife {
    /// Whether this periodic status report lists `problem` among the member's conditions.
    pub(crate) fn reports(&self, problem: &Problem) -> bool {
        self.conditions.iter().any(|code| *code == problem.code())
    }
}

/// The end of the command of `hustings run`, which earlier releases record only as a status text.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CommandStatus {
    Finished,
    Failed {
        term: u64,
        exit: Box<str>,
    },
    /// Of a standby command, in release 0.1.1.
    Restarted {
        count: u64,
        exit: Box<str>,
    },
}

impl CommandStatus {
    pub(crate) fn parse(status: &str) -> Option<CommandStatus> {
        if status == "the command exited with 0 and is not running" {
            return Some(CommandStatus::Finished);
        }

        if let Some(rest) = status.strip_prefix("the command ended (") {
            let (exit, count) = rest.rsplit_once("); restart ")?;
            return Some(CommandStatus::Restarted {
                count: count.parse().ok()?,
                exit: exit.into(),
            });
        }

        let rest = status.strip_prefix("the command failed (")?;
        let (exit, fence) = rest.rsplit_once(") at fence ")?;
        Some(CommandStatus::Failed {
            term: fence.parse().ok()?,
            exit: exit.replace(':', "").into(),
        })
    }
}

/// Whether a failure is the death of a process, rather than an error that it may have waited for.
pub(crate) fn is_death(failure: &str) -> bool {
    failure.starts_with("signal ") || failure.starts_with("the holder's process ended")
}

impl crate::trace::JobAttempt {
    /// Its outcome, unless it was ended on purpose: that is no failure, whatever the job returned.
    pub(crate) fn ending(&self) -> JobOutcome {
        match (JobOutcome::of(&self.outcome), self.reason.as_ref().map(JobOutcome::of)) {
            (JobOutcome::Stopped, _) => JobOutcome::Stopped,
            (_, Some(reason @ (JobOutcome::Cancelled | JobOutcome::PlannedStop))) => reason,
            (outcome, _) => outcome,
        }
    }
}

/// Returns the jobs that the text of `job_overdue` names as blocked by their own previous run.
pub(crate) fn blocked_jobs(text: &str) -> impl Iterator<Item = Name> {
    let entries = text.split(['(', ';']).filter(|entry| entry.contains("waits for the run before"));
    entries.filter_map(|entry| Some(entry.trim().strip_prefix("job ")?.split_once(',')?.0.into()))
}

/// Returns how long a job's attempt had shown no progress, from the error text of its timeout.
pub(crate) fn silence_in(error: &str) -> Option<Duration> {
    /// A scheduler waits this long for an attempt that it has cancelled.
    const CANCEL_LIMIT: Duration = Duration::from_secs(10);

    let timeout = error.strip_prefix("it showed no progress for ")?;
    match timeout.strip_suffix(", and cannot be stopped") {
        Some(timeout) => Some(crate::trace::time::duration(timeout)?.saturating_add(CANCEL_LIMIT)),
        None => crate::trace::time::duration(timeout),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_keeps_its_text_whether_it_is_known_or_not() {
        for (code, expected) in [
            ("lease_lapsed", Reason::LeaseLapsed),
            ("of_a_later_release", Reason::Other("of_a_later_release".into())),
        ] {
            let parsed = Reason::of(&code.into());
            assert_eq!((parsed.code(), &parsed), (code, &expected));
        }
    }

    #[test]
    fn a_timeout_shows_how_long_the_job_had_been_silent() {
        for (error, seconds) in [
            ("it showed no progress for 4s", Some(4)),
            ("it showed no progress for 4s, and cannot be stopped", Some(14)),
            ("it ran longer than 3s", None),
        ] {
            assert_eq!(silence_in(error), seconds.map(Duration::from_secs), "{error}");
        }
    }

    #[test]
    fn the_status_texts_of_earlier_releases_are_parsed() {
        let failed = CommandStatus::Failed { term: 7, exit: "exit status 3".into() };
        for (status, expected) in [
            ("the command exited with 0 and is not running", Some(CommandStatus::Finished)),
            ("the command failed (exit status: 3) at fence 7", Some(failed)),
            ("the command failed (exit status: 3) at fence x", None),
            (
                "the command ended (exit status 1); restart 9",
                Some(CommandStatus::Restarted { count: 9, exit: "exit status 1".into() }),
            ),
            ("warming up", None),
        ] {
            assert_eq!(CommandStatus::parse(status), expected, "{status}");
        }
    }
}
