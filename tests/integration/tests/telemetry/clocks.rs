//! A leader's measurement of its followers' wall clocks.

use std::time::Duration;

use hustings::elector::{ConditionKind, Elector};
use hustings::telemetry::{Metrics, Spans};
use hustings::transport::memory::MemoryNetwork;
use opentelemetry::Value;

use super::metrics::{Measured, sum};
use super::stage::*;
use crate::support::electors::{members_with, node, stop};
use crate::support::fakes::ShiftedClocks;
use crate::support::waiting::until;

const AHEAD: Duration = Duration::from_secs(2);

#[tokio::test]
async fn a_clock_offset_is_reported_as_condition_attribute_and_metric() {
    let (network, exported) = (MemoryNetwork::new(3), Exported::default());
    let measured = Measured::default();
    let meters = measured.provider();
    let electors = members_with(&network, 3, |at, builder| {
        let transport = ShiftedClocks(network.transport(&node(at)), |_, clock| clock + AHEAD);
        let spans = Spans::builder().provider(exported.provider());
        let spans = spans.metrics(Metrics::with_provider(meters.clone()));
        builder.transport(transport).telemetry(spans.build())
    })
    .await;
    let differs = || {
        let conditions = electors.iter().flat_map(Elector::conditions);
        conditions.into_iter().find(|condition| condition.kind == ConditionKind::ClocksDiffer)
    };
    let told = until("the condition", differs).await;
    let text = told.to_string();
    assert!(text.contains("its clock is ") && text.contains("ms ahead"), "{text}");
    let offset = || {
        let sent = exported.named("raft.heartbeat.request");
        sent.iter().find_map(|span| attribute(span, "raft.peer.clock_offset").cloned())
    };
    let Value::F64(offset) = until("an offset", offset).await else { panic!("no number") };
    assert!((1.5..2.5).contains(&offset), "{offset}");
    let offsets = || {
        // The sum covers two followers, each with an offset of about 2 s.
        let sum = sum(&measured.read(&meters), "raft.peer.clock.offset", &[]);
        (3.0..5.0).contains(&sum).then_some(())
    };
    until("the offsets as a metric", offsets).await;
    stop(&electors).await;
}
