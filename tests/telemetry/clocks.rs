//! What a leader learns of the wall clocks of its followers.

use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{ConditionKind, Elector};
use hustings::message::{CallError, Reply, ReplyBody, Request};
use hustings::telemetry::{Metrics, Spans};
use hustings::transport::memory::{MemoryNetwork, MemoryTransport};
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::TraceContext;
use opentelemetry::Value;

use super::application::member;
use super::metrics::{Measured, sum};
use super::stage::*;
use crate::support::waiting::{patiently, until};

const AHEAD: Duration = Duration::from_secs(2);

/// Whoever answers has a clock that is ahead. A real one cannot be set for one process alone.
struct Ahead(MemoryTransport);

impl Transport for Ahead {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        self.0.start(inbox).await
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let mut reply = self.0.call(request, context, deadline).await?;
        if let ReplyBody::Append { clock: Some(clock), .. } = &mut reply.body {
            *clock += AHEAD;
        }
        Ok(reply)
    }

    async fn stop(&self) {
        self.0.stop().await;
    }
}

#[tokio::test]
async fn a_clock_that_is_ahead_is_told_with_its_offset() {
    let (network, exported) = (MemoryNetwork::new(3), Exported::default());
    let measured = Measured::default();
    let meters = measured.provider();
    let mut electors = Vec::new();
    for at in 0..3 {
        let builder = Elector::builder()
            .cluster("clocks")
            .node(member(at).as_str())
            .members((0..3).map(|at| member(at).to_string()))
            .volatile()
            .timing(Timing::of(Duration::from_millis(100)))
            .transport(Ahead(network.transport(&member(at))))
            .telemetry(
                Spans::builder()
                    .provider(exported.provider())
                    .metrics(Metrics::with_provider(meters.clone()))
                    .build(),
            );
        electors.push(builder.start().await.expect("it starts"));
    }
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
        // Of two followers.
        let sum = sum(&measured.read(&meters), "raft.peer.clock.offset", &[]);
        (3.0..5.0).contains(&sum).then_some(())
    };
    until("the offsets as a metric", offsets).await;
    for elector in &electors {
        patiently(elector.shutdown()).await;
    }
}
