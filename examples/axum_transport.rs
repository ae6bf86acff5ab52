//! A custom transport: the members exchange Raft messages through a route on the application's own
//! axum server, and authenticate each other with a shared secret.
//!
//! ```text
//! SECRET=change-me cargo run --features service --example axum_transport 0    # and 1, and 2
//! hustings status 127.0.0.1:7350
//! ```
//!
//! The leader logs `working` with its fencing token. Stop it with Ctrl-C, and another takes over.
//! Replica N serves the application and Raft on port 734N, and admin commands on port 735N.

use axum::body::Bytes;
use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{Router, get, post};
use hustings::transport::ByteTransport;
use hustings::{BoxError, Elector, NodeId, Service};
use subtle::ConstantTimeEq;

/// Returns the transport of the member `me`, and the route that the application must serve.
///
/// The transport posts each outgoing request to the peer's `/raft/{sender}`. The route checks the
/// secret of an incoming request, passes it to the member, and returns the member's reply.
pub fn transport(me: &str, secret: &str) -> Result<(ByteTransport, Router), BoxError> {
    let headers = HeaderMap::from_iter([("authorization".parse()?, secret.parse()?)]);
    let client = reqwest::Client::builder().default_headers(headers).no_proxy().build()?;
    let me = me.to_owned();
    let transport = ByteTransport::new(move |to, bytes| {
        let request = client.post(format!("http://{}/raft/{me}", to.address)).body(bytes);
        async move { Ok(request.send().await?.error_for_status()?.bytes().await?) }
    });

    let member = transport.clone();
    let secret = secret.to_owned();
    let receive = async move |Path(sender): Path<NodeId>, headers: HeaderMap, bytes: Bytes| {
        let given = headers.get("authorization").ok_or(StatusCode::UNAUTHORIZED)?;
        if given.as_bytes().ct_ne(secret.as_bytes()).into() {
            return Err(StatusCode::UNAUTHORIZED);
        }
        member.receive(&bytes, Some(sender)).await.or(Err(StatusCode::SERVICE_UNAVAILABLE))
    };
    Ok((transport, Router::new().route("/raft/{sender}", post(receive))))
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();

    let replica = std::env::args().nth(1).ok_or("which replica: 0, 1 or 2?")?;
    let secret = std::env::var("SECRET").or(Err("set SECRET to the same text on all members"))?;
    let name = format!("shop-{replica}");

    // The server runs until the member has stopped, because a handover needs it.
    let (transport, route) = transport(&name, &secret)?;
    let application = Router::new().route("/", get(async || "the shop\n")).merge(route);
    let listener = tokio::net::TcpListener::bind(format!("127.0.0.1:734{replica}")).await?;
    tokio::spawn(axum::serve(listener, application).into_future());

    let member = Elector::builder()
        .cluster("shop")
        .node(&name)
        .peers((0..3).map(|n| (format!("shop-{n}"), format!("127.0.0.1:734{n}"))))
        .transport(transport)
        // The CLI connects here, and learns the other members' admin ports from this mapping.
        .listen(format!("127.0.0.1:735{replica}"))
        .admin_addresses(|node| Some(node.as_str().replace("shop-", "127.0.0.1:735")))
        .data_dir(format!("data/{name}"));

    let work = async |lead: hustings::Leadership| {
        tracing::info!(fence = %lead.fence(), "working");
        lead.lost().await;
        Ok(())
    };
    Service::start(member).await?.run(work).await
}
