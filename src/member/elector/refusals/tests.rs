//! Tests the words of a refused transfer.

use std::time::Duration;

use crate::app::testing::TestCluster;
use crate::member::elector::Leadership;
use crate::observe::status::Order;
use crate::raft::types::NodeId;

#[tokio::test(start_paused = true)]
async fn a_refused_transfer_names_the_one_reason_that_holds() {
    let work = |lead: Leadership| async move {
        lead.lost().await;
        Ok(())
    };
    let cluster = TestCluster::builder(3).start(work).await.expect("it starts");
    let leader = cluster.leader().await;
    let drained = cluster.members().into_iter().find(|it| *it != leader).expect("a follower");
    cluster.elector(&drained).drain().await.expect("it is drained");
    tokio::time::sleep(Duration::from_secs(1)).await;

    for (to, expected) in [
        (leader.as_str(), format!("{leader} leads already.")),
        ("stranger", "stranger is not a member: the members are node-0, ".to_owned()),
        (drained.as_str(), format!("{drained} is drained")),
    ] {
        let order = Order::Transfer { to: Some(NodeId::new(to).expect("a name")), waits: false };
        let refusal = cluster.elector(&leader).execute(order).await.expect("it does not wait");

        let refusal = refusal.expect_err("it is refused");
        assert!(refusal.starts_with(&expected), "{refusal}");
    }
}
