//! The builder's network and security settings, and the built-in transport.

use std::any::Any;
use std::sync::Arc;

use super::{ElectorBuilder, StartError, warnings};
#[cfg(feature = "grpc")]
use crate::member::driver::Bootstrap;
#[cfg(doc)]
use crate::member::elector::Elector;
#[cfg(feature = "grpc")]
use crate::net::transport::grpc::{GrpcConfig, GrpcTransport, Security};
use crate::net::transport::memory::MemoryTransport;
use crate::net::transport::{
    AnyTransport, CustomSetup, CustomTransport, RuntimeWatch, Transport, TransportError,
};
use crate::raft::config::Config;

impl ElectorBuilder {
    /// Sends and receives messages by a [custom transport](crate::guide::library#your-own-transport).
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.is_in_memory = (&transport as &dyn Any).is::<MemoryTransport>();
        self.transport = Some(Arc::new(transport));
        self
    }

    /// Encrypts traffic between members, and requires a certificate from the cluster's CA.
    #[cfg(feature = "tls-no-provider")]
    pub fn tls(mut self, tls: super::Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Allows plaintext beyond loopback, and unauthenticated requests in [`Elector::handle`] or a
    /// custom transport: anyone who reaches the address can vote.
    pub fn insecure(mut self) -> Self {
        self.options.insecure = true;
        self
    }

    /// Accepts admin commands from every process at `127.0.0.1` or `::1`. That includes the host's
    /// other users, and all clients of a proxy or sidecar there.
    ///
    /// By default, a member on loopback accepts them only from its own user and root, on Linux. An
    /// [`insecure`](Self::insecure) one accepts none. With TLS, admin commands need an operator's
    /// certificate instead.
    #[cfg(feature = "grpc")]
    pub fn local_admin(mut self) -> Self {
        self.local_admin = true;
        self
    }

    /// Treats a refused connection as proof that the leader's process is dead, so that its
    /// successor starts work at once instead of waiting for the old lease to end.
    ///
    /// Set this only where members connect directly to each other's processes. Anything else that
    /// can refuse a connection while the leader runs causes two exclusive leaders: a proxy, a
    /// service mesh's sidecar, a published container port, a port forward, a firewall that answers
    /// with REJECT, or a service name without ready endpoints. Fencing tokens still order their
    /// writes. The member logs a warning about this at start.
    pub fn trust_connection_refused(mut self) -> Self {
        self.trust_connection_refused = true;
        self
    }

    #[cfg(all(feature = "sim", feature = "grpc"))]
    pub(crate) fn net(mut self, net: super::Net) -> Self {
        self.net = net;
        self
    }

    /// Makes the start fail with `error`, unless the builder has a custom transport by then.
    pub(crate) fn refuse_default_transport(mut self, reason: &'static str, error: String) -> Self {
        self.address_error = Some((reason, error));
        self
    }

    pub(super) fn check_addresses(&self) -> Result<(), TransportError> {
        match (&self.transport, &self.address_error) {
            (None, Some((_, error))) => Err(TransportError::Other(error.clone())),
            _ => Ok(()),
        }
    }

    pub(super) fn custom_transport(
        &self,
        transport: Arc<dyn AnyTransport>,
        config: &Config,
    ) -> Arc<dyn AnyTransport> {
        #[cfg(feature = "grpc")]
        let admin_port = self.admin_port(config);
        #[cfg(not(feature = "grpc"))]
        let admin_port: Option<Box<dyn AnyTransport>> = None;
        if admin_port.is_none() {
            warnings::ignored_port(config, &self.port_settings());
        }

        let setup = Arc::new(CustomSetup {
            needs_authentication: !self.options.insecure,
            listed: self.addresses(),
            rule: self.address_rule(),
        });

        let is_simulated = self.is_in_memory || !self.clock.is_real();
        let watch = if is_simulated {
            None
        } else {
            RuntimeWatch::of_current(config.node.clone(), config.timing.promise)
        };
        Arc::new(CustomTransport { transport, setup, admin_port, is_simulated, watch })
    }

    /// Describes the settings that apply only to the member's own port.
    fn port_settings(&self) -> Vec<String> {
        let mut settings = Vec::new();
        if let Some(address) = &self.listen {
            settings.push(format!("the listen address {address:?}"));
        }
        #[cfg(feature = "tls-no-provider")]
        if self.tls.is_some() && !self.is_in_memory {
            settings.push("tls".to_owned());
        }
        #[cfg(feature = "grpc")]
        if self.local_admin && !self.is_in_memory {
            settings.push("local_admin".to_owned());
        }
        settings
    }

    #[cfg(feature = "grpc")]
    pub(super) fn default_transport(
        &self,
        config: &Config,
    ) -> Result<Arc<dyn AnyTransport>, StartError> {
        let advice = "give the address to listen on with .listen(\"0.0.0.0:7300\")";
        let listen = super::required(&self.listen, "listen", advice)?.to_owned();

        let peers = config.members.iter().zip(&self.peers);
        let grpc = GrpcConfig {
            node: config.node.clone(),
            listen,
            peers: peers
                .filter_map(|(node, (_, address))| Some((node.clone(), address.clone()?)))
                .collect(),
            security: self.security(config),
            backoff_max: self.backoff_max(&config.timing),
        };

        let rule = self.address_rule();
        let listen_time = Bootstrap::contact_time(&config.timing, rule.is_some());
        let transport = GrpcTransport::with_net(self.net.clone(), grpc).with_rule(rule);
        Ok(Arc::new(transport.with_pacing(config, listen_time)))
    }

    #[cfg(feature = "grpc")]
    pub(super) fn security(&self, config: &Config) -> Security {
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &self.tls {
            return Security::Tls(tls.clone().cluster(config.cluster.clone()));
        }

        // Only TLS needs the configuration.
        let _ = config;
        match (self.options.insecure, self.local_admin) {
            (true, true) => Security::InsecureLocalAdmin,
            (true, false) => Security::Insecure,
            (false, true) => Security::LoopbackLocalAdmin,
            (false, false) => Security::Loopback,
        }
    }

    #[cfg(not(feature = "grpc"))]
    pub(super) fn default_transport(
        &self,
        _: &Config,
    ) -> Result<Arc<dyn AnyTransport>, StartError> {
        let advice = "give one with .transport(..), or enable the feature `grpc`";
        Err(StartError::Missing { what: "transport", advice })
    }
}
