//! A `Transport` over Unix sockets in the current directory. `sockets contract` checks it, and `sockets NAME` runs a member.

use std::sync::Mutex;
use std::time::Duration;

use hustings::message::{CallError, Reply, Request};
use hustings::transport::{Inbox, Transport, TransportError, contract};
use hustings::types::TraceContext;
use hustings::{BoxError, Elector, Leadership, NodeId, Service};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::{JoinHandle, JoinSet};

struct Sockets(String, Mutex<Option<JoinHandle<()>>>);

impl Transport for Sockets {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        let address = format!("{}.sock", self.0);
        let _ = std::fs::remove_file(&address);
        let listener = UnixListener::bind(&address)
            .map_err(|source| TransportError::Listen { address, source })?;
        *self.1.lock().unwrap() = Some(tokio::spawn(async move {
            let mut calls = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                while calls.try_join_next().is_some() {}
                calls.spawn(answer(stream, inbox.clone()));
            }
        }));
        Ok(())
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let call = async {
            let stream = UnixStream::connect(format!("{}.sock", request.to))
                .await
                .or(Err(CallError::Refused))?;
            ask(stream, &(request, context)).await.or(Err(CallError::Closed))
        };
        tokio::time::timeout(deadline, call).await.unwrap_or(Err(CallError::Timeout))
    }

    async fn stop(&self) {
        let Some(server) = self.1.lock().unwrap().take() else { return };
        server.abort();
        let _ = server.await;
    }
}

async fn ask(mut stream: UnixStream, message: &(Request, TraceContext)) -> Result<Reply, BoxError> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.shutdown().await?;
    read(&mut stream).await
}

async fn answer(mut stream: UnixStream, inbox: Inbox) -> Result<(), BoxError> {
    let (request, context) = read(&mut stream).await?;
    let reply = inbox.handle(request, context, None).await?;
    Ok(stream.write_all(&serde_json::to_vec(&reply)?).await?)
}

async fn read<T: serde::de::DeserializeOwned>(stream: &mut UnixStream) -> Result<T, BoxError> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

struct Checked;

impl contract::Cluster for Checked {
    type Transport = Sockets;

    async fn transport(&mut self, node: &NodeId) -> Sockets {
        Sockets(node.to_string(), Mutex::default())
    }

    fn reports_connections(&self) -> bool {
        false
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let name = std::env::args().nth(1).ok_or("no name")?;
    if name == "contract" {
        contract::check_all(&mut Checked).await;
        return Ok(());
    }

    let member = Elector::builder()
        .cluster("desk")
        .node(&name)
        .members(["n0", "n1", "n2"])
        .data_dir(&name)
        .insecure();
    let work = async |lead: Leadership| loop {
        println!("begin {} {}", lead.node(), lead.fence());
        lead.sleep(Duration::from_millis(200)).await?;
    };
    Service::start(member.transport(Sockets(name, Mutex::default()))).await?.run(work).await
}
