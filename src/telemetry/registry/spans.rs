//! The table of spans.

mod requests;

use super::{Kind, Span, reports};
use requests::{
    DENIED, DROPPED, GRANTED, HEARTBEAT, PRE_VOTE_REQUEST, REQUEST, ROUND, SERVED, VOTE_REQUEST,
    pre_vote,
};

/// The attributes of every span of this crate. Only `raft.job` has no `raft.event.sequence` and
/// no `raft.clock.monotonic`.
pub const SPAN_ATTRIBUTES: &[&str] = &[
    "raft.cluster.id",
    "raft.cluster.hash",
    "raft.group.id",
    "raft.node.id",
    "raft.node.incarnation",
    "raft.node.disk",
    "raft.node.start",
    "raft.event.sequence",
    "raft.clock.monotonic",
    "raft.term",
];

/// The attribute keys of a span that was closed without its final event, that dropped events, that
/// has a snapshot, or whose process samples its spans.
pub const ANY_SPAN_ATTRIBUTES: &[&str] = &[
    "raft.span.abandoned",
    "raft.events.dropped",
    "raft.span.has_snapshot",
    "raft.sampling.partial",
];

/// The attributes of a span of the application that was given to `Leadership::link`.
pub const LINKED_SPAN_ATTRIBUTES: &[&str] = &["raft.node.id", "raft.fence", "raft.election.id"];

const CALLER: &str = "the caller's request span on another node, or raft.late_answers; root if the request had no \
     trace context";

const fn span(
    name: &'static str,
    kind: Kind,
    parent: &'static str,
    when: &'static str,
    attributes: &'static [&'static str],
    links: &'static [&'static str],
) -> Span {
    Span { name, named_by: "", kind, parent, when, attributes, links }
}

/// Marks a span whose name ends with the value of the attribute `named_by`.
const fn with_suffix(named_by: &'static str, span: Span) -> Span {
    Span { named_by, ..span }
}

/// The definition of every span that an elector emits.
pub const SPANS: &[Span] = reports::with_spans(TABLE).as_slice();

/// The spans other than reports.
const TABLE: &[Span] = {
    use Kind::{Client, Internal, Server};
    &[
        with_suffix(
            "raft.election.outcome",
            span(
                "raft.election",
                Internal,
                "",
                "an election, from the decision to campaign to the outcome; named `timed_out` in \
                 place of `quorum_unreachable` until voters fail or stay silent for an election \
                 timeout",
                &[
                    "raft.summary",
                    "raft.term.asked",
                    "raft.term.previous",
                    "raft.leader.previous",
                    "raft.leader.contact.age",
                    "raft.election.id",
                    "raft.election.attempt",
                    "raft.election.trigger",
                    "raft.election.outcome",
                    "raft.election.lost_to",
                    "raft.election.retry_after",
                    "raft.election.rounds",
                    "raft.election.retry_in",
                    "raft.elections.suppressed",
                    "raft.heartbeat.interval",
                    "raft.timeout.min",
                    "raft.timeout.max",
                    "raft.timeout.drawn",
                    "raft.timeout.elapsed",
                    "raft.wait.cause",
                    "raft.wait.duration",
                    "raft.detection.duration",
                    "raft.tolerate_pauses",
                    "raft.tolerate_pauses.waited",
                    "raft.quorum.required",
                    "raft.voters",
                    "raft.votes.granted",
                    "raft.votes.denied",
                    "raft.votes.unanswered",
                    "raft.time_to_election",
                    "raft.time_to_leadership",
                    "raft.leaderless.duration",
                ],
                &[
                    "previous_election",
                    "previous_attempt",
                    "triggered_by",
                    "leaderless",
                    "elected_by",
                ],
            ),
        ),
        span(
            "raft.pre_vote",
            Internal,
            "raft.election",
            "a round of pre-votes",
            &pre_vote(ROUND),
            &[],
        ),
        span("raft.vote", Internal, "raft.election", "a round of votes", &ROUND, &[]),
        span(
            "raft.pre_vote.request",
            Client,
            "raft.pre_vote",
            "a PreVote request, until its reply or the end of the round",
            PRE_VOTE_REQUEST,
            &[],
        ),
        span(
            "raft.vote.request",
            Client,
            "raft.vote",
            "a RequestVote request, until its reply or the end of the round",
            &VOTE_REQUEST,
            &[],
        ),
        span(
            "raft.pre_vote.grant",
            Server,
            CALLER,
            "a PreVote that the voter granted",
            &pre_vote(GRANTED),
            &[],
        ),
        span(
            "raft.pre_vote.deny",
            Server,
            CALLER,
            "a PreVote that the voter refused, with the reason",
            &pre_vote(DENIED),
            &[],
        ),
        span(
            "raft.vote.grant",
            Server,
            CALLER,
            "a RequestVote that the voter granted, including the disk write",
            &GRANTED,
            &[],
        ),
        span(
            "raft.vote.deny",
            Server,
            CALLER,
            "a RequestVote that the voter refused, with the reason",
            &DENIED,
            &[],
        ),
        span(
            "raft.vote",
            Server,
            CALLER,
            "a RequestVote left unanswered, because the voter stopped or got a newer request",
            DROPPED,
            &[],
        ),
        span(
            "raft.establish",
            Internal,
            "raft.election",
            "the new leader commits its no-op on a quorum",
            &["raft.election.id"],
            &[],
        ),
        span(
            "raft.append_entries",
            Client,
            "raft.establish, raft.transfer or the raft.transition of a record; root if sent to a \
             lagging member",
            "the leader sends a membership record to one member",
            REQUEST,
            &["elected_by"],
        ),
        span(
            "raft.append_entries",
            Server,
            CALLER,
            "a member receives a membership record, including the disk write",
            SERVED,
            &["elected_by"],
        ),
        span(
            "raft.hard_state.persist",
            Internal,
            "the operation that waits for the write; one span per waiting operation",
            "a write of the hard state",
            &[
                "raft.election.id",
                "raft.hard_state.write",
                "raft.hard_state.causes",
                "raft.hard_state.unfinished",
                "error.type",
            ],
            &[],
        ),
        with_suffix(
            "raft.leaderless.cause",
            span(
                "raft.leaderless",
                Internal,
                "",
                "a leaderless period; emitted when a leader is known again, and backdated by at \
                 most an hour",
                &[
                    "raft.summary",
                    "raft.election.id",
                    "raft.leader.id",
                    "raft.leaderless.duration",
                    "raft.leaderless.cause",
                    "raft.leaderless.attempts",
                    "raft.leaderless.refused_by",
                    "raft.leaderless.unreachable",
                ],
                &["elected_by"],
            ),
        ),
        span(
            "raft.detect",
            Internal,
            "raft.leaderless",
            "the wait before the decision to campaign: failure detection, and after a crash the \
             wait for `tolerate_pauses`; backdated",
            &[
                "raft.election.id",
                "raft.election.trigger",
                "raft.heartbeat.interval",
                "raft.timeout.min",
                "raft.timeout.max",
                "raft.timeout.drawn",
                "raft.timeout.elapsed",
                "raft.wait.cause",
                "raft.wait.duration",
                "raft.detection.duration",
                "raft.tolerate_pauses",
                "raft.tolerate_pauses.waited",
            ],
            &[],
        ),
        span(
            "raft.lease_wait",
            Internal,
            "",
            "a new leader's wait for former leases to expire; backdated",
            &["raft.election.id"],
            &["elected_by"],
        ),
        with_suffix(
            "raft.leadership.end",
            span(
                "raft.leadership",
                Internal,
                "",
                "a leadership; emitted when it ends, and backdated by at most an hour; a killed \
                 leader emits none",
                &[
                    "raft.summary",
                    "raft.election.id",
                    "raft.leadership.end",
                    "raft.leadership.missing",
                    "raft.leadership.duration",
                    "raft.leadership.start",
                    "raft.work.running",
                    "raft.workless.duration",
                    "raft.exclusive.after",
                ],
                &["elected_by", "triggered_by"],
            ),
        ),
        with_suffix(
            "raft.transfer.outcome",
            span(
                "raft.transfer",
                Internal,
                "",
                "a handover, from the request to the outcome",
                &[
                    "raft.election.id",
                    "raft.transfer.to",
                    "raft.transfer.cause",
                    "raft.transfer.outcome",
                ],
                &["previous_election", "triggered_by", "elected_by"],
            ),
        ),
        span(
            "raft.timeout_now",
            Client,
            "raft.transfer",
            "the leader tells its successor to campaign",
            REQUEST,
            &[],
        ),
        span(
            "raft.timeout_now",
            Server,
            CALLER,
            "the successor receives TimeoutNow",
            SERVED,
            &["elected_by"],
        ),
        span(
            "raft.resign",
            Client,
            "raft.transition",
            "the leader sends Resign to one member",
            REQUEST,
            &[],
        ),
        span("raft.resign", Server, CALLER, "a member receives Resign", SERVED, &["elected_by"]),
        span(
            "raft.heartbeat",
            Internal,
            "",
            "a traced heartbeat round: a sample, the first of a leadership, or the first after a \
             gap",
            &["raft.election.id", "raft.heartbeat.round", "raft.heartbeat.gap"],
            &["elected_by"],
        ),
        span(
            "raft.heartbeat.request",
            Client,
            "raft.heartbeat",
            "the leader sends one heartbeat of a traced round",
            HEARTBEAT,
            &[],
        ),
        span(
            "raft.heartbeat",
            Server,
            CALLER,
            "a follower receives a heartbeat of a traced round, or one that ends a gap",
            &[
                "raft.election.id",
                "raft.peer.id",
                "rpc.system.name",
                "rpc.method",
                "raft.rpc.accepted",
                "raft.rpc.reason",
                "raft.heartbeat.gap",
                "raft.trace.context",
            ],
            &["elected_by"],
        ),
        span(
            "raft.transition",
            Internal,
            "none, or an operation that is full or already exported",
            "a zero-length span for events that belong to no other operation",
            &["raft.election.id", "raft.role"],
            &["elected_by", "previous_election", "triggered_by"],
        ),
        span(
            "raft.late_answers",
            Internal,
            "",
            "a member's answers to the requests of one trace that waited while it was paused; each \
             answer links to its request",
            &["raft.election.id", "raft.term.asked", "raft.peer.id", "raft.rpc.age"],
            &["triggered_by"],
        ),
        span(
            "raft.links",
            Internal,
            "a span with a change of role, term or leader",
            "carries its parent's links, if no other child does",
            &[],
            &[],
        ),
        span(
            "raft.snapshot",
            Internal,
            "the span that it copies, which is missing after a kill",
            "the attributes and events of a span that is still open 100 ms after a change, unless it is a CLIENT span",
            &["raft.snapshot.of"],
            &[],
        ),
        span(
            "raft.index",
            Internal,
            "the election's span",
            "lists an election under the service `<cluster>/elections`; only the built-in exporter adds it, and it names no node",
            &["raft.election.id", "raft.term", "raft.summary"],
            &[],
        ),
        span(
            "raft.job",
            Internal,
            "",
            "one attempt of a job, and the parent of the job's own spans; it carries its links itself, \
             and has no `raft.event.sequence`",
            &[
                "raft.election.id",
                "raft.fence",
                "raft.job.name",
                "raft.job.due",
                "raft.job.attempt",
                "raft.job.outcome",
                "raft.job.gave_up",
                "raft.job.reason",
                "raft.job.late",
                "raft.job.order.id",
                "raft.job.missed_before",
                "raft.work.duration",
                "raft.work.died",
                "raft.committed.last_index",
                "raft.committed.last_term",
                "error.type",
            ],
            &["authorized_by", "previous_attempt"],
        ),
    ]
};
