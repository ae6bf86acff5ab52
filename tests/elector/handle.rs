//! Tests `Elector::handle`, by which an application passes on requests that it received itself.

use hustings::elector::{Elector, ElectorBuilder};
use hustings::message::{RequestBody, Verdict};
use hustings::transport::HandleError;
use hustings::types::{NodeId, TraceContext};

use crate::support::electors::request;
use crate::support::virtual_time::single;

/// Returns the elector's verdict on a request from the non-member `b`.
async fn ask(elector: &Elector, peer: Option<&str>) -> Result<Verdict, HandleError> {
    let request = {
        let mut request = request("test", "b", 0);
        request.body = RequestBody::Resign;
        request
    };
    let peer = peer.map(|name| NodeId::new(name).expect("a name"));
    Ok(elector.handle(request, TraceContext::NONE, peer).await?.verdict)
}

/// S11: unauthenticated requests are accepted only with `insecure()`, because one forged request in
/// a member's name can depose a leader.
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
