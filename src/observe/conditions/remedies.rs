//! The general remedy of each condition, as the log and `/status` give it.
//!
//! `docs/conditions.md` shows the same words, with links. `tests/elector/conditions.rs` compares
//! the two, so change both together.

use super::ConditionKind;

impl ConditionKind {
    /// Returns what an operator should do about this condition, as plain text. The step that
    /// restores the work comes first.
    #[must_use]
    pub fn advice(self) -> String {
        remedy(self).to_owned()
    }
}

#[expect(clippy::too_many_lines, reason = "a table")]
fn remedy(kind: ConditionKind) -> &'static str {
    match kind {
        ConditionKind::WaitsForMembers => {
            "Start the members that the message names, or correct their addresses. Start a node \
             that joins an existing cluster with the setting join."
        }
        ConditionKind::NotAMember => {
            "Ask the leader to add it (hustings add-member), or stop it. A pod of a StatefulSet \
             is added automatically within seconds; if it is not, the leader's log says why. A \
             new cluster needs members that start without join. If no member leads because most \
             disks are empty, recover the cluster as in docs/recovery.md."
        }
        ConditionKind::DiskNotAdmitted => {
            "Wait: the leader admits a new disk within a few heartbeats, and an old copy or a \
             replaced disk within several election timeouts. Do not empty another disk \
             meanwhile. If no member leads because a majority went back to former disks, return \
             each to its newest directory. If most disks are empty, recover the cluster as in \
             docs/recovery.md. If two processes run under this name, stop one and restart the \
             other."
        }
        ConditionKind::StorageFailed => {
            "Free space on the disk, or repair it or its mount, and stop no other member until \
             then. Keep the data directory out of temporary storage and cleanup jobs. No \
             restart is needed: the node retries with a new file until a write is durable, and \
             does not vote until then. A custom storage that cannot start over needs a restart, \
             and the message says so."
        }
        ConditionKind::NoQuorum => {
            "Start any member that is down, or restore the network or the address by which it \
             is reached: the message gives the cause for each peer. Then check that peer's \
             address and name. An address that differs from the configured one was set by \
             add-member: to drop it, stop this member and delete addresses.json in its data \
             directory."
        }
        ConditionKind::NoLeader => {
            "If the group has a leader, repair the link between it and this node: check the \
             firewall, the routes and both peer lists. Otherwise remove the reason for which \
             the voters refuse: hustings status --elections shows it for each round."
        }
        ConditionKind::TooFar => {
            "Give all members the setting that the message suggests: a longer tolerate_pauses, \
             or a longer heartbeat interval if you have set no tolerance and the network is \
             slow. Either makes each failover take longer."
        }
        ConditionKind::StorageSlow => {
            "Stop whatever else is using the disk, or move the data directory to a faster one."
        }
        ConditionKind::DiskAdmissionImpossible => {
            "Reattach a lost disk, but never a backup. If members went back to former \
             directories, give them their newest ones again. If that is not possible, recover \
             the cluster from the remaining disks with hustings disk recover, as in \
             docs/recovery.md, or on scratch disks bootstrap it again. Both forget which runs \
             of the jobs were done."
        }
        ConditionKind::LeadsWithoutWork => {
            "Restart a client of the socket that has failed to start or whose work hangs. A \
             program that embeds the member must start its work again after it ends, or stop \
             the member. A command that exited with 0 runs again after hustings resign, or with \
             --restart always. On a drained member or a witness, start a member that runs work, \
             or use hustings undrain."
        }
        ConditionKind::WorkStalled => {
            "If a run is in a blocking call that takes this long, wait. Otherwise end that run \
             with hustings job cancel, restart the work with hustings resign ADDRESS, or \
             restart its process. Then find what it was blocked on. With the setting \
             work_timeout, the leader hands over by itself."
        }
        ConditionKind::WrongAddress => {
            "Compare each peer list with the addresses at which the members listen. Restart the \
             members whose lists change, one at a time."
        }
        ConditionKind::OtherCluster => {
            "If a member has a mistyped cluster name, correct it and give the member its former \
             data directory. Otherwise give each cluster its own addresses, and check whether \
             an address was reassigned to another process."
        }
        ConditionKind::OtherBootstrap => {
            "Keep the cluster with the highest term, which has the newest fencing tokens. Stop \
             the members of the others, empty their disks, and add them again. What only they \
             knew of the jobs is then lost. If only some members are volatile, give those a \
             data directory."
        }
        ConditionKind::OtherTiming => "Give all members the same timing.",
        ConditionKind::ClocksDiffer => {
            "Repair time synchronization (NTP). The message has each offset."
        }
        ConditionKind::UnknownNode => {
            "Stop the node that the message names, or ask the leader to add it. A pod that \
             joins automatically is reported until it is added."
        }
        ConditionKind::AbsurdTerm => "Restrict who can reach the port.",
        ConditionKind::TermExhausted => {
            "Bootstrap a new cluster, as in docs/recovery.md. It forgets which runs of the jobs \
             were done."
        }
        ConditionKind::ClusterExists => {
            "If the cluster has a leader, restart this node with the current members as its \
             peers. If a majority of the disks is lost, recover from the remaining disks. To \
             start a new cluster, stop the nodes that the message names, then restart this one."
        }
        ConditionKind::CertificateRejected => {
            "Correct the files as the message says; the member retries automatically. Do not \
             restart it with invalid files: it would not start."
        }
        ConditionKind::CertificateExpiring => {
            "Renew the certificate that the message names and replace the files; no restart is \
             needed. Peers refuse new connections with an expired certificate."
        }
        ConditionKind::WorkFailing => {
            "If the failures began with a deploy, roll it back; otherwise repair what the error \
             names, and restart a process that keeps a broken connection. Its log has more."
        }
        ConditionKind::JobGaveUp => {
            "Repeat the run with hustings job retry ADDRESS NAME, once the cause of its error \
             in hustings status is repaired. To outlast an outage, give the job retry_for. If \
             planned stops cut the run off, raise drain_limit above its duration; a deploy may \
             then wait that long."
        }
        ConditionKind::JobOverdue => {
            "If the run before hangs, end it with hustings job cancel ADDRESS NAME, which loses \
             that run; then give the job a timeout or a longer period. If it waits for a retry, \
             fix its error, and if for a commit, repair the disks or the network. If it waits \
             for the clock, repair time synchronization. Otherwise start the members and the \
             process with the jobs. If the service no longer has any jobs, see docs/jobs.md."
        }
        ConditionKind::JobFailing => {
            "If the failures began with a deploy, roll it back; otherwise repair the cause of \
             the job's error in hustings status. If it fails only on the leader's host, move \
             the work with hustings transfer ADDRESS. hustings job pause ADDRESS NAME stops the \
             job meanwhile, and skips its due times."
        }
        ConditionKind::JobClock => {
            "Repair time synchronization (NTP) on all members, and what the early runs wrote. \
             They are not repeated: order one that you need with hustings job run ADDRESS NAME. \
             If a job's next due time is too far ahead, see docs/alerts.md."
        }
        ConditionKind::JobTable => {
            "If a newer release wrote the table, upgrade this member. If the application needs \
             the value, run the jobs in another group. For a table that is damaged or full, see \
             docs/alerts.md."
        }
        ConditionKind::CommandFailing => {
            "If the exits began with a deploy, stop the rollout and roll this member back; \
             otherwise repair what the command's output on this member names."
        }
        ConditionKind::WorkAbsent => {
            "Start or restart the application on this member, or roll it back if this began \
             with a deploy. Its log shows whether it is still starting, is down or hangs, or \
             its workers crash. To restart a command that exits with 0, use --restart always. \
             If the member should only vote, drain it."
        }
        ConditionKind::CommitStalled => {
            "Start or undrain the other members, so that they can take over. Then check the MTU \
             of this host's network, overlay or VPN, which must pass packets of 1,280 bytes, \
             and any limit on the size of messages."
        }
        ConditionKind::ReplicationStalled => {
            "Stop no other member until this is fixed. Check the MTU of the voter's network, \
             overlay or VPN, which must pass packets of 1,280 bytes, and any limit on the size \
             of messages."
        }
        ConditionKind::WorkStuck => {
            "If it is only a ticket, or other runs are in progress there, wait. Otherwise \
             restart that process, one member at a time. If several are stuck or down, first \
             restore what they call, such as the database: they may not start without it. Then \
             give the call that blocked a timeout of its own. For an automatic restart, use \
             Service with a liveness probe on /live, hustings run --standby, or a sidecar with \
             --kill-holder."
        }
        ConditionKind::JobRetrying => {
            "Repair the cause of the job's error in hustings status, before the run gives up. \
             hustings job cancel ADDRESS NAME ends the run."
        }
        ConditionKind::JobUndeclared => {
            "Finish the deploy that adds or removes the job, or move leadership to this member \
             with hustings transfer. Declare all jobs in one list, in every process."
        }
        ConditionKind::JobOrderIgnored => {
            "Move leadership with hustings transfer to a member that runs the jobs. The order \
             then applies again."
        }
        ConditionKind::WorkSilent => {
            "If the work has something to do, restart it with hustings resign ADDRESS, and look \
             in its log for errors that it catches. If it is idle, let it report progress then \
             too. Give it a timeout if silence should stop it."
        }
        ConditionKind::JobMissed => {
            "Make up a run that matters with hustings job retry ADDRESS NAME; hustings job list \
             ADDRESS shows the due times."
        }
        ConditionKind::JobPaused => {
            "Run hustings job resume ADDRESS NAME, or remove the job from the application."
        }
        ConditionKind::FollowersDisconnected => {
            "Check the address that the first of the two has for the second, and the firewall \
             and routes between them. Until the link works, stop the leader only if hustings \
             status shows a spare voter."
        }
    }
}
