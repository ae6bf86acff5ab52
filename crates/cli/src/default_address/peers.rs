//! Reads `HUSTINGS_PEERS` and `HUSTINGS_TLS` as a member does, and finds a member that answers.

use std::path::PathBuf;

use hustings::Settings;
use hustings::internal::grpc::status;
use hustings::internal::logging::address_without_password;
use hustings::types::GroupId;

use crate::cluster::survey::ConnectionArgs;
use crate::verdict::Verdict;

/// Why a command line without an address cannot be carried out.
pub(crate) struct NoAddress {
    pub(crate) reason: String,
    pub(crate) verdict: Verdict,
}

/// The name and the address of each member in `HUSTINGS_PEERS`.
pub(super) struct Peers(Vec<(String, String)>);

impl NoAddress {
    pub(super) fn invalid(reason: String) -> NoAddress {
        NoAddress { reason, verdict: Verdict::InvalidInput }
    }
}

impl Peers {
    /// An unset variable gives an empty list.
    pub(super) fn from_env() -> Result<Peers, String> {
        let peers = settings_of("HUSTINGS_PEERS")?.peers;
        let masked = |(name, address): (String, String)| (name, address_without_password(&address));
        let peers = Vec::from_iter(peers.into_iter().map(masked));

        match peers.iter().find(|(_, address)| !is_address(address)) {
            Some((name, address)) => Err(format!(
                "HUSTINGS_PEERS has {address} for {name}, which is no HOST:PORT: correct the \
                 variable, or pass a member's HOST:PORT"
            )),
            None => Ok(Peers(peers)),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has(&self, address: &str) -> bool {
        self.addresses().any(|listed| listed == address)
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(_, address)| address.as_str())
    }

    /// Returns the address of the first member that knows a leader, or else of the first that
    /// answers. All are asked at once, so the silent ones cost one timeout together.
    pub(super) fn choose(
        &self,
        group: Option<&GroupId>,
        reach: &ConnectionArgs,
    ) -> Result<String, NoAddress> {
        let security = reach.security().map_err(NoAddress::invalid)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| NoAddress::invalid(error.to_string()))?;
        let calls = Vec::from_iter(self.addresses().map(|address| {
            let (address, group) = (address.to_owned(), group.cloned());
            let (security, timeout) = (security.clone(), reach.timeout());
            let call =
                async move { status::ask(&address, group.as_ref(), &security, timeout).await };
            runtime.spawn(call)
        }));

        let (mut chosen, mut errors) = (None, Vec::new());
        for ((name, address), call) in self.0.iter().zip(calls) {
            let error = match runtime.block_on(call) {
                // The list may be outdated, and an order must not reach another cluster.
                Ok(Ok(status)) if status.node.as_str() != name => {
                    format!("{} of cluster {} answers there", status.node, status.cluster)
                }
                Ok(Ok(status)) if status.leader.is_some() => {
                    chosen = Some(address);
                    break;
                }
                Ok(Ok(_)) => {
                    chosen.get_or_insert(address);
                    continue;
                }
                Ok(Err(error)) => error.to_string(),
                Err(error) => error.to_string(),
            };
            errors.push(format!("{name} at {address}: {error}"));
        }

        // A name lookup that hangs must not hold up the command.
        runtime.shutdown_background();
        chosen.cloned().ok_or_else(|| NoAddress {
            reason: format!(
                "no member in HUSTINGS_PEERS answers ({}). Nothing was sent: check that variable, \
                 HUSTINGS_TLS, and that the members run",
                errors.join("; ")
            ),
            verdict: Verdict::Failed,
        })
    }
}

pub(super) fn tls_from_env() -> Result<Option<PathBuf>, String> {
    Ok(settings_of("HUSTINGS_TLS")?.tls)
}

/// Reads only this variable: a mistake in another one concerns only a member.
fn settings_of(variable: &str) -> Result<Settings, String> {
    let value = std::env::var_os(variable).map(|value| (variable, value));
    Settings::default().with_variables(value).map_err(|error| error.to_string())
}

/// Whether `text` ends in a port, as every address of a member does.
pub(super) fn is_address(text: &str) -> bool {
    let parts = text.trim_end_matches('/').rsplit_once(':');
    parts.is_some_and(|(_, port)| port.parse::<u16>().is_ok())
}
