//! An operator's orders about one job, as the job table records them.

use serde::{Deserialize, Serialize};

use super::{Action, Entry, Reason, Table, WallTime, is_default};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct OrderRecord {
    /// Chosen by the sender, so that an order which is sent twice takes effect once.
    pub(crate) id: String,
    pub(crate) job: String,
    pub(crate) action: Action,
    /// The operator who gave it.
    pub(crate) by: String,
    pub(crate) at: WallTime,
    pub(crate) term: u64,
    /// The run that it starts or cancels.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) due: Option<WallTime>,
    /// How that run ended; `None` until then, and for an order without a run.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) result: Option<Reason>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) error: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Pause {
    pub(crate) at: WallTime,
    pub(crate) by: String,
    /// The last term whose leader has observed it.
    pub(crate) term: u64,
}

impl Table {
    pub(crate) fn order(&self, id: &str) -> Option<&OrderRecord> {
        self.orders.iter().find(|order| order.id == id)
    }
}

impl OrderRecord {
    /// Whether its run has yet to end.
    pub(crate) fn is_open(&self) -> bool {
        self.due.is_some() && self.result.is_none()
    }
}

impl Entry {
    /// The pause, unless the table shows that a later leader ran the job in spite of it.
    pub(crate) fn pause(&self) -> Option<&Pause> {
        self.paused.as_ref().filter(|pause| pause.term >= self.term)
    }
}
