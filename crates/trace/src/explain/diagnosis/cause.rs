//! The causes of incidents.

/// The number of crashes that make a restart loop, of stalls that make CPU starvation, and of cuts
/// that make a flapping link.
pub(super) const REPEATED: usize = 3;

/// The possible causes of a handover whose reason is not recorded.
pub(crate) const HANDOVER_CAUSES: [Cause; 5] =
    [Cause::Planned, Cause::WorkFailed, Cause::WorkStalled, Cause::SlowDisk, Cause::FailedDisk];

/// The cause of an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Cause {
    /// The members were started, and elected their first leader.
    ColdStart,
    /// A member handed over leadership or restarted cleanly.
    Planned,
    /// A process exited without recording a shutdown.
    Crash,
    /// A process crashed repeatedly.
    RestartLoop,
    /// A process or its host was paused.
    Paused,
    /// A process stalled repeatedly.
    StarvedCpu,
    /// Messages passed in one direction only.
    OneWayCut,
    /// A network partition: no messages passed.
    Cut,
    /// A link failed repeatedly.
    FlappingLink,
    /// The network is slower than the timeouts allow for.
    ShortTimeouts,
    /// A disk took too long.
    SlowDisk,
    /// A disk refused writes.
    FailedDisk,
    /// Several candidates split the votes.
    SplitVote,
    /// Too few voters were running for a quorum.
    NoQuorum,
    /// The evidence does not determine the cause.
    Unknown,
    /// A member came back with an empty disk, an older copy of its own, or one that was replaced.
    LostDisk,
    /// Names, addresses, certificates or timing of the members do not fit together.
    Misconfigured,
    /// The leader's work returned an error, exited with a nonzero status, or died of a signal. Or
    /// the health check of its `Requests` failed.
    WorkFailed,
    /// The work showed no progress within the `work_timeout`.
    WorkStalled,
    /// The work ended without an error, and was not started again.
    WorkFinished,
    /// An operator had told the members that could have run the work to run none.
    Drained,
    /// There was a leader, but no reachable member asked to run the work.
    NoWorker,
    /// Members refused each other's certificates, which had expired.
    CertificateExpired,
    /// The leader's heartbeats reached the voters, and its records did not.
    CommitStalled,
    /// Work that had reported progress regularly stopped doing so, and kept running.
    WorkSilent,
    /// A scheduled run was lost or missed, and no outage accounts for that.
    JobLost,
    /// A member declared a job that the leader did not run.
    JobUndeclared,
    /// A member could not start.
    StartFailed,
    /// An operator had paused the job that serves requests.
    JobPaused,
}

impl Cause {
    /// Whether a report's text names it. The others say nothing that its tables do not.
    pub(crate) fn is_finding(self) -> bool {
        !matches!(self, Cause::Planned | Cause::ColdStart | Cause::Unknown)
    }

    /// Whether it is a cut of any kind: full, one-way or flapping.
    pub(super) fn is_cut(self) -> bool {
        matches!(self, Cause::Cut | Cause::OneWayCut | Cause::FlappingLink)
    }

    /// Returns the stable machine-readable name.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Cause::ColdStart => "cold_start",
            Cause::Planned => "planned",
            Cause::Crash => "crash",
            Cause::RestartLoop => "restart_loop",
            Cause::Paused => "paused",
            Cause::StarvedCpu => "starved_cpu",
            Cause::OneWayCut => "one_way_cut",
            Cause::Cut => "cut",
            Cause::FlappingLink => "flapping_link",
            Cause::ShortTimeouts => "short_timeouts",
            Cause::SlowDisk => "slow_disk",
            Cause::FailedDisk => "failed_disk",
            Cause::SplitVote => "split_vote",
            Cause::NoQuorum => "no_quorum",
            Cause::Unknown => "unknown",
            Cause::LostDisk => "lost_disk",
            Cause::Misconfigured => "misconfigured",
            Cause::WorkFailed => "work_failed",
            Cause::WorkStalled => "work_stalled",
            Cause::WorkFinished => "work_finished",
            Cause::Drained => "drained",
            Cause::NoWorker => "no_worker",
            Cause::CertificateExpired => "certificate_expired",
            Cause::CommitStalled => "commit_stalled",
            Cause::WorkSilent => "work_silent",
            Cause::JobLost => "job_lost",
            Cause::JobUndeclared => "job_undeclared",
            Cause::StartFailed => "start_failed",
            Cause::JobPaused => "job_paused",
        }
    }
}
