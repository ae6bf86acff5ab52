//! Requests that an application receives itself, and hands to its elector.

use hustings::elector::{Elector, ElectorBuilder};
use hustings::message::{Request, RequestBody, Verdict};
use hustings::transport::HandleError;
use hustings::types::{NodeId, TraceContext};

use crate::support::electors::request;
use crate::support::virtual_time::single;

/// The elector's answer to a request in the name of `b`, which is no member.
async fn ask(elector: &Elector, peer: Option<&str>) -> Result<Verdict, HandleError> {
    let request = Request { body: RequestBody::Resign, ..request("test", "b", 0) };
    let peer = peer.map(|name| NodeId::new(name).expect("a name"));
    Ok(elector.handle(request, TraceContext::NONE, peer).await?.verdict)
}

/// S11: whoever lets in what nobody has authenticated must have written `insecure()`: one request
/// in a member's name deposes a leader.
#[tokio::test]
async fn a_sender_that_nobody_authenticated_is_refused() {
    let elector = single(|builder| builder).await;
    assert_eq!(ask(&elector, None).await, Err(HandleError::Unauthenticated));
    assert!(
        ask(&elector, Some("b")).await.is_ok_and(|verdict| !verdict.is_granted()),
        "it reaches the core"
    );
    elector.shutdown().await;
    let open = single(ElectorBuilder::insecure).await;
    assert!(
        ask(&open, None).await.is_ok_and(|verdict| !verdict.is_granted()),
        "it reaches the core"
    );
    open.shutdown().await;
}
