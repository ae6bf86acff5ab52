//! The table of metrics.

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

/// Marks a metric that all groups of a driver share. It has no group attribute, because a sum over
/// groups would count it several times.
const fn of_driver(metric: Metric) -> Metric {
    Metric { owner: DRIVER_ATTRIBUTES, ..metric }
}

/// The definition of every election metric that this crate exports.
///
/// A count has an annotation as its unit (`{vote}`), and so has a metric whose name ends in its unit.
/// Otherwise a Prometheus exporter appends `_ratio` or a second `_bytes`, and the scraped name differs
/// from the pushed one.
pub const METRICS: &[Metric] = {
    use Instrument::{Counter, Gauge, Histogram, UpDownCounter};
    &[
        metric(
            "raft.elections",
            Counter,
            "{election}",
            &["raft.election.outcome", "raft.election.trigger"],
            "elections in which this node campaigned, counted when they end",
        ),
        metric(
            "raft.election.duration",
            Histogram,
            "s",
            &["raft.election.outcome"],
            "time from the decision to campaign to the outcome",
        ),
        metric(
            "raft.election.rounds",
            Histogram,
            "{round}",
            &["raft.election.outcome"],
            "pre-vote and vote rounds per election",
        ),
        metric(
            "raft.time_to_leadership",
            Histogram,
            "s",
            &[],
            "time from the first RequestVote to the first accepted AppendEntries, on the new \
             leader",
        ),
        metric(
            "raft.leaderless.duration",
            Histogram,
            "s",
            &[],
            "length of a leaderless period: from the last contact with a leader, or from startup, \
             to the next leader",
        ),
        metric(
            "raft.leaderless.time",
            Counter,
            "s",
            &[],
            "total time without a leader since startup, except while `tolerate_pauses` defers the \
             election after a crash; grows during an outage",
        ),
        metric(
            "raft.workless.duration",
            Histogram,
            "s",
            &[],
            "time until work runs, from the last contact with the previous leader; without any \
             contact, from this node's restart; the first start of a cluster is not counted",
        ),
        metric(
            "raft.exclusive.after",
            Histogram,
            "s",
            &[],
            "time from the election to holding the exclusive lease",
        ),
        metric(
            "raft.leadership.duration",
            Histogram,
            "s",
            &["raft.leadership.end"],
            "duration of a leadership, recorded when it ends",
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
            "times that this node learned of a leader in a new term, including itself",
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
            "votes and pre-votes: answered by a voter, or received or missed by a candidate",
        ),
        metric(
            "raft.node.status",
            UpDownCounter,
            "{node}",
            &["raft.role"],
            "1 for the node's current role, 0 for the other roles",
        ),
        metric("raft.node.term", Gauge, "{term}", &[], "the node's current term"),
        metric(
            "raft.heartbeats",
            Counter,
            "{heartbeat}",
            &["network.io.direction", "error.type"],
            "heartbeats sent and received; unanswered ones are counted again with error.type",
        ),
        metric(
            "raft.heartbeat.interval",
            Histogram,
            "s",
            &[],
            "time between two heartbeats from the same leader, on a follower; sampled",
        ),
        metric(
            "raft.heartbeat.rtt",
            Histogram,
            "s",
            &["raft.peer.id"],
            "round-trip time of a heartbeat; sampled",
        ),
        metric(
            "raft.heartbeat.gaps",
            Counter,
            "{gap}",
            &["raft.peer.id"],
            "gaps of more than two heartbeats in contact with the leader or a follower, counted \
             when they end",
        ),
        metric(
            "raft.leader.contact.age",
            Gauge,
            "s",
            &[],
            "time since the last contact with a leader, or since startup; 0 on a leader with a \
             quorum",
        ),
        metric(
            "raft.peer.contact.age",
            Gauge,
            "s",
            &["raft.peer.id"],
            "time since the last contact with a follower, or since the leadership began; 0 except \
             on the leader",
        ),
        metric(
            "raft.peer.clock.offset",
            Gauge,
            "s",
            &["raft.peer.id"],
            "how far a follower's wall clock is ahead, from sampled heartbeats; 0 except on the \
             leader",
        ),
        metric(
            "raft.members.voting",
            Gauge,
            "{member}",
            &[],
            "voting members, including the leader; 0 except on the leader",
        ),
        metric(
            "raft.members.in_contact",
            Gauge,
            "{member}",
            &[],
            "voters heard within an election timeout, including the leader; 0 except on the leader",
        ),
        metric(
            "raft.members.can_vote",
            Gauge,
            "{member}",
            &[],
            "voters in contact whose disks work and are admitted, without those whose restart quarantine outlasts the lease; 0 except on the leader",
        ),
        metric(
            "raft.quorum.contact.age",
            Gauge,
            "s",
            &[],
            "time since the leader last had contact with a quorum; 0 except on the leader",
        ),
        metric(
            "raft.lease.remaining",
            Gauge,
            "s",
            &[],
            "time until the lease expires unless it is renewed; 0 except on the leader",
        ),
        metric(
            "raft.leader.idle",
            Gauge,
            "s",
            &[],
            "how long this node has led without work, while no reachable member is willing to \
             work; otherwise 0",
        ),
        metric(
            "raft.condition.active",
            Gauge,
            "{condition}",
            &[
                "raft.condition.kind",
                "raft.condition.severity",
                "raft.condition.blocks_rollout",
                "raft.condition.link",
                "raft.job.name",
            ],
            "1 while this node has the condition, for each job or link concerned, and 0 afterwards; only \
             `no_leader` has a series before it first holds",
        ),
        metric(
            "raft.work.running",
            Gauge,
            "{work}",
            &[],
            "1 while work runs under a leadership of this node, otherwise 0",
        ),
        metric(
            "raft.work.status",
            Gauge,
            "{work}",
            &["raft.work.state"],
            "1 for the current state of this node's work, 0 for the other states",
        ),
        metric("raft.work.failures", Counter, "{failure}", &[], "failures of this node's work"),
        metric(
            "raft.work.failing",
            Gauge,
            "{work}",
            &[],
            "1 while this node has the condition `work_failing`, otherwise 0",
        ),
        metric(
            "raft.work.absent",
            Gauge,
            "{work}",
            &[],
            "1 while this node has the condition `work_absent`, otherwise 0",
        ),
        metric(
            "raft.work.stuck",
            Gauge,
            "{work}",
            &[],
            "1 while this node has the condition `work_stuck` as a page, otherwise 0",
        ),
        metric(
            "raft.command.failing",
            Gauge,
            "{command}",
            &[],
            "1 while this node has the condition `command_failing`, otherwise 0",
        ),
        metric(
            "raft.job.gave_up",
            Gauge,
            "{job}",
            &["raft.job.name"],
            "1 while a scheduled job has the condition `job_gave_up`, otherwise 0",
        ),
        metric(
            "raft.job.overdue",
            Gauge,
            "{job}",
            &["raft.job.name"],
            "1 while a scheduled job has the condition `job_overdue` on this node, otherwise 0",
        ),
        metric(
            "raft.job.failing",
            Gauge,
            "{job}",
            &["raft.job.name"],
            "1 while a job has the condition `job_failing`, otherwise 0",
        ),
        metric(
            "raft.job.missed",
            Gauge,
            "{run}",
            &["raft.job.name"],
            "the due times of a scheduled job that never started, under any leader",
        ),
        metric(
            "raft.job.retrying",
            Gauge,
            "{job}",
            &["raft.job.name"],
            "1 while a scheduled job has the condition `job_retrying`, otherwise 0",
        ),
        metric(
            "raft.job.undeclared",
            Gauge,
            "{job}",
            &["raft.job.name"],
            "for a job that this node declares: 1 while it has `job_undeclared`, otherwise 0",
        ),
        metric(
            "raft.job.paused",
            Gauge,
            "{job}",
            &["raft.job.name"],
            "1 while an operator's pause of a job is in force, otherwise 0",
        ),
        metric(
            "raft.job.last_success.time",
            Gauge,
            "s",
            &["raft.job.name"],
            "the Unix time at which a scheduled job last succeeded; absent if unknown",
        ),
        metric(
            "raft.job.last_success.duration",
            Gauge,
            "s",
            &["raft.job.name"],
            "the duration of a scheduled job's last successful attempt; absent if unknown",
        ),
        metric(
            "raft.job.last_gave_up.time",
            Gauge,
            "s",
            &["raft.job.name"],
            "the Unix due time of the last run in a job's history that gave up; 0 if there is none",
        ),
        metric(
            "raft.job.attempt.age",
            Gauge,
            "s",
            &["raft.job.name"],
            "the time for which a job's current attempt has run, ordered or not; 0 if none runs",
        ),
        metric(
            "raft.job.lost",
            Gauge,
            "{run}",
            &["raft.job.name", "raft.job.reason"],
            "the due times without success in a job's bounded history; falls as that is trimmed",
        ),
        metric(
            "raft.job.fault",
            Gauge,
            "{condition}",
            &["raft.condition.kind"],
            "1 while this node has the condition `job_clock` or `job_table`, otherwise 0",
        ),
        metric(
            "raft.requests.admissions",
            Counter,
            "{request}",
            &["raft.requests.outcome"],
            "answers of `Requests::admit` and `admit_within`",
        ),
        metric(
            "raft.requests.wait.duration",
            Histogram,
            "s",
            &[],
            "time in `admit_within`, of the requests that had to wait",
        ),
        metric(
            "raft.requests.open",
            Gauge,
            "{request}",
            &["raft.requests.phase"],
            "requests that wait for admission, or hold a guard",
        ),
        metric(
            "raft.requests.panics",
            Counter,
            "{request}",
            &[],
            "requests whose handler panicked while it held a guard",
        ),
        metric(
            "raft.handovers",
            Counter,
            "{handover}",
            &["raft.handover.reason"],
            "leaderships that this node gave up",
        ),
        metric(
            "raft.leader.work.age",
            Gauge,
            "s",
            &[],
            "time since the work started or last called `Leadership::alive`; 0 while no work runs",
        ),
        metric(
            "raft.hard_state.persist.duration",
            Histogram,
            "s",
            &["error.type"],
            "duration of a write of the hard state; has error.type if the write failed",
        ),
        of_driver(metric(
            "raft.driver.lag",
            Gauge,
            "s",
            &[],
            "the longest delay in handling a deadline in the last one to two minutes",
        )),
        of_driver(metric(
            "raft.certificate.remaining",
            Gauge,
            "s",
            &[],
            "time until the first certificate in this node's chain expires; absent without TLS",
        )),
        of_driver(metric(
            "raft.certificate.threshold",
            Gauge,
            "s",
            &[],
            "the remaining time below which the chain needs renewal; absent without TLS",
        )),
        of_driver(metric(
            "raft.rpc.bytes",
            Counter,
            "{byte}",
            &["network.io.direction"],
            "bytes sent and received by the transport, including framing",
        )),
        of_driver(metric(
            "raft.driver.busy",
            Counter,
            "s",
            &[],
            "total time that the driver was awake",
        )),
        of_driver(metric(
            "raft.driver.observers.waiting",
            Gauge,
            "{item}",
            &[],
            "items queued for the observers",
        )),
        of_driver(metric(
            "raft.driver.turned_away",
            Counter,
            "{request}",
            &[],
            "requests rejected unread, because they were foreign or too many arrived",
        )),
        of_driver(metric(
            "raft.driver.observers.dropped",
            Counter,
            "{item}",
            &["raft.telemetry.item"],
            "items dropped because observers lagged, and trace contexts that they did not supply \
             in time",
        )),
        metric(
            "raft.alarms",
            Counter,
            "{alarm}",
            &["raft.alarm"],
            "alarms raised for the operator",
        ),
        metric(
            "raft.telemetry.dropped",
            Counter,
            "{item}",
            &["raft.telemetry.item"],
            "elections, spans and span events omitted from the trace, and spans and data points \
             that could not be exported",
        ),
    ]
};

/// The attributes that identify the source of a per-group metric.
pub const GROUP_ATTRIBUTES: &[&str] = &["raft.cluster.id", "raft.group.id", "raft.node.id"];

/// The attributes that identify the source of a metric that all groups of a node share.
pub(crate) const DRIVER_ATTRIBUTES: &[&str] = &["raft.cluster.id", "raft.node.id"];
