//! Records why a member could not start, in its journal and as a span.
//!
//! **Invariant:** the journal is written only under the lock of the data directory, which shows
//! that no other process runs this member. No directory is created for it.

use std::path::Path;
use std::sync::Arc;

use super::storage::{FORK_LOCK_WAIT, LOCK_POLL_INTERVAL};
use super::{ElectorBuilder, StartError, StorageKind};
use crate::host::clock::Clock;
use crate::host::error_text;
use crate::host::secrets::without_passwords;
use crate::host::storage::StorageError;
use crate::host::storage::file::{LockedFile, lock_if_used, recovery};
use crate::member::driver;
use crate::member::work::watchdog;
use crate::net::transport::TransportError;
use crate::observe::journal;
use crate::observe::reports::{MemberReport, StartFailed};
use crate::raft::config::Config;
use crate::raft::event::Role;
use crate::raft::message::Identity;
use crate::raft::record::HardState;
use crate::raft::types::{
    ClusterId, DiskId, GroupId, Incarnation, NodeId, StartId, Term, TraceContext,
};

const ERROR_LEN_MAX: usize = 1024;

impl ElectorBuilder {
    pub(super) async fn record_if_failed<T>(
        self,
        started: Result<T, StartError>,
    ) -> Result<T, StartError> {
        if let Err(error) = &started {
            let reason = self.reason_of(error);
            let text = error_text::with_causes(error);
            self.record_failed_start(reason, &text).await;
        }
        started
    }

    /// Reports `StartFailed` for each group. Ignores its own errors: the caller has one to return.
    pub(crate) async fn record_failed_start(mut self, reason: &'static str, error: &str) {
        let error = error_text::without_middle(&without_passwords(error), ERROR_LEN_MAX);
        let clock = self.clock.clone();
        let (mut members, mut lock) = (Vec::new(), None);
        if let Some(StorageKind::Directory(directory)) = self.storage.take() {
            members = stored_members(&directory);
            lock = lock_directory(&directory, &clock).await;
        }

        // Prefer the stored names to the configured ones, which may have caused the failure.
        if lock.is_none() || members.is_empty() {
            members = Vec::from_iter(self.configured_member());
        }

        let default_file = self.journal_space.as_ref().map(|space| space.current());
        let file = self.journal.as_deref().or(default_file);
        let limit = self.journal_limit();
        if lock.is_none()
            || !file.is_some_and(|file| journal::takes_failed_start(file, limit, &error))
        {
            self.journal = None;
            self.journal_space = None;
        }

        // Turn rotation off, or a wrongly configured limit could delete the journal's history.
        self.journal_bytes_max = Some(u64::MAX);
        self.observers = std::mem::take(&mut self.own_telemetry);
        self.has_default_telemetry &= self.observers.is_empty();
        if self.add_builtin_observers(false).is_err() {
            self.journal = None;
            let _ = self.add_builtin_observers(false);
        }

        let reports = members.into_iter().map(|who| MemberReport {
            at: clock.now(),
            who: Arc::new(who),
            term: Term(0),
            role: Role::Stopped,
            leader: None,
            voted_for: None,
            trigger: TraceContext::NONE,
            content: StartFailed { reason: reason.into(), error: error.clone() }.into(),
        });
        let reports = reports.collect();
        driver::report_without_driver(self.observers, reports, &clock).await;
    }

    fn reason_of(&self, error: &StartError) -> &'static str {
        match error {
            #[cfg(feature = "tls-no-provider")]
            StartError::Transport(TransportError::Tls(_)) => "certificate",
            StartError::Transport(TransportError::Listen { .. }) => "transport",
            StartError::Transport(TransportError::Other(text)) => match &self.address_error {
                Some((reason, refusal)) if refusal == text => reason,
                _ => "transport",
            },
            StartError::Storage(StorageError::WrongOwner { .. }) => "settings",
            StartError::Storage(_) => "storage",
            StartError::Journal(_) | StartError::Driver(_) => "error",
            _ => "settings",
        }
    }

    fn configured_member(&self) -> Option<Identity> {
        let cluster = ClusterId::new(self.cluster.as_ref()?).ok()?;
        let who = identity(cluster, NodeId::new(self.node.as_ref()?).ok()?);
        match &self.group {
            Some(group) => Some(Identity { group: GroupId::new(group).ok()?, ..who }),
            None => Some(who),
        }
    }
}

/// Returns the directory's owner in each of its groups.
fn stored_members(directory: &Path) -> Vec<Identity> {
    let slots = recovery::read(directory).into_iter().flat_map(|stored| stored.states);
    let members = slots.map(|slot| Identity {
        group: slot.owner.group,
        cluster_hash: slot.state.cluster_hash,
        ..identity(slot.owner.cluster, slot.owner.node)
    });
    members.collect()
}

/// Returns the identity of a process that has no disk.
fn identity(cluster: ClusterId, node: NodeId) -> Identity {
    let config = Config::new(cluster, node, Vec::new());
    let state = HardState::new(DiskId(0), config.timing.promise_max);
    Identity { incarnation: Incarnation(0), ..Identity::of(&config, &state, StartId(0)) }
}

/// Locks the data directory. Retries briefly, as the failed start's storage may still be closing.
async fn lock_directory(directory: &Path, clock: &Clock) -> Option<LockedFile> {
    let deadline = clock.now() + FORK_LOCK_WAIT;
    loop {
        match lock_if_used(directory)? {
            Err(StorageError::Locked { .. }) if clock.now() < deadline => {}
            locked => return locked.ok(),
        }
        watchdog::until(clock.now() + LOCK_POLL_INTERVAL, clock).await;
    }
}
