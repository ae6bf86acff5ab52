//! Parses the codes in journals and spans that the diagnosis uses. The member's enums define them.
//!
//! Each variant takes its code from the library's enum, so a rename there fails to compile here. A
//! literal is a code of the reader's own, or one that the library does not offer as a constant.

use crate::{Name, SignOfLife, legacy};
use hustings::internal::codes::{
    self as library, Alarm, HandoverReason, JobAction, JobReason, LeadershipEnd, LossOfLeader,
    Outcome, RequestsCode, Revocation, StopCode, TransferCause, WaitCode, Willingness,
};
use hustings::internal::conditions::ConditionKind;

/// Declares enums of codes. `Other` keeps a code that no rule needs, or that a later release adds.
macro_rules! codes {
    ($(
        $(#[$doc:meta])*
        $vis:vis enum $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $code:expr,)* }
    )*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
        $vis enum $name {
            $($(#[$variant_doc])* $variant,)*
            Other(Name),
        }

        impl $name {
            #[expect(non_upper_case_globals, reason = "each constant is named after its variant")]
            $vis fn of(code: &Name) -> $name {
                // A constant can be a pattern, so this compiles like a match on literals.
                $(const $variant: &str = $code;)*
                match &**code {
                    $($variant => $name::$variant,)*
                    _ => $name::Other(code.clone()),
                }
            }

            $vis fn code(&self) -> &str {
                match self {
                    $($name::$variant => const { $code },)*
                    $name::Other(code) => code,
                }
            }
        }
    )*};
}

codes! {
    /// Why a leader stopped its work, handed over or stepped down, or a member stopped or idles.
    pub(crate) enum Reason {
        /// A transfer for the user, a failback or a removal.
        Api = TransferCause::Api.code(),
        Balance = HandoverReason::Balance.code(),
        CommitStalled = HandoverReason::CommitStalled.code(),
        /// A handover, because the leader is being drained.
        Drain = HandoverReason::Drain.code(),
        DrainLimit = "drain_limit",
        /// The state of a member after a drain.
        Drained = Willingness::Drained.code(),
        /// The application dropped its last handle.
        Dropped = StopCode::Dropped.code(),
        Error = StopCode::Error.code(),
        Failback = HandoverReason::Failback.code(),
        /// A handover, because the work failed.
        Failure = HandoverReason::Failure.code(),
        Finished = HandoverReason::Finished.code(),
        HigherTerm = LeadershipEnd::HigherTerm.code(),
        Idle = HandoverReason::Idle.code(),
        LeaseLapsed = LeadershipEnd::LeaseLapsed.code(),
        Paused = LeadershipEnd::Paused.code(),
        QuorumLost = legacy::QUORUM_LOST,
        Released = HandoverReason::Released.code(),
        /// A handover before the leader is removed.
        Removal = HandoverReason::Removal.code(),
        /// The node is no longer a member.
        Removed = StopCode::Removed.code(),
        Request = HandoverReason::Request.code(),
        Resigned = LeadershipEnd::Resigned.code(),
        /// The work is stopped, so that the leader can resign.
        Resigning = Revocation::Resigning.code(),
        Shutdown = HandoverReason::Shutdown.code(),
        Storage = HandoverReason::Storage.code(),
        StorageStalled = LeadershipEnd::StorageStalled.code(),
        Transferred = LeadershipEnd::Transferred.code(),
        Unfit = HandoverReason::Unfit.code(),
        Witness = Willingness::Witness.code(),
        WorkEnded = StopCode::WorkEnded.code(),
        /// The member stopped, because its work gave up.
        WorkFailed = StopCode::WorkFailed.code(),
        WorkStalled = Revocation::WorkStalled.code(),
    }

    /// The reason why a member gave up its leader, or campaigned.
    pub(crate) enum Trigger {
        ConnectionLost = library::Trigger::ConnectionLost.code(),
        /// Why a member campaigned.
        LeaderResigned = library::Trigger::LeaderResigned.code(),
        Manual = library::Trigger::Manual.code(),
        /// Why a member gave up its leader.
        Resigned = LossOfLeader::Resigned.code(),
        Timeout = LossOfLeader::Timeout.code(),
        Transfer = library::Trigger::Transfer.code(),
    }

    /// The end of one candidate's election.
    pub(crate) enum ElectionOutcome {
        Cancelled = Outcome::Cancelled.code(),
        HigherTerm = Outcome::HigherTerm.code(),
        Lost = Outcome::Lost.code(),
        NotEstablished = Outcome::NotEstablished.code(),
        SplitVote = Outcome::SplitVote.code(),
        Superseded = Outcome::Superseded.code(),
        VotesLate = Outcome::VotesLate.code(),
        Won = Outcome::Won.code(),
    }

    /// The end of one attempt of a job, or the reason for that or for a lost run.
    pub(crate) enum JobOutcome {
        Cancelled = JobReason::Cancelled.code(),
        Crashed = JobReason::Crashed.code(),
        Delayed = JobReason::Delayed.code(),
        Overrun = JobReason::Overrun.code(),
        Failed = library::JobOutcome::Failed.code(),
        Interrupted = library::JobOutcome::Interrupted.code(),
        Missed = "missed",
        Paused = JobReason::Paused.code(),
        PlannedStop = JobReason::PlannedStop.code(),
        Stopped = library::JobOutcome::Stopped.code(),
        Succeeded = library::JobOutcome::Succeeded.code(),
        TimedOut = library::JobOutcome::TimedOut.code(),
        Unknown = library::JobOutcome::Unknown.code(),
    }

    /// An operator's order about a job.
    pub(crate) enum OrderAction {
        Cancel = JobAction::Cancel.code(),
        Pause = JobAction::Pause.code(),
        Resume = JobAction::Resume.code(),
        Retry = JobAction::Retry.code(),
    }

    /// Whether a leader admits requests, and if not, why.
    pub(crate) enum RequestsState {
        Admitted = RequestsCode::Admitted.code(),
        CheckFailing = RequestsCode::CheckFailing.code(),
        /// Requests were admitted at unknown times.
        CheckFlapping = RequestsCode::CheckFlapping.code(),
        Ended = RequestsCode::Ended.code(),
        Paused = RequestsCode::Paused.code(),
        SettingUp = RequestsCode::SettingUp.code(),
        Starting = RequestsCode::Starting.code(),
        Stopping = RequestsCode::Stopping.code(),
    }

    /// What a job waits for.
    pub(crate) enum Wait {
        Nothing = WaitCode::Nothing.code(),
        Turn = WaitCode::Turn.code(),
    }

    /// An alarm, a condition, or the reason why a member did not reach a peer.
    pub(crate) enum Problem {
        Amnesiac = Alarm::Amnesiac.code(),
        NotAVoter = library::Reason::NotAVoter.code(),
        /// The wrong member replied to a call.
        AnsweredByAnother = "answered_by_another",
        ClusterExists = ConditionKind::ClusterExists.code(),
        Closed = "connection_closed",
        Refused = "connection_refused",
        DifferentTiming = Alarm::DifferentTiming.code(),
        DiskAdmissionImpossible = Alarm::DiskAdmissionImpossible.code(),
        DuplicateNode = Alarm::DuplicateNode.code(),
        MalformedReply = "malformed_reply",
        /// A request for another member arrived.
        Misaddressed = Alarm::Misaddressed.code(),
        NoAddress = "no_address",
        NoRoute = "no_route",
        NoSuchGroup = "no_such_group",
        NotAMember = Alarm::NotAMember.code(),
        OtherBootstrap = Alarm::OtherBootstrap.code(),
        /// A condition, or a reply from another cluster.
        OtherCluster = ConditionKind::OtherCluster.code(),
        /// A node runs on an outdated copy of its disk.
        Outlived = Alarm::Outlived.code(),
        /// The peer did not reply in time.
        Silent = "silent",
        StorageError = library::Reason::StorageError.code(),
        Tls = "tls",
        TooFar = ConditionKind::TooFar.code(),
        /// No failure: the request's span ended before a reply.
        Unanswered = "unanswered",
        /// The leader's heartbeats stopped.
        Unheard = "unheard",
        Unreachable = "unreachable",
        Unresolved = "unresolved",
        UnsupportedVersion = Alarm::UnsupportedVersion.code(),
        Untried = "untried",
        WaitsForMembers = ConditionKind::WaitsForMembers.code(),
        /// The condition for `Misaddressed` calls.
        WrongAddress = ConditionKind::WrongAddress.code(),
        /// The alarm for a message from another cluster.
        WrongCluster = Alarm::WrongCluster.code(),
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
