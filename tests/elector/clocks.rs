//! Members compare their wall clocks without any telemetry.

use std::time::Duration;

use hustings::elector::{ConditionKind, Elector};
use hustings::message::{CallError, Reply, ReplyBody, Request};
use hustings::transport::memory::{MemoryNetwork, MemoryTransport};
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::TraceContext;

use crate::support::electors::{members_with, node};
use crate::support::waiting::until;

/// `n0` answers with a clock that is an hour ahead, and sees those of the others an hour behind.
struct Skewed(MemoryTransport);

impl Transport for Skewed {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        self.0.start(inbox).await
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        const HOUR: Duration = Duration::from_secs(3600);
        let (from, to) = (request.from.node.clone(), request.to.clone());
        let mut reply = self.0.call(request, context, deadline).await?;
        match &mut reply.body {
            ReplyBody::Append { clock: Some(clock), .. } if to == node(0) => *clock += HOUR,
            ReplyBody::Append { clock: Some(clock), .. } if from == node(0) => *clock -= HOUR,
            _ => {}
        }
        Ok(reply)
    }

    async fn stop(&self) {
        self.0.stop().await;
    }
}

#[tokio::test]
async fn a_clock_that_is_an_hour_ahead_is_a_condition_without_telemetry() {
    let network = MemoryNetwork::new(1);
    let electors = members_with(&network, 3, |at, builder| {
        builder.without_telemetry().transport(Skewed(network.transport(&node(at))))
    })
    .await;
    let differs = || {
        let mut conditions = electors.iter().flat_map(Elector::conditions);
        conditions.find(|condition| condition.kind == ConditionKind::ClocksDiffer)
    };
    let text = until("the condition", differs).await.to_string();
    let n0_is_ahead = text.contains("n0") && text.contains("ahead");
    assert!(n0_is_ahead || text.contains("behind"), "{text}");
}
