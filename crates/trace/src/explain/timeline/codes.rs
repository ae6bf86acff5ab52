//! Parses the codes in journals and spans that the diagnosis uses. The member's enums define them.

use crate::{Name, SignOfLife};
use hustings::internal::conditions::ConditionKind;

/// Declares enums of codes. `Other` keeps a code that no rule needs, or that a later release adds.
macro_rules! codes {
    ($($(#[$doc:meta])* $vis:vis enum $name:ident { $($variant:ident = $code:literal,)* })*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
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
    )*};
}

codes! {
    /// Why a leader stopped its work, handed over or stepped down, or a member stopped or idles.
    pub(crate) enum Reason {
        Api = "api", // A transfer for the user, a failback or a removal.
        Balance = "balance",
        CommitStalled = "commit_stalled",
        Drain = "drain", // A handover, because the leader is being drained.
        DrainLimit = "drain_limit",
        Drained = "drained", // The state of a member after a drain.
        Dropped = "dropped", // The application dropped its last handle.
        Error = "error",
        Failback = "failback",
        Failure = "failure", // A handover, because the work failed.
        Finished = "finished",
        HigherTerm = "higher_term",
        Idle = "idle",
        LeaseLapsed = "lease_lapsed",
        Paused = "paused",
        QuorumLost = "quorum_lost",
        Released = "released",
        Removal = "removal", // A handover before the leader is removed.
        Removed = "removed", // The node is no longer a member.
        Request = "request",
        Resigned = "resigned",
        Resigning = "resigning", // The work is stopped, so that the leader can resign.
        Shutdown = "shutdown",
        Storage = "storage",
        StorageStalled = "storage_stalled",
        Transferred = "transferred",
        Unfit = "unfit",
        Witness = "witness",
        WorkEnded = "work_ended",
        WorkFailed = "work_failed", // The member stopped, because its work gave up.
        WorkStalled = "work_stalled",
    }

    /// The reason why a member gave up its leader, or campaigned.
    pub(crate) enum Trigger {
        ConnectionLost = "connection_lost",
        LeaderResigned = "leader_resigned", // Why a member campaigned.
        Manual = "manual",
        Resigned = "resigned", // Why a member gave up its leader.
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

    /// The end of one attempt of a job, or the reason for that or for a lost run.
    pub(crate) enum JobOutcome {
        Cancelled = "cancelled",
        Crashed = "crashed",
        Delayed = "delayed",
        Overrun = "overrun",
        Failed = "failed",
        Interrupted = "interrupted",
        Missed = "missed",
        Paused = "paused",
        PlannedStop = "planned_stop",
        Stopped = "stopped",
        Succeeded = "succeeded",
        TimedOut = "timed_out",
        Unknown = "unknown",
    }

    /// An operator's order about a job.
    pub(crate) enum OrderAction {
        Cancel = "cancel",
        Pause = "pause",
        Resume = "resume",
        Retry = "retry",
    }

    /// Whether a leader admits requests, and if not, why.
    pub(crate) enum RequestsState {
        Admitted = "admitted",
        CheckFailing = "check_failing",
        CheckFlapping = "check_flapping", // Requests were admitted at unknown times.
        Ended = "ended",
        Paused = "paused",
        SettingUp = "setting_up",
        Starting = "starting",
        Stopping = "stopping",
    }

    /// What a job waits for.
    pub(crate) enum Wait {
        Nothing = "nothing",
        Turn = "turn",
    }

    /// An alarm, a condition, or the reason why a member did not reach a peer.
    pub(crate) enum Problem {
        Amnesiac = "amnesiac",
        NotAVoter = "not_a_voter",
        AnsweredByAnother = "answered_by_another", // The wrong member replied to a call.
        ClusterExists = "cluster_exists",
        Closed = "connection_closed",
        Refused = "connection_refused",
        DifferentTiming = "different_timing",
        DiskAdmissionImpossible = "disk_admission_impossible",
        DuplicateNode = "duplicate_node",
        MalformedReply = "malformed_reply",
        Misaddressed = "misaddressed", // A request for another member arrived.
        NoAddress = "no_address",
        NoRoute = "no_route",
        NoSuchGroup = "no_such_group",
        NotAMember = "not_a_member",
        OtherBootstrap = "other_bootstrap",
        OtherCluster = "other_cluster", // A condition, or a reply from another cluster.
        Outlived = "outlived", // A node runs on an outdated copy of its disk.
        Silent = "silent", // The peer did not reply in time.
        StorageError = "storage_error",
        Tls = "tls",
        TooFar = "too_far",
        Unanswered = "unanswered", // No failure: the request's span ended before a reply.
        Unheard = "unheard", // The leader's heartbeats stopped.
        Unreachable = "unreachable",
        Unresolved = "unresolved",
        UnsupportedVersion = "unsupported_version",
        Untried = "untried",
        WaitsForMembers = "waits_for_members",
        WrongAddress = "wrong_address", // The condition for `Misaddressed` calls.
        WrongCluster = "wrong_cluster", // The alarm for a message from another cluster.
    }
}

impl SignOfLife {
    /// Whether this sign of life lists `kind` among the member's conditions.
    pub(crate) fn reports(&self, kind: ConditionKind) -> bool {
        self.conditions.iter().any(|code| *code == kind.code())
    }
}

impl crate::JobAttempt {
    pub(crate) fn has_succeeded(&self) -> bool {
        self.outcome == JobOutcome::Succeeded.code()
    }

    /// Its outcome, unless it was ended on purpose: that is no failure, whatever the job returned.
    pub(crate) fn ending(&self) -> JobOutcome {
        match (JobOutcome::of(&self.outcome), self.reason.as_ref().map(JobOutcome::of)) {
            (JobOutcome::Stopped, _) => JobOutcome::Stopped,
            (_, Some(reason @ (JobOutcome::Cancelled | JobOutcome::PlannedStop))) => reason,
            (outcome, _) => outcome,
        }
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
}
