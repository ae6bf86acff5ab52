//! A request says when it was sent, so that a member that was stalled knows the old ones.

use std::time::Duration;

use hustings::elector::Elector;
use hustings::internal::grpc::{GrpcConfig, GrpcTransport, Security};
use hustings::telemetry::Spans;
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider};

use super::{BACKOFF_MAX, Speaks, first_to_lead, node, ports, relay, shipped, stop, until};
use crate::support::brake::{Brake, Braked};

/// Long enough for a follower to miss a deadline.
const STALL: Duration = Duration::from_secs(2);

async fn a_stalled_follower_traces_late_answers(speaks: Speaks) {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let addresses = [ports::free(), ports::free()];
    let brakes = [Brake::default(), Brake::default()];

    let mut electors = Vec::new();
    for (at, brake) in brakes.iter().enumerate() {
        let peer = relay(addresses[1 - at].parse().expect("an address"), speaks).await.0;
        let transport = GrpcTransport::new(GrpcConfig {
            node: node(at),
            listen: addresses[at].clone(),
            peers: vec![(node(1 - at), peer.to_string())],
            security: Security::Insecure,
            backoff_max: BACKOFF_MAX,
        });
        let builder = Elector::builder()
            .cluster("test")
            .node(node(at).as_str())
            .members(["n0", "n1"])
            .volatile()
            .timing(shipped())
            .transport(Braked(transport, brake.clone()))
            .heartbeats_per_trace(1)
            .telemetry(Spans::builder().provider(provider.clone()).without_metrics().build());
        electors.push(builder.start().await.expect("it starts"));
    }

    let (leader, _lead) = first_to_lead(&electors).await;
    brakes[1 - leader].set(true);
    tokio::time::sleep(STALL).await;
    brakes[1 - leader].set(false);

    until("late answers are exported", || {
        let spans = exporter.get_finished_spans().expect("spans");
        spans.into_iter().find(|span| span.name == "raft.late_answers")
    })
    .await;
    stop(&electors).await;
}

#[tokio::test]
async fn frames_carry_the_time_of_sending() {
    a_stalled_follower_traces_late_answers(Speaks::Frames).await;
}

#[tokio::test]
async fn grpc_carries_the_time_of_sending() {
    a_stalled_follower_traces_late_answers(Speaks::Grpc).await;
}
