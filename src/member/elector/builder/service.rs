//! The defaults of `hustings run`, for the member of a `Service`.

use super::{ElectorBuilder, StorageKind};
use crate::observe::observer::leader_log::{EntryPoint, LeaderLog};

impl ElectorBuilder {
    pub(crate) fn given_cluster(&self) -> Option<&str> {
        self.cluster.as_deref()
    }

    /// Adds the journal, the port, `/metrics` and the log. The user's choices stay.
    pub(crate) fn with_service_defaults(mut self) -> Result<Self, String> {
        let has_chosen_journal = self.journal.is_some()
            || self.served_journal.is_some()
            || self.journal_bytes_max == Some(0);
        if !has_chosen_journal && let Some(StorageKind::Directory(directory)) = &self.storage {
            let directory = directory.clone();
            self = self.journal_in_data_dir(&directory);
        }

        if self.listen.is_some() {
            self = self.serve_admin();
        } else if self.transport.is_some() && !self.is_in_memory {
            tracing::warn!(
                target: "hustings::service",
                "this member has no port for /live, /metrics and `hustings status`: set its listen address"
            );
        }
        self.log_leaders(EntryPoint::Service).serve_metrics()
    }

    /// For `hustings run`, and not part of the API: logs the start, and each new leader.
    pub(crate) fn log_leaders_of_run(self) -> Self {
        self.log_leaders(EntryPoint::Run)
    }

    fn log_leaders(self, entry_point: EntryPoint) -> Self {
        let log = LeaderLog::new(entry_point, self.listen.clone());
        self.observer(log)
    }
}
