//! A `Transport` of your own: JSON over TCP, with a connection for each call. It passes the
//! contract's checks, and then carries an election.
//!
//! ```text
//! cargo run --example transport
//! ```

#![allow(clippy::print_stdout, reason = "the example reports what happens")]

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hustings::config::Timing;
use hustings::message::{CallError, Reply, Request};
use hustings::transport::{Inbox, Transport, TransportError, contract};
use hustings::types::TraceContext;
use hustings::{BoxError, Elector, NodeId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

const MESSAGE_LEN_MAX: u64 = 256 * 1024;

/// The addresses of the members that listen. Between processes, they would come from a setting.
#[derive(Clone, Default)]
struct Directory(Arc<Mutex<BTreeMap<NodeId, SocketAddr>>>);

struct Json {
    node: NodeId,
    directory: Directory,
    server: Mutex<JoinSet<()>>,
}

impl Transport for Json {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        let any_port = "127.0.0.1:0";
        let failed = |source| TransportError::Listen { address: any_port.to_owned(), source };
        let listener = TcpListener::bind(any_port).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        self.directory.0.lock().await.insert(self.node.clone(), address);

        self.server.lock().await.spawn(async move {
            let mut calls = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                while calls.try_join_next().is_some() {}
                calls.spawn(answer(stream, inbox.clone()));
            }
        });
        Ok(())
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let call = async {
            let address = self.directory.0.lock().await.get(&request.to).copied();
            let connected = TcpStream::connect(address.ok_or(CallError::Refused)?).await;
            let stream = connected.map_err(|error| CallError::Unreachable(error.to_string()))?;
            ask(stream, request, context).await.or(Err(CallError::Closed))
        };
        tokio::time::timeout(deadline, call).await.unwrap_or(Err(CallError::Timeout))
    }

    async fn stop(&self) {
        self.directory.0.lock().await.remove(&self.node);
        self.server.lock().await.shutdown().await;
    }
}

/// The context travels with the request, so that the voter's span joins the candidate's trace.
async fn ask(
    mut stream: TcpStream,
    request: Request,
    context: TraceContext,
) -> Result<Reply, BoxError> {
    stream.write_all(&serde_json::to_vec(&(request, context))?).await?;
    stream.shutdown().await?;
    read(&mut stream).await
}

async fn answer(mut stream: TcpStream, inbox: Inbox) -> Result<(), BoxError> {
    let (request, context) = read(&mut stream).await?;
    // In place of `None`, pass the sender's name once your protocol has authenticated it.
    let reply = inbox.handle(request, context, None).await?;
    Ok(stream.write_all(&serde_json::to_vec(&reply)?).await?)
}

async fn read<T: serde::de::DeserializeOwned>(stream: &mut TcpStream) -> Result<T, BoxError> {
    let mut bytes = Vec::new();
    stream.take(MESSAGE_LEN_MAX).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

impl contract::Cluster for Directory {
    type Transport = Json;

    async fn transport(&mut self, node: &NodeId) -> Json {
        Json { node: node.clone(), directory: self.clone(), server: Mutex::default() }
    }

    /// It keeps no connection open, so members notice a crash only by a timeout.
    fn reports_connections(&self) -> bool {
        false
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), BoxError> {
    contract::check_all(&mut Directory::default()).await;
    println!("the transport keeps the contract");

    let mut directory = Directory::default();
    let mut members = Vec::new();
    for name in contract::NODES {
        let transport = contract::Cluster::transport(&mut directory, &NodeId::new(name)?).await;
        let builder = Elector::builder().cluster("example").node(name).members(contract::NODES);
        // This elects in 150 ms. Without it, a member tolerates pauses of 2 s.
        let builder = builder.timing(Timing::default());
        members.push(builder.volatile().insecure().transport(transport).start().await?);
    }

    let view = members[0].watch().wait_for(|view| view.leader.is_some()).await;
    println!("{} leads", view.and_then(|view| view.leader).ok_or("it stopped")?);
    Ok(())
}
