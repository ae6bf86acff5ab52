//! A transport that records its requests, for a stranger to replay.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hustings::elector::BoxError;
use hustings::internal::grpc::{GrpcConfig, GrpcTransport, Security};
use hustings::message::{CallError, Reply, Request};
use hustings::transport::grpc::Tls;
use hustings::transport::{Inbox, PendingHeartbeat, Transport, TransportError};
use hustings::types::{NodeId, TraceContext};
use hustings::wire::encode_request;

use crate::options::{self, Options};

/// Enough requests to cover the first elections and the heartbeats after them.
const REQUESTS_MAX: usize = 500;

/// Wraps the built-in transport, and appends each request to a file with a length prefix.
pub struct Recorder {
    transport: GrpcTransport,
    file: File,
    written: AtomicUsize,
}

/// Creates the transport of member `name`, with a new file in the directory `--record`.
pub fn open(options: &Options, name: &str) -> Result<Recorder, BoxError> {
    let peers = options::peers(&options.get::<String>("--peers")?).into_iter();
    let security = match options.has("--certificates") {
        true => Security::Tls(Tls::from_directory(
            options.get::<PathBuf>("--certificates")?.join(name),
        )?),
        false => Security::Insecure,
    };

    let transport = GrpcTransport::new(GrpcConfig {
        node: NodeId::new(name)?,
        listen: options.get("--listen")?,
        peers: peers
            .map(|(node, address)| Ok((NodeId::new(node)?, address)))
            .collect::<Result<_, BoxError>>()?,
        security,
        // The same limit as an elector's own transport.
        backoff_max: options.timing()?.election_timeout_min * 2 / 5,
    });

    let life = format!("{name}.{}", std::process::id());
    let file = File::create(options.get::<PathBuf>("--record")?.join(life))?;
    Ok(Recorder { transport, file, written: AtomicUsize::new(0) })
}

impl Recorder {
    fn write(&self, request: &Request) {
        if self.written.fetch_add(1, Ordering::Relaxed) < REQUESTS_MAX {
            let mut bytes = Vec::new();
            encode_request(request, &mut bytes);
            if let Ok(len) = u16::try_from(bytes.len()) {
                // One write each, so that none is torn.
                let _ = (&self.file).write_all(&[&len.to_be_bytes()[..], &bytes].concat());
            }
        }
    }
}

impl Transport for Recorder {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        self.transport.start(inbox).await
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        self.write(&request);
        self.transport.call(request, context, deadline).await
    }

    fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        self.write(heartbeat.request());
        self.transport.send_heartbeat(heartbeat, deadline);
    }

    async fn stop(&self) {
        self.transport.stop().await;
    }

    fn reach(&self, node: &NodeId, address: &str) -> Result<(), TransportError> {
        self.transport.reach(node, address)
    }

    fn call_at(
        &self,
        address: &str,
        request: Request,
        deadline: Duration,
    ) -> impl Future<Output = Option<Result<Reply, CallError>>> + Send {
        self.transport.call_at(address, request, deadline)
    }

    fn forget(&self, node: &NodeId) {
        self.transport.forget(node);
    }
}
