//! The reasons why a member is not ready for traffic, or for the next step of a rollout.

use std::fmt;

use serde::Serialize;

/// Defines [`Unready`] from a table of each variant's name, code and sentence.
macro_rules! unready {
    ($($(#[$doc:meta])* $name:ident $code:literal $sentence:literal,)*) => {
        /// Why a member is not ready. If several variants apply, only one is reported.
        ///
        /// A member is ready once all of the following hold, even if it later loses its leader:
        /// - It knows of a committed membership record that lists
        ///   it as a voter with its current disk id.
        /// - Since it started, it has heard from a leader with the same timing settings, or has
        ///   committed an entry as leader.
        /// - Since it started, it has reached a quorum of the voters with requests of its own.
        ///
        /// A voter is reached when its reply, even a refusal, names the right cluster, cluster hash
        /// and node. Connections and inbound requests do not count, since they do not prove that
        /// this member's peer list is right. Until it has reached a quorum, a follower probes the
        /// voters every election timeout with a pre-vote that changes no state.
        ///
        /// A member with several groups is ready when all of them are. A group that a rolling
        /// update is adding is ignored until it has been ready once, since it cannot become ready
        /// before other members are updated too.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
        #[serde(rename_all = "snake_case")]
        #[non_exhaustive]
        pub enum Unready { $($(#[$doc])* $name,)* }

        impl Unready {
            /// Every reason why a member is not ready.
            pub const ALL: &[Unready] = &[$(Unready::$name,)*];

            /// Returns a stable, machine-readable name, such as `not_a_voter`.
            #[must_use]
            pub fn code(self) -> &'static str {
                match self { $(Unready::$name => $code,)* }
            }

            /// Returns the reason as a sentence for operators, such as "it is shutting down".
            #[must_use]
            pub fn sentence(self) -> &'static str {
                match self { $(Unready::$name => $sentence,)* }
            }
        }
    };
}

unready! {
    /// The member has shut down.
    Stopped "stopped" "it has stopped",
    /// The member is shutting down.
    Stopping "stopping" "it is shutting down",
    /// A write to storage failed.
    StorageFailed "storage_failed" "a write to its storage failed, so it does not vote",
    /// The election loop is late by more than the maximum election timeout.
    Stalled "stalled" "its election loop is stalled",
    /// The membership record does not list this node.
    NotAMember "not_a_member" "it is not a member of the cluster: the leader must add it",
    /// The node has no membership record yet.
    WaitsForMembers "waits_for_members" "it has not joined a cluster yet: it is waiting for all listed members, or for an existing cluster",
    /// Another member has different timing settings, and no leader has been heard from.
    OtherTiming "other_timing" "another member has different timing, so the two reject each other",
    /// The membership record lists another disk id for this node, or the node has not yet learned
    /// that its disk is listed. It cannot vote until then.
    DiskNotAdmitted "disk_not_admitted" "its disk has no vote until a leader has admitted it",
    /// The member is a non-voter.
    NotAVoter "not_a_voter" "it is a non-voting member",
    /// The member has not heard from a leader since it started.
    NoLeaderHeard "no_leader_heard" "it has not heard from a leader since it started",
    /// The member does not yet know the newest committed membership record.
    RecordUnknown "record_unknown" "it does not know yet which membership record is committed",
    /// The member has not reached a quorum itself since it started.
    QuorumUnreached "quorum_unreached" "it has not reached a quorum of the members since it started: check its peer list",
    /// The application's work panicked, and no call has waited for leadership since.
    WorkPanicked "work_panicked" "its work panicked and was not started again: restart it",
    /// The member does not vote until any lease that it granted before its restart has expired.
    RestartQuarantine "restart_quarantine" "it has just started, and does not vote until any lease it granted before has expired",
    /// Only for the probe of the work: the standby command or a client has exited recently.
    CommandExited "command_exited" "its command or a worker has exited, and has not run steadily since: see `hustings status`",
    /// Only for the probe of the work: the application does not ask for leadership.
    WorkAbsent "work_absent" "no work waits or runs here: its application is starting, is down or does not ask to lead",
    /// Only for the probe of the work: the health check of its `Requests` makes the member unfit.
    CheckFailing "check_failing" "its health check fails, so it could admit no requests: its log has the error",
    /// Only for the probe of the work: a run cannot be stopped, and this member is next to restart.
    WorkStuck "work_stuck" "work is stuck here, so it cannot lead: restart it",
}

impl fmt::Display for Unready {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.sentence())
    }
}
