//! The metrics.

use super::{Instrument, Metric};

const fn metric(
    name: &'static str,
    instrument: Instrument,
    unit: &'static str,
    attributes: &'static [&'static str],
    meaning: &'static str,
) -> Metric {
    Metric { name, instrument, unit, owner: GROUP_ATTRIBUTES, attributes, meaning }
}

/// The same for all groups of a driver, and so without the group: a sum over groups would count it
/// several times.
const fn of_driver(metric: Metric) -> Metric {
    Metric { owner: DRIVER_ATTRIBUTES, ..metric }
}

/// Every metric.
///
/// A count has an annotation as its unit (`{vote}`), and so has a metric whose name ends in its unit.
/// Otherwise a Prometheus exporter appends `_ratio` or a second `_bytes`, and the scraped name differs
/// from the pushed one.
// tidy: a table
pub const METRICS: &[Metric] = {
    use Instrument::{Counter, Gauge, Histogram, UpDownCounter};
    &[
        metric(
            "raft.elections",
            Counter,
            "{election}",
            &["raft.election.outcome", "raft.election.trigger"],
            "elections that this node stood for, when they end",
        ),
        metric(
            "raft.election.duration",
            Histogram,
            "s",
            &["raft.election.outcome"],
            "from the decision to campaign to the outcome",
        ),
        metric(
            "raft.election.rounds",
            Histogram,
            "{round}",
            &["raft.election.outcome"],
            "rounds of pre-votes and votes that an election took",
        ),
        metric(
            "raft.time_to_leadership",
            Histogram,
            "s",
            &[],
            "from the first RequestVote to the first accepted AppendEntries, on the new leader",
        ),
        metric(
            "raft.leaderless.duration",
            Histogram,
            "s",
            &[],
            "without a leader: from the last accepted contact, or the start, to the next leader",
        ),
        metric(
            "raft.leaderless.time",
            Counter,
            "s",
            &[],
            "without a leader, since the start: grows while it lasts",
        ),
        metric(
            "raft.workless.duration",
            Histogram,
            "s",
            &[],
            "without work: from the last contact with the leader before, or the start of the leadership, to work that runs",
        ),
        metric(
            "raft.exclusive.after",
            Histogram,
            "s",
            &[],
            "from the election to the moment from which the leader may act alone",
        ),
        metric(
            "raft.leadership.duration",
            Histogram,
            "s",
            &["raft.leadership.end"],
            "a leadership, when it ends",
        ),
        metric(
            "raft.leadership.ends",
            Counter,
            "{leadership}",
            &["raft.leadership.end"],
            "leaderships that ended",
        ),
        metric(
            "raft.leader.changes",
            Counter,
            "{change}",
            &[],
            "a leader of another term became known, this node included",
        ),
        metric(
            "raft.votes",
            Counter,
            "{vote}",
            &[
                "raft.vote.role",
                "raft.vote.pre",
                "raft.vote.granted",
                "raft.vote.reason",
                "raft.vote.late",
            ],
            "verdicts on votes and pre-votes: given by a voter, heard or missed by a candidate",
        ),
        metric(
            "raft.node.status",
            UpDownCounter,
            "{node}",
            &["raft.role"],
            "1 for the role that the node has, 0 for others",
        ),
        metric("raft.node.term", Gauge, "{term}", &[], "the term"),
        metric(
            "raft.heartbeats",
            Counter,
            "{heartbeat}",
            &["network.io.direction", "error.type"],
            "heartbeats sent and received; those that brought no answer once more, with error.type",
        ),
        metric(
            "raft.heartbeat.interval",
            Histogram,
            "s",
            &[],
            "between two heartbeats of one leader, on a follower; sampled",
        ),
        metric(
            "raft.heartbeat.rtt",
            Histogram,
            "s",
            &["raft.peer.id"],
            "from a heartbeat's leaving to its answer; sampled",
        ),
        metric(
            "raft.heartbeat.gaps",
            Counter,
            "{gap}",
            &["raft.peer.id"],
            "silences of more than two heartbeats that ended: of the leader, or of a follower",
        ),
        metric(
            "raft.leader.contact.age",
            Gauge,
            "s",
            &[],
            "since a leader was heard, or since the start; 0 on a leader with a quorum",
        ),
        metric(
            "raft.peer.contact.age",
            Gauge,
            "s",
            &["raft.peer.id"],
            "since a follower was heard, or since the leadership began; 0 unless it leads",
        ),
        metric(
            "raft.peer.clock.offset",
            Gauge,
            "s",
            &["raft.peer.id"],
            "how far a follower's wall clock is ahead, measured with sampled heartbeats; 0 unless it leads",
        ),
        metric(
            "raft.members.voting",
            Gauge,
            "{member}",
            &[],
            "members that vote, the leader included; 0 unless it leads",
        ),
        metric(
            "raft.members.in_contact",
            Gauge,
            "{member}",
            &[],
            "those of them that the leader has heard within an election timeout, itself included; 0 unless it leads",
        ),
        metric(
            "raft.quorum.contact.age",
            Gauge,
            "s",
            &[],
            "since a quorum was in contact with the leader; 0 unless it leads",
        ),
        metric(
            "raft.lease.remaining",
            Gauge,
            "s",
            &[],
            "until the lease ends unless it is renewed; 0 unless it leads",
        ),
        metric(
            "raft.leader.idle",
            Gauge,
            "s",
            &[],
            "for how long it has led without work, with nobody in contact who would work; 0 otherwise",
        ),
        metric(
            "raft.work.running",
            Gauge,
            "{work}",
            &[],
            "1 while work runs under a leadership of this node, else 0",
        ),
        metric(
            "raft.leader.work.age",
            Gauge,
            "s",
            &[],
            "since the work began, or last said that it is alive (`Leadership::alive`); 0 while none runs",
        ),
        metric(
            "raft.hard_state.persist.duration",
            Histogram,
            "s",
            &["error.type"],
            "a write of the hard state; with error.type if it failed",
        ),
        of_driver(metric(
            "raft.driver.lag",
            Gauge,
            "s",
            &[],
            "the largest lateness of a deadline in the last minute or two",
        )),
        of_driver(metric(
            "raft.certificate.remaining",
            Gauge,
            "s",
            &[],
            "the time until the first certificate of this node's chain expires; none without TLS",
        )),
        of_driver(metric(
            "raft.certificate.threshold",
            Gauge,
            "s",
            &[],
            "the remaining time below which the chain needs renewal; none without TLS",
        )),
        of_driver(metric(
            "raft.rpc.bytes",
            Counter,
            "{byte}",
            &["network.io.direction"],
            "bytes of the transport, framing included",
        )),
        of_driver(metric(
            "raft.driver.busy",
            Counter,
            "s",
            &[],
            "for how long the driver was awake",
        )),
        of_driver(metric(
            "raft.driver.observers.waiting",
            Gauge,
            "{item}",
            &[],
            "what observers are yet to be shown: how far behind they are",
        )),
        of_driver(metric(
            "raft.driver.turned_away",
            Counter,
            "{request}",
            &[],
            "requests that were refused unread: foreign, or too many",
        )),
        of_driver(metric(
            "raft.driver.observers.dropped",
            Counter,
            "{item}",
            &["raft.telemetry.item"],
            "what observers that were behind were not shown, and contexts that they did not give in time",
        )),
        metric("raft.alarms", Counter, "{alarm}", &["raft.alarm"], "what an operator must know"),
        metric(
            "raft.telemetry.dropped",
            Counter,
            "{item}",
            &["raft.telemetry.item"],
            "elections, spans and events of spans that the trace leaves out, and spans and data points that could not be exported",
        ),
    ]
};

/// Whose a metric of a group is.
pub const GROUP_ATTRIBUTES: &[&str] = &["raft.cluster.id", "raft.group.id", "raft.node.id"];

/// Whose a metric of a driver is.
pub const DRIVER_ATTRIBUTES: &[&str] = &["raft.cluster.id", "raft.node.id"];
