//! The codes of a member's status and reports. The member writes these enums, and its readers
//! match on them.

use serde::{Deserialize, Serialize};

use crate::raft::codes::codes;

codes! {
    /// Whether the application's work runs on a member.
    #[non_exhaustive]
    Working {
        /// No work runs.
        No "no",
        /// The work runs.
        Yes "yes",
        /// The work runs, and has exceeded its timeout or let its lease run out.
        Stalled "stalled",
    }
}

codes! {
    /// A [`WorkState`](crate::observer::WorkState), without the details of a failure.
    #[non_exhaustive]
    WorkCode {
        /// The application is not waiting to lead, or the member runs no work.
        Idle "idle",
        /// The application is waiting to lead.
        Waiting "waiting",
        /// The work runs.
        Running "running",
        /// The work was asked to stop, and has not ended yet.
        Stopping "stopping",
        /// The work has shown no progress within the `work_timeout`.
        Stalled "stalled",
        /// The work ended by itself, without an error.
        Finished "finished",
        /// The work failed.
        Failed "failed",
        /// The work was ended by force.
        Killed "killed",
    }
}

codes! {
    /// The state of a member's application, even on a drained member.
    #[non_exhaustive]
    ApplicationCode {
        /// It runs the work, or waits to lead.
        Ready "ready",
        /// Nothing asks to lead.
        Absent "absent",
        /// It has exited recently.
        Exited "exited",
        /// It keeps exiting.
        Failing "failing",
    }
}

codes! {
    /// A case of a condition that has its own remedy.
    #[non_exhaustive]
    ConditionCause {
        /// `disk_not_admitted`: the reporter runs on a disk that the record has replaced.
        ReplacedDisk "replaced_disk",
        /// `disk_not_admitted`: the condition's peers run on such disks.
        FollowerDisk "follower_disk",
        /// `certificate_expiring`: it has expired.
        Expired "expired",
        /// `work_absent`: the socket cannot be made again.
        SocketLost "socket_lost",
        /// `leads_without_work`: the work has finished.
        Finished "finished",
        /// `leads_without_work`: the leader is drained, or a witness.
        Standby "standby",
        /// `work_failing`: the work's process has died.
        Died "died",
        /// `work_failing`, `work_stalled` or `job_failing`: the client was frozen, or its event loop
        /// was blocked. Any job times out then, whichever one blocks.
        Blocked "blocked",
        /// `work_failing`: the job that failed has recovered since.
        Recovered "recovered",
    }
}

codes! {
    /// The outcome of a job's attempt.
    #[non_exhaustive]
    JobOutcome {
        /// It has not ended.
        Running "running",
        /// It returned without an error.
        Succeeded "succeeded",
        /// It returned an error.
        Failed "failed",
        /// It exceeded its timeout.
        TimedOut "timed_out",
        /// Its process or its lease ended, or the drain limit passed.
        Interrupted "interrupted",
        /// Its leader committed the start, and no outcome. It may never have run, or have succeeded.
        Unknown "unknown",
        /// A continuous job ended on request, or a handover withdrew a start before it ran.
        Stopped "stopped",
    }
}

codes! {
    /// Why an attempt ended, or why a due time did not succeed.
    #[non_exhaustive]
    JobReason {
        /// It returned without an error.
        Succeeded "succeeded",
        /// It returned an error.
        Failed "failed",
        /// It exceeded its timeout.
        TimedOut "timed_out",
        /// A deploy, a transfer, a drain or a leaving worker ended it.
        PlannedStop "planned_stop",
        /// Its process or its lease ended, and no planned stop had begun.
        Crashed "crashed",
        /// An operator cancelled the run.
        Cancelled "cancelled",
        /// It never started, because the job was paused.
        Paused "paused",
        /// It never started, because the run before took longer than the period.
        Overrun "overrun",
        /// It never started, because the run before was still being retried.
        Retrying "retrying",
        /// It never started, because no leader ran the job.
        Downtime "downtime",
        /// It never started, because the leader was held up, as by slow commits or after a crash.
        Delayed "delayed",
        /// Another release recorded no reason, or one that this release does not know.
        #[serde(other)]
        Unknown "unknown",
    }
}

codes! {
    /// An operator's order about a job.
    #[non_exhaustive]
    JobAction {
        /// Run it now.
        Run "run",
        /// Repeat a lost run.
        Retry "retry",
        /// Start no more runs.
        Pause "pause",
        /// End a pause.
        Resume "resume",
        /// End the present run.
        Cancel "cancel",
        /// An action of a later release.
        #[serde(other)]
        Unknown "unknown",
    }
}

codes! {
    /// The thing for which a job waits.
    #[non_exhaustive]
    WaitCode {
        /// Only in journals and spans: the wait has ended.
        Nothing "nothing",
        /// Its next due time.
        DueTime "due_time",
        /// The end of the delay before a retry.
        Backoff "backoff",
        /// An operator, who has paused it.
        Resume "resume",
        /// A majority to store the job table.
        Commit "commit",
        /// The next leader, since this one is finishing other runs.
        Handover "handover",
        /// A moment without runs, at which leadership moves.
        Move "move",
        /// The leader's clock, which is behind a due time that has already run.
        Clock "clock",
        /// Another run that the same crash interrupted.
        Turn "turn",
        /// Another member: to make its last attempt, or to return after it crashed there.
        Member "member",
        /// The end of an attempt that was cancelled.
        StuckAttempt "stuck_attempt",
        /// The end of the former leader's lease, or a renewal by a blocked client.
        Lease "lease",
        /// A usable job table with room for it.
        Table "table",
        /// The end of the leader's set-up.
        SetUp "set_up",
    }
}

codes! {
    /// What asks for a move of leadership that waits for the jobs.
    #[non_exhaustive]
    MoveCode {
        /// `hustings drain`.
        Drain "drain",
        /// `hustings transfer` or `hustings trial`.
        Transfer "transfer",
        /// The return to a preferred member.
        Failback "failback",
        /// The balancing of groups.
        Balance "balance",
    }
}

codes! {
    /// Whether a leader admits requests, and if not, why.
    #[non_exhaustive]
    RequestsCode {
        /// It admits them.
        Admitted "admitted",
        /// Its lease is not exclusive yet, or its first health check has not ended.
        Starting "starting",
        /// Its set-up runs.
        SettingUp "setting_up",
        /// Its health check fails.
        CheckFailing "check_failing",
        /// Its health check keeps changing its result, so it admits requests only at times.
        CheckFlapping "check_flapping",
        /// It waits for the open requests, in a handover or after a pause.
        Stopping "stopping",
        /// An operator has paused the job `requests`.
        Paused "paused",
        /// The job has ended, or has lost the lease.
        Ended "ended",
    }
}

codes! {
    /// Why a member stops.
    #[non_exhaustive]
    StopCode {
        /// Its process received a signal.
        Signal "signal",
        /// The application asked for it.
        Shutdown "shutdown",
        /// The application dropped its last handle.
        Dropped "dropped",
        /// The work returned.
        WorkEnded "work_ended",
        /// The work gave up, or panicked.
        WorkFailed "work_failed",
        /// The member was removed from the cluster.
        Removed "removed",
        /// Another process runs on a copy of its data directory.
        DuplicateNode "duplicate_node",
        /// It cannot go on after an error.
        Error "error",
    }
}

codes! {
    /// Why a member has not carried out an order about a job.
    #[non_exhaustive]
    OrderCode {
        /// It does not lead.
        NotLeader "not_leader",
        /// The order is invalid, or does not fit the job's state.
        Refused "refused",
        /// It leads, but runs no jobs.
        NoJobs "no_jobs",
        /// The order may or may not be committed.
        Unconfirmed "unconfirmed",
        /// The job table has no such order.
        NotFound "not_found",
        /// It has stopped.
        Stopped "stopped",
    }
}
