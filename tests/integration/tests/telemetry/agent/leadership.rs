//! The fence of a real leadership, in messages and at a gate.

use std::collections::HashMap;

use hustings::agent::{Agent, Sender, inject};
use hustings::elector::{Fence, FenceGate};
use hustings::transport::memory::MemoryNetwork;

use super::spans::exported;
use crate::support::virtual_time::builder;
use crate::support::waiting::patiently;
use crate::support::{log, process};

fn fence_of(message: &HashMap<String, String>, group: &str) -> Fence {
    Fence::from_carrier("test", group, message).expect("a fence")
}

#[tokio::test]
async fn a_leader_that_continues_a_message_of_another_term_sends_its_own_fence() {
    let elector = builder(&MemoryNetwork::new(1), 1, 0).start().await.unwrap();
    let lead = patiently(elector.campaign()).await.unwrap();
    let parent = "00-0000000000000000000000000000abcd-000000000000ef01-01";
    let baggage = format!(
        "raft.fence.test.main=40,raft.election.test.main={parent},raft.fence.test.other=9,user=alice"
    );
    let incoming = [("traceparent", parent), ("baggage", &baggage)];
    let incoming = HashMap::from(incoming.map(|(name, value)| (name.to_owned(), value.to_owned())));
    exported(|| {
        let span = Agent::new("planner").invoke();
        assert!(Sender::of(&incoming).parents(&span));
        let [mut before, mut after, mut relayed] = [(); 3].map(|()| HashMap::new());
        lead.inject(&mut before);
        for message in [&mut before, &mut after, &mut relayed] {
            inject(&span, message);
        }
        lead.inject(&mut after);
        for message in [before, after] {
            assert_eq!(fence_of(&message, "main"), lead.fence());
            assert_eq!(fence_of(&message, "other").get(), 9);
            let baggage = &message["baggage"];
            assert!(baggage.contains("user=alice") && !baggage.contains(parent), "{baggage}");
        }
        assert_eq!(fence_of(&relayed, "main").get(), 40, "a worker passes its leader's fence on");
    });
}

#[tokio::test]
async fn a_fence_has_the_same_group_at_its_leader_and_in_a_message() {
    let elector = builder(&MemoryNetwork::new(1), 1, 0).start().await.unwrap();
    let lead = patiently(elector.campaign()).await.unwrap();
    let gate = FenceGate::new(()).for_group("test", "main");
    gate.enter(lead.fence()).await.expect("its own group");
    gate.enter(Fence::from_carrier("test", "main", lead.carrier()).unwrap()).await.unwrap();
    FenceGate::new(()).for_group("test", "other").enter(lead.fence()).await.unwrap_err();
}

#[tokio::test]
async fn trusting_refused_connections_warns_once_at_start() {
    if process::passed_in_child() {
        return;
    }
    log::start();
    let warnings = || log::all().matches("trust_connection_refused is set").count();
    let _careful = builder(&MemoryNetwork::new(1), 1, 0).start().await.unwrap();
    assert_eq!(warnings(), 0);
    let trusting = builder(&MemoryNetwork::new(1), 1, 0).trust_connection_refused();
    let _groups = trusting.start_groups(["billing", "search"]).await.unwrap();
    assert_eq!(warnings(), 1);
}
