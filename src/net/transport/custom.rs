//! Runs an application's transport with the builder's settings, and the admin port beside it.

mod runtime_watch;

use std::sync::Arc;
use std::time::Duration;

pub(crate) use runtime_watch::RuntimeWatch;

use super::{AnyTransport, Boxed, CustomSetup, Inbox, PendingHeartbeat, TransportError};
use crate::raft::message::{CallError, Reply, Request};
use crate::raft::types::{NodeId, TraceContext};

pub(crate) struct CustomTransport {
    pub(crate) transport: Arc<dyn AnyTransport>,
    pub(crate) setup: Arc<CustomSetup>,
    /// Serves probes, the status and admin commands. No election request is sent through it.
    pub(crate) admin_port: Option<Box<dyn AnyTransport>>,
    /// It stands in for the built-in transport, as in a test cluster.
    pub(crate) is_simulated: bool,
    pub(crate) watch: Option<RuntimeWatch>,
}

impl AnyTransport for CustomTransport {
    fn start(&self, inbox: Inbox) -> Boxed<'_, Result<(), TransportError>> {
        Box::pin(async move {
            inbox.driver_gauges().set_custom_transport(!self.is_simulated);
            let inbox = inbox.with_setup(self.setup.clone());
            let Some(port) = &self.admin_port else { return self.transport.start(inbox).await };

            port.start(inbox.clone()).await?;
            let started = self.transport.start(inbox).await;
            if started.is_err() {
                port.stop().await;
            }
            started
        })
    }

    fn stop(&self) -> Boxed<'_, ()> {
        Box::pin(async {
            // The port goes first, since the application's code may hang or panic.
            if let Some(port) = &self.admin_port {
                port.stop().await;
            }
            self.transport.stop().await;
        })
    }

    fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Boxed<'_, Result<Reply, CallError>> {
        let call = self.transport.call(request, context, deadline);
        let Some(watch) = &self.watch else { return call };

        watch.record_request();
        Box::pin(async move { call.await.inspect(|_| watch.record_answer()) })
    }

    fn send_heartbeat(&self, heartbeat: PendingHeartbeat, deadline: Duration) {
        self.transport.send_heartbeat(heartbeat, deadline);
    }

    fn reach(&self, node: &NodeId, address: &str) -> Result<(), TransportError> {
        self.transport.reach(node, address)
    }

    fn forget(&self, node: &NodeId) {
        self.transport.forget(node);
    }

    fn call_at<'a>(
        &'a self,
        address: &'a str,
        request: Request,
        deadline: Duration,
    ) -> Boxed<'a, Option<Result<Reply, CallError>>> {
        self.transport.call_at(address, request, deadline)
    }
}
