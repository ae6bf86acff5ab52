//! Reads and writes the job table, which is replicated as the group's proclaimed value. A `Store`
//! writes only in the term of its `Session`.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::OwnedMutexGuard;

use crate::member::driver::{Caller, Command, Handle, ProclaimError};
use crate::member::elector::Leadership;
use crate::member::work::session::Session;
use crate::observe::job_table::{Table, VERSION};
use crate::raft::record::PROCLAIMED_LEN_MAX;
use crate::raft::types::DiskId;

/// The right to run a term's jobs, which the scheduler and its attempts share.
pub(super) type Claim = Arc<OwnedMutexGuard<()>>;

/// The term's only writer of the table.
#[derive(Debug)]
pub(super) struct Store {
    session: Arc<Session>,
    handle: Arc<Handle>,
    pub(super) claim: Claim,
    /// The value that the next write replaces.
    value: Bytes,
    /// `false` if the proclaimed value is no job table, or no longer this store's. It must not be
    /// written then.
    pub(super) is_usable: bool,
}

impl Store {
    /// Returns `None` if another scheduler, or one of its attempts, still holds this term's claim.
    pub(super) fn open(lead: &Leadership) -> Option<Store> {
        let session = &lead.session;
        let claim = session.claim_jobs()?;
        Some(Store {
            session: session.clone(),
            handle: lead.handle.clone(),
            claim,
            value: session.proclaimed(),
            is_usable: true,
        })
    }

    /// Returns the committed table, or an empty one.
    pub(super) fn load(&mut self) -> Table {
        let cluster = self.session.who.cluster_hash.0;
        match Table::decode(&self.value) {
            Ok(table) if table.cluster == cluster => return table,
            Ok(_) => super::log::warn(
                &self.session,
                "the job table is from before `disk recover`, and may be outdated. It is discarded: every job begins at \
                 its next due time, and no unfinished run is retried"
                    .to_owned(),
            ),
            Err(_) if self.value.is_empty() && self.session.who.disk == DiskId::NONE => super::log::warn(
                &self.session,
                "without a data directory the job table is lost when all members stop, and runs are then skipped. Set data"
                    .to_owned(),
            ),
            Err(_) if self.value.is_empty() => {}
            Err(cause) => {
                self.is_usable = false;
                self.session.set_job_table_problem(Some(cause.to_string()));
            }
        }
        Table { version: VERSION, cluster, ..Table::default() }
    }

    /// Whether somebody else has replaced the table, or has cleared the value that made this store
    /// unusable. Call it only while no write is in flight.
    pub(super) fn is_outdated(&self) -> bool {
        let committed = self.session.proclaimed();
        committed != self.value && (self.is_usable || committed.is_empty())
    }

    /// Commits `value` by compare-and-swap: the driver refuses it unless its newest value is
    /// `replaced`. Await the result before the next call.
    pub(super) fn write(
        &mut self,
        value: Bytes,
    ) -> impl Future<Output = Result<(), ProclaimError>> + Send + use<> {
        let (handle, term) = (self.handle.clone(), self.session.lease.term);
        let replaced = std::mem::replace(&mut self.value, value.clone());

        async move {
            if value.len() > PROCLAIMED_LEN_MAX {
                return Err(ProclaimError::TooLong { len: value.len(), max: PROCLAIMED_LEN_MAX });
            }

            let (caller, outcome) = Caller::new();
            handle.send(Command::CommitJobs { term, replaced, value, caller });
            outcome.await.unwrap_or(Err(ProclaimError::Stopped))
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.session.set_job_table_problem(None);
    }
}
