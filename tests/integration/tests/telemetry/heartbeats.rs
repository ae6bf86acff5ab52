//! Sampling of heartbeat rounds for tracing, with running members.

use hustings::telemetry::Spans;
use opentelemetry::trace::{SpanId, SpanKind};
use opentelemetry_sdk::trace::SpanData;

use super::stage::*;
use crate::support::cluster::MemoryCluster;
use crate::support::electors::node as member;
use crate::support::fakes::Recorder;
use crate::support::virtual_time;
use crate::support::waiting::until;

/// Three members that trace one heartbeat round in `every`.
async fn start(every: u32) -> (MemoryCluster, Exported, [Recorder; 3]) {
    let (exported, recorders) = (Exported::default(), <[Recorder; 3]>::default());
    let cluster = MemoryCluster::start_with(3, |at, builder| {
        let spans = Spans::builder().provider(exported.provider()).without_metrics().build();
        let builder = builder.timing(virtual_time::timing()).heartbeats_per_trace(every);
        builder.observer(recorders[at].clone()).telemetry(spans)
    });
    (cluster.await, exported, recorders)
}

/// The traced rounds, oldest first.
fn rounds(exported: &Exported) -> Vec<SpanData> {
    let mut rounds = exported.named("raft.heartbeat");
    rounds.retain(|span| span.span_kind == SpanKind::Internal);
    rounds
}

#[tokio::test]
pub(crate) async fn the_first_round_and_one_in_many_are_traced() {
    let (cluster, exported, _) = start(4).await;
    cluster.leader().await;
    until("four rounds", || rounds(&exported).len() >= 4).await;
    cluster.stop().await;

    let rounds = rounds(&exported);
    // In the first round, a follower that must write the term before it answers has no span.
    let request_spans: Vec<_> =
        rounds[1..3].iter().flat_map(|round| exported.below(round)).collect();
    assert_eq!(request_spans.len(), 4, "each round has a request to each follower");

    let first_term = number(&rounds[0], "raft.term");
    let in_first_term = rounds.iter().filter(|round| number(round, "raft.term") == first_term);
    let sampled: Vec<i64> = in_first_term
        .filter(|round| attribute(round, "raft.heartbeat.gap").is_none())
        .map(|round| number(round, "raft.heartbeat.round"))
        .collect();
    assert_eq!(sampled[0], 1, "the first of a leadership, always");
    assert!(sampled[1..].iter().all(|number| number % 4 == 0), "{sampled:?}");

    let first = &rounds[0];
    assert_eq!(first.parent_span_id, SpanId::INVALID);
    let election_links = leads_to(first);
    let elections = exported.named("raft.election");
    let won =
        elections.iter().find(|election| election.span_context.trace_id() == election_links[0].1);
    assert_eq!(
        (election_links[0].0.as_str(), text(won.expect("its election"), "raft.election.outcome")),
        ("elected_by", "won".to_owned())
    );

    assert_eq!(exported.below(first).len(), 2);
    for request in &request_spans {
        assert_eq!(
            (request.name.as_ref(), &request.span_kind),
            ("raft.heartbeat.request", &SpanKind::Client)
        );
        assert_eq!(text(request, "raft.rpc.accepted"), "true");
        let server_span = &exported.below(request)[0];
        assert_eq!(
            (server_span.name.as_ref(), &server_span.span_kind),
            ("raft.heartbeat", &SpanKind::Server)
        );
        assert_eq!(text(server_span, "raft.node.id"), text(request, "raft.peer.id"));
        assert_eq!(
            leads_to(server_span)[0],
            election_links[0],
            "the follower knows which election it obeys"
        );
    }

    // Rounds that were not sampled have no request spans.
    let requests = exported.named("raft.heartbeat.request").len();
    assert!(requests <= rounds.len() * 2, "{requests} requests of {} rounds", rounds.len());
}

#[tokio::test]
pub(crate) async fn a_round_that_ends_a_gap_is_traced() {
    let (cluster, exported, recorders) = start(1_000_000).await;
    let leader = cluster.leader().await;
    until("the first round", || !rounds(&exported).is_empty()).await;

    // Drops one follower's replies. The other follower keeps the leader's quorum.
    let silent = (leader + 1) % 3;
    cluster.network.cut(&member(silent), &member(leader));
    let failed_heartbeats =
        || recorders[leader].gauges().heartbeats_failed().map(|(_, count)| count).sum::<u64>();
    until("its answers are missed", || failed_heartbeats() >= 3).await;
    cluster.network.heal(&member(silent), &member(leader));

    let round_after_gap = || {
        rounds(&exported).into_iter().find(|round| attribute(round, "raft.heartbeat.gap").is_some())
    };
    let round = until("the gap ends", round_after_gap).await;
    assert!(
        seconds(&round, "raft.heartbeat.gap")
            > (2 * virtual_time::timing().heartbeat).as_secs_f64()
    );

    cluster.stop().await;
}
