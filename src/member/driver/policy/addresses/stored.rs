//! Stores the member addresses that were learned at run time, so that they survive a restart.
//!
//! The event loop must not wait for the disk. So `AddressStore::save` only leaves the JSON text in
//! a shared slot, and `WithAddresses`, which wraps the writer thread's storage, writes it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Addresses, Learned};
use crate::host::secrets::without_passwords;
use crate::host::storage::{Storage, StorageError};
use crate::host::sync::{Arc, Mutex};
use crate::raft::record::HardState;
use crate::raft::types::{GroupId, NodeId};

/// The version of the format. Readers ignore fields that they do not know.
const VERSION: u16 = 1;

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u16,
    members: BTreeMap<NodeId, Learned>,
}

/// Passes addresses to the writer thread, which saves them before its next write or check.
#[derive(Debug, Clone)]
pub(crate) struct AddressStore {
    newest: Arc<Mutex<Option<Arc<str>>>>,
}

impl AddressStore {
    /// Restores the stored addresses, and wraps the storage so that it saves new ones.
    pub(crate) fn open(
        mut storage: Box<dyn Storage>,
        addresses: &mut Addresses,
    ) -> Result<(AddressStore, Box<dyn Storage>), StorageError> {
        let saved: Option<Arc<str>> = storage.load_addresses()?.map(Arc::from);
        let store = AddressStore { newest: Arc::new(Mutex::new(saved.clone())) };

        if let Some(text) = &saved {
            let learned = decode(text).map_err(|why| {
                StorageError::Other(format!(
                    "the stored addresses (addresses.json in a data directory) cannot be read: {why}. \
                     Delete them, and list every member among the peers: they hold no votes"
                ))
            })?;
            // `true`: the configured peers have made part of the stored data obsolete.
            if addresses.restore(learned) {
                store.save(addresses);
            }
        }

        let storage = WithAddresses { storage, store: store.clone(), saved, has_warned: false };
        Ok((store, Box::new(storage)))
    }

    pub(crate) fn save(&self, addresses: &Addresses) {
        let stored = Stored { version: VERSION, members: addresses.learned.clone() };
        // Serializing names, numbers and strings cannot fail.
        let text = serde_json::to_string_pretty(&stored).unwrap_or_default() + "\n";
        *self.newest.lock() = Some(text.into());
    }
}

fn decode(text: &str) -> Result<BTreeMap<NodeId, Learned>, String> {
    let stored: Stored = serde_json::from_str(text).map_err(|error| error.to_string())?;
    match stored.version {
        ..=VERSION => Ok(stored.members),
        newer => Err(format!("they have version {newer}, and this release reads up to {VERSION}")),
    }
}

/// A storage that also saves the newest addresses of an [`AddressStore`].
struct WithAddresses {
    storage: Box<dyn Storage>,
    store: AddressStore,
    saved: Option<Arc<str>>,
    has_warned: bool,
}

impl WithAddresses {
    /// Saves the latest addresses. A failure costs no vote: it is logged once, and retried.
    fn flush(&mut self) {
        let newest = self.store.newest.lock().clone();
        let Some(text) = newest else { return };
        if self.saved.as_ref() == Some(&text) {
            return;
        }

        match self.storage.save_addresses(&text) {
            Ok(()) => {
                self.saved = Some(text);
                self.has_warned = false;
            }
            Err(_) if self.has_warned => {}
            Err(error) => {
                self.has_warned = true;
                let error = without_passwords(&error.to_string());
                crate::host::logging::defer(move || {
                    tracing::warn!(
                        target: "hustings::storage", %error,
                        "the addresses of added members are not stored: list every member among the peers before this one restarts"
                    );
                });
            }
        }
    }
}

impl Storage for WithAddresses {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        self.storage.load(group)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.flush();
        self.storage.save(states)
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.storage.settle()
    }

    fn verify(&mut self) -> Result<(), StorageError> {
        self.flush();
        self.storage.verify()
    }

    fn start_over(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.storage.start_over(states)?;
        // The directory may be a new one.
        self.saved = None;
        self.flush();
        Ok(())
    }

    fn save_drained(&mut self, drained: bool) -> Result<bool, StorageError> {
        self.storage.save_drained(drained)
    }

    fn is_volatile(&self) -> bool {
        self.storage.is_volatile()
    }
}
