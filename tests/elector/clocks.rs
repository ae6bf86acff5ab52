//! Members compare their wall clocks without any telemetry.

use std::time::Duration;

use hustings::elector::{ConditionKind, Elector};
use hustings::message::Request;
use hustings::observer::Severity;
use hustings::transport::memory::MemoryNetwork;

use crate::support::electors::{members_with, node};
use crate::support::fakes::ShiftedClocks;
use crate::support::waiting::until;

/// The clock of `n0` is an hour ahead of the others.
fn shift(request: &Request, clock: Duration) -> Duration {
    const HOUR: Duration = Duration::from_hours(1);
    match (request.from.node.as_str(), request.to.as_str()) {
        (_, "n0") => clock + HOUR,
        ("n0", _) => clock - HOUR,
        _ => clock,
    }
}

#[tokio::test]
async fn a_clock_that_is_an_hour_ahead_is_a_condition_without_telemetry() {
    let network = MemoryNetwork::new(1);
    let electors = members_with(&network, 3, |at, builder| {
        builder.without_telemetry().transport(ShiftedClocks(network.transport(&node(at)), shift))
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

#[tokio::test]
async fn an_offset_blocks_a_rollout_only_from_ten_seconds() {
    type Shift = fn(&Request, Duration) -> Duration;
    let cases: [(Shift, bool); 3] = [
        (|_, clock| clock + Duration::from_millis(9_000), false),
        (|_, clock| clock + Duration::from_millis(11_000), true),
        (|_, clock| clock - Duration::from_millis(11_000), true),
    ];
    for (shift, blocks_rollout) in cases {
        let network = MemoryNetwork::new(1);
        let electors = members_with(&network, 3, |at, builder| {
            builder.transport(ShiftedClocks(network.transport(&node(at)), shift))
        })
        .await;

        let condition = until("the condition", || {
            let mut conditions = electors.iter().flat_map(Elector::conditions);
            conditions.find(|condition| condition.kind == ConditionKind::ClocksDiffer)
        })
        .await;
        let rating = (condition.severity, condition.blocks_rollout);
        assert_eq!(rating, (Severity::Ticket, blocks_rollout), "{condition}");
    }
}
