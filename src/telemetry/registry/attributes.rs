//! The table of attributes.

use super::{Attribute, Type, reports};
use crate::observe::observer::HandoverReason;
use crate::observe::work_state::WorkState;

const fn text(name: &'static str, meaning: &'static str) -> Attribute {
    Attribute { name, kind: Type::Text, unit: "", values: &[], meaning }
}

const fn one_of(
    name: &'static str,
    values: &'static [&'static str],
    meaning: &'static str,
) -> Attribute {
    Attribute { name, kind: Type::Text, unit: "", values, meaning }
}

const fn int(name: &'static str, unit: &'static str, meaning: &'static str) -> Attribute {
    Attribute { name, kind: Type::Int, unit, values: &[], meaning }
}

const fn seconds(name: &'static str, meaning: &'static str) -> Attribute {
    Attribute { name, kind: Type::Double, unit: "s", values: &[], meaning }
}

const fn flag(name: &'static str, meaning: &'static str) -> Attribute {
    Attribute { name, kind: Type::Bool, unit: "", values: &[], meaning }
}

const fn texts(
    name: &'static str,
    values: &'static [&'static str],
    meaning: &'static str,
) -> Attribute {
    Attribute { name, kind: Type::Texts, unit: "", values, meaning }
}

const REASONS: &[&str] = &[
    "ok",
    "stale_term",
    "already_voted",
    "leader_alive",
    "restart_quarantine",
    "record_behind",
    "not_a_member",
    "not_a_voter",
    "wrong_cluster",
    "duplicate_node",
    "amnesiac",
    "unsupported",
    "storage_error",
    "stopping",
    "overloaded",
    "resigned",
    "not_leader",
    "unverified",
    "work_running",
    "storage_stalled",
    "unanswered",
];

const ROLES: &[&str] = &["follower", "pre_candidate", "candidate", "leader", "stopped"];

const OUTCOMES: &[&str] = &[
    "won",
    "not_established",
    "lost",
    "split_vote",
    "votes_late",
    "higher_term",
    "pre_vote_refused",
    "quorum_unreachable",
    "superseded",
    "cancelled",
];

/// The definition of every attribute of this crate's spans, span events, links and metrics.
pub const ATTRIBUTES: &[Attribute] = reports::with_attributes(TABLE).as_slice();

/// The attributes that no declaration of a report defines.
const TABLE: &[Attribute] = &[
    // The reporting node.
    text("raft.cluster.id", "the cluster name"),
    text("raft.cluster.hash", "distinguishes clusters that were bootstrapped with the same name"),
    text("raft.group.id", "the group name"),
    text("raft.node.id", "the reporting node"),
    int("raft.node.incarnation", "", "increases with each start of the node on its disk"),
    text("raft.node.disk", "the id of the node's disk, in hexadecimal; zero for volatile storage"),
    text("raft.node.start", "a random number that identifies this start, in hexadecimal"),
    int(
        "raft.event.sequence",
        "{event}",
        "orders the events of one incarnation, independently of the wall clock",
    ),
    seconds(
        "raft.clock.monotonic",
        "the node's monotonic clock at the span's start, which reveals steps of the wall clock",
    ),
    // The peer.
    text("raft.peer.id", "the peer's node name"),
    int("raft.peer.incarnation", "", "the peer's incarnation"),
    int("raft.peer.term", "{term}", "the term in the peer's reply"),
    seconds(
        "raft.peer.clock_offset",
        "how far the peer's wall clock is ahead of this node's; negative if it is behind",
    ),
    text("service.peer.name", "the peer's `service.name`, so that viewers also show dead peers"),
    text("peer.service", "the same as `service.peer.name`, for older viewers"),
    text("server.address", "the peer's host; absent if unknown"),
    int("server.port", "", "the peer's port"),
    text("rpc.system.name", "`grpc`, or the name set on the builder"),
    int("raft.fence", "", "the fencing token under which the application acted"),
    text("rpc.method", "the RPC, such as `hustings.v1.Election/RequestVote`"),
    // Roles and terms.
    int("raft.term", "{term}", "the current term; on a request, the term in the request"),
    int("raft.term.asked", "{term}", "the term that a pre-vote proposes, without entering it"),
    int("raft.term.previous", "{term}", "the previous term, or the term of the previous leader"),
    int("raft.term.resigned", "{term}", "the term whose leader resigned"),
    int("raft.term.work", "{term}", "the term in which the work started"),
    int("raft.term.floor", "{term}", "this disk may vote only in terms above this one"),
    one_of("raft.role", ROLES, "the role after the event"),
    one_of("raft.role.previous", ROLES, "the role before the event"),
    text("raft.leader.id", "the leader"),
    text("raft.leader.previous", "the previous leader"),
    seconds("raft.leader.contact.age", "time since the last accepted message from the leader"),
    one_of(
        "raft.leader.loss",
        &["timeout", "connection_lost", "resigned", "higher_term", "stepped_down", "campaign"],
        "why the node lost its leader",
    ),
    flag("raft.evidence.refused", "whether the reconnect was refused, as opposed to unanswered"),
    // Elections.
    text("raft.summary", "a one-line summary of an election, a leadership or a leaderless period"),
    text(
        "raft.election.id",
        "`<cluster>/<group>/<term>`: shared by the spans of one term on all nodes, including \
         rival candidates; absent on pre-votes",
    ),
    int(
        "raft.election.attempt",
        "{attempt}",
        "the attempt number since a leader was last known, from 1",
    ),
    int("raft.election.rounds", "{round}", "the number of rounds in the election"),
    one_of(
        "raft.election.trigger",
        &[
            "election_timeout",
            "connection_lost",
            "leader_resigned",
            "transfer",
            "startup",
            "manual",
        ],
        "why the node campaigns",
    ),
    one_of("raft.election.outcome", OUTCOMES, "the outcome of the election for this candidate"),
    text("raft.election.lost_to", "the node that won the term instead, if known"),
    seconds("raft.election.retry_in", "time until the node campaigns again, if it will"),
    seconds(
        "raft.election.retry_after",
        "the delay planned after the previous attempt, if this is a retry",
    ),
    int(
        "raft.elections.suppressed",
        "{election}",
        "the number of elections omitted from the trace before this one",
    ),
    seconds("raft.heartbeat.interval", "the interval between heartbeats that is in force"),
    seconds("raft.timeout.min", "the lower bound of the election timeout"),
    seconds("raft.timeout.max", "the upper bound of the election timeout"),
    seconds("raft.timeout.drawn", "the election timeout in use: random, or set by the node's rank"),
    seconds(
        "raft.timeout.elapsed",
        "time since the last contact with a leader, or since the timer started",
    ),
    one_of(
        "raft.wait.cause",
        &["election_timeout", "tolerate_pauses", "succession", "retry", "none"],
        "the wait before this campaign; `succession` is the wait for this node's turn, which a \
         restart quarantine or unwillingness to lead prolongs",
    ),
    seconds("raft.wait.duration", "the measured length of that wait"),
    seconds(
        "raft.detection.duration",
        "after a crash: time from the leader's last message until a reconnect to it failed",
    ),
    seconds(
        "raft.tolerate_pauses",
        "the setting `tolerate_pauses`; absent if it is off, or another member's timing applies",
    ),
    seconds(
        "raft.tolerate_pauses.waited",
        "after a crash: time from its detection until the node gave up the leader; 0 if it \
         elects early",
    ),
    int("raft.round", "{round}", "the round number within the election, from 1"),
    flag("raft.round.won", "whether a quorum granted its votes"),
    int("raft.quorum.required", "{vote}", "the number of votes needed"),
    int("raft.voters", "{member}", "the number of voting members"),
    seconds("raft.time_to_election", "time from the first candidacy to a quorum of votes"),
    seconds(
        "raft.time_to_leadership",
        "time from the first RequestVote to the first accepted AppendEntries",
    ),
    seconds(
        "raft.leaderless.duration",
        "time from the last contact with a leader, or from startup, to the next leader",
    ),
    one_of(
        "raft.leaderless.cause",
        &["startup", "failover", "isolated", "no_quorum"],
        "why there was no leader: the node had just started, the leader was gone, only this node \
         lost it, or no quorum was reachable",
    ),
    int("raft.leaderless.attempts", "{election}", "this node's campaigns in that period"),
    texts("raft.leaderless.refused_by", &[], "the voters that refused, with reasons and counts"),
    texts("raft.leaderless.unreachable", &[], "the members that were unreachable when last asked"),
    seconds("raft.barrier", "time until the voters' lease grants to former leaders expire"),
    seconds("raft.exclusive.after", "time from the election to holding the exclusive lease"),
    seconds(
        "raft.workless.duration",
        "time until work runs, from the last contact with the previous leader; without any \
         contact, from this node's restart, or in a new cluster from the start of the leadership",
    ),
    // Votes.
    text("raft.candidate.id", "the node that requests the vote"),
    flag("raft.vote.granted", "whether the vote was granted"),
    one_of(
        "raft.vote.reason",
        REASONS,
        "the reason for the answer, or `unanswered` if the round ended first",
    ),
    flag("raft.vote.pre", "whether it is a pre-vote"),
    text("raft.vote.for", "the candidate that the voter had already voted for"),
    seconds(
        "raft.vote.lease_remaining",
        "time until the voter's lease grant to another node expires, or until its reason for \
         refusing ends",
    ),
    one_of("raft.vote.role", &["voter", "candidate"], "which side counts the vote"),
    flag(
        "raft.vote.late",
        "whether the candidate ignored the answer, usually because the round was already decided",
    ),
    int("raft.votes.granted", "{vote}", "votes granted, including the candidate's own"),
    int("raft.votes.denied", "{vote}", "votes refused"),
    int("raft.votes.unanswered", "{vote}", "vote requests without an answer"),
    // Requests and writes.
    flag("raft.rpc.accepted", "whether the request was accepted"),
    one_of(
        "raft.rpc.reason",
        REASONS,
        "why the request was rejected, or `unanswered` if the sender stopped waiting",
    ),
    int(
        "raft.rpc.retries",
        "{request}",
        "the number of retries of a failed request within its round",
    ),
    seconds("raft.rpc.peer_duration", "the peer's processing time, by its own clock"),
    seconds(
        "raft.rpc.age",
        "the time from the sending of the first late request to its reading, by the two members' \
         wall clocks",
    ),
    one_of(
        "raft.trace.context",
        &["absent"],
        "set if the request had no valid trace context, which makes this span a root",
    ),
    one_of(
        "error.type",
        &[
            "timeout",
            "connection_refused",
            "connection_closed",
            "unreachable",
            "tls",
            "malformed_reply",
            "storage_error",
            "work_dropped",
            "holder_killed",
            "work_failed",
        ],
        "why a call, a write or work failed; a refusal is not an error",
    ),
    text("error.message", "the error message of the storage"),
    int(
        "raft.log.last_index",
        "{record}",
        "the index of the stored or transmitted membership record",
    ),
    int("raft.log.last_term", "{term}", "the term of the stored or transmitted record"),
    int("raft.committed.last_index", "{record}", "the index of the newest commit that has no span"),
    int("raft.committed.last_term", "{term}", "the term of that commit"),
    int("raft.candidate.log.last_index", "{record}", "the index of the candidate's newest record"),
    int("raft.candidate.log.last_term", "{term}", "the term of the candidate's newest record"),
    one_of(
        "raft.record.cause",
        &["no_op", "proclaim", "disk_admission", "add_non_voter", "add_voter", "remove"],
        "why the leader created the record",
    ),
    int("raft.hard_state.write", "{write}", "the write's number within the incarnation"),
    texts(
        "raft.hard_state.causes",
        &[
            "vote",
            "own_vote",
            "record",
            "own_record",
            "adoption",
            "bootstrap",
            "disk_admission",
            "storage_restart",
            "promise_max",
            "term",
        ],
        "why the state is written",
    ),
    seconds("raft.storage.failed_for", "how long the storage was failing"),
    int("raft.storage.attempts", "{attempt}", "the number of attempts to restart the storage"),
    flag("raft.hard_state.unfinished", "whether the node stopped before the write finished"),
    // Leaderships.
    one_of(
        "raft.leadership.end",
        &[
            "lease_lapsed",
            "not_established",
            "higher_term",
            "resigned",
            "transferred",
            "storage_stalled",
            "paused",
            "removed",
            "shutdown",
        ],
        "why the leadership ended",
    ),
    text(
        "raft.leadership.missing",
        "the members that did not acknowledge the heartbeats or the no-op; absent if the \
         leadership ended for another reason",
    ),
    seconds("raft.leadership.duration", "the duration of the leadership"),
    seconds(
        "raft.leadership.start",
        "the start of the leadership, in Unix time; the span itself covers at most the last hour",
    ),
    one_of(
        "raft.revocation",
        &[
            "resigning",
            "transferring",
            "shutting_down",
            "lease_lapsed",
            "work_ended",
            "work_stalled",
            "storage_stalled",
        ],
        "the first cause for revoking the `Leadership` guard",
    ),
    flag("raft.work.running", "whether the application's work is still running"),
    one_of("raft.work.drop_cause", &["drain_limit", "lease_lost"], "why the work was cancelled"),
    one_of("raft.work.state", WorkState::CODES, "the state of the work"),
    one_of(
        "raft.work.idle",
        &["drained", "witness", "finished"],
        "why the member would run no work as leader",
    ),
    seconds("raft.work.first_progress.age", "the time since this run first reported progress"),
    seconds("raft.work.last_progress.age", "the time since this run last reported progress"),
    seconds("raft.work.renewal.age", "the time since a socket's holder got or renewed its lease"),
    one_of("raft.work.failure", &["error", "exit", "signal", "stalled"], "how the work failed"),
    text("raft.work.error", "the work's error, exit status or signal as text"),
    int("raft.work.exit_status", "", "the exit status of the command"),
    int("raft.work.signal", "", "the number of the signal that ended the command"),
    one_of("raft.handover.reason", &HandoverReason::CODES, "why the leader gives up leadership"),
    one_of(
        "raft.contention",
        &[
            "willing",
            "idle",
            "unfit",
            "work_running",
            "storage_stalled",
            "work_failed",
            "quarantined",
            "drained",
            "witness",
        ],
        "`willing` if the node is a contender for leadership, or else why it is not",
    ),
    text("raft.contention.why", "the reason given by the application, if any"),
    seconds("raft.leader.idle", "how long the leader has had no work running"),
    text("raft.transfer.to", "the successor"),
    one_of(
        "raft.transfer.cause",
        &["api", "shutdown", "unfit", "idle"],
        "the core's cause of a transfer; `raft.handover.reason` is more precise",
    ),
    one_of(
        "raft.transfer.outcome",
        &["completed", "called_off", "failed"],
        "the outcome of the handover",
    ),
    int("raft.heartbeat.round", "{round}", "the round number within the leadership, from 1"),
    seconds("raft.heartbeat.gap", "the length of the gap in contact that this heartbeat ended"),
    seconds("raft.pace.heartbeat", "the new heartbeat interval"),
    seconds("raft.pace.promise", "the lease grant that each heartbeat requests"),
    // Members, and the node itself.
    int("raft.members", "{member}", "the number of members"),
    int(
        "raft.members.in_contact",
        "{member}",
        "the number of members known to be in contact, including this node",
    ),
    texts(
        "raft.members.states",
        &[],
        "one line per member: name, role, vote, voting right, disk, stored record, status",
    ),
    text("raft.members.missing", "the members not heard from yet"),
    text("raft.members.voters", "the voting members"),
    text("raft.members.non_voters", "the non-voting members"),
    one_of("raft.members.change", &["add", "remove"], "the kind of membership change"),
    one_of(
        "raft.members.outcome",
        &["completed", "timed_out", "leadership_ended"],
        "the outcome of the membership change",
    ),
    text("raft.application.status", "the status text set by the application, if any"),
    flag("raft.amnesiac", "whether the disk is new and not yet admitted to vote"),
    seconds("raft.quarantine", "how long the node refuses votes after it starts"),
    seconds("raft.hard_state.outstanding", "how long the current write has been in progress"),
    seconds(
        "raft.driver.lag",
        "how late the driver handled a deadline; in `raft.alive`, the maximum since the previous \
         report",
    ),
    one_of(
        "raft.requests.outcome",
        &["here", "elsewhere", "unavailable"],
        "the `Admission` that a request got",
    ),
    one_of("raft.requests.phase", &["waiting", "admitted"], "how far an open request has got"),
    text("raft.condition.kind", "the code of the condition"),
    one_of("raft.condition.severity", &["ticket", "page"], "the member's rating of the condition"),
    flag("raft.condition.blocks_rollout", "whether a rollout must wait for the condition to end"),
    text("raft.condition.link", "a follower and the one that it cannot reach, as `b to c`"),
    one_of(
        "raft.alarm",
        &[
            "absurd_term",
            "wrong_cluster",
            "duplicate_node",
            "outlived",
            "unknown_node",
            "foreign_record",
            "different_timing",
            "unsupported_version",
            "amnesiac",
            "equivocation",
            "disk_admission_impossible",
            "term_exhausted",
            "not_a_member",
            "misaddressed",
            "other_bootstrap",
        ],
        "the kind of alarm",
    ),
    // Dropped telemetry.
    flag(
        "raft.span.abandoned",
        "set if the span was closed at its last known event, after a long silence or because its \
         node is gone",
    ),
    flag(
        "raft.sampling.partial",
        "set if the application's sampler drops spans, so totals may be too low",
    ),
    int("raft.events.dropped", "{event}", "the number of events dropped at the span's limit"),
    flag("raft.span.has_snapshot", "set if a `raft.snapshot` repeats part of this span"),
    text("raft.snapshot.of", "the name of the copied span, without an outcome"),
    // Jobs.
    one_of(
        "raft.job.outcome",
        &["succeeded", "failed", "timed_out", "interrupted", "stopped", "unknown"],
        "how the attempt ended",
    ),
    one_of(
        "raft.job.reason",
        &[
            "succeeded",
            "failed",
            "timed_out",
            "planned_stop",
            "crashed",
            "cancelled",
            "paused",
            "overrun",
            "retrying",
            "downtime",
            "delayed",
            "unknown",
        ],
        "why the attempt ended, or why the due times did not succeed",
    ),
    int("raft.job.loss.count", "{run}", "the number of lost due times"),
    one_of("raft.job.order.action", &["run", "retry", "pause", "resume", "cancel"], "the order"),
    // Links.
    one_of(
        "raft.link.type",
        &[
            "previous_election",
            "previous_attempt",
            "triggered_by",
            "elected_by",
            "leaderless",
            "authorized_by",
        ],
        "on a link: the type of the link",
    ),
    text("raft.link.previous_election", "the trace id of the `previous_election` link"),
    text("raft.link.previous_attempt", "the trace id of the `previous_attempt` link"),
    text("raft.link.triggered_by", "the trace id of the `triggered_by` link"),
    text("raft.link.elected_by", "the trace id of the `elected_by` link"),
    text("raft.link.leaderless", "the trace id of the `leaderless` link"),
    text("raft.link.authorized_by", "the trace id of the `authorized_by` link"),
    // On metrics only.
    one_of("network.io.direction", &["transmit", "receive"], "the direction of the traffic"),
    one_of(
        "raft.telemetry.item",
        &["election", "span", "event", "export", "data_point", "sample", "context", "log_line"],
        "the kind of item that was dropped",
    ),
];
