//! The configuration of the built-in transport.

use std::time::Duration;

#[cfg(doc)]
use super::GrpcTransport;
use super::Security;
use crate::raft::types::NodeId;

/// The configuration of a [`GrpcTransport`].
#[derive(Debug, Clone)]
pub struct GrpcConfig {
    /// This node's name. Its own entry in `peers` is ignored.
    pub node: NodeId,
    /// The listen address, `host:port`. Port 0 picks a free port: see
    /// [`GrpcTransport::local_addr`].
    pub listen: String,
    /// The members' addresses: `host:port`, with or without `http://`. A name is resolved again
    /// while its member is unreachable, and its addresses are tried concurrently.
    pub peers: Vec<(NodeId, String)>,
    /// The encryption and authentication of connections.
    pub security: Security,
    /// The maximum delay between connection attempts. Keep it below half an election timeout, so
    /// that a restarted peer gets a heartbeat before it campaigns.
    ///
    /// It applies however long a peer is down. The transport that an `ElectorBuilder` creates by
    /// itself knows the member's timing, and backs off further when that is safe.
    pub backoff_max: Duration,
}
