//! Holds the current certificates, and replaces them when their files change.
//!
//! A `TlsContext` is one version of the certificates. New files of an *unrelated* CA, where neither
//! version trusts the other, would cut this member off from peers with the old ones. They are kept
//! as `pending`, tried when a handshake with a peer fails, and adopted once one succeeds with them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::TlsError;
use super::context::TlsContext;
use super::files::Pem;
use super::names::Member;
use crate::host::clock;
use crate::host::sync::{Arc, Mutex};
use crate::observe::conditions::CertificateReport;
use crate::observe::gauges::DriverGauges;
use crate::raft::types::NodeId;

const RELOAD_EVERY: Duration = Duration::from_millis(500);

const UNRELATED_CA: &str = "they replace the CA in one step, and members with the previous CA \
    would refuse them: put both CAs in ca.crt first. If all members have the new files, restart one, \
    and the others follow";

/// The certificates that all clones of a [`Tls`](super::Tls) share.
pub(super) struct Store {
    pub(super) directory: Option<PathBuf>,
    state: Mutex<State>,
}

struct State {
    context: Arc<TlsContext>,
    /// The members that started with these certificates. New certificates must be valid for each.
    members: Vec<Member>,
    read_at: Instant,
    /// Why the current files were rejected, if they were.
    rejected: Option<String>,
    /// Valid files of an unrelated CA. They are used once a peer turns out to have that CA.
    pending: Option<Arc<TlsContext>>,
    /// The peers to dial with `pending` next, since a handshake with `context` failed.
    mismatched: BTreeSet<NodeId>,
}

impl Store {
    pub(super) fn new(directory: Option<PathBuf>, pem: Pem) -> Result<Store, TlsError> {
        let state = State {
            context: Arc::new(TlsContext::new(pem)?),
            members: Vec::new(),
            read_at: Instant::now(),
            rejected: None,
            pending: None,
            mismatched: BTreeSet::new(),
        };
        Ok(Store { directory, state: Mutex::new(state) })
    }

    pub(super) fn context(&self) -> Arc<TlsContext> {
        self.state.lock().context.clone()
    }

    /// Validates the certificates for a starting member, and remembers it for later reloads.
    pub(super) fn start(&self, member: Member) -> Result<(), TlsError> {
        self.reload_if_due();

        let mut state = self.state.lock();
        state.context.validate(&member)?;
        if !state.members.contains(&member) {
            state.members.push(member);
        }
        Ok(())
    }

    /// Returns the certificates to dial `peer` with: `pending` once after each recorded mismatch.
    pub(super) fn context_for(&self, peer: &NodeId) -> Arc<TlsContext> {
        let mut state = self.state.lock();
        let is_mismatched = state.mismatched.remove(peer);
        match &state.pending {
            Some(pending) if is_mismatched => pending.clone(),
            _ => state.context.clone(),
        }
    }

    /// Records that the TLS handshake with `peer` failed under `used`.
    pub(super) fn record_mismatch(&self, peer: &NodeId, used: &Arc<TlsContext>) {
        let mut state = self.state.lock();
        if state.pending.is_some() && Arc::ptr_eq(used, &state.context) {
            state.mismatched.insert(peer.clone());
        }
    }

    /// Records a successful handshake under `used`, and adopts it if it was pending.
    pub(super) fn record_match(&self, used: &Arc<TlsContext>) {
        let is_pending = self.state.lock().pending.as_ref().is_some_and(|new| new.pem == used.pem);
        if is_pending {
            self.adopt(used.clone());
        }
    }

    /// Reloads the files and publishes the state of the certificates, for as long as a member runs.
    pub(super) async fn watch(self: Arc<Store>, gauges: Arc<DriverGauges>) {
        loop {
            let (context, rejected) = {
                let state = self.state.lock();
                (state.context.clone(), state.rejected.clone())
            };
            let expiry = context.expiry();
            gauges.set_certificate_threshold(expiry.threshold());
            gauges.set_certificate_end(clock::now() + expiry.remaining());
            gauges.report_certificate(CertificateReport {
                rejected,
                expiring: expiry.warning(),
                has_expired: expiry.remaining().is_zero(),
            });

            tokio::time::sleep(RELOAD_EVERY).await;
            if self.directory.is_some() {
                // This thread also sends heartbeats, and a read may stall.
                let store = self.clone();
                let _ = tokio::task::spawn_blocking(move || store.reload()).await;
            }
        }
    }

    pub(super) fn reload_if_due(&self) {
        let is_due = self.state.lock().read_at.elapsed() >= RELOAD_EVERY;
        if is_due {
            self.reload();
        }
    }

    /// Reads the files, and adopts or rejects them. Rejected files are validated again each time: a
    /// certificate may become valid by waiting.
    fn reload(&self) {
        let Some(directory) = &self.directory else { return };
        let (current, members) = {
            let mut state = self.state.lock();
            state.read_at = Instant::now();
            (state.context.clone(), state.members.clone())
        };

        match load(directory, &current, &members) {
            Ok(None) => {
                let mut state = self.state.lock();
                state.rejected = None;
                state.pending = None;
            }
            Ok(Some(new)) if !members.is_empty() && current.has_unrelated_ca(&new) => {
                self.reject(UNRELATED_CA, Some(Arc::new(new)));
            }
            Ok(Some(new)) => self.adopt(Arc::new(new)),
            Err(error) => self.reject(&error.to_string(), None),
        }
    }

    fn adopt(&self, context: Arc<TlsContext>) {
        let mut state = self.state.lock();
        state.context = context;
        state.rejected = None;
        state.pending = None;
        state.mismatched.clear();
        drop(state);

        let directory =
            self.directory.as_ref().map(|path| tracing::field::display(path.display().to_string()));
        crate::host::logging::defer(move || {
            tracing::info!(target: "hustings::tls", directory, "new certificates are in use");
        });
    }

    fn reject(&self, error: &str, pending: Option<Arc<TlsContext>>) {
        let mut state = self.state.lock();
        let is_new = state.rejected.as_deref() != Some(error);
        state.rejected = Some(error.to_owned());
        state.pending = pending;
        drop(state);

        if is_new {
            let error = error.to_owned();
            crate::host::logging::defer(move || {
                tracing::warn!(target: "hustings::tls", %error, "the new certificates cannot be used: keeping the previous ones");
            });
        }
    }
}

/// Reads and validates the files; `None` if they are those in use.
fn load(
    directory: &Path,
    current: &TlsContext,
    members: &[Member],
) -> Result<Option<TlsContext>, TlsError> {
    let pem = Pem::read(directory)?;
    if pem == current.pem {
        return Ok(None);
    }

    let new = TlsContext::new(pem)?;
    members.iter().try_for_each(|member| new.validate(member))?;

    // Without members, the certificates are a client's, and need not be signed by a CA that it
    // trusts. But if the current ones are, require that of the new ones too.
    if members.is_empty() && current.validate_client().is_ok() {
        new.validate_client()?;
    }
    Ok(Some(new))
}
