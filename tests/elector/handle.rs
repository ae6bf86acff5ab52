//! Requests that an application receives itself, and hands to its elector.

use std::sync::Arc;

use hustings::elector::{Elector, ElectorBuilder};
use hustings::message::{Identity, Request, RequestBody, RequestId, Verdict};
use hustings::transport::HandleError;
use hustings::transport::memory::MemoryNetwork;
use hustings::types::{
    ClusterHash, DiskId, GroupId, Incarnation, NodeId, StartId, Term, TraceContext,
};

fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a name")
}

fn alone() -> ElectorBuilder {
    let network = MemoryNetwork::new(1);
    let builder = Elector::builder().cluster("test").node("a").members(["a"]).volatile();
    builder.transport(network.transport(&node("a")))
}

/// What the elector says to a request in the name of `b`, which is no member.
async fn ask(elector: &Elector, peer: Option<&str>) -> Result<Verdict, HandleError> {
    let from = Identity {
        version: 1,
        cluster: "test".parse().expect("a name"),
        cluster_hash: ClusterHash(0),
        group: GroupId::default(),
        node: node("b"),
        disk: DiskId(7),
        incarnation: Incarnation(1),
        start_id: StartId(7),
        timing: 0,
        priority: 100,
        amnesiac: false,
    };
    let (from, body) = (Arc::new(from), RequestBody::Resign);
    let request =
        Request { from, to: node("a"), id: RequestId(1), term: Term(1), body, newer_start: None };
    let reply = elector.handle(request, TraceContext::NONE, peer.map(node)).await?;
    Ok(reply.verdict)
}

/// S11: whoever lets in what nobody has authenticated must have written `insecure()`: one request
/// in a member's name deposes a leader.
#[tokio::test]
async fn a_sender_that_nobody_authenticated_is_refused() {
    let elector = alone().start().await.expect("it starts");
    assert_eq!(ask(&elector, None).await, Err(HandleError::Unauthenticated));
    assert!(
        ask(&elector, Some("b")).await.is_ok_and(|verdict| !verdict.is_granted()),
        "it reaches the core"
    );
    elector.shutdown().await;
    let open = alone().insecure().start().await.expect("it starts");
    assert!(
        ask(&open, None).await.is_ok_and(|verdict| !verdict.is_granted()),
        "it reaches the core"
    );
    open.shutdown().await;
}
